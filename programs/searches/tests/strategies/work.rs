//! A search says how much work its runs did, and warns if faults left no time for any.

use std::time::Duration;

use samestep_provider_traits::{TcpListener, TcpStream, TimeProvider};
use samestep_sim::{Chaos, Down, IterationControl, SimContext, Test, mark_progress};

use super::{Outcome, search, store};

const TICK: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Work {
    Marks,
    Answers,
    Syncs,
    Nothing,
}

async fn serve(node: SimContext, work: Work) -> Outcome {
    let listener = node.listen(80).await?;
    loop {
        let (stream, _) = listener.accept().await?;
        match work {
            Work::Marks => mark_progress("orders"),
            Work::Answers => _ = stream.write_all(vec![1]).await,
            Work::Syncs => store(&node, "log", b"order").await?,
            Work::Nothing => {}
        }
    }
}

/// A client makes 100 requests in 10 s. The server stays down from `down_at`.
fn shop(test: &mut Test, work: Work, down_at: Duration) {
    let _server = test.node("server", 1, move |node| serve(node, work));
    test.client("user", move |node| async move {
        for number in 1..=100 {
            node.time().sleep_until(number * TICK - TICK / 2).await;
            let request = async { node.connect("server:80").await?.read(vec![0]).await.0 };
            let _answer = node.time().timeout(TICK / 2, request).await;
        }
        node.sleep(TICK).await;
        Ok(())
    });
    test.chaos(Chaos::none().for_secs(10));
    test.inject("outage", move |faults| async move {
        faults.sleep(down_at).await;
        faults.kill("server", Down::Crash).await;
        Ok(())
    });
}

#[test]
fn the_report_compares_the_median_run_with_one_without_faults() {
    let cases = [
        (Work::Marks, "40 orders (100 without faults), servers up 40 % of the time"),
        (Work::Answers, "40 answered requests (100 without faults), servers up 40 % of the time"),
    ];
    for (work, expected) in cases {
        let report = search(3).report(|test| shop(test, work, 40 * TICK));
        let line = format!("work of the median run, in 10.0 s of 10s with faults: {expected}\n");
        assert!(report.text().contains(&line), "{}", report.text());
        assert!(report.is_ok() && !report.text().contains("warning"), "{}", report.text());
    }
}

#[test]
fn a_starved_search_fails_unless_the_test_allows_that() {
    let cases = [
        (Work::Marks, 9, "only 9 orders (100 without faults)"),
        (Work::Marks, 0, "only 0 orders (100 without faults)"),
        (Work::Answers, 9, "only 9 answered requests"),
        (Work::Syncs, 9, "only 9 syncs"),
        (Work::Nothing, 20, "servers were up for only 20 % of the time"),
        (Work::Nothing, 90, "no server answered"),
    ];
    for (work, ticks, symptom) in cases {
        let define = |test: &mut Test| shop(test, work, ticks * TICK);
        let report = search(3).allow_inconclusive().report(define);
        let warning = report.text().lines().find(|line| line.starts_with("warning: the search is starved"));
        assert!(report.is_ok() && warning.is_some_and(|line| line.contains(symptom)), "{}", report.text());
        assert!(!search(3).report(define).is_ok());
    }
}

#[test]
#[should_panic(expected = "the search is starved")]
fn a_starved_run_can_panic() {
    search(1).run(|test| shop(test, Work::Marks, TICK));
}

#[test]
fn a_wrong_name_starves_the_search_despite_a_mark_in_the_setup() {
    for (target, symptom) in
        [("sever:80", r#"No member is called "sever""#), ("10.9.9.9:80", "no server answered")]
    {
        let report = search(16).report(|test| {
            let _server = test.node("server", 1, |node| serve(node, Work::Answers));
            test.setup("setup", |_| async {
                mark_progress("tables");
                Ok(())
            });
            test.client("user", move |node| async move {
                let _stream = node.time().timeout(20 * TICK, node.connect(target)).await;
                Ok(())
            });
            test.chaos(Chaos::swarm().for_secs(1));
        });
        assert!(!report.is_ok() && report.text().contains(symptom), "{}", report.text());
    }
}

#[test]
fn a_plan_that_injects_no_fault_gets_a_warning() {
    for (ticks, has_warning) in [(50, false), (500, true)] {
        let report = search(2).report(|test| shop(test, Work::Answers, ticks * TICK));
        assert_eq!(report.text().contains("no fault took effect"), has_warning, "{}", report.text());
    }
}

#[test]
fn a_workload_that_ends_before_most_faults_gets_a_note() {
    for (seconds, has_note) in [(2, true), (20, false)] {
        let report = search(3).report(|test| {
            let _server = test.node("server", 1, |_| std::future::pending());
            test.client("user", move |node| async move {
                node.sleep(10 * seconds * TICK).await;
                Ok(())
            });
            test.chaos(Chaos::datacenter());
        });
        assert_eq!(report.text().contains("before most faults were due"), has_note, "{}", report.text());
    }
}

#[test]
fn names_of_marks_are_limited_and_escaped() {
    let report = search(1).report(|test| {
        test.client("user", |_| async {
            (0..20).for_each(|number| mark_progress(&format!("\u{1b}[2J{number}")));
            Ok(())
        });
    });
    assert!(
        report.text().contains("only 16 names") && !report.text().contains('\u{1b}'),
        "{}",
        report.text()
    );
}

#[test]
fn a_search_ends_when_its_cpu_time_is_used() {
    let check = search(0).iterations(IterationControl::CpuTimeLimit(Duration::from_nanos(1)));
    assert_eq!(check.report(|test| shop(test, Work::Marks, 40 * TICK)).runs(), 1);
}
