//! Lists of tasks, linked through the tasks themselves, so they need no other memory.

use std::cell::{Cell, OnceCell};
use std::mem::ManuallyDrop;
use std::num::NonZeroU32;
use std::ptr::NonNull;
use std::rc::Rc;

use super::{Header, State, TaskHome, TaskRef};
use crate::base::histogram::Histogram;
use crate::base::latency_sampling::Delays;

/// The ready tasks of one queue, in the order in which they became ready.
pub(crate) struct ReadyList {
    index: u32,
    first: Cell<Option<NonNull<Header>>>,
    last: Cell<Option<NonNull<Header>>>,
    /// Whether the queue is inactive, so that the scheduler must be notified when a task is added.
    is_idle: Cell<bool>,
    /// Present if the waiting times of tasks are sampled.
    delays: OnceCell<Box<Delays>>,
    home: Rc<TaskHome>,
}

impl ReadyList {
    /// Creates a queue for tasks of `home`. `index` must be unique.
    pub(crate) fn new(index: u32, home: &Rc<TaskHome>) -> Rc<Self> {
        let home = Rc::clone(home);
        let (first, last, is_idle) = (Cell::new(None), Cell::new(None), Cell::new(true));
        Rc::new(Self { index, first, last, is_idle, delays: OnceCell::new(), home })
    }

    /// Removes and returns the first task.
    #[inline]
    pub(crate) fn pop(&self) -> Option<TaskRef> {
        let first = self.first.get()?;
        // SAFETY: the queue owned the reference, and this is the thread of all its tasks: neither is `Send`.
        let task = unsafe { TaskRef::from_raw(first) };
        let header = task.header();
        self.first.set(header.next_ready.take());
        header.state.set(header.state.get().without(State::QUEUED));
        if let Some(delays) = self.delays.get() {
            delays.taken(task.address());
        }
        Some(task)
    }

    pub(crate) fn index(&self) -> u32 {
        self.index
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.first.get().is_none()
    }

    /// The last ready task.
    pub(crate) fn last(&self) -> Option<TaskRef> {
        self.first.get().and(self.last.get()).map(task_in_list)
    }

    /// The [address](TaskRef::address) of the last ready task, or 0 if there is none.
    #[inline]
    pub(crate) fn last_id(&self) -> usize {
        self.first.get().and(self.last.get()).map_or(0, |last| last.addr().get())
    }

    /// The number of ready tasks. Walks through the whole list.
    pub(crate) fn count(&self) -> usize {
        self.iter().count()
    }

    /// The ready tasks. Ends early if the next task is removed meanwhile.
    pub(crate) fn iter(&self) -> impl Iterator<Item = TaskRef> {
        let mut next = self.first.get().map(task_in_list);
        std::iter::from_fn(move || {
            let task = next.take()?;
            next = task.header().next_ready.get().map(task_in_list);
            Some(task)
        })
    }

    /// Whether the scheduler must be notified when a task is added.
    pub(crate) fn is_idle(&self) -> bool {
        self.is_idle.get()
    }

    pub(crate) fn set_idle(&self) {
        self.is_idle.set(true);
    }

    pub(crate) fn set_active(&self) {
        self.is_idle.set(false);
    }

    /// Starts to sample how long tasks wait until they are polled, for one of `every` wakes.
    pub(crate) fn sample_delays(&self, every: NonZeroU32) {
        self.delays.get_or_init(|| Box::new(Delays::new(every)));
    }

    /// The sampled waiting times, if sampling is switched on.
    pub(crate) fn delays(&self) -> Option<Histogram> {
        self.delays.get().map(|delays| delays.counted())
    }

    pub(super) fn home(&self) -> &TaskHome {
        &self.home
    }
}

impl TaskRef {
    /// Appends the task to its queue, unless it is queued already. Returns whether the queue was idle: then the
    /// scheduler must be notified.
    #[expect(clippy::inline_always, reason = "a function call would cost as much as the body")]
    #[inline(always)]
    #[must_use = "the queue gets no turn otherwise"]
    pub(crate) fn enqueue(self) -> bool {
        let header = self.header();
        let state = header.state.get();
        if state.has(State::QUEUED) {
            return false;
        }
        header.state.set(state.with(State::QUEUED));
        let queue = self.queue();
        if let Some(delays) = queue.delays.get() {
            note_woken(delays, &self);
        }
        let before = match queue.first.get() {
            None => queue.first.replace(Some(self.header)),
            Some(_) => queue.last.get(),
        };
        if let Some(before) = before {
            // SAFETY: the queue owns a reference to each of its tasks.
            unsafe { before.as_ref() }.next_ready.set(Some(self.header));
        }
        queue.last.set(Some(self.header));
        let was_idle = queue.is_idle();
        let _ = self.into_raw();
        was_idle
    }

