//! Collects the calls that bound the lifetime of each element, and names the anomalies.

use std::collections::BTreeSet;
use std::fmt;

use super::lifetime::{Contradiction, Lifetime};
use super::{SetOperation, SetOutcome};
use crate::checkers::error::{Anomaly, CheckError};
use crate::checkers::evidence::{
    Finding, Span, Writes, require_change, require_final_read, take_missing, verdict, wrong_outcome,
};
use crate::recording::{Answer, Recording};

/// A confirmed read.
struct Read<'a, E> {
    span: Span,
    elements: &'a [E],
}

struct Findings<'a, E> {
    lost_confirmed: Finding<'a, E>,
    lost_observed: Finding<'a, E>,
    resurrected: Finding<'a, E>,
    invented: Finding<'a, E>,
    duplicated: Finding<'a, E>,
    stale: Finding<'a, E>,
}

pub(super) fn check<E: Clone + Ord + fmt::Debug>(
    recording: &Recording<SetOperation<E>, SetOutcome<E>>,
    allows_stale_reads: bool,
) -> Result<(), CheckError> {
    let adds = Writes::new(recording, |operation| match operation {
        SetOperation::Add(element) => Some(element),
        _ => None,
    })?;
    let mut removes = Vec::new();
    let mut reads = Vec::new();
    for call in recording.calls() {
        match (&call.operation, &call.answer) {
            (SetOperation::Read, Answer::Done(SetOutcome::Elements(elements))) => {
                reads.push(Read { span: Span::of(call), elements });
            }
            (SetOperation::Read, Answer::Done(outcome))
            | (_, Answer::Done(outcome @ SetOutcome::Elements(_))) => {
                return Err(wrong_outcome(call, outcome));
            }
            (SetOperation::Add(_) | SetOperation::Read, _) | (SetOperation::Remove(_), Answer::Refused) => {}
            (SetOperation::Remove(element), _) => removes.push((element, Span::of(call))),
        }
    }
    let mut lifetimes: Vec<Lifetime> = adds.spans().map(Lifetime::new).collect();
    for &(element, remove) in &removes {
        if let Some(index) = adds.index(element) {
            lifetimes[index].removes.push(remove);
        }
    }

    let last_read = reads.last().map(|read| read.span);
    let mut findings = Findings::new();
    if let Some(last_read) = last_read {
        reads.sort_unstable_by_key(|read| read.span.end);
        let contents = observe_presence(&reads, &adds, &mut lifetimes, &mut findings);
        if !allows_stale_reads {
            observe_absence(&reads, &contents, &mut lifetimes);
        }
        for ((element, _), lifetime) in adds.list.iter().zip(&lifetimes) {
            findings.judge(element, lifetime, last_read, allows_stale_reads);
        }
    }
    let total = Some(adds.list.len());
    verdict([
        findings.lost_confirmed.explain(recording, Some(adds.confirmed())),
        findings.lost_observed.explain(recording, total),
        findings.resurrected.explain(recording, total),
        findings.invented.explain(recording, None),
        findings.duplicated.explain(recording, total),
        findings.stale.explain(recording, total),
    ])?;
    require_change(recording, "add", adds.spans())?;
    let changes = adds.spans().chain(removes.iter().map(|(_, remove)| *remove));
    require_final_read(changes.filter(|change| change.is_unread(last_read)).map(|change| change.id))
}

/// Notes the reads that have each element. Returns the sorted indexes of each read's elements.
fn observe_presence<'a, E: Clone + Ord + fmt::Debug>(
    reads: &[Read<'a, E>],
    adds: &Writes<'a, E>,
    lifetimes: &mut [Lifetime],
    findings: &mut Findings<'a, E>,
) -> Vec<Vec<usize>> {
    let observe = |read: &Read<'a, E>| {
        let sources = adds.sources(read.elements.iter(), read.span, &mut findings.invented);
        let mut indexes: Vec<usize> = sources.into_iter().flatten().collect();
        indexes.sort_unstable();
        for copies in indexes.chunk_by(|left, right| left == right) {
            lifetimes[copies[0]].observe(read.span);
            if copies.len() > 1 {
                let (element, add) = adds.list[copies[0]];
                let predicate = format_args!("is {} times in read {}", copies.len(), read.span.id);
                findings.duplicated.add(element, [add.id, read.span.id], predicate);
            }
        }
        indexes
    };
    reads.iter().map(observe).collect()
}

/// Notes the first read that lacks each element after its add. `reads` are in the order of their ends.
fn observe_absence<E>(reads: &[Read<'_, E>], contents: &[Vec<usize>], lifetimes: &mut [Lifetime]) {
    let mut pending: BTreeSet<(u64, usize)> =
        lifetimes.iter().enumerate().map(|(index, lifetime)| (lifetime.added.end, index)).collect();
    for (read, indexes) in reads.iter().zip(contents) {
        let is_present = |(_, index)| indexes.binary_search(&index).is_ok();
        for (_, index) in take_missing(&mut pending, (0, 0)..(read.span.begin, 0), is_present) {
            lifetimes[index].first_absent = Some(read.span);
        }
    }
}

impl<'a, E: Ord + fmt::Debug> Findings<'a, E> {
    fn new() -> Self {
        Self {
            lost_confirmed: Finding::new(Anomaly::Lost, "confirmed adds are lost"),
            lost_observed: Finding::new(Anomaly::Lost, "elements that were read are lost"),
            resurrected: Finding::new(Anomaly::Resurrected, "removed elements are back"),
            invented: Finding::new(Anomaly::Invented, "elements were read but not added"),
            duplicated: Finding::new(Anomaly::Duplicated, "elements are duplicated"),
            stale: Finding::new(Anomaly::Stale, "reads of elements are stale"),
        }
    }

    fn judge(&mut self, element: &'a E, lifetime: &Lifetime, last_read: Span, allows_stale_reads: bool) {
        let in_last_read = lifetime.last_present.is_some_and(|read| read.id == last_read.id);
        let by_last_read = if in_last_read {
            lifetime.contradiction(Some(last_read), None)
        } else {
            lifetime.contradiction(None, Some(last_read))
        };
        let by_all_reads = || lifetime.contradiction(lifetime.last_present, lifetime.first_absent);
        let Some(contradiction) = by_last_read.or_else(|| (!allows_stale_reads).then(by_all_reads)?) else {
            return;
        };
        let (add, added) = (lifetime.add, lifetime.added);
        match contradiction {
            Contradiction::Absent { read } => {
                let (finding, present) = match by_last_read {
                    Some(_) if add.is_confirmed() => (&mut self.lost_confirmed, None),
                    Some(_) => (&mut self.lost_observed, Some(added)),
                    None => (&mut self.stale, lifetime.last_present),
                };
                let added = if add.precedes(read) { add } else { added };
                let calls = [add, added, read].into_iter().chain(present).map(|span| span.id);
                let predicate =
                    format_args!("is missing in read {}, which began after {} ended", read.id, added.id);
                finding.add(element, calls, predicate);
            }
            Contradiction::Present { remove, removed, read } => {
                let finding = if in_last_read { &mut self.resurrected } else { &mut self.stale };
                let added = if add.precedes(removed) { add } else { added };
                let predicate =
                    format_args!("is in read {}, but was gone when {} ended", read.id, removed.id);
                finding.add(element, [add, added, remove, removed, read].map(|span| span.id), predicate);
            }
        }
    }
}
