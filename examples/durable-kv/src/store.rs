//! The keys of one shard: a map in memory, and a log from which a restart rebuilds the map.
//!
//! A write changes the map and enters the log in the same poll, so both have the same order. The map is therefore
//! ahead of the disk, and **each reply waits until all writes that the map had are durable**. That includes reads.

use std::cell::{Cell, RefCell};

use bytes::Bytes;
use indexmap::IndexMap;
use samestep_local_sync::{Notify, WatchSender, watch};
use samestep_provider_traits::{Providers, StorageProvider};
use samestep_wal::{Index, LocalWal, LogId, NewRecord, Options};

use crate::Error;

/// A request for one key.
#[derive(Debug)]
pub struct Command {
    kind: u16,
    key_len: usize,
    /// The key, and then the value. This is also the payload of a write's record.
    bytes: Bytes,
}

/// The result of a command.
#[derive(Debug)]
pub enum Reply {
    /// The value is set.
    Done,
    /// The key's value, if it has one.
    Value(Option<Bytes>),
    /// Whether the key existed.
    Deleted(bool),
}

/// One shard's part of the keys.
pub struct Store<P: Providers> {
    wal: LocalWal<P::Storage>,
    /// Each key, with the payload of the record that has set it.
    map: RefCell<IndexMap<Box<[u8]>, Bytes>>,
    /// The map has all records before this index.
    applied_end: Cell<u64>,
    /// All records before this index are durable. After an error, the map has writes that the log lacks.
    durable_end: WatchSender<Result<u64, samestep_wal::Error>>,
    /// The size of all records in the log, and of those that the map still needs.
    log_bytes: Cell<u64>,
    live_bytes: Cell<u64>,
    segment_bytes: u64,
    needs_maintenance: Notify,
}

impl Command {
    /// Creates a command of the `kind` [`GET`], [`SET`] or [`DELETE`]. Only [`SET`] has a value.
    pub fn new(kind: u16, key: &[u8], value: &[u8]) -> Self {
        Self { kind, key_len: key.len(), bytes: [key, value].concat().into() }
    }

    /// The key, which decides the shard.
    pub fn key(&self) -> &[u8] {
        &self.bytes[..self.key_len]
    }
}

impl<P: Providers> Store<P> {
    /// Opens or creates the log of shard `number` of `count`, and replays it.
    pub async fn open(world: &P, number: usize, count: usize, segment_bytes: u64) -> Result<Self, Error> {
        // With another number of shards, most keys would belong to a shard that does not have them.
        for entry in world.storage().list("".as_ref()).await? {
            let name = entry.name.to_string_lossy();
            if name.starts_with("shard-") && !name.ends_with(&format!("-of-{count}")) {
                return Err(format!("the directory has {name:?}, so --shards cannot be {count}").into());
            }
        }
        let options = Options::create(LogId::new(*b"durable-kv v1   ")).segment_bytes(segment_bytes);
        let dir = format!("shard-{number}-of-{count}");
        let (wal, _) = LocalWal::open(world.storage().clone(), world.task(), dir, options).await?;
        let (first, end) = (wal.indices().start, wal.indices().end.get());
        let mut follower = wal.follow(first);
        let store = Self {
            wal,
            map: RefCell::default(),
            applied_end: Cell::new(first.get()),
            durable_end: watch(Ok(end)).0,
            log_bytes: Cell::new(0),
            live_bytes: Cell::new(0),
            segment_bytes,
            needs_maintenance: Notify::new(),
        };
        while store.applied_end.get() < end {
            let entry = follower.next_entry().await?;
            // Without the copy, each value would keep a whole chunk of the log in memory.
            let bytes = Bytes::copy_from_slice(&entry.payload);
            store.apply(&Command { kind: entry.slot, key_len: entry.aux.try_into()?, bytes });
        }
        Ok(store)
    }

