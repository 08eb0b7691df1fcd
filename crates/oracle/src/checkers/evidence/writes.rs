//! The calls that write unique values.

use std::collections::BTreeMap;
use std::fmt;

use super::{Finding, Span};
use crate::checkers::error::CheckError;
use crate::history::CallId;
use crate::recording::{Answer, Brief, Recording};

/// Finds the one call that may have written a value.
pub(crate) struct Writes<'a, V> {
    /// The writes that are confirmed or unknown, in the order of their invocations.
    pub(crate) list: Vec<(&'a V, Span)>,
    /// Each value with its index in `list`, sorted. With references, most comparisons would miss the cache.
    indexes: Vec<(V, usize)>,
    refused: BTreeMap<&'a V, CallId>,
}

impl<'a, V: Clone + Ord + fmt::Debug> Writes<'a, V> {
    /// `written` returns the value that an operation writes. Fails if two calls that were not refused write one value.
    pub(crate) fn new<O, T>(
        recording: &'a Recording<O, T>,
        written: impl Fn(&O) -> Option<&V>,
    ) -> Result<Self, CheckError> {
        let mut list = Vec::new();
        let mut refused = BTreeMap::new();
        for call in recording.calls() {
            let Some(value) = written(&call.operation) else { continue };
            if matches!(call.answer, Answer::Refused) {
                refused.insert(value, call.id);
            } else {
                list.push((value, Span::of(call)));
            }
        }
        let mut indexes: Vec<(V, usize)> = list.iter().map(|&(value, _)| value.clone()).zip(0..).collect();
        indexes.sort_unstable();
        if let Some(pair) =
            indexes.windows(2).filter(|pair| pair[0].0 == pair[1].0).min_by_key(|pair| pair[1].1)
        {
            let (value, first) = list[pair[0].1];
            let reason =
                format!("call {} writes {} too; give each call its own value", first.id, Brief(value));
            return Err(CheckError::Malformed { call: list[pair[1].1].1.id, reason });
        }
        Ok(Self { list, indexes, refused })
    }

    /// The index of `value` in [`Self::list`].
    pub(crate) fn index(&self, value: &V) -> Option<usize> {
        let found = self.indexes.binary_search_by(|(other, _)| other.cmp(value)).ok()?;
        Some(self.indexes[found].1)
    }

    /// The index of the write of each value that `read` returned. A value without one is added to `invented`.
    pub(crate) fn sources(
        &self,
        values: impl Iterator<Item = &'a V> + Clone,
        read: Span,
        invented: &mut Finding<'a, V>,
    ) -> Vec<Option<usize>> {
        // Searches in ascending order stay in the cache.
        let mut sorted: Vec<(V, usize)> = values.clone().cloned().zip(0..).collect();
        sorted.sort_unstable();
        let mut sources = vec![None; sorted.len()];
        // The writes that began before the read ended.
        let begun = self.list.partition_point(|(_, write)| !read.precedes(*write));
        for (value, position) in sorted {
            sources[position] = self.index(&value).filter(|index| *index < begun);
        }
        for (value, _) in values.zip(&sources).filter(|(_, source)| source.is_none()) {
            self.add_invented(value, read, invented);
        }
        sources
    }

    fn add_invented(&self, value: &'a V, read: Span, invented: &mut Finding<'a, V>) {
        let (write, cause) = match self.index(value) {
            Some(index) => (Some(self.list[index].1.id), "which ended before its write began"),
            None => match self.refused.get(value) {
                Some(write) => (Some(*write), "but its write was refused"),
                None => (None, "but no call wrote it"),
            },
        };
        invented.add(
            value,
            write.into_iter().chain([read.id]),
            format_args!("is in read {}, {cause}", read.id),
        );
    }

    pub(crate) fn spans(&self) -> impl Iterator<Item = Span> {
        self.list.iter().map(|(_, span)| *span)
    }

    /// Number of confirmed writes.
    pub(crate) fn confirmed(&self) -> usize {
        self.spans().filter(|span| span.is_confirmed()).count()
    }
}
