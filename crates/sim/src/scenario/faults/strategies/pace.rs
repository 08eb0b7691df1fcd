//! The times of the bursts of a run.

use std::time::Duration;

use crate::random::choice::{ChoiceFamily, Choices};
use crate::random::setup_sites::PACE;
use crate::scenario::faults::decider::Decider;

/// Decides when the bursts of a run are due, counted from the start of its faults.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pace {
    kind: Kind,
    /// How long faults act.
    duration: Duration,
    /// The typical length of a burst.
    unit: Duration,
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
    /// Only the last burst. It is due early, so it has time to wait for its event.
    Single,
}

impl Pace {
    /// Draws the pace of a run. Returns `None` if its faults are dense: they then act all the time.
    pub(crate) fn draw(
        choices: &mut Choices,
        duration: Duration,
        is_datacenter: bool,
        hits_setup: bool,
    ) -> Option<Self> {
        let kinds: &[Option<Kind>] = if is_datacenter { &DATACENTER } else { &SWARM };
        let index = choices.pick(ChoiceFamily::Setup, PACE, kinds.len() as u64);
        Some(Self {
            kind: kinds[usize::try_from(index).unwrap_or(0)]?,
            hits_setup,
            ..Self::frequent(duration)
        })
    }

    pub(crate) fn frequent(duration: Duration) -> Self {
        Self { kind: Kind::Frequent, duration, unit: (duration / 10).min(UNIT_MAX), hits_setup: false }
    }

    pub(crate) fn single(duration: Duration) -> Self {
        Self { kind: Kind::Single, ..Self::frequent(duration) }
    }

    /// The system is as slow as in a full run. So a short one has fewer bursts, and not briefer ones.
    pub(crate) fn for_short_run(self) -> Self {
        let kind = if self.is_sparse() && self.duration < RECOVERY_MIN { Kind::Single } else { self.kind };
        Self { kind, unit: (self.duration / 2).min(UNIT_MAX), ..self }
    }

    pub(crate) fn is_sparse(self) -> bool {
        matches!(self.kind, Kind::Sparse | Kind::Single)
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
            1 => Some(self.unit / (1 << schedule.seeded_index(EARLY_HALVINGS)?)),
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
            Kind::Single => return Some(self.duration),
            Kind::Frequent | Kind::AtRareEvents => self.unit / 2..self.unit * 3,
        };
        Some(schedule.seeded(&range)?.max(GAP_MIN))
    }

    /// The last burst comes shortly before faults are healed.
    pub(super) fn last_due(self, schedule: &Decider<'_>) -> Option<Duration> {
        let lead = if self.kind == Kind::Single {
            self.duration / 2..self.duration
        } else {
            self.unit / 4..self.unit
        };
        Some(self.duration.saturating_sub(schedule.seeded(&lead)?))
    }

    /// The minimum length of a burst, which is also its longest wait for an event.
    pub(super) fn window(self, burst: &Decider<'_>) -> Option<Duration> {
        burst.seeded(&(self.unit / 4..self.unit))
    }

    /// The minimum quiet time after a burst of this length.
    pub(super) fn quiet_after(self, length: Duration) -> Duration {
        (length / 2).max(self.unit / 2)
    }

    /// The longest wait for progress after a burst.
    pub(super) fn recovery_max(self) -> Duration {
        (self.duration / 2).min(RECOVERY_MAX)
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
/// An early burst comes after 1 ms to 1 s.
const EARLY_HALVINGS: usize = 11;
const UNIT_MAX: Duration = Duration::from_secs(1);
const GAP_MIN: Duration = Duration::from_micros(1);
const SPARSE_GAP_MAX: Duration = Duration::from_secs(30);
/// In less time, few systems recover from a burst and work again.
pub(crate) const RECOVERY_MIN: Duration = Duration::from_secs(4);
const RECOVERY_MAX: Duration = Duration::from_secs(60);