    /// Moves this task and all that are before it in its queue to the back. Does nothing if the task is not queued.
    pub(crate) fn move_to_back_with_earlier(&self) {
        let queue = self.queue();
        // Only a task in a queue has a successor, and then the queue has a last task.
        let (Some(last), Some(next)) = (queue.last.get(), self.header().next_ready.take()) else { return };
        // SAFETY: the queue is not empty, and owns a reference to each of its tasks.
        unsafe { last.as_ref() }.next_ready.set(queue.first.replace(Some(next)));
        queue.last.set(Some(self.header));
    }
}

impl TaskRef {
    /// Whether the task is in a [`TaskSet`].
    #[inline]
    pub(crate) fn is_in_set(&self) -> bool {
        self.header().link.get().is_some()
    }

    /// Removes the task from its set, if it is in one, and returns the reference that the set had.
    #[inline]
    pub(crate) fn leave_set(&self) -> Option<Self> {
        let header = self.header();
        let link = header.link.take()?;
        let next = header.next.take();
        // SAFETY: it is in the set, or in a task of it, which has a reference.
        unsafe { link.as_ref() }.set(next);
        if let Some(next) = next {
            // SAFETY: it is in the set, which has a reference.
            unsafe { next.as_ref() }.link.set(Some(link));
        }
        // SAFETY: the set owned the reference, and this is the thread of all its tasks: neither is `Send`.
        Some(unsafe { Self::from_raw(self.header) })
    }
}

/// Kept out of line, as few queues are sampled.
#[cold]
fn note_woken(delays: &Delays, task: &TaskRef) {
    delays.woken(task.address());
}

impl std::fmt::Debug for ReadyList {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Queue")
            .field("index", &self.index)
            .field("count", &self.count())
            .finish_non_exhaustive()
    }
}

/// Creates another reference to a task that is in a list.
fn task_in_list(header: NonNull<Header>) -> TaskRef {
    // SAFETY: that task is in the set too, so it has a reference. Only a clone of that reference is dropped here.
    TaskRef::clone(&ManuallyDrop::new(unsafe { TaskRef::from_raw(header) }))
}

/// The pointer to a task of a set. It is in the set itself, or in the `next` field of the task before.
pub(super) type Link = Cell<Option<NonNull<Header>>>;

/// An unordered set from which each task can be removed. A task is in at most one set.
pub(crate) struct TaskSet {
    /// Boxed, as tasks point at it.
    first: Box<Link>,
}

impl TaskSet {
    pub(crate) fn new() -> Self {
        Self { first: Box::new(Cell::new(None)) }
    }

    /// Adds a task.
    ///
    /// # Panics
    ///
    /// If the task is in a set already.
    pub(crate) fn insert(&self, task: TaskRef) {
        assert!(task.header().link.get().is_none(), "a task must be in only one set");
        let header = task.into_raw();
        let (link, next) = (NonNull::from(&*self.first), self.first.replace(Some(header)));
        // SAFETY: the set owns a reference to each of its tasks.
        let of = |header: NonNull<Header>| unsafe { &*header.as_ptr() };
        of(header).link.set(Some(link));
        of(header).next.set(next);
        if let Some(next) = next {
            of(next).link.set(Some(NonNull::from(&of(header).next)));
        }
    }

    pub(crate) fn first(&self) -> Option<TaskRef> {
        self.iter().next()
    }

    /// The tasks, the latest first. Ends early if the next task is removed meanwhile.
    pub(crate) fn iter(&self) -> impl Iterator<Item = TaskRef> {
        let mut next = self.first.get().map(task_in_list);
        std::iter::from_fn(move || {
            let task = next.take()?;
            next = task.header().next.get().map(task_in_list);
            Some(task)
        })
    }
}

impl Drop for TaskSet {
    fn drop(&mut self) {
        while let Some(task) = self.first() {
            drop(task.leave_set());
        }
    }
}

impl std::fmt::Debug for TaskSet {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TaskSet").finish_non_exhaustive()
    }
}
