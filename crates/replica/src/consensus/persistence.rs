//! Raft's `Ready`: its changes go to the log, and its messages wait for the flush that they depend on.

use raft::eraftpb::{Entry, EntryType, HardState, Message, MessageType};
use raft::{GetEntriesContext, Storage};
use samestep_provider_traits::StorageProvider;
use samestep_wal::LocalWal;

use super::calls::Caller;
use super::{Core, LOG, Store};
use crate::error::Error;
use crate::machine::Machine;
use crate::options::ELECTION_TICKS;

/// Some changes of the log, and everything that waits for them.
pub(super) struct Flush<R> {
    /// The number of the last `Ready` that it includes.
    ready: u64,
    term: u64,
    began_at: u64,
    messages: Vec<Message>,
    pub(super) callers: Vec<Caller<R>>,
}

impl<M: Machine, S: StorageProvider> Core<M, S> {
    /// Passes the new calls to Raft, and handles its next `Ready`. Returns `false` if there is none.
    ///
    /// # Errors
    ///
    /// [`Error::Storage`] if the `Ready` contradicts the log.
    pub fn advance(&mut self) -> Result<bool, Error> {
        if self.flushing.is_none() {
            self.submit();
        }
        self.ask_read_index();
        if !self.raw.has_ready() {
            return Ok(false);
        }
        self.handle_ready().map_err(|error| self.log_error(error))?;
        Ok(true)
    }

    /// Returns the next write of the log, unless one is in flight. Call [`Self::handle_flushed`] after it.
    pub fn poll_flush(&mut self) -> Option<impl Future<Output = Result<(), Error>> + use<M, S>> {
        if self.flushing.is_some() {
            return None;
        }
        self.flushing =
            Some(Flush { term: self.hard_state.term, began_at: self.ticks, ..self.next_flush.take()? });
        let (flush, path) = (self.raw.mut_store().flush(), self.options.dir.join(LOG));
        Some(async move { flush.await.map_err(|error| Error::log(path, error)) })
    }

    /// Handles the success of [`Self::poll_flush`].
    pub fn handle_flushed(&mut self) {
        let flush = self.flushing.take().expect("a flush must be in flight");
        self.durable_term = flush.term;
        self.raw.on_persist_ready(flush.ready);
        self.outgoing.extend(flush.messages);
        for caller in flush.callers {
            let _may_have_left = caller.send(Ok(None));
        }
    }

    /// Returns a read of old entries for a slow follower, unless one is in flight. Pass its result to
    /// [`Self::handle_fetched`].
    pub fn poll_fetch(
        &mut self,
    ) -> Option<impl Future<Output = Result<(Vec<Entry>, GetEntriesContext), Error>> + use<M, S>> {
        if self.is_fetching {
            return None;
        }
        let (fetch, path) = (self.raw.mut_store().fetch()?, self.options.dir.join(LOG));
        self.is_fetching = true;
        Some(async move { fetch.await.map_err(|error| Error::log(path, error)) })
    }

    /// Handles the result of [`Self::poll_fetch`].
    pub fn handle_fetched(&mut self, (entries, context): (Vec<Entry>, GetEntriesContext)) {
        self.is_fetching = false;
        self.raw.mut_store().offer(entries);
        self.raw.on_entries_fetched(context);
    }

    pub(crate) fn log(&self) -> LocalWal<S> {
        self.raw.store().log().clone()
    }

    /// The flush that will write the store's current changes.
    pub(super) fn next_flush(&mut self) -> &mut Flush<M::Reply> {
        let ready = self.flushing.as_ref().map_or(0, |flush| flush.ready);
        let empty = || Flush { ready, term: 0, began_at: 0, messages: Vec::new(), callers: Vec::new() };
        self.next_flush.get_or_insert_with(empty)
    }

    pub(super) fn is_disk_stalled(&self) -> bool {
        self.flushing.as_ref().is_some_and(|flush| self.ticks > flush.began_at + STALL_TICKS)
    }

    fn handle_ready(&mut self) -> raft::Result<()> {
        let mut ready = self.raw.ready();
        if !ready.snapshot().is_empty() {
            self.raw.mut_store().install_snapshot(ready.snapshot().clone())?;
            self.begin_restore(ready.snapshot().get_metadata().index);
        }
        self.raw.mut_store().append(&ready.take_entries())?;
        if let Some(new) = ready.hs() {
            // A new commit index alone is not stored, because the leader sends it again.
            if (new.term, new.vote) != (self.hard_state.term, self.hard_state.vote) {
                self.raw.mut_store().set_hard_state(new.clone())?;
            }
            self.hard_state = new.clone();
        }
        if ready.must_sync() {
            self.next_flush();
        }
        self.committed.extend(ready.take_committed_entries());
        self.reads.confirm(&ready.take_read_states());

        // raft-rs would let the only voter send entries before its term is durable. After a crash, it would use that
        // term again, for other entries.
        let is_term_durable = self.durable_term == self.hard_state.term;
        let mut waiting = Vec::new();
        for message in ready.take_messages() {
            (if is_term_durable { &mut self.outgoing } else { &mut waiting }).push(message);
        }
        for message in ready.take_persisted_messages() {
            match message.get_msg_type() {
                // The leader would send entries, or give this node a vote, long before the node can apply them.
                MessageType::MsgAppendResponse if self.is_restoring() => {}
                // These promise nothing about entries, so a read does not wait for a sync.
                MessageType::MsgHeartbeatResponse | MessageType::MsgReadIndex if is_term_durable => {
                    self.outgoing.push(message);
                }
                _ => waiting.push(message),
            }
        }
        let number = ready.number();
        self.raw.advance_append_async(ready);
        if let Some(flush) = self.next_flush.as_mut().or(self.flushing.as_mut()) {
            flush.ready = number;
            flush.messages.extend(waiting);
        } else {
            self.raw.on_persist_ready(number);
            self.outgoing.extend(waiting);
        }
        Ok(())
    }
}

/// Raises the commit index of a log that was just opened, so that at most one change of membership follows it.
///
/// Two memberships share a majority only if one change is between them. A leader proposes a change after it has applied
/// the one before, so each change in the log proves that the earlier ones are committed.
pub(super) fn commit_old_memberships<S: StorageProvider>(
    store: &mut Store<S>,
    applied: u64,
) -> raft::Result<()> {
    let entries =
        store.entries(applied + 1, store.last_index()? + 1, None, GetEntriesContext::empty(false))?;
    let mut changes = entries.iter().filter(|entry| entry.get_entry_type() != EntryType::EntryNormal);
    let stored = store.initial_state()?.hard_state;
    match changes.nth_back(1) {
        Some(entry) if entry.index > stored.commit => {
            store.set_hard_state(HardState { commit: entry.index, ..stored })
        }
        _ => Ok(()),
    }
}

/// After a flush of this length, a leader hands over, and a follower ignores its peers until the flush ends.
const STALL_TICKS: u64 = 4 * ELECTION_TICKS as u64;
