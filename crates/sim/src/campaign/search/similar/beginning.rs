//! The starts and the branch points of similar runs.

use crate::campaign::replay_line::Replay;
use crate::random::choice::{ChoiceFamily, is_branched};
use crate::random::stream::Stream;
use crate::run::outline::Outline;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    Rate,
    /// The field says whether the failure has also occurred from another start than the saved one.
    Recheck {
        has_several_starts: bool,
    },
}

#[derive(Clone, Copy)]
pub(super) struct Beginnings {
    saved: Outline,
    /// The early point and the main one. `None` if all runs begin at the start.
    points: Option<(u64, u64)>,
    first_start: u64,
}

/// The beginning of one run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Beginning {
    pub(super) outline: Outline,
    /// Whether the rate of the failure was measured with such runs.
    pub(super) is_evidence: bool,
}

impl Beginnings {
    /// `points` are those of the present program. A change can have moved them behind the race, so no run begins later
    /// than the `saved` one.
    pub(super) fn new(saved: &Replay, faults: usize, points: &[u64]) -> Self {
        let (outline, tape) = Outline::split(saved.tape.clone());
        let has_order = tape
            .is_some_and(|it| !is_branched(&it) && it.keys().any(|key| key.family == ChoiceFamily::Schedule));
        // Any other failure may need only its start, which has the hash seeds.
        let limit = outline.point.filter(|_| faults > 0 || has_order);
        let points = limit.and_then(|limit| Some((limit.min(*points.first()?), limit.min(*points.last()?))));
        Self {
            saved: outline,
            points,
            first_start: Stream::from_seed(saved.seed).fork("starts").nth(0) >> 36,
        }
    }

    pub(super) fn main_point(&self) -> Option<u64> {
        self.points.map(|(_, main)| main)
    }

    /// These beginnings, and those whose main runs begin at the early point, and at the start.
    pub(super) fn ever_earlier(self) -> [Self; 3] {
        let early = self.points.map(|(early, _)| (early, early));
        [self.points, early, None].map(|points| Self { points, ..self })
    }

    /// The beginning of most runs, after `made` runs.
    pub(super) fn main(&self, purpose: Purpose, made: usize) -> Beginning {
        let start = match purpose {
            Purpose::Recheck { has_several_starts: false } => self.saved.start,
            _ => Some(self.first_start + (made / RUNS_PER_START) as u64),
        };
        let point = self.main_point();
        Beginning { outline: Outline { start: point.and(start), point, ..self.saved }, is_evidence: true }
    }

    /// The beginning of the probe that follows `probes` other probes, and `made` runs in all.
    pub(super) fn of_probe(&self, purpose: Purpose, probes: usize, made: usize) -> Beginning {
        let chosen = self.ever_earlier()[[0, 0, 1, 0, 2][probes % 5]];
        Beginning { is_evidence: false, ..chosen.main(purpose, made) }
    }

    /// The beginning of the run that follows `drawn` runs that are not probes, and `made` runs in all.
    pub(super) fn of_run(&self, purpose: Purpose, drawn: usize, made: usize) -> Beginning {
        let [_, early, whole] = self.ever_earlier();
        let chosen = match (purpose, drawn % 12) {
            (Purpose::Recheck { has_several_starts: false }, _) => return whole.main(purpose, made),
            (Purpose::Recheck { .. }, 3 | 8) => whole,
            (Purpose::Recheck { .. }, 6 | 7) => early,
            _ => *self,
        };
        Beginning { is_evidence: chosen.points == self.points, ..chosen.main(purpose, made) }
    }
}

const RUNS_PER_START: usize = 24;
