//! When tasks drop their futures and outputs, tested without a ring and without a loop.

use std::cell::Cell;
use std::future::{Future, pending, ready};
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use samestep_provider_traits::JoinError;

use super::{JoinRef, Run, TaskHome, TaskRef, new_task};
use crate::base::preempt_flags::PreemptFlags;
use crate::shard::run_queues::{DEFAULT_QUEUE, RunQueues};
use crate::sys::task::remote::Remote;

/// Counts its drops.
struct Dropped(Rc<Cell<u32>>);

impl Drop for Dropped {
    fn drop(&mut self) {
        self.0.set(self.0.get() + 1);
    }
}

/// A task in no queue, and the number of drops of the value that its future gets.
fn task<F>(of: impl FnOnce(Dropped) -> F) -> (TaskRef, JoinRef<F::Output>, Rc<Cell<u32>>)
where
    F: Future + 'static,
    F::Output: 'static,
{
    let remote = Arc::new(Remote::new().unwrap());
    let queues = RunQueues::new(&TaskHome::new(&remote), Rc::new(PreemptFlags::default()));
    let drops = Rc::new(Cell::new(0));
    let (task, join) = new_task(of(Dropped(Rc::clone(&drops))), "one", &queues.queue(DEFAULT_QUEUE));
    (task, join, drops)
}

async fn waits(kept: Dropped) {
    pending::<()>().await;
    drop(kept);
}

/// If a task's thread has no reference left, the task can never continue. So its future is dropped, polled or not.
#[test]
fn the_last_reference_ends_a_task() {
    for polls in 0..2 {
        let (task, join, drops) = task(waits);
        for _ in 0..polls {
            assert_eq!(task.run(), Run::Waits);
        }
        drop(join);
        assert_eq!(drops.get(), 0, "it has a reference");
        drop(task);
        assert_eq!(drops.get(), 1, "after {polls} polls");
    }
}

/// A waker on another thread keeps the task's memory, but nothing of its future.
#[test]
fn a_waker_keeps_no_future() {
    let (task, join, drops) = task(waits);
    let waker = task.waker();
    drop((task, join));
    assert_eq!(drops.get(), 1);
    waker.wake();
}

/// Without a handle, the output is dropped at once, whether the handle was dropped before the end or after it.
#[test]
fn output_of_a_detached_task_is_dropped() {
    let (before, join, drops) = task(ready);
    drop(join);
    assert_eq!(before.run(), Run::Ended);
    assert_eq!(drops.get(), 1, "it was detached");

    let (after, join, drops) = task(ready);
    assert_eq!(after.run(), Run::Ended);
    assert_eq!(drops.get(), 0, "the handle may ask for it");
    drop(join);
    assert_eq!(drops.get(), 1, "the handle was the last to ask");

    let (taken, mut join, drops) = task(ready);
    assert_eq!(taken.run(), Run::Ended);
    let Poll::Ready(output) = join.poll(&mut Context::from_waker(Waker::noop())) else {
        panic!("the task has finished")
    };
    drop((taken, join));
    assert_eq!(drops.get(), 0, "it was taken");
    drop(output);
    assert_eq!(drops.get(), 1);
}

/// If a task is ended from outside, its handle reports that.
#[test]
fn handle_reports_a_task_ended_from_outside() {
    let (task, mut join, drops) = task(waits);
    task.end(JoinError::Cancelled);
    assert_eq!(drops.get(), 1);
    let polled = join.poll(&mut Context::from_waker(Waker::noop()));
    assert!(matches!(polled, Poll::Ready(Err(JoinError::Cancelled))), "{polled:?}");
    assert_eq!(task.run(), Run::WasOver);
}
