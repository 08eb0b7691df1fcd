//! One call to a shard: the caller's future, the task on the called shard, and the reply between them.

use std::fmt;
use std::future::{Future, poll_fn};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, Waker, ready};
use std::thread;

use samestep_provider_traits::JoinError;

use super::inbox::{Call, Sent, Start};
use super::service_group::{Permit, ServiceGroup};
use super::{Peers, Shard, lock};
use crate::base::wait_reason::WaitsOn;
use crate::base::{budget, contain};

/// A call to a shard, from [`Caller::submit_to`](crate::Caller::submit_to). Await it to send the call and get its output. Threads without a
/// runtime can use [`Self::wait`].
#[must_use = "a call is sent when it is first polled"]
pub struct RemoteCall<T> {
    peers: Arc<Peers>,
    target: usize,
    /// `None` after the first poll.
    unsent: Option<Box<dyn Unsent<T>>>,
    /// Exists from the first poll until the result is taken.
    oneshot: Option<Arc<Mutex<ReplySlot<T>>>>,
    group: Option<ServiceGroup>,
    /// The ticket of a call that had to wait. It is from `group` if there is one, and otherwise from the inbox.
    ticket: Option<u64>,
    /// For a call that fails without waiting.
    charge: budget::Charge,
}

impl<T> RemoteCall<T> {
    pub(super) fn new<Fut>(
        peers: Arc<Peers>,
        target: usize,
        call: impl FnOnce(Shard) -> Fut + Send + 'static,
    ) -> Self
    where
        Fut: Future<Output = T> + 'static,
        T: Send + 'static,
    {
        let job = Job { call, reply: ReplySender { oneshot: None, shard: target } };
        Self {
            peers,
            target,
            unsent: Some(Box::new(job)),
            oneshot: None,
            ticket: None,
            group: None,
            charge: budget::Charge::default(),
        }
    }

    /// Makes the call wait for a permit of `group` before it is sent.
    pub(super) fn limited_by(mut self, group: &ServiceGroup) -> Self {
        self.group = group.has_shard(self.target).then(|| group.clone());
        self
    }

    /// Sends the call, and blocks the thread until the call completes. Do not use this on the thread of a
    /// shard: the shard could not run its tasks meanwhile, and a call to itself would deadlock. On a shard,
    /// await the call instead.
    ///
    /// # Errors
    ///
    /// [`CallError`], as when the call is awaited.
    pub fn wait(mut self) -> Result<T, CallError> {
        #[expect(clippy::disallowed_methods, reason = "the call must unpark this thread")]
        let waker = Waker::from(Arc::new(Unpark(thread::current())));
        loop {
            if let Poll::Ready(outcome) = Pin::new(&mut self).poll(&mut Context::from_waker(&waker)) {
                return outcome;
            }
            thread::park();
        }
    }
}

/// Unparks a thread.
struct Unpark(thread::Thread);

impl std::task::Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

impl<T> Future for RemoteCall<T> {
    type Output = Result<T, CallError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = &mut *self;
        let Some(peer) = this.peers.get(this.target) else {
            ready!(this.charge.poll(cx));
            return Poll::Ready(Err(CallError::NoSuchShard { shard: this.target, count: this.peers.len() }));
        };
        if let Some(unsent) = this.unsent.take() {
            // The slot is not shared yet, so it gets the waker without a lock.
            let oneshot = Arc::new(Mutex::new(ReplySlot { outcome: None, waker: Some(cx.waker().clone()) }));
            let call = unsent.reply_to(Arc::clone(&oneshot));
            this.oneshot = Some(oneshot);
            // If the shard has ended, the drop of the call delivers the error, and wakes this task.
            this.ticket = match &this.group {
                Some(group) => group.send(&this.peers, this.target, call),
                None => peer.send(call, || None).ok().and_then(Sent::wake_shard),
            };
        } else if let Some(outcome) = take_reply(&mut this.oneshot, cx.waker()) {
            return Poll::Ready(outcome);
        }
        WaitsOn::Call.note(cx.waker());
        Poll::Pending
    }
}

/// Takes the result out of `slot`, or else leaves `waker` there.
fn take_reply<T>(slot: &mut Option<Arc<Mutex<ReplySlot<T>>>>, waker: &Waker) -> Option<Result<T, CallError>> {
    // The sender lets go of the slot before it wakes the caller, which then needs no lock.
    let shared = match Arc::try_unwrap(slot.take()?) {
        Ok(own) => return own.into_inner().unwrap_or_else(PoisonError::into_inner).outcome,
        Err(shared) => slot.insert(shared),
    };
    let mut shared = lock(shared);
    let (outcome, before) = (shared.outcome.take(), shared.waker.replace(waker.clone()));
    drop(shared);
    drop(before);
    outcome
}

