//! The points of a run at which faults hit, and the order in which a search tries them.

use std::collections::BTreeMap;
use std::fmt;

use samestep_sim::crash::{Action, Fill, Plan, Reach, Step, Walk};

use super::baseline::Baseline;
use super::{calls, patterns};
use crate::args::{Disk, Fault};

pub(super) struct Point {
    /// The index of the step that a kill or a power cut follows, and that a full disk hits.
    pub(super) step: usize,
    pub(super) faults: Vec<Fault>,
    pub(super) fills: Vec<Fill>,
}

/// One fault. Its text is the replay line of a failure.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Crash {
    Kill {
        step: usize,
    },
    /// `plan` is an index in [`Losses::plans`].
    PowerCut {
        step: usize,
        losses: Losses,
        plan: usize,
    },
    FullDisk(Fill),
}

/// A family of power cuts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Losses {
    /// The recent changes, on ext4.
    Near,
    /// Older ones too, at the last point that can lose them.
    Far,
    /// The entries of one directory, which only the POSIX model loses alone.
    Posix,
}

/// The crashes that one walk over the recording tries.
#[derive(Clone, Copy)]
pub(super) enum Pass {
    Kills,
    PowerCuts(Losses),
}

/// The points that have one of `faults`, in rounds. The first round has the first point of each pattern of calls.
pub(super) fn rounds(baseline: &Baseline, faults: &[Fault]) -> Vec<Vec<Point>> {
    let (steps, patterns) = (baseline.steps(), patterns::of_steps(baseline));
    let mut groups: BTreeMap<_, Vec<Point>> = BTreeMap::new();
    for point in find(baseline, faults) {
        groups
            .entry((patterns[point.step], point.faults.clone(), point.fills.len()))
            .or_default()
            .push(point);
    }
    let mut rounds: BTreeMap<u32, Vec<Point>> = BTreeMap::new();
    for mut group in groups.into_values() {
        let brief = brief_fills(&steps[group[0].step], &group[0].fills);
        group[0].fills.extend(brief);
        let count = group.len();
        for (index, point) in group.into_iter().enumerate() {
            rounds.entry(round_of(index, count)).or_default().push(point);
        }
    }
    for round in rounds.values_mut() {
        round.sort_by_key(|point| point.step);
    }
    rounds.into_values().collect()
}

