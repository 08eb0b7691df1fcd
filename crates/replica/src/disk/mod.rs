//! A node's directory: its identity, its log and its snapshots. docs/replica-format.md has their bytes.

pub(crate) mod blocks;
mod mark;
mod restore;
mod snapshot;

use std::io;
use std::path::{Path, PathBuf};

use raft::Storage;
use samestep_provider_traits::{NewEntry, Providers, SeededRandom, StorageProvider};
use samestep_wal::{Index, LocalWal, LogId, StateRecord};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::consensus::recovery::{LocalState, Promises};
use crate::consensus::state::{Header, State};
use crate::consensus::{Core, LOG, Recovered, Store};
use crate::entropy;
use crate::error::Error;
use crate::machine::Machine;
use crate::mechanisms::recovery::RecoveryState;
use crate::options::Options;
use crate::records::{decode, encode};

/// The files of one node.
#[derive(Clone, Debug)]
pub struct Directory<S> {
    storage: S,
    path: PathBuf,
}

/// The owner of a directory. It is a state record of the log, so it cannot outlive the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Identity {
    pub(crate) id: u64,
    pub(crate) directory: u128,
    /// The directory of the founder that has begun the cluster. `None` until the node has met its cluster.
    pub(crate) cluster: Option<u128>,
}

impl<S: StorageProvider> Directory<S> {
    /// Opens or creates the node of `options`, and restores its newest snapshot.
    ///
    /// # Errors
    ///
    /// See [`Error`].
    pub async fn open<M: Machine>(
        world: &impl Providers<Storage = S>,
        options: &Options,
    ) -> Result<(Self, Core<M, S>), Error> {
        options.validate()?;
        let this = Self { storage: world.storage().clone(), path: options.dir.clone() };
        let random = entropy::stream(world, &options.id.to_string());
        this.create().await.map_err(|error| Error::storage(&this.path, error))?;
        let (path, log) = (this.path.join(LOG), this.open_log(world, options, &random).await?);
        let newest = this.clean_up().await?;
        this.claim(&log, options.id, newest.is_some(), &random).await?;
        let (mut recovery, local) = this.read_local_state(&log)?;
        match (recovery, local.reordered_at.filter(|_| !M::HAS_UNORDERED_BYTES)) {
            (RecoveryState::Diverged(index), _) | (_, Some(index)) => {
                return Err(Error::Diverged { id: options.id, index });
            }
            (RecoveryState::Forked, _) => return Err(Error::forked(&this.path)),
            _ => {}
        }
        let (header, state, snapshot_bytes) = match newest {
            Some(index) => this.load_snapshot(index, !M::HAS_UNORDERED_BYTES && !local.has_agreed).await?,
            None => (Header::default(), State::default(), 0),
        };
        let store = Box::pin(Store::open(log.clone(), header.to_snapshot())).await;
        let store = store.map_err(|error| Error::log(&path, error))?;
        let kept = kept_promises(&store).map_err(|error| Error::log(&path, error))?;
        let mark =
            this.read_mark().await?.filter(|mark| mark.commit <= kept.commit && mark.vote <= kept.vote);
        if mark.is_none() {
            recovery = RecoveryState::Recovering;
            this.write_slot(&log, RECOVERY, encode(&recovery)).await?;
            this.write_mark(Promises::default()).await?;
        }
        let commit = mark.map_or(0, |mark| mark.commit);
        let core =
            Core::new(options, Recovered { store, state, snapshot_bytes, commit, recovery, local }, random);
        Ok((this, core.map_err(|error| Error::log(path, error))?))
    }

    /// Removes the snapshots before `index`.
    ///
    /// # Errors
    ///
    /// [`Error::Storage`].
    pub async fn remove_snapshots_before(&self, index: u64) -> Result<(), Error> {
        for old in self.snapshots().await?.into_iter().filter(|old| *old < index) {
            self.remove(&self.snapshot_path(old)).await?;
        }
        Ok(())
    }

    pub(crate) fn identity(&self, log: &LocalWal<S>) -> Result<Option<Identity>, Error> {
        self.read_slot(log, IDENTITY)
    }

    pub(crate) async fn store_identity(&self, log: &LocalWal<S>, identity: Identity) -> Result<(), Error> {
        self.write_slot(log, IDENTITY, encode(&identity)).await
    }

    /// Orders the two writes so that a healthy directory never has a generation that its peers have not stored.
    pub(crate) async fn store_local_state(
        &self,
        log: &LocalWal<S>,
        recovery: RecoveryState,
        local: &LocalState,
    ) -> Result<(), Error> {
        // After a restart, the node needs the responses of its peers again.
        let recovery =
            if recovery == RecoveryState::CatchingUp { RecoveryState::Recovering } else { recovery };
        let mut writes = [(RECOVERY, encode(&recovery)), (LOCAL_STATE, encode(local))];
        if recovery == RecoveryState::Healthy {
            writes.reverse();
        }
        for (slot, payload) in writes {
            self.write_slot(log, slot, payload).await?;
        }
        Ok(())
    }

    pub(crate) fn snapshot_path(&self, index: u64) -> PathBuf {
        self.path.join(format!("{SNAPSHOT}{index:020}"))
    }

