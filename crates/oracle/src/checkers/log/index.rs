//! Reconstructs the log from the offsets that appends and reads report.

use std::collections::BTreeMap;
use std::fmt;

use super::{LogOperation, LogOutcome};
use crate::checkers::error::CheckError;
use crate::checkers::evidence::{Finding, Span, Writes, wrong_outcome};
use crate::history::CallId;
use crate::recording::{Answer, Recording};

/// The confirmed calls of a recording, and the log that they describe.
pub(super) struct Index<'a, R> {
    pub(super) appends: Writes<'a, R>,
    /// In the order of their invocations.
    pub(super) reads: Vec<Read<'a, R>>,
    /// In the order of their offsets. Two entries have the same offset only if calls disagree.
    pub(super) entries: Vec<Entry>,
    /// The index of the first entry of each append.
    pub(super) first_entries: Vec<Option<usize>>,
    /// The last read that has the record of each append.
    last_reads: Vec<Option<Span>>,
}

/// A confirmed read.
pub(super) struct Read<'a, R> {
    pub(super) span: Span,
    pub(super) from: u64,
    pub(super) delivered: &'a [(u64, R)],
    /// The records of `delivered`, in the order of their offsets.
    pub(super) sorted: Vec<&'a (u64, R)>,
    /// The last append to begin whose record the read has.
    pub(super) newest: Option<Span>,
}

/// A record at an offset.
#[derive(Clone, Copy)]
pub(super) struct Entry {
    pub(super) offset: u64,
    /// The index of the record's append.
    pub(super) append: usize,
    /// The first call to end that reports the offset.
    pub(super) reported: Span,
    /// The first call to end that shows the entry to exist: `reported`, or an append without an offset.
    pub(super) written: Span,
    /// The index of the entry, from this one on, whose `written` ends first. This entry exists by then too.
    pub(super) earliest: usize,
}

impl<'a, R: Clone + Ord + fmt::Debug> Index<'a, R> {
    /// Adds records without an append to `invented`. They get no entry.
    pub(super) fn new(
        recording: &'a Recording<LogOperation<R>, LogOutcome<R>>,
        allows_duplicates: bool,
        invented: &mut Finding<'a, R>,
    ) -> Result<Self, CheckError> {
        let appends = Writes::new(recording, |operation| match operation {
            LogOperation::Append(record) => Some(record),
            LogOperation::Read { .. } => None,
        })?;
        let mut append = 0;
        let mut reads = Vec::new();
        let mut reports = BTreeMap::new();
        let mut without_offset = Vec::new();
        for call in recording.calls() {
            let span = Span::of(call);
            match (&call.operation, &call.answer) {
                (LogOperation::Append(_), Answer::Done(LogOutcome::Appended(offset))) => {
                    if let Some(offset) = offset {
                        reports.insert((*offset, append), span);
                    } else {
                        without_offset.push(append);
                    }
                    append += 1;
                }
                (&LogOperation::Read { from }, Answer::Done(LogOutcome::Records(delivered))) => {
                    let mut sorted: Vec<_> = delivered.iter().collect();
                    sorted.sort_unstable();
                    reads.push(Read { span, from, delivered, sorted, newest: None });
                }
                (_, Answer::Done(outcome)) => return Err(wrong_outcome(call, outcome)),
                (LogOperation::Append(_), Answer::Unknown) => append += 1,
                _ => {}
            }
        }
        assert_eq!(append, appends.list.len(), "each append that was not refused has an index");
        let mut last_reads = vec![None; appends.list.len()];
        for read in &mut reads {
            let mut newest = None;
            let sources =
                appends.sources(read.delivered.iter().map(|(_, record)| record), read.span, invented);
            for ((offset, _), source) in read.delivered.iter().zip(sources) {
                let Some(append) = source else { continue };
                let reported = reports.entry((*offset, append)).or_insert(read.span);
                *reported = reported.earlier(read.span);
                newest = newest.max(Some(append));
                last_reads[append] = Some(read.span);
            }
            read.newest = newest.map(|append| appends.list[append].1);
        }

        let mut first_entries = vec![None; appends.list.len()];
        let mut entries = Vec::with_capacity(reports.len());
        for (index, ((offset, append), reported)) in reports.into_iter().enumerate() {
            first_entries[append].get_or_insert(index);
            entries.push(Entry { offset, append, reported, written: reported, earliest: index });
        }
        let mut index = Self { appends, reads, entries, first_entries, last_reads };
        index.bound_entries(&without_offset, allows_duplicates);
        Ok(index)
    }

    /// Sets `written` and `earliest` of all entries.
    fn bound_entries(&mut self, without_offset: &[usize], allows_duplicates: bool) {
        let whole_reads = self.reads.iter().filter(|read| read.from == 0);
        let scanned = whole_reads.filter_map(Read::last_offset).max();
        for &append in without_offset {
            let Some(first) = self.first_entries[append] else { continue };
            let entry = &mut self.entries[first];
            // The append confirms its first copy, which may be at a lower offset that no read covers.
            if !allows_duplicates || Some(entry.offset) <= scanned {
                entry.written = entry.written.earlier(self.appends.list[append].1);
            }
        }
        for index in (1..self.entries.len()).rev() {
            let earliest = self.entries[index].earliest;
            if self.entries[earliest].written.end < self.entries[index - 1].written.end {
                self.entries[index - 1].earliest = earliest;
            }
        }
    }

    /// The confirmed appends whose record is in no read that began after them.
    pub(super) fn unread_appends(&self) -> impl Iterator<Item = CallId> {
        let appends = self.appends.spans().zip(&self.last_reads);
        appends.filter(|(append, read)| append.is_unread(**read)).map(|(append, _)| append.id)
    }

    /// The record of an entry, and its append.
    pub(super) fn append_of(&self, entry: &Entry) -> (&'a R, Span) {
        self.appends.list[entry.append]
    }

    /// Number of entries below `offset`.
    pub(super) fn count_below(&self, offset: u64) -> usize {
        self.entries.partition_point(|entry| entry.offset < offset)
    }

    /// Number of entries that existed before `call` began.
    pub(super) fn count_before(&self, call: Span) -> usize {
        self.entries.partition_point(|entry| self.entries[entry.earliest].written.precedes(call))
    }
}

impl<R: Ord> Read<'_, R> {
    pub(super) fn last_offset(&self) -> Option<u64> {
        self.sorted.last().map(|(offset, _)| *offset)
    }

    pub(super) fn has_offset(&self, offset: u64) -> bool {
        self.sorted.binary_search_by_key(&offset, |(offset, _)| *offset).is_ok()
    }

    pub(super) fn has(&self, offset: u64, record: &R) -> bool {
        self.sorted.binary_search_by_key(&(offset, record), |(offset, record)| (*offset, record)).is_ok()
    }
}
