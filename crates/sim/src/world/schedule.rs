//! Chooses the next task among those that are ready.

use std::sync::Arc;

use crate::kernel::trace::TaskId;
use crate::random::choice::{ChoiceFamily, Choices};
use crate::world::ready::Ready;
use crate::world::tasks::Tasks;

/// How the next task is chosen if several tasks are ready at the same instant.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum SchedulePolicy {
    /// The task that has waited longest runs first.
    Fifo,
    /// Each ready task is equally likely to run next. Tasks run in rounds: a task that yields lets all others run
    /// first.
    #[default]
    Random,
    /// The task with the highest priority runs first. Priorities are drawn when tasks start.
    ///
    /// A task that yields drops to the lowest priority. So does the task that runs at one of `depth - 1` polls, whose
    /// numbers are drawn before the run.
    ///
    /// If a bug needs `depth` steps in a certain order, a run finds it with a probability of at least one in (tasks
    /// x polls^(depth - 1)): Burckhardt, Kothari, Musuvathi and Nagarakatti, "A randomized scheduler with
    /// probabilistic guarantees of finding bugs", 2010.
    Pct {
        /// The number of steps that must happen in a certain order to show the bug. With 1, only priorities are drawn.
        depth: u32,
    },
    /// Tasks run in the order of an earlier run, as [`SimWorld::polled_tasks`](crate::SimWorld::polled_tasks) returned
    /// it. If the listed task is not ready, the task that has waited longest runs.
    Replay(Arc<[TaskId]>),
}

/// A policy and its progress.
#[derive(Debug)]
pub(crate) struct Schedule {
    policy: SchedulePolicy,
    polls: u64,
    /// The polls at which the running task drops to the lowest priority, in no particular order.
    changes: Vec<u64>,
    demoted: u64,
}

impl Schedule {
    /// Starts scheduling with `policy`.
    pub(super) fn new(policy: SchedulePolicy, choices: &mut Choices) -> Self {
        let changes = match policy {
            SchedulePolicy::Pct { depth } => {
                let points = (1..depth).map(|_| choices.pick(ChoiceFamily::Schedule, CHANGES, PCT_POLLS));
                // The default outcome, 0, means no priority change.
                points.filter(|poll| *poll != 0).collect()
            }
            _ => Vec::new(),
        };
        Self { policy, polls: 0, changes, demoted: 0 }
    }

    /// Takes the task that runs next.
    pub(super) fn pick(&mut self, ready: &mut Ready, tasks: &Tasks, choices: &mut Choices) -> Option<u32> {
        match &self.policy {
            SchedulePolicy::Fifo => {
                ready.round_len();
                ready.take(0)
            }
            SchedulePolicy::Random => {
                let waiting = ready.round_len();
                // Usually only one task is ready, and there is nothing to choose.
                let index =
                    if waiting < 2 { 0 } else { choices.pick(ChoiceFamily::Schedule, ORDER, waiting as u64) };
                ready.take(usize::try_from(index).unwrap_or(0))
            }
            SchedulePolicy::Pct { .. } => ready.take_by_priority(|slot| tasks.priority(slot)),
            SchedulePolicy::Replay(order) => {
                let next = usize::try_from(self.polls).ok().and_then(|poll| order.get(poll)).copied();
                ready.take_first(|slot| tasks.id(slot) == next)
            }
        }
    }

    /// Returns the priority of a new task. The lowest number runs first.
    pub(super) fn priority(&self, choices: &mut Choices) -> u64 {
        match self.policy {
            SchedulePolicy::Pct { .. } => choices.pick(ChoiceFamily::Schedule, PRIORITIES, PRIORITY_BOUND),
            _ => 0,
        }
    }

    /// Notes that a task was polled. Returns its new priority if it drops to the lowest.
    #[inline]
    pub(super) fn polled(&mut self, yielded: bool) -> Option<u64> {
        self.polls += 1;
        if matches!(self.policy, SchedulePolicy::Pct { .. }) { self.demoted(yielded) } else { None }
    }

    #[cold]
    fn demoted(&mut self, yielded: bool) -> Option<u64> {
        if !yielded && !self.changes.contains(&self.polls) {
            return None;
        }
        self.demoted += 1;
        Some(PRIORITY_BOUND + self.demoted)
    }
}

/// Sites of the choices: order within a round, priorities of tasks, points of priority changes.
const ORDER: u32 = 0;
const PRIORITIES: u32 = 1;
const CHANGES: u32 = 2;
/// Priority changes are drawn from the first polls of a run, up to this number.
const PCT_POLLS: u64 = 10_000;
const PRIORITY_BOUND: u64 = 1 << 32;
