//! Raft's `Ready`: its changes go to the log, and its messages wait for the flush that they depend on.

use raft::eraftpb::{Entry, EntryType, HardState, Message, MessageType};
use raft::{GetEntriesContext, Ready, Storage};
use samestep_provider_traits::StorageProvider;
use samestep_wal::LocalWal;

use super::state::{self, Note};
use super::{Core, LOG, Store};
use crate::error::Error;
use crate::machine::Machine;
use crate::options::TIMEOUT;

pub(super) struct Persistence {
    /// The hard state of the last `Ready`.
    hard_state: HardState,
    /// The newest term and vote that the log has synced.
    pub(super) durable_vote: (u64, u64),
    /// The flush that the driver performs, and the one that collects the later changes.
    flushing: Option<Flush>,
    next_flush: Option<Flush>,
    is_fetching: bool,
    /// The number of the log's operations, and the tick since which the flush has waited for the next one.
    operations: u64,
    synced_at: u64,
    /// The duration of the last sync, up to two election timeouts.
    pub(super) sync_ticks: u64,
}

/// Some changes of the log, and the messages that wait for them.
#[derive(Default)]
struct Flush {
    /// The number of the last `Ready` that it includes.
    ready: u64,
    vote: (u64, u64),
    messages: Vec<Message>,
}

impl Persistence {
    pub(super) fn new(hard_state: HardState) -> Self {
        Self {
            durable_vote: (hard_state.term, hard_state.vote),
            hard_state,
            flushing: None,
            next_flush: None,
            is_fetching: false,
            operations: 0,
            synced_at: 0,
            sync_ticks: 0,
        }
    }

    /// Lets a flush write the store's current changes.
    pub(super) fn request_flush(&mut self) {
        let ready = self.flushing.as_ref().map_or(0, |flush| flush.ready);
        self.next_flush.get_or_insert_with(|| Flush { ready, ..Flush::default() });
    }
}

impl<M: Machine, S: StorageProvider> Core<M, S> {
    /// Passes the new calls to Raft, and handles its next `Ready`. Returns `false` if there is none.
    ///
    /// # Errors
    ///
    /// [`Error::Storage`] if the `Ready` contradicts the log.
    pub fn advance(&mut self) -> Result<bool, Error> {
        self.send_calls();
        self.ask_read_index();
        if !self.is_flushing() {
            self.submit();
        }
        let Some(ready) = self.raw.ready() else { return Ok(false) };
        self.handle_ready(ready).map_err(|error| self.log_error(error))?;
        self.send_commit();
        Ok(true)
    }

    /// Returns the next write of the log, unless one is in flight. Call [`Self::handle_flushed`] after it.
    pub fn poll_flush(&mut self) -> Option<impl Future<Output = Result<(), Error>> + use<M, S>> {
        let own = &mut self.persistence;
        if own.flushing.is_some() {
            return None;
        }
        own.flushing =
            Some(Flush { vote: (own.hard_state.term, own.hard_state.vote), ..own.next_flush.take()? });
        own.synced_at = self.ticks;
        let (flush, path) = (self.raw.store_mut().flush(), self.options.dir.join(LOG));
        Some(async move { flush.await.map_err(|error| Error::log(path, error)) })
    }

    /// Handles the success of [`Self::poll_flush`].
    pub fn handle_flushed(&mut self) {
        let own = &mut self.persistence;
        let flush = own.flushing.take().expect("a flush must be in flight");
        own.sync_ticks = (self.ticks - own.synced_at).min(2 * TIMEOUT);
        self.is_status_due |= std::mem::replace(&mut own.durable_vote, flush.vote) != flush.vote;
        self.raw.on_persist_ready(flush.ready);
        self.outgoing.extend(flush.messages);
    }

    /// Returns a read of old entries for a slow follower, unless one is in flight. Pass its result to
    /// [`Self::handle_fetched`].
    pub fn poll_fetch(
        &mut self,
    ) -> Option<impl Future<Output = Result<(Vec<Entry>, GetEntriesContext), Error>> + use<M, S>> {
        if self.persistence.is_fetching {
            return None;
        }
        let (fetch, path) = (self.raw.store_mut().fetch()?, self.options.dir.join(LOG));
        self.persistence.is_fetching = true;
        Some(async move { fetch.await.map_err(|error| Error::log(path, error)) })
    }

    /// Handles the result of [`Self::poll_fetch`].
    pub fn handle_fetched(&mut self, (entries, context): (Vec<Entry>, GetEntriesContext)) {
        self.persistence.is_fetching = false;
        self.raw.store_mut().offer(entries);
        self.raw.on_entries_fetched(context);
    }

