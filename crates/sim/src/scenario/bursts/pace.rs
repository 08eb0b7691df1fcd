//! The times of the bursts of a run.

use std::time::Duration;

use crate::random::choice::{ChoiceFamily, Choices};
use crate::scenario::decider::Decider;

/// Decides when the bursts of a run are due, counted from the start of its faults.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pace {
    kind: Kind,
    /// How long faults act.
    duration: Duration,
    /// Whether the first burst is due at once, because the run tests faults during its setup.
    hits_setup: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// A burst every few seconds.
    Frequent,
    /// Like [`Self::Frequent`], and a rare event can begin a burst early.
    AtRareEvents,
    /// Few and late bursts. Even a system with long timeouts recovers between them.
    Sparse,
}

impl Pace {
    /// Draws the pace of a run. Returns `None` if its faults are dense: they then act all the time.
    pub(in crate::scenario) fn draw(
        choices: &mut Choices,
        duration: Duration,
        is_datacenter: bool,
        hits_setup: bool,
    ) -> Option<Self> {
        let kinds: &[Option<Kind>] = if is_datacenter { &DATACENTER } else { &SWARM };
        let index = choices.pick(ChoiceFamily::Setup, SITE, kinds.len() as u64);
        Some(Self { kind: kinds[usize::try_from(index).unwrap_or(0)]?, duration, hits_setup })
    }

    pub(in crate::scenario) fn is_sparse(self) -> bool {
        self.kind == Kind::Sparse
    }

    pub(super) const fn duration(self) -> Duration {
        self.duration
    }

    pub(super) const fn hits_setup(self) -> bool {
        self.hits_setup
    }

    pub(super) fn hits_rare_events(self) -> bool {
        self.kind == Kind::AtRareEvents
    }

    /// Some runs have an early burst. It hits the first start, and a workload that ends within milliseconds.
    pub(super) fn first_due(self, schedule: &Decider<'_>) -> Option<Duration> {
        match schedule.seeded_index(6)? {
            _ if self.hits_setup => Some(Duration::ZERO),
            _ if self.is_sparse() => self.gap(schedule),
            0 => Some(Duration::ZERO),
            1 => Some(self.unit() / (1 << schedule.seeded_index(EARLY_HALVINGS)?)),
            _ => self.gap(schedule),
        }
    }

    /// The time from one burst until the next is due.
    pub(super) fn gap(self, schedule: &Decider<'_>) -> Option<Duration> {
        let range = match self.kind {
            Kind::Sparse => {
                let longest = (self.duration / 5 * 4).min(SPARSE_GAP_MAX);
                longest / 2..longest
            }
            Kind::Frequent | Kind::AtRareEvents => self.unit() / 2..self.unit() * 3,
        };
        Some(schedule.seeded(&range)?.max(GAP_MIN))
    }

    /// The last burst comes shortly before faults are healed.
    pub(super) fn last_due(self, schedule: &Decider<'_>) -> Option<Duration> {
        Some(self.duration.saturating_sub(schedule.seeded(&(self.unit() / 4..self.unit()))?))
    }

    /// The minimum length of a burst, which is also its longest wait for an event.
    pub(super) fn window(self, burst: &Decider<'_>) -> Option<Duration> {
        burst.seeded(&(self.unit() / 4..self.unit()))
    }

    /// The minimum quiet time after a burst of this length.
    pub(super) fn quiet_after(self, length: Duration) -> Duration {
        (length / 2).max(self.unit() / 2)
    }

    /// The longest wait for progress after a burst.
    pub(super) fn recovery_max(self) -> Duration {
        (self.duration / 2).min(RECOVERY_MAX)
    }

    /// One second, or less if faults act for less than ten.
    fn unit(self) -> Duration {
        (self.duration / 10).min(Duration::from_secs(1))
    }
}

/// The paces, each as often as it is drawn. The first is the default outcome.
const SWARM: [Option<Kind>; 5] =
    [Some(Kind::Frequent), Some(Kind::Frequent), Some(Kind::AtRareEvents), Some(Kind::AtRareEvents), None];
const DATACENTER: [Option<Kind>; 10] = [
    Some(Kind::Frequent),
    Some(Kind::AtRareEvents),
    Some(Kind::AtRareEvents),
    Some(Kind::Sparse),
    Some(Kind::Sparse),
    Some(Kind::Sparse),
    Some(Kind::Sparse),
    Some(Kind::Sparse),
    Some(Kind::Sparse),
    None,
];
const SITE: u32 = 2_003;
/// An early burst comes after 1 ms to 1 s.
const EARLY_HALVINGS: usize = 11;
const GAP_MIN: Duration = Duration::from_micros(1);
const SPARSE_GAP_MAX: Duration = Duration::from_secs(30);
const RECOVERY_MAX: Duration = Duration::from_secs(60);