// The future does not contain the output, so it can always be moved.
impl<T> Unpin for RemoteCall<T> {}

impl<T> Drop for RemoteCall<T> {
    fn drop(&mut self) {
        let Some(ticket) = self.ticket else { return };
        // The drop of a withdrawn call must not wake its caller.
        let waker = self.oneshot.as_ref().and_then(|oneshot| lock(oneshot).waker.take());
        drop(waker);
        let ticket = self.group.as_ref().map_or(Some(ticket), |group| group.withdraw(self.target, ticket));
        if let Some(ticket) = ticket {
            self.peers[self.target].withdraw(ticket);
        }
    }
}

impl<T> fmt::Debug for RemoteCall<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RemoteCall").field("target", &self.target).finish_non_exhaustive()
    }
}

/// The reason why a call to a shard returned no output.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CallError {
    /// There is no shard with this number.
    #[error("there is no shard {shard}: use a number below {count}, the number of shards")]
    NoSuchShard {
        /// The number of the called shard.
        shard: usize,
        /// The number of shards.
        count: usize,
    },
    /// The shard exited before the call completed.
    #[error("shard {shard} ended before it answered the call")]
    Ended {
        /// The number of the called shard.
        shard: usize,
    },
    /// The value that the call needs was already [stopped](crate::Sharded::stop) on the called shard.
    #[error("the call did not run, because its value on shard {shard} was already stopped")]
    Stopped {
        /// The number of the called shard.
        shard: usize,
    },
    /// The call panicked. The called shard continues.
    #[error("the call panicked on its shard: {message}")]
    Panicked {
        /// The panic message.
        message: String,
    },
}

/// A call that has no slot for its reply yet.
trait Unsent<T>: Send {
    fn reply_to(self: Box<Self>, oneshot: Arc<Mutex<ReplySlot<T>>>) -> Call;
}

/// The closure of a call, with the way back to its caller.
struct Job<C, T> {
    call: C,
    reply: ReplySender<T>,
}

impl<C: Send, T: Send> Unsent<T> for Job<C, T>
where
    Self: Start + 'static,
{
    fn reply_to(mut self: Box<Self>, oneshot: Arc<Mutex<ReplySlot<T>>>) -> Call {
        self.reply.oneshot = Some(oneshot);
        self
    }
}

impl<C, Fut, T> Start for Job<C, T>
where
    C: FnOnce(Shard) -> Fut + Send + 'static,
    Fut: Future<Output = T> + 'static,
    T: Send + 'static,
{
    fn start(self: Box<Self>, shard: &Shard, permit: Option<Permit>) {
        let (Self { call, mut reply }, own) = (*self, shard.clone());
        // One block holds each value once. Nested async functions would also keep a copy of their arguments.
        let task = async move {
            let work = pin!(async move { call(own).await });
            let outcome = catch_panics(work).await;
            // Releases the permit before the caller gets the result, because it may send the next call at once.
            drop(permit);
            reply.give(outcome);
        };
        drop(shard.core.spawn_here("call", task));
    }
}

/// Runs `work`, and returns its output or its panic.
fn catch_panics<F: Future>(mut work: Pin<&mut F>) -> impl Future<Output = Result<F::Output, CallError>> {
    poll_fn(move |cx| match catch_unwind(AssertUnwindSafe(|| work.as_mut().poll(cx))) {
        Ok(polled) => polled.map(Ok),
        Err(payload) => {
            let message = match JoinError::from_panic(&*payload) {
                JoinError::Panicked { message } => message,
                other @ JoinError::Cancelled => other.to_string(),
            };
            contain::discard(payload);
            Poll::Ready(Err(CallError::Panicked { message }))
        }
    })
}

/// Holds the result of a call until the caller takes it.
struct ReplySlot<T> {
    outcome: Option<Result<T, CallError>>,
    waker: Option<Waker>,
}

/// Belongs to a running call. It delivers the result, or an error if it is dropped before.
struct ReplySender<T> {
    /// `None` before the call is sent, and once the result is delivered.
    oneshot: Option<Arc<Mutex<ReplySlot<T>>>>,
    shard: usize,
}

impl<T> ReplySender<T> {
    fn give(&mut self, outcome: Result<T, CallError>) {
        let Some(oneshot) = self.oneshot.take() else { return };
        let waker = {
            let mut oneshot = lock(&oneshot);
            oneshot.outcome = Some(outcome);
            oneshot.waker.take()
        };
        drop(oneshot);
        waker.into_iter().for_each(contain::wake);
    }
}

impl<T> Drop for ReplySender<T> {
    fn drop(&mut self) {
        if self.oneshot.is_some() {
            self.give(Err(CallError::Ended { shard: self.shard }));
        }
    }
}
