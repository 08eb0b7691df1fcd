//! The changes that a store on a [`LocalWal`] has made in memory, and their way to the log.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

use raft::eraftpb::HardState;
use samestep_provider_traits::StorageProvider;

use super::backend::{Backend, Change};
use super::durable::{Stored, other, put_hard_state};
use crate::async_wal::LocalWal;

#[derive(Debug, Default)]
pub(super) struct Staged {
    /// The steps before `batch`.
    steps: Vec<Step>,
    batch: Vec<Stored>,
    batch_bytes: usize,
    pub(super) hard_state: Option<HardState>,
}

#[derive(Debug)]
enum Step {
    Append(Vec<Stored>),
    Change(Change<'static>),
}

impl Staged {
    pub(super) fn push_entry(&mut self, entry: Stored) {
        let bytes = entry.payload.len() + FRAME_BYTES;
        if self.batch_bytes + bytes > BATCH_BYTES {
            self.end_batch();
        }
        self.batch_bytes += bytes;
        self.batch.push(entry);
    }

    pub(super) fn push_change(&mut self, change: Change<'static>) {
        self.end_batch();
        self.steps.push(Step::Change(change));
    }

    /// Makes the changes durable. The last batch and the hard state share one sync.
    pub(super) async fn write<S: StorageProvider>(self, mut log: LocalWal<S>) -> raft::Result<()> {
        for step in self.steps {
            match step {
                Step::Append(entries) => append(&log, &entries).await?,
                Step::Change(change) => log.change(change).await.map_err(other)?,
            }
        }
        let Some(mut hard_state) = self.hard_state else { return append(&log, &self.batch).await };
        // A full disk can refuse the batch, and accept the hard state. So that must not commit an entry of the batch.
        hard_state.commit = hard_state.commit.min(log.indices().end.get().saturating_sub(1));
        let second = log.clone();
        let mut appended = pin!(append(&second, &self.batch));
        let first_poll = poll_fn(|cx| Poll::Ready(appended.as_mut().poll(cx))).await;
        let put = put_hard_state(&mut log, &hard_state).await;
        match first_poll {
            Poll::Ready(result) => result.and(put),
            Poll::Pending => appended.await.and(put),
        }
    }

    fn end_batch(&mut self) {
        self.batch_bytes = 0;
        if !self.batch.is_empty() {
            self.steps.push(Step::Append(std::mem::take(&mut self.batch)));
        }
    }
}

async fn append<S: StorageProvider>(log: &LocalWal<S>, entries: &[Stored]) -> raft::Result<()> {
    if entries.is_empty() {
        return Ok(());
    }
    let records: Vec<_> = entries.iter().map(Stored::record).collect();
    log.append_batch(&records).await.map(drop).map_err(other)
}

/// Maximum size of a batch of several entries.
const BATCH_BYTES: usize = 1 << 20;
/// An upper bound of a frame's size beyond its payload.
const FRAME_BYTES: usize = 64;
