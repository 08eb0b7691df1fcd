//! The checker of queues.

use proptest::prelude::*;
use samestep_oracle::Anomaly::{Duplicated, Invented, Lost};
use samestep_oracle::{Anomaly, Answer, CheckError, Checker, Queue, QueueOperation, QueueOutcome};

use crate::script::{self, anomalies, any_call, config, is_linearizable, message, record};

type Call = script::Call<QueueOperation, QueueOutcome>;

fn enqueue(element: u64) -> Call {
    Call::done(QueueOperation::Enqueue(element), QueueOutcome::Changed)
}

fn dequeue(element: impl Into<Option<u64>>) -> Call {
    Call::done(QueueOperation::Dequeue, QueueOutcome::Delivered(element.into()))
}

fn ack(element: u64) -> Call {
    Call::done(QueueOperation::Ack(element), QueueOutcome::Changed)
}

fn drain(elements: &[u64]) -> Call {
    Call::done(QueueOperation::Drain, QueueOutcome::Drained(elements.to_vec()))
}

#[test]
fn named_cases_have_their_anomalies() {
    let cases: &[(&str, &[Call], &[Anomaly])] = &[
        ("any order", &[enqueue(1), enqueue(2), dequeue(None), dequeue(2), ack(2), drain(&[1])], &[]),
        ("all acknowledged", &[enqueue(1), dequeue(1), ack(1)], &[]),
        ("redelivery", &[enqueue(1), dequeue(1), dequeue(1), ack(1), ack(1), drain(&[])], &[]),
        ("retry", &[enqueue(1).unknown(), enqueue(1), dequeue(1), ack(1), drain(&[1])], &[]),
        ("unknown enqueue, never", &[enqueue(1), enqueue(2).unknown(), drain(&[1])], &[]),
        ("unknown enqueue, late", &[enqueue(1), enqueue(2).unknown(), drain(&[1]), dequeue(2)], &[]),
        ("unknown ack, done", &[enqueue(1), dequeue(1), ack(1).unknown(), drain(&[])], &[]),
        ("unknown ack, not done", &[enqueue(1), dequeue(1), ack(1).unknown(), drain(&[1])], &[]),
        ("at work during the drain", &[enqueue(1), dequeue(1), drain(&[]), ack(1)], &[]),
        ("delivered during the drain", &[enqueue(1), dequeue(1).overlapping(1), drain(&[])], &[]),
        ("never delivered", &[enqueue(1), drain(&[])], &[Lost]),
        ("consumer crashed", &[enqueue(1), dequeue(1), drain(&[])], &[Lost]),
        ("delivery timed out", &[enqueue(1), dequeue(1).unknown(), drain(&[])], &[Lost]),
        ("refused ack", &[enqueue(1), dequeue(1), ack(1).refused(), drain(&[])], &[Lost]),
        ("unknown but delivered", &[enqueue(1).unknown(), dequeue(1), drain(&[])], &[Lost]),
        ("unknown drain, too late", &[enqueue(1), drain(&[]), drain(&[]).unknown()], &[Lost]),
        ("never enqueued", &[enqueue(1), drain(&[1, 2])], &[Invented]),
        ("refused enqueue", &[enqueue(1).refused(), dequeue(1)], &[Invented]),
        ("before its enqueue", &[dequeue(1), enqueue(1), ack(1)], &[Invented]),
        ("ack after an unknown delivery", &[enqueue(1), dequeue(None).unknown(), ack(1)], &[]),
        ("ack after a drain", &[enqueue(1), drain(&[1]), ack(1)], &[]),
        ("ack during its delivery", &[enqueue(1), dequeue(1).overlapping(1), ack(1)], &[]),
        ("ack without a delivery", &[enqueue(1), dequeue(1).refused(), ack(1)], &[Invented]),
        ("ack before its delivery", &[enqueue(1), ack(1), dequeue(1).unknown(), dequeue(1)], &[Invented]),
        ("unknown ack without a delivery", &[enqueue(1), ack(1).unknown(), drain(&[])], &[Lost]),
        ("gravest first", &[enqueue(1), ack(2), drain(&[])], &[Lost, Invented]),
    ];
    for (name, script, expected) in cases {
        assert_eq!(anomalies(&Queue::new(), script), *expected, "{name}");
    }
}

