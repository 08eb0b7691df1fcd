//! Finds records that reads lack.

use std::collections::BTreeSet;
use std::fmt;

use super::index::{Entry, Index, Read};
use crate::checkers::error::Anomaly;
use crate::checkers::evidence::{Finding, Span, take_missing};

/// The records that reads lack, by the kind of anomaly.
pub(super) struct Missing<'a, R> {
    pub(super) lost_confirmed: Finding<'a, R>,
    pub(super) lost_observed: Finding<'a, R>,
    pub(super) stale: Finding<'a, R>,
}

impl<'a, R: Clone + Ord + fmt::Debug> Missing<'a, R> {
    pub(super) fn find(index: &Index<'a, R>, allows_stale_reads: bool) -> Self {
        let mut missing = Self {
            lost_confirmed: Finding::new(Anomaly::Lost, "confirmed records are lost"),
            lost_observed: Finding::new(Anomaly::Lost, "records that were read are lost"),
            stale: Finding::new(Anomaly::Stale, "reads of records are stale"),
        };
        let first_current = if allows_stale_reads { index.reads.len().saturating_sub(1) } else { 0 };
        let current = &index.reads[first_current..];
        let mut pending = (0..index.entries.len()).collect();
        missing.find_lost(index, current, &mut pending);
        missing.find_skipped(index, &mut pending);
        missing.find_never_read(index, first_current);
        missing.find_stale(index, current, &mut pending);
        missing
    }

    fn lost(&mut self, append: Span) -> &mut Finding<'a, R> {
        if append.is_confirmed() { &mut self.lost_confirmed } else { &mut self.lost_observed }
    }

    /// Entries that the last read to cover their offset lacks.
    fn find_lost(&mut self, index: &Index<'a, R>, current: &[Read<'a, R>], pending: &mut BTreeSet<usize>) {
        let mut uncovered = index.entries.len();
        for read in current.iter().rev() {
            let start = index.count_below(read.from);
            let end = uncovered.min(index.count_before(read.span));
            let is_present = |entry: usize| {
                let entry = &index.entries[entry];
                read.has(entry.offset, index.append_of(entry).0)
            };
            for entry in take_missing(pending, start..end, is_present) {
                let entry = &index.entries[entry];
                add_overdue(self.lost(index.append_of(entry).1), index, entry, read.span);
            }
            uncovered = uncovered.min(start);
        }
    }

    /// Entries in a gap of a read. Its consumer continues at a higher offset, and never gets them.
    fn find_skipped(&mut self, index: &Index<'a, R>, pending: &mut BTreeSet<usize>) {
        for read in &index.reads {
            let Some(last) = read.last_offset() else { continue };
            let range = index.count_below(read.from)..index.count_below(last);
            for entry in take_missing(pending, range, |entry| read.has_offset(index.entries[entry].offset)) {
                let entry = &index.entries[entry];
                let (record, append) = index.append_of(entry);
                let predicate =
                    format_args!("is at offset {}, which read {} skips", entry.offset, read.span.id);
                self.lost(append).add(record, [append.id, entry.reported.id, read.span.id], predicate);
            }
        }
    }

    /// Confirmed records without a known offset, if a read covers every offset that they can have.
    fn find_never_read(&mut self, index: &Index<'a, R>, first_current: usize) {
        // A read shows the log after the begin of `bound`: the read itself, or the append of one of its records.
        let bounds = index.reads.iter().enumerate().filter_map(|(number, read)| {
            let own = (number >= first_current).then_some(read.span);
            let bound = own.into_iter().chain(read.newest).max_by_key(|span| span.begin)?;
            Some((read.from, bound, read.span.id))
        });
        let mut bounds: Vec<_> = bounds.collect();
        bounds.sort_by_key(|(from, ..)| *from);
        // Keep a read only if it is later than all reads that cover more.
        bounds.dedup_by(|(_, bound, _), (_, wider, _)| bound.begin <= wider.begin);

        for (&(record, append), first_entry) in index.appends.list.iter().zip(&index.first_entries) {
            if first_entry.is_some() {
                continue;
            }
            let older = index.entries[..index.count_before(append)].last();
            let offset_min = older.map_or(0, |entry| entry.offset.saturating_add(1));
            let covering = &bounds[..bounds.partition_point(|(from, ..)| *from <= offset_min)];
            if let Some(&(_, bound, read)) = covering.last().filter(|(_, bound, _)| append.precedes(*bound)) {
                let cause = if bound.id == read { "began" } else { "has a record that was appended" };
                let predicate =
                    format_args!("is missing in read {read}, which {cause} after {} ended", append.id);
                self.lost_confirmed.add(record, [append.id, bound.id, read], predicate);
            }
        }
    }

    /// Entries that existed before a read began, beyond its end.
    fn find_stale(&mut self, index: &Index<'a, R>, current: &[Read<'a, R>], pending: &mut BTreeSet<usize>) {
        for read in current {
            let range = index.count_below(read.from)..index.count_before(read.span);
            for entry in take_missing(pending, range, |entry| read.has_offset(index.entries[entry].offset)) {
                add_overdue(&mut self.stale, index, &index.entries[entry], read.span);
            }
        }
    }
}

/// Adds an entry that `read` lacks, although it existed before the read began.
fn add_overdue<'a, R: Clone + Ord + fmt::Debug>(
    finding: &mut Finding<'a, R>,
    index: &Index<'a, R>,
    entry: &Entry,
    read: Span,
) {
    let (record, append) = index.append_of(entry);
    let proof = if entry.written.precedes(read) { entry } else { &index.entries[entry.earliest] };
    let calls = [append, entry.reported, proof.written, proof.reported, read].map(|span| span.id);
    let predicate = format_args!(
        "at offset {} is missing in read {}, which began after the log had reached offset {}",
        entry.offset, read.id, proof.offset
    );
    finding.add(record, calls, predicate);
}
