//! The order in which a search continues its configurations. It affects only the time to the verdict.

use std::collections::BinaryHeap;

/// A configuration with choices left.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Frame {
    pub(super) position: usize,
    pub(super) id: usize,
    /// The number of open calls that were tried, or `None` if only pending calls are left.
    pub(super) tried: Option<usize>,
    /// Whether the last call of the order is pending, and no read followed it.
    pub(super) is_unobserved: bool,
}

/// A stack of frames that defers crowded positions and pending calls.
///
/// After a wrong choice, a plain stack tries all orders of the later calls before it revises that choice. Here a frame
/// gets a *level* that grows with the number of frames at its position. Level 0 comes first, then the pending calls,
/// and then the higher levels. A frame waits if its position is far below the highest one.
pub(super) struct Agenda {
    levels: Vec<Vec<Frame>>,
    /// The frames for which only pending calls are left. The highest position is next.
    deferred: BinaryHeap<Frame>,
    /// For each position, the number of frames that were added.
    counts: Vec<u64>,
    /// The level from which a frame was last popped.
    popped: usize,
}

impl Agenda {
    pub(super) fn new(position_max: usize) -> Self {
        Self { levels: Vec::new(), deferred: BinaryHeap::new(), counts: vec![0; position_max + 1], popped: 0 }
    }

    pub(super) fn push(&mut self, frame: Frame) {
        // One frame can have thousands of pending calls. They must not defer the few that a read observes.
        self.counts[frame.position] += u64::from(!frame.is_unobserved);
        let level = self.counts[frame.position].max(1).ilog(LEVEL_GROWTH) as usize;
        if level >= self.levels.len() {
            self.levels.resize(level + 1, Vec::new());
        }
        self.levels[level].push(frame);
    }

    pub(super) fn pop(&mut self) -> Option<Frame> {
        let next = self.levels.iter().filter_map(|frames| frames.last()).chain(self.deferred.peek());
        let front = next.map(|frame| frame.position).max()?;
        let is_near = |frame: &Frame| frame.position + DISTANCE_MAX >= front;
        match self.levels.iter().position(|frames| frames.last().is_some_and(is_near)) {
            Some(level) if level == 0 || !self.deferred.peek().is_some_and(is_near) => {
                self.popped = level;
                self.levels[level].pop()
            }
            _ => self.deferred.pop(),
        }
    }

    /// Takes back the frame that was last popped.
    pub(super) fn put_back(&mut self, frame: Frame) {
        match frame.tried {
            Some(_) => self.levels[self.popped].push(frame),
            None => self.deferred.push(frame),
        }
    }
}

const LEVEL_GROWTH: u64 = 256;
/// Maximum distance from the highest position at which a frame can be popped.
const DISTANCE_MAX: usize = 32;
