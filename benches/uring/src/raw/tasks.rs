//! Tasks without a runtime: only a queue, with everything left out that these rows can do without.

use std::cell::{Cell, RefCell};
use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};
use std::future::{Future, poll_fn};
use std::hint::black_box;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use samestep_bench_harness::{Rng, Sample, Stopwatch};

use crate::tasks::TIMERS;

type Task = Pin<Box<dyn Future<Output = ()>>>;

/// Polls each task in turn, without wakers.
pub(super) fn yields(tasks: u64, each: u64) -> Sample {
    let done = Rc::new(Cell::new(0));
    let clock = Stopwatch::start();
    let yielding = || {
        let done = Rc::clone(&done);
        let task: Task = Box::pin(async move {
            for _ in 0..each {
                let mut has_yielded = false;
                poll_fn(|_| {
                    if std::mem::replace(&mut has_yielded, true) { Poll::Ready(()) } else { Poll::Pending }
                })
                .await;
                done.set(done.get() + 1);
            }
        });
        task
    };
    run((0..tasks).map(|_| yielding()).collect());
    assert_eq!(done.get(), tasks * each, "each yields as often as requested");
    clock.stop(tasks * each)
}

pub(super) fn spawns(batch: u64, count: u64) -> Sample {
    let (mut sum, mut queue) = (0, VecDeque::new());
    let mut cells = Vec::new();
    let clock = Stopwatch::start();
    for first in (0..count).step_by(usize::try_from(batch).expect("a batch is small")) {
        for number in first..first + batch {
            let cell = Rc::new(Cell::new(None));
            cells.push(Rc::clone(&cell));
            let task: Task = Box::pin(async move { cell.set(Some(number)) });
            queue.push_back(task);
        }
        queue = run(queue);
        sum += cells.drain(..).map(|cell| cell.take().expect("it was polled")).sum::<u64>();
    }
    assert_eq!(sum, count * (count - 1) / 2, "each gives its number");
    clock.stop(count)
}

pub(super) fn timers_fired(each: u64) -> Sample {
    let clock = Stopwatch::start();
    let mut heap = BinaryHeap::new();
    let rng = RefCell::new((0..TIMERS).map(Rng::new).collect::<Vec<_>>());
    let due = |task: u64, now: u64| {
        let task_index = usize::try_from(task).expect("there are few tasks");
        now + 1000 + rng.borrow_mut()[task_index].below(3000)
    };
    heap.extend((0..TIMERS).map(|task| Reverse((due(task, 0), task, 1))));
    let mut fired = 0;
    while let Some(Reverse((now, task, count))) = heap.pop() {
        fired += 1;
        if count < each {
            heap.push(Reverse((due(task, now), task, count + 1)));
        }
    }
    assert_eq!(fired, TIMERS * each, "each fires");
    clock.stop(fired)
}

/// Removes the earliest timer in place of the cancelled one, because a heap cannot remove an element from its middle.
pub(super) fn timers_cancelled(count: u64) -> Sample {
    let (mut heap, mut rng) = (BinaryHeap::new(), Rng::new(1));
    let clock = Stopwatch::start();
    for number in 0..count {
        heap.push(Reverse((10_000_000 + rng.below(1_000_000), number)));
        if heap.len() as u64 > TIMERS {
            black_box(heap.pop());
        }
    }
    assert_eq!(heap.len() as u64, count.min(TIMERS), "none fires");
    clock.stop(count)
}

pub(super) fn idle(milliseconds: u64) -> Sample {
    let clock = Stopwatch::start();
    std::thread::sleep(Duration::from_millis(milliseconds));
    clock.stop(milliseconds)
}

fn run(mut queue: VecDeque<Task>) -> VecDeque<Task> {
    let mut context = Context::from_waker(Waker::noop());
    while let Some(mut task) = queue.pop_front() {
        if task.as_mut().poll(&mut context).is_pending() {
            queue.push_back(task);
        }
    }
    queue
}
