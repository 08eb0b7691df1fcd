//! openraft's own test suite, on the log store of `samestep-wal`.
#![expect(clippy::result_large_err, reason = "openraft defines the error type")]

use std::io::{self, Cursor};
use std::path::Path;

use openraft::storage::{RaftLogStorage, RaftLogStorageExt, RaftStateMachine};
use openraft::testing::{StoreBuilder, Suite, blank_ent, log_id};
use openraft::{
    BasicNode, Entry, EntryPayload, LogId, RaftSnapshotBuilder, Snapshot, SnapshotMeta, StorageError,
    StoredMembership, Vote,
};
use samestep_test_support::child;
use samestep_test_support::power::{self, Writer};
use samestep_wal::{CommitPolicy, OpenraftStore, Options};
use tempfile::TempDir;

use crate::site::block_on;

openraft::declare_raft_types!(pub(crate) Types);

pub(crate) type Stored<T> = Result<T, StorageError<u64>>;
type Meta = SnapshotMeta<u64, BasicNode>;

/// The suite needs a state machine. This one has no state beside Raft's.
#[derive(Clone, Default)]
pub(crate) struct Machine {
    pub(crate) meta: Meta,
    snapshot: Option<Meta>,
}

struct Builder;

impl StoreBuilder<Types, OpenraftStore<Types>, Machine, TempDir> for Builder {
    async fn build(&self) -> Stored<(TempDir, OpenraftStore<Types>, Machine)> {
        let directory = tempfile::tempdir().unwrap();
        let store = open(&directory).await;
        Ok((directory, store, Machine::default()))
    }
}

async fn open(directory: &TempDir) -> OpenraftStore<Types> {
    let options =
        Options::create(samestep_wal::LogId::new([1; 16])).segment_bytes(8 << 10).force_rotate_every(3);
    OpenraftStore::open(directory.path(), options).await.unwrap()
}

impl RaftStateMachine<Types> for Machine {
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> Stored<(Option<LogId<u64>>, StoredMembership<u64, BasicNode>)> {
        Ok((self.meta.last_log_id, self.meta.last_membership.clone()))
    }

    async fn apply<I: IntoIterator<Item = Entry<Types>>>(&mut self, entries: I) -> Stored<Vec<String>> {
        let apply = |Entry { log_id, payload }: Entry<Types>| {
            self.meta.last_log_id = Some(log_id);
            if let EntryPayload::Membership(members) = payload {
                self.meta.last_membership = StoredMembership::new(Some(log_id), members);
            }
            String::new()
        };
        Ok(entries.into_iter().map(apply).collect())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.snapshot = Some(self.meta.clone());
        self.clone()
    }

    async fn begin_receiving_snapshot(&mut self) -> Stored<Box<Cursor<Vec<u8>>>> {
        Ok(Box::default())
    }

    async fn install_snapshot(&mut self, meta: &Meta, _: Box<Cursor<Vec<u8>>>) -> Stored<()> {
        (self.meta, self.snapshot) = (meta.clone(), Some(meta.clone()));
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Stored<Option<Snapshot<Types>>> {
        Ok(self.snapshot.clone().map(|meta| Snapshot { meta, snapshot: Box::default() }))
    }
}

impl RaftSnapshotBuilder<Types> for Machine {
    async fn build_snapshot(&mut self) -> Stored<Snapshot<Types>> {
        Ok(Snapshot { meta: self.meta.clone(), snapshot: Box::default() })
    }
}

#[test]
fn openrafts_suite_passes() -> Stored<()> {
    Suite::test_all(Builder)
}

/// The suite never opens a store again.
#[tokio::test]
async fn the_vote_and_the_log_survive_a_restart_and_a_closed_gate_prevents_a_purge() -> Stored<()> {
    let directory = tempfile::tempdir().unwrap();
    let gate = async |index| if index == 8 { Err(io::Error::other("no snapshot")) } else { Ok(()) };
    for (purge, purged, last) in [(3, 3, 9), (8, 3, 9), (20, 20, 20)] {
        let mut store = open(&directory).await.purge_after(gate);
        if store.read_vote().await?.is_none() {
            store.save_vote(&Vote::new(7, 2)).await?;
            store.blocking_append((0..10).map(|index| blank_ent(1, 1, index))).await?;
        }
        assert_eq!(store.purge(log_id(1, 1, purge)).await.is_ok(), purge == purged);
        drop(store);
        let mut store = open(&directory).await;
        let state = store.get_log_state().await?;
        assert_eq!(
            (state.last_purged_log_id, state.last_log_id),
            (Some(log_id(1, 1, purged)), Some(log_id(1, 1, last)))
        );
        assert_eq!(store.read_vote().await?, Some(Vote::new(7, 2)));
    }
    Ok(())
}

#[test]
fn an_append_and_a_vote_are_durable_under_any_commit_policy() {
    let open = async |root: &Path| {
        let options = Options::create(samestep_wal::LogId::new([1; 16])).segment_bytes(8 << 10);
        OpenraftStore::<Types>::open(root.join("log"), options.commit(CommitPolicy::NoSync)).await
    };
    child::enter(|| {
        block_on(async {
            let work = async {
                let mut store = open("".as_ref()).await?;
                store.save_vote(&Vote::new(7, 2)).await?;
                if store.get_log_state().await?.last_log_id.is_none() {
                    store.blocking_append([blank_ent(1, 1, 0)]).await?;
                }
                std::mem::forget(store);
                Ok::<_, Box<dyn std::error::Error>>(())
            };
            power::exit_on_error(work.await);
        });
    });
    let result = &|root: &Path| {
        block_on(async {
            let mut store = open(root).await.unwrap();
            assert_eq!(store.read_vote().await.unwrap(), Some(Vote::new(7, 2)));
            assert_eq!(store.get_log_state().await.unwrap().last_log_id, Some(log_id(1, 1, 0)));
        });
    };
    Writer { command: &child::command, check_intact: &|_| {}, result, refusals: &["Locked"] }
        .sweep(power::scratch().path());
}
