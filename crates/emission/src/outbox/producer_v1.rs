//! Which events of a producer were emitted, before the upgrade record.
//!
//! Old logs replay through this code, so its effect on the stored fields must never change.

use std::ops::RangeInclusive;

use crate::window::NumberStatus;

/// The emitted numbers of one producer: all up to `last`, except those in `missing`.
///
/// Several events of a producer may be in flight. If one is rejected or late, a later one may be emitted first, and the
/// earlier one can still be proposed. A number that the producer skipped looks like a late event. So that `missing`
/// does not grow without end, it has two limits: [`SKIPPED_MAX`] and [`REJECTED_MAX`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ProducerV1 {
    /// The highest number that was emitted; 0 if there is none.
    last: u64,
    /// Rejected numbers up to this one may have been forgotten.
    forgotten: u64,
    /// In ascending order. Rejected numbers may be above `last`.
    missing: Vec<Missing>,
    /// Skipped numbers up to this one may have been dropped. Snapshots do not store it, so it may differ between
    /// replicas. It only chooses between two answers that have no effect.
    dropped: u64,
}

/// Numbers that were not emitted, from `first` to `last`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Missing {
    pub(super) first: u64,
    pub(super) last: u64,
    pub(super) cause: Cause,
}

/// Why numbers are missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    /// No event with this number has arrived.
    Skipped,
    /// An event was rejected, or may have been rejected before the producer was known.
    Rejected,
}

impl ProducerV1 {
    /// Rebuilds a stored producer, or returns `None` if the values break an invariant.
    pub(super) fn restore(last: u64, forgotten: u64, missing: Vec<Missing>) -> Option<Self> {
        let ascends = missing.windows(2).all(|pair| pair[0].last < pair[1].first);
        let is_sound = |range: &Missing| {
            let has_last = (range.first..=range.last).contains(&last);
            let may_be_there = range.cause == Cause::Rejected || range.last < last;
            range.first > 0 && range.first <= range.last && !has_last && may_be_there
        };
        let count = |cause| missing.iter().filter(|range| range.cause == cause).count();
        let is_bounded = count(Cause::Skipped) <= SKIPPED_MAX && count(Cause::Rejected) <= REJECTED_MAX;
        let mut producer = Self { last, forgotten, missing, dropped: 0 };
        producer.dropped = producer.dropped_bound();
        (last > 0 && ascends && is_bounded && producer.missing.iter().all(is_sound)).then_some(producer)
    }

    /// The highest skipped number that may have been dropped, judging by the stored fields alone.
    ///
    /// A range is dropped only below [`SKIPPED_MAX`] others. Another number separates each of them from the next, and
    /// the last one from `last`.
    pub(super) fn dropped_bound(&self) -> u64 {
        let lowest = self.missing.iter().find(|range| range.cause == Cause::Skipped);
        let below_lowest = lowest.map_or(u64::MAX, |range| range.first.saturating_sub(2));
        self.last.saturating_sub(2 * SKIPPED_MAX as u64 + 1).min(below_lowest)
    }

    /// The missing numbers below the highest one.
    pub(super) fn gaps(&self) -> impl Iterator<Item = RangeInclusive<u64>> {
        self.missing.iter().take_while(|range| range.first < self.last).map(|range| range.first..=range.last)
    }

    pub(super) fn last(&self) -> u64 {
        self.last
    }

    pub(super) fn forgotten(&self) -> u64 {
        self.forgotten
    }

    pub(super) fn missing(&self) -> &[Missing] {
        &self.missing
    }

    /// Whether the highest number alone does not describe the producer.
    pub(super) fn has_history(&self) -> bool {
        self.forgotten > 0 || !self.missing.is_empty()
    }

    #[inline]
    pub(super) fn status(&self, number: u64) -> NumberStatus {
        if number > self.last || self.position(number).is_ok() {
            NumberStatus::NotEmitted
        } else if number <= self.forgotten {
            NumberStatus::Forgotten
        } else if number <= self.dropped {
            NumberStatus::PossiblyLost
        } else {
            NumberStatus::Emitted
        }
    }

    /// Records that event `number` was emitted.
    #[inline]
    pub(super) fn handle_emitted(&mut self, number: u64) {
        if self.missing.is_empty() && number - 1 == self.last {
            self.last = number;
            return;
        }
        self.remove_missing(number);
        if number > self.last {
            self.skip_to(number);
            self.last = number;
        }
        self.forget();
    }

    /// Records that event `number` was rejected. An event that was emitted before stays emitted.
    pub(super) fn handle_rejected(&mut self, number: u64) {
        if self.status(number) != NumberStatus::NotEmitted {
            return;
        }
        let cause = Cause::Rejected;
        let at = match self.position(number) {
            Ok(at) if self.missing[at].cause == cause => return,
            Ok(_) => self.remove_missing(number),
            Err(at) => at,
        };
        self.missing.insert(at, Missing { first: number, last: number, cause });
        self.join(at + 1);
        self.join(at);
        self.forget();
    }

    /// Index of the range that contains `number`, or the index at which to insert one.
    #[inline]
    fn position(&self, number: u64) -> Result<usize, usize> {
        let at = self.missing.partition_point(|range| range.last < number);
        if self.missing.get(at).is_some_and(|range| range.first <= number) { Ok(at) } else { Err(at) }
    }

    /// Removes `number` from its range. Returns the index of the range after it.
    fn remove_missing(&mut self, number: u64) -> usize {
        let at = match self.position(number) {
            Ok(at) => at,
            Err(at) => return at,
        };
        let range = self.missing[at];
        let before = (range.first < number).then(|| Missing { last: number - 1, ..range });
        let behind = (range.last > number).then(|| Missing { first: number + 1, ..range });
        self.missing.splice(at..=at, before.into_iter().chain(behind));
        at + usize::from(before.is_some())
    }

