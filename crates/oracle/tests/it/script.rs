//! Small recordings as lists of calls, and a brute-force check of their linearizability.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use samestep_oracle::{Anomaly, Answer, CheckError, Checker, Recording};

/// A call of a script. Calls begin in the order of the script.
#[derive(Clone, Debug)]
pub(crate) struct Call<O, T> {
    pub(crate) operation: O,
    pub(crate) answer: Answer<T>,
    /// Number of later calls that begin before this one ends.
    pub(crate) overlap: usize,
}

impl<O, T> Call<O, T> {
    pub(crate) fn done(operation: O, outcome: T) -> Self {
        Self { operation, answer: Answer::Done(outcome), overlap: 0 }
    }

    pub(crate) fn unknown(self) -> Self {
        Self { answer: Answer::Unknown, ..self }
    }

    pub(crate) fn refused(self) -> Self {
        Self { answer: Answer::Refused, ..self }
    }

    pub(crate) fn overlapping(self, overlap: usize) -> Self {
        Self { overlap, ..self }
    }

    pub(crate) fn is_done(&self) -> bool {
        matches!(self.answer, Answer::Done(_))
    }
}

/// Records the script. Each call has its own client.
pub(crate) fn record<O: Clone, T: Clone>(script: &[Call<O, T>]) -> Recording<O, T> {
    record_as(script, |index, operation| (index as u64, operation.clone()))
}

/// Records the script. `split` returns the client and the operation of the call at an index.
pub(crate) fn record_as<S, O, T: Clone>(
    script: &[Call<S, T>],
    split: impl Fn(usize, &S) -> (u64, O),
) -> Recording<O, T> {
    let mut recording = Recording::new();
    let mut open = Vec::new();
    for (index, call) in script.iter().enumerate() {
        let last = (index + call.overlap).min(script.len() - 1);
        let (client, operation) = split(index, &call.operation);
        open.push((last, recording.invoke(client, operation), call));
        for (_, id, call) in open.extract_if(.., |(last, ..)| *last == index) {
            recording.answer(id, call.answer.clone());
        }
    }
    recording
}

/// The anomalies of a script. Panics on any other error.
#[track_caller]
pub(crate) fn anomalies<C: Checker>(checker: &C, script: &[Call<C::Operation, C::Outcome>]) -> Vec<Anomaly> {
    match checker.check(&record(script)) {
        Ok(()) => Vec::new(),
        Err(error @ CheckError::Violated(_)) => error.anomalies(),
        Err(error) => panic!("{error}: {script:?}"),
    }
}

/// The message with which a script fails. That of each violation must begin with its kind.
#[track_caller]
pub(crate) fn message<C: Checker>(checker: &C, script: &[Call<C::Operation, C::Outcome>]) -> String {
    let error = checker.check(&record(script)).unwrap_err();
    if let CheckError::Violated(violations) = &error {
        for violation in violations.iter().filter(|it| it.anomaly != Anomaly::NotLinearizable) {
            assert_eq!(violation.kind, violation.to_string().split(':').next());
        }
    }
    error.to_string()
}

pub(crate) fn is_violated<C: Checker>(checker: &C, script: &[Call<C::Operation, C::Outcome>]) -> bool {
    matches!(checker.check(&record(script)), Err(CheckError::Violated(_)))
}

/// Tries all orders of all confirmed calls and any unknown calls.
///
/// `step` returns the possible states after a call. A call whose index is in `stale` may take effect before it begins.
pub(crate) fn is_linearizable<O, T, S: Default>(
    script: &[Call<O, T>],
    stale: &[usize],
    step: impl Fn(&S, &Call<O, T>) -> Vec<S>,
) -> bool {
    let all = (0..script.len()).filter(|index| !matches!(script[*index].answer, Answer::Refused));
    let mut stack = vec![(S::default(), all.collect::<Vec<_>>())];
    while let Some((state, rest)) = stack.pop() {
        let confirmed = rest.iter().filter(|index| script[**index].is_done());
        let Some(first_end) = confirmed.map(|index| index + script[*index].overlap).min() else {
            return true;
        };
        for &next in rest.iter().filter(|index| **index <= first_end || stale.contains(index)) {
            let rest: Vec<usize> = rest.iter().copied().filter(|index| *index != next).collect();
            stack.extend(step(&state, &script[next]).into_iter().map(|state| (state, rest.clone())));
        }
    }
    false
}

/// The indexes of all confirmed reads but the last.
pub(crate) fn earlier_reads<O, T>(script: &[Call<O, T>], is_read: impl Fn(&O) -> bool) -> Vec<usize> {
    let mut reads: Vec<usize> = (0..script.len())
        .filter(|index| script[*index].is_done() && is_read(&script[*index].operation))
        .collect();
    reads.pop();
    reads
}

/// Gives the calls of `done` any answer and any overlap.
pub(crate) fn any_call<O: Clone + std::fmt::Debug, T: Clone + std::fmt::Debug>(
    done: impl Strategy<Value = Call<O, T>>,
) -> impl Strategy<Value = Call<O, T>> {
    (done, 0..10, prop_oneof![Just(0), 0..4_usize]).prop_map(|(call, fate, overlap)| match fate {
        0..7 => call.overlapping(overlap),
        7..9 => call.overlapping(overlap).unknown(),
        _ => call.overlapping(overlap).refused(),
    })
}

/// Runs `cases` cases, or 25 times as many in the long mode.
pub(crate) fn config(cases: u32) -> ProptestConfig {
    ProptestConfig {
        cases: samestep_test_support::size(cases, 25 * cases),
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    }
}
