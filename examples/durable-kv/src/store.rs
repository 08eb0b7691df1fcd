//! The keys of one shard: a map in memory, and a log from which a restart rebuilds the map.
//!
//! **A write enters the map only after it is durable**, and in the order of the log. So a read never waits, no power cut
//! can contradict it, and a write that a full disk refuses leaves no trace in the map.

use std::cell::{Cell, RefCell};
use std::path::PathBuf;

use bytes::Bytes;
use indexmap::IndexMap;
use samestep_local_sync::{Notify, RwLock};
use samestep_provider_traits::{File, OpenOptions, Providers, StorageProvider};
use samestep_wal::{Entry, Index, LocalWal, LogId, NewRecord, Options};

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
    /// The disk has no room for the write.
    Refused,
}

/// One shard's part of the keys.
pub struct Store<P: Providers> {
    wal: LocalWal<P::Storage>,
    storage: P::Storage,
    segment_bytes: u64,
    /// A file that holds space for a compaction on a full disk.
    reserve: PathBuf,
    map: RefCell<IndexMap<Box<[u8]>, Record>>,
    /// The map has all records before this index.
    applied_end: Cell<u64>,
    has_applied: Notify,
    /// Writes share this lock. A compaction takes it alone to catch up, and so that no copy follows a newer write of its key.
    writing: RwLock<()>,
    /// The total size of all records since the start, of those that compactions have passed, and of those in the map.
    written_bytes: Cell<u64>,
    passed_bytes: Cell<u64>,
    live_bytes: Cell<u64>,
    /// Whether the disk has no room besides that of the reserve. Only deletions and compactions may use that.
    is_full: Cell<bool>,
    failure: Cell<Option<samestep_wal::Error>>,
    needs_maintenance: Notify,
}

/// The index and the payload of the record that has set a key.
type Record = (u64, Bytes);

