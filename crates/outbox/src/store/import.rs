//! Fills an empty directory with the state of another outbox.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use samestep_wal::Index;

use super::backup::Head;
use super::census::Census;
use super::{Store, sync_directory};
use crate::error::Error;

/// Returns records at the start of its range.
pub(crate) type Read = Box<dyn FnMut(Range<Index>) -> Result<Vec<Bytes>, Error> + Send>;

/// The file `restoring`. While it exists, the directory cannot be opened, because it may lack events.
pub(crate) struct Marker {
    directory: PathBuf,
    /// Its lock excludes a second restore.
    _file: File,
}

impl Marker {
    /// Fails if a restore into `directory` has not finished.
    pub(crate) fn check_absent(directory: &Path) -> Result<(), Error> {
        if directory.join(NAME).exists() {
            let problem = "a restore into it has not finished; repeat the restore".into();
            return Err(Error::Unusable { path: directory.into(), problem });
        }
        Ok(())
    }

    /// Marks `directory`, which must be absent, empty, or left by an unfinished restore.
    pub(crate) fn create(directory: &Path) -> Result<Self, Error> {
        let failed = |error| Error::file("restore into", directory, error);
        let unusable = |problem: &str| Error::Unusable { path: directory.into(), problem: problem.into() };
        super::directory::create(directory).map_err(failed)?;
        let mut entries = fs::read_dir(directory).map_err(failed)?;
        let is_used = entries.any(|entry| !entry.is_ok_and(|entry| entry.file_name() == "lost+found"));
        if is_used && !directory.join(NAME).exists() {
            return Err(unusable("it is not empty; restore into an empty or new directory"));
        }
        let file = File::create(directory.join(NAME)).map_err(failed)?;
        if let Err(fs::TryLockError::WouldBlock) = file.try_lock() {
            return Err(unusable("another restore into it is running"));
        }
        // The file is empty, so our disk models show only the effect of the second sync.
        file.sync_all().and_then(|()| sync_directory(directory)).map_err(failed)?;
        for parent in directory.ancestors().skip(1) {
            let _may_not_be_readable = sync_directory(parent);
        }
        let [events, raft] = ["events", "raft"].map(|name| fs::remove_dir_all(directory.join(name)));
        for removed in [events, raft, fs::remove_file(directory.join("snapshot"))] {
            removed
                .err()
                .filter(|error| error.kind() != io::ErrorKind::NotFound)
                .map_or(Ok(()), Err)
                .map_err(failed)?;
        }
        Ok(Self { directory: directory.into(), _file: file })
    }

    pub(crate) fn remove(self) -> Result<(), Error> {
        let removed =
            fs::remove_file(self.directory.join(NAME)).and_then(|()| sync_directory(&self.directory));
        removed.map_err(|error| Error::file("restore into", &self.directory, error))
    }
}

impl Store {
    /// The state for a backup.
    pub(crate) fn head(&mut self) -> Result<Head, Error> {
        let logs = vec![*self.wal.log_id().as_bytes()];
        #[cfg(feature = "openraft")]
        let logs = [logs, self.raft_logs()].concat();
        Ok(Head { backlog: self.backlog()?.clone(), digests: self.digests(), logs })
    }

    /// Makes `head` the state of this empty store.
    pub(crate) fn import(&mut self, head: Head, mut read: Read) -> Result<(), Error> {
        assert_eq!(self.wal.next_index(), Index::new(1), "the store must be empty");
        let mut rest = head.indices();
        self.wal.restart_at(rest.start).map_err(Error::log)?;
        while !rest.is_empty() {
            self.append(rest.start, &read(rest.clone())?, &BTreeMap::new())?;
            rest.start = self.wal.next_index();
        }
        self.backlog = head.backlog;
        self.set_digests(&head.digests)
    }

    /// Reads the backlog, and counts its events.
    pub(crate) fn census(&self) -> Result<Census, Error> {
        let mut census = Census::new(&self.backlog);
        let mut rest = self.backlog.needed_from()..self.backlog.next_index();
        while !rest.is_empty() {
            let records = self.reader.read(rest.clone(), CHUNK_BYTES).map_err(Error::log)?;
            census.count(rest.start, &records);
            rest.start = Index::new(rest.start.get() + records.len() as u64);
        }
        Ok(census)
    }
}

const NAME: &str = "restoring";
pub(crate) const CHUNK_BYTES: u64 = 1 << 20;
