//! Several events of one log entry.

use std::collections::BTreeMap;

use samestep_replay_traits::Index;

use super::Outbox;
use super::shared::Commit;
use crate::change::{OverflowPolicy, Target};
use crate::ids::number::Epoch;
use crate::outbox::error::{ApplyError, Full, Rejected};

impl Outbox {
    /// Emits all `events` of log entry `index` atomically, in order. Use this method if the entry is a
    /// command of your own state machine, which computes the events on each replica.
    ///
    /// Each event is applied like a [`Change::Emit`](crate::Change::Emit) without an origin. However, all
    /// events together must fit within the total limits, even where a subscription's overflow policy would
    /// drop pending events to make room for a single event.
    ///
    /// # Errors
    ///
    /// See [`Self::apply`].
    ///
    /// # Panics
    ///
    /// If the log follows the rules of version 0.1.0: see [`Self::is_upgraded`].
    pub fn emit_all(
        &mut self,
        index: Index,
        events: &[(Target, &[u8])],
    ) -> Result<Result<(), Rejected>, ApplyError> {
        assert!(self.is_upgraded(), "`Outbox::emit_all` needs a log that has `Outbox::upgrade_record()`");
        self.skip(index)?;
        Ok(self.check_all(events).map(|()| {
            for (ordinal, &(target, payload)) in (0..).zip(events) {
                self.emit(Commit { index, ordinal }, target, None, payload).expect("all events must fit");
            }
        }))
    }

    fn check_all(&self, events: &[(Target, &[u8])]) -> Result<(), Rejected> {
        if self.leader_epoch.epoch == Epoch::default() {
            return Err(Rejected::NoEpoch);
        }
        let (mut entries, mut bytes) = (self.entries, self.pending_bytes());
        let mut suspending = BTreeMap::new();
        for &(target, payload) in events {
            self.check_len(payload)?;
            let ids = match target {
                Target::Subscription(id) => vec![id],
                Target::Topic(fingerprint) => self.subscribers(fingerprint),
            };
            for &subscription in &ids {
                let state = self.at(subscription)?;
                if state.stall != OverflowPolicy::Suspend {
                    continue;
                }
                let used = suspending.entry(subscription).or_insert((state.pending_entries(), state.bytes));
                *used = (used.0 + 1, used.1 + payload.len() as u64);
                if used.0 > self.limits.subscription_entries_max {
                    return Err(Full::SubscriptionEntries { subscription }.into());
                }
                if used.1 > self.limits.subscription_bytes_max {
                    return Err(Full::SubscriptionBytes { subscription }.into());
                }
            }
            if !ids.is_empty() {
                entries += ids.len() as u64;
                bytes += payload.len() as u64;
                self.check_totals(entries, bytes)?;
            }
        }
        Ok(())
    }
}