    async fn open_log(
        &self,
        world: &impl Providers,
        options: &Options,
        random: &SeededRandom,
    ) -> Result<LocalWal<S>, Error> {
        let path = self.path.join(LOG);
        let segment_bytes = (options.snapshot_bytes / 4).clamp(16 << 10, 64 << 20).next_multiple_of(4096);
        let log_id = LogId::new(entropy::unique(random).to_le_bytes());
        let log_options = samestep_wal::Options::default().new_log_id(log_id).segment_bytes(segment_bytes);
        let log_options = log_options.buffer_bytes(SYNC_BYTES);
        let opened = Box::pin(LocalWal::open(self.storage.clone(), world.task(), &path, log_options)).await;
        Ok(opened.map_err(|error| Error::storage(&path, error))?.0)
    }

    fn read_local_state(&self, log: &LocalWal<S>) -> Result<(RecoveryState, LocalState), Error> {
        let recovery = self.read_slot(log, RECOVERY)?.unwrap_or_default();
        Ok((recovery, self.read_slot(log, LOCAL_STATE)?.unwrap_or_default()))
    }

    fn read_slot<T: DeserializeOwned>(&self, log: &LocalWal<S>, slot: u16) -> Result<Option<T>, Error> {
        let Some(record) = log.state(slot) else { return Ok(None) };
        let value = decode(&record.payload).filter(|_| record.aux <= VERSION);
        value.map(Some).ok_or_else(|| Error::storage(&self.path, LATER_RELEASE))
    }

    async fn write_slot(&self, log: &LocalWal<S>, slot: u16, payload: Vec<u8>) -> Result<(), Error> {
        let record = StateRecord { index: Index::new(0), aux: VERSION, payload };
        log.put_state(slot, record).await.map_err(|error| Error::storage(self.path.join(LOG), error))
    }

    /// Checks that the directory belongs to node `id`, or gives a new one its identity and its first mark. A directory of
    /// version 1 gets no mark, because nothing shows whether it is a copy.
    async fn claim(
        &self,
        log: &LocalWal<S>,
        id: u64,
        has_snapshot: bool,
        random: &SeededRandom,
    ) -> Result<(), Error> {
        let identity = match self.identity(log)? {
            Some(Identity { id: owner, .. }) if owner != id => {
                return Err(Error::Options(format!(
                    "the directory {} belongs to node {owner}: give node {id} a directory of its own",
                    self.path.display()
                )));
            }
            Some(_) if log.state(IDENTITY).is_some_and(|record| record.aux == VERSION) => return Ok(()),
            Some(identity) => identity,
            None if has_snapshot => return Err(Error::LostDirectory { id }),
            None => {
                self.write_mark(Promises::default()).await?;
                Identity { id, directory: entropy::unique(random), cluster: None }
            }
        };
        self.store_identity(log, identity).await
    }

    async fn create(&self) -> io::Result<()> {
        if let Some(parent) = self.path.parent() {
            self.storage.create_dir_all(parent).await?;
            match self.storage.create_entry(&self.path, NewEntry::Directory { mode: 0o700 }).await {
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
                created => created?,
            }
        }
        // After a kill, the name of the newest snapshot may not be durable either.
        for directory in self.path.ancestors() {
            self.storage.sync_dir(directory).await?;
        }
        Ok(())
    }

    /// Removes the files that a crash has left, and returns the index of the newest snapshot.
    async fn clean_up(&self) -> Result<Option<u64>, Error> {
        for name in [blocks::MADE, blocks::RECEIVED] {
            self.remove(&self.path.join(name)).await?;
        }
        let newest = self.snapshots().await?.into_iter().max();
        self.remove_snapshots_before(newest.unwrap_or(0)).await?;
        Ok(newest)
    }

    async fn snapshots(&self) -> Result<Vec<u64>, Error> {
        let entries =
            self.storage.list(&self.path).await.map_err(|error| Error::storage(&self.path, error))?;
        Ok(entries
            .iter()
            .filter_map(|entry| entry.name.to_str()?.strip_prefix(SNAPSHOT)?.parse().ok())
            .collect())
    }

    async fn remove(&self, path: &Path) -> Result<(), Error> {
        match self.storage.remove(path).await {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(Error::storage(path, error)),
            _ => Ok(()),
        }
    }
}

/// The most that a log can have promised.
fn kept_promises<S: StorageProvider>(store: &Store<S>) -> raft::Result<Promises> {
    let hard_state = store.initial_state()?.hard_state;
    Ok(Promises { commit: store.last_index()?, vote: (hard_state.term, hard_state.vote != raft::INVALID_ID) })
}

const SNAPSHOT: &str = "snapshot-";
/// The state slot of the identity. Its `aux` field has the version of the directory's format.
const IDENTITY: u16 = 2;
const RECOVERY: u16 = 3;
const LOCAL_STATE: u16 = 4;
/// The slot of the path at which `restore_from` has found the source of the cluster.
const SOURCE_PATH: u16 = 5;
const VERSION: u64 = 2;
/// The log writes up to this many bytes with one sync.
const SYNC_BYTES: usize = 8 << 20;
const LATER_RELEASE: &str = "a later release of samestep-replica has written it: upgrade this node";