    /// Runs `commands` in order, and returns their replies once no power cut can contradict them.
    ///
    /// Await this to its end. A dropped call may leave a write in the map that the log lacks, which ends the store.
    pub async fn execute(&self, commands: Vec<Command>) -> Result<Vec<Reply>, Error> {
        let first = self.applied_end.get();
        let replies = commands.iter().map(|command| self.apply(command)).collect();
        let end = self.applied_end.get();

        // Each record requires its index. So if one append fails, no later one can confirm a map that has its write.
        let writes = commands.iter().filter(|command| command.kind != GET);
        let records: Vec<_> = writes.zip(first..).map(|(write, index)| record_of(write, index)).collect();
        if !records.is_empty() {
            let appended = self.wal.append_batch(&records).await;
            let appended = appended.inspect_err(|_| self.needs_maintenance.notify_one());
            self.durable_end
                .modify(|known| *known = known.clone().and_then(|old| appended.and(Ok(end.max(old)))));
        }
        let is_settled = |known: &Result<u64, _>| !known.as_ref().is_ok_and(|durable_end| *durable_end < end);
        self.durable_end.subscribe().wait_for(is_settled).await?;
        self.durable_end.borrow().clone()?;
        Ok(replies)
    }

    /// Compacts the log whenever that is due. Returns only if the log has failed, and then the server must end.
    pub async fn maintain(&self) -> Result<(), Error> {
        loop {
            self.needs_maintenance.notified().await;
            self.durable_end.borrow().clone()?;
            if self.is_compaction_due() {
                self.compact().await?;
            }
        }
    }

    /// Sets each key to its value again, beside the requests of clients. The records before that are then obsolete.
    async fn compact(&self) -> Result<(), Error> {
        let (obsolete_end, obsolete_bytes) = (self.applied_end.get(), self.log_bytes.get());
        // A removal moves the last key into the gap. So a pass from the back may meet a key twice, but misses none.
        let mut position = self.map.borrow().len();
        while position > 0 {
            let (mut copies, mut copied_bytes) = (Vec::new(), 0);
            while position > 0 && copied_bytes < COMPACTION_STEP_BYTES {
                position -= 1;
                if let Some((key, bytes)) = self.map.borrow().get_index(position) {
                    copied_bytes += record_bytes(bytes);
                    copies.push(Command { kind: SET, key_len: key.len(), bytes: bytes.clone() });
                }
            }
            self.execute(copies).await?;
        }
        self.wal.prune_through(Index::new(obsolete_end - 1)).await?;
        self.log_bytes.update(|bytes| bytes - obsolete_bytes);
        Ok(())
    }

    fn apply(&self, command: &Command) -> Reply {
        let (mut map, key) = (self.map.borrow_mut(), command.key());
        let old = match command.kind {
            GET => return Reply::Value(map.get(key).map(|bytes| bytes.slice(key.len()..))),
            SET => match map.get_mut(key) {
                Some(bytes) => Some(std::mem::replace(bytes, command.bytes.clone())),
                None => map.insert(key.into(), command.bytes.clone()),
            },
            _ => map.swap_remove(key),
        };
        let added_bytes = if command.kind == SET { record_bytes(&command.bytes) } else { 0 };
        self.live_bytes.update(|bytes| bytes + added_bytes - old.as_ref().map_or(0, record_bytes));
        self.log_bytes.update(|bytes| bytes + record_bytes(&command.bytes));
        self.applied_end.update(|end| end + 1);
        if self.is_compaction_due() {
            self.needs_maintenance.notify_one();
        }
        if command.kind == SET { Reply::Done } else { Reply::Deleted(old.is_some()) }
    }

    /// A compaction frees more than it writes, and at least a segment.
    fn is_compaction_due(&self) -> bool {
        self.log_bytes.get() > 2 * self.live_bytes.get() + self.segment_bytes
    }
}

fn record_of(Command { kind, key_len, bytes }: &Command, index: u64) -> NewRecord<'_> {
    NewRecord::new(bytes).with_slot(*kind).with_aux(*key_len as u64).with_index(Index::new(index))
}

/// The size of a record in the log, with its header.
fn record_bytes(payload: &Bytes) -> u64 {
    40 + payload.len() as u64
}

/// Reads the value of a key.
pub const GET: u16 = 0;
/// Sets the value of a key. The log stores this number and the next, so they must never change.
pub const SET: u16 = 1;
/// Removes a key.
pub const DELETE: u16 = 2;
/// Number of bytes that a compaction adds to one sync.
const COMPACTION_STEP_BYTES: u64 = 64 << 10;
