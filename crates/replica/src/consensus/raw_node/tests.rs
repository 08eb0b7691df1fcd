//! One test for each workaround, on node 1 of three voters.

use raft::StateRole;
use raft::eraftpb::MessageType::{
    MsgAppend, MsgAppendResponse, MsgHeartbeat, MsgHeartbeatResponse, MsgReadIndex,
    MsgRequestPreVoteResponse, MsgRequestVote, MsgRequestVoteResponse,
};
use raft::eraftpb::{ConfState, Entry, Message, MessageType, Snapshot};
use raft::storage::MemStorage;

use super::LogCheck;

type Node = super::RawNode<MemStorage>;

/// Its log ends with entry 1 of term 1.
fn follower() -> Node {
    let mut node = Node::new(1, 0, MemStorage::new()).unwrap();
    let mut snapshot = Snapshot::default();
    snapshot.mut_metadata().index = 1;
    snapshot.mut_metadata().term = 1;
    snapshot.mut_metadata().set_conf_state(ConfState::from(([1, 2, 3], [])));
    node.bootstrap(snapshot);
    persist(&mut node);
    node.advance_apply_to(1);
    node
}

/// It leads term 2, and node 2 has acknowledged entry 2.
fn leader() -> Node {
    let mut node = follower();
    node.campaign();
    node.step(message(MsgRequestPreVoteResponse, 2, 2));
    node.step(message(MsgRequestVoteResponse, 2, 2));
    persist(&mut node);
    node.step_append_response(Message { index: 2, ..message(MsgAppendResponse, 2, 2) });
    persist(&mut node);
    assert_eq!((node.role(), node.committed()), (StateRole::Leader, 2));
    node
}

fn message(kind: MessageType, from: u64, term: u64) -> Message {
    let mut message = Message { from, to: 1, term, ..Message::default() };
    message.set_msg_type(kind);
    message
}

/// Stores all changes, and returns the messages.
fn persist(node: &mut Node) -> Vec<Message> {
    let mut messages = Vec::new();
    while let Some(mut ready) = node.ready() {
        if !ready.snapshot().is_empty() {
            node.store().wl().apply_snapshot(ready.snapshot().clone()).unwrap();
        }
        node.store().wl().append(&ready.take_entries()).unwrap();
        messages.extend(ready.take_messages().into_iter().chain(ready.take_persisted_messages()));
        let number = ready.number();
        node.advance_append_async(ready);
        node.on_persist_ready(number);
    }
    messages
}

/// Proposes an entry of `bytes`, and returns the appends for node `to`.
fn propose(node: &mut Node, bytes: usize, to: u64) -> Vec<Message> {
    node.propose_all(vec![Entry { data: vec![0; bytes].into(), ..Entry::default() }]);
    appends(node, to)
}

fn appends(node: &mut Node, to: u64) -> Vec<Message> {
    let mut appends = persist(node);
    appends.retain(|message| message.to == to && message.get_msg_type() == MsgAppend);
    for append in &mut appends {
        node.limit_append(append);
    }
    appends
}

#[test]
fn proposed_entries_share_one_append() {
    let mut node = leader();
    node.propose_all(vec![Entry::default(); 3]);
    assert_eq!(appends(&mut node, 2).iter().map(|it| it.entries.len()).collect::<Vec<_>>(), [3]);
}

#[test]
fn a_bootstrapped_node_is_a_voter_that_has_heard_no_leader() {
    let mut node = follower();
    assert_eq!((node.is_voter(), node.leader(), node.last_entry()), (true, None, (1, 1)));
    assert!(!node.tick_follower());
}

#[test]
fn follower_ticks_report_a_leader_and_start_no_election() {
    let mut node = follower();
    node.step(message(MsgHeartbeat, 2, 2));
    assert!(node.tick_follower());
    assert!((0..100).all(|_| !node.tick_follower()));
    assert_eq!(node.role(), StateRole::Follower);
}

#[test]
fn the_caller_decides_whether_a_leader_has_a_quorum() {
    let mut node = leader();
    (0..100).for_each(|_| node.tick_leader(|id| id != 3));
    assert_eq!(node.role(), StateRole::Leader);
    (0..10).for_each(|_| node.tick_leader(|id| id == 1));
    assert_eq!(node.role(), StateRole::Follower);
}

