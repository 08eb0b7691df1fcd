//! The leader's side of the watches: it delivers their events, and removes those that are too slow or abandoned.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::rc::Rc;

use samestep_emission::{
    Answer, Change, ClientId, Connection, Leadership, Output, Relay, RelayOptions, ResumeToken, Seq,
    SubscriptionId, Term, Tick,
};
use samestep_provider_traits::StorageProvider;

use super::Core;
use crate::machine::Machine;
use crate::options::{EVENT_BYTES_MIN, Options};
use crate::queue::Queue;
use crate::records;

pub(super) struct Watchers {
    pub(super) relay: Relay,
    connected: BTreeMap<SubscriptionId, Watcher>,
    /// The tick since which each other watch is known to be disconnected.
    absent_since: BTreeMap<SubscriptionId, u64>,
    expiry_ticks: u64,
    swept_at: u64,
}

/// Dropping it ends its connection.
struct Watcher {
    connection: Connection,
    queue: Rc<Queue>,
}

impl Drop for Watcher {
    fn drop(&mut self) {
        self.queue.closed.cancel();
    }
}

impl Watchers {
    pub(super) fn new(term: Term, options: &Options, now: u64) -> Self {
        let ticks =
            |millis: u128| u64::try_from(millis / options.tick().as_millis()).unwrap_or(u64::MAX).max(1);
        // TCP loses no delivery. The relay resends only after it has lost an acknowledgement.
        let relay = RelayOptions::default().window_entries(8192).resend_ticks_min(ticks(2000));
        Self {
            relay: Relay::new(term, relay.resend_ticks_max(ticks(16_000)))
                .expect("the options must be in range"),
            connected: BTreeMap::new(),
            absent_since: BTreeMap::new(),
            expiry_ticks: ticks(options.watch_expiry.as_millis()),
            swept_at: now,
        }
    }
}

impl<M: Machine, S: StorageProvider> Core<M, S> {
    /// Answers a watcher, whose deliveries then go to `queue`. Returns `None` if this node's answer could be outdated.
    pub(crate) fn handle_watcher(
        &mut self,
        client: &ClientId,
        token: ResumeToken,
        queue: &Rc<Queue>,
    ) -> Option<(Answer, ResumeToken, Option<Connection>)> {
        let (watchers, now) = (self.watchers.as_mut()?, Tick::new(self.ticks));
        let (answer, token) =
            watchers.relay.handle_resume(&self.state.outbox, client, token, Leadership::Assumed, now).ok()?;
        let connection =
            watchers.relay.connection(token.subscription()).filter(|_| answer != Answer::NotFound);
        if let Some(connection) = connection {
            watchers.absent_since.remove(&token.subscription());
            watchers.connected.insert(token.subscription(), Watcher { connection, queue: Rc::clone(queue) });
        }
        Some((answer, token, connection))
    }

    pub(crate) fn handle_ack(&mut self, connection: Connection, through: Seq) {
        let Some(watchers) = &mut self.watchers else { return };
        if let Ok(Some(change)) =
            watchers.relay.handle_ack(&self.state.outbox, connection.subscription(), through)
        {
            let _repeated_after_a_resend = self.propose_change(&change);
        }
    }

    pub(crate) fn handle_watcher_left(&mut self, connection: Connection) {
        let Some(watchers) = &mut self.watchers else { return };
        watchers.relay.handle_close(connection);
        if watchers.connected.get(&connection.subscription()).is_some_and(|own| own.connection == connection)
        {
            watchers.connected.remove(&connection.subscription());
        }
    }

    /// Moves the events that are due to the queues of their watchers.
    pub(crate) fn deliver(&mut self) {
        let (Some(watchers), now) = (&mut self.watchers, Tick::new(self.ticks)) else { return };
        while let Some(output) = watchers.relay.poll(&mut self.state.outbox, now) {
            match output {
                Output::DeliverWithToken { delivery, token } => {
                    let Some(watcher) = watchers.connected.get(&delivery.subscription) else { continue };
                    let is_queued = watcher.queue.push(|out| {
                        records::push(out, |out| out.extend(token.to_bytes()));
                        delivery.encode(out);
                    });
                    if !is_queued {
                        watchers.relay.handle_send_failure(watcher.connection, delivery.seq, now);
                    }
                }
                // The watcher connects again, and the answer names its loss.
                Output::Overtaken { subscription } => drop(watchers.connected.remove(&subscription)),
                _ => {}
            }
        }
    }

    /// Call it at each tick. It visits all watches only if they exceed their limit, and eight times per expiry.
    pub(crate) fn sweep_watches(&mut self) {
        for change in self.evictions().into_iter().chain(self.expiries()) {
            let _repeated_by_a_later_sweep = self.propose_change(&change);
        }
    }

    /// Drops the largest backlogs, until the others fit into the limit of all watches.
    fn evictions(&self) -> Vec<Change<'static>> {
        let (outbox, bytes_max) = (&self.state.outbox, 2 * self.options.watch_bytes_max);
        // Shared payloads count once, and each further reference to them counts 64 bytes.
        let used = outbox.pending_bytes().max(outbox.pending_entries() * EVENT_BYTES_MIN / 4);
        if used <= bytes_max || !self.serves() {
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
        let Some(watchers) = self.watchers.as_mut().filter(is_due) else { return Vec::new() };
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

/// Maximum number of evictions, and of removals, per sweep.
const CHANGES_MAX: usize = 1 << 14;
