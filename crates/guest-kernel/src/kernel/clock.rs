//! The clocks of a program, and the time that its work takes.
//!
//! A unit of work is a system call, a clock read or an allocation. Under chaos each takes time, and the program's
//! clock runs ahead of the node's until the next turn. Without chaos brief work takes none. But threads that never all
//! wait must not stop timers or other nodes, so long work takes time in slices.

use std::time::Duration;

use super::Kernel;
use crate::wire::{Clocks, Conditions};

#[derive(Debug)]
pub struct Clock {
    node: Clocks,
    ahead: Duration,
    /// The sum of the [leaps](Conditions::leap) of the wall clock.
    leaps: Duration,
    has_skipped: bool,
    unit: Duration,
    /// Units since the start.
    units: u64,
    /// Units since time last passed while all threads waited.
    busy_units: u64,
    /// The part of `busy_units` that was cheap for the host: allocations without an entry into the kernel.
    cheap_units: u64,
}

/// The effect of the [conditions](Conditions) on a read of the wall clock.
#[derive(Clone, Copy, Debug)]
pub enum WallRead {
    Plain,
    /// The run is a probe, and this is the time without its leaps.
    Probed(Duration),
    /// All clocks have advanced by `wait`, so that the wall clock shows `time`, which is a whole second.
    Ticked {
        wait: Duration,
        time: Duration,
    },
}

impl Kernel {
    /// Whether each read of a clock must be a system call, so that it has a number.
    pub fn numbers_wall_reads(&self) -> bool {
        self.node.conditions.tick_read > 0 && self.node.wall_reads < WALL_READS_MAX
    }

    /// Counts a read of the wall clock, and lets time pass before it if the conditions say so.
    pub fn begin_wall_read(&mut self) -> WallRead {
        if !self.numbers_wall_reads() {
            return WallRead::Plain;
        }
        self.node.wall_reads += 1;
        let Conditions { tick_read, leap_count, leap, .. } = self.node.conditions;
        let (number, clock) = (self.node.wall_reads, &mut self.node.clock);
        let time = clock.now().wall.saturating_sub(clock.leaps);
        let wait = Duration::from_secs(time.as_secs() + 1).saturating_sub(time);
        if leap_count > 0 {
            clock.leaps += leap * u32::from(number.checked_sub(tick_read).is_some_and(|it| it < leap_count));
            WallRead::Probed(time)
        } else if number == tick_read && wait <= TICK_WAIT_MAX {
            clock.advance(wait);
            WallRead::Ticked { wait, time: time + wait }
        } else {
            WallRead::Plain
        }
    }
}

impl Clock {
    pub(super) fn new(node: Clocks, unit: Duration) -> Self {
        Self {
            node,
            ahead: Duration::ZERO,
            leaps: Duration::ZERO,
            has_skipped: false,
            unit,
            units: 0,
            busy_units: 0,
            cheap_units: 0,
        }
    }

    pub(super) const fn set_unit(&mut self, unit: Duration) {
        self.unit = unit;
    }

    pub fn now(&self) -> Clocks {
        Clocks {
            monotonic: self.node.monotonic + self.ahead,
            wall: self.node.wall + self.ahead + self.leaps,
            wall_at_tick: self.node.wall_at_tick,
        }
    }

    /// The CPU time of the process.
    pub fn cpu_time(&self) -> Duration {
        Duration::from_nanos(self.units * CPU_UNIT_NANOS)
    }

    /// Takes over the node's clocks. `was_idle` is whether no thread could run since the last time.
    pub(super) fn set(&mut self, node: Clocks, was_idle: bool) {
        let before = self.now().monotonic;
        if was_idle && node.monotonic > before {
            (self.busy_units, self.cheap_units) = (0, 0);
        }
        self.ahead = before.saturating_sub(node.monotonic);
        self.node = node;
    }

    /// Counts work that could not keep any thread from running.
    pub fn charge(&mut self, units: u32) {
        self.units += u64::from(units);
        if !self.unit.is_zero() {
            self.ahead += self.unit * units;
        }
    }

    /// Adds time that the program has spent without the kernel.
    pub fn advance(&mut self, time: Duration) {
        self.ahead += time;
    }

    /// Lets time pass until a near `deadline`, which saves the node a turn. Returns whether it did.
    pub(super) fn skip_to(&mut self, deadline: Duration) -> bool {
        let ahead = deadline.saturating_sub(self.node.monotonic);
        let is_near = ahead <= 2 * SHORT_SLEEP && ahead <= self.ahead + SHORT_SLEEP;
        if is_near {
            (self.ahead, self.has_skipped) = (self.ahead.max(ahead), true);
        }
        is_near
    }

    /// The time until which the node must wait before it takes the next turn's work, so that no sleep was too short.
    pub fn take_skipped(&mut self) -> Option<Duration> {
        std::mem::take(&mut self.has_skipped).then(|| self.now().monotonic)
    }

    /// Counts a unit of work, and the `skipped` allocations before it. Returns a time if the node must have a turn
    /// until then.
    pub(super) fn work(&mut self, skipped: u32) -> Option<Duration> {
        let units = skipped + 1;
        self.cheap_units += u64::from(skipped);
        self.charge(units);
        self.busy_units += u64::from(units);
        if self.busy_units >= BRIEF_UNITS && self.busy_units % SLICE_UNITS < units.into() {
            let effort = self.busy_units - self.cheap_units + self.cheap_units / CHEAP_UNITS_PER_UNIT;
            let doublings = (effort / DOUBLING_UNITS).min(DOUBLINGS_MAX);
            return Some(self.now().monotonic + SLICE * (1 << doublings));
        }
        (!self.ahead.is_zero() && self.ahead >= AHEAD_MAX).then(|| self.now().monotonic)
    }
}

/// The timer slack of Linux. No program can rely on the length of a shorter sleep.
pub(super) const SHORT_SLEEP: Duration = Duration::from_micros(50);
const WALL_READS_MAX: u64 = 1 << 14;
/// Twice the time for which the search plans a read to wait, so that a small change of the timing keeps the failure.
const TICK_WAIT_MAX: Duration = Duration::from_millis(20);
const CPU_UNIT_NANOS: u64 = 100;
/// Work that takes no time without chaos.
const BRIEF_UNITS: u64 = 100_000;
const SLICE_UNITS: u64 = 10_000;
const SLICE: Duration = Duration::from_millis(1);
/// Slices double after each such amount of work, so that an hour beside a busy thread takes seconds.
const DOUBLING_UNITS: u64 = 500_000;
/// A computation with millions of allocations is ordinary, and must not outlast the timeouts of a test.
const CHEAP_UNITS_PER_UNIT: u64 = 8;
const DOUBLINGS_MAX: u64 = 24;
const AHEAD_MAX: Duration = Duration::from_millis(1);
