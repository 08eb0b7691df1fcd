//! Tasks: one allocation each, which holds the future, then its output, and the reference counts.
//!
//! A task belongs to the thread that spawned it. Only that thread polls the future, drops it and takes its output.
//! Wakers may be on any thread and may outlive the runtime; the last reference to be dropped frees the memory.
//!
//! References of the task's thread are counted without atomic operations. All of them together count as one reference
//! in the atomic count that threads share, so a task whose waker is never cloned needs no atomic counting. A wake from
//! the task's own thread is a few loads and a push. A wake from another thread goes through the shard's [`Remote`]
//! queue.

mod body;
pub(crate) mod flags;
mod lists;
pub(crate) mod memory_pool;
mod name;
pub(crate) mod refs;
pub(crate) mod remote;
mod waker;

use std::alloc::Layout;
use std::cell::{Cell, UnsafeCell};
use std::future::Future;
use std::marker::PhantomData;
use std::mem::ManuallyDrop;
use std::ptr::{self, NonNull};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::AtomicPtr;
use std::task::{Context, Poll, Waker};

use samestep_provider_traits::JoinError;

use self::body::{Body, Table, Task};
pub(crate) use self::lists::{ReadyList, TaskSet};
use self::memory_pool::TaskMemoryPool;
use self::name::Name;
pub(crate) use self::waker::{ActivateQueue, CurrentGuard, WakeTarget, note_wait, woken_by};
use self::waker::{raw_waker, schedule};
use crate::base::wait_reason::WaitsOn;
use crate::sys::task::flags::Flags;
use crate::sys::task::refs::Refs;
use crate::sys::task::remote::Remote;
use crate::sys::wake::treiber_stack::Node;

/// A counted reference to a task. Stays on the task's thread.
pub(crate) struct TaskRef {
    header: NonNull<Header>,
    on_one_thread: PhantomData<*const ()>,
}

/// The thread that tasks belong to: its queue for wakes from other threads, and memory for new tasks.
#[derive(Debug)]
pub(crate) struct TaskHome {
    remote: Arc<Remote>,
    blocks: TaskMemoryPool,
}

/// The part that all tasks have in common, whatever their future. The first cache line is all that a poll needs.
#[repr(C)]
pub(crate) struct Header {
    /// Counts wakers, references in the remote queue, and one for all of `local`. From the first waker on they keep
    /// `remote`.
    shared: Refs,
    /// Counts references of the task's thread. Like all cells here, it is used on that thread only.
    local: Cell<u32>,
    polls: Cell<u32>,
    state: Cell<State>,
    flags: Flags,
    /// The wait reason noted during the last poll, in the lower eight bits. Above it, the lower bits of `polls` at that
    /// time.
    note: Cell<u32>,
    table: &'static Table,
    /// Dropped when `local` drops to zero.
    queue: ManuallyDrop<Rc<ReadyList>>,
    /// Valid while `local` is not zero, or if `shared` keeps it.
    remote: *const Remote,
    /// The next task in the [`ReadyList`].
    next_ready: Cell<Option<NonNull<Header>>>,
    joiner: UnsafeCell<Option<WakeTarget>>,
    /// The next task in the [`TaskSet`], and the link that points at this one.
    next: Cell<Option<NonNull<Header>>>,
    link: Cell<Option<NonNull<lists::Link>>>,
    /// The next task in the queue of remote wakes, while this one is in it.
    next_remote: AtomicPtr<Header>,
    name: Name,
}

/// The size of a task without its future or output: at most two cache lines.
const _: () = assert!(size_of::<Header>() <= 128);

/// The result of running a task once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Run {
    /// The future is pending.
    Waits,
    /// The future has completed or was cancelled, and is dropped.
    Ended,
    /// The future was dropped before this run.
    WasOver,
}

/// Flags that only the task's thread uses.
#[derive(Clone, Copy, PartialEq, Eq)]
struct State(u8);

impl State {
    /// The task is in its [`ReadyList`].
    const QUEUED: Self = Self(1);
    /// The future is dropped.
    const FINISHED: Self = Self(2);
    /// The future is to be dropped.
    const ABORTED: Self = Self(4);
    /// The `JoinRef` is dropped, so the output is not needed.
    const DETACHED: Self = Self(8);
    /// The output is stored.
    const HAS_OUTPUT: Self = Self(16);

