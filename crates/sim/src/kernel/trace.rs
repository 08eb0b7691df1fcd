//! The record of a run: a rolling hash over all events and, on request, the events themselves.
//!
//! The hash is the run's identity: two runs of one seed are the same if and only if their hashes are equal. It
//! covers the time, node, task, kind and contents of each event, and the number of decisions made before it.

pub(crate) mod checkpoints;

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use crate::kernel::NodeId;
use crate::kernel::time::SimTime;
use crate::kernel::trace::checkpoints::TraceCheckpoints;
use crate::kernel::wait_sites::{WaitSite, WaitSites};

/// Identifies a task of a run. Tasks are numbered from 0 in the order in which they started.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TaskId(pub(crate) u64);

impl TaskId {
    /// The task's number, from 0.
    pub const fn number(self) -> u64 {
        self.0
    }
}

impl fmt::Display for TaskId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "task {}", self.0)
    }
}

/// An event that the world recorded during a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TraceEvent {
    /// The event's number in the run, from 0.
    pub number: u64,
    /// The simulated time of the event.
    pub time: SimTime,
    /// The node on which the event happened. `None` if it happened on no node.
    pub node: Option<NodeId>,
    /// The task to which the event belongs. `None` if it belongs to no task.
    pub task: Option<TaskId>,
    /// The kind of the event, with its details.
    pub what: Traced,
}

/// The kind of a recorded event, with its details.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Traced {
    /// A node booted.
    NodeBooted {
        /// The number of earlier boots of this node.
        boot: u32,
    },
    /// A node went down. It stays down until it boots again.
    NodeDown,
    /// A node was paused.
    NodePaused,
    /// A paused node resumed.
    NodeResumed,
    /// A task was started.
    TaskStarted {
        /// The new task.
        started: TaskId,
    },
    /// A task was polled.
    TaskPolled,
    /// A task ended.
    TaskEnded {
        /// Whether the task ended with a panic.
        panicked: bool,
    },
    /// A timer fired.
    TimerFired,
    /// A program drew a random number.
    Drew {
        /// The number that was drawn.
        value: u64,
    },
    /// A connection attempt started.
    Connecting {
        /// The connection's number.
        connection: u64,
        /// The destination node. `None` if no node has the address.
        to: Option<NodeId>,
    },
    /// A connection was established, as seen by one of its two ends. Each end has its own event.
    Connected {
        /// The connection's number.
        connection: u64,
    },
    /// A message was sent: a TCP segment, or a datagram.
    Sent {
        /// The message's number in the run. [`Traced::Delivered`] and [`Traced::Dropped`] refer to it.
        message: u64,
        /// The connection's number; `None` for a datagram.
        connection: Option<u64>,
        /// The destination node. `None` if no node has the address.
        to: Option<NodeId>,
        /// The message's length in bytes.
        bytes: u64,
        /// XXH3-64 hash of the message's bytes.
        digest: u64,
    },
    /// A message arrived at its destination.
    Delivered {
        /// The message's number, as in [`Traced::Sent`].
        message: u64,
        /// XXH3-64 hash of the bytes as they arrived.
        digest: u64,
    },
    /// A message was lost.
    Dropped {
        /// The message's number, as in [`Traced::Sent`].
        message: u64,
    },
    /// One end of a connection was closed or reset.
    Closed {
        /// The connection's number.
        connection: u64,
        /// Whether the peer sees a reset instead of the end of the stream.
        reset: bool,
    },
    /// An operation on a file or directory completed.
    Disk {
        /// The kind of the operation.
        operation: DiskOperation,
        /// The number of the file on its node. `u64::MAX` if the operation has a path instead of an open file.
        file: u64,
        /// The offset of a read or write in the file. For an operation that sets the length of a file, the new length.
        /// Otherwise 0.
        offset: u64,
        /// The number of bytes read or written.
        bytes: u64,
        /// XXH3-64 hash of the bytes read or written. For an operation with paths, a combination of their hashes.
        /// Otherwise 0.
        digest: u64,
        /// Whether the operation succeeded.
        ok: bool,
    },
    /// A fault took effect.
    Fault {
        /// The family of the fault.
        family: crate::kernel::fault_log::FaultFamily,
    },
    /// A check failed.
    CheckFailed {
        /// The check's name.
        name: String,
    },
    /// The program recorded a named value.
    Note {
        /// The name of the value.
        name: String,
        /// The value as text.
        value: String,
    },
}