fn find(baseline: &Baseline, faults: &[Fault]) -> Vec<Point> {
    let (steps, subject) = (baseline.steps(), baseline.subject());
    let is_inside = |step: &Step| calls::paths(step).any(|path| baseline.area().contains(path));
    // A file outside can be the source of a later change.
    let last_inside = steps.iter().rposition(is_inside).unwrap_or(0);
    let (mut points, mut used_blocks) = (Vec::new(), 0);
    for (index, step) in steps.iter().enumerate() {
        let can_crash = match step.action {
            _ if step.is_amid_stores => false,
            Action::Start | Action::End | Action::Write { is_mapped: true, .. } => true,
            // This is the last chance to lose the older writes.
            _ if calls::is_sync(&steps[index + 1]) && is_inside(&steps[index + 1]) => true,
            Action::Output => subject.check.is_some(),
            _ => is_inside(step),
        };
        let mut fills = Vec::new();
        if step.blocks > 0 && index <= last_inside && faults.contains(&Fault::FullDisk) {
            fills
                .extend([0, step.blocks - 1].map(|free| Fill { blocks: used_blocks + free, failures: None }));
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

/// The same full disks, but with space again after the first `ENOSPC`, or right after a short write.
fn brief_fills(step: &Step, lasting: &[Fill]) -> Vec<Fill> {
    let mut fills = Vec::new();
    for (index, fill) in lasting.iter().enumerate() {
        let can_be_short = match step.action {
            Action::Write { offset, is_overwrite, .. } => {
                index > 0 || is_overwrite || offset % BLOCK_BYTES > 0
            }
            _ => false,
        };
        if can_be_short {
            fills.push(Fill { failures: Some(2), ..*fill });
        }
        if !can_be_short || index + 1 == lasting.len() {
            fills.push(Fill { failures: Some(1), ..*fill });
        }
    }
    fills
}

/// The round for one of the `count` points of a pattern. Each round needs a pass over the recording, so each has four times
/// the points of the one before, at even distances.
fn round_of(index: usize, count: usize) -> u32 {
    count.next_power_of_two().ilog2().saturating_sub(index.trailing_zeros()).div_ceil(2)
}

impl Pass {
    /// The passes with the fewest states come first, and the passes of ext4 before the others.
    pub(super) fn all(disk: Disk) -> impl Iterator<Item = Self> {
        let losses =
            [Losses::Near, Losses::Far].into_iter().chain((disk == Disk::Posix).then_some(Losses::Posix));
        [Self::Kills].into_iter().chain(losses.map(Self::PowerCuts))
    }

    pub(super) const fn fault(self) -> Fault {
        match self {
            Self::Kills => Fault::Kill,
            Self::PowerCuts(_) => Fault::PowerCut,
        }
    }

    pub(super) fn walk(self, baseline: &Baseline) -> Walk<'_> {
        if matches!(self, Self::PowerCuts(Losses::Posix)) {
            baseline.walk().on_posix()
        } else {
            baseline.walk()
        }
    }

    /// The steps of those `points` that have crashes of this pass.
    pub(super) fn steps(self, baseline: &Baseline, points: &[Point]) -> Vec<usize> {
        let has_reach = |step: &usize| {
            !matches!(self, Self::PowerCuts(Losses::Far))
                || baseline.end.run.recording.reach(*step, true).is_some()
        };
        points
            .iter()
            .filter(|it| it.faults.contains(&self.fault()))
            .map(|it| it.step)
            .filter(has_reach)
            .collect()
    }

    /// Advances the walk to `step`, and returns the crashes after that.
    pub(super) fn crashes(self, baseline: &Baseline, walk: &mut Walk<'_>, step: usize) -> Vec<(Crash, Plan)> {
        walk.advance(step);
        let Self::PowerCuts(losses) = self else { return vec![(Crash::Kill { step }, Plan::KEEPS_ALL)] };
        let crashes = (0..).map(|plan| Crash::PowerCut { step, losses, plan });
        // The first plan loses nothing, and the near ones have had it.
        crashes.zip(losses.plans(baseline, walk, step)).skip((losses != Losses::Near).into()).collect()
    }
}

impl Losses {
    /// The walk must be that of their pass, and must have reached `step`.
    pub(super) fn plans(self, baseline: &Baseline, walk: &mut Walk<'_>, step: usize) -> Vec<Plan> {
        let reach = baseline.end.run.recording.reach(step, self != Self::Near).unwrap_or(Reach::RECENT);
        if self == Self::Posix { walk.directory_plans(baseline.area(), reach) } else { walk.plans(reach) }
    }

    /// As in a replay line.
    const fn name(self) -> &'static str {
        match self {
            Self::Near => "near",
            Self::Far => "far",
            Self::Posix => "posix",
        }
    }
}

impl Crash {
    pub(super) const fn needs_posix(self) -> bool {
        matches!(self, Self::PowerCut { losses: Losses::Posix, .. })
    }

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
            ["power_cut", step, name, plan] => Self::PowerCut {
                step: step.parse().ok()?,
                losses: [Losses::Near, Losses::Far, Losses::Posix]
                    .into_iter()
                    .find(|it| it.name() == name)?,
                plan: plan.parse().ok()?,
            },
            ["full_disk", blocks] => Self::FullDisk(Fill { blocks: blocks.parse().ok()?, failures: None }),
            ["full_disk", blocks, failures] => {
                Self::FullDisk(Fill { blocks: blocks.parse().ok()?, failures: Some(failures.parse().ok()?) })
            }
            _ => return None,
        })
    }
}

impl fmt::Display for Crash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:", self.fault().name())?;
        match *self {
            Self::Kill { step } => write!(f, "{step}"),
            Self::PowerCut { step, losses, plan } => write!(f, "{step}:{}:{plan}", losses.name()),
            Self::FullDisk(Fill { blocks, failures: None }) => write!(f, "{blocks}"),
            Self::FullDisk(Fill { blocks, failures: Some(failures) }) => write!(f, "{blocks}:{failures}"),
        }
    }
}

pub(super) const BLOCK_BYTES: u64 = 4096;

#[cfg(test)]
mod tests {
    use super::round_of;

    #[test]
    fn repetitions_follow_the_first_round_and_are_spread_over_the_run() {
        let round =
            |number, count| (0..count).filter(|index| round_of(*index, count) == number).collect::<Vec<_>>();
        assert!((1..40).all(|count| round(0, count) == [0]));
        assert_eq!(round(1, 400), [128, 256, 384]);
    }
}
