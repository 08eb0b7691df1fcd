//! The state of one subscription.

use std::collections::VecDeque;
use std::sync::Arc;

use samestep_replay_traits::Index;

use crate::change::OverflowPolicy;
use crate::ids::client::{ClientId, Token};
use crate::ids::fingerprint::Fingerprint;
use crate::ids::number::{Epoch, Seq};
use crate::limits::Limits;
use crate::outbox::history::History;
use crate::outbox::shared::{Commit, SharedPayloads};

/// The state of a subscription. Replicas that applied the same entries agree on this state.
///
/// The pending events are those after [`Self::floor`], up to the newest emitted event, without gaps.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subscription {
    pub(crate) client: ClientId,
    pub(crate) fingerprint: Fingerprint,
    pub(crate) token: Token,
    pub(crate) stall: OverflowPolicy,
    pub(crate) acked: Seq,
    pub(crate) floor: Seq,
    pub(crate) floor_epoch: Epoch,
    pub(crate) floor_history: History,
    pub(crate) snapshot: Option<Arc<[u8]>>,
    /// The event whose payload is the snapshot, if it was coalesced after the upgrade record.
    pub(crate) snapshot_commit: Option<Commit>,
    pub(crate) waiting: VecDeque<Waiting>,
    pub(crate) bytes: u64,
    /// Whether the outbox lists this subscription as changed. Not part of the state.
    pub(crate) is_touched: bool,
}

/// An event that is not acknowledged yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Waiting {
    pub(crate) commit: Commit,
    /// The epoch in which it was emitted.
    pub(crate) epoch: Epoch,
    /// The history of the log up to and including the event.
    pub(crate) history: History,
    /// Shared by all subscriptions in which the event is pending.
    pub(crate) payload: Arc<[u8]>,
}

/// An event of a subscription that is neither acknowledged nor dropped yet. [`Subscription::event`] returns it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PendingEvent<'a> {
    /// Position of the event in its subscription.
    pub seq: Seq,
    /// The epoch in which the event was emitted.
    pub epoch: Epoch,
    /// Index of the log entry that emitted the event.
    pub commit: Index,
    /// The payload of the event.
    pub payload: &'a Arc<[u8]>,
}

impl Subscription {
    /// Whether the subscription has [`OverflowPolicy::Suspend`] and has reached 80 % of one of its limits.
    #[inline]
    pub(crate) fn is_nearly_full(&self, limits: &Limits) -> bool {
        let is_near = |used: u64, max: u64| used >= max - max / 5;
        self.stall == OverflowPolicy::Suspend
            && (is_near(self.waiting.len() as u64, limits.subscription_entries_max)
                || is_near(self.bytes, limits.subscription_bytes_max))
    }

    pub(crate) fn new(
        client: ClientId,
        fingerprint: Fingerprint,
        token: Token,
        stall: OverflowPolicy,
    ) -> Self {
        Self {
            client,
            fingerprint,
            token,
            stall,
            acked: Seq::default(),
            floor: Seq::default(),
            floor_epoch: Epoch::default(),
            floor_history: History::UNKNOWN,
            snapshot: None,
            snapshot_commit: None,
            waiting: VecDeque::new(),
            bytes: 0,
            is_touched: false,
        }
    }

    /// Appends an event.
    #[inline]
    pub(crate) fn push(&mut self, event: Waiting) {
        self.bytes += len_of(&event.payload);
        self.waiting.push_back(event);
    }

    /// Removes the events up to `through`, and the snapshot if any event was removed. Returns the number of events.
    pub(crate) fn drop_through(&mut self, through: Seq, shared: &mut SharedPayloads) -> u64 {
        let mut dropped = 0;
        while self.floor < through
            && let Some(event) = self.pop_front(shared)
        {
            shared.release(event.commit, len_of(&event.payload));
            dropped += 1;
        }
        // Clients may fall behind one after the other, so a backlog that is gone must not keep its memory.
        if self.waiting.capacity() > ENTRIES_KEPT && self.waiting.len() < self.waiting.capacity() / 4 {
            self.waiting.shrink_to(ENTRIES_KEPT.max(2 * self.waiting.len()));
        }
        dropped
    }

    /// Removes acknowledged events, and the snapshot if it is acknowledged. Returns the number of events.
    pub(crate) fn drop_acknowledged(&mut self, shared: &mut SharedPayloads) -> u64 {
        let dropped = self.drop_through(self.acked, shared);
        if self.acked >= self.floor {
            self.clear_snapshot(shared);
        }
        dropped
    }

    /// Makes the oldest pending event the snapshot, in place of the old one. If `is_upgraded`, the payload stays
    /// shared.
    pub(crate) fn fold_front(&mut self, is_upgraded: bool, shared: &mut SharedPayloads) {
        if let Some(event) = self.pop_front(shared) {
            self.set_snapshot(event.payload, is_upgraded.then_some(event.commit));
        }
    }

    /// Sets the snapshot of all events up to the floor. There must be no other.
    pub(crate) fn set_snapshot(&mut self, payload: Arc<[u8]>, commit: Option<Commit>) {
        self.bytes += len_of(&payload);
        (self.snapshot, self.snapshot_commit) = (Some(payload), commit);
    }

