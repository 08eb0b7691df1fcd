//! The parts that all models of the world share: time, pending events, decisions and the trace.

pub(crate) mod call_site;
pub(crate) mod changes;
pub(crate) mod coverage;
pub(crate) mod event_queue;
pub(crate) mod fault_arrivals;
pub(crate) mod fault_log;
pub(crate) mod node;
pub(crate) mod progress;
pub(crate) mod refusals;
pub(crate) mod setters;
pub(crate) mod task_waker;
pub(crate) mod test_event;
pub(crate) mod time;
pub(crate) mod trace;
pub(crate) mod triggers;
pub(crate) mod wait_sites;

use std::fmt;
use std::mem;
use std::task::Waker;
use std::time::{Duration, SystemTime};

use xxhash_rust::xxh3::xxh3_64;

pub use crate::kernel::node::{Down, NodeId};

use crate::kernel::coverage::Coverage;
use crate::kernel::event_queue::{EventId, Queue};
use crate::kernel::fault_arrivals::Spared;
use crate::kernel::fault_log::effects::Effect;
use crate::kernel::fault_log::incident::OnIncident;
use crate::kernel::fault_log::{FaultFamily, FaultLog};
use crate::kernel::progress::Progress;
use crate::kernel::task_waker::TaskRef;
use crate::kernel::time::SimTime;
use crate::kernel::trace::{At, DiskOperation, TaskId, Trace, Traced};
use crate::kernel::triggers::Triggers;
use crate::random::choice::Choices;

/// The part of the world that its models share. `E` is the event type that the world dispatches to them.
///
/// Models never call or drop a waker, because that may run user code. They pass wakers to [`Self::wake`] and
/// [`Self::discard`]; the world calls and drops them when nothing is borrowed.
#[derive(Debug)]
pub(crate) struct Kernel<E> {
    pub(crate) now: SimTime,
    /// The time on a correct wall clock when `now` was zero.
    pub(crate) epoch: SystemTime,
    pub(crate) node: Option<NodeId>,
    pub(crate) task: Option<TaskId>,
    pub(crate) events: Queue<E>,
    pub(crate) choices: Choices,
    pub(crate) trace: Trace,
    pub(crate) faults: FaultLog,
    pub(crate) on_incident: Option<OnIncident>,
    pub(crate) coverage: Coverage,
    pub(crate) triggers: Triggers,
    pub(crate) progress: Progress,
    pub(crate) refusals: refusals::Refusals,
    pub(crate) spared: Spared,
    /// The families that [`Chaos::without`](crate::Chaos::without) names.
    pub(crate) disabled: Vec<FaultFamily>,
    /// Tasks of simulated worlds to wake.
    pub(crate) woken: Vec<TaskRef>,
    /// Other wakers to call, then wakers to drop. Both run user code, so nothing may be borrowed meanwhile.
    pub(crate) to_wake: Vec<Waker>,
    pub(crate) to_drop: Vec<Waker>,
    pub(crate) waits: Vec<Wait>,
}

/// The reason why a task waits, for dumps of a world that is stuck.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wait {
    /// A timer.
    Timer { until: SimTime },
    /// The end of another task.
    Join { task: TaskId },
    /// A socket to be opened, or a name's addresses.
    Lookup,
    /// An incoming connection.
    Accept { listener: u64 },
    /// An outgoing connection to be established.
    Connect { connection: u64 },
    /// Bytes of a connection, or its end.
    Read { connection: u64 },
    /// Window space to write to a connection.
    Write { connection: u64 },
    /// A datagram.
    Datagram { socket: u64 },
    /// An operation on a file.
    Disk { operation: DiskOperation, file: u64 },
}

impl<E> Kernel<E> {
    /// A kernel at time 0 without events.
    pub(crate) fn new(choices: Choices, trace: Trace, faults: FaultLog) -> Self {
        Self {
            now: SimTime::ZERO,
            epoch: SystemTime::UNIX_EPOCH + FIXED_EPOCH,
            node: None,
            task: None,
            events: Queue::new(),
            choices,
            trace,
            faults,
            on_incident: None,
            coverage: Coverage::default(),
            triggers: Triggers::default(),
            progress: Progress::default(),
            refusals: refusals::Refusals::default(),
            spared: Spared::default(),
            disabled: Vec::new(),
            woken: Vec::new(),
            to_wake: Vec::new(),
            to_drop: Vec::new(),
            waits: Vec::new(),
        }
    }

    /// Adds an event that is due `nanos` nanoseconds from now.
    #[inline]
    pub(crate) fn schedule(&mut self, nanos: u64, event: E) -> EventId {
        self.events.put(self.now.after_nanos(nanos), event)
    }

    /// Like [`Self::schedule`], for an event that occurs whatever the program does, such as the next fault. A world
    /// with only such events pending is idle.
    pub(crate) fn schedule_background(&mut self, nanos: u64, event: E) -> EventId {
        self.events.put_background(self.now.after_nanos(nanos), event)
    }

    /// Notes one reason why the current task waits. Call it at each poll that returns
    /// [`Poll::Pending`](std::task::Poll::Pending).
    #[expect(clippy::inline_always, reason = "short, and called for every message")]
    #[inline(always)]
    pub(crate) fn wait(&mut self, wait: Wait) {
        self.waits.push(wait);
        if self.trace.is_keeping() {
            self.trace.note_wait(self.now, self.node, || wait.to_string());
        }
    }

