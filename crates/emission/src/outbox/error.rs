//! Errors of changes that an outbox does not apply.

use samestep_replay_traits::Index;

use crate::change::DecodeError;
use crate::ids::number::{ProducerId, Seq, SubscriptionId, Term};
use crate::limits::LimitsError;

/// The reason why the outbox rejected a record of the log. The record had no effect. Every replica rejects the same
/// records, and continues with the next one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Rejected {
    /// The bytes of the log entry are not a valid record.
    #[error("the log entry was rejected: its bytes are not an outbox record, or are corrupt")]
    Undecodable(#[from] DecodeError),
    /// No subscription with this id exists, or the subscription was removed. The client must subscribe to the
    /// topic again.
    #[error("subscription {subscription} does not exist or was removed: subscribe again")]
    UnknownSubscription {
        /// The subscription in the record.
        subscription: SubscriptionId,
    },
    /// The subscription belongs to another client, or the token is wrong.
    #[error(
        "subscription {subscription} belongs to another client, or the token is wrong: use its current \
         client and token"
    )]
    NotOwner {
        /// The subscription in the record.
        subscription: SubscriptionId,
    },
    /// The client is already subscribed to this topic. In that case, the outbox rejects a
    /// [`Change::Subscribe`] with a different token, and a [`Change::Rebind`] to this client.
    ///
    /// [`Change::Subscribe`]: crate::Change::Subscribe
    /// [`Change::Rebind`]: crate::Change::Rebind
    #[error("the client already has subscription {by} to this topic: use that one, with its token")]
    NameTaken {
        /// The existing subscription.
        by: SubscriptionId,
    },
    /// A limit is reached. Free capacity as described at [`Full`], then propose the change again.
    #[error("{0}")]
    Full(Full),
    /// The event came before the first epoch. The leader must first propose a
    /// [`Change::StartEpoch`](crate::Change::StartEpoch).
    #[error("the outbox has no epoch yet: the leader must first propose the entries of `Relay::start_epoch`")]
    NoEpoch,
    /// An epoch cannot start, because its term is not higher than that of the current epoch. Either a later
    /// leader started an epoch, or this record was proposed twice.
    #[error(
        "cannot start an epoch with term {term}: the current epoch has term {current}, and the next one \
         needs a higher term"
    )]
    OldTerm {
        /// The term of the record.
        term: Term,
        /// The term of the current epoch.
        current: Term,
    },
    /// An acknowledgement, compaction or eviction names an event that was never emitted.
    #[error(
        "subscription {subscription} has no event {through}: its newest event is {emitted} (0 means none)"
    )]
    NotEmitted {
        /// The subscription in the record.
        subscription: SubscriptionId,
        /// The position in the record.
        through: Seq,
        /// Position of the newest event in the subscription; 0 if there is none.
        emitted: Seq,
    },
    /// A compaction is too old: the subscription already dropped later events.
    #[error(
        "the snapshot at event {through} is too old for subscription {subscription}: take a snapshot at \
         event {floor} or later"
    )]
    BelowFloor {
        /// The subscription in the record.
        subscription: SubscriptionId,
        /// The position in the record.
        through: Seq,
        /// The lowest position at which a snapshot is accepted.
        floor: Seq,
    },
    /// A payload or snapshot exceeds [`Limits::payload_bytes_max`](crate::Limits::payload_bytes_max).
    #[error(
        "the payload or snapshot has {bytes} bytes, more than payload_bytes_max ({bytes_max}): shorten it, \
         or raise that limit"
    )]
    TooLong {
        /// Length of the payload or snapshot, in bytes.
        bytes: u64,
        /// Maximum length of a payload or snapshot, in bytes.
        bytes_max: u64,
    },
    /// The number is below the producer's [window](crate::Outbox::not_emitted), so the outbox no longer knows
    /// whether the event was emitted. If you propose the event with a new number, it is emitted, possibly for
    /// the second time.
    #[error(
        "event {number} of producer {producer} is below the remembered window, so it may or may not have been \
         emitted: if it was not, give it a new number"
    )]
    Forgotten {
        /// The producer of the event.
        producer: ProducerId,
        /// The event's number.
        number: u64,
    },
    /// One of the proposed limits is out of its range.
    #[error("the outbox keeps its previous limits: one of the proposed limits is out of range")]
    Limits(#[from] LimitsError),
    /// Like [`Self::Forgotten`], in a log without the [upgrade record](crate::Outbox::upgrade_record), whose
    /// window tracks only 64 gaps. Upgrade the log, so that later events get the larger window.
    ///
    /// Old snapshots do not record whether a gap was dropped. So a replica that started from such a snapshot
    /// also returns this error for some events that were emitted, while other replicas return
    /// [`Applied::Duplicate`](crate::Applied::Duplicate). The numbers of these events are more than 128 below
    /// the producer's highest number. Neither result changes the state.
    #[error(
        "event {number} of producer {producer} may never have been emitted: without the upgrade, the log \
         remembers only 64 gaps; propose `Outbox::upgrade_record()`, and give a lost event a new number"
    )]
    NeedsUpgrade {
        /// The producer of the event.
        producer: ProducerId,
        /// The event's number.
        number: u64,
    },
}

