//! The state of a store, for operators.

use super::{Store, free_bytes};
use crate::error::Error;
use crate::metrics::{FreeSpace, Metrics, SubscriberMetrics, TopicMetrics};

impl Store {
    /// The metrics of an embedded outbox. A node adds those of its cluster.
    pub(crate) fn metrics(&mut self, backlog_bytes_max: u64) -> Result<Metrics, Error> {
        self.check_usable()?;
        let backlog = self.preview.as_ref().unwrap_or(&self.backlog);
        let subscribers = backlog.cursors().map(|(topic, name, cursor)| SubscriberMetrics {
            topic: topic.into(),
            name: name.into(),
            acknowledged: cursor.acknowledged,
            lag: cursor.published - cursor.acknowledged,
            is_connected: self.feed.is_connected(topic, name),
        });
        Ok(Metrics {
            backlog_bytes: backlog.bytes(),
            backlog_bytes_max,
            free_space: FreeSpace(free_bytes(&self.directory.join("events"))),
            leader: None,
            has_quorum: true,
            followers: Vec::new(),
            members: Vec::new(),
            topics: TopicMetrics::all(backlog),
            is_corrupt: self.reader.first_corrupt_from(backlog.needed_from()).is_some(),
            subscribers: subscribers.collect(),
        })
    }

    /// Replays the records that a node had derived before its restart, as far as they are readable.
    pub(super) fn load_preview(&mut self) {
        let mut preview = self.backlog.clone();
        if let Ok(mut reader) = self.wal.reader_exact(preview.next_index()) {
            while reader
                .next_entry()
                .ok()
                .flatten()
                .is_some_and(|entry| preview.replay(entry.payload).is_ok())
            {}
        }
        self.preview = Some(preview);
        self.drop_old_preview();
    }

    pub(super) fn drop_old_preview(&mut self) {
        self.preview.take_if(|preview| preview.next_index() <= self.backlog.next_index());
    }
}
