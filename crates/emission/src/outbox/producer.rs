//! A producer, under the rules before or after the upgrade record.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use samestep_replay_traits::Index;

use super::producer_v1::ProducerV1;
use crate::ids::number::ProducerId;
use crate::window::{NumberStatus, Window};

/// The state that an outbox tracks for one producer. [`Outbox::producers`](crate::Outbox::producers) lists
/// all producers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ProducerInfo {
    /// The id that the producer puts into its [`Origin`](crate::Origin).
    pub id: ProducerId,
    /// The highest number among the producer's emitted events.
    pub number: u64,
    /// Index of the log entry of the producer's most recent event. A low index indicates an idle producer.
    /// `None` if the producer emitted nothing since the [upgrade record](crate::Outbox::upgrade_record).
    pub commit: Option<Index>,
}

/// The state of one producer. All producers of an outbox have the same variant.
#[derive(Clone, Debug)]
pub(super) enum Producer {
    /// Before the upgrade record.
    V1(ProducerV1),
    /// After the upgrade record.
    V2(Window),
}

impl Producer {
    pub(super) fn info(&self, id: ProducerId) -> ProducerInfo {
        let (number, commit) = match self {
            Self::V1(producer) => (producer.last(), None),
            Self::V2(window) => (window.last, Some(window.commit).filter(|commit| commit.get() > 0)),
        };
        ProducerInfo { id, number, commit }
    }

    #[inline]
    pub(super) fn status(&self, number: u64) -> NumberStatus {
        match self {
            Self::V1(producer) => producer.status(number),
            Self::V2(window) => window.status(number),
        }
    }

    /// The ranges below the highest number that are known not to be emitted, in ascending order.
    pub(super) fn gaps(&self) -> impl Iterator<Item = RangeInclusive<u64>> {
        let (old, new) = match self {
            Self::V1(producer) => (Some(producer), None),
            Self::V2(window) => (None, Some(window)),
        };
        let new = new.into_iter().flat_map(|window| &window.gaps).map(|(&first, &last)| first..=last);
        old.into_iter().flat_map(ProducerV1::gaps).chain(new)
    }

    /// Records that log entry `commit` emitted event `number`, whose status was [`NumberStatus::NotEmitted`].
    #[inline]
    pub(super) fn handle_emitted(&mut self, number: u64, commit: Index) {
        match self {
            Self::V1(producer) => producer.handle_emitted(number),
            Self::V2(window) => window.handle_emitted(number, commit),
        }
    }

    /// Converts the state to the current rules. Reads only the fields that a snapshot stores, so all replicas agree.
    pub(super) fn upgrade(&mut self) {
        let Self::V1(old) = self else { return };
        let mut gaps = BTreeMap::new();
        for range in old.gaps() {
            match gaps.last_entry() {
                Some(mut before) if *before.get() + 1 == *range.start() => drop(before.insert(*range.end())),
                _ => drop(gaps.insert(*range.start(), *range.end())),
            }
        }
        let forgotten = old.forgotten().min(old.last()).max(old.dropped_bound());
        *self = Self::V2(Window { last: old.last(), commit: Index::default(), forgotten, gaps });
    }
}
