//! A [`Backlog`] with its log and its snapshot.
//!
//! An embedded outbox syncs each group of records, and replays them after a crash. On a node of a cluster, the Raft log
//! has the truth: a restart goes back to the snapshot, and Raft applies the later commands again. All replicas derive
//! the same records, so those that the log already has are only compared.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use samestep_emission::backlog::{Backlog, Refusal, Token};
use samestep_wal::{CommitPolicy, Index, LogId, NewRecord, ReadError, Wal};

use crate::command::{Command, Issuer, Outcome};
use crate::error::Error;

#[cfg(feature = "openraft")]
mod anchor;
pub(crate) mod backup;
#[cfg(feature = "openraft")]
mod capacity;
pub(crate) mod census;
mod digests;
mod directory;
pub(crate) mod feed;
mod full_disk;
pub(crate) mod import;
pub(crate) mod reader;
mod repairs;
#[cfg(feature = "openraft")]
mod replica;
mod report;
pub(crate) mod salvage;
mod snapshot_file;
pub(crate) mod thread;

use digests::{Batch, Digests};
use directory::{RemovalCheck, sync_directory};
use feed::{Feed, Mailbox};
use reader::Reader;

pub(crate) struct Store {
    directory: PathBuf,
    segment_bytes: u64,
    wal: Wal,
    removal: RemovalCheck,
    reader: Reader,
    backlog: Backlog,
    /// The state of a node before its restart, for the metrics, until Raft has applied as much again.
    preview: Option<Backlog>,
    digests: Digests,
    feed: Feed,
    is_replica: bool,
    /// A write has failed, so `backlog` is ahead of the log.
    is_stale: bool,
    /// The error of all further calls.
    failure: Option<Error>,
    /// Whether the last publish found the backlog full.
    is_full: bool,
    checkpoint: Checkpoint,
    /// The reserve suffices until the log reaches this index.
    reserve_until: Index,
    /// Entries from which on the log must not be pruned, for as long as their owners live.
    holds: Vec<Weak<Index>>,
    /// Recovery does not stop at a corrupt record below this index.
    contained_until: Index,
    /// The end of the log at the last renewal of the anchor.
    #[cfg(feature = "openraft")]
    anchored_at: Index,
}

/// The state at the last snapshot.
#[derive(Clone, Copy, Default)]
struct Checkpoint {
    next_index: Index,
    total_bytes: u64,
    /// Size of the log before the backlog.
    freed_bytes: u64,
    snapshot_bytes: u64,
}

impl Store {
    /// Opens the store, and returns it with the metadata of its snapshot.
    pub(crate) fn open(
        directory: PathBuf,
        segment_bytes: u64,
        is_replica: bool,
    ) -> Result<(Self, Vec<u8>), Error> {
        let wal = open_log(&directory, segment_bytes, is_replica)?;
        let mut store = Self {
            removal: RemovalCheck::of(&directory.join("events")),
            reader: Reader::open(&directory, wal.clone())?,
            directory,
            segment_bytes,
            wal,
            backlog: Backlog::new(),
            preview: None,
            digests: Digests::default(),
            feed: Feed::default(),
            is_replica,
            is_stale: false,
            failure: None,
            is_full: false,
            checkpoint: Checkpoint::default(),
            reserve_until: Index::default(),
            holds: Vec::new(),
            contained_until: Index::default(),
            #[cfg(feature = "openraft")]
            anchored_at: Index::default(),
        };
        let is_of_cluster = store.wal.state(NODE_SLOT).is_some();
        if is_of_cluster != is_replica && (is_of_cluster || store.wal.next_index() > Index::new(1)) {
            let role = if is_of_cluster { "a node of a cluster" } else { "an embedded outbox" };
            let (own, other) = if is_of_cluster { ("with", "without") } else { ("without", "with") };
            let problem = format!(
                "it belongs to {role}; open it as one ({own} --node), or convert it with a restore ({other} --founder)"
            );
            return Err(Error::Unusable { path: store.directory, problem });
        }
        let metadata = store.load()?;
        store.mark_directory();
        if is_replica {
            store.load_preview();
        }
        tracing::info!(directory = ?store.directory, backlog_bytes = store.backlog.bytes(), "outbox opened");
        Ok((store, metadata))
    }