/// The progress of the compaction.
struct Cursor {
    /// The records before this index are obsolete.
    index: Index,
    unpruned_bytes: u64,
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
    /// Opens or creates the log of shard `number` of `count`, and replays it. This needs no free space.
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
        let indices = wal.indices();
        let mut follower = wal.follow(indices.start);
        let store = Self {
            wal,
            storage: world.storage().clone(),
            segment_bytes,
            reserve: format!("reserve-{number}").into(),
            map: RefCell::default(),
            applied_end: Cell::new(indices.start.get()),
            has_applied: Notify::new(),
            writing: RwLock::new(()),
            written_bytes: Cell::new(0),
            passed_bytes: Cell::new(0),
            live_bytes: Cell::new(0),
            is_full: Cell::new(false),
            failure: Cell::new(None),
            needs_maintenance: Notify::new(),
        };
        while store.applied_end.get() < indices.end.get() {
            let entry = follower.next_entry().await?;
            // Without the copy, each value would keep a whole chunk of the log in memory.
            let bytes = Bytes::copy_from_slice(&entry.payload);
            store.apply(Command { kind: entry.slot, key_len: entry.aux.try_into()?, bytes });
        }
        store.take_reserve().await;
        Ok(store)
    }

    /// Runs `commands` in order, and returns their replies once their writes are durable.
    ///
    /// Await this to its end. Otherwise the log may get writes that the map lacks, and later writes wait forever.
    pub async fn execute(&self, commands: Vec<Command>) -> Result<Vec<Reply>, Error> {
        if commands.iter().all(|command| command.kind == GET) {
            return Ok(commands.into_iter().map(|command| self.apply(command)).collect());
        }
        let _shared = self.writing.read().await;
        let mut kinds = if self.is_full.get() { &[DELETE][..] } else { &[SET, DELETE] };
        if !self.log(commands.iter().filter(|command| kinds.contains(&command.kind))).await? {
            // Deletions lead out of a full disk, so they may use the reserve.
            self.release_reserve().await;
            let is_logged = self.log(commands.iter().filter(|command| command.kind == DELETE)).await?;
            kinds = if is_logged { &[DELETE] } else { &[] };
        }
        let runs = |command: &Command| command.kind == GET || kinds.contains(&command.kind);
        let reply = |command| if runs(&command) { self.apply(command) } else { Reply::Refused };
        let replies = commands.into_iter().map(reply).collect();
        if self.is_full.get() || self.excess_bytes() > 0 {
            self.needs_maintenance.notify_one();
        }
        Ok(replies)
    }

    /// Compacts the log whenever that is due. Returns only if the log has failed, and then the server must end.
    pub async fn maintain(&self) -> Result<(), Error> {
        let mut cursor = Cursor { index: self.wal.indices().start, unpruned_bytes: 0 };
        loop {
            let was_full = self.is_full.get();
            if was_full {
                self.release_reserve().await;
            }
            // Each step outpaces the writes that came during the last one, however many clients there are.
            let mut step_bytes = CHUNK_BYTES;
            while self.excess_bytes() > 0 && self.is_full.get() == was_full {
                let before = self.written_bytes.get();
                let Some(copied_bytes) = self.compact(&mut cursor, step_bytes).await? else { break };
                step_bytes = CHUNK_BYTES + 4 * (self.written_bytes.get() - before - copied_bytes);
            }
            if was_full {
                self.take_reserve().await;
            }
            if was_full || !self.is_full.get() {
                self.needs_maintenance.notified().await;
            }
            self.failure.take().map_or(Ok(()), Err)?;
        }
    }

    /// Appends the live records among the oldest `bytes` of the log again, and prunes the old ones. Returns the size of
    /// the copies, or `None` if the disk has refused them.
    async fn compact(&self, cursor: &mut Cursor, bytes: u64) -> Result<Option<u64>, Error> {
        let (end, mut alone, mut copied_bytes) = (self.passed_bytes.get() + bytes, None, 0);
        while self.passed_bytes.get() < end && self.excess_bytes() > 0 {
            let rest = cursor.index..Index::new(self.applied_end.get());
            let entries = self.wal.entries(rest, CHUNK_BYTES.min(self.segment_bytes / 2)).await?;
            let is_behind = self.excess_bytes() > self.segment_bytes;
            if alone.is_none() && (is_behind || entries.iter().any(|entry| self.copy_of(entry).is_some())) {
                alone = Some(self.writing.write().await);
            }
            let copies: Vec<_> =
                entries.iter().filter(|_| alone.is_some()).filter_map(|it| self.copy_of(it)).collect();
            if !self.log(copies.iter()).await? {
                return Ok(None);
            }
            for copy in copies {
                copied_bytes += record_bytes(&copy.bytes);
                self.apply(copy);
            }
            let passed_bytes = entries.iter().map(|entry| record_bytes(&entry.payload)).sum::<u64>();
            self.passed_bytes.update(|bytes| bytes + passed_bytes);
            cursor.index = Index::new(cursor.index.get() + entries.len() as u64);
            cursor.unpruned_bytes += passed_bytes;
            if cursor.unpruned_bytes >= self.segment_bytes || self.is_full.get() {
                cursor.unpruned_bytes = 0;
                let pruned = self.wal.prune_through(Index::new(cursor.index.get() - 1)).await;
                self.check(pruned.map_err(Into::into))?;
            }
        }
        Ok(Some(copied_bytes))
    }

    /// Makes `writes` durable, and waits until the map has all earlier ones. Returns false if the disk has refused them.
    /// Otherwise the caller must apply them before it awaits anything.
    async fn log(&self, writes: impl Iterator<Item = &Command>) -> Result<bool, Error> {
        let records: Vec<_> = writes.map(record_of).collect();
        if records.is_empty() {
            return Ok(true);
        }
        let Some(first) = self.check(self.wal.append_batch(&records).await)? else { return Ok(false) };
        while self.applied_end.get() < first.get() {
            self.has_applied.notified().await;
        }
        self.has_applied.notify_all();
        Ok(true)
    }

    /// Returns `None` if the disk has refused a change, and an error if the log is unusable.
    fn check<T>(&self, outcome: Result<T, samestep_wal::Error>) -> Result<Option<T>, Error> {
        let Err(error) = outcome else { return Ok(outcome.ok()) };
        if error.is_poisoned() {
            self.needs_maintenance.notify_one();
            self.failure.set(Some(error.clone()));
            return Err(error.into());
        }
        self.is_full.set(true);
        Ok(None)
    }

    fn apply(&self, Command { kind, key_len, bytes }: Command) -> Reply {
        let (mut map, size) = (self.map.borrow_mut(), record_bytes(&bytes));
        let (key, index) = (&bytes[..key_len], self.applied_end.get());
        let old = match kind {
            GET => return Reply::Value(map.get(key).map(|(_, bytes)| bytes.slice(key_len..))),
            SET => match map.get_mut(key) {
                Some(record) => Some(std::mem::replace(record, (index, bytes))),
                None => map.insert(key.into(), (index, bytes)),
            },
            _ => map.swap_remove(key),
        };
        let removed_bytes = old.as_ref().map_or(0, |(_, bytes)| record_bytes(bytes));
        self.live_bytes.update(|live| live + if kind == SET { size } else { 0 } - removed_bytes);
        self.written_bytes.update(|written| written + size);
        self.applied_end.set(index + 1);
        if kind == SET { Reply::Done } else { Reply::Deleted(old.is_some()) }
    }

    /// The command that repeats `entry`, unless a later one has replaced it.
    fn copy_of(&self, entry: &Entry) -> Option<Command> {
        let (map, key_len) = (self.map.borrow(), entry.aux.try_into().ok()?);
        let (_, bytes) =
            map.get(&entry.payload[..key_len]).filter(|(index, _)| *index == entry.index.get())?;
        Some(Command { kind: SET, key_len, bytes: bytes.clone() })
    }

    /// The garbage that a compaction must remove. The rest stays, so that it frees more than it writes while the disk has room.
    fn excess_bytes(&self) -> u64 {
        let live_bytes = self.live_bytes.get();
        let garbage_bytes = self.written_bytes.get() - self.passed_bytes.get() - live_bytes;
        garbage_bytes.saturating_sub(self.segment_bytes + if self.is_full.get() { 0 } else { live_bytes })
    }

    /// The disk counts as full until it has room for the reserve.
    async fn take_reserve(&self) {
        let take = async {
            let file = self.storage.open(&self.reserve, OpenOptions::read_write().create()).await?;
            file.allocate(2 * self.segment_bytes + OVERHEAD_BYTES).await.and(file.close().await)
        };
        self.is_full.set(take.await.is_err());
        if self.is_full.get() {
            self.release_reserve().await;
        }
    }

    /// A file system may reuse the space only once the removal is durable.
    async fn release_reserve(&self) {
        if self.storage.remove(&self.reserve).await.is_ok() {
            let _next_write_reports_it = self.storage.sync_dir("".as_ref()).await;
        }
    }
}

fn record_of(Command { kind, key_len, bytes }: &Command) -> NewRecord<'_> {
    NewRecord::new(bytes).with_slot(*kind).with_aux(*key_len as u64)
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
/// Number of bytes that a compaction reads at once.
const CHUNK_BYTES: u64 = 256 << 10;
/// Room in the reserve for the headers and the index files of segments.
const OVERHEAD_BYTES: u64 = 64 << 10;
