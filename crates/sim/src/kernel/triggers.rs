//! Chooses the events of a program at which faults hit: disk calls, sends, and checks that hold.
//!
//! A timer rarely hits a window of a few microseconds, and mostly hits the code that runs most. Here each event has a
//! class, and its n-th occurrence on a node triggers a fault with the chance 1 / (rarity x n). So a rare step, such as
//! a compaction or a repair, gets about as many faults as the main loop. A burst of faults counts its own occurrences.

use std::collections::{BTreeMap, VecDeque};
use std::task::Waker;

use crate::kernel::changes::Changes;
use crate::kernel::trace::DiskOperation;
use crate::kernel::{Kernel, NodeId};
use crate::random::choice::{Chance, ChoiceFamily};
use crate::random::stream::{combine, scale};

/// The kind of event that triggers a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    Disk,
    Send,
    Check,
    /// A server has an unsynced write. This source has no classes and no rarity.
    Unsynced(Risk),
    /// The write that [`Changes`] aims at.
    Change,
    /// The start of a stall that can end in a crash, with its position among the faults at code sites.
    Stall(usize),
}

/// A moment at which a server has an unsynced write, so that a power cut has an effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Risk {
    /// The server answers a client, or marks progress. It may confirm the write too early.
    Confirmation,
    /// The server begins to sync. Its recovery must cope with any part of the write.
    Sync,
}

/// An event that triggered a fault.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Fired {
    pub(crate) source: Source,
    pub(crate) node: NodeId,
    /// The receiver of a send.
    pub(crate) peer: Option<NodeId>,
}

/// The events that can trigger a fault now. Except with [`Self::Always`] and [`Self::Reported`], the first that does turns all off.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Arming {
    #[default]
    Always,
    Off,
    /// The first few disk calls and checks of each class.
    Rare,
    /// The moments of this kind.
    Unsynced(Risk),
    /// Only the events that their sources choose: changes and stalls.
    Reported,
    /// The start of the last of these calls, on any node.
    Calls(DiskCalls),
    /// The start of any call that changes the disk of this node.
    NextCall(NodeId),
    /// An answer of a server to a client. Each rare one has a chance of one half.
    Answer {
        is_rare: bool,
    },
    /// All events with classes, as if none had happened before. Disk calls have this rarity.
    Burst {
        rarity: u32,
    },
}

/// The kinds of three calls in a row that change a disk, one byte each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct DiskCalls(pub(crate) u32);

impl DiskCalls {
    pub(crate) fn ends_with(self, kinds: &[DiskOperation]) -> bool {
        kinds.iter().any(|kind| self.0 & 0xff == 1 + *kind as u32)
    }

    pub(crate) fn has_only(self, kinds: &[DiskOperation]) -> bool {
        [0, 8, 16].into_iter().all(|shift| Self(self.0 >> shift).ends_with(kinds))
    }
}

/// The rarity of faults per [`Source`] with classes. 0 turns the source off.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Rarities {
    pub(crate) disk: u32,
    pub(crate) send: u32,
    pub(crate) check: u32,
}

/// The triggers of a world. All are off by default.
#[derive(Debug, Default)]
pub(crate) struct Triggers {
    pub(crate) rarities: Rarities,
    /// Whether faults become rarer as the program shows more classes. A large program then still makes progress.
    pub(crate) is_calm: bool,
    arming: Arming,
    /// The number of occurrences per node and class since the last call of [`Self::arm`].
    burst_counts: BTreeMap<(NodeId, u64), u32>,
    /// Number of classes of all nodes.
    classes: u32,
    nodes: Vec<History>,
    pub(crate) fired: VecDeque<Fired>,
    /// The task that injects the faults.
    pub(crate) waker: Option<Waker>,
    pub(crate) crash_points: CrashPoints,
    pub(crate) changes: Changes,
}

/// Counts the calls that change the disks of servers, and stops at one of them.
#[derive(Debug, Default)]
pub(crate) struct CrashPoints {
    pub(crate) servers: Vec<NodeId>,
    pub(crate) passed: u64,
    /// The number of the call to stop at, from 1.
    pub(crate) wanted: u64,
    pub(crate) hit: Option<NodeId>,
    /// Number of enumerated states at the crash, if it had one of them.
    pub(crate) state_count: usize,
    pub(crate) waker: Option<Waker>,
}

