//! Decides for every reconnect request where the client continues.

use crate::ids::client::ClientId;
use crate::ids::number::{Epoch, Seq, SubscriptionId};
use crate::outbox::Outbox;
use crate::outbox::subscription::Subscription;

/// Identifies the newest event that a client has processed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Position {
    /// Epoch of the newest processed event; 0 if there is none.
    pub epoch: Epoch,
    /// Position of the newest processed event in the subscription; 0 if there is none.
    pub seq: Seq,
}

impl Position {
    /// The position of a client that has not processed any event.
    pub const START: Self = Self { epoch: Epoch::new(0), seq: Seq::new(0) };

    /// Whether the next event may be of `epoch`. Any epoch may come first.
    pub(crate) fn may_precede(self, epoch: Epoch) -> bool {
        self.seq == Seq::default() || self.epoch <= epoch
    }
}

/// The request of a client that connects, for the first time or again, and asks for its events.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reconnect {
    /// The client's subscription.
    pub subscription: SubscriptionId,
    /// The client that connects.
    pub client: ClientId,
    /// The newest event that the client has processed, acknowledged or not.
    pub position: Position,
}

/// The response to a [`Reconnect`] request. This enum is exhaustive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// All events after the client's position are available. Events that the client has processed are sent again only
    /// if their acknowledgement is lost on the new connection, too.
    Ok {
        /// Position of the first event that will be sent.
        next: Seq,
    },
    /// Some events after the client's position were removed, so the client cannot continue from that
    /// position.
    Stale {
        /// Position of the first delivery.
        next: Seq,
        /// The kind of the first delivery.
        restart: Restart,
    },
    /// The client processed an event that this log never emitted: one beyond the end of the log, or a
    /// different event at the same position. The client must undo the effects of that event before it
    /// continues.
    Invalid {
        /// Position of the first delivery.
        next: Seq,
        /// The kind of the first delivery.
        restart: Restart,
    },
    /// The client owns no subscription with the requested id. It must subscribe to the topic again.
    NotFound,
}

/// The first delivery to a client that cannot continue from its position. This enum is exhaustive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Restart {
    /// A snapshot. It includes all events up to its position.
    Snapshot,
    /// The very first event of the subscription. No event was removed.
    Beginning,
    /// The first event that is still available. The earlier events were removed, and no snapshot covers them
    /// yet. A process that knows their combined effect should propose it as a
    /// [`Change::Compact`](crate::Change::Compact). The client then gets the snapshot when it reconnects.
    /// Without a snapshot, the client must accept the loss.
    Wanted {
        /// Epoch of the last removed event.
        epoch: Epoch,
    },
}

impl Outbox {
    /// Decides from which position a client continues. Does not change the outbox. Only the leader's result
    /// is up to date, so servers call [`Relay::handle_reconnect`](crate::Relay::handle_reconnect).
    ///
    /// Let `r` be the client's position, `F` the [floor](Subscription::floor) of its subscription, `M` the
    /// newest emitted event and `E` the current epoch. The first row whose condition is true determines the
    /// response:
    ///
    /// | | condition | response | next event |
    /// |---|---|---|---|
    /// | 1 | no such subscription, or another client's | `NotFound` | |
    /// | 2 | `r.epoch > E` | `Invalid` | restart |
    /// | 3 | `r.seq < F` | `Stale` | restart |
    /// | 4 | `r.seq > M`, or `r.seq > 0` and the event there is of another epoch | `Invalid` | restart |
    /// | 5 | otherwise | `Ok` | `r.seq + 1` |
    ///
    /// "Restart" means the snapshot at `F` if there is one, and otherwise event `F + 1`. Row 4 compares with the newest
    /// emitted event, not with the newest acknowledged one, because acknowledgements may be lost.
    pub fn reconnect(&self, request: &Reconnect) -> Answer {
        let position = request.position;
        let Some(subscription) =
            self.subscription(request.subscription).filter(|found| *found.client() == request.client)
        else {
            return Answer::NotFound;
        };
        if position.epoch > self.leader_epoch().epoch {
            let (next, restart) = restart(subscription);
            return Answer::Invalid { next, restart };
        }
        if position.seq < subscription.floor() {
            let (next, restart) = restart(subscription);
            return Answer::Stale { next, restart };
        }
        // There is no epoch after the newest event.
        let is_same = position.seq == Seq::default()
            || subscription.epoch_at(position.seq).is_some_and(|epoch| epoch == position.epoch);
        if !is_same {
            let (next, restart) = restart(subscription);
            return Answer::Invalid { next, restart };
        }
        Answer::Ok { next: position.seq.next() }
    }
}

pub(super) fn restart(subscription: &Subscription) -> (Seq, Restart) {
    let floor = subscription.floor();
    if subscription.snapshot().is_some() {
        (floor, Restart::Snapshot)
    } else if floor == Seq::default() {
        (floor.next(), Restart::Beginning)
    } else {
        (floor.next(), Restart::Wanted { epoch: subscription.floor_epoch })
    }
}
