//! The checker of sessions.

use proptest::prelude::*;
use samestep_oracle::Anomaly::{Divergent, Invented, Stale};
use samestep_oracle::{
    Anomaly, Answer, CheckError, Checker, Recording, RegisterOperation, RegisterOutcome, Sessions,
};

use crate::script::{self, any_call, config, is_linearizable, record_as};

/// The operation has a session and a key.
type Call = script::Call<(u64, u64, RegisterOperation<u64>), RegisterOutcome<u64>>;

fn write(session: u64, value: u64) -> Call {
    Call::done((session, 0, RegisterOperation::Write(Some(value))), RegisterOutcome::Done)
}

/// The value 0 is the empty register.
fn read(session: u64, value: u64) -> Call {
    Call::done((session, 0, RegisterOperation::Read), RegisterOutcome::Value((value > 0).then_some(value)))
}

fn swap(session: u64, value: u64, outcome: RegisterOutcome<u64>) -> Call {
    Call::done((session, 0, RegisterOperation::CompareAndSet { expected: None, new: Some(value) }), outcome)
}

/// A compare-and-set that succeeds. The value 0 is the empty register.
fn replace(session: u64, expected: u64, new: u64) -> Call {
    let operation =
        RegisterOperation::CompareAndSet { expected: (expected > 0).then_some(expected), new: Some(new) };
    Call::done((session, 0, operation), RegisterOutcome::Done)
}

fn at_key(key: u64, mut call: Call) -> Call {
    call.operation.1 = key;
    call
}

pub(crate) fn record(script: &[Call]) -> Recording<(u64, RegisterOperation<u64>), RegisterOutcome<u64>> {
    record_as(script, |_, (session, key, operation)| (*session, (*key, operation.clone())))
}

fn check(script: &[Call]) -> Result<(), CheckError> {
    Sessions::new().check(&record(script))
}

#[test]
fn named_cases_have_their_anomalies() {
    let cases: &[(&str, &[Call], &[Anomaly])] = &[
        ("others may lag", &[write(0, 1), write(0, 2), read(1, 0), read(1, 1), read(1, 2)], &[]),
        ("a newer write of another", &[write(0, 1), write(1, 2), read(0, 1), read(0, 2)], &[]),
        ("a concurrent write of another", &[write(0, 1).overlapping(1), write(1, 2), read(1, 1)], &[]),
        ("unknown write, never", &[write(0, 1), write(0, 2).unknown(), read(0, 1)], &[]),
        ("unknown write, late", &[write(0, 1).unknown(), write(0, 2), read(0, 2), read(0, 1)], &[]),
        (
            "retry, and the first attempt is late",
            &[write(0, 1).unknown(), write(0, 1), read(0, 1), write(0, 2), read(0, 2), read(0, 1)],
            &[],
        ),
        ("keys are independent", &[write(0, 1), read(0, 1), at_key(1, read(0, 0))], &[]),
        ("mismatch", &[write(0, 1), swap(0, 2, RegisterOutcome::Mismatch), read(0, 1)], &[]),
        ("own write missed", &[write(0, 1), read(0, 0)], &[Stale]),
        ("own retry missed", &[write(0, 1).unknown(), write(0, 1), read(0, 0)], &[Stale]),
        ("own swap missed", &[swap(0, 1, RegisterOutcome::Done), read(0, 0)], &[Stale]),
        ("an older write of another", &[write(1, 1), write(0, 2), read(0, 1)], &[Stale]),
        ("after a timeout", &[write(0, 1), read(0, 1).unknown(), read(0, 0)], &[Stale]),
        ("back to empty", &[write(0, 1).unknown(), read(1, 1), read(1, 0)], &[Stale]),
        ("back in time", &[write(0, 1), write(0, 2), read(1, 2), read(1, 1)], &[Stale]),
        ("ordered by another read", &[write(0, 1).unknown(), read(2, 1), write(1, 2), read(1, 1)], &[Stale]),
        (
            "back and forth",
            &[write(0, 1).unknown(), write(0, 2).unknown(), read(1, 1), read(1, 2), read(1, 1)],
            &[Stale],
        ),
        ("two primaries", &[write(0, 1).overlapping(1), write(1, 2), read(0, 2), read(1, 1)], &[Divergent]),
        (
            "two sessions and real time",
            &[write(0, 1).unknown(), write(0, 2), write(0, 3), read(0, 1), read(1, 1), read(1, 2)],
            &[Divergent],
        ),
        ("never written", &[read(0, 1)], &[Invented]),
        ("written to another key", &[at_key(1, write(0, 1)), read(0, 1)], &[Invented]),
        ("refused write", &[write(0, 1).refused(), read(0, 1)], &[Invented]),
        ("gravest first", &[read(1, 1), write(0, 1), read(0, 0)], &[Invented, Stale]),
    ];
    assert_anomalies(cases);
}

