//! The state machine that a user writes.

use std::fmt;
use std::ops::Range;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use samestep_emission::{Fingerprint, Target};

use crate::records;

/// The state machine that the cluster replicates. A new cluster starts with [`Default::default`].
pub trait Machine: Default + 'static {
    /// The result of a command, which [`Replica::propose`](crate::Replica::propose) returns.
    type Reply: 'static;

    /// The version of the machine's code. Increase it whenever the behaviour of `apply` or the encoding of
    /// `snapshot` changes, and let `apply` use the new behaviour only once [`Events::version`] has reached
    /// it. After all members have run a version, a node with a lower version stops with
    /// [`Error::Outdated`](crate::Error::Outdated).
    const VERSION: u32 = 0;

    /// Whether equal states may produce their snapshot bytes in different orders, other than by reordering whole
    /// parts. Default: `false`. Set it if `snapshot` writes several entries of a `HashMap` into one part.
    ///
    /// The nodes then compare only how often each byte value occurs, which misses most mistakes in the order of
    /// `apply`. So prefer one part per entry, or a sorted map. A change of this constant needs no new
    /// [`Self::VERSION`].
    const HAS_UNORDERED_BYTES: bool = false;

    /// Applies a committed command. Each node applies the same commands in the same order, and reapplies them
    /// after a restart.
    ///
    /// The new state and the events must depend only on the old state, on `command`, and on the time and
    /// version in `events`. So put random numbers into the command, and do not iterate over a `HashMap`.
    /// Return an error reply for an invalid command, because a panic stops every node, and recurs after each
    /// restart.
    fn apply(&mut self, command: &[u8], events: &mut Events) -> Self::Reply;

    /// Serializes the current state as a sequence of parts of any length, such as one part per key.
    ///
    /// This call blocks the node, so it must return quickly. The node continues to apply commands while it
    /// reads the parts, so the iterator must own its data. Keep a large state in a copy-on-write map, such as
    /// `imbl::OrdMap`, clone the map, and encode each part only when the iterator reaches it.
    ///
    /// Equal states must produce the same parts, in any order, unless the machine sets
    /// [`Self::HAS_UNORDERED_BYTES`]. The nodes compare hashes of the parts, and stop with
    /// [`Error::Diverged`](crate::Error::Diverged) if they differ. While the state is small, a node also restores
    /// a snapshot and compares it, so that a mistake stops the first test with
    /// [`Error::Machine`](crate::Error::Machine).
    fn snapshot(&self) -> Box<dyn Iterator<Item = Vec<u8>>>;

    /// Restores one part of a snapshot. The node passes all parts, in order, to a machine created by
    /// `Default`. That machine must be empty, or else keys that a command has deleted reappear after a
    /// restore.
    ///
    /// # Errors
    ///
    /// An error stops the node with [`Error::Machine`](crate::Error::Machine).
    fn restore(&mut self, part: &[u8]) -> Result<(), Box<dyn std::error::Error + Send + Sync>>;

    /// Returns the earliest time at which [`Self::expire`] has work to do, such as the expiry of a lease.
    /// Default: none. The result must depend only on the state. The node calls this method up to once per
    /// change of the state, so keep the deadlines in a sorted collection.
    fn deadline(&self) -> Option<SystemTime> {
        None
    }

    /// Performs some or all of the work that is due at [`Events::time`], including a deadline that equals that time.
    /// Each node calls this method at the same position in the log, and repeats the call until [`Self::deadline`] is
    /// later than that time. Only then does a command see that time. So a large backlog can be split into many short
    /// calls, up to a million, but commands and reads wait for all of them. This method must be deterministic, like
    /// [`Self::apply`].
    ///
    /// If a thousand calls do not change a small state, the node skips the remaining ones, and warns. It also warns
    /// after a million calls.
    ///
    /// While the cluster has a leader, the call follows the deadline within a tenth of the election timeout
    /// plus the commit latency. A linearizable read waits for the call.
    fn expire(&mut self, events: &mut Events) {
        let _ = events;
    }
}

/// The context of a command: the cluster's time and version, and the events that the command emits. The
/// events commit atomically with the command.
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
    /// Sends `payload` to each [`Watch`](crate::Watch) of `topic`, and to each [`Follower`](crate::Follower)
    /// of a prefix of `topic`. If topic and payload together exceed 4 MiB or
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

    /// The cluster's time when the leader accepted the command, in whole milliseconds. It is the same on all
    /// nodes, and never decreases. It advances with the leader's monotonic clock, and steps forward only to a time
    /// that the wall clocks of a majority of the voters have reached.
    pub fn time(&self) -> SystemTime {
        UNIX_EPOCH + Duration::from_millis(self.time_ms)
    }

    /// The lowest [`Machine::VERSION`] among all members, at this position in the log. It never decreases.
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
