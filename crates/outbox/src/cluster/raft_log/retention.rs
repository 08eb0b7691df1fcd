//! Bounds the Raft log in bytes. openraft counts only entries.
//!
//! A snapshot follows each segment of entries. The log then keeps half a segment, for followers that lag a little.

use std::collections::VecDeque;

use openraft::LogIdOptionExt;
use tokio::sync::watch;

use crate::cluster::protocol::types::Raft;

pub(in crate::cluster) struct Retention {
    segment_bytes: u64,
    /// The indices and sizes of the newest applied entries.
    kept: VecDeque<(u64, u64)>,
    kept_bytes: u64,
    /// The newest entry before those.
    expired: Option<u64>,
    since_snapshot_bytes: u64,
    purge: watch::Sender<Purge>,
}

/// The last entries to remove.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::cluster) struct Purge {
    due: Option<u64>,
    /// The value of `due` one snapshot earlier. openraft does not purge entries in flight, so their append must fail.
    pub(in crate::cluster) overdue: Option<u64>,
}

impl Retention {
    /// The snapshot covers the entries up to `applied`, whose sizes are unknown.
    pub(in crate::cluster) fn new(segment_bytes: u64, applied: Option<u64>) -> Self {
        Self {
            segment_bytes,
            kept: VecDeque::new(),
            kept_bytes: 0,
            expired: applied,
            since_snapshot_bytes: 0,
            purge: watch::Sender::new(Purge { due: applied, overdue: None }),
        }
    }

    pub(in crate::cluster) fn purges(&self) -> watch::Receiver<Purge> {
        self.purge.subscribe()
    }

    /// Returns whether a snapshot is due.
    pub(in crate::cluster) fn handle_applied(&mut self, index: u64, bytes: u64) -> bool {
        self.kept.push_back((index, bytes));
        self.kept_bytes += bytes;
        while self.kept_bytes > self.segment_bytes / 2 {
            let (index, bytes) = self.kept.pop_front().expect("the kept bytes must belong to entries");
            self.kept_bytes -= bytes;
            self.expired = Some(index);
        }
        self.since_snapshot_bytes += bytes;
        self.since_snapshot_bytes >= self.segment_bytes
    }

    pub(in crate::cluster) fn handle_snapshot(&mut self) {
        self.since_snapshot_bytes = 0;
        self.purge.send_modify(|purge| *purge = Purge { due: self.expired, overdue: purge.due });
    }
}

/// Performs each purge, once openraft knows the snapshot that covers it.
pub(in crate::cluster) async fn purge(raft: Raft, mut purges: watch::Receiver<Purge>) {
    let mut metrics = raft.data_metrics();
    loop {
        let due = purges.borrow_and_update().due;
        if let Some(index) = due
            && metrics.wait_for(|metrics| metrics.snapshot.index() >= due).await.is_ok()
        {
            let _reported_by_the_metrics = raft.trigger().purge_log(index).await;
        }
        if purges.changed().await.is_err() {
            return;
        }
    }
}