/// The limit that a change would exceed. This enum is exhaustive.
///
/// Acknowledgements free capacity for pending events and bytes, and so does a [`Change::Evict`].
///
/// [`Change::Evict`]: crate::Change::Evict
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Full {
    /// The outbox reached [`Limits::subscriptions_max`](crate::Limits::subscriptions_max). Remove a
    /// subscription.
    #[error(
        "the outbox has reached its limit of subscriptions (subscriptions_max): end one, or raise the limit"
    )]
    Subscriptions,
    /// The outbox reached [`Limits::producers_max`](crate::Limits::producers_max). Retire a producer.
    #[error("the outbox has reached its limit of producers (producers_max): retire one, or raise the limit")]
    Producers,
    /// The event would exceed [`Limits::subscription_entries_max`](crate::Limits::subscription_entries_max).
    #[error(
        "subscription {subscription} has reached its limit of pending events (subscription_entries_max): \
         wait for acknowledgements"
    )]
    SubscriptionEntries {
        /// The first subscription without capacity for the event.
        subscription: SubscriptionId,
    },
    /// The event or snapshot would exceed [`Limits::subscription_bytes_max`](crate::Limits::subscription_bytes_max).
    #[error(
        "subscription {subscription} has reached its limit of pending bytes (subscription_bytes_max): wait \
         for acknowledgements"
    )]
    SubscriptionBytes {
        /// The first subscription without capacity for the event or snapshot.
        subscription: SubscriptionId,
    },
    /// The event would exceed [`Limits::entries_max`](crate::Limits::entries_max).
    #[error("the outbox has reached its limit of pending events (entries_max): wait for acknowledgements")]
    Entries,
    /// The event or snapshot would exceed [`Limits::bytes_max`](crate::Limits::bytes_max).
    #[error("the outbox has reached its limit of pending bytes (bytes_max): wait for acknowledgements")]
    Bytes,
}

/// The outbox did not apply an entry of the log. Its state did not change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ApplyError {
    /// This entry or a later one was applied before. Continue with the entry after `applied`. To apply old entries
    /// again, first restore an older snapshot.
    #[error("log entry {index} was applied already: continue with the entry after {applied}")]
    Applied {
        /// Index of the entry that was to be applied.
        index: Index,
        /// Index of the newest applied entry.
        applied: Index,
    },
    /// The entry's version or kind is unknown. Replicas with a newer binary may apply the entry, so this
    /// replica must stop. It returns the same error for all later entries.
    ///
    /// If the entry is known not to be an outbox record, every replica may [skip](crate::Outbox::skip) it.
    #[error(
        "log entry {index} needs a newer version of samestep-emission: this replica has stopped; upgrade its \
         binary"
    )]
    Unsupported {
        /// Index of the entry at which the outbox stopped.
        index: Index,
        /// The version or kind that is unknown.
        source: DecodeError,
    },
}

/// The error of [`Outbox::try_apply`](crate::Outbox::try_apply).
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TryApplyError {
    /// The outbox rejects the change, as every replica does. The entry counts as applied.
    #[error("the outbox rejected the change: it had no effect, but its log entry counts as applied")]
    Rejected(#[from] Rejected),
    /// The outbox did not change, because it cannot apply this entry now.
    #[error("the log entry was not applied: the outbox stays as it was")]
    NotApplied(#[from] ApplyError),
}