    /// Applies `commands`, and appends their records as one batch. After an error, none has had an effect.
    pub(crate) fn execute<'a>(
        &mut self,
        commands: impl Iterator<Item = &'a Command> + Clone,
        issuer: Issuer,
    ) -> Result<Vec<Outcome>, Error> {
        self.check_usable()?;
        self.removal.check().inspect_err(|error| self.fail(error.clone()))?;
        let (first, mut batch) = (self.backlog.next_index(), Batch::default());
        let apply = |command| self.digests.apply(command, &mut self.backlog, issuer, &mut batch);
        let outcomes: Vec<_> = commands.clone().map(apply).collect();
        if let Err(error) = self.append(first, &batch.records, &batch.aux) {
            self.is_stale = true;
            tracing::warn!(error = error.chain(), "outbox cannot write");
            if matches!(&error, Error::Log(cause) if cause.is_poisoned()) {
                self.fail(error.clone());
            }
            return Err(error);
        }
        self.announce(commands, &outcomes);
        self.drop_old_preview();
        self.feed.deliver(first, batch.records);
        Ok(outcomes)
    }

    pub(crate) fn check_token(&mut self, topic: &str, name: &str, token: Token) -> Result<(), Error> {
        self.check_usable()?;
        let entry = match self.reader.read_one(token.index()) {
            Ok(entry) => Some(entry),
            Err(ReadError::Corrupt(_)) if self.backlog.check_token(topic, name, token, None).is_ok() => None,
            Err(ReadError::Pruned { .. } | ReadError::NotWritten { .. }) => None,
            Err(error) => return Err(Error::log(error)),
        };
        Ok(self.backlog.check_token(topic, name, token, entry.as_deref())?)
    }

    /// Checks that `topic` keeps every event after `token`.
    pub(crate) fn check_kept(&mut self, topic: &str, token: Token) -> Result<(), Error> {
        // A name without a subscription starts at the oldest event.
        let mut names = (0..u32::MAX).map(|number| number.to_string());
        let name = names.find(|name| self.backlog.cursor(topic, name).is_none()).unwrap_or_default();
        self.check_token(topic, &name, token)
    }

    /// Replaces the consumer of a subscription. Returns its mailbox, the sequence number after which it starts, and the
    /// entry from which it reads.
    pub(crate) fn connect(
        &mut self,
        topic: &str,
        name: &str,
        after: Option<Token>,
    ) -> Result<(Arc<Mailbox>, u64, Index), Error> {
        self.check_usable()?;
        after.map(|token| self.check_token(topic, name, token)).transpose()?;
        let cursor = self.backlog.cursor(topic, name).ok_or_else(|| feed::not_subscribed(topic, name))?;
        let (seq, from) =
            after.map_or((cursor.acknowledged, cursor.read_from), |token| (token.seq(), token.index()));
        tracing::info!(topic, subscriber = name, lag = cursor.published - seq, "subscriber connected");
        let mailbox = self.feed.connect(topic, name, cursor, self.backlog.next_index());
        Ok((mailbox, seq, from.max(cursor.read_from)))
    }

    /// Whether enough log was written or acknowledged to repay a snapshot.
    pub(crate) fn wants_checkpoint(&self) -> bool {
        let (old, new) = (self.checkpoint, Checkpoint::of(&self.backlog, 0));
        let progress =
            (new.total_bytes - old.total_bytes).max(new.freed_bytes.saturating_sub(old.freed_bytes));
        !self.is_stale && progress >= self.segment_bytes.max(4 * old.snapshot_bytes)
    }

    /// Writes a snapshot with `metadata`, prunes the log, and returns the snapshot of the backlog.
    pub(crate) fn checkpoint(&mut self, metadata: &[u8]) -> Result<Vec<u8>, Error> {
        self.check_usable()?;
        let state = self.backlog.snapshot();
        let new = Checkpoint::of(&self.backlog, metadata.len() + state.len());
        // If the snapshot fails, the next attempt waits for more progress.
        self.checkpoint = Checkpoint { next_index: self.checkpoint.next_index, ..new };
        self.wal.sync().map_err(Error::log)?;
        snapshot_file::write(&self.directory, self.wal.log_id(), metadata, &state)?;
        self.checkpoint = new;
        self.prune()?;
        tracing::debug!(backlog_bytes = self.backlog.bytes(), "snapshot written");
        for (topic, subscriber, cursor) in self.backlog.cursors() {
            tracing::debug!(
                topic,
                subscriber,
                lag = cursor.published - cursor.acknowledged,
                "subscriber lag"
            );
        }
        Ok(state)
    }

    pub(crate) fn reader(&self) -> Reader {
        self.reader.clone()
    }

    /// The backlog, for calls that only read.
    pub(crate) fn backlog(&mut self) -> Result<&Backlog, Error> {
        self.check_usable().map(|()| &self.backlog)
    }

    /// Keeps the entries from `first` on, until the result is dropped.
    pub(crate) fn hold(&mut self, first: Index) -> Arc<Index> {
        let hold = Arc::new(first);
        self.holds.retain(|hold| hold.strong_count() > 0);
        self.holds.push(Arc::downgrade(&hold));
        hold
    }

    pub(crate) fn digests(&self) -> Vec<u8> {
        self.digests.encode()
    }

    /// Takes the digests from the metadata of a snapshot.
    pub(crate) fn set_digests(&mut self, bytes: &[u8]) -> Result<(), Error> {
        self.digests = Digests::decode(bytes).map_err(|error| Error::corrupt(&self.directory, error))?;
        Ok(())
    }

    /// Moves newly found corruption out of the part of the log that recovery reads. Otherwise the next `open` fails.
    fn contain_corruption(&mut self) -> Result<(), Error> {
        if self.failure.is_some() || self.reader.first_corrupt_from(self.contained_until).is_none() {
            return Ok(());
        }
        self.contained_until = self.wal.next_index();
        if !self.is_replica {
            self.checkpoint_embedded()?;
        }
        self.wal.rotate().map_err(Error::log)
    }

    /// Ends all subscriptions with `error`, and makes it the result of all further calls.
    pub(crate) fn fail(&mut self, error: Error) {
        let error = self.failure.get_or_insert(error);
        self.feed.end_all(error);
    }

    pub(crate) fn close(&mut self) -> Result<(), Error> {
        let failure = self.failure.clone();
        self.fail(Error::Closed);
        self.reader.close();
        let closed = self.wal.clone().close().map_err(Error::log);
        failure.map_or(closed, Err)
    }

    /// Passes the effects of stored commands to consumers and operators.
    fn announce<'a>(&mut self, commands: impl Iterator<Item = &'a Command>, outcomes: &[Outcome]) {
        for (command, outcome) in commands.zip(outcomes) {
            match command {
                Command::Unsubscribe { topic, name } => self.feed.unsubscribe(topic, name),
                Command::Publish { .. } => self.warn_if_full(outcome),
                _ => {}
            }
        }
    }

    /// Appends the records from `first` on, except those that the log has or had. Those must be equal.
    fn append(
        &self,
        first: Index,
        records: &[impl AsRef<[u8]>],
        aux: &BTreeMap<Index, u64>,
    ) -> Result<(), Error> {
        let aux = |index| aux.get(&index).copied().unwrap_or(0);
        let next = self.wal.next_index();
        let indexed = (first.get()..).map(Index::new).zip(records);
        for (index, record) in indexed.clone().take_while(|(index, _)| self.is_replica && *index < next) {
            match self.reader.read_one(index) {
                Ok(entry) if entry != record.as_ref() => {
                    return Err(Error::diverged(format_args!("its record {index} differs")));
                }
                Ok(_) | Err(ReadError::Pruned { .. } | ReadError::Corrupt(_)) => {}
                Err(error) => return Err(Error::log(error)),
            }
        }
        let missing = indexed.filter(|(index, _)| !self.is_replica || *index >= next);
        let batch: Vec<_> = missing
            .map(|(index, record)| NewRecord::new(record.as_ref()).with_index(index).with_aux(aux(index)))
            .collect();
        if !batch.is_empty() {
            self.wal.append_batch(&batch).map_err(Error::log)?;
        }
        if self.is_replica {
            // After a kill, these records are the evidence against a leader that has lost them.
            self.wal.flush().map_err(Error::log)?;
        }
        Ok(())
    }

    fn prune(&mut self) -> Result<(), Error> {
        // A full disk stops a node. A backup or a transfer only fails, so it yields before any event is refused.
        #[cfg(feature = "openraft")]
        if self.is_replica && !self.holds.is_empty() && self.check_disk(1).is_err() {
            self.holds.clear();
        }
        let holds = self.holds.iter().filter_map(|hold| Some(*hold.upgrade()?));
        let first = holds.fold(self.backlog.needed_from().min(self.checkpoint.next_index), Index::min);
        first.previous().map_or(Ok(()), |last| self.wal.prune_through(last).map_err(Error::log))?;
        self.reader.forget_below(first);
        Ok(())
    }

    /// Fails if the store has failed. After a failed write, first takes the backlog back to the state of the log.
    pub(crate) fn check_usable(&mut self) -> Result<(), Error> {
        self.failure.clone().map_or(Ok(()), Err)?;
        if self.is_stale {
            self.load()?;
            self.is_stale = false;
        }
        Ok(())
    }

    /// Rebuilds the backlog from the files, and returns the metadata of the snapshot.
    fn load(&mut self) -> Result<Vec<u8>, Error> {
        let snapshot = snapshot_file::read(&self.directory, self.wal.log_id())?;
        let (metadata, mut backlog, snapshot_bytes) = snapshot.unwrap_or_default();
        let checkpoint = Checkpoint::of(&backlog, snapshot_bytes);
        let mismatch = |problem| Error::corrupt(&self.directory, problem);
        if backlog.next_index() > self.wal.next_index() {
            return Err(mismatch("the snapshot is newer than the log".into()));
        }
        if !self.is_replica {
            self.digests = Digests::decode(&metadata).map_err(|error| mismatch(error.to_string()))?;
            let too_old = || mismatch("the snapshot is missing, or older than the log".into());
            let mut reader = self.wal.reader_exact(backlog.next_index()).map_err(|error| match error {
                ReadError::Pruned { .. } => too_old(),
                error => Error::log(error),
            })?;
            while let Some(entry) = reader.next_entry().map_err(Error::log)? {
                let index = entry.index;
                let replayed = self.digests.replay(&mut backlog, entry);
                replayed.map_err(|error| mismatch(format!("entry {index} does not replay: {error}")))?;
            }
            if backlog.needed_from() < self.wal.first_index().unwrap_or(backlog.next_index()) {
                return Err(mismatch("the log lacks pending events".into()));
            }
        }
        (self.backlog, self.checkpoint) = (backlog, checkpoint);
        Ok(metadata)
    }

    /// Writes the snapshot of an empty backlog, unless there is one. It shows that the directory has had a log.
    fn mark_directory(&self) {
        if !snapshot_file::exists(&self.directory)
            && let Err(error) =
                snapshot_file::write(&self.directory, self.wal.log_id(), &[], &Backlog::new().snapshot())
        {
            tracing::warn!(error = error.chain(), "outbox cannot write its first snapshot");
        }
    }

    fn warn_if_full(&mut self, outcome: &Outcome) {
        let was_full = std::mem::replace(&mut self.is_full, matches!(outcome, Err(Refusal::Full { .. })));
        if let (Err(refusal), false, true) = (outcome, was_full, self.is_full) {
            tracing::warn!(%refusal, "backlog is full");
        }
    }
}

