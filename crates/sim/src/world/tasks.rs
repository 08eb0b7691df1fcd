//! The tasks of a world, and the state that they share with their handles.

use std::cell::RefCell;
use std::fmt::{self, Write as _};
use std::future::Future;
use std::panic::Location;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use samestep_provider_traits::{JoinError, JoinHandle};

use crate::failure::panic_hook::take_location;
use crate::failure::{Failure, TaskPanic, TaskState};
use crate::kernel::task_waker::TaskRef;
use crate::kernel::trace::TaskId;
use crate::kernel::{NodeId, Wait};
use crate::world::SimWorld;
use crate::world::registry::{find, try_enter};

/// The body of a task. It stores its output in the join state.
pub(crate) type TaskFuture = Pin<Box<dyn Future<Output = ()>>>;

/// One task.
pub(crate) struct Task {
    pub(crate) id: TaskId,
    pub(crate) name: Rc<str>,
    pub(crate) node: Option<NodeId>,
    pub(crate) spawned_at: &'static Location<'static>,
    pub(crate) polls: u64,
    pub(crate) waits: Vec<Wait>,
    pub(super) priority: u64,
    pub(super) is_aborted: bool,
    pub(super) turn: SlowTurn,
    /// `None` while the task is polled.
    pub(super) future: Option<TaskFuture>,
    /// `None` only while the task is dropped.
    pub(super) join_state: Option<Rc<dyn AnyJoinState>>,
}

impl Task {
    /// Describes a panic of this task, directly after it was caught.
    pub(super) fn panic(&self, message: String) -> TaskPanic {
        let name = self.name.to_string();
        TaskPanic { task: self.id, name, node: self.node, message, location: take_location() }
    }

    /// Ends the task for its handle without an output, unless it has already ended.
    pub(super) fn fail(&self, error: JoinError) {
        if let Some(join_state) = &self.join_state {
            join_state.fail(error);
        }
    }
}

/// State of the delay before each poll of a task on a slow node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SlowTurn {
    /// No delay has begun.
    None,
    /// The delay has begun. The event `Due::Turn` ends it.
    Waits,
    /// The delay is over, and the task can be polled.
    Comes,
}

/// The tasks that have not ended.
#[derive(Default)]
pub(crate) struct Tasks {
    slots: Vec<Option<Task>>,
    free: Vec<u32>,
    started: u64,
}

impl Tasks {
    /// Returns the number of the next task.
    pub(super) fn next_id(&mut self) -> TaskId {
        let id = TaskId(self.started);
        self.started += 1;
        id
    }

    /// Whether there are [`TaskRef::SLOTS_MAX`] tasks.
    pub(super) fn are_full(&self) -> bool {
        self.free.is_empty() && self.slots.len() >= TaskRef::SLOTS_MAX as usize
    }

    /// Adds a task and returns its slot. The tasks must not be [full](Self::are_full).
    pub(super) fn add(&mut self, task: Task) -> u32 {
        let slot = self.free.pop().unwrap_or_else(|| {
            self.slots.push(None);
            u32::try_from(self.slots.len() - 1).unwrap_or(u32::MAX)
        });
        self.slots[slot as usize] = Some(task);
        slot
    }

    pub(super) fn remove(&mut self, slot: u32) -> Option<Task> {
        let task = self.slots.get_mut(slot as usize)?.take()?;
        self.free.push(slot);
        Some(task)
    }

    #[inline]
    pub(super) fn get_mut(&mut self, slot: u32) -> Option<&mut Task> {
        self.slots.get_mut(slot as usize)?.as_mut()
    }

    /// The slots of the tasks of `node`, in the order in which the tasks started.
    pub(super) fn of_node(&self, node: NodeId) -> Vec<u32> {
        self.slots_where(|task| task.node == Some(node))
    }

    /// The slots of all tasks, in the order in which the tasks started.
    pub(super) fn all(&self) -> Vec<u32> {
        self.slots_where(|_| true)
    }

    /// The tasks that have not ended, in the order in which they started.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Task> {
        self.all().into_iter().filter_map(|slot| self.slots[slot as usize].as_ref())
    }

    pub(super) fn priority(&self, slot: u32) -> u64 {
        self.slots[slot as usize].as_ref().map_or(u64::MAX, |task| task.priority)
    }

    pub(super) fn id(&self, slot: u32) -> Option<TaskId> {
        self.slots[slot as usize].as_ref().map(|task| task.id)
    }

    /// Reads a value from each cache line of a task.
    #[inline]
    pub(super) fn peek(&self, slot: u32) -> Option<(TaskId, u64, bool, bool)> {
        let task = self.slots.get(slot as usize)?.as_ref()?;
        Some((task.id, task.polls, task.is_aborted, task.future.is_some()))
    }

    fn slots_where(&self, wanted: impl Fn(&Task) -> bool) -> Vec<u32> {
        let tasks = self.slots.iter().enumerate().filter_map(|(slot, task)| Some((slot, task.as_ref()?)));
        let mut found: Vec<_> = tasks
            .filter(|(_, task)| wanted(task))
            .map(|(slot, task)| (task.id, u32::try_from(slot).unwrap_or(u32::MAX)))
            .collect();
        found.sort_unstable();
        found.into_iter().map(|(_, slot)| slot).collect()
    }
}

/// A handle to a task of a simulated world. Dropping it detaches the task.
pub struct SimJoinHandle<T> {
    pub(super) join_state: Rc<JoinState<T>>,
    pub(super) task: Option<(TaskRef, TaskId)>,
}

