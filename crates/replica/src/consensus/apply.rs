//! Applies the committed entries, and passes their results to the callers, the followers and the watchers.

use std::collections::VecDeque;

use raft::eraftpb::Entry;
use samestep_emission::Change;
use samestep_provider_traits::StorageProvider;

use super::Core;
use super::invariants::Fact;
use super::state::{self, Applying, Note};
use crate::error::Error;
use crate::follow::Follower;
use crate::machine::{Events, Machine};

/// The entries that are committed, and not applied yet.
pub(super) struct Committed<R> {
    applying: Option<Applying<R>>,
    /// The events of `applying`.
    events: Events,
    entries: VecDeque<Entry>,
    bytes: usize,
}

impl<R> Default for Committed<R> {
    fn default() -> Self {
        Self { applying: None, events: Events::default(), entries: VecDeque::new(), bytes: 0 }
    }
}

impl<R> Committed<R> {
    pub(super) fn extend(&mut self, entries: Vec<Entry>) {
        self.bytes += entries.iter().map(|entry| entry.data.len()).sum::<usize>();
        self.entries.extend(entries);
    }

    /// Whether the machine is so far behind that the node takes no further entries.
    pub(super) fn is_full(&self) -> bool {
        self.bytes > BACKLOG_BYTES_MAX
    }

    /// Whether the machine has a part of an entry, so that no snapshot can name its state.
    pub(super) fn is_within_entry(&self) -> bool {
        self.applying.is_some()
    }
}

impl<M: Machine, S: StorageProvider> Core<M, S> {
    /// Applies the next committed entry, and answers its calls. Returns `false` if there is none.
    ///
    /// # Errors
    ///
    /// [`Error::Unsupported`], [`Error::Outdated`] or [`Error::Machine`].
    pub fn apply_next(&mut self) -> Result<bool, Error> {
        self.apply_until(&mut || false)
    }

    /// Like [`Self::apply_next`], but calls `must_pause` after each command. The next call continues the entry.
    pub(crate) fn apply_until(&mut self, must_pause: &mut impl FnMut() -> bool) -> Result<bool, Error> {
        if self.is_restoring() {
            return Ok(false);
        }
        self.committed.events.are_kept = self.state.is_watched() || !self.feed.is_empty();
        let mut applying = if let Some(applying) = self.committed.applying.take() {
            applying
        } else if let Some(entry) = self.committed.entries.pop_front() {
            self.committed.bytes -= entry.data.len();
            let replies = self.reply_count(&entry).map(Vec::with_capacity);
            let mut applying = self.state.begin(entry, &mut self.committed.events)?;
            applying.replies = replies;
            applying
        } else {
            self.answer_reads();
            return Ok(false);
        };
        let is_done = self.state.run(&mut applying, &mut self.committed.events, must_pause)?;
        self.calls.applied_at = self.ticks;
        if !self.feed.is_empty() {
            for (number, topic, payload) in self.committed.events.take_unpublished() {
                self.feed.publish(self.state.metadata.events + number, topic, payload);
            }
        }
        if is_done {
            self.finish_entry(applying)?;
        } else {
            self.committed.applying = Some(applying);
        }
        Ok(true)
    }

    /// The index of the entry that [`Self::apply_next`] applies, and its change of the outbox if it is one.
    pub fn next_committed(&self) -> Option<(u64, Option<Change<'_>>)> {
        let entry = self.committed.entries.front().filter(|_| !self.is_restoring())?;
        Some((entry.index, state::outbox_change(entry)))
    }

    /// Adds a follower of the events after the machine's current state.
    pub(crate) fn follow(&mut self, prefix: &[u8]) -> Follower {
        // The machine may have a part of an entry, whose events only watches have needed so far.
        self.committed.events.take_unpublished().for_each(drop);
        let within_entry = if self.committed.is_within_entry() { self.committed.events.count } else { 0 };
        // The leader must learn that this node wants each commit at once.
        self.is_status_due |= self.feed.is_empty();
        self.feed.follow(prefix, self.state.metadata.events + within_entry)
    }

    fn finish_entry(&mut self, applying: Applying<M::Reply>) -> Result<(), Error> {
        let leader = &self.leader;
        self.state.finish(&applying, &self.committed.events, |topic| {
            if let Some(leader) = &leader {
                leader.watchers.notify(topic);
            }
        })?;
        let Applying { entry, replies, is_change, expiry, .. } = applying;
        if let Some(warning) = expiry.warning {
            self.warn(warning);
        }
        self.check_applied(is_change)?;
        if let Some(change) = state::conf_change(&entry) {
            self.follow_membership(&change);
        }
        match state::note(&entry) {
            Some(Note::Check) => self.begin_hash()?,
            Some(Note::Time(time_ms)) => self.clock.keep_up_with(time_ms),
            _ => {}
        }
        self.answer_calls(&entry, replies);
        if let Some(leader) = &mut self.leader {
            leader.handle_applied(entry.index);
        }
        let Entry { index, term, data, .. } = &entry;
        self.report(Fact::Applied { index: *index, term: *term, data, outbox: &self.state.outbox });
        self.raw.advance_apply_to(*index);
        self.raw.store_mut().set_applied(*index);
        self.snapshots.count_applied(&entry);
        self.answer_reads();
        self.settle();
        Ok(())
    }
}

const BACKLOG_BYTES_MAX: usize = 128 << 20;