#[test]
fn a_repeated_value_is_stale_if_all_its_writes_are_too_old() {
    let unknown = |value| write(1, value).unknown();
    assert_anomalies(&[
        ("written twice", &[write(0, 1), write(0, 1), read(0, 1)], &[]),
        ("written again", &[write(0, 1), write(0, 2), write(1, 1), read(0, 1)], &[]),
        ("all are older", &[write(0, 1), write(0, 1), write(0, 2), read(0, 1)], &[Stale]),
        ("written again too late", &[write(0, 1), write(0, 2), read(0, 1), write(1, 1)], &[Stale]),
        ("back to empty", &[unknown(1), unknown(1), read(0, 1), read(0, 0)], &[Stale]),
        ("all are newer", &[write(1, 1), unknown(2), unknown(2), read(0, 2), read(0, 1)], &[Stale]),
        ("back and forth", &[unknown(2), unknown(2), write(0, 1), read(0, 2), read(0, 1)], &[Stale]),
        (
            "late twice",
            &[unknown(1), write(0, 1), write(0, 2), read(0, 1), write(0, 3), read(0, 1)],
            &[Stale],
        ),
    ]);
}

#[test]
fn a_compare_and_set_needs_its_expected_value_on_the_primary() {
    assert_anomalies(&[
        (
            "a chain",
            &[replace(0, 0, 1), replace(1, 1, 2), replace(0, 2, 1), replace(0, 1, 3), read(0, 3)],
            &[],
        ),
        ("an unknown write", &[write(1, 1).unknown(), write(0, 2), replace(0, 1, 3), read(0, 3)], &[]),
        ("an unknown swap", &[write(0, 1), replace(0, 7, 2).unknown(), read(0, 1)], &[]),
        ("no change", &[write(0, 1), replace(0, 1, 1), replace(0, 1, 2), read(0, 2)], &[]),
        ("never written", &[replace(0, 7, 1), read(0, 1)], &[Invented]),
        ("its own value", &[replace(0, 1, 1)], &[Invented]),
        ("not empty", &[write(0, 1), replace(0, 0, 2)], &[Stale]),
        ("overwritten by another", &[write(0, 1), write(1, 2), replace(0, 1, 3)], &[Stale]),
        ("two winners", &[write(0, 1), replace(0, 1, 2).overlapping(1), replace(1, 1, 3)], &[Stale]),
    ]);
}

/// A scan of a value's writes for each read would take billions of steps.
#[test]
fn a_long_history_of_two_values_is_judged() {
    let round = [write(0, 1), read(1, 1), replace(0, 1, 2), read(1, 2)];
    let mut script: Vec<Call> = round.into_iter().cycle().take(200_000).collect();
    script.push(read(1, 1));
    let message = check(&script).unwrap_err().to_string();
    assert!(message.starts_with("reads go back within a session: 1 of 100001\n#200000 "), "{message}");
}

#[track_caller]
fn assert_anomalies(cases: &[(&str, &[Call], &[Anomaly])]) {
    for (name, script, expected) in cases {
        let result = check(script).map_err(|error| error.anomalies());
        assert_eq!(result, if expected.is_empty() { Ok(()) } else { Err(expected.to_vec()) }, "{name}");
    }
}