    const fn has(self, any: Self) -> bool {
        self.0 & any.0 != 0
    }

    const fn with(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    const fn without(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }
}

impl TaskHome {
    pub(crate) fn new(remote: &Arc<Remote>) -> Rc<Self> {
        Rc::new(Self { remote: Arc::clone(remote), blocks: TaskMemoryPool::new() })
    }
}

/// Creates a task from `future` for this thread and `queue`. It is not put into the queue yet.
#[inline]
pub(crate) fn new_task<F>(future: F, name: &str, queue: &Rc<ReadyList>) -> (TaskRef, JoinRef<F::Output>)
where
    F: Future + 'static,
    F::Output: 'static,
{
    let name = Name::new(name);
    let home = queue.home();
    let at = home.blocks.take(Layout::new::<Task<F>>()).cast::<Task<F>>();
    let header = Header {
        shared: Refs::new(),
        local: Cell::new(2),
        polls: Cell::new(0),
        state: Cell::new(State(0)),
        flags: Flags::new(),
        note: Cell::new(0),
        table: Table::of::<F>(),
        queue: ManuallyDrop::new(Rc::clone(queue)),
        remote: Arc::as_ptr(&home.remote),
        next_ready: Cell::new(None),
        joiner: UnsafeCell::new(None),
        next: Cell::new(None),
        link: Cell::new(None),
        next_remote: AtomicPtr::new(ptr::null_mut()),
        name,
    };
    // SAFETY: the block is new, and of the layout of this type.
    unsafe { at.write(Task { header, body: Body::of(future) }) };
    let header = at.cast();
    let of = || TaskRef { header, on_one_thread: PhantomData };
    (of(), JoinRef { task: of(), output: PhantomData })
}

impl TaskRef {
    /// Polls the task once, unless it has finished.
    #[inline]
    pub(crate) fn run(&self) -> Run {
        let header = self.header();
        let state = header.state.get();
        if state.has(State::FINISHED) {
            return Run::WasOver;
        }
        if state.has(State::ABORTED) {
            self.end(JoinError::Cancelled);
            return Run::Ended;
        }
        header.polls.set(header.polls.get().wrapping_add(1));
        // SAFETY: the table is that of the task's type, this is its thread, and it has not finished.
        match unsafe { (header.table.poll)(self.header) } {
            Poll::Pending => Run::Waits,
            Poll::Ready(()) => {
                self.finish();
                Run::Ended
            }
        }
    }

    /// Drops the future in place, unless the task has finished. A join then returns `error`.
    pub(crate) fn end(&self, error: JoinError) {
        if self.is_finished() {
            return;
        }
        // SAFETY: the table is that of the task's type, this is its thread, and it has not finished. It is not being
        // polled: that is done from `run`, whose callers do not call this.
        unsafe { (self.header().table.end)(self.header, error) };
        self.finish();
    }

    /// Marks the task as finished and wakes the task that joins it.
    fn finish(&self) {
        let header = self.header();
        header.flags.finish();
        // SAFETY: this is the task's thread, and no other borrow exists: those in `JoinRef` end at once.
        let joiner = unsafe { (*header.joiner.get()).take() };
        if let Some(joiner) = joiner {
            joiner.wake();
        }
    }

    pub(crate) fn is_finished(&self) -> bool {
        self.header().state.get().has(State::FINISHED)
    }

    pub(crate) fn is_scheduled(&self) -> bool {
        self.header().state.get().has(State::QUEUED) || self.header().flags.is_notified()
    }

    pub(crate) fn queue(&self) -> &ReadyList {
        &self.header().queue
    }

    pub(crate) fn name(&self) -> &str {
        self.header().name.as_str()
    }

    /// The number of polls, modulo 2^32.
    pub(crate) fn polls(&self) -> u32 {
        self.header().polls.get()
    }

    /// Returns a waker for this task.
    pub(crate) fn waker(&self) -> Waker {
        // SAFETY: the waker borrows the reference that `self` is, and is not dropped.
        let waker = ManuallyDrop::new(unsafe { Waker::from_raw(raw_waker(self.header)) });
        Waker::clone(&waker)
    }

