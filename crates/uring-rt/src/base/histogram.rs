//! A histogram of durations, with buckets that grow with the duration.

use std::fmt;

/// Counts durations in buckets, with a relative error of at most 1/16.
///
/// The buckets are log-linear, as in HdrHistogram (G. Tene): each power of two is divided into 16 buckets of equal
/// width. Below 16 ns each nanosecond has its own bucket. Durations above 2^36 - 1 ns, about 69 s, share one bucket.
///
/// The size is fixed: 529 counts in about 4 KiB. Recording never allocates, and takes the same few instructions for any
/// duration.
#[derive(Clone, PartialEq, Eq)]
pub struct Histogram {
    counts: Box<[u64; BUCKETS]>,
    count: u64,
    sum_ns: u64,
    max_ns: u64,
}

impl Histogram {
    /// Creates an empty histogram.
    pub fn new() -> Self {
        Self { counts: Box::new([0; BUCKETS]), count: 0, sum_ns: 0, max_ns: 0 }
    }

    /// Adds a duration of `ns` nanoseconds.
    pub fn record(&mut self, ns: u64) {
        self.counts[bucket_of(ns)] += 1;
        self.count += 1;
        self.sum_ns = self.sum_ns.saturating_add(ns);
        self.max_ns = self.max_ns.max(ns);
    }

    /// Adds all durations of another histogram.
    pub fn merge(&mut self, other: &Self) {
        for (count, more) in self.counts.iter_mut().zip(other.counts.iter()) {
            *count += more;
        }
        self.count += other.count;
        self.sum_ns = self.sum_ns.saturating_add(other.sum_ns);
        self.max_ns = self.max_ns.max(other.max_ns);
    }

    /// The number of recorded durations.
    pub fn count(&self) -> u64 {
        self.count
    }

    /// The sum of all durations in nanoseconds. It saturates at `u64::MAX`, which is 584 years.
    pub fn sum_ns(&self) -> u64 {
        self.sum_ns
    }

    /// The exact longest duration, in nanoseconds. Zero if the histogram is empty.
    pub fn max_ns(&self) -> u64 {
        self.max_ns
    }

    /// Returns a quantile in nanoseconds. For example, a `part` of 0.5 returns the median, and 0.99 the 99th
    /// percentile. Values of `part` outside 0 to 1 are clamped.
    ///
    /// The result is exact or too high, by at most one sixteenth. If the true quantile is above 2^36 - 1 ns, the result
    /// is [`Self::max_ns`]. If the histogram is empty, the result is zero.
    pub fn quantile_ns(&self, part: f64) -> u64 {
        let wanted = rank(part, self.count);
        let mut seen = 0;
        for (bucket, count) in self.counts.iter().enumerate() {
            seen += count;
            if *count > 0 && seen >= wanted {
                return last_of(bucket).min(self.max_ns);
            }
        }
        0
    }

    /// The exact number of durations of at most 2^`bits` - 1 ns, for `bits` from 4 to 35. For 36, returns the number of
    /// all durations, as longer ones share the last bucket.
    pub(crate) fn below_power(&self, bits: u32) -> u64 {
        self.counts[..=bucket_of((1_u64 << bits) - 1)].iter().sum()
    }
}

impl Default for Histogram {
    fn default() -> Self {
        Self::new()
    }
}

impl fmt::Debug for Histogram {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Histogram")
            .field("count", &self.count)
            .field("median_ns", &self.quantile_ns(0.5))
            .field("p99_ns", &self.quantile_ns(0.99))
            .field("max_ns", &self.max_ns)
            .finish_non_exhaustive()
    }
}

/// The rank, from one, of the shortest duration that at least `part` of all `count` durations do not exceed.
#[expect(
    clippy::cast_precision_loss,
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "the rank is from 0 to `count`; above 2^53 it may be off by one, which is harmless"
)]
fn rank(part: f64, count: u64) -> u64 {
    let part = if part.is_nan() { 0.0 } else { part.clamp(0.0, 1.0) };
    ((part * count as f64).ceil() as u64).clamp(1, count.max(1))
}