impl<T: 'static> JoinHandle<T> for SimJoinHandle<T> {
    fn abort(&self) {
        let Some((task, id)) = self.task else { return };
        let Some(shared) = find(task.world()) else { return };
        let is_there = {
            let mut core = shared.core.borrow_mut();
            let found = core.tasks.get_mut(task.slot()).filter(|found| found.id == id);
            found.map(|found| found.is_aborted = true).is_some()
        };
        if is_there {
            shared.ready.borrow_mut().wake(task.slot(), task.generation());
        }
    }

    fn is_finished(&self) -> bool {
        self.join_state.state.borrow().has_ended
    }
}

impl<T> SimJoinHandle<T> {
    /// The task's number, or `None` if the task was cancelled before it started because its node was down.
    pub fn id(&self) -> Option<TaskId> {
        self.task.map(|(_, id)| id)
    }

    /// Takes the output, if the task has ended and the output was not taken before.
    pub(crate) fn take(&self) -> Option<Result<T, JoinError>> {
        let result = self.join_state.state.borrow_mut().result.take();
        if let (Some(Err(JoinError::Panicked { .. })), Some((task, id))) = (&result, self.task) {
            let is_own = |failure: &Failure| matches!(failure, Failure::Panic(panic) if panic.task == id);
            try_enter(task.world(), |core| core.mark_seen(is_own));
        }
        result
    }
}

impl<T> Future for SimJoinHandle<T> {
    type Output = Result<T, JoinError>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        // Cloned before the borrow and dropped after it, because a waker may run user code.
        let waker = cx.waker().clone();
        if let Some(result) = self.take() {
            return Poll::Ready(result);
        }
        let old = self.join_state.state.borrow_mut().joiner.replace(waker);
        drop(old);
        if let Some((task, id)) = self.task {
            try_enter(task.world(), |core| core.kernel.wait(Wait::Join { task: id }));
        }
        Poll::Pending
    }
}

impl<T> fmt::Debug for SimJoinHandle<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SimJoinHandle").field("task", &self.task.map(|(_, id)| id)).finish_non_exhaustive()
    }
}

/// The state that a task shares with its handle.
pub(super) struct JoinState<T> {
    state: RefCell<JoinProgress<T>>,
}

struct JoinProgress<T> {
    result: Option<Result<T, JoinError>>,
    has_ended: bool,
    joiner: Option<Waker>,
}

impl<T> JoinState<T> {
    pub(super) fn new() -> Self {
        Self { state: RefCell::new(JoinProgress { result: None, has_ended: false, joiner: None }) }
    }

    /// Ends the task, unless it has already ended, and wakes the task that joins it.
    pub(super) fn end(&self, result: Result<T, JoinError>) {
        let joiner = {
            let mut state = self.state.borrow_mut();
            if state.has_ended {
                return;
            }
            state.has_ended = true;
            state.result = Some(result);
            state.joiner.take()
        };
        if let Some(joiner) = joiner {
            joiner.wake();
        }
    }
}

/// A join state with any output type.
pub(super) trait AnyJoinState {
    /// Ends the task without an output, unless it has already ended.
    fn fail(&self, error: JoinError);
}

impl<T> AnyJoinState for JoinState<T> {
    fn fail(&self, error: JoinError) {
        self.end(Err(error));
    }
}

impl SimWorld {
    /// The tasks that have not ended, in the order in which they started.
    pub fn task_states(&self) -> Vec<TaskState> {
        let core = self.shared.core.borrow();
        let mut last_errors = core.diagnostics.last_errors.clone();
        let state = |task: &Task| TaskState {
            task: task.id,
            name: task.name.to_string(),
            node: task.node.map(|node| (node, core.nodes.get(node).name.clone())),
            spawned_at: task.spawned_at.to_string(),
            polls: task.polls,
            waits: task.waits.iter().map(ToString::to_string).collect(),
            last_error: task.node.and_then(|node| last_errors.remove(&node)),
            ended_servers: Vec::new(),
        };
        let mut listed: Vec<TaskState> = core.tasks.iter().map(state).collect();
        let ended_server = |(node, returned): (&NodeId, &Option<String>)| {
            let Some((at, status)) = core.programs.last_end(*node) else { return returned.clone() };
            Some(format!("the program of {} ended at {at} with {status}", core.nodes.get(*node).name))
        };
        if let Some(last) = listed.last_mut() {
            last.ended_servers = core.diagnostics.servers.iter().filter_map(ended_server).collect();
        }
        listed
    }

    /// Describes the unfinished tasks, one per line: name, node, source location of the spawn, number of
    /// polls, and the event that the task waits for. A task without such an event waits for something outside
    /// the simulator, such as a channel.
    pub fn task_dump(&self) -> String {
        let mut text = String::new();
        for task in self.task_states() {
            let _ = writeln!(text, "{task}");
            for line in &task.ended_servers {
                let _ = writeln!(text, "{line}");
            }
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use std::panic::{AssertUnwindSafe, catch_unwind};

    use super::TaskRef;
    use crate::failure::panic_hook::panic_message;
    use crate::{SimWorld, WeakSimWorld};

    /// Uses its world when it is dropped, like a stream or a timer.
    struct Handle(WeakSimWorld);

    impl Drop for Handle {
        fn drop(&mut self) {
            self.0.now().unwrap();
        }
    }

    #[test]
    fn a_task_above_the_limit_is_refused_and_dropped() {
        let world = SimWorld::new();
        world.shared.core.borrow_mut().tasks.slots.resize_with(TaskRef::SLOTS_MAX as usize, || None);
        let handle = Handle(world.downgrade());
        let spawn = || world.spawn(None, "one too many", async move { drop(handle) });
        let refused = catch_unwind(AssertUnwindSafe(spawn)).unwrap_err();
        assert!(panic_message(&*refused).contains("has reached its limit of 1048576 tasks"));
    }
}
