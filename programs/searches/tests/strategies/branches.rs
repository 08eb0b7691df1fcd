//! Branches from runs that reached something rare.

use samestep_provider_traits::Providers;
use samestep_sim::Test;

use super::{failure_of, search};

/// A combination lock with `wheels` wheels of six positions. A check shows how many wheels are right.
fn lock(test: &mut Test, wheels: u32, opens: bool) {
    test.client("burglar", move |node| async move {
        for wheel in 0..wheels {
            if node.providers().decide(0, 6) != 5 {
                return Ok(());
            }
            samestep_sim::assert_sometimes_each!("right wheels", [wheel]);
        }
        assert!(!opens, "the lock is open");
        Ok(())
    });
}

/// A new seed opens the lock once in ten million runs.
#[test]
fn branches_find_a_bug_behind_nine_unlikely_steps() {
    for shrink_runs_max in [0, 100] {
        let check = search(1_000).stop_at_first_failure().shrink_runs_max(shrink_runs_max);
        let report = check.report(|test| lock(test, 9, true));
        let (line, choices) = report.replays().next().expect("the search must open the lock");
        assert_eq!(line.contains("branch."), shrink_runs_max == 0, "{line}");
        assert_eq!(choices, (shrink_runs_max > 0).then_some(9));
        assert!(failure_of(&line, |test| lock(test, 9, true)).unwrap().contains("the lock is open"));
    }
}

#[test]
fn a_search_makes_the_same_runs_on_any_number_of_threads() {
    let hashes = |jobs| search(150).jobs(jobs).report(|test| lock(test, 9, false)).hashes();
    let alone = hashes(1);
    assert_eq!(alone.len(), 150);
    assert_eq!((hashes(2), hashes(7)), (alone.clone(), alone));
}

#[test]
fn a_passing_report_says_whether_the_search_still_reached_something_new() {
    let text = |wheels| search(256).report(|test| lock(test, wheels, false)).text().to_owned();
    assert!(text(1).contains("runs reached no new checks"), "{}", text(1));
    assert!(text(100).contains("of 256 still reached new checks"), "{}", text(100));
}