fn bucket_of(ns: u64) -> usize {
    let index = if ns < SUB_BUCKETS {
        ns
    } else if ns >= 1 << POWERS_END {
        return BUCKETS - 1;
    } else {
        let power = ns.ilog2();
        let power_buckets = u64::from(power - SUB_BITS + 1) << SUB_BITS;
        power_buckets + ((ns >> (power - SUB_BITS)) & (SUB_BUCKETS - 1))
    };
    usize::try_from(index).expect("the bucket index must fit a usize")
}

/// The longest duration of a bucket.
fn last_of(bucket: usize) -> u64 {
    if bucket == BUCKETS - 1 {
        return u64::MAX;
    }
    let index = bucket as u64;
    if index < SUB_BUCKETS {
        return index;
    }
    let width_bits = (index >> SUB_BITS) - 1;
    let first = (SUB_BUCKETS + (index & (SUB_BUCKETS - 1))) << width_bits;
    first + (1 << width_bits) - 1
}

const SUB_BITS: u32 = 4;
/// Number of buckets per power of two.
const SUB_BUCKETS: u64 = 1 << SUB_BITS;
/// Durations of 2^36 ns or more share the last bucket.
const POWERS_END: u32 = 36;
const BUCKETS: usize = ((POWERS_END - SUB_BITS + 1) << SUB_BITS) as usize + 1;

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::{BUCKETS, Histogram, POWERS_END, bucket_of, last_of};

    /// Buckets follow each other without gap or overlap, to the end of the range.
    #[test]
    fn buckets_have_no_gaps_or_overlaps() {
        let mut first = 0;
        for bucket in 0..BUCKETS - 1 {
            let last = last_of(bucket);
            assert_eq!((bucket_of(first), bucket_of(last)), (bucket, bucket), "from {first} to {last}");
            assert!(last - first <= first / 16, "{first} to {last} is too wide");
            first = last + 1;
        }
        assert_eq!(first, 1 << POWERS_END);
        assert_eq!(bucket_of(u64::MAX), BUCKETS - 1);
    }

    #[test]
    fn empty_histogram_has_no_quantiles() {
        let none = Histogram::new();
        assert_eq!([none.count(), none.sum_ns(), none.max_ns(), none.quantile_ns(0.5)], [0; 4]);
        assert_eq!(none.below_power(36), 0);
    }

    #[test]
    fn single_sample_is_every_quantile() {
        let mut one = Histogram::new();
        one.record(1_000_003);
        for part in [0.0, 0.5, 1.0, f64::NAN, -1.0, 7.0] {
            assert_eq!(one.quantile_ns(part), 1_000_003, "the longest is exact");
        }
    }

    #[test]
    fn out_of_range_durations_are_not_underreported() {
        let mut long = Histogram::new();
        long.record(1 << 36);
        long.record(u64::MAX);
        assert_eq!((long.max_ns(), long.sum_ns(), long.below_power(36)), (u64::MAX, u64::MAX, 0));
        assert_eq!(long.quantile_ns(0.5), u64::MAX, "no shorter than the true one");
    }

    proptest! {
        /// Compared with the sorted durations, a quantile is exact, or too long by less than a sixteenth.
        #[test]
        fn quantiles_are_those_of_a_sorted_list(
            mut all in prop::collection::vec((0..36_u32, any::<u64>()), 1..200), part in 0.0..=1.0_f64,
        ) {
            let mut sorted: Vec<u64> = all.drain(..).map(|(bits, any)| any & ((1 << bits) - 1)).collect();
            let (front, back) = sorted.split_at(sorted.len() / 2);
            let of = |durations: &[u64]| {
                let mut histogram = Histogram::new();
                for ns in durations {
                    histogram.record(*ns);
                }
                histogram
            };
            let mut merged = of(front);
            merged.merge(&of(back));
            prop_assert_eq!(&merged, &of(&sorted), "merged is as if all had been recorded in one");
            sorted.sort_unstable();
            #[expect(clippy::cast_precision_loss, clippy::cast_possible_truncation, clippy::cast_sign_loss,
                reason = "few")]
            let rank = ((part * sorted.len() as f64).ceil() as usize).max(1);
            let (exact, reported) = (sorted[rank - 1], merged.quantile_ns(part));
            prop_assert!(reported >= exact && reported - exact <= exact / 16, "{reported} for {exact}");
            for bits in 4..=36 {
                let below = sorted.iter().filter(|ns| **ns < 1 << bits).count() as u64;
                prop_assert_eq!(merged.below_power(bits), below);
            }
        }
    }
}
