//! Tests of one node: the upgrade, and faults that simulated worlds have found.

#![expect(clippy::unwrap_used, reason = "a test that cannot continue has failed")]

use std::path::Path;

use raft::eraftpb::{ConfState, Entry, Message, MessageType, Snapshot};
use samestep_emission::{Change, Index, NodeId, Outbox, RelayOptions, Term};
use samestep_memory_providers::MemoryWorld;
use samestep_provider_traits::{Providers, StorageProvider};
use samestep_wal::TailModel;

use super::{Durability, Elections, Node, NodeOptions};

/// A snapshot and the entry after it arrive together, both committed. The power fails when the snapshot is durable and
/// the log after it is not. The node must not claim to have the entry.
#[test]
fn a_crash_after_a_snapshot_install_keeps_committed_entries() {
    let world = MemoryWorld::new(1);
    let mut node = world.block_on(|providers| Node::open(providers.storage().clone(), options())).unwrap();
    let mut outbox = Outbox::new();
    outbox.skip(Index::new(5)).unwrap();
    let mut snapshot = Snapshot { data: outbox.snapshot().into(), ..Snapshot::default() };
    let meta = snapshot.mut_metadata();
    (meta.index, meta.term) = (5, 1);
    meta.set_conf_state(ConfState { voters: vec![1, 2, 3], ..ConfState::default() });
    let from_leader = || Message { from: 1, to: 3, term: 1, ..Message::default() };
    let mut install = Message { snapshot: Some(snapshot).into(), ..from_leader() };
    install.set_msg_type(MessageType::MsgSnapshot);
    let entry = Entry { index: 6, term: 1, ..Entry::default() };
    let entries = vec![entry].into();
    let mut append = Message { index: 5, log_term: 1, entries, commit: 6, ..from_leader() };
    append.set_msg_type(MessageType::MsgAppend);
    node.step(install);
    node.step(append);
    while world.block_on(|_| node.persist()).unwrap().is_some() {}
    drop(node);
    world
        .block_on(|providers| async move {
            let storage = providers.storage().clone();
            let log = Path::new("node/log-00000000000000000001");
            for file in storage.list(log).await? {
                storage.remove(&log.join(file.name)).await?;
            }
            storage.sync_dir(log).await
        })
        .unwrap();
    let world = world.power_cut();
    let node = world.block_on(|providers| Node::open(providers.storage().clone(), options())).unwrap();
    assert_eq!((node.outbox().applied(), node.newest()), (Index::new(5), (1, 5)));
}

/// In an old log, other nodes may still run an old binary. So a leader must not propose the record by itself.
#[test]
fn a_leader_upgrades_a_new_log_at_once_and_an_old_one_on_request() {
    for is_old in [false, true] {
        let world = MemoryWorld::new(1);
        let options = NodeOptions { voters: vec![3], ..options() };
        let mut node = world.block_on(|providers| Node::open(providers.storage().clone(), options)).unwrap();
        let settle = |node: &mut Node<_>| {
            while world.block_on(|_| node.persist()).unwrap().is_some() {}
            while node.apply_next().unwrap().is_some() {}
        };
        if is_old {
            let mut data = Vec::new();
            Change::StartEpoch { term: Term::new(1), node: NodeId::new(1) }.encode(&mut data).unwrap();
            let entries = vec![Entry { index: 1, term: 1, data: data.into(), ..Entry::default() }].into();
            let mut append = Message { from: 1, to: 3, term: 1, entries, ..Message::default() };
            append.set_msg_type(MessageType::MsgAppend);
            node.step(append);
            settle(&mut node);
        }
        node.campaign();
        settle(&mut node);
        assert_eq!((node.serves(), node.outbox().is_upgraded()), (true, !is_old));
        node.upgrade().unwrap();
        settle(&mut node);
        assert!(node.outbox().is_upgraded());
    }
}

fn options() -> NodeOptions {
    NodeOptions {
        id: 3,
        voters: vec![1, 2, 3],
        snapshot_entries: 100,
        elections: Elections::ByTime,
        checks_quorum: true,
        tail: TailModel::Evidence,
        relay: RelayOptions::default(),
        durability: Durability::Synced,
    }
}
