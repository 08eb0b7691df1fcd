//! The leader's memory of its followers' acknowledgements. It outlives openraft's connections.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use openraft::{LogId, Vote};
use tokio::time::Instant;

#[derive(Clone, Default)]
pub(super) struct Followers(Arc<Mutex<BTreeMap<u64, Follower>>>);

struct Follower {
    /// The vote under which this node led.
    vote: Vote<u64>,
    matched: Option<LogId<u64>>,
    heard: Instant,
}

impl Followers {
    /// Notes that follower `id` has the log up to `matched`.
    pub(super) fn acknowledge(&self, id: u64, vote: Vote<u64>, matched: Option<LogId<u64>>) {
        let matched = matched.max(self.matched(id, vote));
        let mut followers = self.lock();
        if followers.get(&id).is_none_or(|old| vote >= old.vote) {
            followers.insert(id, Follower { vote, matched, heard: Instant::now() });
        }
    }

    /// The newest entry that follower `id` has acknowledged under `vote`.
    pub(super) fn matched(&self, id: u64, vote: Vote<u64>) -> Option<LogId<u64>> {
        self.lock().get(&id).filter(|follower| follower.vote == vote)?.matched
    }

    /// The time of the last acknowledgement of follower `id`.
    pub(super) fn heard(&self, id: u64) -> Option<Instant> {
        self.lock().get(&id).map(|follower| follower.heard)
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Follower>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
