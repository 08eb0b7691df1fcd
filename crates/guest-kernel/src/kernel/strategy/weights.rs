//! Chooses the atomic operations at which a thread may be preempted, with a preference for rare ones.
//!
//! The first visit of a context is a candidate with a probability of about 1 / rarity. The probability falls with each
//! further visit, so a hot loop does not drown a window that opens once. The next candidate of each context is drawn in
//! advance, and the visits before it need no trap.

use std::collections::BTreeMap;

use crate::kernel::rng::Rng;
use crate::wire::Odds;

#[derive(Debug)]
pub(super) struct Weights {
    odds: Option<Odds>,
    contexts: BTreeMap<usize, Context>,
    admitted: u64,
    rng: Rng,
}

#[derive(Debug)]
struct Context {
    /// Number of visits so far.
    visits: u64,
    /// The number of the visit that is the next candidate.
    due: u64,
    /// Number of visits until the next one that the kernel sees.
    stride: u16,
}

/// A visit that the kernel sees.
#[derive(Clone, Copy, Debug)]
pub(super) struct Seen {
    pub(super) is_due: bool,
    /// Number of visits since the last one that it saw.
    pub(super) stride: u16,
    pub(super) next_stride: u16,
}

impl Weights {
    pub(super) fn new(seed: u64) -> Self {
        Self { odds: None, contexts: BTreeMap::new(), admitted: 0, rng: Rng::new(seed) }
    }

    pub(super) fn set_odds(&mut self, odds: Option<Odds>) {
        self.odds = odds;
    }

    /// A stride that sees the first 16 visits of a context, and then ever fewer.
    pub(super) fn dense_stride(&self, context: usize) -> u16 {
        u16::try_from(1 + self.contexts.get(&context).map_or(0, |it| it.visits / 16)).unwrap_or(u16::MAX)
    }

    pub(super) fn visit(&mut self, context: usize, stride_max: u16) -> Seen {
        let mut draw =
            |visits| self.odds.map_or(u64::MAX, |odds| next_candidate(visits, odds, &mut self.rng));
        let context =
            self.contexts.entry(context).or_insert_with(|| Context { visits: 0, due: draw(0), stride: 1 });
        let stride = context.stride;
        context.visits += u64::from(stride);
        let is_due = context.visits == context.due;
        if is_due {
            context.due = draw(context.visits);
        }
        context.stride = u16::try_from(context.due - context.visits).unwrap_or(u16::MAX).min(stride_max);
        Seen { is_due, stride, next_stride: context.stride }
    }

    /// Whether a due visit becomes a candidate. A large program has thousands of contexts, so each candidate makes the
    /// next one less likely. Their number grows with the square root of the due visits.
    pub(super) fn admits(&mut self, is_bookkeeping: bool) -> bool {
        let odds = (CROWD + self.admitted) * if is_bookkeeping { BOOKKEEPING_ODDS } else { 1 };
        let is_admitted = self.rng.next_u64() % odds < CROWD;
        self.admitted += u64::from(is_admitted);
        is_admitted
    }
}

/// Draws the number of the first candidate after `visits` visits.
///
/// With `h` as the half-life, no visit from `k` to `n` is a candidate with the probability
/// ((`k` + `h`) / (`n` + `h`)) ^ (`h` / rarity). This function inverts that. It uses only operations that IEEE 754
/// defines exactly, so each machine computes the same.
#[expect(
    clippy::cast_precision_loss,
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "a draw"
)]
fn next_candidate(visits: u64, Odds { rarity, half_life }: Odds, rng: &mut Rng) -> u64 {
    let inverse = u64::MAX as f64 / rng.next_u64().max(1) as f64;
    let root = (0..half_life.ilog2()).fold(inverse, |root, _| root.sqrt());
    let factor = (0..rarity.ilog2()).fold(root, |power, _| power * power);
    let gap = ((visits as f64 + f64::from(half_life) - 0.5) * (factor - 1.0)) as u64;
    // A hot context keeps a small, even chance.
    visits + 1 + gap.min(rng.next_u64() % (u64::from(rarity) * GAP_MAX))
}

/// Number of candidates after which half of the due visits are admitted.
const CROWD: u64 = 16;
/// Bookkeeping is preempted this many times less often.
const BOOKKEEPING_ODDS: u64 = 16;
/// Times the rarity, the most visits between two candidates.
const GAP_MAX: u64 = 1024;
