//! Compares all algorithms with the definition of linearizability, on small histories.

use std::cell::Cell;
use std::collections::BTreeMap;

use proptest::prelude::*;
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};
use samestep_oracle::{
    Answer, CallId, CheckError, Checker, Explanation, History, Recording, Register, RegisterOperation as Op,
    RegisterOutcome as Out, Registers, Specification, Verdict,
};
use samestep_test_support::size;

use super::Opaque;

#[derive(Clone, Debug)]
struct Call {
    invoked: u32,
    answered: u32,
    operation: Op<u32>,
    answer: Answer<Out<u32>>,
}

/// Tries all orders of all subsets that contain every call that is done.
fn has_order(state: Option<u32>, calls: &[&Call]) -> bool {
    let is_done = |call: &Call| matches!(call.answer, Answer::Done(_));
    let can_be_first = |(index, call): (usize, &&Call)| {
        let outcome = match &call.answer {
            Answer::Done(outcome) => Some(outcome),
            Answer::Unknown => None,
            Answer::Refused => return false,
        };
        !calls.iter().any(|other| is_done(other) && other.answered < call.invoked)
            && Register::new()
                .step(&state, &call.operation, outcome)
                .is_some_and(|state| has_order(state, &[&calls[..index], &calls[index + 1..]].concat()))
    };
    !calls.iter().any(|call| is_done(call)) || calls.iter().enumerate().any(can_be_first)
}

/// The random choices for one call.
#[derive(Debug)]
struct Plan {
    /// The times from the invocation to the effect, and from the effect to the answer.
    before: u32,
    after: u32,
    /// Selects the operation.
    kind: u8,
    /// Selects whether the call is refused, lost, unanswered, answered correctly, or answered wrongly.
    fate: u8,
    /// Select a value to expect or to read wrongly, and a value to write.
    other: u32,
    new: u32,
}

/// Calls to a correct register, in the order of their effects. Then some of their outcomes are falsified.
fn histories(has_unique_values: bool) -> impl Strategy<Value = Vec<Call>> {
    let plan = (0..4_u32, 0..4_u32, 0..5_u8, 0..12_u8, 0..12_u32, 0..4_u32);
    let plan = plan.prop_map(|(before, after, kind, fate, other, new)| Plan {
        before,
        after,
        kind,
        fate,
        other,
        new,
    });
    prop::collection::vec(plan, 1..10).prop_map(move |plans| {
        let len = u32::try_from(plans.len()).unwrap();
        let mut state = None;
        let call = |(index, plan): (u32, Plan)| {
            let Plan { before, after, kind, fate, other, new } = plan;
            let new = if has_unique_values { Some(index) } else { new.checked_sub(1) };
            let other = (other % if has_unique_values { len + 1 } else { 4 }).checked_sub(1);
            let operation = match kind {
                0 | 1 => Op::Read,
                2 => Op::Write(new),
                3 => Op::CompareAndSet { expected: state, new },
                _ => Op::CompareAndSet { expected: other, new },
            };
            let is_lie = fate >= 9;
            let outcome = match operation {
                Op::Read => Out::Value(if is_lie { other } else { state }),
                Op::CompareAndSet { expected, .. } if (expected == state) == is_lie => Out::Mismatch,
                _ => Out::Done,
            };
            if fate > 1 {
                state = Register::new().step(&state, &operation, None).unwrap();
            }
            let answer = match fate {
                0 => Answer::Refused,
                1..=3 => Answer::Unknown,
                _ => Answer::Done(outcome),
            };
            // The last two digits make the moments distinct.
            let invoked = (index + 3 - before) * 100 + index;
            let answered = (index + 3 + after / 2 * after) * 100 + 50 + index;
            Call { invoked, answered, operation, answer }
        };
        (0..).zip(plans).map(call).collect()
    })
}

/// The indices of the calls, once for the invocation and once for the answer.
fn events(calls: &[Call]) -> impl Iterator<Item = usize> {
    let events =
        calls.iter().enumerate().flat_map(|(index, call)| [(call.invoked, index), (call.answered, index)]);
    events.collect::<BTreeMap<_, _>>().into_values()
}

/// Asserts that a verdict is right. Returns whether there was one.
fn check_history<S>(specification: S, calls: &[Call], is_valid: bool, steps_max: u64) -> bool
where
    S: Specification<State = Option<u32>, Operation = Op<u32>, Outcome = Out<u32>>,
{
    let history = History::new(specification);
    let mut open = BTreeMap::new();
    let mut by_id = BTreeMap::new();
    for index in events(calls) {
        match (open.remove(&index), &calls[index].answer) {
            (None, _) => {
                let call = history.invoke("client", calls[index].operation.clone());
                by_id.insert(call.id(), &calls[index]);
                open.insert(index, call);
            }
            (Some(call), Answer::Done(outcome)) => call.returned(outcome.clone()),
            (Some(call), Answer::Refused) => call.refused(),
            (Some(_), Answer::Unknown) => {}
        }
    }
    match history.check_within(steps_max) {
        Verdict::Linearizable => assert!(is_valid, "a violation was missed"),
        Verdict::Violation(explanation) => {
            assert!(!is_valid, "{explanation}");
            check_explanation(&explanation, &by_id);
        }
        Verdict::Undecided { .. } => return false,
    }
    true
}

