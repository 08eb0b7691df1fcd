use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use samestep_provider_traits::simulator::{CodeSite, ThreadPoint};

use crate::assertions::Checks;
use crate::campaign::shrink::{Limits, shrink, shrink_best};
use crate::failure::Failure;
use crate::random::choice::{Chance, ChoiceFamily, ChoiceKey, Choices, Tape, branch_key, code_key};
use crate::random::stream::combine;
use crate::run::RunPlan;
use crate::run::request::{Outcome, Request};
use crate::run::run_one;
use crate::scenario::faults::plan::Parts;
use crate::scenario::faults::strategy::Strategy;
use crate::scenario::kind::TestKind;
use crate::world::nodes::code_sites::SiteFault;
use crate::world::nodes::delays::rounded;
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

/// A run that fails or passes by a hash of its decisions. A removed decision can add faults, as a missed repair does.
fn chaotic(request: &Request) -> Outcome {
    let mut choices = Choices::of(request.seed, request.tape.clone(), true);
    let (mut hash, mut stalls) = (request.seed, Vec::new());
    for section in 1..6 {
        choices.begin_section(section);
        for family in [ChoiceFamily::Node, ChoiceFamily::Latency, ChoiceFamily::Event] {
            hash = combine(hash, choices.pick(family, 64, 2));
        }
    }
    for (key, outcome) in (0..40).map(|_| choices.at_code_site(7, |_| 1)).filter(|(_, outcome)| *outcome > 0)
    {
        hash = combine(hash, key.number.into());
        stalls.push(SiteFault { key, outcome, is_race: false });
    }
    let mut outcome = two_faults(&Request::of_tape(request.seed, Tape::new()));
    outcome.report.tape = choices.used_tape();
    outcome.report.fault_count = stalls.len() + usize::from(hash.to_le_bytes()[3] % 8);
    let fails = !stalls.is_empty() && hash.is_multiple_of(3);
    outcome
        .report
        .failures
        .extend(fails.then(|| Failure::Check { name: "lost".into(), message: String::new() }));
    outcome.report.code_sites.faults = stalls;
    outcome
}

#[test]
fn no_budget_makes_a_story_longer() {
    let requests =
        (0..).map(|seed| Request::of_tape(seed, Tape::from([(branch_key(0), 0), (code_key(7), 8)])));
    let mut removed = 0;
    for request in requests.filter(|request| chaotic(request).failure().is_some()).take(12) {
        let mut faults_max = chaotic(&request).report.fault_count;
        for budget in 1..40 {
            let shrunk = shrink_best(&chaotic, &request, "lost", runs(budget)).unwrap();
            let again = chaotic(&Request::of_tape(shrunk.seed, shrunk.tape));
            assert!(
                again.failure().is_some() && again.report.fault_count <= faults_max,
                "{request:?}, {budget} runs"
            );
            removed += faults_max - again.report.fault_count;
            faults_max = again.report.fault_count;
        }
    }
    assert!(removed > 12, "{removed}");
}

/// A lone command that passes one site 60 times, with drawn delays of about 1 ms at two of three hits. `fails` gets the
/// delay at each hit, in microseconds.
fn delayed(fails: fn(&[u64]) -> bool, request: &Request) -> Outcome {
    let mut choices = Choices::of(request.seed, request.tape.clone(), true);
    let (mut lengths, mut stalls) = (Vec::new(), Vec::new());
    for hit in 0..60 {
        let random = combine(request.seed, hit);
        let (key, length) =
            choices.at_code_site(7, |_| if random.is_multiple_of(3) { 0 } else { 750 + random % 500 });
        let outcome = rounded(length.min(DELAY_MAX.saturating_sub(lengths.iter().sum())));
        lengths.push(outcome);
        stalls.extend((outcome > 0).then_some(SiteFault { key, outcome, is_race: false }));
    }
    let idle = |world: &SimWorld| world.spawn(None, "main", async { Ok(()) });
    let mut report = run_one(&RunPlan::new(WorldConfig::new(request.seed)), idle, &mut |_| {});
    report.tape = choices.used_tape();
    report.fault_count = stalls.len();
    report
        .failures
        .extend(fails(&lengths).then(|| Failure::Check { name: "late".into(), message: String::new() }));
    report.code_sites.delayed = lengths.iter().sum();
    report.code_sites.faults = stalls;
    let parts =
        Parts { kind: TestKind::Lone { delay_max: Duration::from_micros(DELAY_MAX) }, ..Parts::default() };
    Outcome { strategy: Strategy::Delays, parts, ..Outcome::new(report, Checks::default(), 0) }
}