    /// Adds all numbers between `last` and `number` that are not in `missing` yet.
    fn skip_to(&mut self, number: u64) {
        // The producer is stored from its first emitted event on, so events rejected before it are not known.
        let cause = if self.last == 0 { Cause::Rejected } else { Cause::Skipped };
        let mut first = self.last + 1;
        let mut at = self.missing.partition_point(|range| range.last < first);
        while first < number {
            let next = self.missing.get(at).map_or(number, |range| range.first.min(number));
            if first < next {
                self.missing.insert(at, Missing { first, last: next - 1, cause });
                at += 1;
            }
            first = self.missing.get(at).map_or(number, |range| range.last.saturating_add(1));
            at += 1;
        }
    }

    /// Merges the range at `at` with the one before, if they have the same cause and no gap between them.
    fn join(&mut self, at: usize) {
        if let Some([before, range]) = at.checked_sub(1).and_then(|before| self.missing.get(before..=at))
            && before.cause == range.cause
            && before.last + 1 == range.first
        {
            self.missing[at - 1].last = range.last;
            self.missing.remove(at);
        }
    }

    /// Drops the oldest ranges beyond the limits.
    fn forget(&mut self) {
        if self.missing.len() <= SKIPPED_MAX {
            return;
        }
        for (cause, max) in [(Cause::Skipped, SKIPPED_MAX), (Cause::Rejected, REJECTED_MAX)] {
            let mut excess =
                self.missing.iter().filter(|range| range.cause == cause).count().saturating_sub(max);
            while excess > 0 {
                excess -= 1;
                let oldest = self.missing.iter().position(|range| range.cause == cause);
                let gone = self.missing.remove(oldest.expect("`missing` must have the counted ranges"));
                match cause {
                    Cause::Rejected => self.forgotten = self.forgotten.max(gone.last),
                    Cause::Skipped => self.dropped = self.dropped.max(gone.last),
                }
            }
        }
    }
}

/// Ranges of skipped numbers to keep. Numbers up to the newest dropped range are [`NumberStatus::PossiblyLost`].
const SKIPPED_MAX: usize = 64;
/// Ranges of rejected numbers to keep. Numbers up to the newest dropped range are answered with
/// [`NumberStatus::Forgotten`].
const REJECTED_MAX: usize = 1024;

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::{NumberStatus, ProducerV1, REJECTED_MAX, SKIPPED_MAX};

    /// Compares with a set of all numbers, in an order that a small generator draws.
    #[test]
    fn missing_numbers_are_tracked_exactly() {
        let mut draws = 1_u64;
        for _ in 0..200 {
            let (mut producer, mut emitted) = (ProducerV1::default(), BTreeSet::new());
            for _ in 0..60 {
                draws = draws.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
                let (number, is_rejected) = (1 + (draws >> 40) % 40, (draws >> 33) & 1 == 0);
                let expected =
                    if emitted.contains(&number) { NumberStatus::Emitted } else { NumberStatus::NotEmitted };
                assert_eq!(producer.status(number), expected, "{number} of {producer:?}");
                if is_rejected && producer.last() > 0 {
                    producer.handle_rejected(number);
                } else if expected == NumberStatus::NotEmitted {
                    producer.handle_emitted(number);
                    emitted.insert(number);
                }
                let (last, missing) = (producer.last(), producer.missing().to_vec());
                if last > 0 {
                    assert_eq!(ProducerV1::restore(last, 0, missing).as_ref(), Some(&producer));
                }
            }
        }
    }

    #[test]
    fn a_producer_in_order_costs_one_number() {
        let mut producer = ProducerV1::default();
        (1..10_000).for_each(|number| producer.handle_emitted(number));
        assert!(!producer.has_history());
    }

    #[test]
    fn sparse_numbers_are_never_emitted_twice() {
        let mut producer = ProducerV1::default();
        (1..10_000).for_each(|number| producer.handle_emitted(number * 1000));
        assert!(producer.missing().len() <= SKIPPED_MAX + 1);
        assert!((2..9_935).all(|number| producer.status(number * 1000) == NumberStatus::PossiblyLost));
        assert!((9_935..10_000).all(|number| producer.status(number * 1000) == NumberStatus::Emitted));
        assert_eq!(producer.status(9_998_999), NumberStatus::NotEmitted);
    }

    #[test]
    fn a_rejected_number_is_never_taken_for_an_emitted_one() {
        let mut producer = ProducerV1::default();
        producer.handle_emitted(1);
        let count = 3 * REJECTED_MAX as u64;
        for number in 1..=count {
            producer.handle_rejected(2 * number);
            producer.handle_emitted(2 * number + 1);
        }
        assert_eq!(producer.missing().len(), REJECTED_MAX);
        assert_eq!(producer.status(2), NumberStatus::Forgotten);
        assert_eq!(producer.status(2 * count), NumberStatus::NotEmitted);
        assert!((1..=count).all(|number| producer.status(2 * number) != NumberStatus::Emitted));
    }

    #[test]
    fn the_maximum_number_can_be_emitted_and_rejected() {
        let mut producer = ProducerV1::default();
        producer.handle_emitted(1);
        producer.handle_rejected(u64::MAX);
        producer.handle_emitted(5);
        assert_eq!(producer.status(u64::MAX), NumberStatus::NotEmitted);
        producer.handle_emitted(u64::MAX);
        assert_eq!(
            (producer.status(u64::MAX), producer.status(4)),
            (NumberStatus::Emitted, NumberStatus::NotEmitted)
        );
    }
}
