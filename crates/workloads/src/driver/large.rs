//! Large values. A value stays a number, whose upper digits say how many bytes it takes. So an adapter needs no state.

use std::cell::Cell;
use std::time::Duration;

use samestep_provider_traits::{RandomProvider, TimeProvider};
use samestep_sim::{SimContext, Test};

use crate::generators::one_of;

/// The digits of `value`, with leading zeros up to the size that [`Workload::value_bytes`] has drawn for it. An adapter
/// writes this text instead of `value.to_string()`. `str::parse` reads it back.
///
/// [`Workload::value_bytes`]: crate::Workload::value_bytes
///
/// ```
/// assert_eq!(samestep_workloads::padded(17), "17");
/// ```
pub fn padded(value: u64) -> String {
    let (digits, bytes) = (value.to_string(), usize::try_from(value / SIZE_UNIT).unwrap_or(usize::MAX));
    "0".repeat(bytes.min(BYTES_MAX).saturating_sub(digits.len())) + &digits
}

pub(super) const fn is_large(value: u64) -> bool {
    value >= SIZE_UNIT
}

/// Chooses the large writes of one run. At most one is in flight, so the links can carry them all.
pub(super) struct LargeValues {
    bytes_max: u64,
    /// Whether the run has them although its links are fast.
    is_drawn: bool,
    /// The earliest time of the next one. `None` while one is in flight.
    due: Cell<Option<Duration>>,
}

impl LargeValues {
    pub(super) fn draw(test: &mut Test, bytes_max: usize) -> Self {
        let bytes_max = bytes_max as u64;
        test.expect_large_values(bytes_max);
        Self {
            bytes_max,
            is_drawn: one_of(test, [false, false, false, true]),
            due: Cell::new(Some(Duration::ZERO)),
        }
    }

    /// Makes `value` large if one is due, and returns whether it has. [`Self::handle_end`] must then follow.
    pub(super) fn enlarge(&self, node: &SimContext, value: &mut u64) -> bool {
        let is_narrow = node.narrow_bandwidth().is_some();
        let is_due =
            (is_narrow || self.is_drawn) && self.due.get().is_some_and(|due| due <= node.time().now());
        if is_due {
            // On narrow links, smaller values would hide that the largest starve.
            let halvings = if is_narrow { 0 } else { node.random().random_range(0..HALVINGS_MAX) };
            *value += (self.bytes_max >> halvings).max(1) * SIZE_UNIT;
            self.due.set(None);
        }
        is_due
    }

    pub(super) fn handle_end(&self, node: &SimContext, pause: Duration) {
        self.due.set(Some(node.time().now() + pause));
    }

    /// The time that a call gets beyond its timeout. It may wait for a large value that crosses several links.
    pub(super) fn extra_time(&self, node: &SimContext) -> Duration {
        let millis =
            node.narrow_bandwidth().map_or(0, |bandwidth| 1000 * CROSSINGS * self.bytes_max / bandwidth);
        Duration::from_millis(millis)
    }
}

pub(crate) const BYTES_MAX: usize = 64 << 20;
/// No run writes this many values.
const SIZE_UNIT: u64 = 1_000_000_000;
const HALVINGS_MAX: u32 = 8;
const CROSSINGS: u64 = 8;
