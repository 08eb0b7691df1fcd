//! The [branch points](crate::run::outline::Outline::point) of a lone command.
//!
//! Most of an interpreter's run is the start-up of its test runner, which loads code. The *late* point skips nearly all of
//! that. It can lie behind a race, for example if a later test imports a library. So some runs begin at the *early* point,
//! before any code of the project, and one run in four begins at the start of the command. Only those have new hash seeds
//! and new states of seeded generators, so a test without threads gets few others.

mod moving;
mod simpler;

use crate::campaign::IterationControl;
use crate::world::nodes::marks::Mark;
pub(super) use simpler::shorten_story;

/// The beginnings of the runs of a search.
#[derive(Default)]
pub(super) struct Points {
    /// The result of [`choose`].
    pub(super) all: Vec<u64>,
    /// A survey of a start-up costs as much as fifty runs from the late point, where most failures are found. So only that
    /// point has delays in this many first runs, which are at most a quarter of the search.
    pub(super) late_runs: usize,
    /// Runs from the start are expensive, so this many first runs have few of them. Later ones make up for that.
    first_runs: usize,
    has_threads: bool,
}

impl Points {
    pub(super) fn new(marks: &[Mark], has_threads: bool, control: IterationControl) -> Self {
        let runs = if let IterationControl::FixedCount(count) = control { count } else { usize::MAX };
        // Surveys come between generations.
        let first_runs = (runs / 4).min(if has_threads { LATE_RUNS_MAX } else { LATE_RUNS_MAX / 2 });
        let late_runs = first_runs.saturating_sub(super::GENERATION_MIN - 1);
        Self { all: choose(marks), late_runs, first_runs: first_runs.max(3), has_threads }
    }

    /// The point of the run with this number, from 0. `None` if it begins at the start of the command.
    ///
    /// The first runs have each beginning once. Later runs with the same point follow each other, because a worker takes
    /// its late snapshot again after it has used the early one.
    pub(super) fn of_run(&self, number: usize) -> Option<u64> {
        let index = number.checked_sub(1)?;
        // The offset moves, so that no row of the table always gets these runs.
        let is_whole = match number.checked_sub(self.first_runs) {
            None => (index + 3 * (index / 8)) % 8 == 7,
            Some(later) if self.has_threads => later * 5 % 16 < 5,
            // The other runs are for the reads of clocks.
            Some(_) => return self.all.last().copied().filter(|_| number.is_multiple_of(15)),
        };
        let is_early = index == 0 || (index > self.late_runs.max(1) && (index + 14) % 16 >= 12);
        if is_early { self.all.first() } else { self.all.last() }.copied().filter(|_| !is_whole)
    }
}

/// The points for a command whose run without faults had these `marks`: none, one, or the early and the late one.
pub(super) fn choose(marks: &[Mark]) -> Vec<u64> {
    let all = marks.last().map_or(0, |mark| mark.loads);
    let ends_start_up = |mark: &&Mark| {
        // Towards the end of the loading, a new thread is more likely that of a test than that of the runtime.
        let rest_one_in = if mark.is_thread() { 4 } else { 32 };
        all - mark.loads <= all / rest_one_in
    };
    let mut points: Vec<u64> = [marks.first(), marks.iter().find(ends_start_up)]
        .iter()
        .flatten()
        .map(|mark| mark.position)
        .collect();
    points.dedup();
    points
}

const LATE_RUNS_MAX: usize = 64;

#[cfg(test)]
mod tests {
    use super::{IterationControl, Mark, Points, choose};

    fn marks(pairs: &[(u64, u64)]) -> Vec<Mark> {
        pairs.iter().map(|&(position, loads)| Mark { position, loads }).collect()
    }

    #[test]
    fn the_points_skip_the_loading_of_code_and_no_more() {
        type Case = (&'static str, &'static [(u64, u64)], &'static [u64]);
        let cases: [Case; 6] = [
            ("a compiled test", &[], &[]),
            ("a script", &[(1_000, 5)], &[1_000]),
            (
                "each test has a thread",
                &[(1_000, 300), (1_001, 400), (1_002, 450), (1_003, 451)],
                &[1_000, 1_001],
            ),
            ("each test has a small file", &[(1_000, 20), (2_000, 400), (3_000, 401)], &[1_000, 2_000]),
            ("the runtime has a thread", &[(1_000, 20), (1_001, 20), (2_000, 400)], &[1_000, 2_000]),
            ("the second test imports", &[(1_000, 90), (1_001, 100), (1_002, 900)], &[1_000, 1_002]),
        ];
        for (name, pairs, points) in cases {
            assert_eq!(choose(&marks(pairs)), points, "{name}");
        }
    }

    #[test]
    fn a_search_of_any_length_begins_one_run_in_four_at_the_start() {
        for count in 3..=256 {
            let points =
                Points::new(&marks(&[(1_000, 1), (2_000, 100)]), true, IterationControl::FixedCount(count));
            let runs: Vec<_> = (0..count).map(|number| points.of_run(number)).collect();
            assert_eq!(runs[..3], [None, Some(1_000), Some(2_000)]);
            let share = |point| runs.iter().filter(|it| **it == point).count();
            assert!(share(None) * 4 >= count, "{count}: {runs:?}");
            assert!(count <= 32 || share(Some(1_000)) * 10 >= count, "{count}: {runs:?}");
        }
    }

    #[test]
    fn a_test_without_threads_begins_most_runs_at_the_start() {
        let points = Points::new(&marks(&[(1_000, 1)]), false, IterationControl::FixedCount(256));
        assert_eq!((0..256).filter(|number| points.of_run(*number).is_none()).count(), 214);
    }
}