#[test]
fn an_option_forbids_duplicates_but_no_redelivery() {
    let cases: &[(&[Call], &[Anomaly])] = &[
        (&[enqueue(1), dequeue(1), dequeue(1), ack(1), ack(1)], &[]),
        (&[enqueue(1), dequeue(1), ack(1).unknown(), dequeue(1), ack(1)], &[]),
        (&[enqueue(1), dequeue(1), ack(1), dequeue(1)], &[Duplicated]),
        (&[enqueue(1), dequeue(1), ack(1), drain(&[1])], &[Duplicated]),
        (&[enqueue(1), drain(&[1, 1])], &[Duplicated]),
    ];
    for (script, expected) in cases {
        assert_eq!(anomalies(&Queue::new().forbid_duplicates(), script), *expected, "{script:?}");
        assert_eq!(anomalies(&Queue::new(), script), [], "{script:?}");
    }
}

#[test]
fn messages_name_the_cause_and_the_calls() {
    let cases: &[(&[Call], &str)] = &[
        (
            &[enqueue(1), ack(1)],
            "elements have an ack but no delivery: 1 (1)\n\
             1 is in ack #1, but no dequeue or drain had returned it:\n  \
             #1 client 1: Ack(1) -> Changed",
        ),
        (
            &[enqueue(1), enqueue(2), enqueue(3), dequeue(1), drain(&[3])],
            "confirmed enqueues are lost: 2 of 3 (1, 2)\n\
             1 was delivered by #3, has no ack, and is missing in drain #4:\n  \
             #0 client 0: Enqueue(1) -> Changed\n  \
             #3 client 3: Dequeue -> Delivered(Some(1))\n  \
             #4 client 4: Drain -> Drained([3])",
        ),
        (
            &[enqueue(1).unknown(), drain(&[])],
            "the check is incomplete: no enqueue is confirmed; make one succeed after the faults, or find out why the system confirms none",
        ),
        (
            &[drain(&[]), enqueue(1), dequeue(1)],
            "the check is incomplete: no ack and no later drain covers 1 of the confirmed enqueues, from #1 on; end \
             the test with a drain",
        ),
        (
            &[enqueue(1), drain(&[]).unknown(), drain(&[])],
            "the check is incomplete: elements are missing, but drain #1 has an unknown outcome and may have taken \
             them; retry a drain within one call",
        ),
        (
            &[Call::done(QueueOperation::Dequeue, QueueOutcome::Changed)],
            "call #0 cannot be checked: Changed is not an outcome of Dequeue",
        ),
    ];
    for (script, expected) in cases {
        assert_eq!(message(&Queue::new(), script), *expected);
    }
}

/// Up to eight calls for the elements 0 and 1.
pub(crate) fn any_script() -> impl Strategy<Value = Vec<Call>> {
    let element = || prop_oneof![5 => Just(0), 1 => Just(1)];
    let call = prop_oneof![
        2 => element().prop_map(enqueue),
        3 => prop::option::weighted(0.9, element()).prop_map(dequeue),
        2 => element().prop_map(ack),
        2 => Just(drain(&[])),
        1 => prop::collection::vec(element(), 1..3).prop_map(|elements| drain(&elements)),
    ];
    (prop::collection::vec(any_call(call), 1..8), any_call(Just(enqueue(0))), 0..2_usize).prop_map(
        |(mut script, first, index)| {
            script.insert(index, first);
            script
        },
    )
}

/// The steps of the model: each call, and the end of the test.
enum Step {
    Call { operation: QueueOperation, is_last_drain: bool },
    End,
}

