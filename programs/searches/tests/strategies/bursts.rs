//! Faults come in bursts, after the system is ready, and the first start is a case of its own.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use samestep_provider_traits::{File, TimeProvider};
use samestep_sim::{Chaos, FaultFamily, Invariant, InvariantView, SimContext, Test, Traced, mark_progress};

use super::{Outcome, create, failure_of, keep_identity, read, search, store, sync_root, under};

const SECOND: Duration = Duration::from_secs(1);

/// Returns one value per run with faults. `define` gets the value of its run.
fn per_run<T: Default + Clone + Send>(
    seeds: usize,
    define: impl Fn(&mut Test, Arc<Mutex<T>>) + Send + Sync,
) -> Vec<T> {
    let values = Mutex::new(Vec::new());
    let report = search(seeds).check_every(0).jobs(1).report(|test| {
        let value = Arc::default();
        values.lock().unwrap().push(Arc::clone(&value));
        define(test, value);
    });
    assert!(report.is_ok(), "{}", report.text());
    let values = values.into_inner().unwrap();
    values[..seeds].iter().map(|value| value.lock().unwrap().clone()).collect()
}

/// Needs 60 disk calls and `recovery` to start. Then commits every 50 ms.
async fn slow_starter(node: SimContext, recovery: Duration, commits: Arc<Mutex<u32>>) -> Outcome {
    for number in 0..10 {
        store(&node, &format!("table-{number}"), b"header").await?;
        create(&node, "lock").await?.set_len(number).await?;
        sync_root(&node).await?;
    }
    node.sleep(recovery).await;
    loop {
        store(&node, "log", b"commit").await?;
        *commits.lock().unwrap() += 1;
        mark_progress("commits");
        node.sleep(SECOND / 20).await;
    }
}

#[test]
fn most_runs_let_a_store_with_a_long_start_work() {
    for (chaos, median_min) in [(Chaos::swarm(), 60), (Chaos::datacenter(), 100)] {
        let mut commits: Vec<u32> = per_run(32, |test, commits| {
            let _store =
                test.node("store", 1, move |node| slow_starter(node, SECOND / 2, Arc::clone(&commits)));
            under(test, chaos.clone(), 10);
        });
        commits.sort_unstable();
        // 200 are possible. The dense runs starve.
        assert!(commits[16] >= median_min && commits[0] < 30, "{chaos:?}: {commits:?}");
    }
}

/// The store needs longer to recover than the time between two bursts.
#[test]
fn the_next_burst_waits_for_progress() {
    let mut commits: Vec<u32> = per_run(24, |test, commits| {
        let _store = test.node("store", 1, move |node| {
            let recovery = if node.boot() == 0 { Duration::ZERO } else { 8 * SECOND };
            let counted = if node.boot() == 0 { Arc::default() } else { Arc::clone(&commits) };
            slow_starter(node, recovery, counted)
        });
        test.setup("setup", |node| async move {
            node.sleep(SECOND).await;
            Ok(())
        });
        under(test, Chaos::swarm(), 60);
    });
    commits.sort_unstable();
    assert!(commits[12] >= 60, "{commits:?}");
}

/// Records the times of all faults, except those of wall clocks.
struct FaultTimes(Arc<Mutex<Vec<Duration>>>);

impl Invariant for FaultTimes {
    fn name(&self) -> &'static str {
        "fault times"
    }

    fn observe(&mut self, view: &InvariantView<'_>) -> Result<(), String> {
        for event in view.new_events() {
            if matches!(event.what, Traced::Fault { family } if family != FaultFamily::ClockDrift) {
                self.0.lock().unwrap().push(event.time.since_start());
            }
        }
        Ok(())
    }
}

#[test]
fn most_runs_have_no_fault_before_the_system_is_ready() {
    let early_runs = |chaos: Chaos| {
        let runs: Vec<Vec<Duration>> = per_run(32, |test, times| {
            let _store = test.node("store", 1, |node| slow_starter(node, Duration::ZERO, Arc::default()));
            test.setup("setup", |node| async move {
                node.time().sleep_until(5 * SECOND).await;
                Ok(())
            });
            test.client("user", |node| async move {
                assert!(node.time().now() >= 5 * SECOND, "the client must wait for the setup");
                node.sleep(3 * SECOND).await;
                Ok(())
            });
            test.chaos(chaos.clone().for_secs(3));
            test.invariant(FaultTimes(times));
        });
        let count =
            |is_wanted: fn(&Duration) -> bool| runs.iter().filter(|run| run.iter().any(is_wanted)).count();
        assert!(
            count(|time| *time > 6 * SECOND) >= 20,
            "the time of chaos must begin when the system is ready"
        );
        count(|time| *time < 5 * SECOND)
    };
    assert!((1..=8).contains(&early_runs(Chaos::swarm())));
    assert_eq!(early_runs(Chaos::swarm().without_first_start_crashes()), 0);
}

