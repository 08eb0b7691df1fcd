//! Records of the log: all changes of an outbox.

use crate::ids::client::Token;
use crate::ids::fingerprint::Fingerprint;
use crate::ids::number::{NodeId, ProducerId, Seq, SubscriptionId, Term};
use crate::limits::Limits;

mod codec;

pub use codec::{DecodeError, EncodeError};
pub(crate) use codec::{
    decode_hex, put_limits, read_client, read_fingerprint, read_limits, read_stall, stall_number,
};

/// A change of the outbox, stored as one entry of the log. [`Outbox::apply`](crate::Outbox::apply) applies it.
///
/// A `Change` borrows its names and payloads from the caller that encodes it, or from the log entry that it was decoded
/// from. The variants are the record kinds of format version 1. [`Self::encode`] documents their bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change<'a> {
    /// Starts the next [`Epoch`](crate::Epoch). A new leader proposes it before any other change, through
    /// [`Relay::start_epoch`](crate::Relay::start_epoch). If this record is the very first entry of a log,
    /// the log counts as a log of version 0.1.0, and follows [its rules](crate::Outbox::upgrade_record).
    StartEpoch {
        /// The leader's term. It must be higher than the terms of all earlier epochs.
        term: Term,
        /// The leader's node id.
        node: NodeId,
    },
    /// Sets the limits of the outbox. Events that are already pending stay, even if they exceed the new limits.
    Configure(Limits),
    /// Subscribes a client to a topic.
    Subscribe {
        /// The client's name: 1 to 255 bytes.
        client: &'a [u8],
        /// The topic to subscribe to.
        fingerprint: Fingerprint,
        /// The secret that the client must present to unsubscribe or to move the subscription.
        token: Token,
        /// The policy that applies if a new event would exceed the maximum number of pending events or bytes
        /// in [`Limits`].
        stall: OverflowPolicy,
    },
    /// Ends a subscription and drops its pending events. An operator without the token gets this change from
    /// [`Outbox::removal`](crate::Outbox::removal).
    Unsubscribe {
        /// The subscription to end.
        subscription: SubscriptionId,
        /// The subscription's token.
        token: Token,
    },
    /// Emits an event. The event is one entry of the log, even if many subscriptions get it.
    Emit {
        /// The subscription that gets the event, or the topic whose subscriptions get it.
        target: Target,
        /// The producer and the number of the event, for deduplication. With `None`, an event that is
        /// proposed twice is emitted twice.
        origin: Option<Origin>,
        /// The payload of the event: any bytes.
        payload: &'a [u8],
    },
    /// Records that a client has processed all events of its subscription up to `through`.
    Acknowledge {
        /// The client's subscription.
        subscription: SubscriptionId,
        /// Position of the last event that the client has processed.
        through: Seq,
    },
    /// Moves a subscription, with its pending events, to another client.
    Rebind {
        /// The subscription to move.
        subscription: SubscriptionId,
        /// Name of the current owner.
        from: &'a [u8],
        /// The subscription's token.
        token: Token,
        /// Name of the new owner.
        to: &'a [u8],
        /// The new token of the subscription.
        next_token: Token,
    },
    /// Replaces all events of a subscription up to `through` with a snapshot of their combined effect.
    Compact {
        /// The subscription to compact.
        subscription: SubscriptionId,
        /// Position of the last event that the snapshot includes.
        through: Seq,
        /// The payload of the snapshot: any bytes.
        snapshot: &'a [u8],
    },
    /// Drops all events of a subscription up to `through`, without a snapshot. Use it for a client that has stalled.
    Evict {
        /// The subscription that loses events.
        subscription: SubscriptionId,
        /// Position of the last event to drop.
        through: Seq,
    },
    /// Forgets a producer and its event numbers. The producer may then number its events from 1 again. If an old event
    /// is proposed again, it is emitted again. [`Outbox::producers`](crate::Outbox::producers) lists the producers.
    Retire {
        /// The producer to forget.
        producer: ProducerId,
    },
}

/// The subscriptions that get an event. This enum is exhaustive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// One subscription.
    Subscription(SubscriptionId),
    /// All subscriptions to the topic with this fingerprint, in the order of their clients' names. If there are none,
    /// the outbox accepts the event and does not keep it.
    Topic(Fingerprint),
}

/// The idempotency key of an event: its producer and its number. If you propose an event twice with the same
/// origin, the event is emitted only once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Origin {
    /// The producer of the event.
    pub producer: ProducerId,
    /// The event's number, from 1. Each new event needs a higher number than all earlier events of this
    /// producer; numbers may be skipped. If an event was rejected, or if the response was lost, propose the
    /// event again under its old number.
    pub number: u64,
}

/// Decides what happens if a new event would exceed the maximum number of pending events or bytes in [`Limits`],
/// because a client acknowledges too slowly. This enum is exhaustive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OverflowPolicy {
    /// The event is rejected for all subscriptions, even those that are not full. Its producer must wait and propose it
    /// again. This is the default.
    #[default]
    Suspend,
    /// The oldest pending events are removed until the limit is met. The payload of the last removed event
    /// becomes the subscription's snapshot. Use this policy only if each event contains the full current
    /// value.
    Coalesce,
    /// All pending events of the subscription are dropped, including the new one. The response to the
    /// client's next reconnect is [`Answer::Stale`](crate::Answer::Stale).
    Evict,
}