/// The state of one element.
#[derive(Clone, Copy, Default, PartialEq)]
enum State {
    #[default]
    Absent,
    Stored,
    /// The last drain lacks the element. It is lost unless it turns up again.
    Missed,
    Drained,
    Acked,
}

fn step(element: u64, forbids: bool, state: State, call: &script::Call<Step, QueueOutcome>) -> Option<State> {
    let Step::Call { operation, is_last_drain } = &call.operation else {
        return (state != State::Missed).then_some(state);
    };
    let may_come_out = state != State::Absent && !(forbids && state == State::Acked);
    let drained = if state == State::Acked { state } else { State::Drained };
    match (operation, &call.answer) {
        (QueueOperation::Enqueue(it), _) if *it == element && state == State::Absent => Some(State::Stored),
        (QueueOperation::Ack(it), _) if *it == element => (state != State::Absent).then_some(State::Acked),
        (_, Answer::Done(QueueOutcome::Delivered(it))) if *it == Some(element) => {
            may_come_out.then_some(if state == State::Missed { State::Stored } else { state })
        }
        (_, Answer::Done(QueueOutcome::Drained(all))) => {
            match all.iter().filter(|it| **it == element).count() {
                0 if *is_last_drain && state == State::Stored => Some(State::Missed),
                0 => Some(state),
                copies => (may_come_out && !(forbids && copies > 1)).then_some(drained),
            }
        }
        (QueueOperation::Drain, _) if state == State::Stored => Some(drained),
        _ => Some(state),
    }
}

/// Whether a consumer may have the element after `call`. Returns `None` for an ack of an element that none has.
fn deliver(element: u64, is_delivered: bool, call: &script::Call<Step, QueueOutcome>) -> Option<bool> {
    let Step::Call { operation, .. } = &call.operation else { return Some(is_delivered) };
    match (operation, &call.answer) {
        (QueueOperation::Ack(it), _) if *it == element => is_delivered.then_some(true),
        (QueueOperation::Dequeue | QueueOperation::Drain, Answer::Unknown) => Some(true),
        (_, Answer::Done(QueueOutcome::Delivered(it))) if *it == Some(element) => Some(true),
        (_, Answer::Done(QueueOutcome::Drained(all))) if all.contains(&element) => Some(true),
        _ => Some(is_delivered),
    }
}

/// Whether some order of the calls is legal for each element alone.
fn is_valid(script: &[Call], forbids_duplicates: bool) -> bool {
    let last_drain =
        script.iter().rposition(|call| call.is_done() && call.operation == QueueOperation::Drain);
    let steps = script.iter().enumerate().map(|(index, call)| script::Call {
        operation: Step::Call { operation: call.operation.clone(), is_last_drain: last_drain == Some(index) },
        answer: call.answer.clone(),
        overlap: call.overlap.min(script.len() - 1 - index),
    });
    let steps: Vec<_> = steps.chain([script::Call::done(Step::End, QueueOutcome::Changed)]).collect();
    (0..2).all(|element| {
        is_linearizable(&steps, &[], |&(state, is_delivered), call| {
            Vec::from_iter(step(element, forbids_duplicates, state, call).zip(deliver(
                element,
                is_delivered,
                call,
            )))
        })
    })
}

proptest! {
    #![proptest_config(config(3000))]

    #[test]
    fn finds_a_violation_exactly_if_no_order_is_legal(script in any_script(), forbids_duplicates: bool) {
        let queue = if forbids_duplicates { Queue::new().forbid_duplicates() } else { Queue::new() };
        let violations = match queue.check(&record(&script)) {
            Err(CheckError::Violated(violations)) => violations,
            _ => Vec::new(),
        };
        prop_assert_eq!(violations.is_empty(), is_valid(&script, forbids_duplicates));
        prop_assert!(violations.iter().all(|violation| violation.calls.len() <= 3));
    }
}
