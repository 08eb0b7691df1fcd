//! Arrival times of faults: exponential gaps with a mean rate per simulated second, in integer arithmetic.

use crate::kernel::time::SimTime;
use crate::random::choice::{Chance, ChoiceFamily, Choices};
use crate::random::stream::exponential;

/// The models that are between two bursts of faults. They then inject none that stops or delays a program.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Spared {
    /// The network, with lookups and late timers.
    pub(crate) network: bool,
    pub(crate) disks: bool,
}

/// The arrivals of one kind of fault at one site. A fault that has arrived waits until something asks for it. The
/// gap to the next fault starts at that moment.
#[derive(Clone, Debug, Default)]
pub(crate) struct Arrivals {
    /// The mean gap between faults; 0 if they never arrive.
    mean_gap_nanos: u64,
    next: SimTime,
}

impl Arrivals {
    /// Arrivals from `now` on, with a mean rate of `per_second`. There are none if the rate is 0, negative or not a
    /// number.
    pub(crate) fn new(
        per_second: f64,
        now: SimTime,
        choices: &mut Choices,
        family: ChoiceFamily,
        site: u32,
    ) -> Self {
        let mean_gap_nanos = mean_gap_nanos(per_second);
        let mut arrivals = Self { mean_gap_nanos, next: SimTime::ZERO };
        if mean_gap_nanos > 0 {
            arrivals.draw_next(now, choices, family, site);
        }
        arrivals
    }

    /// Whether a fault has arrived by `now` and takes effect. The seed alone decides the arrival time; taking effect
    /// is a choice.
    pub(crate) fn take(
        &mut self,
        now: SimTime,
        choices: &mut Choices,
        family: ChoiceFamily,
        site: u32,
    ) -> bool {
        if self.mean_gap_nanos == 0 || now < self.next {
            return false;
        }
        self.draw_next(now, choices, family, site);
        choices.happens(family, site, Chance::ALWAYS)
    }

    fn draw_next(&mut self, now: SimTime, choices: &mut Choices, family: ChoiceFamily, site: u32) {
        let gap = exponential(choices.seeded(family, site, 0..u64::MAX), self.mean_gap_nanos);
        self.next = now.after_nanos(gap.max(1));
    }
}

/// The mean gap for a rate of `per_second`; 0 if the rate is not positive.
#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "the number is positive, and float casts saturate"
)]
fn mean_gap_nanos(per_second: f64) -> u64 {
    if per_second > 0.0 { ((1e9 / per_second).round() as u64).max(1) } else { 0 }
}

#[cfg(test)]
mod tests {
    use super::Arrivals;
    use crate::kernel::time::SimTime;
    use crate::random::choice::{ChoiceFamily, Choices, Tape};

    #[test]
    fn rates_are_kept() {
        let (family, site) = (ChoiceFamily::Disk, 3);
        let mut choices = Choices::drawn(7);
        let mut arrivals = Arrivals::new(20.0, SimTime::ZERO, &mut choices, family, site);
        // Ask every millisecond for a thousand seconds.
        let taken = (0..1_000_000)
            .filter(|ms| arrivals.take(SimTime::from_nanos(ms * 1_000_000), &mut choices, family, site))
            .count();
        // 20 000 are expected, less 1 % for the half millisecond that each fault waits on average. The bounds allow
        // six standard deviations.
        assert!((18_900..=20_650).contains(&taken), "{taken}");
    }

    #[test]
    fn no_fault_arrives_at_rate_zero_or_with_an_empty_tape() {
        let (family, site) = (ChoiceFamily::Disk, 0);
        for rate in [0.0, -1.0, f64::NAN] {
            let mut choices = Choices::drawn(1);
            let mut arrivals = Arrivals::new(rate, SimTime::ZERO, &mut choices, family, site);
            assert!(!arrivals.take(SimTime::MAX, &mut choices, family, site));
        }
        let mut choices = Choices::taped(1, Tape::new());
        let mut arrivals = Arrivals::new(1e6, SimTime::ZERO, &mut choices, family, site);
        assert!(!arrivals.take(SimTime::MAX, &mut choices, family, site));
    }
}
