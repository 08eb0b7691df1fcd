//! The granularity of file timestamps. Linux takes them from a coarse clock, which advances once per *jiffy*.

use std::time::Duration;

use crate::kernel::Kernel;
use crate::kernel::time::SimTime;
use crate::random::choice::{Chance, ChoiceFamily, ChoiceKey, Tape};

/// The ticks of the coarse clock, which all nodes share.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Jiffy {
    length_nanos: u64,
    phase_nanos: u64,
    /// Earlier timestamps are exact, and no later one may precede them.
    since: SimTime,
}

impl Jiffy {
    /// The one decision, which has the length and the phase.
    pub(crate) const KEY: ChoiceKey =
        ChoiceKey { family: ChoiceFamily::Clock, place: (1 << 24) - 1, number: 0 };

    /// The default outcome is `None`: exact timestamps.
    pub(super) fn draw<E>(kernel: &mut Kernel<E>) -> Option<Self> {
        let ChoiceKey { family, place, .. } = Self::KEY;
        let outcomes = LENGTH_MILLIS.len() as u64 * PHASES;
        Self::of(kernel.choices.pick_with_chance(family, place, Chance::one_in(1, 2), outcomes), kernel.now)
    }

    /// The length of a jiffy in the run with this tape, if it has one.
    pub(crate) fn length_on(tape: &Tape) -> Option<Duration> {
        Self::of(*tape.get(&Self::KEY)?, SimTime::ZERO).map(|it| Duration::from_nanos(it.length_nanos))
    }

    /// The time of the last tick.
    pub(super) fn floor(self, now: SimTime) -> SimTime {
        let lag = now.as_nanos().wrapping_add(self.phase_nanos) % self.length_nanos;
        SimTime::from_nanos(now.as_nanos().saturating_sub(lag)).max(self.since)
    }

    fn of(outcome: u64, since: SimTime) -> Option<Self> {
        let index = outcome.checked_sub(1)?;
        let length_nanos = LENGTH_MILLIS.get(usize::try_from(index / PHASES).ok()?)? * 1_000_000;
        Some(Self { length_nanos, phase_nanos: length_nanos / PHASES * (index % PHASES), since })
    }
}

/// For a `CONFIG_HZ` of 1000, 250 and 100.
const LENGTH_MILLIS: [u64; 3] = [1, 4, 10];
const PHASES: u64 = 100;
