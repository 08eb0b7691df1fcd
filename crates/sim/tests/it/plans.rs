//! Plans of faults act only while faults act.

use std::cell::Cell;
use std::error::Error;
use std::rc::Rc;
use std::time::Duration;

use samestep_provider_traits::TcpListener;
use samestep_sim::{Chaos, Check, CheckReport, Down, FaultContext, SimContext, Test};

const SECOND: Duration = Duration::from_secs(1);

/// A test with one server. Its client connects after half a minute.
fn report(define: impl Fn(&mut Test) + Send + Sync) -> CheckReport {
    // Some plans only observe, and the server sees a request to shut down only after its next connection.
    let check = Check::new().seeds(4).check_every(0).without_regressions().ignore_environment();
    check.allow_inconclusive().report(|test| {
        let _server = test.node("server", 1, serve).allow_shutdown_errors();
        test.client("client", |context| async move {
            context.sleep(30 * SECOND).await;
            context.connect("server:80").await?;
            Ok(())
        });
        define(test);
    })
}

async fn serve(context: SimContext) -> Result<(), Box<dyn Error>> {
    let listener = context.listen(80).await?;
    while !context.shutdown().is_requested() {
        let _stream = listener.accept().await?;
    }
    Ok(())
}

fn assert_passes(define: impl Fn(&mut Test) + Send + Sync) {
    let report = report(define);
    assert!(report.is_ok(), "{}", report.text());
}

#[test]
fn a_plan_that_loops_forever_ends_when_faults_are_healed() {
    assert_passes(|test| {
        test.chaos(Chaos::none().for_secs(10));
        test.inject("partitions", |faults| async move {
            loop {
                faults.sleep(SECOND).await;
                let parted = faults.partition("server", "client");
                faults.sleep(SECOND).await;
                faults.heal(parted);
            }
        });
    });
}

#[test]
fn a_plan_injects_nothing_after_faults_are_healed() {
    assert_passes(|test| {
        test.chaos(Chaos::none().for_secs(10));
        test.inject("late", |faults| async move {
            while faults.sleep(3 * SECOND).await {}
            let _parted =
                (faults.isolate("server"), faults.partition("server", "client"), faults.part(["client"]));
            faults.pause("server");
            for how in [Down::Crash, Down::CrashAndWipe, Down::Graceful] {
                faults.kill("server", how).await;
            }
            assert!(faults.is_up("server"));
            Ok(())
        });
    });
}

#[test]
fn a_server_that_shuts_down_when_faults_are_healed_is_rebooted() {
    assert_passes(|test| {
        test.chaos(Chaos::none().for_secs(10));
        test.inject("shutdown", |faults| async move {
            faults.sleep(9 * SECOND).await;
            faults.kill("server", Down::Graceful).await;
            Ok(())
        });
    });
}

#[test]
fn a_plan_is_notified_of_the_heal_and_can_check_the_final_state() {
    assert_passes(|test| {
        let has_ended = Rc::new(Cell::new(false));
        let ended = Rc::clone(&has_ended);
        test.inject("looks", |faults| async move {
            while faults.sleep(SECOND).await {}
            assert_eq!(faults.dead_count(), 0);
            ended.set(true);
            Ok(())
        });
        test.at_end("the plan came to its end", move |_| has_ended.get());
    });
}

#[test]
fn a_plan_runs_though_no_chaos_is_named() {
    let report = report(|test| test.inject("plan", |_| async { panic!("the plan ran") }));
    assert!(report.text().contains("the plan ran"), "{}", report.text());
}

/// The lines of the sleeps that the report of `plan` warns of, counted from `first_line`.
fn cut_sleeps<F>(chaos_secs: Option<u64>, first_line: u32, plan: fn(FaultContext) -> F) -> Vec<u32>
where
    F: Future<Output = Result<(), Box<dyn Error>>> + 'static,
{
    let report = report(|test| {
        if let Some(secs) = chaos_secs {
            test.chaos(Chaos::none().for_secs(secs));
        }
        test.inject("plan", plan);
        test.client("late", |context| async move {
            context.sleep(100 * SECOND).await;
            Ok(())
        });
    });
    let text = report.text();
    assert!(report.is_ok(), "{text}");
    let warnings = text.lines().filter(|line| line.contains("warning: the sleep"));
    let line_of = |warning: &str| {
        assert!(warning.contains("for_secs"), "{warning}");
        warning.split_once("plans.rs:").unwrap().1.split(':').next().unwrap().parse::<u32>().unwrap()
    };
    warnings.map(|warning| line_of(warning) - first_line).collect()
}

#[test]
fn the_report_warns_of_each_sleep_that_no_run_finishes() {
    let first_line = line!();
    let script = |faults: FaultContext| async move {
        for _ in 0..3 {
            faults.sleep(SECOND).await;
        }
        faults.sleep(42 * SECOND).await;
        faults.sleep(20 * SECOND).await;
        Ok(())
    };
    assert_eq!(cut_sleeps(None, first_line, script), [5, 6]);
    assert_eq!(cut_sleeps(Some(50), first_line, script), [6]);
    assert_eq!(cut_sleeps(Some(70), first_line, script), [0_u32; 0]);
}

#[test]
fn a_plan_that_loops_gets_no_warning() {
    let plan = |faults: FaultContext| async move {
        while faults.sleep(20 * SECOND).await {
            faults.sleep(20 * SECOND).await;
        }
        Ok(())
    };
    assert_eq!(cut_sleeps(None, 0, plan), [0_u32; 0]);
}