#[derive(Debug, Default)]
struct History {
    /// The last disk calls of this boot, one byte each.
    disk_calls: u32,
    /// The last disk calls and sends of this boot, one byte each.
    events: u32,
    /// The number of occurrences per class.
    counts: BTreeMap<u64, u32>,
}

impl Triggers {
    /// Makes the next events of `node` those of a new boot, which have classes of their own.
    pub(crate) fn node_booted(&mut self, node: NodeId) {
        let history = self.history(node);
        (history.disk_calls, history.events) = (0, 0);
    }

    /// Makes all classes rare again, so that a fault can hit the same step several times in a row.
    pub(crate) fn forget_counts(&mut self, node: NodeId) {
        self.history(node).counts.values_mut().for_each(|count| *count = 0);
    }

    /// Selects the events that can trigger a fault, and forgets those that have.
    pub(crate) fn arm(&mut self, arming: Arming) {
        self.arming = arming;
        self.burst_counts.clear();
        self.fired.clear();
    }

    /// Counts an event. Returns n if it triggers a fault with the chance 1 / n, and `None` if it triggers none.
    fn count(&mut self, class: u64, Fired { source, node, .. }: Fired) -> Option<u32> {
        let rarity = match source {
            Source::Disk => self.rarities.disk,
            Source::Send => self.rarities.send,
            Source::Check => self.rarities.check,
            Source::Unsynced(_) | Source::Change | Source::Stall(_) => 0,
        };
        if rarity == 0 {
            return None;
        }
        let counts = &mut self.history(node).counts;
        let is_new = !counts.contains_key(&class);
        if is_new && counts.len() >= CLASSES_MAX {
            return None;
        }
        let count = increment(counts.entry(class).or_default());
        self.classes += u32::from(is_new);
        let calm = 1 + self.classes / CALM_CLASSES;
        let (rarity, count) = match self.arming {
            Arming::Always if !self.is_calm => (rarity, count),
            Arming::Always => (rarity, count.saturating_mul(calm)),
            Arming::Rare if source != Source::Send && count <= RARE_COUNT_MAX => (rarity, count * calm),
            Arming::Rare
            | Arming::Unsynced(_)
            | Arming::Reported
            | Arming::Calls(_)
            | Arming::NextCall(_)
            | Arming::Answer { .. }
            | Arming::Off => return None,
            Arming::Burst { rarity: of_disk } => {
                let count = increment(self.burst_counts.entry((node, class)).or_default());
                (if source == Source::Disk { of_disk } else { rarity }, count)
            }
        };
        Some(rarity.saturating_mul(count))
    }

    fn history(&mut self, node: NodeId) -> &mut History {
        let index = node.0 as usize;
        if index >= self.nodes.len() {
            self.nodes.resize_with(index + 1, History::default);
        }
        &mut self.nodes[index]
    }
}

impl<E> Kernel<E> {
    /// Handles the start of a call that changes the disk of `node`. Its class is the kinds of the last three calls.
    pub(crate) fn disk_call(&mut self, node: NodeId, operation: DiskOperation) {
        if let Some(risk) = self.progress.disk_call(node, operation, self.now) {
            self.data_at_risk(node, risk);
        }
        let points = &mut self.triggers.crash_points;
        if points.servers.contains(&node) {
            points.passed += 1;
            if points.passed == points.wanted {
                points.hit = Some(node);
                let waker = points.waker.take();
                self.wake(waker);
            }
        }
        let history = self.triggers.history(node);
        history.disk_calls = pushed(history.disk_calls, 1 + operation as u8);
        history.events = pushed(history.events, 1 + operation as u8);
        let class = combine(DISK_CLASSES, history.disk_calls.into());
        let (calls, fired) =
            (DiskCalls(history.disk_calls), Fired { source: Source::Disk, node, peer: None });
        self.progress.note_step(node, calls, self.now);
        if [Arming::Calls(calls), Arming::NextCall(node)].contains(&self.triggers.arming) {
            self.hand_over(fired);
        }
        self.coverage.reach(class, self.choices.made());
        self.trigger(class, fired);
    }

    /// Handles a send. Its class is the magnitude of its size, and the two disk calls or sends before it.
    #[inline]
    pub(crate) fn send(&mut self, node: NodeId, peer: Option<NodeId>, bytes: u64) {
        if self.triggers.rarities.send > 0 {
            self.classify_send(node, peer, bytes);
        }
        if let Arming::Answer { is_rare } = self.triggers.arming
            && peer.is_some_and(|peer| bytes > 0 && self.progress.is_answer(node, peer, is_rare))
        {
            self.fire(0, Fired { source: Source::Send, node, peer }, 1 + u32::from(is_rare));
        }
    }

