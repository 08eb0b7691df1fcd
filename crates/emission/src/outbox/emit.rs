//! Emitting: an event goes to all its subscriptions or to none.

use super::producer::Producer;
use super::producer_v1::ProducerV1;
use super::shared::Commit;
use super::{Applied, Outbox, Payload};
use crate::change::{Origin, OverflowPolicy, Target};
use crate::ids::client::ClientId;
use crate::ids::fingerprint::Fingerprint;
use crate::ids::number::{Epoch, Seq, SubscriptionId};
use crate::limits::Limits;
use crate::outbox::error::{Full, Rejected};
use crate::outbox::subscription::{Subscription, Waiting, len_of};
use crate::window::{NumberStatus, Window};

impl Outbox {
    pub(super) fn emit(
        &mut self,
        commit: Commit,
        target: Target,
        origin: Option<Origin>,
        payload: &[u8],
    ) -> Result<Applied, Rejected> {
        let answer = self.try_emit(commit, target, origin, payload);
        let Some(Origin { producer, number }) = origin else { return answer };
        match answer {
            Ok(Applied::Duplicate) => {}
            Ok(_) => {
                let new = if self.is_upgraded() {
                    Producer::V2(Window::default())
                } else {
                    Producer::V1(ProducerV1::default())
                };
                self.producers.entry(producer).or_insert(new).handle_emitted(number, commit.index);
            }
            Err(_) => {
                if let Some(Producer::V1(producer)) = self.producers.get_mut(&producer) {
                    producer.handle_rejected(number);
                }
            }
        }
        answer
    }

    fn try_emit(
        &mut self,
        commit: Commit,
        target: Target,
        origin: Option<Origin>,
        payload: &[u8],
    ) -> Result<Applied, Rejected> {
        if self.leader_epoch.epoch == Epoch::default() {
            return Err(Rejected::NoEpoch);
        }
        if !self.is_upgraded() {
            self.check_len(payload)?;
        }
        // A retry adds nothing, so no limit applies to it.
        if let Some(origin) = origin
            && self.is_duplicate(origin)?
        {
            return Ok(Applied::Duplicate);
        }
        self.check_len(payload)?;
        Ok(match target {
            Target::Subscription(subscription) => {
                let pressure = self.check_limits(target, &[subscription], payload.len() as u64)?;
                let event = self.accept(commit, [0, subscription.get()], origin, payload);
                Applied::Emitted { subscription, seq: self.push(subscription, event, pressure) }
            }
            Target::Topic(fingerprint) => {
                let ids = self.subscribers(fingerprint);
                let pressure = self.check_limits(target, &ids, payload.len() as u64)?;
                let event = self.accept(commit, [1, fingerprint.get()], origin, payload);
                if self.is_upgraded() {
                    self.shared.insert(commit, payload.len() as u64, ids.len() as u64);
                }
                for &id in &ids {
                    self.push(id, event.clone(), pressure);
                }
                let subscriptions =
                    u32::try_from(ids.len()).expect("the number of subscriptions must fit into a u32");
                Applied::Published { subscriptions }
            }
        })
    }

    fn is_duplicate(&self, Origin { producer, number }: Origin) -> Result<bool, Rejected> {
        assert!(number > 0, "an origin has number 0: a producer must number its events from 1");
        let Some(known) = self.producers.get(&producer) else {
            let is_full = self.producers.len() as u64 >= u64::from(self.limits.producers_max);
            return if is_full { Err(Rejected::Full(Full::Producers)) } else { Ok(false) };
        };
        match known.status(number) {
            NumberStatus::NotEmitted => Ok(false),
            NumberStatus::Emitted => Ok(true),
            NumberStatus::Forgotten => Err(Rejected::Forgotten { producer, number }),
            NumberStatus::PossiblyLost => Err(Rejected::NeedsUpgrade { producer, number }),
        }
    }

    pub(super) fn subscribers(&self, fingerprint: Fingerprint) -> Vec<SubscriptionId> {
        let from_topic = self.names.range((fingerprint, ClientId::before_all())..);
        from_topic.take_while(|((of, _), _)| *of == fingerprint).map(|(_, &id)| id).collect()
    }

    /// Adds an event to the history, and returns it as subscriptions store it.
    #[inline]
    fn accept(
        &mut self,
        commit: Commit,
        [kind, target]: [u64; 2],
        origin: Option<Origin>,
        payload: &[u8],
    ) -> Waiting {
        if self.is_upgraded() {
            let (producer, number) = origin.map_or((0, 0), |origin| (origin.producer.get(), origin.number));
            self.history = self.history.then([commit.index.get(), kind, target, producer, number], payload);
        }
        Waiting {
            commit,
            epoch: self.leader_epoch.epoch,
            history: self.history,
            payload: Payload::from(payload),
        }
    }