    /// Records an event of the current task and node; see [`Trace::take`].
    #[expect(clippy::inline_always, reason = "short, and called for every message")]
    #[inline(always)]
    pub(crate) fn record(&mut self, words: [u64; 4], what: impl FnOnce() -> Traced) {
        self.record_on(self.node, words, what);
    }

    /// Like [`Self::record`], for another node.
    #[expect(clippy::inline_always, reason = "short, and called for every message")]
    #[inline(always)]
    pub(crate) fn record_on(&mut self, node: Option<NodeId>, words: [u64; 4], what: impl FnOnce() -> Traced) {
        let at = At { time: self.now, node, task: self.task, choices_made: self.choices.made() };
        self.trace.take(at, words);
        if self.trace.is_keeping() && self.trace.mark() {
            self.keep(node, what());
        }
    }

    /// Records a name and a value that code on `node` has noted.
    pub(crate) fn record_note(&mut self, node: Option<NodeId>, name: &str, value: &str) {
        let words = [u64::from(b'N'), xxh3_64(name.as_bytes()), xxh3_64(value.as_bytes()), 0];
        self.record_on(node, words, || Traced::Note { name: name.to_owned(), value: value.to_owned() });
    }

    /// Keeps the bytes that the last recorded event moved, piece by piece. The event itself holds only their digest.
    #[inline]
    pub(crate) fn record_payload(&mut self, payload: &[u8]) {
        if self.trace.is_keeping() {
            self.trace.keep_payload(payload);
        }
    }

    /// Records a random number that a program drew.
    pub(crate) fn record_draw(&mut self, value: u64) {
        self.record([u64::from(b'R'), value, 0, 0], || Traced::Drew { value });
    }

    /// A separate function, so that runs that keep no events do not pay for it.
    #[cold]
    #[inline(never)]
    fn keep(&mut self, node: Option<NodeId>, what: Traced) {
        self.incident_of_event(node, &what);
        self.trace.keep(self.now, node, self.task, what);
    }

    /// Whether the test allows `family`. A fault that has no rate of its own, such as a consequence of a crash, must ask.
    pub(crate) fn allows(&self, family: FaultFamily) -> bool {
        !self.disabled.contains(&family)
    }

    /// Records and counts a fault that took effect on `node`.
    pub(crate) fn fault(
        &mut self,
        family: FaultFamily,
        node: Option<NodeId>,
        detail: impl FnOnce() -> String,
    ) {
        self.fault_as(Effect::of(family), family, node, detail);
    }

    /// Like [`Self::fault`], with another effect than that of its family.
    pub(crate) fn fault_as(
        &mut self,
        effect: Option<Effect>,
        family: FaultFamily,
        node: Option<NodeId>,
        detail: impl FnOnce() -> String,
    ) {
        if let Some((node, effect)) = node.zip(effect) {
            self.faults.note_effect(node, effect);
        }
        if matches!(family, FaultFamily::Crash | FaultFamily::CrashAndWipe) {
            self.count_outage(Effect::Crash);
        }
        self.faults.acted(self.now, family, node, detail);
        let node = u64::from(node.map_or(u32::MAX, |node| node.0));
        self.record([u64::from(b'F'), family as u64, node, 0], || Traced::Fault { family });
    }

    /// Calls `waker` as soon as nothing is borrowed.
    #[expect(clippy::inline_always, reason = "short, and called for every message")]
    #[inline(always)]
    pub(crate) fn wake(&mut self, waker: Option<Waker>) {
        let Some(waker) = waker else { return };
        match TaskRef::of(&waker) {
            // Dropping a waker of a simulated task does nothing.
            Some(task) => {
                mem::forget(waker);
                self.woken.push(task);
            }
            None => self.wake_other(waker),
        }
    }

    #[cold]
    fn wake_other(&mut self, waker: Waker) {
        self.to_wake.push(waker);
    }

    /// Whether no waker is waiting to be called or dropped.
    #[inline]
    pub(crate) const fn is_quiet(&self) -> bool {
        self.woken.is_empty() && self.to_wake.is_empty() && self.to_drop.is_empty()
    }

    /// Drops `waker` as soon as nothing is borrowed.
    #[inline]
    pub(crate) fn discard(&mut self, waker: Option<Waker>) {
        let Some(waker) = waker else { return };
        match TaskRef::of(&waker) {
            Some(_) => mem::forget(waker),
            None => self.to_drop.push(waker),
        }
    }
}

impl fmt::Display for Wait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Timer { until } => write!(f, "a timer until {until}"),
            Self::Join { task } => write!(f, "the end of {task}"),
            Self::Lookup => f.write_str("a socket to be opened, or the addresses of a name"),
            Self::Accept { listener } => write!(f, "a connection to listener {listener}"),
            Self::Connect { connection } => write!(f, "connection {connection} to be established"),
            Self::Read { connection } => write!(f, "bytes from connection {connection}"),
            Self::Write { connection } => write!(f, "space to write to connection {connection}"),
            Self::Datagram { socket } => write!(f, "a datagram for socket {socket}"),
            Self::Disk { operation, file } => write!(f, "the {}", operation.describe(*file)),
        }
    }
}

/// The default of [`Kernel::epoch`], since 1970: the first second of 2025.
pub(crate) const FIXED_EPOCH: Duration = Duration::from_secs(1_735_689_600);
