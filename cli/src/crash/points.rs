//! The points of a run at which faults hit, and the order in which a search tries them.

use std::fmt;

use samestep_sim::crash::{Action, Fill, Step};

use super::baseline::Baseline;
use super::calls;
use crate::args::Fault;

pub(super) struct Point {
    /// The index of the step that a kill or a power cut follows, and that a full disk hits.
    pub(super) step: usize,
    pub(super) faults: Vec<Fault>,
    pub(super) fills: Vec<Fill>,
}

/// One fault. Its text is the replay line of a failure.
#[derive(Clone, Copy)]
pub(super) enum Crash {
    Kill {
        step: usize,
    },
    /// `plan` is an index in the plans for the reach of the step.
    PowerCut {
        step: usize,
        is_far: bool,
        plan: usize,
    },
    FullDisk(Fill),
}

/// The points that have one of `faults`.
pub(super) fn find(baseline: &Baseline, faults: &[Fault]) -> Vec<Point> {
    let (steps, subject) = (baseline.steps(), baseline.subject());
    let is_inside = |step: &Step| calls::paths(step).any(|path| path.starts_with(subject.top()));
    // A file outside can be the source of a later change.
    let last_inside = steps.iter().rposition(is_inside).unwrap_or(0);
    let (mut points, mut used_blocks) = (Vec::new(), 0);
    for (index, step) in steps.iter().enumerate() {
        let can_crash = match step.action {
            _ if step.is_amid_stores => false,
            Action::Start | Action::End | Action::Write { is_mapped: true, .. } => true,
            Action::Output => subject.check.is_some(),
            _ => is_inside(step),
        };
        let mut fills = Vec::new();
        if step.blocks > 0 && index <= last_inside && faults.contains(&Fault::FullDisk) {
            fills.extend([0, step.blocks - 1].map(|free| Fill { blocks: used_blocks + free }));
            fills.dedup();
        }
        used_blocks += step.blocks;
        let applies = |fault: &Fault| if *fault == Fault::FullDisk { !fills.is_empty() } else { can_crash };
        let faults: Vec<Fault> = faults.iter().copied().filter(applies).collect();
        if !faults.is_empty() {
            points.push(Point { step: index, faults, fills });
        }
    }
    points
}

/// Divides the points into rounds. The first has the last point, and each further one about doubles their number.
/// Multiples of the golden ratio spread each round over the run, and over the calls of a loop.
pub(super) fn rounds(points: &[Point]) -> Vec<Vec<&Point>> {
    let round = |level| {
        let numbered = points.iter().zip((0..points.len() as u64).rev());
        numbered
            .filter(|(_, later_count)| later_count.wrapping_mul(GOLDEN_RATIO).leading_zeros() == level)
            .map(|(point, _)| point)
            .collect()
    };
    (0..=u64::BITS).rev().map(round).filter(|round: &Vec<_>| !round.is_empty()).collect()
}

impl Crash {
    pub(super) const fn fault(self) -> Fault {
        match self {
            Self::Kill { .. } => Fault::Kill,
            Self::PowerCut { .. } => Fault::PowerCut,
            Self::FullDisk(_) => Fault::FullDisk,
        }
    }

    pub(super) fn parse(line: &str) -> Option<Self> {
        Some(match line.split(':').collect::<Vec<_>>()[..] {
            ["kill", step] => Self::Kill { step: step.parse().ok()? },
            ["power_cut", step, reach @ ("near" | "far"), plan] => {
                Self::PowerCut { step: step.parse().ok()?, is_far: reach == "far", plan: plan.parse().ok()? }
            }
            ["full_disk", blocks] => Self::FullDisk(Fill { blocks: blocks.parse().ok()? }),
            _ => return None,
        })
    }
}

impl fmt::Display for Crash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:", self.fault().name())?;
        match *self {
            Self::Kill { step } => write!(f, "{step}"),
            Self::PowerCut { step, is_far, plan } => {
                write!(f, "{step}:{}:{plan}", if is_far { "far" } else { "near" })
            }
            Self::FullDisk(fill) => write!(f, "{}", fill.blocks),
        }
    }
}

/// Its fraction, in 64 bits.
const GOLDEN_RATIO: u64 = 0x9e37_79b9_7f4a_7c15;

#[cfg(test)]
mod tests {
    use super::{Point, rounds};

    #[test]
    fn each_round_is_spread_over_the_run() {
        let points: Vec<_> =
            (0..400).map(|step| Point { step, faults: Vec::new(), fills: Vec::new() }).collect();
        let steps: Vec<Vec<_>> =
            rounds(&points).iter().map(|round| round.iter().map(|it| it.step).collect()).collect();
        assert_eq!((&steps[0][..], steps.concat().len()), (&[399][..], 400));
        let early = steps[..steps.len() - 4].concat();
        assert!(early.len() < 30, "{early:?}");
        assert!((0..10).all(|tenth| early.iter().any(|step| step / 40 == tenth)), "{early:?}");
        assert!((0..4).all(|call| early.iter().any(|step| step % 4 == call)), "{early:?}");
    }
}
