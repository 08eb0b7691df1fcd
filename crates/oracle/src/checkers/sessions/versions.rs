//! Finds the writes that each read may have seen.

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
    /// The expected value of a compare-and-set that has succeeded.
    Expected {
        /// Whether the new value differs.
        is_replaced: bool,
    },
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
    pub(super) role: Role,
    /// `None` is the empty register. If several writes can explain a read, this is the one that became visible last.
    pub(super) version: Option<Version>,
    /// The index of the value's first write in [`Sources`], which identifies the value.
    pub(super) value: usize,
    /// For a read, the number of writes of the value that began before it ended.
    pub(super) candidates: usize,
}

/// The writes to one key, sorted by value, then by invocation.
#[derive(Default)]
pub(super) struct Sources(Vec<Source>);

struct Source {
    version: Version,
    /// The indexes of the two writes that became visible last, among this one and the earlier ones of its value.
    latest: (usize, Option<usize>),
}

/// The calls that have found a value without a write.
pub(super) struct Inventions {
    pub(super) reads: Tally,
    pub(super) swaps: Tally,
}

impl Role {
    pub(super) fn is_expectation(self) -> bool {
        matches!(self, Self::Expected { .. })
    }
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
        let span = Span::of(call);
        let mut mention = |role, value: &Option<V>| {
            mentions.push(Mention {
                key: key.clone(),
                value: value.clone(),
                role,
                client: call.client,
                span,
            });
        };
        if let (CompareAndSet { expected, new }, Role::Written) = (operation, role) {
            if span.is_confirmed() {
                mention(Role::Expected { is_replaced: expected != new }, expected);
            }
            // Such a call changes nothing. As a write, it would explain its own expected value.
            if expected == new {
                continue;
            }
        }
        mention(role, value);
    }
    mentions.sort_by(|left, right| (&left.key, &left.value).cmp(&(&right.key, &right.value)));
    Ok(mentions)
}

/// The steps of all sessions and their writes, from the `mentions` of one key. An invention is no step.
pub(super) fn steps<K, V: Eq>(mentions: &[Mention<K, V>], invented: &mut Inventions) -> (Vec<Step>, Sources) {
    let mut steps = Vec::with_capacity(mentions.len());
    let mut sources = Sources::default();
    for group in mentions.chunk_by(|left, right| left.value == right.value) {
        let with = |role| group.iter().filter(move |mention| mention.role == role);
        let reads =
            group.iter().filter(|mention| mention.role == Role::Read || mention.role.is_expectation());
        let value = sources.0.len();
        let step = |call: &Mention<K, V>, version, candidates| Step {
            client: call.client,
            span: call.span,
            role: call.role,
            version,
            value,
            candidates,
        };
        if group[0].value.is_none() {
            steps.extend(reads.map(|read| step(read, None, 0)));
            continue;
        }
        let [first, second] = [0, 1].map(|index| with(Role::Written).nth(index).map(|write| write.span));
        let ends_before = |read: Span, write: Option<Span>| write.is_none_or(|write| read.precedes(write));
        // Only the first write can explain these reads, so they show its effect.
        let early = reads.clone().map(|read| read.span);
        let early = early.filter(|read| !ends_before(*read, first) && ends_before(*read, second));
        let mut first_read = early.reduce(Span::earlier);
        for write in with(Role::Written) {
            let visible = first_read.take().map_or(write.span, |read| write.span.earlier(read));
            let version = Version { write: write.span, visible };
            sources.push(value, version);
            steps.extend(write.span.is_confirmed().then(|| step(write, Some(version), 0)));
        }
        let (source, cause) = match (first, with(Role::Refused).next()) {
            (Some(write), _) => (Some(write.id), "whose write began after the read ended"),
            (None, Some(write)) => (Some(write.span.id), "whose write was refused"),
            (None, None) => (None, "that no call wrote"),
        };
        let writes = &sources.0[value..];
        for read in reads {
            let begun = writes.partition_point(|source| !read.span.precedes(source.version.write));
            match writes[..begun].last() {
                Some(last) => steps.push(step(read, Some(sources.0[last.latest.0].version), begun)),
                None if read.role == Role::Read => {
                    invented.reads.add(read.span.id, source, format_args!("has a value {cause}"));
                }
                None => invented.swaps.add(read.span.id, source, format_args!("has read a value {cause}")),
            }
        }
    }
    (steps, sources)
}

impl Sources {
    /// Appends a write of the value whose writes begin at the index `value`.
    fn push(&mut self, value: usize, version: Version) {
        let index = self.0.len();
        let is_later = |other: usize| self.0[other].version.visible.end <= version.visible.end;
        let latest = match self.0[value..].last().map(|source| source.latest) {
            None => (index, None),
            Some((first, _)) if is_later(first) => (index, Some(first)),
            Some((first, second)) if second.is_none_or(is_later) => (first, Some(index)),
            Some(latest) => latest,
        };
        self.0.push(Source { version, latest });
    }

    pub(super) fn versions(&self) -> impl Iterator<Item = Version> {
        self.0.iter().map(|source| source.version)
    }

    /// Gives `step` the first version that can explain it and is not older than `floor`, which must exist. Also returns
    /// whether there is no other.
    pub(super) fn narrow(&self, step: Step, floor: Option<Version>) -> (Step, bool) {
        let writes = &self.0[step.value..][..step.candidates];
        let Some(last) = writes.last() else { return (step, true) };
        let is_too_old =
            |index: usize| floor.is_some_and(|floor| self.0[index].version.visible.precedes(floor.write));
        let first = &writes[writes.partition_point(|source| is_too_old(source.latest.0))];
        (Step { version: Some(first.version), ..step }, last.latest.1.is_none_or(is_too_old))
    }
}
