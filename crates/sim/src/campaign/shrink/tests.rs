use std::cell::RefCell;
use std::rc::Rc;

use crate::assertions::Checks;
use crate::campaign::shrink::{Limits, shrink, shrink_best};
use crate::failure::Failure;
use crate::random::choice::{Chance, ChoiceFamily, ChoiceKey, Choices, Tape};
use crate::run::RunPlan;
use crate::run::request::{Outcome, Request};
use crate::run::run_one;
use crate::world::{SimWorld, WorldConfig};

/// A run of 600 decisions that fails if two of them, and one value, are as they must be.
fn two_faults(request: &Request) -> Outcome {
    let config = WorldConfig::new(request.seed);
    let config = match &request.tape {
        Some(tape) => config.replay(tape.clone()),
        None => config.keep_tape(),
    };
    let failed = Rc::new(RefCell::new(false));
    let report = run_one(
        &RunPlan::new(config),
        |world: &SimWorld| {
            let is_bad = decide(&mut world.shared.core.borrow_mut().kernel.choices);
            *failed.borrow_mut() = is_bad;
            if is_bad {
                world.fail(Failure::Check { name: "both".into(), message: String::new() });
            }
            world.spawn(None, "main", async { Ok(()) })
        },
        &mut |_| {},
    );
    Outcome::new(report, Checks::default(), 0)
}

fn decide(choices: &mut Choices) -> bool {
    let mut seen = Vec::new();
    for _ in 0..200 {
        for place in 0..2 {
            seen.push(choices.happens(ChoiceFamily::Network, place, Chance::one_in(1, 2)));
        }
        choices.pick(ChoiceFamily::Latency, 0, 1_000);
    }
    // One of each of two links, and of a disk a value of 100 at least.
    seen[17] && seen[300] && choices.pick(ChoiceFamily::Disk, 3, 1_000) >= 100
}

fn runs(runs_max: u32) -> Limits<'static> {
    Limits { runs_max, is_late: &|_, _| false }
}

#[test]
fn two_faults_shrink_to_just_those_two_and_the_least_value() {
    let key = |family, place, number| ChoiceKey { family, place, number };
    // Numbers 17 and 300 of all are numbers 8 of site 1 and 150 of site 0.
    let expected = Tape::from([
        (key(ChoiceFamily::Network, 0, 150), 1),
        (key(ChoiceFamily::Network, 1, 8), 1),
        (key(ChoiceFamily::Disk, 3, 0), 100),
    ]);
    let mut found = 0;
    for seed in 0..20 {
        let request = Request { keeps_tape: true, ..Request::of_seed(seed) };
        let outcome = two_faults(&request);
        let Some(failure) = outcome.failure() else { continue };
        let shrunk = shrink(&two_faults, &Request::of_seed(seed), "both", runs(2_000)).unwrap();
        assert_eq!(shrunk.tape, expected);
        assert!(!shrunk.is_cut_short && shrunk.choices_before > 300, "{shrunk:?}");
        assert_eq!(shrunk.failures.first(), Some(failure));
        found += 1;
    }
    assert!(found >= 2, "{found}");
}

#[test]
fn a_run_that_does_not_fail_again_is_not_shrunk() {
    assert!(shrink(&two_faults, &Request::of_tape(1, Tape::new()), "other", runs(100)).is_none());
}

#[test]
fn shrinking_stops_at_the_run_limit() {
    let seed = (0..1_000).find(|seed| two_faults(&Request::of_seed(*seed)).failure().is_some()).unwrap();
    let shrunk = shrink(&two_faults, &Request::of_seed(seed), "both", runs(5)).unwrap();
    assert!(shrunk.is_cut_short && shrunk.runs == 5 && shrunk.tape.len() > 3, "{shrunk:?}");
}

#[test]
fn shrinking_stops_at_the_time_limit_and_keeps_its_best_run() {
    let seed = (0..1_000).find(|seed| two_faults(&Request::of_seed(*seed)).failure().is_some()).unwrap();
    let outcome = two_faults(&Request { keeps_tape: true, ..Request::of_seed(seed) });
    let limits = Limits { runs_max: 2_000, is_late: &|runs, _| runs >= 12 };
    let shrunk = shrink_best(&two_faults, &Request::of_seed(seed), "both", limits);
    let shrunk = shrunk.unwrap();
    assert!(shrunk.is_cut_short && shrunk.runs == 12, "{shrunk:?}");
    assert_eq!(two_faults(&Request::of_tape(seed, shrunk.tape)).failure(), outcome.failure());
}
