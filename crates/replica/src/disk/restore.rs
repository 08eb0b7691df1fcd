//! Reads the state with which a new cluster begins, from a backup or from the directory of a survivor.

use std::path::Path;

use raft::eraftpb::Entry;
use raft::{GetEntriesContext, Storage};
use samestep_provider_traits::{FileKind, Providers, StorageProvider};
use samestep_wal::LocalWal;

use super::{Directory, SOURCE_PATH};
use crate::consensus::Store;
use crate::consensus::state::{Header, Source, State};
use crate::entropy;
use crate::error::Error;
use crate::machine::Machine;
use crate::mechanisms::recovery::RecoveryState;
use crate::options::Options;
use crate::records::encode;

/// A source, without the state of its snapshot.
pub(crate) struct Description {
    pub(crate) source: Source,
    header: Header,
    /// The entries of a directory after its snapshot. A leader may have acknowledged any of them.
    entries: Option<Vec<Entry>>,
    is_reordered: bool,
}

impl Description {
    /// Whether the source is a backup of a cluster that has the member with this directory.
    pub(crate) fn is_backup_of(&self, directory: u128) -> bool {
        self.entries.is_none() && self.header.members.current.values().any(|it| it.directory == directory)
    }
}

impl<S: StorageProvider> Directory<S> {
    pub(crate) async fn load_source<M: Machine>(
        &self,
        world: &impl Providers,
        options: &Options,
        path: &Path,
    ) -> Result<(State<M>, Source), Error> {
        let loaded = async {
            let found = self.describe_source(world, options, path).await?;
            let Some(entries) = found.entries else {
                return Ok((self.read_image(path.to_owned(), false).await?.1, found.source));
            };
            if found.is_reordered && !M::HAS_UNORDERED_BYTES {
                return Err(Error::storage(path, DIVERGED));
            }
            let (_, mut state, _) = self.sibling(path).load::<M>(found.header.index).await?;
            entries.into_iter().try_for_each(|entry| state.replay(entry))?;
            Ok((state, found.source))
        };
        loaded.await.map_err(|error: Error| {
            Error::Options(format!("cannot restore from {}: {}", path.display(), error.causes()))
        })
    }

    pub(crate) async fn describe_source(
        &self,
        world: &impl Providers,
        options: &Options,
        path: &Path,
    ) -> Result<Description, Error> {
        let metadata = self.storage.metadata(path).await.map_err(|error| Error::storage(path, error))?;
        if metadata.kind == FileKind::Directory {
            return self.sibling(path).describe(world, options).await;
        }
        let header = self.read_header(path.to_owned()).await?;
        let source = Source::new(&header.members, header.term, header.index);
        Ok(Description { source, header, entries: None, is_reordered: false })
    }

    /// Records that `path` has contained the source of this node's cluster.
    pub(crate) async fn store_source_path(&self, log: &LocalWal<S>, path: &Path) -> Result<(), Error> {
        self.write_slot(log, SOURCE_PATH, encode(&path.to_string_lossy())).await
    }

    pub(crate) fn is_source_path(&self, log: &LocalWal<S>, path: &Path) -> Result<bool, Error> {
        Ok(self.read_slot::<String>(log, SOURCE_PATH)?.is_some_and(|stored| stored == path.to_string_lossy()))
    }

    fn sibling(&self, path: &Path) -> Self {
        Self { storage: self.storage.clone(), path: path.to_owned() }
    }

    async fn describe(&self, world: &impl Providers, options: &Options) -> Result<Description, Error> {
        let unusable = |problem: &str| Error::storage(&self.path, problem);
        let newest = self.snapshots().await?.into_iter().max();
        let newest =
            newest.ok_or_else(|| unusable("it has no snapshot: name the directory that contains `log`"))?;
        let log = self.open_log(world, options, &entropy::stream(world, "restore")).await?;
        self.identity(&log)?.ok_or_else(|| unusable("its log is missing: name its snapshot file instead"))?;
        let (recovery, local) = self.read_local_state(&log)?;
        if let RecoveryState::Diverged(_) = recovery {
            return Err(unusable(DIVERGED));
        }
        let header = self.read_header(self.snapshot_path(newest)).await?;
        let entries = async {
            let store = Box::pin(Store::open(log.clone(), header.to_snapshot())).await?;
            store.entries(newest + 1, store.last_index()? + 1, None, GetEntriesContext::empty(false))
        };
        let entries = entries.await.map_err(|error| Error::log(&self.path, error))?;
        log.close().await.map_err(|error| Error::storage(&self.path, error))?;
        let (term, index) =
            entries.last().map_or((header.term, header.index), |last| (last.term, last.index));
        let source = Source::new(&header.members, term, index);
        Ok(Description { source, header, entries: Some(entries), is_reordered: local.reordered_at.is_some() })
    }
}

const DIVERGED: &str = "its state differs from that of its majority: use another node's directory";
