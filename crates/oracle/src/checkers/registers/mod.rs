//! Linearizable registers.

use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;

use crate::checkers::Checker;
use crate::checkers::error::{Anomaly, CheckError, Violation};
use crate::linearizability::{self, Counterexample, Entry, Failure, STEPS_MAX};
use crate::recording::{Answer, Brief, RecordedCall, Recording};
use crate::specification::{Register, RegisterOperation, RegisterOutcome, Specification};

/// Checks that each key of a store is a linearizable register.
///
/// The store is initially empty, and its keys are independent. A refused call has no effect. A call with an
/// unknown outcome may take effect at any time after its invocation, or never. At least one confirmed read or
/// compare-and-set must cover a write to its key; otherwise the result is [`CheckError::Incomplete`].
///
/// If no value is written twice to a key, and none is removed, the check takes O(n log n) time. Other keys need a
/// search, which returns [`CheckError::Undecided`] after ten million steps. In rare cases, a compare-and-set with a
/// mismatch needs the search too.
///
/// ```
/// use samestep_oracle::{Anomaly, Answer, Checker, Recording, RegisterOperation, RegisterOutcome, Registers};
///
/// let mut recording = Recording::new();
/// let write = recording.invoke(0, ("stock", RegisterOperation::Write(Some(7))));
/// recording.answer(write, Answer::Unknown);
/// let read = recording.invoke(1, ("stock", RegisterOperation::Read));
/// recording.answer(read, Answer::Done(RegisterOutcome::Value(Some(7))));
/// assert_eq!(Registers::new().check(&recording), Ok(()));
///
/// // After a read has seen the write, later reads must see it too.
/// let read = recording.invoke(1, ("stock", RegisterOperation::Read));
/// recording.answer(read, Answer::Done(RegisterOutcome::Value(None)));
/// let error = Registers::new().check(&recording).unwrap_err();
/// assert_eq!(error.anomalies(), [Anomaly::NotLinearizable]);
/// ```
#[derive(Clone, Copy, Debug)]
pub struct Registers<K = u64, V = u64>(PhantomData<fn() -> (K, V)>);

type KeyCall<K, V> = RecordedCall<(K, RegisterOperation<V>), RegisterOutcome<V>>;

impl<K, V> Registers<K, V> {
    /// Creates the checker of a store that is initially empty.
    pub const fn new() -> Self {
        Self(PhantomData)
    }
}

impl<K, V> Default for Registers<K, V> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K: Clone + Ord + fmt::Debug, V: Clone + Ord + fmt::Debug> Checker for Registers<K, V> {
    type Operation = (K, RegisterOperation<V>);
    type Outcome = RegisterOutcome<V>;

    fn check(&self, recording: &Recording<Self::Operation, Self::Outcome>) -> Result<(), CheckError> {
        let register = Register::new();
        let mut keys: BTreeMap<&K, Vec<&KeyCall<K, V>>> = BTreeMap::new();
        for call in recording.calls() {
            let (key, operation) = &call.operation;
            match &call.answer {
                Answer::Refused => continue,
                Answer::Done(outcome) if register.access(operation, Some(outcome)).is_none() => {
                    let reason = format!("{} is no outcome of {}", Brief(outcome), Brief(operation));
                    return Err(CheckError::Malformed { call: call.id, reason });
                }
                Answer::Done(_) | Answer::Unknown => {}
            }
            keys.entry(key).or_default().push(call);
        }
        let keys: Vec<_> = keys.into_iter().collect();
        let objects: Vec<Vec<_>> =
            keys.iter().map(|(_, calls)| calls.iter().copied().map(to_entry).collect()).collect();
        match linearizability::check(&register, &objects, STEPS_MAX) {
            None if keys.iter().any(|(_, calls)| has_evidence(calls)) => Ok(()),
            None => {
                let reason = "no confirmed read or compare-and-set covers a write; write while the system is healthy, \
                              and then read the same keys";
                Err(CheckError::Incomplete { reason: reason.to_owned() })
            }
            Some((_, Failure::Undecided)) => Err(CheckError::Undecided { steps_max: STEPS_MAX }),
            Some((index, Failure::Violation(example))) => {
                let (key, calls) = &keys[index];
                Err(CheckError::Violated(vec![violation(*key, calls, &example)]))
            }
        }
    }
}

