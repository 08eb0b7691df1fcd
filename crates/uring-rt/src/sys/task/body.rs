//! The part that differs between tasks: the future, and later its output.

use std::alloc::Layout;
use std::any::Any;
use std::cell::UnsafeCell;
use std::future::Future;
use std::mem::{ManuallyDrop, needs_drop, offset_of};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::ptr::NonNull;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use samestep_provider_traits::JoinError;

use super::waker::raw_waker;
use super::{Header, State};
use crate::sys::task::memory_pool as blocks;
use crate::sys::task::memory_pool::{Size, TaskMemoryPool};

/// A complete task.
#[repr(C)]
pub(super) struct Task<F: Future> {
    pub(super) header: Header,
    pub(super) body: UnsafeCell<Body<F>>,
}

/// Holds the future until the task has finished, then the output as long as the state has `HAS_OUTPUT`.
#[repr(C)]
pub(super) union Body<F: Future> {
    future: ManuallyDrop<F>,
    output: ManuallyDrop<Result<F::Output, JoinError>>,
}

impl<F: Future> Body<F> {
    pub(super) fn of(future: F) -> UnsafeCell<Self> {
        UnsafeCell::new(Self { future: ManuallyDrop::new(future) })
    }
}

/// The functions and the layout of a task's type.
pub(super) struct Table {
    /// Polls the future. Returns ready if the task has finished.
    pub(super) poll: unsafe fn(NonNull<Header>) -> Poll<()>,
    /// Drops the future, and stores this error as the output.
    pub(super) end: unsafe fn(NonNull<Header>, JoinError),
    /// Offset of the body from the header, in bytes.
    body: usize,
    size: Size,
}

impl Table {
    pub(super) fn of<F: Future>() -> &'static Self {
        const {
            &Self {
                poll: poll::<F>,
                end: end::<F>,
                body: offset_of!(Task<F>, body),
                size: Size::of(Layout::new::<Task<F>>()),
            }
        }
    }
}

/// # Safety
///
/// `task` is a `Task<F>` that has not finished, on its thread, and only the caller refers to its body:
/// a task that is polled is in no queue, and `end` is not called while one is polled.
unsafe fn poll<F: Future>(task: NonNull<Header>) -> Poll<()> {
    // SAFETY: the waker borrows the caller's reference, and is not dropped.
    let waker = ManuallyDrop::new(unsafe { Waker::from_raw(raw_waker(task)) });
    // SAFETY: guaranteed by the caller.
    let future = unsafe { &mut *future_of::<F>(task) };
    // SAFETY: the future stays where it was written until it is dropped there.
    let future = unsafe { Pin::new_unchecked(future) };
    let output = match catch_unwind(AssertUnwindSafe(|| future.poll(&mut Context::from_waker(&waker)))) {
        Ok(Poll::Pending) => return Poll::Pending,
        Ok(Poll::Ready(output)) => Ok(output),
        Err(payload) => Err(panicked(payload)),
    };
    // SAFETY: guaranteed by the caller.
    unsafe { replace_future::<F>(task, output) };
    Poll::Ready(())
}

/// # Safety
///
/// As for [`poll`].
unsafe fn end<F: Future>(task: NonNull<Header>, error: JoinError) {
    // SAFETY: guaranteed by the caller.
    unsafe { replace_future::<F>(task, Err(error)) };
}

/// Drops the future in place and stores the output there. If the drop panics, stores that panic instead. The task has
/// finished afterwards.
///
/// # Safety
///
/// As for [`poll`].
unsafe fn replace_future<F: Future>(task: NonNull<Header>, mut output: Result<F::Output, JoinError>) {
    if needs_drop::<F>() {
        // SAFETY: guaranteed by the caller. The future is not used again, even if its drop panics; unwinding then drops
        // its remaining fields.
        let dropped = catch_unwind(AssertUnwindSafe(|| unsafe { future_of::<F>(task).drop_in_place() }));
        if let Err(payload) = dropped {
            discard(std::mem::replace(&mut output, Err(panicked(payload))));
        }
    }
    // SAFETY: the caller has a reference.
    let state = unsafe { &task.as_ref().state };
    if state.get().has(State::DETACHED) {
        state.set(state.get().with(State::FINISHED));
        discard(output);
    } else {
        // SAFETY: the caller has a reference.
        let slot = unsafe { output_of::<F::Output>(task) };
        // SAFETY: the future is gone, and its slot holds either the future or the output.
        unsafe { slot.write(output) };
        state.set(state.get().with(State::FINISHED).with(State::HAS_OUTPUT));
    }
}

/// Moves the output out, if it is there.
///
/// # Safety
///
/// The task's output is a `T`, and this is its thread.
#[inline]
pub(super) unsafe fn take_output<T>(task: NonNull<Header>) -> Option<Result<T, JoinError>> {
    // SAFETY: the caller has a reference.
    let state = unsafe { &task.as_ref().state };
    if !state.get().has(State::HAS_OUTPUT) {
        return None;
    }
    state.set(state.get().without(State::HAS_OUTPUT));
    // SAFETY: the caller has a reference.
    let slot = unsafe { output_of::<T>(task) };
    // SAFETY: it was written there when the flag was set, and is read once.
    Some(unsafe { slot.read() })
}

/// Drops an output that is not needed, and any panic that this causes.
pub(super) fn discard<T>(output: Result<T, JoinError>) {
    if let Err(payload) = catch_unwind(AssertUnwindSafe(|| drop(output))) {
        drop(panicked(payload));
    }
}

/// The address of the future in a `Task<F>`.
fn future_of<F: Future>(task: NonNull<Header>) -> *mut F {
    // Both fields of the union are at its start.
    task.as_ptr().cast::<u8>().wrapping_add(offset_of!(Task<F>, body)).cast()
}

/// The address of a task's output.
///
/// # Safety
///
/// The caller has a reference to the task.
unsafe fn output_of<T>(task: NonNull<Header>) -> *mut Result<T, JoinError> {
    // SAFETY: guaranteed by the caller.
    let table = unsafe { task.as_ref() }.table;
    task.as_ptr().cast::<u8>().wrapping_add(table.body).cast()
}

#[cold]
fn panicked(payload: Box<dyn Any + Send>) -> JoinError {
    let error = JoinError::from_panic(&*payload);
    // Dropping the payload may panic again.
    if let Err(payload) = catch_unwind(AssertUnwindSafe(|| drop(payload))) {
        std::mem::forget(payload);
    }
    error
}

/// Frees a task. On the task's own thread, its memory goes to `blocks`.
///
/// # Safety
///
/// No reference to the task is left.
#[inline]
pub(super) unsafe fn free(task: NonNull<Header>, blocks: Option<&TaskMemoryPool>) {
    // SAFETY: the memory is allocated, and has no other owner.
    let header = unsafe { task.as_ref() };
    // There is nothing to drop. The future was dropped at the latest with the last local reference. The output was
    // dropped with its `JoinRef`, or at once if that was gone. The joiner was taken at the end, or dropped with the
    // `JoinRef`.
    let size = &header.table.size;
    let remote = header.shared.had_wakers().then_some(header.remote);
    match blocks {
        // SAFETY: it came from blocks with the layout of this size.
        Some(blocks) => unsafe { blocks.put(task.cast(), size) },
        // SAFETY: as above.
        None => unsafe { blocks::free(task.cast(), size) },
    }
    if let Some(remote) = remote {
        // SAFETY: the count was raised when the flag was set, once, and this is the one time it is lowered.
        unsafe { Arc::decrement_strong_count(remote) };
    }
}
