//! A delivered event.

use std::sync::Arc;

use bytes::Bytes;
use samestep_emission::backlog::Token;

/// An event of a [`Subscription`](crate::Subscription). Cloning it does not copy the payload.
#[derive(Clone, Debug)]
pub struct Event {
    /// The published bytes.
    pub payload: Bytes,
    /// The event's resume token. Store it atomically with the event's effects, and pass it to
    /// [`Topic::resume`](crate::Topic::resume).
    pub token: Token,
    /// Its address identifies the subscription that delivered the event.
    pub(crate) topic: Arc<str>,
}
