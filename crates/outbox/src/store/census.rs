//! Counts the pending events that a log with holes lacks.
//!
//! A backup or a restore replaces an unreadable record by an empty one, a *hole*. Its topic is unknown, so the loss
//! shows only in the number of each topic's events.

use std::collections::BTreeMap;

use samestep_emission::backlog::{Backlog, Event};
use samestep_wal::Index;

pub(crate) struct Census {
    /// The index from which each topic's events are pending, and the number of those that were not seen yet.
    topics: BTreeMap<String, (Index, u64)>,
}

impl Census {
    pub(crate) fn new(backlog: &Backlog) -> Self {
        let topics = backlog.topics().map(|(name, floor, _)| {
            (name.to_owned(), (floor.read_from, floor.published - floor.acknowledged))
        });
        Self { topics: topics.collect() }
    }

    /// Counts the `records` from `first` on.
    pub(crate) fn count(&mut self, first: Index, records: &[impl AsRef<[u8]>]) {
        for (index, record) in (first.get()..).map(Index::new).zip(records) {
            if let Ok(Some(event)) = Event::decode(index, record.as_ref())
                && let Some((from, missing)) = self.topics.get_mut(event.topic)
                && index >= *from
            {
                *missing = missing.saturating_sub(1);
            }
        }
    }

    /// Each topic that lacks pending events, with their number.
    pub(crate) fn missing(&self) -> impl Iterator<Item = (&str, u64)> {
        self.topics
            .iter()
            .map(|(name, (_, missing))| (name.as_str(), *missing))
            .filter(|(_, missing)| *missing > 0)
    }
}