    pub(crate) fn log(&self) -> LocalWal<S> {
        self.raw.store().log().clone()
    }

    pub(super) fn is_flushing(&self) -> bool {
        self.persistence.flushing.is_some()
    }

    pub(super) fn is_durable(&self) -> bool {
        !self.is_flushing() && self.persistence.next_flush.is_none()
    }

    pub(super) fn is_syncing_vote(&self) -> bool {
        self.persistence.durable_vote != (self.raw.term(), self.raw.vote())
    }

    /// After this time, a leader hands over, and a follower ignores its peers. A disk that is always slow gets more
    /// time, because the zeros of a new segment take longer than a sync.
    pub(crate) fn is_disk_stalled(&self) -> bool {
        let own = &self.persistence;
        self.is_flushing() && self.ticks > own.synced_at + 4 * TIMEOUT + 8 * own.sync_ticks
    }

    /// A flush is no stall while its operations complete. A new segment needs about a dozen syncs.
    pub(super) fn watch_disk(&mut self) {
        if self.is_flushing() {
            let (own, operations) = (&mut self.persistence, self.raw.store().log().metrics().operations);
            if std::mem::replace(&mut own.operations, operations) != operations {
                own.synced_at = self.ticks;
            }
        }
    }

    fn handle_ready(&mut self, mut ready: Ready) -> raft::Result<()> {
        if !ready.snapshot().is_empty() {
            self.raw.store_mut().install_snapshot(ready.snapshot().clone())?;
            self.begin_restore(ready.snapshot().get_metadata().index);
        }
        self.raw.store_mut().append(&ready.take_entries())?;
        if let Some(new) = ready.hs() {
            // A new commit index alone is not stored, because the leader sends it again.
            let old = std::mem::replace(&mut self.persistence.hard_state, new.clone());
            if (new.term, new.vote) != (old.term, old.vote) {
                self.raw.store_mut().set_hard_state(new.clone())?;
                self.is_status_due = true;
            }
        }
        if ready.must_sync() {
            self.persistence.request_flush();
        }
        self.committed.extend(ready.take_committed_entries());
        self.reads.confirm(self.incarnation, &ready.take_read_states());

        // raft-rs would let the only voter send entries before its term is durable. After a crash, it would use that
        // term again, for other entries.
        let is_term_durable = self.persistence.durable_vote.0 == self.persistence.hard_state.term;
        let mut waiting = Vec::new();
        for message in ready.take_messages() {
            (if is_term_durable { &mut self.outgoing } else { &mut waiting }).push(message);
        }
        for message in ready.take_persisted_messages() {
            match message.get_msg_type() {
                // The leader would send entries, or give this node a vote, long before the node can apply them.
                MessageType::MsgAppendResponse if self.is_restoring() => {}
                MessageType::MsgAppendResponse if !message.reject && message.index > 0 => {
                    self.calls.matched_term = message.term;
                    waiting.push(message);
                }
                // These promise nothing about entries, so a read does not wait for a sync.
                MessageType::MsgHeartbeatResponse | MessageType::MsgReadIndex if is_term_durable => {
                    self.outgoing.push(message);
                }
                _ => waiting.push(message),
            }
        }
        let number = ready.number();
        self.raw.advance_append_async(ready);
        if let Some(flush) = self.persistence.next_flush.as_mut().or(self.persistence.flushing.as_mut()) {
            flush.ready = number;
            flush.messages.extend(waiting);
        } else {
            self.raw.on_persist_ready(number);
            self.outgoing.extend(waiting);
        }
        Ok(())
    }
}

/// Raises the commit index of a log that was just opened, to at least `known`. At most one change of membership follows.
///
/// Two memberships share a majority only if one change is between them. A leader proposes a change after it has applied
/// the one before, so each change in the log proves that the earlier ones are committed.
pub(super) fn raise_commit<S: StorageProvider>(
    store: &mut Store<S>,
    applied: u64,
    known: u64,
) -> raft::Result<()> {
    let entries =
        store.entries(applied + 1, store.last_index()? + 1, None, GetEntriesContext::empty(false))?;
    let mut changes = entries.iter().filter(|entry| entry.get_entry_type() != EntryType::EntryNormal);
    let settled = entries.iter().rev().find_map(|entry| match state::note(entry)? {
        Note::Settled(index) => Some(index),
        _ => None,
    });
    let commit = changes.nth_back(1).map(|entry| entry.index).max(settled).unwrap_or(0).max(known);
    let stored = store.initial_state()?.hard_state;
    if commit > stored.commit { store.set_hard_state(HardState { commit, ..stored }) } else { Ok(()) }
}