#[test]
fn messages_name_the_cause_and_the_calls() {
    const NO_EVIDENCE: &str = "the check is incomplete: no session reads a key after it has written or read a \
                               value of it; let one client write unique values, and read them back";
    let cases: &[(&[Call], &str)] = &[
        (
            &[write(0, 1), read(0, 1), write(0, 2), read(0, 1), read(0, 0)],
            "reads miss a write of their own session: 2 of 3\n\
             #3 reads an older value than #2 wrote:\n  \
             #0 client 0: (0, Write(Some(1))) -> Done\n  \
             #2 client 0: (0, Write(Some(2))) -> Done\n  \
             #3 client 0: (0, Read) -> Value(Some(1))",
        ),
        (
            &[write(0, 1), read(1, 1), read(1, 0)],
            "reads go back within a session: 1 of 2\n\
             #2 reads an older value than #1 did:\n  \
             #0 client 0: (0, Write(Some(1))) -> Done\n  \
             #1 client 1: (0, Read) -> Value(Some(1))\n  \
             #2 client 1: (0, Read) -> Value(None)",
        ),
        (&[write(0, 1), read(1, 0), read(1, 1), read(2, 1)], NO_EVIDENCE),
        (
            &[write(0, 1), replace(1, 0, 2)],
            "compare-and-sets succeed on outdated values: 1 of 1\n\
             #1 expects an older value than #0 wrote:\n  \
             #0 client 0: (0, Write(Some(1))) -> Done\n  \
             #1 client 1: (0, CompareAndSet { expected: None, new: Some(2) }) -> Done",
        ),
        (
            &[write(0, 1).overlapping(1), read(0, 0)],
            "call #1 cannot be checked: it overlaps call #0 of its session; give concurrent calls different sessions",
        ),
        (
            &[Call::done((0, 0, RegisterOperation::Write(None)), RegisterOutcome::Done)],
            "call #0 cannot be checked: a removal looks like a replica without the key; write a unique value in its \
             place",
        ),
    ];
    for (script, expected) in cases {
        assert_eq!(check(script).unwrap_err().to_string(), *expected);
    }
}

/// Up to eight calls of three sessions. If `has_retries` is false, each write has its own value.
pub(crate) fn any_script(has_retries: bool) -> impl Strategy<Value = Vec<Call>> {
    let session = prop_oneof![3 => Just(0), 2 => Just(1), 1 => Just(2)];
    let call =
        any_call((session, prop::bool::weighted(0.4), 0..100_u64).prop_map(|(session, is_write, draw)| {
            if is_write { write(session, draw) } else { read(session, draw) }
        }));
    prop::collection::vec(call, 2..9).prop_map(move |mut script| {
        let sessions: Vec<u64> = script.iter().map(|call| call.operation.0).collect();
        let mut writes = 0;
        for (index, call) in script.iter_mut().enumerate() {
            if let RegisterOperation::Write(Some(value)) = &mut call.operation.2 {
                writes += u64::from(!has_retries || writes == 0 || *value < 60);
                *value = writes;
            } else if let Answer::Done(RegisterOutcome::Value(value)) = &mut call.answer {
                // Most reads have a value that was written before.
                let draw = |draw| if draw < 90 { 1 + draw % writes.max(1) } else { writes + 1 };
                *value = value.filter(|draw| *draw > 10 && (writes > 0 || *draw >= 90)).map(draw);
            }
            let next = sessions[index + 1..].iter().position(|session| *session == sessions[index]);
            call.overlap = call.overlap.min(next.unwrap_or(usize::MAX));
        }
        script
    })
}

/// A primary's log of values, and the length of the prefix that each session has seen. Replicas have any prefix.
type State = (Vec<u64>, [usize; 3]);

