//! Draws the commands of a run from one test template.
//!
//! Each step is one decision, whose default outcome is no command. So shrinking removes commands without moving others.

use std::time::Duration;

use samestep_sim::Test;

use crate::plan::{Kind, Plan};

/// Commands are indices into the template.
#[derive(Clone)]
pub(super) struct Schedule {
    pub(super) template: usize,
    pub(super) first: Option<usize>,
    /// The drivers and `anytime_` commands, sorted by their times since faults began.
    pub(super) steps: Vec<(Duration, usize)>,
    pub(super) eventually: Option<usize>,
    pub(super) finally: Option<usize>,
    /// Decides between the last two if both can run.
    pub(super) prefers_eventually: bool,
}

impl Schedule {
    /// Returns `None` if the project has no template.
    pub(super) fn draw(plan: &Plan, test: &mut Test) -> Option<Self> {
        let template = one_of(test, &(0..plan.templates.len()).collect::<Vec<_>>())?;
        let commands = &plan.templates[template];
        let with = |kinds: &[Kind]| -> Vec<usize> {
            (0..commands.len()).filter(|it| kinds.contains(&commands[*it].kind)).collect()
        };
        let [first, eventually, finally] =
            [Kind::First, Kind::Eventually, Kind::Finally].map(|kind| one_of(test, &with(&[kind])));
        let prefers_eventually = test.pick(2) == 1;
        let driver = one_of(test, &with(&[Kind::Parallel, Kind::Serial, Kind::Singleton]));
        let mut repeated = with(&[Kind::Anytime]);
        if driver.is_some_and(|driver| commands[driver].kind != Kind::Singleton) {
            repeated.extend(with(&[Kind::Parallel, Kind::Serial]));
        }
        let mut steps = vec![(
            Duration::ZERO,
            driver
                .or(repeated.first().copied())
                .expect("a template must have a driver or an `anytime_` command"),
        )];
        let period = plan.duration() / ROUNDS;
        let count = one_of(test, &STEP_COUNTS).filter(|_| !repeated.is_empty()).unwrap_or(0);
        for _ in 0..count {
            // The digits of the decision are the round, the delay and the command.
            let bound = u64::from(ROUNDS) * DELAYS.len() as u64 * repeated.len() as u64;
            let Some(drawn) = test.pick(bound + 1).checked_sub(1).and_then(|it| u32::try_from(it).ok())
            else {
                continue;
            };
            let rest = (drawn / ROUNDS) as usize;
            let delay = period / 1_000 * DELAYS[rest % DELAYS.len()];
            steps.push((period * (drawn % ROUNDS) + delay, repeated[rest / DELAYS.len()]));
        }
        steps.sort_by_key(|(time, _)| *time);
        Some(Self {
            template,
            first,
            steps,
            eventually: eventually.filter(|_| driver.is_some()),
            finally,
            prefers_eventually,
        })
    }
}

fn one_of<T: Copy>(test: &mut Test, all: &[T]) -> Option<T> {
    all.get(usize::try_from(test.pick(all.len() as u64)).ok()?).copied()
}

/// Most commands take only milliseconds of simulated time. They begin in rounds, so that they overlap.
const ROUNDS: u32 = 24;
/// In thousandths of a round. Some are long, because commands that overlap may only find each other's locks.
const DELAYS: [u32; 8] = [0, 0, 0, 2, 20, 250, 500, 750];
const STEP_COUNTS: [u32; 5] = [8, 8, 16, 32, 64];
