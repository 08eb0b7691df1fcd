//! A node's directory: one log, and the snapshot before it.
//!
//! `snapshot-N` was made by this node after entry N, and `install-N` came from a leader. Both have a checksum, so a
//! corrupt one is refused. The log is `log-N`, with the highest N: version 0.1.0 started a new log for each installed
//! snapshot. For the same reason, a snapshot file contains the HardState of its time.

use std::io;
use std::path::{Path, PathBuf};

use protobuf::Message;
use raft::Storage;
use raft::eraftpb::{ConfState, HardState, Snapshot};
use samestep_provider_traits::{File, OpenOptions, StorageProvider};
use samestep_wal::{AsyncWal, CommitPolicy, Index, LogId, Options, RaftRsStore, TailModel};
use xxhash_rust::xxh64::xxh64;

pub(super) type Store<S> = RaftRsStore<AsyncWal<S>>;

/// The directory cannot be used.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the message describes each variant")]
pub enum DiskError {
    #[error("a file operation failed")]
    Io(#[from] io::Error),
    #[error("the log cannot be opened")]
    Open(#[from] samestep_wal::OpenError),
    #[error("the log failed")]
    Log(#[from] raft::Error),
    #[error("a Raft message cannot be decoded or encoded")]
    Message(#[from] protobuf::ProtobufError),
    #[error("{file} is corrupt")]
    Corrupt { file: String },
}

/// Returns the log, and the newest snapshot. Before the first one, that is an empty snapshot with `voters`.
pub(super) async fn open<S: StorageProvider>(
    storage: &S,
    tail: TailModel,
    voters: ConfState,
) -> Result<(Store<S>, Snapshot), DiskError> {
    storage.create_dir_all(Path::new(DIRECTORY)).await?;
    storage.sync_dir(Path::new("")).await?;
    // After a kill, the newest snapshot may not be durable yet.
    storage.sync_dir(Path::new(DIRECTORY)).await?;
    let mut names = Vec::new();
    for entry in storage.list(Path::new(DIRECTORY)).await? {
        names.push(entry.name.to_string_lossy().into_owned());
    }
    let newest = |prefix: &str| names.iter().filter_map(|name| number_in(name, prefix)).max().unwrap_or(0);
    let (index, prefix) = (newest(MADE), MADE).max((newest(INSTALLED), INSTALLED));
    let (hard_state, mut snapshot) =
        if index > 0 { read_snapshot(storage, &path_of(prefix, index)).await? } else { Default::default() };
    snapshot.mut_metadata().set_conf_state(voters);
    let first = newest(LOG).max(1);
    let (wal, _) = AsyncWal::open(storage.clone(), path_of(LOG, first), options(first, tail)).await?;
    let mut store = Store::open(wal, snapshot.clone()).await?;
    let stored = store.initial_state()?.hard_state;
    if (stored.term, stored.vote) < (hard_state.term, hard_state.vote) {
        store.set_hard_state(hard_state).await?;
        store.sync().await?;
    }
    Ok((store, snapshot))
}

/// Makes a snapshot durable, and removes the older ones. After a crash, it is either complete or missing.
pub(super) async fn save_snapshot<S: StorageProvider>(
    storage: &S,
    prefix: &str,
    snapshot: &Snapshot,
    hard_state: &HardState,
) -> Result<(), DiskError> {
    let mut bytes = Vec::new();
    for message in [hard_state.write_to_bytes()?, snapshot.write_to_bytes()?] {
        bytes.extend_from_slice(&(message.len() as u64).to_le_bytes());
        bytes.extend_from_slice(&message);
    }
    bytes.extend_from_slice(&xxh64(&bytes, 0).to_le_bytes());
    let (directory, index) = (Path::new(DIRECTORY), snapshot.get_metadata().index);
    let file = storage.open(&directory.join(PARTIAL), OpenOptions::read_write().create_empty()).await?;
    let (written, _) = file.write_all_and_sync(bytes, 0).await;
    written?;
    file.close().await?;
    storage.rename(&directory.join(PARTIAL), &path_of(prefix, index)).await?;
    storage.sync_dir(directory).await?;
    for entry in storage.list(directory).await? {
        let name = entry.name.to_string_lossy();
        if number_in(&name, MADE).or_else(|| number_in(&name, INSTALLED)).is_some_and(|old| old < index) {
            storage.remove(&directory.join(&entry.name)).await?;
        }
    }
    Ok(())
}

async fn read_snapshot<S: StorageProvider>(
    storage: &S,
    path: &Path,
) -> Result<(HardState, Snapshot), DiskError> {
    let file = storage.open(path, OpenOptions::read_only()).await?;
    let len = file.metadata().await?.len;
    let corrupt = || DiskError::Corrupt { file: path.display().to_string() };
    let buffer = vec![0; usize::try_from(len).map_err(|_| corrupt())?];
    let (read, bytes) = file.read_exact_at(buffer, 0).await;
    read?;
    let (mut rest, checksum) = bytes.split_last_chunk::<8>().ok_or_else(corrupt)?;
    if u64::from_le_bytes(*checksum) != xxh64(rest, 0) {
        return Err(corrupt());
    }
    let mut message = || {
        let (len, node_after) = rest.split_first_chunk::<8>().ok_or_else(corrupt)?;
        let len = usize::try_from(u64::from_le_bytes(*len)).map_err(|_| corrupt())?;
        let (message, node_after) = node_after.split_at_checked(len).ok_or_else(corrupt)?;
        rest = node_after;
        Ok::<_, DiskError>(message)
    };
    Ok((HardState::parse_from_bytes(message()?)?, Snapshot::parse_from_bytes(message()?)?))
}

fn options(first_index: u64, tail: TailModel) -> Options {
    let options = Options::create(LogId::new(*b"a raft node here")).first_index(Index::new(first_index));
    options.commit(CommitPolicy::NoSync).tail(tail).segment_bytes(16 << 10)
}

fn path_of(prefix: &str, number: u64) -> PathBuf {
    Path::new(DIRECTORY).join(format!("{prefix}{number:020}"))
}

fn number_in(name: &str, prefix: &str) -> Option<u64> {
    name.strip_prefix(prefix)?.parse().ok()
}

const DIRECTORY: &str = "node";
pub(super) const MADE: &str = "snapshot-";
pub(super) const INSTALLED: &str = "install-";
const LOG: &str = "log-";
const PARTIAL: &str = "partial";