#[test]
fn a_setup_that_never_ends_fails_the_run() {
    let failure = failure_of("7:", |test| {
        test.setup("create tables", |_| std::future::pending());
        test.client("user", |_| async { Ok(()) });
        test.chaos(Chaos::swarm());
    });
    assert!(failure.unwrap().contains("the system is not ready after 120s"));
    // Some of these runs inject faults during the setup. They have the same cause.
    let report = search(24).shrink_runs_max(0).report(|test| {
        let _store = test.node("store", 1, |node| keep_identity(node, false));
        test.setup("create tables", |_| std::future::pending());
        test.chaos(Chaos::swarm());
    });
    assert!(report.failures().all(|failure| failure.kind() == "setup"), "{}", report.text());
}

/// Has a bug in its first start, and optionally forgets to sync its counter.
fn half_made_store(test: &mut Test, chaos: Chaos, syncs: bool) {
    let confirmed = Rc::new(Cell::new(0));
    let _store = test.node("store", 1, move |node| {
        let confirmed = Rc::clone(&confirmed);
        async move {
            keep_identity(node.clone(), true).await?;
            let count = read(&node, "counter").await?.unwrap_or_default().len();
            assert!(count >= confirmed.get(), "the counter went back");
            let file = create(&node, "counter").await?;
            sync_root(&node).await?;
            for count in count.. {
                file.write_all_at(vec![1], count as u64).await.0?;
                if syncs {
                    file.sync_data().await?;
                }
                confirmed.set(count + 1);
                node.sleep(SECOND / 10).await;
            }
            Ok(())
        }
    });
    under(test, chaos, 5);
}

#[test]
fn failures_after_a_crash_in_the_first_start_are_listed_last() {
    let report = search(64).shrink_runs_max(200).report(|test| half_made_store(test, Chaos::swarm(), false));
    let position = |text| report.text().find(text).unwrap_or_else(|| panic!("{}", report.text()));
    let heading = position("`Chaos::without_first_start_crashes`");
    assert!(position("the counter went back") < heading, "{}", report.text());
    assert!(heading < position("the identity is corrupt"), "{}", report.text());
    assert!(report.text().contains("cause 2 of 2"), "{}", report.text());
}

#[test]
fn the_failure_of_a_crash_point_is_not_listed_apart() {
    let check = search(1).crash_points(1).shrink_runs_max(0).stop_at_first_failure();
    let report = check.report(|test| half_made_store(test, Chaos::none(), true));
    assert!(!report.is_ok() && !report.text().contains("first start"), "{}", report.text());
}

#[test]
fn an_option_leaves_out_crashes_in_the_first_start() {
    for chaos in [Chaos::swarm(), Chaos::datacenter()] {
        let chaos = chaos.without_first_start_crashes();
        let report = search(64).report(|test| half_made_store(test, chaos.clone(), true));
        assert!(report.is_ok() && report.acted(FaultFamily::Crash) > 64, "{}", report.text());
    }
}

/// The loss needs one crash, and a run of 30 s has about ten.
#[test]
fn few_runs_shrink_a_failure_to_its_burst() {
    for master_seed in 0..4 {
        let check = search(64).master_seed(master_seed).stop_at_first_failure().shrink_runs_max(25);
        let define = |test: &mut Test| {
            let confirmed = Rc::new(Cell::new(0));
            let written = Rc::clone(&confirmed);
            let _store = test.node("store", 1, move |node| {
                let written = Rc::clone(&written);
                async move {
                    let file = create(&node, "log").await?;
                    sync_root(&node).await?;
                    node.state().publish(
                        "is lost",
                        node.state().get("is lost").unwrap_or(false)
                            || file.metadata().await?.len < written.get(),
                    );
                    loop {
                        file.write_all_at(vec![1], written.get()).await.0?;
                        written.update(|count| count + 1);
                        node.sleep(SECOND / 10).await;
                    }
                }
            });
            let state = test.state();
            test.at_end("no write is lost", move |_| state.get("is lost") != Some(true));
            under(test, Chaos::datacenter().without_first_start_crashes(), 30);
        };
        let (line, _) = check.report(define).replays().next().unwrap();
        let timeline = samestep_sim::timeline(&line, define);
        let crashes = timeline.events().iter().filter(|event| event.what == Traced::NodeDown).count();
        assert_eq!(crashes, 1, "{line}");
    }
}
