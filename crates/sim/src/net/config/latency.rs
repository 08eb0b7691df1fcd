//! Latencies: ranges and distributions, in integer arithmetic only.

use std::ops::Range;
use std::time::Duration;

use crate::net::config::LatencyDistribution;
use crate::random::choice::{Chance, ChoiceFamily, Choices};
use crate::random::stream::exponential;

/// A range of nanoseconds. The default outcome of a draw is its start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Nanos {
    pub(crate) start: u64,
    pub(crate) end: u64,
}

impl Nanos {
    /// Converts a range to nanoseconds, which saturate at `u64::MAX`.
    pub(crate) fn new(range: &Range<Duration>) -> Self {
        Self { start: duration_nanos(range.start), end: duration_nanos(range.end) }
    }

    /// The range of the sum of a value from each range.
    pub(crate) fn then(self, other: Self) -> Self {
        // Ends are exclusive, except in a range of a single value.
        let end = (self.end.max(self.start)).saturating_add(other.end.max(other.start));
        Self { start: self.start.saturating_add(other.start), end }
    }

    /// Draws a value uniformly. An empty range gives its start.
    #[expect(clippy::inline_always, reason = "a few instructions that run for every message")]
    #[inline(always)]
    pub(crate) fn pick(self, choices: &mut Choices, family: ChoiceFamily, site: u32) -> u64 {
        if self.end <= self.start {
            return self.start;
        }
        choices.within(family, site, self.start..self.end)
    }
}

/// Distribution of values within a range.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Shape {
    pub(crate) distribution: LatencyDistribution,
    /// For the bimodal distribution: the chance of a slow value, and its factor in thousandths.
    pub(crate) slow: Chance,
    pub(crate) slow_permille: u64,
}

impl Shape {
    /// Draws a latency from `range` at `site`. An empty range takes no choice.
    #[expect(clippy::inline_always, reason = "a few instructions that run for every message")]
    #[inline(always)]
    pub(crate) fn sample(&self, choices: &mut Choices, site: u32, range: Nanos) -> u64 {
        match self.distribution {
            LatencyDistribution::Uniform => range.pick(choices, ChoiceFamily::Latency, site),
            _ => self.sample_uneven(choices, site, range),
        }
    }

    #[cold]
    fn sample_uneven(&self, choices: &mut Choices, site: u32, range: Nanos) -> u64 {
        let width = range.end.saturating_sub(range.start);
        if width == 0 {
            return range.start;
        }
        match self.distribution {
            LatencyDistribution::Uniform => range.pick(choices, ChoiceFamily::Latency, site),
            LatencyDistribution::Exponential => {
                let value = choices.pick(ChoiceFamily::Latency, site, 1 << 32);
                // The default outcome, 0, must give the lowest latency, so the bits are inverted.
                range.start.saturating_add(exponential(!(value << 32), width / 2))
            }
            LatencyDistribution::Bimodal => {
                let value = range.pick(choices, ChoiceFamily::Latency, site);
                if choices.happens(ChoiceFamily::Latency, site, self.slow) {
                    permille(value, self.slow_permille)
                } else {
                    value
                }
            }
        }
    }
}

/// `value` times `factor` thousandths.
pub(crate) fn permille(value: u64, factor: u64) -> u64 {
    let product = u128::from(value) * u128::from(factor) / 1000;
    u64::try_from(product).unwrap_or(u64::MAX)
}

/// `duration` in nanoseconds, at most `u64::MAX`.
pub(crate) fn duration_nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::{Nanos, Shape};
    use crate::net::config::LatencyDistribution;
    use crate::random::choice::{Chance, Choices, Tape};

    fn shape(distribution: LatencyDistribution) -> Shape {
        Shape { distribution, slow: Chance::one_in(1, 10), slow_permille: 10_000 }
    }

    #[test]
    fn each_distribution_stays_in_range_and_defaults_to_its_minimum() {
        let range = Nanos { start: 100, end: 200 };
        let most = |distribution| {
            let mut choices = Choices::drawn(1);
            (0..10_000).map(|_| shape(distribution).sample(&mut choices, 0, range)).max().unwrap()
        };
        assert_eq!(most(LatencyDistribution::Uniform), 199);
        assert!(most(LatencyDistribution::Bimodal) > 1900);
        assert!(most(LatencyDistribution::Exponential) > 450);
        for distribution in
            [LatencyDistribution::Uniform, LatencyDistribution::Bimodal, LatencyDistribution::Exponential]
        {
            let mut plain = Choices::taped(1, Tape::new());
            assert_eq!(shape(distribution).sample(&mut plain, 0, range), 100);
        }
    }
}