    /// Checks whether an event of `bytes` fits into all of `ids`, and whether the total limits are reached. Changes
    /// no state. `ids` are those of `target`.
    fn check_limits(
        &mut self,
        target: Target,
        ids: &[SubscriptionId],
        bytes: u64,
    ) -> Result<Pressure, Rejected> {
        let limits = &self.limits;
        for &subscription in ids {
            let state = self.at(subscription)?;
            if state.stall != OverflowPolicy::Suspend {
                continue;
            }
            match exceeded(state, limits, bytes) {
                None => {}
                Some(Bound::Entries) => return Err(Full::SubscriptionEntries { subscription }.into()),
                Some(Bound::Bytes) => return Err(Full::SubscriptionBytes { subscription }.into()),
            }
        }
        let count = ids.len() as u64;
        let copies = if self.is_upgraded() { 1 } else { count };
        let total = self.pending_bytes().saturating_add(bytes.saturating_mul(copies));
        if self.check_totals(self.entries + count, total).is_ok() || (count == 0 && self.is_upgraded()) {
            return Ok(Pressure::None);
        }
        // The totals after all `Coalesce` and `Evict` subscriptions among `ids` have dropped events.
        let (mut entries, mut holders, mut yielding) = (self.entries, 0_u64, Vec::new());
        for &subscription in ids {
            let state = self.at(subscription)?;
            if yields(state, self.is_upgraded()) {
                entries -= state.pending_entries();
                holders += u64::from(state.stall == OverflowPolicy::Coalesce);
                yielding.push(state);
            } else {
                (entries, holders) = (entries + 1, holders + 1);
            }
        }
        let added = bytes.saturating_mul(holders.min(copies));
        let after = |freed: u64| self.pending_bytes().saturating_sub(freed).saturating_add(added);
        // Shared payloads may stay, so the sum is an upper bound. The exact amount takes a scan of the backlogs.
        self.check_totals(entries, after(yielding.iter().map(|state| state.bytes).sum()))?;
        if self.shared.saved_bytes() > 0 && after(0) > limits.bytes_max {
            let topic = if let Target::Topic(topic) = target { Some(topic) } else { None };
            let known = topic.and_then(|topic| self.freeable.get(&topic).copied());
            let freed =
                known.unwrap_or_else(|| self.freed_bytes(yielding.iter().flat_map(|state| state.payloads())));
            let checked = self.check_totals(entries, after(freed));
            self.freeable.extend(topic.zip(Some(freed)));
            checked?;
        }
        Ok(Pressure::Global)
    }

    pub(super) fn check_totals(&self, entries: u64, bytes: u64) -> Result<(), Full> {
        if entries > self.limits.entries_max {
            Err(Full::Entries)
        } else if bytes > self.limits.bytes_max {
            Err(Full::Bytes)
        } else {
            Ok(())
        }
    }

    /// Appends `event` and returns its position. [`Self::check_limits`] must have found capacity for it.
    #[inline]
    fn push(&mut self, id: SubscriptionId, event: Waiting, pressure: Pressure) -> Seq {
        let (limits, is_upgraded) = (self.limits, self.is_upgraded());
        let bytes = len_of(&event.payload);
        self.change(id, |subscription, shared| {
            let is_full = exceeded(subscription, &limits, bytes).is_some()
                || (pressure == Pressure::Global && yields(subscription, is_upgraded));
            subscription.push(event);
            let seq = subscription.emitted();
            match subscription.stall {
                OverflowPolicy::Suspend => {}
                OverflowPolicy::Coalesce => {
                    let is_over = |state: &Subscription| {
                        pressure == Pressure::Global
                            || state.pending_entries() > limits.subscription_entries_max
                            || state.bytes > limits.subscription_bytes_max
                    };
                    while subscription.pending_entries() > 0 && is_over(subscription) {
                        subscription.fold_front(is_upgraded, shared);
                    }
                }
                OverflowPolicy::Evict => {
                    if is_full {
                        subscription.drop_through(seq, shared);
                    }
                }
            }
            seq
        })
    }
}

/// Whether the subscription gives up its backlog when a total limit is reached. A client without a backlog has not
/// caused the shortage, so it is not evicted.
fn yields(state: &Subscription, is_upgraded: bool) -> bool {
    match state.stall {
        OverflowPolicy::Suspend => false,
        OverflowPolicy::Coalesce => true,
        OverflowPolicy::Evict => state.has_backlog() || !is_upgraded,
    }
}

/// The limit of the subscription that an event of `bytes` would exceed.
fn exceeded(state: &Subscription, limits: &Limits, bytes: u64) -> Option<Bound> {
    if state.pending_entries() >= limits.subscription_entries_max {
        Some(Bound::Entries)
    } else if state.bytes.saturating_add(bytes) > limits.subscription_bytes_max {
        Some(Bound::Bytes)
    } else {
        None
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bound {
    Entries,
    Bytes,
}

/// Whether a limit of the whole outbox is reached. If so, `Coalesce` and `Evict` subscriptions drop events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Pressure {
    None,
    Global,
}

impl From<Full> for Rejected {
    fn from(full: Full) -> Self {
        Self::Full(full)
    }
}