    /// Whether `waker` wakes this task.
    pub(crate) fn is_woken_by(&self, waker: &Waker) -> bool {
        waker::task_of(waker) == Some(self.header)
    }

    pub(super) fn as_header(&self) -> *mut Header {
        self.header.as_ptr()
    }

    /// The task's address. It is unique while the reference lives.
    pub(crate) fn address(&self) -> usize {
        self.header.as_ptr().addr()
    }

    /// The reason that the task waits, if one was noted during the last poll.
    pub(crate) fn waits_on(&self) -> WaitsOn {
        let note = self.header().note.get();
        let is_of_last_poll = note >> 8 == self.polls() & NOTED_POLLS;
        if is_of_last_poll { WaitsOn::of_number((note & 0xff) as u8) } else { WaitsOn::Unknown }
    }

    /// The address of the task that directly joins this one, if there is one.
    pub(crate) fn joiner(&self) -> Option<usize> {
        // SAFETY: this is the task's thread, and the other borrows end at once.
        unsafe { &*self.header().joiner.get() }.as_ref().and_then(WakeTarget::task)
    }

    /// Whether both refer to the same task.
    pub(crate) fn is(&self, other: &Self) -> bool {
        self.header == other.header
    }

    fn header(&self) -> &Header {
        // SAFETY: the reference is counted, so the task's memory is there; a header is changed through cells only.
        unsafe { self.header.as_ref() }
    }

    /// Turns the reference into a pointer without reducing the count.
    fn into_raw(self) -> NonNull<Header> {
        ManuallyDrop::new(self).header
    }

    /// # Safety
    ///
    /// `header` came from [`Self::into_raw`], once, and this is the task's thread.
    unsafe fn from_raw(header: NonNull<Header>) -> Self {
        Self { header, on_one_thread: PhantomData }
    }

    /// Takes a task from the remote queue, unless it has finished.
    ///
    /// # Safety
    ///
    /// `task` was in the remote queue of this thread, and was just taken out.
    pub(super) unsafe fn from_remote(task: NonNull<Header>) -> Option<Self> {
        // SAFETY: the queue's reference is counted.
        let header = unsafe { task.as_ref() };
        header.flags.acknowledge();
        // A task that has not finished has a local reference already: dropping the last one would have ended it.
        let this = (!header.state.get().has(State::FINISHED)).then(|| {
            retain_local(header);
            Self { header: task, on_one_thread: PhantomData }
        });
        // SAFETY: that was the queue's reference, and this is the only time it is released.
        unsafe { release(task) };
        this
    }
}

impl Header {
    /// The name as stored. Reads no memory that other threads change.
    pub(super) fn name_bytes(&self) -> &[u8] {
        self.name.as_bytes()
    }

    pub(super) fn queue_index(&self) -> u32 {
        self.queue.index()
    }
}

// SAFETY: the link is a field that nothing else uses.
unsafe impl Node for Header {
    fn link(&self) -> &AtomicPtr<Self> {
        &self.next_remote
    }
}

impl std::fmt::Debug for TaskRef {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("TaskRef").field(&self.name()).finish()
    }
}

impl Clone for TaskRef {
    fn clone(&self) -> Self {
        retain_local(self.header());
        Self { header: self.header, on_one_thread: PhantomData }
    }
}

impl Drop for TaskRef {
    #[inline]
    fn drop(&mut self) {
        let local = &self.header().local;
        match local.get() {
            0 | 1 => self.release_local(),
            count => local.set(count.wrapping_sub(1)),
        }
    }
}

impl TaskRef {
    /// Sets `waker` as the only one to wake when the task has finished. The caller has checked that it has not finished
    /// yet.
    fn set_joiner(&self, waker: &Waker) {
        let slot = self.header().joiner.get();
        // SAFETY: this is the task's thread, and no other borrow exists: that in `finish` has ended.
        if let Some(joiner) = unsafe { &*slot } {
            if joiner.will_wake(waker) {
                return;
            }
            // SAFETY: as above.
            let before = unsafe { (*slot).take() };
            // Dropped only after the borrow has ended: a foreign waker's drop may run any code.
            drop(before);
        }
        let joiner = WakeTarget::of(waker);
        if self.is_finished() {
            // A foreign waker was cloned or dropped above, and that code ended the task.
            return joiner.wake();
        }
        // SAFETY: as above. The slot is empty: this is called for the only handle to the task.
        unsafe { slot.write(Some(joiner)) };
    }