#[test]
fn an_abstaining_node_votes_only_in_later_terms() {
    let mut node = follower();
    node.abstain_through(5);
    for (term, is_rejected) in [(5, true), (6, false)] {
        node.step(Message { index: 9, log_term: 4, ..message(MsgRequestVote, 2, term) });
        assert_eq!(persist(&mut node)[0].reject, is_rejected);
    }
}

#[test]
fn a_heartbeat_commits_only_entries_of_its_leader() {
    let node = leader();
    for (term, commit, check, kept) in
        [(2, 2, LogCheck::Consistent, 2), (3, 2, LogCheck::Consistent, 0), (3, 3, LogCheck::LostEntries, 0)]
    {
        let mut heartbeat = Message { commit, ..message(MsgHeartbeat, 2, term) };
        assert_eq!((node.check_log(&mut heartbeat), heartbeat.commit), (check, kept));
    }
}

#[test]
fn an_append_must_not_replace_a_committed_entry() {
    let entries = vec![Entry { index: 2, term: 3, ..Entry::default() }].into();
    let mut append = Message { index: 1, log_term: 1, entries, ..message(MsgAppend, 2, 3) };
    assert_eq!(leader().check_log(&mut append), LogCheck::Conflict(2));
}

#[test]
fn a_follower_with_forgotten_progress_gets_its_entries_again() {
    let mut node = leader();
    node.forget_progress(2);
    let rejection = Message { index: 2, reject: true, reject_hint: 1, ..message(MsgAppendResponse, 2, 2) };
    node.step_append_response(rejection);
    assert_eq!(appends(&mut node, 2)[0].entries[0].index, 2);
}

#[test]
fn discarded_responses_count_for_no_commit_no_read_and_no_election() {
    let mut node = leader();
    for id in [4, 5] {
        let mut change = raft::eraftpb::ConfChange { node_id: id, ..Default::default() };
        change.set_change_type(raft::eraftpb::ConfChangeType::AddNode);
        node.apply_conf_change(&change);
    }
    propose(&mut node, 1, 2);
    node.read_index(b"read".to_vec());
    let respond = |node: &mut Node, from| {
        node.step_append_response(Message { index: 3, ..message(MsgAppendResponse, from, 2) });
        node.step_heartbeat_response(Message {
            context: "read".into(),
            ..message(MsgHeartbeatResponse, from, 2)
        });
        (node.committed(), node.0.raft.ready_read_count())
    };
    respond(&mut node, 2);
    node.discard_responses(2);
    assert_eq!([3, 4].map(|from| respond(&mut node, from)), [(2, 0), (3, 1)]);

    let mut node = follower();
    node.campaign();
    node.step(message(MsgRequestPreVoteResponse, 2, 2));
    node.discard_responses(2);
    assert_eq!((node.role(), node.term()), (StateRole::Follower, 2));
}

#[test]
fn a_follower_does_not_pass_on_a_read_request() {
    let mut node = follower();
    node.step(message(MsgHeartbeat, 2, 2));
    persist(&mut node);
    node.step_read_request(Message { entries: vec![Entry::default()].into(), ..message(MsgReadIndex, 3, 0) });
    assert!(persist(&mut node).is_empty());
}

#[test]
fn a_probe_carries_no_large_entry_and_its_success_resumes_replication() {
    let mut node = leader();
    node.report_unreachable(2);
    assert_eq!(propose(&mut node, 1 << 20, 2)[0].entries.len(), 0);
    node.step_append_response(Message { index: 2, ..message(MsgAppendResponse, 2, 2) });
    assert_eq!(appends(&mut node, 2)[0].entries.len(), 1);
}

#[test]
fn the_window_counts_bytes_and_a_heartbeat_does_not_open_it() {
    let mut node = leader();
    let sent: usize = (0..6).map(|_| propose(&mut node, 4 << 20, 2).len()).sum();
    assert_eq!(sent, 4);
    let empty = node.step_heartbeat_response(message(MsgHeartbeatResponse, 2, 2)).unwrap();
    assert_eq!((empty.index, empty.log_term, empty.commit, empty.entries.len()), (6, 2, 2, 0));
    assert!(appends(&mut node, 2).is_empty());
}