/// The kind of an operation on a file or directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum DiskOperation {
    /// A file was opened, or created.
    Open,
    /// Bytes were read.
    Read,
    /// Bytes were written.
    Write,
    /// A file's bytes were made durable.
    Sync,
    /// A directory's entries were made durable.
    SyncDir,
    /// A file or directory was renamed.
    Rename,
    /// A directory entry was removed.
    Remove,
    /// A file's length was changed.
    Resize,
    /// Any other operation, such as a listing, a lock or metadata.
    Other,
}

impl DiskOperation {
    /// Describes the operation for people. `file` is the file's number, or [`NO_FILE`] if the operation has only a
    /// name.
    pub(crate) fn describe(self, file: u64) -> String {
        if file == NO_FILE { self.name().to_owned() } else { format!("{} of file {file}", self.name()) }
    }

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Open => "open",
            Self::Read => "read",
            Self::Write => "write",
            Self::Sync => "sync",
            Self::SyncDir => "directory sync",
            Self::Rename => "rename",
            Self::Remove => "removal",
            Self::Resize => "resize",
            Self::Other => "metadata operation",
        }
    }
}

/// The data kept from a run in addition to its hash.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Keep {
    /// Nothing.
    #[default]
    Hash,
    /// The hash at intermediate points.
    Checkpoints,
    /// The checkpoints and the events with these numbers. If the window is small, also the bytes that these events
    /// moved.
    Window(Range<u64>),
    /// The checkpoints and all events and faults.
    All,
    /// Like [`Self::All`], but at most this many events. Of a run with more, at least the last tenth of this number.
    Last(usize),
    /// The call sites where these nodes wait, from event `from` on.
    Waits {
        /// The nodes.
        nodes: Vec<NodeId>,
        /// The number of the first event.
        from: u64,
    },
}

/// Collects the events of a run.
#[derive(Debug)]
pub(crate) struct Trace {
    hash: u64,
    count: u64,
    kept: Option<Box<Kept>>,
}

#[derive(Debug)]
struct Kept {
    checkpoints: TraceCheckpoints,
    window: Range<u64>,
    events: Vec<TraceEvent>,
    /// Maximum number of `events`. Beyond it, the oldest nine tenths are dropped at once.
    events_max: usize,
    /// The memory of the lines of output among them.
    output_bytes: usize,
    /// The numbers of the events whose bytes are kept.
    moves: Range<u64>,
    payloads: Payloads,
    waits: Option<WaitSites>,
}

/// The bytes that events moved, by event number: at most [`PAYLOAD_BYTES_MAX`] for each event.
pub(crate) type Payloads = BTreeMap<u64, Vec<u8>>;

impl Kept {
    #[cold]
    fn drop_old_output(&mut self) {
        self.output_bytes = self.events.iter().map(|event| output_bytes(&event.what)).sum();
        self.events.retain(|event| {
            let dropped =
                if self.output_bytes > OUTPUT_BYTES_MAX / 2 { output_bytes(&event.what) } else { 0 };
            self.output_bytes -= dropped;
            dropped == 0
        });
    }
}

/// The name of the notes that hold lines of output.
pub(crate) const OUTPUT: &str = "output";
/// The memory that the kept output of a run may take.
pub(crate) const OUTPUT_BYTES_MAX: usize = 24 << 20;

/// The memory of a kept line.
pub(crate) const fn line_bytes(line: &str) -> usize {
    line.len() + 128
}

fn output_bytes(event: &Traced) -> usize {
    match event {
        Traced::Note { name, value } if name == OUTPUT => line_bytes(value),
        _ => 0,
    }
}