    #[cold]
    fn classify_send(&mut self, node: NodeId, peer: Option<NodeId>, bytes: u64) {
        let magnitude = u8::try_from(bytes.max(1).ilog2() / 2).unwrap_or(0);
        let history = self.triggers.history(node);
        history.events = pushed(history.events, SENDS + magnitude);
        let class = combine(SEND_CLASSES, history.events.into());
        self.trigger(class, Fired { source: Source::Send, node, peer });
    }

    /// Handles a `sometimes` check that holds on the current node. `class` identifies the check and its values.
    pub(crate) fn check_holds(&mut self, class: u64) {
        if let Some(node) = self.node {
            self.trigger(class, Fired { source: Source::Check, node, peer: None });
        }
    }

    /// Handles a moment at which the server on `node` has an unsynced write.
    #[inline]
    pub(crate) fn data_at_risk(&mut self, node: NodeId, risk: Risk) {
        if self.triggers.arming == Arming::Unsynced(risk) {
            let one_in = if self.wants_slow_sync() { 1 } else { UNSYNCED_RARITY };
            self.fire(0, Fired { source: Source::Unsynced(risk), node, peer: None }, one_in);
        }
    }

    /// Whether an [eager](super::progress::Progress::is_eager) run waits for a confirmation that overtakes its sync.
    pub(crate) fn wants_slow_sync(&self) -> bool {
        self.progress.is_eager && self.triggers.arming == Arming::Unsynced(Risk::Confirmation)
    }

    /// Handles an event that its source has chosen.
    pub(crate) fn report(&mut self, fired: Fired) {
        if self.triggers.arming == Arming::Reported {
            self.hand_over(fired);
        }
    }

    fn trigger(&mut self, class: u64, fired: Fired) {
        if let Some(one_in) = self.triggers.count(class, fired) {
            self.fire(class, fired, one_in);
        }
    }

    /// Decides whether the event triggers a fault, with the chance 1 / `one_in`.
    #[cold]
    fn fire(&mut self, class: u64, fired: Fired, one_in: u32) {
        let chance = Chance::one_in(1, one_in);
        if self.choices.happens(ChoiceFamily::Event, class_site(fired.node, class), chance) {
            self.hand_over(fired);
        }
    }

    /// Passes the event to the task that injects the faults.
    fn hand_over(&mut self, fired: Fired) {
        self.triggers.fired.push_back(fired);
        if !matches!(self.triggers.arming, Arming::Always | Arming::Reported) {
            self.triggers.arming = Arming::Off;
        }
        let waker = self.triggers.waker.take();
        self.wake(waker);
    }
}

/// The site of the decisions on the kind and the duration of the faults of `node`. Those of its classes follow it.
pub(crate) const fn fault_site(node: NodeId) -> u32 {
    node.0 * SITES
}

/// Each class counts its own decisions, so a shrunk run can keep a fault while it changes other code paths.
pub(crate) fn class_site(node: NodeId, class: u64) -> u32 {
    fault_site(node) + 1 + u32::try_from(scale(class, u64::from(SITES - 1))).unwrap_or(0)
}

const fn increment(count: &mut u32) -> u32 {
    *count = count.saturating_add(1);
    *count
}

/// Appends `event` to a history of three.
const fn pushed(history: u32, event: u8) -> u32 {
    (history << 8 | event as u32) & 0xff_ffff
}

/// The first part of the hash of a class. Saved replay lines depend on these numbers.
const DISK_CLASSES: u64 = 0;
const SEND_CLASSES: u64 = 1;
/// Number of sites per node.
const SITES: u32 = 100;
/// The first code of a send in a history. Lower codes are disk calls.
const SENDS: u8 = 128;
/// Maximum number of classes per node. Events of further classes trigger no fault.
const CLASSES_MAX: usize = 4096;
/// A calm run has about as many faults as one of a program with this many classes.
const CALM_CLASSES: u32 = 16;
/// An event is rare until its class has occurred this often on its node.
const RARE_COUNT_MAX: u32 = 4;
const UNSYNCED_RARITY: u32 = 2;
