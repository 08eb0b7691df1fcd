//! The leader's side of the watches: it delivers their events, and removes those that are too slow or abandoned.

use std::cell::Cell;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use samestep_emission::{Change, ClientId, Fingerprint, OverflowPolicy, Seq, SubscriptionId, Target, Token};
use samestep_local_sync::{CancelToken, Notify};
use samestep_provider_traits::StorageProvider;
use serde::{Deserialize, Serialize};

use super::Core;
use super::leader::Applied;
use crate::error::CallError;
use crate::machine::Machine;
use crate::options::{EVENT_BYTES_MIN, Options};

pub(super) struct Watchers {
    connected: BTreeMap<SubscriptionId, Rc<Watcher>>,
    topics: BTreeMap<Fingerprint, Rc<Notify>>,
    /// The tick since which each other watch is known to be disconnected.
    absent_since: BTreeMap<SubscriptionId, u64>,
    expiry_ticks: u64,
    swept_at: u64,
}

/// The connection of a watch. Its task takes the events from the outbox, where all watches share them.
pub(crate) struct Watcher {
    subscription: SubscriptionId,
    /// The numbers of the last event that was sent, and of the last one that was acknowledged.
    sent: Cell<u64>,
    acked: Cell<u64>,
    pub(crate) has_events: Rc<Notify>,
    pub(crate) closed: CancelToken,
}

/// A watch, by its random name and its topic.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct WatchId {
    pub(crate) name: u128,
    pub(crate) fingerprint: u64,
}

/// The place of a watch after an event.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Cursor {
    /// The number of the event in its watch.
    pub(crate) seq: u64,
    /// The hash of the log's history at the event, or 0 if it is unknown.
    pub(crate) history: u64,
}

impl WatchId {
    fn client(self) -> ClientId {
        ClientId::new(self.name.to_le_bytes()).expect("16 bytes must be a valid name")
    }
}

impl Watchers {
    pub(super) fn new(options: &Options, now: u64) -> Self {
        Self {
            connected: BTreeMap::new(),
            topics: BTreeMap::new(),
            absent_since: BTreeMap::new(),
            expiry_ticks: options.ticks_in(options.watch_expiry),
            swept_at: now,
        }
    }

    pub(super) fn notify(&self, target: Target) {
        if let Target::Topic(fingerprint) = target
            && let Some(topic) = self.topics.get(&fingerprint)
        {
            topic.notify_all();
        }
    }
}

impl Drop for Watchers {
    fn drop(&mut self) {
        self.connected.values().for_each(|watcher| watcher.closed.cancel());
    }
}

impl<M: Machine, S: StorageProvider> Core<M, S> {
    /// Adds the watch `id`, unless it exists.
    pub(crate) fn subscribe(&mut self, id: WatchId) -> Result<Applied, CallError> {
        if self.state.outbox.subscriptions().len() >= WATCHES_MAX {
            return Err(CallError::Invalid(format!("the cluster has {WATCHES_MAX} watches: cancel some")));
        }
        let (fingerprint, token) = (Fingerprint::new(id.fingerprint), Token::new([0; 16]));
        let client = id.client();
        self.propose_change(&Change::Subscribe {
            client: client.as_bytes(),
            fingerprint,
            token,
            stall: OverflowPolicy::Evict,
        })?;
        Ok(self.submit_now())
    }

    pub(crate) fn unsubscribe(&mut self, id: WatchId) -> Result<Applied, CallError> {
        self.check_leads()?;
        if let Some(removal) = self.find_watch(id).and_then(|found| self.state.outbox.removal(found)) {
            self.propose_change(&removal)?;
        }
        Ok(self.submit_now())
    }

    /// Connects the watch `id`. Returns the place after which its events continue, which is later than `after` if some
    /// are lost. Returns `None` if the watch is gone, or has seen another history.
    pub(crate) fn connect_watch(
        &mut self,
        id: WatchId,
        after: Cursor,
    ) -> Result<Option<(Cursor, Rc<Watcher>)>, CallError> {
        self.check_leads()?;
        let found =
            self.find_watch(id).and_then(|found| Some((found, self.state.outbox.subscription(found)?)));
        let (Some((subscription, watch)), Some(leader)) = (found, &mut self.leader) else { return Ok(None) };
        let seq = after.seq.max(watch.floor().get());
        let Some(history) = watch.history_hash(Seq::new(seq)) else { return Ok(None) };
        if seq == after.seq && ![0, history].contains(&after.history) {
            return Ok(None);
        }
        let watchers = &mut leader.watchers;
        let watcher = Rc::new(Watcher {
            subscription,
            sent: Cell::new(seq),
            acked: Cell::new(watch.floor().get()),
            has_events: Rc::clone(watchers.topics.entry(watch.fingerprint()).or_default()),
            closed: CancelToken::new(),
        });
        watchers.absent_since.remove(&subscription);
        if let Some(old) = watchers.connected.insert(subscription, Rc::clone(&watcher)) {
            old.closed.cancel();
        }
        Ok(Some((Cursor { seq, history }, watcher)))
    }

