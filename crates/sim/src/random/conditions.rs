//! The conditions of a lone command that are neither faults nor orders of threads. Each is an entry of the tape, and is
//! never drawn, so a line without these entries keeps its run.

use std::time::Duration;

use samestep_provider_traits::simulator::Conditions;
use serde::{Deserialize, Serialize};

use super::choice::{ChoiceFamily, Choices, Tape};
use super::setup_sites::{FRACTION, LATE_TIMERS, LEAP, LEAP_COUNT, RANDOM_SALT, TICK_READ, TIME_OF_DAY, key};
use super::stream::{Stream, scale};

/// A condition whose change alone has ended a failure. Saved lines have these names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Need {
    Order,
    Speed,
    Fraction,
    Random,
    ExactTimers,
    Tick,
    FileTimes,
}

impl Need {
    /// The object of "depends on".
    pub(crate) const fn text(self) -> &'static str {
        match self {
            Self::Order => "the order of threads",
            Self::Speed => "the speed of the machine",
            Self::Fraction => "the fraction of the second at which the test starts",
            Self::Random => "random numbers, such as a hash seed",
            Self::ExactTimers => "timers that end on time, and not a millisecond or two late",
            Self::Tick => "the end of a second, a minute or a day between two reads of the clock",
            Self::FileTimes => "the granularity of file timestamps",
        }
    }
}

/// Spreads the starts of a search evenly over the second. Each step is the golden ratio, so any series of them is even.
pub(crate) struct Fractions {
    /// The last value, in microseconds.
    last: u64,
    /// The last shared start, with its value.
    shared: Option<(u64, u64)>,
}

impl Fractions {
    pub(crate) fn new(seed: u64) -> Self {
        Self { last: scale(Stream::from_seed(seed).fork("fractions").nth(0), SECOND), shared: None }
    }

    /// Adds the fraction of the next run to its tape. All runs whose command begins in one `shared` start have the same.
    pub(crate) fn next(&mut self, shared: Option<u64>, tape: &mut Tape) {
        let kept = self.shared.filter(|(start, _)| Some(*start) == shared).map(|(_, fraction)| fraction);
        let fraction = kept.unwrap_or_else(|| {
            self.last = (self.last + GOLDEN_STEP) % SECOND;
            self.last
        });
        self.shared = shared.map(|start| (start, fraction)).or(self.shared);
        tape.insert(key(FRACTION), fraction);
    }
}

/// The conditions of a run with these decisions.
pub(crate) fn given(choices: &mut Choices) -> Conditions {
    let [fraction, lateness, salt] = OF_START.map(|site| choices.given(ChoiceFamily::Setup, site));
    let [fraction, lateness] = [fraction % SECOND, lateness.min(SECOND)].map(Duration::from_micros);
    let [seconds, tick_read, leap_count, leap] =
        OF_TICKS.map(|site| choices.given_if_present(ChoiceFamily::Setup, site));
    let [time_of_day, leap] = [seconds % DAY_SECONDS, leap.min(2 * DAY_SECONDS)].map(Duration::from_secs);
    Conditions { fraction, lateness, salt, time_of_day, tick_read, leap_count, leap, ..Conditions::default() }
}

/// Whether a second ends before a certain read of the clock.
pub(crate) fn has_tick(tape: Option<&Tape>) -> bool {
    tape.is_some_and(|tape| tape.contains_key(&key(TICK_READ)))
}

/// Whether the wall clock leaps. No machine does that, so the result of such a run is no verdict.
pub(crate) fn is_probe(tape: Option<&Tape>) -> bool {
    tape.is_some_and(|tape| tape.contains_key(&key(LEAP_COUNT)))
}

/// The entries that hold from the start of the command, and so also in a shared start.
pub(crate) fn of_start(tape: Option<&Tape>) -> Tape {
    OF_START
        .into_iter()
        .chain(OF_TICKS)
        .filter_map(|site| Some((key(site), *tape?.get(&key(site))?)))
        .collect()
}

/// In microseconds.
pub(crate) fn fraction(tape: &Tape) -> u64 {
    tape.get(&key(FRACTION)).map_or(0, |micros| micros % SECOND)
}

/// The same run, with a start that is this many microseconds later in its second.
pub(crate) fn later(tape: &Tape, micros: u64) -> Tape {
    tape.clone().into_iter().chain([(key(FRACTION), (fraction(tape) + micros % SECOND) % SECOND)]).collect()
}

/// In microseconds. Linux has a timer slack of 50, and a busy or virtual machine adds the rest.
pub(crate) const USUAL_LATENESS: [u64; 2] = [1_000, 2_000];
pub(crate) const GOLDEN_STEP: u64 = 618_034;
pub(crate) const DAY_SECONDS: u64 = 86_400;
const OF_TICKS: [u32; 4] = [TIME_OF_DAY, TICK_READ, LEAP_COUNT, LEAP];
pub(crate) const SECOND: u64 = 1_000_000;
const OF_START: [u32; 3] = [FRACTION, LATE_TIMERS, RANDOM_SALT];

#[cfg(test)]
mod tests {
    use super::{Fractions, SECOND, Tape, fraction};

    #[test]
    fn own_starts_leave_no_large_gap_and_a_shared_start_keeps_its_fraction() {
        let (mut fractions, mut tape) = (Fractions::new(3), Tape::new());
        let mut next = |shared| {
            fractions.next(shared, &mut tape);
            fraction(&tape)
        };
        let shared = next(Some(7));
        let mut all: Vec<u64> = (0..32).map(|_| next(None)).collect();
        assert_eq!(next(Some(7)), shared);
        assert_ne!(next(Some(8)), shared);
        all.sort_unstable();
        all.push(all[0] + SECOND);
        assert!(all.windows(2).all(|pair| pair[1] - pair[0] < SECOND / 16), "{all:?}");
    }
}
