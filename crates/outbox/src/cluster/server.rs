//! Answers the calls of peers, and those that this node makes on itself.

use std::io::Cursor;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use openraft::raft::AppendEntriesResponse;
use openraft::{LeaderId, LogId, LogIdOptionExt, ServerState, Snapshot, Vote};
use samestep_wal::Index;
use tokio::sync::{RwLock, watch};
use tokio::time::Instant;

use super::CONTACT_TIMEOUT;
use super::catch_up::CatchUp;
use super::corruption;
use super::eligibility::{Eligibility, Guard};
use super::followers::Followers;
use super::machine::Image;
use super::protocol::authenticator::Authenticator;
use super::protocol::history::{self, History};
use super::protocol::types::{Call, Raft, Reply};
use super::reach::Reach;
use crate::error::{Error, REPLACE};

mod connections;

#[derive(Clone)]
pub(super) struct Server {
    pub(super) raft: Raft,
    pub(super) authenticator: Authenticator,
    pub(super) followers: Followers,
    pub(super) guard: Guard,
    pub(super) reach: Reach,
    pub(super) history: History,
    pub(super) started: Instant,
    /// The time at which a leader was last heard.
    pub(super) leader_heard: watch::Sender<Option<Instant>>,
    pub(super) catch_up: Arc<Mutex<CatchUp>>,
    /// A proposal holds it for reading, and a handover for writing.
    pub(super) handover: Arc<RwLock<()>>,
}

impl Server {
    /// Whether this node has recently heard from a majority, or from the leader.
    pub(super) fn has_heard(&self) -> bool {
        let metrics = self.raft.metrics();
        let since_quorum = metrics.borrow().millis_since_quorum_ack.map(Duration::from_millis);
        let since_leader = self.leader_heard.borrow().map(|heard| heard.elapsed());
        since_quorum.into_iter().chain(since_leader).any(|since| since < CONTACT_TIMEOUT)
    }

    /// Like [`Self::has_heard`], but a node that has just started gets the time to hear from the others.
    pub(super) fn has_contact(&self) -> bool {
        self.has_heard() || self.started.elapsed() < CONTACT_TIMEOUT
    }

    pub(super) fn catch_up(&self) -> MutexGuard<'_, CatchUp> {
        self.catch_up.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns `None` if the call failed. A failure of Raft or of the store also stops the node.
    pub(super) async fn answer(&self, call: Call) -> Option<Reply> {
        let (raft, store) = (&self.raft, &self.authenticator.store);
        Some(match call {
            Call::Vote(request) => {
                let LeaderId { term, node_id } = request.vote.leader_id;
                let is_supported = self.guard.supports(request.last_log_id) && self.reach.admits(node_id);
                // A probe has term 0.
                (term == 0 || is_supported).then_some(())?;
                Reply::Vote(raft.vote(request).await.ok()?)
            }
            _ if self.guard.eligibility() == Eligibility::Unchecked => return None,
            Call::Append(request) => {
                let ids = request.entries.iter().map(|entry| entry.log_id).chain(request.prev_log_id);
                self.check_order(request.vote, ids)?;
                if self.guard.eligibility() == Eligibility::New {
                    self.guard
                        .change(Eligibility::New, Eligibility::Checked { floor: request.leader_commit })
                        .await
                        .ok()?;
                }
                // The heartbeats of a transfer have no position, and an old commit index.
                let has_position = request.prev_log_id.is_some() || !request.entries.is_empty();
                let committed = request.leader_commit.next_index();
                let response = raft.append_entries(request).await.ok()?;
                if !matches!(response, AppendEntriesResponse::HigherVote(_)) {
                    if has_position {
                        self.catch_up().handle_commit(committed, Instant::now());
                    }
                    self.leader_heard.send_replace(Some(Instant::now()));
                }
                Reply::Append(response)
            }
            Call::Records { needed_from, first, records } => {
                self.catch_up().handle_records(records.iter().map(|record| record.len() as u64).sum());
                // A leader of an earlier release sends no heartbeats during a transfer.
                self.leader_heard.send_replace(Some(Instant::now()));
                let received = store
                    .call(move |store| store.receive(Index::new(needed_from), Index::new(first), &records));
                Reply::Records(received.await.map_err(|error| self.stop(error)).ok()?.get())
            }
            Call::Snapshot { vote, meta, image } => {
                self.check_order(vote, meta.last_log_id.into_iter())?;
                // A restart may have lost records that were received but not synced.
                let end = Image::decode(&image).ok()?.1.next_index();
                store.call(|store| Ok(store.indices().end)).await.ok().filter(|next| *next >= end)?;
                let snapshot = Snapshot { meta, snapshot: Box::new(Cursor::new(image.into())) };
                Reply::Snapshot(raft.install_full_snapshot(vote, snapshot).await.ok()?)
            }
            Call::Propose(mut proposal) => {
                // Without a majority, retries would only fill the log.
                (raft.metrics().borrow().state == ServerState::Leader && self.has_contact()).then_some(())?;
                let _precedes_a_handover = self.handover.try_read().ok()?;
                proposal.witness = self.history.newest();
                raft.client_write_ff(proposal).await.ok().map(|_outcome| Reply::Done)?
            }
            Call::SetMembers(members) => self.set_members(members).await?,
            Call::Read { first, end } => {
                let (reader, applied) =
                    store.call(|store| Ok((store.reader(), store.applied_end()))).await.ok()?;
                let range = Some(Index::new(first)..Index::new(end).min(applied))
                    .filter(|range| !range.is_empty())?;
                Reply::Read(corruption::read(&reader, range, READ_BYTES).await.ok()?.ok()?)
            }
            Call::Elect => {
                let last = raft.data_metrics().borrow().last_log;
                self.guard.supports(last).then_some(())?;
                raft.trigger().elect().await.ok().map(|()| Reply::Done)?
            }
            Call::Dismiss => {
                let _stops_anyway = self.guard.change(self.guard.eligibility(), Eligibility::Unchecked).await;
                let cause = format!("its directory is older than what it has acknowledged; {REPLACE}");
                self.stop(Error::Stopped { cause });
                Reply::Done
            }
        })
    }

    /// Stops the node unless the entries `ids` of the leader with `vote` fit those that it has applied.
    fn check_order(&self, vote: Vote<u64>, mut ids: impl Iterator<Item = LogId<u64>>) -> Option<()> {
        let metrics = self.raft.metrics();
        // A deposed leader may have other entries, and Raft refuses them.
        let applied = Some(metrics.borrow()).filter(|own| vote >= own.vote).and_then(|own| own.last_applied);
        let checked =
            applied.map_or(Ok(()), |applied| ids.try_for_each(|id| history::check_order(applied, id)));
        checked.map_err(|error| self.stop(error)).ok()
    }

    fn stop(&self, error: Error) {
        let cause = if let Error::Stopped { cause } = error { cause } else { error.chain() };
        let _may_be_stopped = self.authenticator.stop.try_send(Error::Stopped { cause });
    }
}

const READ_BYTES: u64 = 256 << 10;
