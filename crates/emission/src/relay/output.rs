//! The outputs of a relay.

use crate::ids::fingerprint::Fingerprint;
use crate::ids::number::{Epoch, Seq, SubscriptionId, Term};
use crate::relay::token::ResumeToken;
#[cfg(doc)]
use crate::{Answer, Change, Relay, RelayOptions};

/// The next action for the caller of [`Relay::poll`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Output<'a> {
    /// Send this delivery to the client, which connected through [`Relay::handle_reconnect`].
    Deliver(Delivery<'a>),
    /// Ask the client to reconnect: events that it never received were removed. The response to the client's
    /// request will be [`Answer::Stale`]. Until the client reconnects, the relay sends it nothing.
    ///
    /// After a [`Change::Rebind`] or a [`Change::Unsubscribe`], the connected client gets this output, too.
    /// The response to its request will be [`Answer::NotFound`].
    Overtaken {
        /// The client's subscription.
        subscription: SubscriptionId,
    },
    /// Events or a snapshot have been pending for [`RelayOptions::stall_ticks`], and the client has acknowledged none.
    /// Propose a [`Change::Evict`] if the subscription should not keep its events any longer. As long as nothing
    /// changes, the stall is reported again after each further `stall_ticks`.
    Stalled {
        /// The client's subscription.
        subscription: SubscriptionId,
        /// Position of the newest pending event.
        through: Seq,
    },
    /// Send this delivery and its token to the client, which connected through [`Relay::handle_resume`].
    DeliverWithToken {
        /// The event or snapshot.
        delivery: Delivery<'a>,
        /// The token that the client stores with the effects of the delivery.
        token: ResumeToken,
    },
}

/// One event or snapshot for one client. `subscription`, `seq` and `epoch` identify an event. If the event is sent
/// again, even by another leader, these three stay the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Delivery<'a> {
    /// The subscription that gets the event or snapshot.
    pub subscription: SubscriptionId,
    /// The topic of the subscription.
    pub fingerprint: Fingerprint,
    /// Term of the leader that sends this delivery. Clients ignore deliveries from a lower term than the highest they
    /// have seen.
    pub term: Term,
    /// Epoch in which the event was emitted. A snapshot carries the epoch of the last event that it includes.
    pub epoch: Epoch,
    /// Position of the event in the subscription. A snapshot carries the position of the last event that it
    /// includes.
    pub seq: Seq,
    /// Whether this delivery is an event, or a snapshot of all events up to `seq`.
    pub kind: DeliveryKind,
    /// Payload of the event or snapshot.
    pub payload: &'a [u8],
}

/// The kind of a [`Delivery`]. This enum is exhaustive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeliveryKind {
    /// The event at the position of the delivery.
    Event,
    /// A snapshot: the combined effect of all events up to the position of the delivery, including the event there.
    Snapshot,
}
