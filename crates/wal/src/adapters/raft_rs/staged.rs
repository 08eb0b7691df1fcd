//! The changes that a store on a shared log has made in memory, and their way to the log.

use std::future::poll_fn;
use std::task::Poll;

use raft::eraftpb::HardState;

use super::backend::{Change, RaftRsLog};
use super::durable::{Stored, put_hard_state};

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

    /// Makes the changes durable. Consecutive batches and the hard state share their syncs.
    pub(super) async fn write(mut self, log: impl RaftRsLog + Clone) -> raft::Result<()> {
        self.end_batch();
        let mut batches = Vec::new();
        for step in self.steps {
            match step {
                Step::Append(entries) => batches.push(entries),
                Step::Change(change) => {
                    append_all(&log, &std::mem::take(&mut batches), None).await?;
                    log.change(change).await?;
                }
            }
        }
        append_all(&log, &batches, self.hard_state).await
    }

    fn end_batch(&mut self) {
        self.batch_bytes = 0;
        if !self.batch.is_empty() {
            self.steps.push(Step::Append(std::mem::take(&mut self.batch)));
        }
    }
}

/// Begins all appends before it waits for one. Each record names its index, so none can follow a refused one.
async fn append_all(
    log: &(impl RaftRsLog + Clone),
    batches: &[Vec<Stored>],
    hard_state: Option<HardState>,
) -> raft::Result<()> {
    let last_durable = log.indices()?.end.get().saturating_sub(1);
    let mut appends = Vec::new();
    for batch in batches {
        let mut appended = Box::pin(append(log, batch));
        match poll_fn(|cx| Poll::Ready(appended.as_mut().poll(cx))).await {
            Poll::Ready(result) => result?,
            Poll::Pending => appends.push(appended),
        }
    }
    let mut put = Ok(());
    if let Some(mut hard_state) = hard_state {
        // A full disk can refuse a batch, and accept the hard state. So that must not commit an entry of a batch.
        hard_state.commit = hard_state.commit.min(last_durable);
        put = put_hard_state(&mut log.clone(), &hard_state).await;
    }
    for appended in appends {
        appended.await?;
    }
    put
}

async fn append(log: &impl RaftRsLog, entries: &[Stored]) -> raft::Result<()> {
    let records: Vec<_> = entries.iter().map(Stored::record).collect();
    log.change(Change::Append(&records)).await
}

/// Maximum size of a batch of several entries.
const BATCH_BYTES: usize = 1 << 20;
/// An upper bound of a frame's size beyond its payload.
const FRAME_BYTES: usize = 64;
