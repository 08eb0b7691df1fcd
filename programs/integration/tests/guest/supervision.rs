//! Signals to programs, their shutdown at the end of a run, and programs that end early.

use std::time::Duration;

use samestep_guest::Program;
use samestep_sim::{Chaos, CheckReport, Test};
use samestep_test_support::require;

use crate::executables::shell;
use crate::verdicts::assert_report;
use crate::{search, shop, support};

fn add_sleeper(test: &mut Test, seconds: u64) {
    test.client("customer", move |node| async move {
        node.sleep(Duration::from_secs(seconds)).await;
        Ok(())
    });
}

#[track_caller]
fn assert_quiet(report: &CheckReport) {
    assert!(report.is_ok() && !report.text().contains("warning"), "{}", report.text());
}

/// Sends `signal` to a script after one second, and heals after three. At the end, the shop must be in boot `boot`.
fn signalled(script: &'static str, signal: i32, boot: u32) -> CheckReport {
    search(2).report(|test| {
        let _shop = test.node("shop", 1, move |node| async move {
            node.state().publish("boot", node.boot());
            Ok(shell(script).run(node.providers()).await?)
        });
        add_sleeper(test, 9);
        test.chaos(Chaos::none().for_secs(3));
        test.inject("signal", move |faults| async move {
            faults.sleep(Duration::from_secs(1)).await;
            faults.signal("shop", signal);
            Ok(())
        });
        let state = test.state();
        test.at_end("boot", move |_| state.get("boot") == Some(boot));
    })
}

#[test]
fn a_program_that_a_signal_ends_is_down_until_healing() {
    require!(support());
    assert_quiet(&signalled("exec sleep 1000", 10, 1));
    assert_quiet(&signalled("trap 'exit 0' TERM; sleep 1000 & wait", 15, 1));
    assert_quiet(&signalled("trap 'exit 143' TERM; sleep 1000 & wait", 15, 1));
    assert_quiet(&signalled("trap 'sleep 4; exit 0' TERM; sleep 1000 & wait", 15, 1));
    assert_report(&signalled("trap 'exit 3' TERM; sleep 1000 & wait", 15, 1), false, &["shutdown", "code 3"]);
}

#[test]
fn a_program_may_survive_a_signal() {
    require!(support());
    assert_quiet(&signalled("trap '' TERM; sleep 1000", 15, 0));
    assert_quiet(&signalled("exec sleep 1000", 20, 0));
    let report = signalled("trap 'echo bad reload >&2; exit 1' HUP; sleep 1000 & wait", 1, 0);
    assert_report(&report, false, &["bad reload"]);
}

#[test]
fn a_program_that_waits_only_for_a_signal_has_a_deadlock_unless_it_gets_one() {
    const SCRIPT: &str = "trap : USR1; mkfifo fifo; while :; do read line <>fifo; done";
    require!(support());
    assert_quiet(&signalled(SCRIPT, 10, 0));
    let report = search(1).report(|test| {
        shop(test, |_| shell(SCRIPT));
        add_sleeper(test, 9);
        test.inject("nothing", |_| async { Ok(()) });
    });
    assert_report(&report, false, &["deadlock"]);
}

fn stopped(program: fn() -> Program) -> CheckReport {
    search(1).report(|test| {
        let _shop = test.node("shop", 1, move |node| async move {
            Ok(program().stop_when(node.shutdown().requested()).run(node.providers()).await?)
        });
        add_sleeper(test, 2);
    })
}

#[test]
fn the_end_of_a_run_waits_for_the_grace_period_of_a_program() {
    const SLOW: &str = "trap 'sleep 30; exit 0' TERM; sleep 1000 & wait";
    require!(support());
    assert_quiet(&stopped(|| shell(SLOW).grace(Duration::from_secs(40))));
    assert_report(&stopped(|| shell(SLOW)), false, &["shop failed in its shutdown", "10s after SIGTERM"]);
    let failed = stopped(|| shell("trap 'sleep 1; echo no flush >&2; exit 3' TERM; sleep 1000 & wait"));
    assert_report(&failed, false, &["shop failed in its shutdown", "no flush"]);
}

#[test]
fn a_program_that_has_ended_is_named() {
    require!(support());
    let report = |seconds| {
        search(1).report(|test| {
            shop(test, |_| shell("sleep 1000 &"));
            add_sleeper(test, seconds);
        })
    };
    assert_report(&report(2), true, &["warning: the program of shop ended"]);
    let failure = report(1_000).failures().next().unwrap().to_string();
    assert!(failure.contains("the program of shop ended"), "{failure}");
}

#[test]
fn the_last_bytes_of_a_program_arrive_despite_its_restart() {
    use samestep_provider_traits::TcpStream;
    fn answer_and_fail() -> std::io::Result<()> {
        let (mut stream, _) = std::net::TcpListener::bind("0.0.0.0:80")?.accept()?;
        std::io::Write::write_all(&mut stream, b"bye")?;
        std::process::exit(1)
    }
    require!(support());
    assert_quiet(&search(16).report(|test| {
        let shop = test.node("shop", 1, |node| samestep_guest::run(node.providers(), answer_and_fail));
        let _shop = shop.restarts(Duration::from_secs(1));
        test.known("exited with code 1");
        test.client("customer", |node| async move {
            node.sleep(Duration::from_secs(1)).await;
            let stream = node.connect("shop:80").await?;
            assert_eq!(stream.read_exact(vec![0; 3]).await.1, b"bye");
            Ok(())
        });
    }));
}
