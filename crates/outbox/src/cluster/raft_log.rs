//! Opens a node's Raft log, and checks it against the store.

use std::io;
use std::path::Path;

use openraft::LogId;
use openraft::storage::RaftLogStorage;
use samestep_wal::{OpenError, OpenraftStore, Wal};
use tokio::sync::watch;

use super::protocol::types::Types;
use super::stopped;
use crate::error::{Error, REPLACE};
use crate::store;
use crate::store::thread::StoreHandle;

pub(super) mod retention;

/// Opens the Raft log, which must be the one that this store was first opened with. Also returns its identity.
pub(super) async fn open(
    directory: &Path,
    segment_bytes: u64,
    id: u64,
    store: &StoreHandle,
) -> Result<(OpenraftStore<Types>, [u8; 16]), Error> {
    let (path, identity) = (directory.join("raft"), store.call(|store| Ok(store.identity())).await?);
    let mut options = samestep_wal::Options::default().segment_bytes(segment_bytes).prepares_segments(true);
    match &identity {
        Some((old, _)) if *old != id => {
            let problem = format!(
                "it belongs to node {old}, not to node {id}; use that id, or this node's own directory"
            );
            return Err(Error::Unusable { path: directory.into(), problem });
        }
        Some(_) => {}
        None => options = options.new_log_id(store::random()?),
    }
    let lost = || Error::Unusable {
        path: path.clone(),
        problem: format!("the log is missing, or that of another node; {REPLACE}"),
    };
    let log = OpenraftStore::open(&path, options).await.map_err(|error| match error {
        samestep_wal::Error::Open(OpenError::NotFound) => lost(),
        error => advise(&path, Error::log(error)),
    })?;
    let log_id = log.wal().run(Wal::log_id).await;
    match identity {
        Some((_, old)) if old != log_id.as_bytes() => return Err(lost()),
        Some(_) => {}
        None => store.call(move |store| store.set_identity(id, log_id)).await?,
    }
    Ok((log, *log_id.as_bytes()))
}

/// Checks that `log` continues a snapshot at `applied`, and returns the last entry's id.
pub(super) async fn check(
    log: &mut OpenraftStore<Types>,
    directory: &Path,
    applied: Option<LogId<u64>>,
) -> Result<Option<LogId<u64>>, Error> {
    let state = log.get_log_state().await.map_err(stopped)?;
    if state.last_purged_log_id > applied {
        let problem = format!("the snapshot is missing or too old; {REPLACE}");
        return Err(Error::Unusable { path: directory.into(), problem });
    }
    Ok(state.last_log_id)
}

/// Makes each purge of `log` wait until `covered`, the last entry of the durable snapshot, has reached it.
pub(super) fn purge_within(
    log: OpenraftStore<Types>,
    covered: watch::Receiver<Option<u64>>,
) -> OpenraftStore<Types> {
    log.purge_after(move |index| {
        let mut covered = covered.clone();
        async move {
            covered.wait_for(|covered| *covered >= Some(index)).await.map(drop).map_err(io::Error::other)
        }
    })
}

/// Replaces the log's advice for corrupt files. A restored or truncated log would have lost acknowledged entries.
pub(super) fn advise(path: &Path, error: Error) -> Error {
    let problem = match error {
        Error::Log(samestep_wal::Error::Open(OpenError::Corrupt(_) | OpenError::AmbiguousTail { .. })) => {
            "is corrupt, or has files from different times"
        }
        Error::Log(samestep_wal::Error::Open(OpenError::WrongLog { .. })) => "has a file of another log",
        error => return error,
    };
    Error::Unusable { path: path.into(), problem: format!("the log {problem}; {REPLACE}") }
}
