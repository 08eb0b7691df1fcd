//! Reads the state with which a new cluster begins, from a backup or from the directory of a survivor.

use std::path::Path;

use raft::{GetEntriesContext, Storage};
use samestep_provider_traits::{FileKind, Providers, StorageProvider};

use super::{Directory, RECOVERY};
use crate::consensus::Store;
use crate::consensus::state::State;
use crate::entropy;
use crate::error::Error;
use crate::machine::Machine;
use crate::mechanisms::recovery::RecoveryState;
use crate::options::Options;

impl<S: StorageProvider> Directory<S> {
    pub(crate) async fn load_source<M: Machine>(
        &self,
        world: &impl Providers,
        options: &Options,
        path: &Path,
    ) -> Result<State<M>, Error> {
        let loaded = async {
            let metadata = self.storage.metadata(path).await.map_err(|error| Error::storage(path, error))?;
            if metadata.kind == FileKind::Directory {
                Self { storage: self.storage.clone(), path: path.to_owned() }.replay(world, options).await
            } else {
                Ok(self.read_image(path.to_owned()).await?.1)
            }
        };
        loaded.await.map_err(|error| {
            Error::Options(format!("cannot restore from {}: {}", path.display(), error.causes()))
        })
    }

    /// Applies the whole log, because a leader may have confirmed any of its entries.
    async fn replay<M: Machine>(&self, world: &impl Providers, options: &Options) -> Result<State<M>, Error> {
        let unusable = |problem: &str| Error::storage(&self.path, problem);
        let newest = self.snapshots().await?.into_iter().max();
        let newest =
            newest.ok_or_else(|| unusable("it has no snapshot: name the directory that contains `log`"))?;
        let log = self.open_log(world, options, &entropy::stream(world, "restore")).await?;
        self.identity(&log)?.ok_or_else(|| unusable("its log is missing: name its snapshot file instead"))?;
        if let Some(RecoveryState::Diverged(_)) = self.read_slot(&log, RECOVERY)? {
            return Err(unusable(
                "its state differs from that of its majority: use another node's directory",
            ));
        }
        let (header, mut state, _) = self.load::<M>(newest).await?;
        let entries = async {
            let store = Box::pin(Store::open(log.clone(), header.to_snapshot())).await?;
            store.entries(newest + 1, store.last_index()? + 1, None, GetEntriesContext::empty(false))
        };
        for entry in entries.await.map_err(|error| Error::log(&self.path, error))? {
            state.replay(entry)?;
        }
        log.close().await.map_err(|error| Error::storage(&self.path, error))?;
        Ok(state)
    }
}
