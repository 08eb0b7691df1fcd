//! Finds records at the wrong offsets.

use std::fmt;

use super::index::Index;
use crate::checkers::error::Anomaly;
use crate::checkers::evidence::Finding;
use crate::recording::Brief;

/// Records that share their offset with another record.
pub(super) fn divergent<'a, R: Clone + Ord + fmt::Debug>(index: &Index<'a, R>) -> Finding<'a, R> {
    let mut finding = Finding::new(Anomaly::Divergent, "records share an offset");
    for pair in index.entries.windows(2).filter(|pair| pair[0].offset == pair[1].offset) {
        for (entry, other) in [(&pair[0], &pair[1]), (&pair[1], &pair[0])] {
            let (offset, here, there) = (entry.offset, entry.reported.id, other.reported.id);
            let rival = Brief(index.append_of(other).0);
            let predicate = format_args!("is at offset {offset} in {here}, but {there} has {rival} there");
            finding.add(index.append_of(entry).0, [here, there], predicate);
        }
    }
    finding
}

/// Records at more than one offset.
pub(super) fn duplicated<'a, R: Clone + Ord + fmt::Debug>(index: &Index<'a, R>) -> Finding<'a, R> {
    let mut finding = Finding::new(Anomaly::Duplicated, "records are duplicated");
    for entry in &index.entries {
        let first = &index.entries[index.first_entries[entry.append].expect("the append has this entry")];
        if first.offset != entry.offset {
            let (record, append) = index.append_of(entry);
            let predicate = format_args!("is at the offsets {} and {}", first.offset, entry.offset);
            finding.add(record, [append.id, first.reported.id, entry.reported.id], predicate);
        }
    }
    finding
}

/// Records that a read delivers out of order, or that precede a record which existed before their append.
pub(super) fn reordered<'a, R: Clone + Ord + fmt::Debug>(index: &Index<'a, R>) -> Finding<'a, R> {
    let mut finding = Finding::new(Anomaly::Reordered, "records are out of order");
    for read in &index.reads {
        let id = read.span.id;
        let mut previous = None;
        for (offset, record) in read.delivered {
            if *offset < read.from {
                let predicate = format_args!("is at offset {offset}, below the start of read {id}");
                finding.add(record, [id], predicate);
            } else if let Some(previous) = previous.filter(|previous| previous >= offset) {
                let predicate =
                    format_args!("is at offset {offset}, but follows offset {previous} in read {id}");
                finding.add(record, [id], predicate);
            }
            previous = Some(*offset);
        }
    }
    let mut higher = 0;
    for entries in index.entries.chunk_by(|left, right| left.offset == right.offset) {
        higher += entries.len();
        let Some(next) = index.entries.get(higher) else { break };
        let older = &index.entries[next.earliest];
        for entry in entries {
            let (record, append) = index.append_of(entry);
            if older.written.precedes(append) {
                let rival = Brief(index.append_of(older).0);
                let predicate = format_args!(
                    "is at offset {}, but its append began after {rival} was at offset {}",
                    entry.offset, older.offset
                );
                let calls = [older.written, older.reported, append, entry.reported].map(|span| span.id);
                finding.add(record, calls, predicate);
            }
        }
    }
    finding
}
