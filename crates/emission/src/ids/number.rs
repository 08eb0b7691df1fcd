//! A type for each kind of number, so that they cannot be confused.

use std::fmt;

/// Declares a number with its own type: `new`, `get`, `Display`, `Default` (0).
macro_rules! number {
    ($(#[$doc:meta])* pub struct $name:ident;) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(u64);

        impl $name {
            /// Wraps `number`.
            pub const fn new(number: u64) -> Self {
                Self(number)
            }

            /// The number.
            pub const fn get(self) -> u64 {
                self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

number! {
    /// Identifies a subscription. The outbox assigns these numbers from 1, in the order of the log, and never reuses
    /// one. So the number of a removed subscription never names a later one.
    pub struct SubscriptionId;
}

number! {
    /// Position of an event in its subscription: 1, 2, 3 and so on. 0 means "before the first".
    pub struct Seq;
}

number! {
    /// Number of a leadership period, in which one leader writes the log: 1, 2, 3 and so on. 0 means "before
    /// the first".
    ///
    /// An epoch starts when the leader's [`Change::StartEpoch`](crate::Change::StartEpoch) is applied. So all replicas
    /// count the same epochs.
    pub struct Epoch;
}

number! {
    /// The term in which a leader was elected, as your consensus protocol counts terms. Terms never decrease.
    pub struct Term;
}

number! {
    /// Identifies a node of the cluster. The outbox stores this number, but does not interpret it.
    pub struct NodeId;
}

number! {
    /// Identifies a producer of events. The producer numbers its events, so an event that is proposed twice is emitted
    /// once.
    pub struct ProducerId;
}

number! {
    /// A point in time, counted in ticks. You choose the origin and the length of a tick. The ticks that you
    /// pass to a [`Relay`](crate::Relay) must never decrease.
    pub struct Tick;
}

impl Seq {
    /// The position after this one.
    ///
    /// # Panics
    ///
    /// At `u64::MAX`. No log gets there, and a restored outbox leaves space for 2^62 events.
    pub(crate) const fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

impl Tick {
    /// The point `ticks` later. `None` if the number is too large for a tick: such a point is never reached.
    pub(crate) fn plus(self, ticks: u64) -> Option<Self> {
        self.0.checked_add(ticks).map(Self)
    }

    /// Ticks from `earlier` to this point; 0 if `earlier` is later.
    pub(crate) const fn since(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0)
    }
}