    /// Removes the oldest event, and the snapshot, which does not include it. The caller releases the event's payload.
    fn pop_front(&mut self, shared: &mut SharedPayloads) -> Option<Waiting> {
        let event = self.waiting.pop_front()?;
        self.clear_snapshot(shared);
        self.bytes -= len_of(&event.payload);
        self.floor = self.floor.next();
        (self.floor_epoch, self.floor_history) = (event.epoch, event.history);
        Some(event)
    }

    #[inline]
    pub(crate) fn clear_snapshot(&mut self, shared: &mut SharedPayloads) {
        if let Some(old) = self.snapshot.take() {
            self.bytes -= len_of(&old);
            if let Some(commit) = self.snapshot_commit.take() {
                shared.release(commit, len_of(&old));
            }
        }
    }

    /// The event and the length of each payload: first the snapshot's, then the events'. A snapshot that cannot be
    /// shared has no event.
    pub(crate) fn payloads(&self) -> impl Iterator<Item = (Option<Commit>, u64)> {
        let snapshot = self.snapshot.iter().map(|snapshot| (self.snapshot_commit, len_of(snapshot)));
        snapshot.chain(self.waiting.iter().map(|event| (Some(event.commit), len_of(&event.payload))))
    }

    /// Whether an event or a snapshot waits for an acknowledgement.
    #[inline]
    pub(crate) fn has_backlog(&self) -> bool {
        !self.waiting.is_empty() || self.snapshot.is_some()
    }

    /// The client that owns the subscription.
    pub fn client(&self) -> &ClientId {
        &self.client
    }

    /// The topic of the subscription.
    pub fn fingerprint(&self) -> Fingerprint {
        self.fingerprint
    }

    /// The policy that applies if a new event would exceed the maximum number of pending events or bytes in
    /// [`Limits`].
    pub fn stall(&self) -> OverflowPolicy {
        self.stall
    }

    /// Position of the newest emitted event; 0 if there is none.
    #[inline]
    pub fn emitted(&self) -> Seq {
        Seq::new(self.floor.get() + self.waiting.len() as u64)
    }

    /// Position of the newest acknowledged event; 0 if there is none. Never decreases.
    #[inline]
    pub fn acked(&self) -> Seq {
        self.acked
    }

    /// Position of the newest event that was removed by an acknowledgement, a compaction or an eviction; 0 if
    /// there is none. All earlier events are removed too. The floor never decreases, and is never below
    /// [`Self::acked`].
    #[inline]
    pub fn floor(&self) -> Seq {
        self.floor
    }

    /// The snapshot of all events up to [`Self::floor`]. `None` if there is no snapshot, or if the client has
    /// acknowledged it.
    pub fn snapshot(&self) -> Option<&Arc<[u8]>> {
        self.snapshot.as_ref()
    }

    /// Number of pending events.
    pub fn pending_entries(&self) -> u64 {
        self.waiting.len() as u64
    }

    /// Bytes of the pending events and of the snapshot.
    pub fn pending_bytes(&self) -> u64 {
        self.bytes
    }

    /// The event at `seq`, if it is pending.
    #[inline]
    pub fn event(&self, seq: Seq) -> Option<PendingEvent<'_>> {
        let event = self.waiting_at(seq)?;
        Some(PendingEvent { seq, epoch: event.epoch, commit: event.commit.index, payload: &event.payload })
    }

    /// Position of the first delivery that is not gone: the snapshot, or the event after the floor.
    pub(crate) fn first_available(&self) -> Seq {
        if self.snapshot.is_some() { self.floor } else { self.floor.next() }
    }

    /// The epoch of the event at `seq`. Known from the floor on.
    pub(crate) fn epoch_at(&self, seq: Seq) -> Option<Epoch> {
        if seq == self.floor { Some(self.floor_epoch) } else { self.event(seq).map(|event| event.epoch) }
    }

    /// Returns the hash of the log's history up to the event at `seq`. This method is only for
    /// samestep-replica, which defines its own tokens.
    #[doc(hidden)]
    #[inline]
    pub fn history_hash(&self, seq: Seq) -> Option<u64> {
        self.history_at(seq).map(|history| history.0)
    }

    /// The history of the log at the event at `seq`. Known from the floor on.
    #[inline]
    pub(crate) fn history_at(&self, seq: Seq) -> Option<History> {
        if seq == self.floor {
            Some(self.floor_history)
        } else {
            self.waiting_at(seq).map(|event| event.history)
        }
    }

    #[inline]
    fn waiting_at(&self, seq: Seq) -> Option<&Waiting> {
        self.waiting.get(usize::try_from(seq.get().checked_sub(self.floor.get() + 1)?).ok()?)
    }
}

pub(crate) fn len_of(payload: &Arc<[u8]>) -> u64 {
    payload.len() as u64
}

/// Number of pending events whose memory a subscription keeps when they are gone.
const ENTRIES_KEPT: usize = 256;
