//! The state machine that a user writes.

use std::fmt;
use std::ops::Range;

use samestep_emission::{Fingerprint, Target};

use crate::records;

/// The state that each node has. A new cluster starts with [`Default::default`].
pub trait Machine: Default + 'static {
    /// The result of a command, which [`Replica::propose`](crate::Replica::propose) returns.
    type Reply: 'static;

    /// Applies a committed command. Each node applies the same commands in the same order, and again after a restart.
    ///
    /// The new state and the events must depend only on the old state and on `command`. So put the time and random
    /// numbers into the command, and iterate over no `HashMap`. Answer an invalid command with a reply: a panic stops
    /// each node, also after its restart.
    fn apply(&mut self, command: &[u8], events: &mut Events) -> Self::Reply;

    /// Returns the current state, in parts of at most 8 MiB, such as one for each key.
    ///
    /// The node continues to apply commands while it writes the parts, so the iterator owns its data. Clone values that
    /// share their memory, such as `Rc<[u8]>`, and encode each part only when the iterator reaches it.
    ///
    /// Equal states must give the same bytes, in any order. While the state is small, the node sometimes restores a
    /// snapshot and compares it, so that a mistake stops the first test with [`Error::Machine`](crate::Error::Machine).
    fn snapshot(&self) -> Box<dyn Iterator<Item = Vec<u8>>>;

    /// Adds one part of a snapshot. The node passes all parts in their order to a default machine. So that must be
    /// empty: an entry of the default would return after a command has removed it.
    ///
    /// # Errors
    ///
    /// An error stops the node with [`Error::Machine`](crate::Error::Machine).
    fn restore(&mut self, part: &[u8]) -> Result<(), Box<dyn std::error::Error + Send + Sync>>;
}

/// The events of one command. They commit with the command, all or none.
#[derive(Default)]
pub struct Events {
    /// For each event, its topic as a record, and then its payload.
    bytes: Vec<u8>,
    ranges: Vec<(Fingerprint, Range<usize>)>,
    /// The limit of an event with its topic, or 0 while the cluster has no watch.
    bytes_max: u64,
}

impl Events {
    /// Sends `payload` to each [`Watch`](crate::Watch) of `topic`. If topic and payload together exceed 4 MiB or
    /// [`Options::watch_bytes_max`](crate::Options::watch_bytes_max), the watches get
    /// [`WatchError::Lost`](crate::WatchError::Lost) instead.
    pub fn emit(&mut self, topic: impl AsRef<[u8]>, payload: impl AsRef<[u8]>) {
        let (topic, payload) = (topic.as_ref(), payload.as_ref());
        if self.bytes_max == 0 {
            return;
        }
        let start = self.bytes.len();
        // The watcher compares the topic, because two topics can have one fingerprint. An empty event is a lost one.
        if (records::HEADER_BYTES + topic.len() + payload.len()) as u64 <= self.bytes_max {
            records::push(&mut self.bytes, |out| out.extend_from_slice(topic));
            self.bytes.extend_from_slice(payload);
        }
        self.ranges.push((fingerprint(topic), start..self.bytes.len()));
    }

    pub(crate) fn reset(&mut self, bytes_max: u64) {
        self.bytes.clear();
        self.ranges.clear();
        self.bytes_max = bytes_max;
    }

    pub(crate) fn to_emit(&self) -> Vec<(Target, &[u8])> {
        self.ranges.iter().map(|(topic, range)| (Target::Topic(*topic), &self.bytes[range.clone()])).collect()
    }
}

impl fmt::Debug for Events {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Events").field("len", &self.ranges.len()).finish_non_exhaustive()
    }
}

pub(crate) fn fingerprint(topic: &[u8]) -> Fingerprint {
    Fingerprint::of_command(&[b"WATCH", topic])
}
