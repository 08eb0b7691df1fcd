//! The oracle: the one sequence of events that all nodes must deliver.
//!
//! A producer repeats each number until it is confirmed, and only then sends the next. So a lost event shows as a gap
//! in its producer's numbers, or as a consumer that never ends.

pub(super) const PRODUCERS: usize = 2;

#[derive(Default)]
pub(super) struct Ledger {
    /// Number of restores of the whole outbox.
    pub(super) epoch: u64,
    /// The highest confirmed number of each producer.
    pub(super) confirmed: [u64; PRODUCERS],
    /// The events that any node has delivered.
    events: Vec<Event>,
    /// The number of events that each restore had to keep.
    kept: Vec<usize>,
    /// While a backup is made, consumers acknowledge only this many events. They read the others again after a restore.
    pub(super) acknowledged_max: Option<usize>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Event {
    pub(super) producer: usize,
    pub(super) number: u64,
    pub(super) token: String,
}

/// The state that a backup must have, if it begins now.
#[derive(Clone, Copy)]
pub(super) struct Mark {
    confirmed: [u64; PRODUCERS],
    delivered: usize,
}

impl Ledger {
    /// Checks an event that a consumer has received after `position` others.
    pub(super) fn deliver(&mut self, position: usize, seq: usize, event: Event) -> Result<(), String> {
        if seq != position + 1 {
            return Err(format!("event {seq} follows event {position}"));
        }
        match self.events.get(position) {
            Some(known) if *known == event => Ok(()),
            Some(known) => Err(format!("nodes deliver different events as {seq}: {known:?} and {event:?}")),
            None => {
                let expected =
                    self.events.iter().filter(|known| known.producer == event.producer).count() + 1;
                if event.number != expected as u64 {
                    return Err(format!("an event is lost or repeated: {event:?} is not number {expected}"));
                }
                self.events.push(event);
                Ok(())
            }
        }
    }

    /// The token after `position` events.
    pub(super) fn token(&self, position: usize) -> String {
        position.checked_sub(1).map(|last| self.events[last].token.clone()).unwrap_or_default()
    }

    pub(super) fn confirmed_count(&self) -> usize {
        self.confirmed.iter().sum::<u64>().try_into().unwrap()
    }

    pub(super) fn begin_backup(&mut self) -> Mark {
        self.acknowledged_max = Some(self.events.len());
        Mark { confirmed: self.confirmed, delivered: self.events.len() }
    }

    pub(super) fn end_backup(&mut self) {
        self.acknowledged_max = None;
    }

    /// Forgets all that a restore may lose. Producers repeat only the numbers after `mark`. No server may be running.
    pub(super) fn restore(&mut self, mark: Mark) {
        self.epoch += 1;
        self.confirmed = mark.confirmed;
        self.events.truncate(mark.delivered);
        self.kept.push(mark.delivered);
    }

    /// The part of a consumer's `position` in `epoch` that the later restores have kept.
    pub(super) fn rewind(&self, epoch: u64, position: usize) -> usize {
        self.kept[usize::try_from(epoch).unwrap()..].iter().copied().fold(position, usize::min)
    }
}