    pub(crate) fn has_events(&self, watcher: &Watcher) -> bool {
        let watch = self.state.outbox.subscription(watcher.subscription);
        watch.is_some_and(|watch| watch.emitted().get() > watcher.sent.get())
    }

    /// Passes the history and the bytes of the next events to `send`, until that returns `false`.
    pub(crate) fn take_events(&self, watcher: &Watcher, mut send: impl FnMut(u64, &Arc<[u8]>) -> bool) {
        let Some(watch) = self.state.outbox.subscription(watcher.subscription) else { return };
        if watcher.sent.get() < watch.floor().get() {
            // The watcher connects again, and the answer names its loss.
            return watcher.closed.cancel();
        }
        while let Some(event) = watch.event(Seq::new(watcher.sent.get() + 1)) {
            watcher.sent.set(event.seq.get());
            if !send(watch.history_hash(event.seq).unwrap_or(0), event.payload) {
                break;
            }
        }
    }

    pub(crate) fn handle_ack(&mut self, watcher: &Watcher, through: u64) {
        if (watcher.acked.get() + 1..=watcher.sent.get()).contains(&through) {
            let change =
                Change::Acknowledge { subscription: watcher.subscription, through: Seq::new(through) };
            if self.propose_change(&change).is_ok() {
                watcher.acked.set(through);
            }
        }
    }

    /// Whether the pending events have reached a quarter of the limit of all watches.
    pub(crate) fn are_watches_behind(&self) -> bool {
        self.pending_event_memory() > self.options.watch_bytes_max / 2
    }

    /// It visits the disconnected watches only if all exceed their limit, and eight times per expiry.
    pub(super) fn sweep_watches(&mut self) {
        let Some(leader) = &mut self.leader else { return };
        // A connection that is stuck must not keep an event that the outbox has dropped.
        leader.watchers.connected.retain(|id, watcher| {
            if self
                .state
                .outbox
                .subscription(*id)
                .is_none_or(|watch| watcher.sent.get() < watch.floor().get())
            {
                watcher.closed.cancel();
            }
            !watcher.closed.is_cancelled()
        });
        leader.watchers.topics.retain(|_, topic| Rc::strong_count(topic) > 1);
        for change in self.evictions().into_iter().chain(self.expiries()) {
            let _repeated_by_a_later_sweep = self.propose_change(&change);
        }
    }

    fn find_watch(&self, id: WatchId) -> Option<SubscriptionId> {
        self.state.outbox.find(&id.client(), Fingerprint::new(id.fingerprint))
    }

    /// Shared payloads count once, and each further reference to them counts 64 bytes.
    fn pending_event_memory(&self) -> u64 {
        self.state.outbox.pending_bytes().max(self.state.outbox.pending_entries() * EVENT_BYTES_MIN / 4)
    }

    /// Drops the largest backlogs, until the others fit into the limit of all watches.
    fn evictions(&self) -> Vec<Change<'static>> {
        let outbox = &self.state.outbox;
        if self.pending_event_memory() <= 2 * self.options.watch_bytes_max {
            return Vec::new();
        }
        let mut watches: Vec<_> =
            outbox.subscriptions().filter(|(_, watch)| watch.pending_entries() > 0).collect();
        let size = |watch: &samestep_emission::Subscription| {
            watch.pending_bytes().max(watch.pending_entries() * EVENT_BYTES_MIN)
        };
        watches.sort_by_key(|(_, watch)| Reverse(size(watch)));
        // Watches that share their events free them only together. So each one of similar size goes.
        let largest = size(watches[0].1);
        let evicted =
            watches.into_iter().take_while(|(_, watch)| size(watch) > largest / 2).take(CHANGES_MAX);
        evicted
            .map(|(subscription, watch)| Change::Evict { subscription, through: watch.emitted() })
            .collect()
    }

    fn expiries(&mut self) -> Vec<Change<'static>> {
        let (outbox, now) = (&self.state.outbox, self.ticks);
        let is_due =
            |watchers: &&mut Watchers| now > watchers.swept_at.saturating_add(watchers.expiry_ticks / 8);
        let Some(watchers) = self.leader.as_mut().map(|leader| &mut leader.watchers).filter(is_due) else {
            return Vec::new();
        };
        watchers.swept_at = now;
        let absent =
            outbox.subscriptions().map(|(id, _)| id).filter(|id| !watchers.connected.contains_key(id));
        watchers.absent_since =
            absent.map(|id| (id, watchers.absent_since.get(&id).copied().unwrap_or(now))).collect();
        let expired =
            watchers.absent_since.iter().filter(|(_, since)| now - **since >= watchers.expiry_ticks);
        expired.filter_map(|(id, _)| outbox.removal(*id)).take(CHANGES_MAX).collect()
    }
}

const WATCHES_MAX: usize = 1 << 16;
/// Maximum number of evictions, and of removals, per sweep.
const CHANGES_MAX: usize = 1 << 14;
