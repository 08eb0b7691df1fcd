//! A thread that runs blocking calls in order, and completes a future for each.

use std::future::Future;
use std::panic::{self, AssertUnwindSafe};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak, mpsc};
use std::task::{Context, Poll, Waker, ready};
use std::{io, thread};

use crate::blocking::streak;
use crate::blocking::sync::Thread;
use crate::disk::owner::OwnerProcess;
use crate::error::Failure;

/// Dropping it waits for the call in progress.
#[derive(Debug)]
pub(super) struct Worker {
    running: Option<(mpsc::Sender<Message>, Thread)>,
    owner: OwnerProcess,
}

/// Threads for calls that need no order. A further thread starts when all are busy.
#[derive(Debug)]
pub(super) struct Pool {
    name: &'static str,
    first: Member,
    /// `None` if the thread could not be started.
    further: [OnceLock<Option<Member>>; POOL_THREADS_MAX - 1],
}

#[derive(Debug)]
struct Member {
    worker: Worker,
    /// Each unfinished call owns a clone.
    load: Arc<()>,
}

enum Message {
    Call(Weak<dyn Job>),
    /// Work without a future, which cannot be cancelled.
    Last(Box<dyn FnOnce() + Send>),
}

/// The result of a call. If it is dropped before the call starts, the call does not run. It fails only in a forked
/// child, which lacks the thread.
pub(super) struct Call<T> {
    slot: Arc<Mutex<Slot<T>>>,
    owner: OwnerProcess,
}

struct Slot<T> {
    work: Option<Box<dyn FnOnce() -> T + Send>>,
    outcome: Option<thread::Result<T>>,
    waker: Waker,
}

trait Job: Send + Sync {
    fn run(self: Arc<Self>);
}

impl Worker {
    pub(super) fn start(name: &str) -> io::Result<Self> {
        let (sender, messages) = mpsc::channel();
        let thread = Thread::spawn(name, move || {
            for message in messages {
                match message {
                    Message::Call(job) => job.upgrade().into_iter().for_each(Job::run),
                    Message::Last(work) => work(),
                }
            }
        })?;
        Ok(Self { running: Some((sender, thread)), owner: OwnerProcess::current() })
    }

    pub(super) fn call<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> Call<T> {
        let slot = Slot { work: Some(Box::new(work)), outcome: None, waker: Waker::noop().clone() };
        let slot = Arc::new(Mutex::new(slot));
        if self.owner.check().is_ok() {
            let (sender, _) = self.running.as_ref().expect("only `drop` takes the sender");
            let job: Weak<Mutex<Slot<T>>> = Arc::downgrade(&slot);
            sender.send(Message::Call(job)).expect("the thread must run until the sender is dropped");
        }
        Call { slot, owner: self.owner }
    }

    /// Makes the thread run `work` after its calls, and then end. Does not wait. A forked child only drops `work`.
    pub(super) fn finish_with(&mut self, work: impl FnOnce() + Send + 'static) {
        if let Some((sender, _detached)) = self.running.take_if(|_| self.owner.is_current()) {
            sender
                .send(Message::Last(Box::new(work)))
                .expect("the thread must run until the sender is dropped");
        }
    }
}

impl Pool {
    pub(super) fn start(name: &'static str) -> io::Result<Self> {
        Ok(Self { name, first: Member::start(name)?, further: Default::default() })
    }

    pub(super) fn call<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> Call<T> {
        let member = self.least_busy();
        let load = Arc::clone(&member.load);
        member.worker.call(move || {
            let output = work();
            drop(load);
            output
        })
    }

    fn least_busy(&self) -> &Member {
        let mut least = &self.first;
        for slot in &self.further {
            // A forked child must not start a thread.
            if least.calls() == 0 || !least.worker.owner.is_current() {
                break;
            }
            let Some(member) = slot.get_or_init(|| Member::start(self.name).ok()) else { break };
            least = std::cmp::min_by_key(least, member, |member| member.calls());
        }
        least
    }
}

impl Member {
    fn start(name: &str) -> io::Result<Self> {
        Ok(Self { worker: Worker::start(name)?, load: Arc::default() })
    }

    fn calls(&self) -> usize {
        Arc::strong_count(&self.load) - 1
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        let Some((sender, thread)) = self.running.take() else { return };
        if !self.owner.is_current() {
            return std::mem::forget((sender, thread));
        }
        drop(sender);
        // A call or a waker may own the last handle.
        if !thread.is_current() {
            thread.join();
        }
    }
}

impl<T: Send> Job for Mutex<Slot<T>> {
    fn run(self: Arc<Self>) {
        let work = lock(&self).work.take().expect("a job must run once");
        let outcome = panic::catch_unwind(AssertUnwindSafe(work));
        let mut slot = lock(&self);
        slot.outcome = Some(outcome);
        let waker = slot.waker.clone();
        drop(slot);
        waker.wake();
    }
}

impl<T> Future for Call<T> {
    type Output = Result<T, Failure>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        ready!(streak::poll_call(context));
        self.owner.check()?;
        let mut slot = lock(&self.slot);
        let Some(outcome) = slot.outcome.take() else {
            slot.waker.clone_from(context.waker());
            streak::end();
            return Poll::Pending;
        };
        drop(slot);
        Poll::Ready(Ok(outcome.unwrap_or_else(|payload| panic::resume_unwind(payload))))
    }
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

const POOL_THREADS_MAX: usize = 8;