    /// Drops the thread's last reference.
    #[inline(never)]
    fn release_local(&self) {
        let header = self.header();
        if !self.is_finished() {
            // The task can no longer be scheduled, so a wake would have no effect.
            self.end(JoinError::Cancelled);
            if header.local.get() > 1 {
                // Dropping the future has left another local reference.
                header.local.set(header.local.get() - 1);
                return;
            }
        }
        header.local.set(0);
        // SAFETY: no reference of `local` is left, so it is not used again.
        let queue = ManuallyDrop::into_inner(unsafe { ptr::read(&raw const header.queue) });
        if header.shared.is_last() {
            // SAFETY: that is the last reference, which is not used again.
            unsafe { body::free(self.header, Some(&queue.home().blocks)) };
        } else {
            // SAFETY: no reference of `local` is left, and this one was held for them.
            unsafe { release(self.header) };
        }
    }
}

/// Reads a task's output. Stays on the task's thread. Dropping it detaches the task.
pub(crate) struct JoinRef<T> {
    task: TaskRef,
    output: PhantomData<T>,
}

impl<T> JoinRef<T> {
    /// Returns the output, once. Until it is there, `cx` is woken when the task ends.
    #[inline]
    pub(crate) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Result<T, JoinError>> {
        if !self.task.is_finished() {
            self.task.set_joiner(cx.waker());
            return Poll::Pending;
        }
        // SAFETY: the task's output is a `T`, and this is its thread.
        match unsafe { body::take_output(self.task.header) } {
            Some(output) => Poll::Ready(output),
            None => Poll::Pending,
        }
    }

    /// Cancels the task: its future is dropped the next time the task runs.
    pub(crate) fn abort(&self) {
        if !self.is_finished() {
            let state = &self.task.header().state;
            state.set(state.get().with(State::ABORTED));
            // SAFETY: the reference is counted.
            unsafe { schedule(self.task.header) };
        }
    }

    pub(crate) fn is_finished(&self) -> bool {
        self.task.is_finished()
    }
}

impl<T> Drop for JoinRef<T> {
    #[inline]
    fn drop(&mut self) {
        let header = self.task.header();
        let state = header.state.get();
        header.state.set(state.with(State::DETACHED));
        if state.has(State::FINISHED) {
            // SAFETY: the task's output is a `T`, and this is its thread.
            if let Some(output) = unsafe { body::take_output::<T>(self.task.header) } {
                body::discard(output);
            }
        } else {
            // SAFETY: this is the task's thread, and no other borrow exists.
            drop(unsafe { (*header.joiner.get()).take() });
        }
    }
}

/// Counts another local reference. Called on the task's thread.
fn retain_local(header: &Header) {
    match header.local.get().checked_add(1) {
        Some(count) => header.local.set(count),
        None => abort_on_overflow(),
    }
}

/// Aborts, like `Arc`: references were leaked until the count overflowed, and to continue would free the task too
/// early.
#[cold]
fn abort_on_overflow() -> ! {
    std::process::abort()
}

/// Counts a reference that may move to any thread.
///
/// # Safety
///
/// A reference to the task is counted.
unsafe fn retain(task: NonNull<Header>) {
    // SAFETY: guaranteed by the caller.
    let header = unsafe { task.as_ref() };
    if header.shared.retain() {
        // Until here it was kept by the task's thread: without any other waker, this is called during a poll, or by a
        // holder of a reference of that thread. Another that comes at the same time is within the same poll.
        // SAFETY: it is the pointer of an `Arc`, and is still there.
        unsafe { Arc::increment_strong_count(header.remote) };
    }
}

/// # Safety
///
/// One of the references in `shared` is not used after this.
pub(super) unsafe fn release(task: NonNull<Header>) {
    // SAFETY: guaranteed by the caller.
    if unsafe { task.as_ref() }.shared.release() {
        // SAFETY: that was the last reference.
        unsafe { body::free(task, None) };
    }
}

/// Mask of the bits of the poll count that a note contains.
const NOTED_POLLS: u32 = 0x00ff_ffff;

#[cfg(test)]
mod tests;
