//! The state machine that a user writes.

use std::fmt;
use std::ops::Range;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use samestep_emission::{Fingerprint, Target};

use crate::records;

/// The state that each node has. A new cluster starts with [`Default::default`].
pub trait Machine: Default + 'static {
    /// The result of a command, which [`Replica::propose`](crate::Replica::propose) returns.
    type Reply: 'static;

    /// The version of this code. Raise it whenever `apply` or the bytes of `snapshot` change, and let `apply` use the
    /// new behaviour only if [`Events::version`] has reached it. Once all members have run a version, a node with a
    /// lower one stops with [`Error::Outdated`](crate::Error::Outdated).
    const VERSION: u32 = 0;

    /// Applies a committed command. Each node applies the same commands in the same order, and again after a restart.
    ///
    /// The new state and the events must depend only on the old state, on `command`, and on the time and version in
    /// `events`. So put random numbers into the command, and iterate over no `HashMap`. Answer an invalid command with a
    /// reply: a panic stops each node, also after its restart.
    fn apply(&mut self, command: &[u8], events: &mut Events) -> Self::Reply;

    /// Returns the current state, in parts of any length, such as one for each key.
    ///
    /// This call blocks the node, so it must return quickly. The node continues to apply commands while it reads the
    /// parts, so the iterator owns its data. Keep a large state in a map that is copied on write, such as
    /// `imbl::OrdMap`, clone that, and encode each part only when the iterator reaches it.
    ///
    /// Equal states must give the same bytes, in any order. The nodes compare digests of these bytes, and stop with
    /// [`Error::Diverged`](crate::Error::Diverged) if they differ. While the state is small, a node also restores a
    /// snapshot and compares it, so that a mistake stops the first test with [`Error::Machine`](crate::Error::Machine).
    fn snapshot(&self) -> Box<dyn Iterator<Item = Vec<u8>>>;

    /// Adds one part of a snapshot. The node passes all parts in their order to a default machine. So that must be
    /// empty: an entry of the default would return after a command has removed it.
    ///
    /// # Errors
    ///
    /// An error stops the node with [`Error::Machine`](crate::Error::Machine).
    fn restore(&mut self, part: &[u8]) -> Result<(), Box<dyn std::error::Error + Send + Sync>>;

    /// The earliest time at which [`Self::expire`] has work, such as the end of a lease. Default: none. It must depend
    /// only on the state. The node calls it up to once per millisecond, so keep the deadlines in order.
    fn deadline(&self) -> Option<SystemTime> {
        None
    }

    /// Handles some or all of the work that is due at [`Events::time`]. Each node calls it at the same point of the log,
    /// and again while [`Self::deadline`] is not after that time, before any command sees the time. So a large backlog
    /// can take many short calls, up to a million. It must be deterministic, like [`Self::apply`].
    ///
    /// While the cluster has a leader, the call comes within a tenth of the election timeout, and the time of a commit.
    fn expire(&mut self, events: &mut Events) {
        let _ = events;
    }
}

/// The time and the version that a command sees, and the events that it emits. They commit with it, all or none.
#[derive(Default)]
pub struct Events {
    /// For each event, its topic as a record, and then its payload.
    bytes: Vec<u8>,
    /// The number of each event within its entry, from 1, and its bytes.
    ranges: Vec<(u64, Range<usize>)>,
    /// The number of `ranges` that the followers have got.
    published: usize,
    /// The number of events of this entry, kept or not.
    pub(crate) count: u64,
    /// Whether a watch or a follower exists.
    pub(crate) are_kept: bool,
    time_ms: u64,
    version: u32,
}

impl Events {
    /// Sends `payload` to each [`Watch`](crate::Watch) of `topic`, and to each [`Follower`](crate::Follower) of one of
    /// its prefixes. If topic and payload together exceed 4 MiB or
    /// [`Options::watch_bytes_max`](crate::Options::watch_bytes_max), the watches get
    /// [`WatchError::Lost`](crate::WatchError::Lost) instead.
    pub fn emit(&mut self, topic: impl AsRef<[u8]>, payload: impl AsRef<[u8]>) {
        self.count += 1;
        if self.are_kept {
            let start = self.bytes.len();
            records::push(&mut self.bytes, |out| out.extend_from_slice(topic.as_ref()));
            self.bytes.extend_from_slice(payload.as_ref());
            self.ranges.push((self.count, start..self.bytes.len()));
        }
    }

    /// The leader's wall clock when it took the command, in whole milliseconds. It is equal on all nodes, and never
    /// decreases. If a leader's clock is behind that of an earlier one, the time continues from the earlier one's.
    pub fn time(&self) -> SystemTime {
        UNIX_EPOCH + Duration::from_millis(self.time_ms)
    }

    /// The lowest [`Machine::VERSION`] of all members, at this point of the log. It never decreases.
    pub fn version(&self) -> u32 {
        self.version
    }

    /// Begins an entry.
    pub(crate) fn reset(&mut self, time_ms: u64, version: u32) {
        self.bytes.clear();
        self.ranges.clear();
        self.published = 0;
        self.count = 0;
        self.time_ms = time_ms;
        self.version = version;
    }

    /// The number, topic and payload of each event since the last call.
    pub(crate) fn take_unpublished(&mut self) -> impl Iterator<Item = (u64, &[u8], &[u8])> {
        let first = std::mem::replace(&mut self.published, self.ranges.len());
        self.ranges[first..].iter().map(|(number, range)| {
            let (topic, payload) =
                split_event(&self.bytes[range.clone()]).expect("an event must have a topic");
            (*number, topic, payload)
        })
    }

    /// The events for the outbox. One above `bytes_max` becomes empty, which stands for a lost one.
    pub(crate) fn to_emit(&self, bytes_max: u64) -> Vec<(Target, &[u8])> {
        let events = self.ranges.iter().map(|(_, range)| &self.bytes[range.clone()]);
        events
            .map(|event| {
                let (topic, _) = split_event(event).expect("an event must have a topic");
                (Target::Topic(fingerprint(topic)), if event.len() as u64 <= bytes_max { event } else { &[] })
            })
            .collect()
    }
}

impl fmt::Debug for Events {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Events").field("len", &self.count).finish_non_exhaustive()
    }
}

/// The topic and the payload of an event. A watcher compares the topic, because two can have one fingerprint.
pub(crate) fn split_event(mut event: &[u8]) -> Option<(&[u8], &[u8])> {
    Some((records::take(&mut event)?, event))
}

pub(crate) fn fingerprint(topic: &[u8]) -> Fingerprint {
    Fingerprint::of_command(&[b"WATCH", topic])
}
