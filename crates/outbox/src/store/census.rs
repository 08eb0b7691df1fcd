//! Finds the pending events that a log with holes lacks.
//!
//! A backup or a restore replaces an unreadable record by an empty one, a *hole*. Its topic is unknown, so the loss
//! shows only in the sequence numbers of each topic's events.

use std::collections::BTreeMap;
use std::ops::Range;

use samestep_emission::backlog::{Backlog, Event};
use samestep_wal::Index;

pub(crate) struct Census {
    topics: BTreeMap<String, Pending>,
}

/// The pending events of one topic.
struct Pending {
    /// None of them precedes this record.
    from: Index,
    /// The sequence numbers after the last one that was seen.
    unseen: Range<u64>,
    gaps: Vec<Range<u64>>,
}

impl Census {
    pub(crate) fn new(backlog: &Backlog) -> Self {
        let topics = backlog.topics().map(|(name, floor, _)| {
            let unseen = floor.acknowledged + 1..floor.published + 1;
            (name.to_owned(), Pending { from: floor.read_from, unseen, gaps: Vec::new() })
        });
        Self { topics: topics.collect() }
    }

    /// Counts the `records` from `first` on.
    pub(crate) fn count(&mut self, first: Index, records: &[impl AsRef<[u8]>]) {
        for (index, record) in (first.get()..).map(Index::new).zip(records) {
            if let Ok(Some(event)) = Event::decode(index, record.as_ref())
                && let Some(Pending { from, unseen, gaps }) = self.topics.get_mut(event.topic)
                && index >= *from
                && unseen.contains(&event.token.seq())
            {
                gaps.extend(Some(unseen.start..event.token.seq()).filter(|gap| !gap.is_empty()));
                unseen.start = event.token.seq() + 1;
            }
        }
    }

    /// Each topic that lacks pending events, with their number.
    pub(crate) fn missing(&self) -> impl Iterator<Item = (&str, u64)> {
        let counts =
            self.topics.iter().map(|(name, it)| (&**name, it.gaps().map(|gap| gap.end - gap.start).sum()));
        counts.filter(|(_, count)| *count > 0)
    }

    /// The topic and the sequence numbers of each run of missing events.
    pub(crate) fn gaps(&self) -> impl Iterator<Item = (&str, &Range<u64>)> {
        self.topics.iter().flat_map(|(name, pending)| pending.gaps().map(move |gap| (&**name, gap)))
    }
}

impl Pending {
    fn gaps(&self) -> impl Iterator<Item = &Range<u64>> {
        self.gaps.iter().chain([&self.unseen]).filter(|gap| !gap.is_empty())
    }
}