fn check_explanation<S>(explanation: &Explanation<S>, by_id: &BTreeMap<CallId, &Call>)
where
    S: Specification<State = Option<u32>, Operation = Op<u32>, Outcome = Out<u32>>,
{
    let has_order_without = |omitted: Option<CallId>| {
        let shown = explanation.calls().iter().map(|call| {
            let outcome = call.outcome().filter(|_| Some(call.id()) != omitted);
            Call {
                answer: outcome.cloned().map_or(Answer::Unknown, Answer::Done),
                ..by_id[&call.id()].clone()
            }
        });
        let shown: Vec<_> = shown.collect();
        explanation.states_before().iter().any(|&state| has_order(state, &shown.iter().collect::<Vec<_>>()))
    };
    assert!(!has_order_without(None), "the calls have an order: {explanation}");
    assert!(has_order_without(Some(explanation.culprit().id())), "wrong culprit: {explanation}");
    // No call that is omitted can excuse the culprit.
    let until = by_id[&explanation.culprit().id()].answered;
    let begun: Vec<_> = by_id.values().copied().filter(|call| call.invoked < until).collect();
    assert!(!has_order(None, &begun), "the culprit is too early: {explanation}");
    let replays = |&state: &Option<u32>| {
        let mut order = explanation.longest_order();
        order
            .try_fold(state, |state, call| Register::new().step(&state, call.operation(), call.outcome()))
            .is_some()
    };
    assert!(explanation.states_before().iter().any(replays), "the longest order is invalid: {explanation}");
}

fn check_registers(calls: &[Call], is_valid: bool) {
    let mut recording = Recording::new();
    let mut open = BTreeMap::new();
    for index in events(calls) {
        match open.remove(&index) {
            None => drop(open.insert(index, recording.invoke(0, ("key", calls[index].operation.clone())))),
            Some(call) => recording.answer(call, calls[index].answer.clone()),
        }
    }
    match Registers::new().check(&recording) {
        Ok(()) | Err(CheckError::Incomplete { .. }) => assert!(is_valid, "a violation was missed"),
        Err(error) => assert!(!is_valid && matches!(error, CheckError::Violated(_)), "{error}"),
    }
}

/// Returns whether the calls are valid, and whether a `Register` needs the general search for them.
fn check_all(calls: &[Call]) -> (bool, bool) {
    let is_valid = has_order(None, &calls.iter().collect::<Vec<_>>());
    assert!(check_history(Opaque::default(), calls, is_valid, 100_000));
    // At a low limit, the search with repeated pending calls decides some histories.
    check_history(Opaque::default(), calls, is_valid, 30);
    check_registers(calls, is_valid);
    assert!(check_history(Register::new(), calls, is_valid, 100_000));
    (is_valid, !check_history(Register::new(), calls, is_valid, 0))
}

/// Returns the percentage of the histories that need the general search.
fn compare(has_unique_values: bool) -> u32 {
    let cases = size(2_000, 100_000);
    let config = Config { cases, failure_persistence: None, ..Config::default() };
    let mut runner = TestRunner::new_with_rng(config, TestRng::deterministic_rng(RngAlgorithm::ChaCha));
    let valid = Cell::new(0);
    let searched = Cell::new(0);
    let result = runner.run(&histories(has_unique_values), |calls| {
        let (is_valid, needs_search) = check_all(&calls);
        searched.set(searched.get() + u32::from(needs_search));
        valid.set(valid.get() + u32::from(is_valid));
        Ok(())
    });
    result.unwrap();
    assert!((cases / 5..cases * 4 / 5).contains(&valid.get()), "{} of {cases} are valid", valid.get());
    searched.get() * 100 / cases
}

#[test]
fn verdicts_on_unique_values_match_brute_force() {
    assert_eq!(compare(true), 0, "the search is rarely needed");
}

#[test]
fn verdicts_on_repeated_values_match_brute_force() {
    assert!(compare(false) > 30, "the search is often needed");
}

fn done(invoked: u32, answered: u32, operation: Op<u32>, outcome: Out<u32>) -> Call {
    Call { invoked, answered, operation, answer: Answer::Done(outcome) }
}

fn swap(expected: u32, new: u32) -> Op<u32> {
    Op::CompareAndSet { expected: Some(expected), new: Some(new) }
}

#[test]
fn a_mismatch_uses_the_lost_write_that_no_later_read_needs() {
    let lost = |invoked, value| Call {
        invoked,
        answered: invoked + 1,
        operation: Op::Write(Some(value)),
        answer: Answer::Unknown,
    };
    for value in [1, 2] {
        let calls = [
            lost(0, 1),
            lost(2, 2),
            done(4, 5, Op::Write(Some(3)), Out::Done),
            done(6, 7, swap(3, 9), Out::Mismatch),
            done(8, 9, Op::Write(Some(4)), Out::Done),
            done(10, 11, Op::Read, Out::Value(Some(value))),
        ];
        assert!(check_all(&calls).0);
    }
}

#[test]
fn a_write_cannot_come_both_before_one_mismatch_and_after_a_later_one() {
    let calls = [
        done(0, 1, Op::Write(Some(1)), Out::Done),
        done(2, 7, Op::Write(Some(2)), Out::Done),
        done(3, 4, swap(1, 8), Out::Mismatch),
        done(5, 6, swap(2, 9), Out::Mismatch),
    ];
    assert!(!check_all(&calls).0);
}

#[test]
fn a_cycle_of_swaps_with_a_branch_is_a_violation() {
    let calls = [
        done(0, 1, swap(7, 0), Out::Done),
        done(2, 3, swap(0, 7), Out::Done),
        done(4, 5, swap(0, 8), Out::Done),
    ];
    assert!(!check_all(&calls).0);
}