impl Checkpoint {
    fn of(backlog: &Backlog, snapshot_bytes: usize) -> Self {
        let (next_index, total_bytes) = (backlog.next_index(), backlog.total_bytes());
        Self {
            next_index,
            total_bytes,
            freed_bytes: total_bytes - backlog.bytes(),
            snapshot_bytes: snapshot_bytes as u64,
        }
    }
}

fn open_log(directory: &Path, segment_bytes: u64, is_replica: bool) -> Result<Wal, Error> {
    let commit = if is_replica { CommitPolicy::NoSync } else { CommitPolicy::StrictSync };
    let options =
        samestep_wal::Options::default().commit(commit).segment_bytes(segment_bytes).prepares_segments(true);
    let path = directory.join("events");
    let opened = match Wal::open(&path, options.clone()) {
        Err(samestep_wal::OpenError::NotFound) if has_had_log(directory) => {
            return Err(Error::corrupt(
                &path,
                "the log is missing, perhaps because its volume is not mounted",
            ));
        }
        Err(samestep_wal::OpenError::NotFound) => {
            directory::create(directory).map_err(|error| Error::file("create", directory, error))?;
            Wal::open(&path, options.new_log_id(random()?))
        }
        opened => opened,
    };
    let (wal, recovery) = opened.map_err(Error::log)?;
    // A replica gets the dropped records again from its Raft log.
    if recovery.dropped_bytes > 0 && !is_replica {
        tracing::warn!(
            ?directory,
            dropped_bytes = recovery.dropped_bytes,
            "outbox dropped the invalid end of its log: an interrupted write, or corruption of the last one; \
             producers can repeat their last calls"
        );
    }
    Ok(wal)
}

/// Earlier releases wrote no snapshot at first, but the other files also follow the log.
fn has_had_log(directory: &Path) -> bool {
    snapshot_file::exists(directory) || ["reserve", "raft"].iter().any(|name| directory.join(name).exists())
}

/// The space that this process can use on the disk of `directory`, if the file system reports it.
#[cfg(unix)]
fn free_bytes(directory: &Path) -> Option<u64> {
    let disk = rustix::fs::statvfs(directory).ok().filter(|disk| disk.f_blocks > 0)?;
    Some(disk.f_bavail.saturating_mul(disk.f_frsize))
}

#[cfg(not(unix))]
fn free_bytes(_: &Path) -> Option<u64> {
    None
}

/// 16 random bytes.
pub(crate) fn random() -> Result<LogId, Error> {
    LogId::random().map_err(|error| Error::io("read /dev/urandom", error))
}

/// The state slot in which a node of a cluster stores its identity.
const NODE_SLOT: u16 = 1;