fn step((log, seen): &State, call: &Call) -> Vec<State> {
    let session = usize::try_from(call.operation.0).unwrap();
    let seeing =
        |length| std::array::from_fn(|it| if it == session && call.is_done() { length } else { seen[it] });
    match (&call.operation.2, &call.answer) {
        (RegisterOperation::Write(Some(value)), _) => {
            vec![([&log[..], &[*value]].concat(), seeing(log.len() + 1))]
        }
        (RegisterOperation::CompareAndSet { expected, new: Some(value) }, _)
            if log.last() == expected.as_ref() =>
        {
            vec![([&log[..], &[*value]].concat(), seeing(log.len() + 1))]
        }
        (_, Answer::Done(RegisterOutcome::Value(value))) => (seen[session]..=log.len())
            .filter(|length| log[..*length].last() == value.as_ref())
            .map(|length| (log.clone(), seeing(length)))
            .collect(),
        _ => Vec::new(),
    }
}

fn is_valid(script: &[Call]) -> bool {
    is_linearizable(script, &[], step)
}

/// Three writes that may overlap, and then reads. Few scripts of [`any_script`] can show a dispute between sessions.
fn any_dispute() -> impl Strategy<Value = Vec<Call>> {
    let reads =
        prop::collection::vec((0..3_u64, 1..4_u64).prop_map(|(session, value)| read(session, value)), 2..6);
    (0..3_usize, 0..2_usize, any::<bool>(), reads).prop_map(|(first, second, is_unknown, reads)| {
        let first = if is_unknown { write(0, 1).unknown() } else { write(0, 1).overlapping(first) };
        [first, write(1, 2).overlapping(second), write(2, 3)].into_iter().chain(reads).collect()
    })
}

/// Up to ten calls that repeat three values. Most reads and compare-and-sets have one of the last values written.
fn any_repetition() -> impl Strategy<Value = Vec<Call>> {
    let age = prop_oneof![6 => Just(0), 3 => 1..3_usize, 1 => 3..6_usize];
    let call = (0..3_u64, 0..6, 1..4_u64, age).prop_map(|draw| script::Call::done(draw, ()));
    prop::collection::vec(any_call(call), 2..11).prop_map(|draws| {
        let mut written = vec![0];
        let mut script = Vec::new();
        for (index, draw) in draws.iter().enumerate() {
            let (session, kind, value, age) = draw.operation;
            let old = written.iter().rev().nth(age).copied().unwrap_or(value);
            let call = match kind {
                0 | 1 => write(session, value),
                2 if old != value => replace(session, old, value),
                _ => read(session, old),
            };
            written.extend((call.operation.2 != RegisterOperation::Read).then_some(value));
            let next = draws[index + 1..].iter().position(|other| other.operation.0 == session);
            let call = call.overlapping(draw.overlap.min(next.unwrap_or(usize::MAX)));
            script.push(if draw.is_done() { call } else { call.unknown() });
        }
        script
    })
}

proptest! {
    #![proptest_config(config(3000))]

    #[test]
    fn finds_a_violation_exactly_if_no_replicas_explain_the_sessions(script in prop_oneof![any_script(false), any_dispute()]) {
        let violations = match check(&script) {
            Err(CheckError::Violated(violations)) => violations,
            Ok(()) | Err(CheckError::Incomplete { .. }) => Vec::new(),
            Err(error) => panic!("{error}"),
        };
        prop_assert_eq!(violations.is_empty(), is_valid(&script));
        prop_assert!(violations.iter().all(|violation| violation.anomaly == Divergent || violation.calls.len() <= 5));
    }

    #[test]
    fn the_verdict_on_repeated_values_is_exact_if_the_order_of_writes_is_known(mut script in any_repetition()) {
        for call in script.iter_mut().filter(|call| call.operation.2 != RegisterOperation::Read) {
            *call = Call::done(call.operation.clone(), RegisterOutcome::Done);
        }
        prop_assert_eq!(matches!(check(&script), Err(CheckError::Violated(_))), !is_valid(&script));
    }

    #[test]
    fn repeated_values_cause_no_false_alarm(script in prop_oneof![any_script(true), any_repetition()]) {
        let is_accepted = matches!(check(&script), Ok(()) | Err(CheckError::Incomplete { .. }));
        prop_assert!(is_accepted || !is_valid(&script));
    }
}
