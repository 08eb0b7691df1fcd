//! The macros of provider-traits, in and outside of a run.

use std::time::Duration;

use samestep_provider_traits::assertions::{self, Site, SiteKind};
use samestep_provider_traits::{assert_always, assert_same_state, assert_sometimes_each};
use samestep_sim::{Check, CheckReport, get_assertion_results};

fn search() -> Check {
    Check::new().seeds(2).ignore_environment().without_regressions().without_process().shrink_runs_max(0)
}

#[test]
fn a_thread_without_a_world_stores_nothing() {
    search().run(|test| test.client("client", |_| async { Ok(()) }));
    let outside = || {
        assert_sometimes_each!("a value in production", [7]);
        assert_always!(false, "false in production");
        get_assertion_results()
    };
    assert!(std::thread::scope(|scope| scope.spawn(outside).join()).unwrap().is_empty());
}

/// Cargo passes the files of a dependency by their absolute paths.
#[test]
fn only_a_false_check_of_a_dependency_reaches_the_verdict() {
    const fn site(kind: SiteKind, name: &'static str, line: u32) -> Site {
        Site::new(kind, name, "library::log", ("/registry/library/src/log.rs", line, 1), false)
    }
    static ALWAYS: Site = site(SiteKind::Always, "the log is ordered", 1);
    static SOMETIMES: Site = site(SiteKind::Sometimes, "the log is torn", 2);
    static REACHABLE: Site = site(SiteKind::Reachable, "the log is full", 3);
    const _: () = {
        samestep_provider_traits::__register!(ALWAYS);
    };
    const _: () = {
        samestep_provider_traits::__register!(SOMETIMES);
    };
    const _: () = {
        samestep_provider_traits::__register!(REACHABLE);
    };
    let report = |is_ordered| {
        search().report(|test| {
            test.client("client", move |_| async move {
                assertions::check(&SOMETIMES, false, String::new);
                assertions::check(&ALWAYS, is_ordered, String::new);
                Ok(())
            });
        })
    };
    let passed = report(true);
    assert!(
        passed.is_ok() && passed.assertions().is_empty() && !passed.text().contains("the log"),
        "{}",
        passed.text()
    );
    let own = passed.assertions_of("library");
    let counts: Vec<_> =
        own.iter().map(|(name, it)| (name.as_str(), it.successes, it.total_checks)).collect();
    assert_eq!(counts, [("the log is full", 0, 0), ("the log is ordered", 2, 2), ("the log is torn", 0, 2)]);
    let failed = report(false);
    assert!(!failed.is_ok() && failed.assertions().keys().eq(["the log is ordered"]), "{}", failed.text());
}

#[test]
fn replicas_must_have_the_same_state_at_the_same_index() {
    let report = |wrong_index: u64| -> CheckReport {
        search().report(|test| {
            test.clients("db", 2, move |node| async move {
                for index in 1..=3 {
                    node.sleep(Duration::from_secs(1 + node.number() as u64)).await;
                    let is_wrong = node.number() == 1 && index == wrong_index;
                    assert_same_state!("accounts", index, index * 10 + u64::from(is_wrong));
                    assert_same_state!("orders", index, index);
                }
                Ok(())
            });
        })
    };
    assert_eq!(report(0).assertions()["accounts"].successes, 12);
    let failure = report(2).failures().next().unwrap().to_string();
    assert!(failure.contains("accounts: after entry 2, the states of db-1 and db-0 differ"), "{failure}");
}

#[test]
fn a_half_shrunk_run_is_not_saved_with_all_its_decisions() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("saved.txt");
    let report = || {
        search().seeds(1).shrink_runs_max(3).regressions(&path).report(|test| {
            let sum: u64 = (0..4_000).map(|_| test.pick(1_000)).sum();
            test.client("client", move |_| async move {
                if sum > 1_500_000 { Err("too much".into()) } else { Ok(()) }
            });
        })
    };
    assert!(report().replays().next().unwrap().0.len() > 16_000, "the shrunk line must be long");
    let saved = std::fs::read_to_string(&path).unwrap();
    assert!(saved.len() < 200 && saved.lines().count() == 2, "{} bytes", saved.len());
    assert_eq!(report().failures().count(), 2, "the saved line must fail too");
    assert_eq!(std::fs::read_to_string(&path).unwrap(), saved);
}