impl Trace {
    /// A trace that keeps the data selected by `keep`, and all events if the test wants them.
    pub(crate) fn new(keep: &Keep, wants_events: bool) -> Self {
        if *keep == Keep::Hash && !wants_events {
            return Self { hash: 0, count: 0, kept: None };
        }
        let window = match keep {
            Keep::Window(window) => window.clone(),
            Keep::All | Keep::Last(_) => 0..u64::MAX,
            Keep::Hash | Keep::Checkpoints | Keep::Waits { .. } => 0..0,
        };
        let events_max = match keep {
            Keep::Last(max) if !wants_events => *max,
            _ => usize::MAX,
        };
        let waits = match keep {
            Keep::Waits { nodes, from } => {
                Some(WaitSites { nodes: nodes.clone(), programs: Vec::new(), from: *from, sites: Vec::new() })
            }
            _ => None,
        };
        let kept = Kept {
            checkpoints: TraceCheckpoints::new(),
            moves: if window.end - window.start <= PAYLOADS_MAX { window.clone() } else { 0..0 },
            window: if wants_events { 0..u64::MAX } else { window },
            events: Vec::new(),
            output_bytes: 0,
            events_max,
            payloads: BTreeMap::new(),
            waits,
        };
        Self { hash: 0, count: 0, kept: Some(Box::new(kept)) }
    }

    /// Adds an event to the hash, as `words`. If events are kept, see [`Self::keep`].
    ///
    /// The first word names the kind. Together, the words must distinguish all that [`Traced`] distinguishes.
    #[expect(clippy::inline_always, reason = "short, and called for every message")]
    #[inline(always)]
    pub(crate) fn take(&mut self, at: At, words: [u64; 4]) {
        let who = (u64::from(at.node.map_or(u32::MAX, |node| node.0)) << 32)
            ^ at.task.map_or(u64::MAX, |task| task.0)
            ^ at.choices_made.rotate_left(48)
            ^ words[0].rotate_left(56);
        let hash = fold(self.hash ^ at.time.as_nanos(), who ^ SECRETS[0]);
        self.hash = fold(hash ^ words[1], words[2] ^ words[3].rotate_left(32) ^ SECRETS[1]);
        self.count += 1;
    }

    /// Whether anything is kept in addition to the hash.
    #[inline]
    pub(crate) const fn is_keeping(&self) -> bool {
        self.kept.is_some()
    }

    /// Notes the hash after the last event, and returns whether that event is to be kept.
    #[cold]
    pub(crate) fn mark(&mut self) -> bool {
        let Some(kept) = &mut self.kept else { return false };
        kept.checkpoints.note(self.count, self.hash);
        kept.window.contains(&(self.count - 1))
    }

    /// Keeps the details of the last event.
    pub(crate) fn keep(&mut self, time: SimTime, node: Option<NodeId>, task: Option<TaskId>, what: Traced) {
        if let Some(kept) = &mut self.kept {
            if kept.events.len() == kept.events_max {
                kept.events.drain(..kept.events_max - kept.events_max / 10);
            }
            kept.output_bytes += output_bytes(&what);
            if kept.output_bytes > OUTPUT_BYTES_MAX && kept.events_max < usize::MAX {
                kept.drop_old_output();
            }
            kept.events.push(TraceEvent { number: self.count - 1, time, node, task, what });
        }
    }

    /// Keeps more of the bytes that the last event moved, if it is in a small window.
    #[cold]
    pub(crate) fn keep_payload(&mut self, payload: &[u8]) {
        let Some(kept) = &mut self.kept else { return };
        let number = self.count - 1;
        if kept.moves.contains(&number) {
            let kept = kept.payloads.entry(number).or_default();
            kept.extend(payload.iter().take(PAYLOAD_BYTES_MAX - kept.len()));
        }
    }

    /// Notes that a task of `node` now waits. `text` gives the reason.
    #[cold]
    pub(crate) fn note_wait(&mut self, time: SimTime, node: Option<NodeId>, text: impl FnOnce() -> String) {
        if let Some(waits) = self.kept.as_mut().and_then(|kept| kept.waits.as_mut()) {
            waits.note(self.count, time, node, text);
        }
    }

    /// Stops noting the waits of the tasks of `node`, because its program describes its own.
    pub(crate) fn leave_waits_to_program(&mut self, node: NodeId) {
        if let Some(waits) = self.kept.as_mut().and_then(|kept| kept.waits.as_mut()) {
            waits.programs.push(node);
        }
    }

