//! Finds the write that each read has seen.

use std::fmt;

use crate::checkers::error::CheckError;
use crate::checkers::evidence::{Span, Tally, wrong_outcome};
use crate::recording::{Answer, Recording};
use crate::specification::{RegisterOperation, RegisterOutcome};

pub(super) type Calls<K, V> = Recording<(K, RegisterOperation<V>), RegisterOutcome<V>>;

/// A value in the arguments or the outcome of a call.
pub(super) struct Mention<K, V> {
    pub(super) key: K,
    value: Option<V>,
    pub(super) role: Role,
    client: u64,
    span: Span,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    /// A write that is confirmed or unknown.
    Written,
    Refused,
    Read,
}

/// The state of a register after one write.
#[derive(Clone, Copy)]
pub(super) struct Version {
    pub(super) write: Span,
    /// The first call to end that shows the write's effect: the write itself, or a read.
    pub(super) visible: Span,
}

/// A confirmed call, and the version that it has written or read.
#[derive(Clone, Copy)]
pub(super) struct Step {
    pub(super) client: u64,
    pub(super) span: Span,
    /// `None` is the empty register.
    pub(super) version: Option<Version>,
}

/// Sorted by key, then by value, then by invocation.
pub(super) fn mentions<K, V>(recording: &Calls<K, V>) -> Result<Vec<Mention<K, V>>, CheckError>
where
    K: Clone + Ord + fmt::Debug,
    V: Clone + Ord + fmt::Debug,
{
    use RegisterOperation::{CompareAndSet, Read, Write};

    let mut mentions = Vec::with_capacity(recording.calls().len());
    for call in recording.calls() {
        let (key, operation) = &call.operation;
        let (role, value) = match (operation, &call.answer) {
            (Read, Answer::Done(RegisterOutcome::Value(value))) => (Role::Read, value),
            (Read, Answer::Refused | Answer::Unknown) => continue,
            (
                Write(new) | CompareAndSet { new, .. },
                Answer::Done(RegisterOutcome::Done) | Answer::Unknown,
            ) => (Role::Written, new),
            (Write(new) | CompareAndSet { new, .. }, Answer::Refused)
            | (CompareAndSet { new, .. }, Answer::Done(RegisterOutcome::Mismatch)) => (Role::Refused, new),
            (_, Answer::Done(outcome)) => return Err(wrong_outcome(call, outcome)),
        };
        if role == Role::Written && value.is_none() {
            let reason = "a removal looks like a replica without the key; write a unique value in its place";
            return Err(CheckError::Malformed { call: call.id, reason: reason.to_owned() });
        }
        let (key, value) = (key.clone(), value.clone());
        mentions.push(Mention { key, value, role, client: call.client, span: Span::of(call) });
    }
    mentions.sort_by(|left, right| (&left.key, &left.value).cmp(&(&right.key, &right.value)));
    Ok(mentions)
}

/// The steps of all sessions, from the `mentions` of one key. A read is no step unless exactly one write has its value.
pub(super) fn steps<K, V: Eq>(mentions: &[Mention<K, V>], invented: &mut Tally) -> Vec<Step> {
    let mut steps = Vec::with_capacity(mentions.len());
    for group in mentions.chunk_by(|left, right| left.value == right.value) {
        let with = |role| group.iter().filter(move |mention| mention.role == role);
        let step = |call: &Mention<K, V>, version| Step { client: call.client, span: call.span, version };
        if group[0].value.is_none() {
            steps.extend(with(Role::Read).map(|read| step(read, None)));
            continue;
        }
        let first = with(Role::Written).next().map(|write| write.span);
        let is_explained = |read: &&Mention<K, V>| first.is_some_and(|write| !read.span.precedes(write));
        let (source, cause) = match (first, with(Role::Refused).next()) {
            (Some(write), _) => (Some(write.id), "whose write began after the read ended"),
            (None, Some(write)) => (Some(write.span.id), "whose write was refused"),
            (None, None) => (None, "that no call wrote"),
        };
        for read in with(Role::Read).filter(|read| !is_explained(read)) {
            invented.add(read.span.id, source, format_args!("has a value {cause}"));
        }
        let is_unique = with(Role::Written).count() == 1;
        let reads: Vec<_> = with(Role::Read).filter(|read| is_unique && is_explained(read)).collect();
        for write in with(Role::Written) {
            let visible = reads.iter().map(|read| read.span).fold(write.span, Span::earlier);
            let calls = reads.iter().copied().chain(write.span.is_confirmed().then_some(write));
            steps.extend(calls.map(|call| step(call, Some(Version { write: write.span, visible }))));
        }
    }
    steps
}
