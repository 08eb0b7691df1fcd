//! The log of openraft, on raft-engine. All reads come from memory, and a thread writes all waiting appends with one
//! sync. Votes are not stored.

use std::collections::VecDeque;
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::path::Path;
use std::sync::{Arc, Mutex, mpsc};

use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::type_config::alias::{EntryOf, LogIdOf, VoteOf};
use openraft::{EntryPayload, LogState, RaftLogReader};
use protobuf::well_known_types::BytesValue;
use raft_engine::{Engine, LogBatch, MessageExt, ReadableSize};

use super::C;

type Append = (Vec<EntryOf<C>>, IOFlushed<C>);

#[derive(Clone)]
pub(super) struct Log {
    kept: Arc<Mutex<Kept>>,
    writer: mpsc::Sender<Append>,
}

#[derive(Default)]
struct Kept {
    entries: VecDeque<EntryOf<C>>,
    purged: Option<LogIdOf<C>>,
    vote: Option<VoteOf<C>>,
}

struct Record;

impl MessageExt for Record {
    type Entry = BytesValue;

    fn index(entry: &BytesValue) -> u64 {
        u64::from_le_bytes(entry.value[..8].try_into().unwrap())
    }
}

impl Log {
    pub(super) fn open(dir: &Path) -> crate::Result<Self> {
        let engine = Engine::open(raft_engine::Config {
            dir: dir.display().to_string(),
            batch_compression_threshold: ReadableSize(0),
            target_file_size: ReadableSize::mb(64),
            purge_threshold: ReadableSize::mb(256),
            enable_log_recycle: true,
            ..Default::default()
        })?;
        let (writer, appends) = mpsc::channel();
        std::thread::spawn(move || write(&engine, &appends).expect("the log must accept each write"));
        Ok(Self { kept: Arc::default(), writer })
    }
}

/// Keeps the newest 128 MiB, as replica does.
fn write(engine: &Engine, appends: &mpsc::Receiver<Append>) -> crate::Result<()> {
    let (mut batch, mut index) = (LogBatch::default(), 0_u64);
    // The index after each 32 MiB, and the bytes since the last of them.
    let (mut marks, mut bytes) = (VecDeque::new(), 0);
    while let Ok(first) = appends.recv() {
        let (mut records, mut callbacks) = (Vec::new(), Vec::new());
        for (entries, callback) in [first].into_iter().chain(appends.try_iter()) {
            for entry in &entries {
                let len =
                    if let EntryPayload::Normal(command) = &entry.payload { command.0.len() } else { 0 };
                let mut value = Vec::with_capacity(len + 40);
                index += 1;
                value.extend(index.to_le_bytes());
                postcard::to_extend(entry, &mut value)?;
                bytes += value.len();
                records.push(BytesValue { value, ..BytesValue::new() });
            }
            callbacks.push(callback);
        }
        batch.add_entries::<Record>(0, &records)?;
        engine.write(&mut batch, true)?;
        callbacks.into_iter().for_each(|callback| callback.io_completed(Ok(())));
        if bytes >= 32 << 20 {
            bytes = 0;
            marks.push_back(index);
        }
        if marks.len() > 4
            && let Some(oldest) = marks.pop_front()
        {
            engine.compact_to(0, oldest + 1);
            engine.purge_expired_files()?;
        }
    }
    Ok(())
}

impl RaftLogReader<C> for Log {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + Send>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<EntryOf<C>>> {
        let kept = self.kept.lock().unwrap();
        let (first, len) = (kept.entries.front().map_or(0, |entry| entry.log_id.index), kept.entries.len());
        let at = |index: u64| (index.saturating_sub(first) as usize).min(len);
        let start = match range.start_bound() {
            Bound::Included(index) => at(*index),
            Bound::Excluded(index) => at(index + 1),
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(index) => at(index + 1),
            Bound::Excluded(index) => at(*index),
            Bound::Unbounded => len,
        };
        Ok(kept.entries.range(start..end).cloned().collect())
    }

    async fn read_vote(&mut self) -> io::Result<Option<VoteOf<C>>> {
        Ok(self.kept.lock().unwrap().vote)
    }
}

impl RaftLogStorage<C> for Log {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<C>> {
        let kept = self.kept.lock().unwrap();
        let last_log_id = kept.entries.back().map(|entry| entry.log_id).or(kept.purged);
        Ok(LogState { last_purged_log_id: kept.purged, last_log_id })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &VoteOf<C>) -> io::Result<()> {
        self.kept.lock().unwrap().vote = Some(*vote);
        Ok(())
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<C>) -> io::Result<()>
    where
        I: IntoIterator<Item = EntryOf<C>> + Send,
    {
        let entries: Vec<_> = entries.into_iter().collect();
        self.kept.lock().unwrap().entries.extend(entries.iter().cloned());
        self.writer.send((entries, callback)).map_err(|_| io::Error::other("the writer has ended"))
    }

    async fn truncate_after(&mut self, last: Option<LogIdOf<C>>) -> io::Result<()> {
        self.kept.lock().unwrap().entries.retain(|entry| Some(entry.log_id.index) <= last.map(|id| id.index));
        Ok(())
    }

    async fn purge(&mut self, last: LogIdOf<C>) -> io::Result<()> {
        let mut kept = self.kept.lock().unwrap();
        let count = kept.entries.partition_point(|entry| entry.log_id.index <= last.index);
        kept.entries.drain(..count);
        kept.purged = Some(last);
        Ok(())
    }
}