/// Whether a call observes the register after a write: it finds a value, or a confirmed write precedes it.
fn has_evidence<K, V>(calls: &[&KeyCall<K, V>]) -> bool {
    let writes = calls.iter().filter(|call| matches!(call.answer, Answer::Done(RegisterOutcome::Done)));
    let written_at = writes.filter_map(|call| call.done_at()).min();
    calls.iter().any(|call| match (&call.operation.1, &call.answer) {
        (RegisterOperation::Write(_), _) | (_, Answer::Refused | Answer::Unknown) => false,
        (_, Answer::Done(RegisterOutcome::Value(Some(_)))) => true,
        (_, Answer::Done(_)) => written_at.is_some_and(|position| position < call.invoked.position),
    })
}

fn to_entry<K, V: Clone + Ord + fmt::Debug>(call: &KeyCall<K, V>) -> Entry<'_, Register<V>> {
    let returned = match &call.answer {
        Answer::Done(outcome) => call.done_at().map(|position| (position, outcome)),
        Answer::Refused | Answer::Unknown => None,
    };
    Entry { operation: &call.operation.1, invoked: call.invoked.position, returned }
}

fn violation<K: fmt::Debug, V: PartialEq + fmt::Debug>(
    key: &K,
    calls: &[&KeyCall<K, V>],
    example: &Counterexample<Option<V>>,
) -> Violation {
    let subject = if size_of::<K>() == 0 { "the register".to_owned() } else { format!("key {}", Brief(key)) };
    let mut lines = vec![
        format!("{subject} is not linearizable: no order of these calls explains their outcomes"),
        format!("  before these calls, the value was {}", alternatives(&example.states_before)),
    ];
    let omitted = example.calls.len().saturating_sub(CALLS_SHOWN_MAX);
    if omitted > 0 {
        lines.push(format!("  the last {CALLS_SHOWN_MAX} of {} calls:", example.calls.len()));
    }
    for (offset, shown) in example.calls.iter().enumerate() {
        if offset == example.culprit {
            lines.push(format!("  {}    <- no order is possible since this return", calls[shown.index]));
        } else if offset >= omitted {
            lines.push(format!("  {}", calls[shown.index]));
        }
    }
    lines.extend(omitted_write(calls, example));
    let calls = example.calls.iter().map(|shown| calls[shown.index].id).collect();
    Violation { anomaly: Anomaly::NotLinearizable, kind: None, calls, explanation: lines.join("\n") }
}

/// Names the last write of the value that the culprit read, unless the example has it.
fn omitted_write<K: fmt::Debug, V: PartialEq + fmt::Debug>(
    calls: &[&KeyCall<K, V>],
    example: &Counterexample<Option<V>>,
) -> Option<String> {
    let read = calls[example.calls[example.culprit].index];
    let Answer::Done(RegisterOutcome::Value(value @ Some(_))) = &read.answer else { return None };
    let is_write = |call: &&KeyCall<K, V>| match &call.operation.1 {
        RegisterOperation::Write(new) | RegisterOperation::CompareAndSet { new, .. } => {
            new == value && Some(call.invoked.position) < read.done_at()
        }
        RegisterOperation::Read => false,
    };
    match calls.iter().rposition(is_write) {
        Some(index) if example.calls.iter().any(|shown| shown.index == index) => None,
        Some(index) => Some(format!("  the last write of {} is {}", Brief(value), calls[index])),
        None => Some(format!("  no earlier call writes {}, unless it was refused", Brief(value))),
    }
}

/// `None or Some(1)`.
fn alternatives<T: fmt::Debug>(values: &[T]) -> String {
    let mut parts: Vec<_> =
        values.iter().take(VALUES_SHOWN_MAX).map(|value| Brief(value).to_string()).collect();
    if values.len() > VALUES_SHOWN_MAX {
        parts.push(format!("{} others", values.len() - VALUES_SHOWN_MAX));
    }
    parts.join(" or ")
}

const CALLS_SHOWN_MAX: usize = 20;
const VALUES_SHOWN_MAX: usize = 4;
