//! Counts the runs that a report needs.

use std::sync::Mutex;
use std::time::Duration;

use samestep_provider_traits::{OpenOptions, StorageProvider, simulator};

use super::{EVENTS_KEPT_MAX, run_single, run_text};
use crate::campaign::FailedRun;
use crate::campaign::check::test_scenario;
use crate::campaign::environment::{Environment, TestName};
use crate::campaign::replay_line::Replay;
use crate::campaign::replay_line::inputs::Inputs;
use crate::campaign::shrink::{Passes, Shrunk};
use crate::failure::rank::Rank;
use crate::kernel::trace::Keep;
use crate::random::choice::Tape;
use crate::run::request::{Request, Scenario};
use crate::{Chaos, Down, StorageConfiguration, Test};

/// A client sleeps `sleeps` times. Then a crash loses a directory entry, and the run fails unless it is on ext4.
fn define(test: &mut Test, sleeps: u32, has_executable: bool) {
    let mut storage = StorageConfiguration::default();
    storage.crash.clean_probability = 0.0;
    storage.crash.lose_all_probability = 1.0;
    test.chaos(Chaos::none().storage(storage).for_secs(100));
    let _server = test.node("server", 1, |node| async move {
        node.storage().open("file".as_ref(), OpenOptions::read_write().create()).await?;
        Ok(())
    });
    test.inject("crash", |faults| async move {
        faults.sleep(Duration::from_secs(1)).await;
        faults.kill("server", Down::Crash).await;
        Ok(())
    });
    test.client("client", move |node| async move {
        if has_executable {
            simulator::current().unwrap().note_input("server", 1);
        }
        for _ in 0..sleeps {
            node.sleep(Duration::from_secs(2) / sleeps).await;
        }
        Err("it is lost".into())
    });
}

/// The requests that `explain` makes for the failed run of [`define`].
fn requests(
    sleeps: u32,
    has_executable: bool,
    explain: impl FnOnce(&dyn Scenario, FailedRun),
) -> Vec<Request> {
    let define = |test: &mut Test| define(test, sleeps, has_executable);
    let scenario = test_scenario(&define);
    let outcome = scenario.run(&Request::of_seed(7));
    let run = FailedRun {
        facts: None,
        number: None,
        awaits_shrinking: false,
        found: Replay::of_seed(0),
        found_facts: None,
        is_abandoned: false,
        is_saved: false,
        rank: Rank::Ordinary,
        seed: 7,
        shrunk: None,
        replay: Replay { config: Some(outcome.config), ..Replay::of_seed(7) },
        hash: outcome.report.hash,
        inputs: Inputs::default(),
        cause: outcome.cause().unwrap(),
        failures: outcome.report.failures,
        label: outcome.report.label,
        is_first: true,
        is_without_faults: false,
    };
    let requests = Mutex::new(Vec::new());
    let noted = |request: &Request| {
        assert_eq!(request.config, Some(outcome.config));
        requests.lock().unwrap().push(request.clone());
        let mut outcome = scenario.run(request);
        if request.disk_model.is_some() {
            outcome.report.failures.clear();
        }
        outcome
    };
    explain(&noted, run);
    requests.into_inner().unwrap()
}

fn report(scenario: &dyn Scenario, run: &FailedRun) -> String {
    run_text(&TestName::current(), scenario, run, None, None)
}

#[test]
fn a_report_needs_one_run_for_events_and_at_most_one_for_source_lines() {
    let short = requests(1, false, |scenario, run| drop(report(scenario, &run)));
    let kept: Vec<Keep> = short.into_iter().map(|request| request.keep).collect();
    assert!(matches!(kept[..], [Keep::Last(EVENTS_KEPT_MAX), Keep::Waits { .. }]), "{kept:?}");
    assert_eq!(requests(5_000, true, |scenario, run| drop(report(scenario, &run))).len(), 1);
}

#[test]
fn a_run_with_another_hash_is_compared_again() {
    let requests = requests(5_000, true, |scenario, run| {
        assert!(report(scenario, &FailedRun { hash: 0, ..run }).contains("the run differed"));
    });
    assert_eq!(requests.len(), 4);
}

#[test]
fn expensive_runs_get_few_runs_on_ext4() {
    for (sleeps, has_executable, expected) in [(1, false, 48), (1, true, 6), (40_000, false, 2)] {
        let requests = requests(sleeps, has_executable, |scenario, run| {
            let shrunk = Shrunk {
                delay_micros: None,
                effects: None,
                rank: Rank::Ordinary,
                seed: run.seed,
                tape: Tape::new(),
                hash: run.hash,
                failures: run.failures.clone(),
                fault_count: 0,
                faults_before: 0,
                passes: &Passes::RUST,
                choices_before: 0,
                runs: 0,
                is_cut_short: false,
            };
            report(scenario, &FailedRun { shrunk: Some(shrunk), ..run });
        });
        assert_eq!(requests.iter().filter(|request| request.disk_model.is_some()).count(), expected);
    }
}

#[test]
fn a_single_run_of_executables_that_fails_is_compared_once() {
    let requests = requests(1, true, |scenario, run| {
        run_single(scenario, &run.replay, &Environment::default(), None);
    });
    assert_eq!(requests.len(), 2);
}
