//! Lists the tasks of a shard and why they wait. The list is built on request, so that waiting costs nothing more.

use std::collections::BTreeMap;
use std::fmt;
use std::task::Waker;

use crate::shard::ShardCore;
use crate::sys::{TaskRef, woken_by};

/// The state of a task, for debugging. An entry of a [`TaskList`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TaskInfo {
    /// The first 23 bytes of the task's name.
    pub name: String,
    /// The name of the task's queue.
    pub queue: String,
    /// Number of polls of the task, modulo 2^32.
    pub polls: u32,
    /// Whether the task is ready to run, and is waiting only to be scheduled.
    pub is_ready: bool,
    /// The operations, timers and tasks that the task awaits now, and the lock, signal, channel or call of this crate
    /// that it awaits. Of several locks, signals, channels and calls, only the one that was polled last is listed.
    /// Primitives of other crates are not listed, nor is anything that the task awaits through a combinator with its
    /// own waker.
    pub waits_for: Vec<String>,
}

/// The tasks of a shard, in no particular order. `Display` prints a table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TaskList(Vec<TaskInfo>);

impl TaskList {
    pub(crate) fn of(core: &ShardCore) -> Self {
        let mut waits = Waits::default();
        {
            let driver = core.driver.borrow();
            for (op, task, owner) in driver.operations_in_flight() {
                let name = |name: &str| match op.fd() {
                    Some(fd) => format!("{name} of descriptor {fd}"),
                    None => name.to_owned(),
                };
                if let Some(task) = task {
                    waits.add_to(task, || name(op.name()));
                }
                if let Some(owner) = owner {
                    owner.each_waiter(&mut |waker, queued_for| {
                        let label = queued_for.unwrap_or(op.name());
                        waits.add(waker, || name(label));
                    });
                }
            }
        }
        let now_ns = core.now_ns();
        for (deadline_ns, waker) in core.timers.borrow().iter() {
            if let Some(waker) = waker {
                waits.add(waker, || {
                    let left_ms = deadline_ns.saturating_sub(now_ns).div_ceil(1_000_000);
                    format!("a timer in {}.{:03} s", left_ms / 1000, left_ms % 1000)
                });
            }
        }
        for task in core.all_tasks() {
            if let Some(joiner) = task.joiner() {
                waits.add_to(joiner, || format!("the end of task {}", task.name()));
            }
        }
        let info = |task: TaskRef| {
            let mut waits_for = waits.0.remove(&task.address()).unwrap_or_default();
            waits_for.extend(task.waits_on().name().map(str::to_owned));
            TaskInfo {
                name: task.name().to_owned(),
                queue: core.queues.name(task.queue().index()),
                polls: task.polls(),
                is_ready: task.is_scheduled(),
                waits_for,
            }
        };
        Self(core.all_tasks().map(info).collect())
    }

    /// Iterates over the tasks.
    pub fn iter(&self) -> std::slice::Iter<'_, TaskInfo> {
        self.0.iter()
    }

    /// The number of tasks.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether there are no tasks.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl<'a> IntoIterator for &'a TaskList {
    type Item = &'a TaskInfo;
    type IntoIter = std::slice::Iter<'a, TaskInfo>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl IntoIterator for TaskList {
    type Item = TaskInfo;
    type IntoIter = std::vec::IntoIter<TaskInfo>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}

impl fmt::Display for TaskList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{:<24}{:<16}{:>10}  waits for", "task", "queue", "polls")?;
        for task in &self.0 {
            let waits_for = match &task.waits_for[..] {
                _ if task.is_ready => "its turn".to_owned(),
                [] => "an unknown event".to_owned(),
                some => some.join(", "),
            };
            // The reasons can contain the names of other tasks.
            let (name, queue, waits_for) =
                (one_line(&task.name), one_line(&task.queue), one_line(&waits_for));
            writeln!(f, "{name:<24}{queue:<16}{:>10}  {waits_for}", task.polls)?;
        }
        Ok(())
    }
}

/// Replaces control characters: a name is chosen by the program, and may contain line ends.
fn one_line(name: &str) -> String {
    name.replace(char::is_control, " ")
}

/// The reasons by the address of the waiting task.
#[derive(Default)]
struct Waits(BTreeMap<usize, Vec<String>>);

impl Waits {
    fn add(&mut self, waker: &Waker, label: impl FnOnce() -> String) {
        if let Some(task) = woken_by(waker) {
            self.add_to(task, label);
        }
    }

    fn add_to(&mut self, task: usize, label: impl FnOnce() -> String) {
        let (waits, label) = (self.0.entry(task).or_default(), label());
        // A socket reports the same waiter once per operation.
        if !waits.contains(&label) {
            waits.push(label);
        }
    }
}