    /// Whether the waits of a node are being noted.
    pub(crate) fn notes_waits_of(&self, node: Option<NodeId>) -> bool {
        let waits = self.kept.as_ref().and_then(|kept| kept.waits.as_ref());
        waits.is_some_and(|waits| waits.notes(self.count, node).is_some())
    }

    /// Notes descriptions of waits in a program on `node`.
    pub(crate) fn note_waits(&mut self, time: SimTime, node: Option<NodeId>, texts: Vec<String>) {
        if let Some(waits) = self.kept.as_mut().and_then(|kept| kept.waits.as_mut()) {
            for text in texts {
                waits.add(self.count, time, node, text);
            }
        }
    }

    /// The rolling hash over all events so far.
    pub(crate) fn hash(&self) -> u64 {
        self.hash
    }

    /// The number of events so far.
    pub(crate) const fn count(&self) -> u64 {
        self.count
    }

    /// The kept events; empty if events are not kept.
    pub(crate) fn events(&self) -> &[TraceEvent] {
        self.kept.as_ref().map_or(&[], |kept| &kept.events)
    }

    /// The bytes that events moved; empty if they are not kept.
    pub(crate) fn payloads(&self) -> Payloads {
        self.kept.as_ref().map_or_default(|kept| kept.payloads.clone())
    }

    /// The call sites where nodes waited; empty if they are not kept.
    pub(crate) fn waits(&self) -> Vec<WaitSite> {
        let waits = self.kept.as_ref().and_then(|kept| kept.waits.as_ref());
        waits.map_or_default(|waits| waits.sites.clone())
    }

    /// The hash at intermediate points, if it is kept.
    pub(crate) fn checkpoints(&self) -> Option<&TraceCheckpoints> {
        self.kept.as_ref().map(|kept| &kept.checkpoints)
    }
}

/// The time, node and task of an event.
#[derive(Clone, Copy, Debug)]
pub(crate) struct At {
    pub(crate) time: SimTime,
    pub(crate) node: Option<NodeId>,
    pub(crate) task: Option<TaskId>,
    pub(crate) choices_made: u64,
}

/// Multiplies into 128 bits and folds the halves, like wyhash (Wang Yi, public domain) and its relatives.
#[expect(clippy::cast_possible_truncation, reason = "each half of the product is used separately")]
const fn fold(a: u64, b: u64) -> u64 {
    let product = (a as u128).wrapping_mul(b as u128);
    // A factor of 0 would erase the other one; adding the sum of both keeps it.
    (product as u64) ^ ((product >> 64) as u64) ^ a.wrapping_add(b.rotate_left(32))
}

/// Used instead of a file's number if an operation has only a name.
pub(crate) const NO_FILE: u64 = u64::MAX;
/// Maximum number of events whose bytes are kept, and of bytes for each.
const PAYLOADS_MAX: u64 = 16;
const PAYLOAD_BYTES_MAX: usize = 1 << 20;
/// Unrelated odd numbers with as many ones as zeros.
const SECRETS: [u64; 2] = [0x2d35_8dcc_aa6c_78a5, 0x8bb8_4b93_962e_acc9];

#[cfg(test)]
mod tests {
    use super::{At, Keep, SimTime, Trace, Traced};

    /// The numbers of the events that are kept of a run with this many events.
    fn kept(events: u64, wants_events: bool) -> Vec<u64> {
        let mut trace = Trace::new(&Keep::Last(20), wants_events);
        for _ in 0..events {
            trace.take(At { time: SimTime::ZERO, node: None, task: None, choices_made: 0 }, [0; 4]);
            assert!(trace.mark());
            trace.keep(SimTime::ZERO, None, None, Traced::TimerFired);
        }
        trace.events().iter().map(|event| event.number).collect()
    }

    #[test]
    fn only_the_last_events_of_a_long_run_are_kept_unless_the_test_reads_them() {
        assert!(kept(20, false).into_iter().eq(0..20));
        assert_eq!(kept(21, false), [18, 19, 20]);
        assert!(kept(100, true).into_iter().eq(0..100));
    }
}
