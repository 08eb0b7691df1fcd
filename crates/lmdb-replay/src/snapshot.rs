//! Snapshots of a [`Machine`](crate::Machine) in a directory. Each file has a state, its last event, its mug and a
//! checksum. The newest two are kept.
//!
//! [`samestep_lmdb_log::SnapshotStore`] uses the same file format.

use std::path::{Path, PathBuf};

pub use samestep_lmdb_log::snapshot::{LogTag, SnapshotError, SnapshotProblem};

use crate::machine::{hash_of, mug_of};

/// A directory with the newest two snapshots of a machine.
#[derive(Clone, Debug)]
pub struct SnapshotStore {
    pub(crate) inner: samestep_lmdb_log::SnapshotStore,
}

/// The state of a machine after an event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Snapshot {
    /// The last event that the state includes.
    pub number: u64,
    /// The mug (31-bit hash) of the state.
    pub mug: u32,
    /// The state, as [`Machine::snapshot`](crate::Machine::snapshot) returned it.
    pub state: Vec<u8>,
}

/// The result of loading a snapshot from a store.
#[derive(Debug, Default)]
pub struct Loaded {
    /// The newest sound snapshot whose last event is at most the requested one, or `None` if there is none.
    pub snapshot: Option<Snapshot>,
    /// One error per corrupt snapshot, which was skipped.
    pub damaged: Vec<SnapshotError>,
}

impl SnapshotStore {
    /// Creates a store in the directory `dir`, for the log with the id `tag`. The first save creates the directory.
    pub fn new(dir: impl Into<PathBuf>, tag: LogTag) -> Self {
        Self { inner: samestep_lmdb_log::SnapshotStore::new(dir, tag) }
    }

    /// The directory of the store.
    pub fn dir(&self) -> &Path {
        self.inner.dir()
    }

    /// Loads the newest sound snapshot whose last event is at most `number_max`.
    ///
    /// A corrupt snapshot is skipped and reported in the result.
    ///
    /// # Errors
    ///
    /// [`SnapshotError::Io`] if a file exists but cannot be read. [`SnapshotError::OtherLog`] if a snapshot belongs to
    /// another log, which means that the directory is the wrong one. [`SnapshotError::NewerVersion`] if a newer release
    /// wrote a snapshot.
    pub fn load(&self, number_max: u64) -> Result<Loaded, SnapshotError> {
        let samestep_lmdb_log::snapshot::Loaded { snapshot, damaged } = self.inner.load(number_max)?;
        Ok(Loaded { snapshot: snapshot.map(Snapshot::from_general), damaged })
    }

    /// Saves a state, and returns the path of its file. The file is durable on return. Of the earlier snapshots, only
    /// the newest sound one is kept.
    ///
    /// # Errors
    ///
    /// [`SnapshotError::Io`], or [`SnapshotError::OtherLog`] if the directory holds snapshots of another log.
    /// [`SnapshotError::NewerVersion`] if it holds one of a newer release. After an error, the newest earlier snapshot
    /// is intact.
    pub fn save(&self, snapshot: &Snapshot) -> Result<PathBuf, SnapshotError> {
        self.inner.save(&snapshot.to_general())
    }
}

impl Snapshot {
    pub(crate) fn to_general(&self) -> samestep_lmdb_log::Snapshot {
        let state_hash = Some(hash_of(self.mug));
        samestep_lmdb_log::Snapshot { number: self.number, state_hash, state: self.state.clone() }
    }

    fn from_general(snapshot: samestep_lmdb_log::Snapshot) -> Self {
        Self { number: snapshot.number, mug: mug_of(snapshot.state_hash), state: snapshot.state }
    }
}
