//! openraft's own test suite and real groups, on the logs of `samestep-multilog`.
#![expect(clippy::result_large_err, reason = "openraft defines the error type")]

use std::collections::BTreeSet;
use std::sync::Arc;

use openraft::error::{InstallSnapshotError, RPCError, RaftError};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse,
    VoteRequest, VoteResponse,
};
use openraft::storage::{RaftLogStorage, RaftLogStorageExt};
use openraft::testing::{StoreBuilder, Suite, blank_ent, log_id};
use openraft::{BasicNode, Config, Raft, RaftLogReader, RaftNetwork, RaftNetworkFactory, Vote};
use samestep_multilog::{Batch, Index, Log, LogId, MultiLog, Options};
use samestep_wal::OpenraftStore;
use tempfile::TempDir;
use tokio::task::JoinSet;

use crate::log_store::{Machine, Stored, Types};

type Store = OpenraftStore<Types, Log>;
type Sent<T, E = RaftError<u64>> = Result<T, RPCError<u64, BasicNode, E>>;

struct Builder;

impl StoreBuilder<Types, Store, Machine, TempDir> for Builder {
    async fn build(&self) -> Stored<(TempDir, Store, Machine)> {
        let directory = tempfile::tempdir().unwrap();
        let store = open(&directory, 2).log(1).into_openraft_store();
        Ok((directory, store, Machine::default()))
    }
}

/// The network of a group with one voter.
struct Alone;

impl RaftNetworkFactory<Types> for Alone {
    type Network = Self;

    async fn new_client(&mut self, _: u64, _: &BasicNode) -> Self {
        Self
    }
}

impl RaftNetwork<Types> for Alone {
    async fn append_entries(
        &mut self,
        _: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Sent<AppendEntriesResponse<u64>> {
        unreachable!("the voter has no peers")
    }

    async fn install_snapshot(
        &mut self,
        _: InstallSnapshotRequest<Types>,
        _: RPCOption,
    ) -> Sent<InstallSnapshotResponse<u64>, RaftError<u64, InstallSnapshotError>> {
        unreachable!("the voter has no peers")
    }

    async fn vote(&mut self, _: VoteRequest<u64>, _: RPCOption) -> Sent<VoteResponse<u64>> {
        unreachable!("the voter has no peers")
    }
}

/// A batch holds only a few entries.
fn open(directory: &TempDir, count: u64) -> MultiLog {
    let options = Options::create(LogId::new([1; 16])).segment_bytes(64 << 10).batch_bytes_max(600);
    let (logs, _) = MultiLog::open(directory.path(), options).unwrap();
    for log in logs.ids().len() as u64..count {
        let mut batch = Batch::new();
        batch.create(log, Index::new(0));
        logs.write(batch).unwrap();
    }
    logs
}

#[test]
fn openrafts_suite_passes() -> Stored<()> {
    Suite::test_all(Builder)
}

/// The vote and the purged id share one record.
#[tokio::test]
async fn a_vote_and_a_purge_keep_each_other_across_restarts() -> Stored<()> {
    let directory = tempfile::tempdir().unwrap();
    let store = || -> Store { open(&directory, 1).log(0).into_openraft_store() };
    store().blocking_append((0..30).map(|index| blank_ent(1, 1, index))).await?;
    for (term, purged, last) in [(7, 0, 29), (8, 12, 29), (9, 29, 29), (10, 40, 40)] {
        store().purge(log_id(1, 1, purged)).await?;
        assert_eq!(store().read_vote().await?, (term > 7).then(|| Vote::new(term - 1, 2)));
        store().save_vote(&Vote::new(term, 2)).await?;
        let mut store = store();
        let state = store.get_log_state().await?;
        assert_eq!(state.last_purged_log_id, Some(log_id(1, 1, purged)));
        assert_eq!(state.last_log_id, Some(log_id(1, 1, last)));
        assert_eq!(store.try_get_log_entries(..).await?.len() as u64, last - purged);
    }
    Ok(())
}

#[tokio::test]
async fn a_log_that_begins_too_late_refuses_the_first_entry() {
    let directory = tempfile::tempdir().unwrap();
    let (logs, mut batch) = (open(&directory, 0), Batch::new());
    batch.create(0, Index::new(1));
    logs.write(batch).unwrap();
    let mut store: Store = logs.log(0).into_openraft_store();
    let error = store.blocking_append([blank_ent(1, 1, 0)]).await.unwrap_err();
    assert!(error.to_string().contains("continues at index 1"), "{error}");
}

#[tokio::test]
async fn groups_continue_their_logs_after_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    // Entry 0 is the membership, and each term begins with a blank entry.
    for first in [2, 8] {
        let (logs, mut groups) = (open(&directory, 50), JoinSet::new());
        for group in logs.ids() {
            let store: Store = logs.log(group).into_openraft_store();
            groups.spawn(async move {
                let config = Arc::new(Config { enable_tick: false, ..Config::default() });
                let raft = Raft::new(1, config, Alone, store, Machine::default()).await.unwrap();
                if raft.is_initialized().await.unwrap() {
                    raft.trigger().elect().await.unwrap();
                } else {
                    raft.initialize(BTreeSet::from([1])).await.unwrap();
                }
                raft.wait(None).current_leader(1, "the election").await.unwrap();
                for index in first..first + 5 {
                    assert_eq!(raft.client_write(format!("{group}")).await.unwrap().log_id.index, index);
                }
                raft.shutdown().await.unwrap();
            });
        }
        groups.join_all().await;
        logs.close().unwrap();
    }
}