const DELAY_MAX: u64 = 50_000;

#[test]
fn many_short_delays_merge_into_those_that_a_failure_needs() {
    fn sum(lengths: &[u64]) -> u64 {
        lengths.iter().sum()
    }
    type Fails = fn(&[u64]) -> bool;
    // Each case has the number of delays that it needs, and their least total.
    let cases: [(&str, Fails, usize, u64); 6] = [
        ("a race", |it| sum(&it[20..23]) >= 500, 1, 500),
        ("a timeout", |it| sum(it) >= 30_000, 1, 30_000),
        ("an early timeout", |it| sum(&it[5..25]) >= 10_000, 1, 10_000),
        ("a timeout after a deadline", |it| sum(&it[..10]) < 10_000 && sum(&it[..45]) >= 25_000, 1, 25_000),
        ("two timeouts", |it| sum(&it[..25]) >= 13_000 && sum(&it[35..]) >= 13_000, 2, 26_000),
        ("a race and a timeout", |it| sum(&it[3..6]) >= 500 && sum(&it[20..50]) >= 16_000, 2, 16_500),
    ];
    for (name, fails, count, total) in cases {
        let scenario = |request: &Request| delayed(fails, request);
        let requests =
            (0..).map(|seed| Request::of_tape(seed, Tape::from([(branch_key(0), 0), (code_key(7), 1)])));
        for request in requests.filter(|it| scenario(it).failure().is_some()).take(4) {
            let shrunk = shrink(&scenario, &request, "late", runs(60)).unwrap();
            assert!(shrunk.faults_before > 30 && !shrunk.is_cut_short, "{name}: {shrunk:?}");
            assert_eq!((shrunk.fault_count, shrunk.delay_micros), (count, Some(total)), "{name}: {shrunk:?}");
        }
    }
}

/// The first node of guest has its preemptions at this site. Each decision covers four calls.
const PREEMPTIONS: u32 = 9;

/// A run that fails if call 50 is preempted. Each preemption moves the later ones by a call.
fn preempted(request: &Request) -> Outcome {
    let mut choices = Choices::of(request.seed, request.tape.clone(), true);
    let picks = (0..20).map(|group| (group, choices.pick(ChoiceFamily::Schedule, PREEMPTIONS, 5)));
    let calls: Vec<u64> =
        picks.filter(|(_, pick)| *pick > 0).map(|(group, pick)| 4 * group + pick - 1).collect();
    let fails = (0..).zip(calls).any(|(earlier, call)| call + earlier == 50);
    let mut outcome = delayed(if fails { |_| true } else { |_| false }, &Request::of_tape(0, Tape::new()));
    outcome.report.tape = choices.used_tape();
    outcome
}

#[test]
fn preemptions_that_only_move_the_last_one_are_removed() {
    let key = |number| ChoiceKey { family: ChoiceFamily::Schedule, place: PREEMPTIONS, number };
    let request = Request::of_tape(1, [2, 7, 12].map(|number| (key(number), 1)).into());
    let shrunk = shrink(&preempted, &request, "late", runs(60)).unwrap();
    assert_eq!(shrunk.tape, Tape::from([(key(12), 3)]));
}

const CLOCK_SITE: u32 = CodeSite::Thread(ThreadPoint::ClockRead, 0).encode();

/// A run that fails if read 30 of a clock is a millisecond late. Each delay adds a read.
fn late_read(request: &Request) -> Outcome {
    let mut choices = Choices::of(request.seed, request.tape.clone(), true);
    let reads = (0..40).map(|_| choices.at_code_site(CLOCK_SITE, |_| 0)).filter(|(_, length)| *length > 0);
    let stalls: Vec<_> = reads.map(|(key, outcome)| SiteFault { key, outcome, is_race: false }).collect();
    let fails = (0..).zip(&stalls).any(|(earlier, it)| it.key.number == 30 + earlier && it.outcome >= 1_000);
    let mut outcome = delayed(if fails { |_| true } else { |_| false }, &Request::of_tape(0, Tape::new()));
    outcome.report.tape = choices.used_tape();
    outcome.report.fault_count = stalls.len();
    outcome.report.code_sites.faults = stalls;
    outcome
}

#[test]
fn delays_that_only_move_the_last_read_of_a_clock_are_removed() {
    let key = |number| ChoiceKey { number, ..code_key(CLOCK_SITE) };
    let request = Request::of_tape(1, [2, 7, 32].map(|number| (key(number), 1_400)).into());
    let shrunk = shrink(&late_read, &request, "late", runs(60)).unwrap();
    assert_eq!(shrunk.tape, Tape::from([(key(30), 1_000)]));
}
