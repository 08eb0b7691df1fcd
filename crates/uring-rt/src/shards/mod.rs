//! Shards: one runtime per thread, and calls between them.
//!
//! A call travels to the other shard's inbox as a closure, and its result comes back as a value. Inboxes are bounded:
//! if one is full, the caller waits for capacity. As with any bounded queues, calls that wait for each other in a
//! circle can deadlock. Calls that form no cycle cannot.

pub(crate) mod channel;
pub(crate) mod mesh;
pub(crate) mod service_group;
pub(crate) mod sharded;
mod start_and_end;

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::future::{Future, poll_fn};
use std::panic::resume_unwind;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::thread;

use samestep_provider_traits::JoinError;

use crate::base::budget;
use crate::base::features::{Driver, RuntimeInfo};
use crate::base::wait_reason::WaitsOn;
use crate::error::{ShutdownError, StartError};
use crate::runtime::placement::Machine;
use crate::runtime::{Runtime, RuntimeBuilder};
use crate::shard::ShardCore;
use crate::shard::task_list::TaskList;
use crate::shards::service_group::{Acquire, Permit, ServiceGroup};
use crate::shards::sharded::ShardPtr;
use crate::shards::start_and_end::{
    FailureGuard, LeaveGuard, StartBarrier, StartGuard, Watchers, report_end,
};

/// Runs `program` on `count` shards. Each shard is a [`Runtime`] on its own thread. Returns the outputs in the order of
/// the shards. A `count` of 0 counts as 1. Either all shards start or none does.
///
/// After its program has ended, a shard still serves calls from other shards, until all programs have ended.
/// [`RuntimeBuilder::placement`] sets the processors of the shards.
///
/// # Errors
///
/// The first error of a runtime that did not start or did not shut down cleanly.
///
/// # Panics
///
/// If a program panics, this function panics with the same payload after all shards have ended. The other programs
/// continue until they end by themselves. To end them earlier, await [`Shard::failed_shard`] or [`Shard::ended_shard`]
/// in them. If the start of a shard panics, no program runs, and this function panics with that payload.
///
/// # Example
///
/// Each shard sends a closure to the next one, which runs it on its own thread:
///
/// ```
/// use std::thread;
///
/// use samestep_uring_rt::{DriverChoice, Runtime, run_shards};
///
/// let builder = Runtime::builder().driver(DriverChoice::RingOrThreads);
/// let outputs = run_shards(2, &builder, |shard| async move {
///     let next = (shard.number() + 1) % shard.count();
///     let there = shard.submit_to(next, || async { thread::current().id() }).await;
///     assert_ne!(there.expect("the next shard serves calls"), thread::current().id());
///     shard.number()
/// })?;
/// assert_eq!(outputs, [0, 1]);
/// # Ok::<_, Box<dyn std::error::Error>>(())
/// ```
pub fn run_shards<P, Fut, T>(
    count: usize,
    builder: &RuntimeBuilder,
    program: P,
) -> Result<Vec<T>, ShardsError>
where
    P: Fn(Shard) -> Fut + Send + Clone + 'static,
    Fut: Future<Output = T>,
    T: Send + 'static,
{
    run_built_by(build, count, builder, program)
}

/// Creates the runtime of a shard. Tests replace it.
type Build = fn(Option<u32>, &RuntimeBuilder, Option<&StartBarrier>) -> Result<Runtime, StartError>;

fn run_built_by<Fut: Future<Output: Send + 'static>>(
    build: Build,
    count: usize,
    builder: &RuntimeBuilder,
    program: impl Fn(Shard) -> Fut + Send + Clone + 'static,
) -> Result<Vec<Fut::Output>, ShardsError> {
    let cpus = builder.cpus(count.max(1))?;
    let peers: Arc<[Peer]> = (0..count.max(1)).map(|_| Peer::new(INBOX_CALLS_MAX)).collect();
    let gate = Arc::new(StartBarrier::new(peers.len()));
    let rings = builder.may_fall_back().then(|| Arc::new(StartBarrier::new(peers.len())));
    let threads: Vec<_> = (0..peers.len())
        .map(|number| {
            let (peers, gate, builder, program) =
                (Arc::clone(&peers), Arc::clone(&gate), builder.clone(), program.clone());
            let rings = rings.clone();
            let cpu = cpus[number];
            let thread = thread::Builder::new().name(format!("shard {number}"));
            #[expect(clippy::disallowed_methods, reason = "a shard is a thread")]
            let spawned = thread.spawn(move || {
                let build = || {
                    let _start = StartGuard([rings.as_deref(), Some(&gate)]);
                    build(cpu, &builder, rings.as_deref())
                };
                run_shard(number, &peers, &gate, build, &program)
            });
            spawned
                .map_err(|source| StartError::Refused { what: "start the thread of a shard", source }.into())
        })
        .collect();
    // If a thread could not be created, no shard starts.
    for _ in threads.iter().filter(|thread| thread.is_err()) {
        if let Some(rings) = &rings {
            rings.arrive(false);
        }
        gate.arrive(false);
    }
    let mut panic = None;
    let ended: Vec<Result<_, ShardsError>> = threads
        .into_iter()
        .filter_map(|thread| match thread.map(thread::JoinHandle::join) {
            Ok(Ok(ended)) => Some(ended),
            Ok(Err(payload)) => {
                panic.get_or_insert(payload);
                None
            }
            Err(error) => Some(Err(error)),
        })
        .collect();
    if let Some(payload) = panic {
        resume_unwind(payload);
    }
    let mut outputs = Vec::with_capacity(ended.len());
    let mut none_started = false;
    for ended in ended {
        match ended {
            Ok(output) => outputs.push(output),
            // Another shard returns the reason.
            Err(ShardsError::NotStarted) => none_started = true,
            Err(error) => return Err(error),
        }
    }
    if none_started { Err(ShardsError::NotStarted) } else { Ok(outputs) }
}

/// Like [`run_shards`], with one shard per processor that this process may use, or fewer if it has a CPU quota. See
/// [`Machine::shards`].
///
/// # Errors
///
/// The errors of [`run_shards`]. [`StartError::Refused`] if the system does not report the processors of this process.
pub fn run_on_all<P, Fut, T>(builder: &RuntimeBuilder, program: P) -> Result<Vec<T>, ShardsError>
where
    P: Fn(Shard) -> Fut + Send + Clone + 'static,
    Fut: Future<Output = T>,
    T: Send + 'static,
{
    let refused = |source| StartError::Refused { what: "find out which cpus this process may use", source };
    run_shards(Machine::here().map_err(refused)?.shards(), builder, program)
}

/// Creates the runtime of one shard. If `rings` is given and any shard has no io_uring, all use threads.
fn build(
    cpu: Option<u32>,
    builder: &RuntimeBuilder,
    rings: Option<&StartBarrier>,
) -> Result<Runtime, StartError> {
    let runtime = builder.clone().build_on(cpu);
    let Some(rings) = rings else { return runtime };
    let has_ring = runtime.as_ref().is_ok_and(|runtime| runtime.info().driver() == Driver::Ring);
    if rings.arrive(has_ring) || !has_ring {
        return runtime;
    }
    drop(runtime);
    builder.clone().build_without_ring(cpu, "another shard has no io_uring")
}

fn run_shard<Fut: Future<Output = T>, T>(
    number: usize,
    peers: &Arc<[Peer]>,
    gate: &StartBarrier,
    build: impl FnOnce() -> Result<Runtime, StartError>,
    program: &impl Fn(Shard) -> Fut,
) -> Result<T, ShardsError> {
    // Notifies the other shards however this function ends.
    let _left = LeaveGuard { gate, peers, number };
    let runtime = build();
    if !gate.arrive(runtime.is_ok()) {
        return Err(runtime.map_or_else(ShardsError::from, |_| ShardsError::NotStarted));
    }
    let runtime = runtime?;
    let _failure = FailureGuard { peers, number };
    let shard = Shard { core: Rc::clone(runtime.core()), number, peers: Arc::clone(peers) };
    let output = runtime.block_on(async {
        let serving = InboxTask(shard.core.spawn(
            "inbox",
            crate::shard::run_queues::DEFAULT_QUEUE,
            serve(shard.clone()),
        ));
        let output = program(shard.clone()).await;
        report_end(peers, number);
        gate.leave(number, peers);
        poll_fn(|cx| peers[number].poll_all_left(gate, cx)).await;
        drop(serving);
        output
    });
    peers[number].close();
    runtime.shutdown()?;
    Ok(output)
}

/// Runs the calls in the inbox as tasks.
async fn serve(shard: Shard) {
    let core = Rc::clone(&shard.core);
    loop {
        let Request { call, permit } = poll_fn(|cx| shard.peers[shard.number].poll_call(cx)).await;
        call(&core, permit);
    }
}

/// A handle to the current shard. [`run_shards`] passes it to the program of each shard.
#[derive(Clone)]
pub struct Shard {
    core: Rc<ShardCore>,
    number: usize,
    peers: Arc<[Peer]>,
}

impl Shard {
    /// The number of this shard, from zero.
    pub fn number(&self) -> usize {
        self.number
    }

    /// The number of shards.
    pub fn count(&self) -> usize {
        self.peers.len()
    }

    /// Returns the providers for programs written against the provider traits; see
    /// [`Runtime::providers`](crate::Runtime::providers).
    ///
    /// # Errors
    ///
    /// If `root` is not a directory or cannot be opened. The error names `root`, and has the kind of its cause.
    pub fn providers(
        &self,
        root: impl AsRef<std::path::Path>,
        seed: u64,
    ) -> std::io::Result<crate::UringProviders> {
        crate::UringProviders::new(&self.core, root.as_ref(), seed)
    }

    /// Returns the shard's counters since it started.
    pub fn stats(&self) -> crate::ShardStats {
        crate::ShardStats::of(&self.core)
    }

    /// The driver, the kernel, and each kernel feature with the reason why it is used or not.
    pub fn info(&self) -> RuntimeInfo {
        self.core.info_now()
    }

    /// Lists the current tasks of this shard, with the reasons why they wait.
    pub fn tasks(&self) -> TaskList {
        TaskList::of(&self.core)
    }

    /// Returns a handle with which any thread can run closures on the shards.
    pub fn caller(&self) -> Caller {
        Caller { peers: Arc::clone(&self.peers) }
    }

    /// Calls `call` on shard `target`, runs the returned future there, and returns its output; see
    /// [`Caller::submit_to`].
    pub fn submit_to<C, Fut, T>(&self, target: usize, call: C) -> RemoteCall<T>
    where
        C: FnOnce() -> Fut + Send + 'static,
        Fut: Future<Output = T> + 'static,
        T: Send + 'static,
    {
        self.caller().submit_to(target, call)
    }

    /// Stores a value on this shard, and returns a handle that can be sent to any thread.
    pub fn share<T: 'static>(&self, value: T) -> ShardPtr<T> {
        ShardPtr::new(self, value)
    }

    /// The old name of [`Self::share`].
    #[deprecated(note = "renamed to `share`")]
    pub fn keep<T: 'static>(&self, value: T) -> ShardPtr<T> {
        self.share(value)
    }

    pub(crate) fn core(&self) -> &Rc<ShardCore> {
        &self.core
    }
}

impl fmt::Debug for Shard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shard")
            .field("number", &self.number)
            .field("count", &self.count())
            .finish_non_exhaustive()
    }
}

/// A handle that runs closures on any shard, from any thread. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Caller {
    peers: Arc<[Peer]>,
}

impl Caller {
    /// Calls `call` on shard `target`. Runs the returned future there as a task, and returns its output.
    ///
    /// The call is sent when the [`RemoteCall`] is first polled. If 1024 calls already wait for the shard, it is sent
    /// later, when there is capacity. If the `RemoteCall` is dropped before, nothing is sent. If it is dropped later,
    /// the task continues, and its output is dropped.
    ///
    /// # Errors
    ///
    /// [`CallError`] if there is no such shard, if the shard has ended, or if the task panicked.
    pub fn submit_to<C, Fut, T>(&self, target: usize, call: C) -> RemoteCall<T>
    where
        C: FnOnce() -> Fut + Send + 'static,
        Fut: Future<Output = T> + 'static,
        T: Send + 'static,
    {
        self.submit_within(target, move |_| call())
    }

    /// Like [`Self::submit_to`], but the call counts toward the limit of `group`. If that limit is reached on shard
    /// `target`, the call waits before it is sent.
    pub fn submit_in<C, Fut, T>(&self, group: &ServiceGroup, target: usize, call: C) -> RemoteCall<T>
    where
        C: FnOnce() -> Fut + Send + 'static,
        Fut: Future<Output = T> + 'static,
        T: Send + 'static,
    {
        let mut submitted = self.submit_to(target, call);
        submitted.acquire = group.acquire(target);
        submitted
    }

    /// Creates a group for [`Self::submit_in`] that allows up to `calls_max` calls in flight per shard. A value of 0
    /// counts as 1.
    pub fn service_group(&self, name: &str, calls_max: usize) -> ServiceGroup {
        ServiceGroup::new(name, self.count(), calls_max)
    }

    /// The number of shards, including those that have ended.
    pub fn count(&self) -> usize {
        self.peers.len()
    }

    /// Returns the counters of shard `target`. They are read by a task on that shard, as with [`Self::submit_to`].
    pub fn stats_of(&self, target: usize) -> RemoteCall<crate::ShardStats> {
        self.submit_within(target, |shard| async move { shard.stats() })
    }

    /// Lists the tasks of shard `target`, with the reasons why they wait. The list is made by a task on that shard, as
    /// with [`Self::submit_to`].
    pub fn tasks_of(&self, target: usize) -> RemoteCall<TaskList> {
        self.submit_within(target, |shard| async move { shard.tasks() })
    }

    /// Like [`Self::submit_to`], but passes the shard on which the call runs.
    pub(crate) fn submit_within<C, Fut, T>(&self, target: usize, call: C) -> RemoteCall<T>
    where
        C: FnOnce(Shard) -> Fut + Send + 'static,
        Fut: Future<Output = T> + 'static,
        T: Send + 'static,
    {
        let oneshot = Arc::new(Mutex::new(ReplySlot { outcome: None, waker: None }));
        let mut reply = ReplySender { oneshot: Some(Arc::clone(&oneshot)), shard: target };
        let peers = Arc::clone(&self.peers);
        let call: Call = Box::new(move |core, permit| {
            let shard = Shard { core: Rc::clone(core), number: target, peers };
            let mut task = core.spawn("call", core.queue_now(), call(shard));
            let answer = async move {
                let outcome = poll_fn(|cx| task.poll(cx)).await;
                // Releases the permit before the caller gets the result, because it may send the next call at once.
                drop(permit);
                reply.give(outcome.map_err(|error| match error {
                    JoinError::Panicked { message } => CallError::Panicked { message },
                    JoinError::Cancelled => CallError::Ended { shard: target },
                }));
            };
            drop(core.spawn("answer", core.queue_now(), answer));
        });
        let peers = Arc::clone(&self.peers);
        RemoteCall { peers, target, call: Some(call), oneshot, ticket: None, acquire: None, permit: None }
    }

    /// Runs `call` on a shard without waiting for capacity. Does nothing if the shard has ended.
    pub(crate) fn post(&self, target: usize, call: impl FnOnce(&Rc<ShardCore>) + Send + 'static) {
        self.peers[target].post(Box::new(move |core, _| call(core)));
    }
}

/// A call to a shard, from [`Caller::submit_to`]. Await it to send the call and get its output. Threads without a
/// runtime can use [`Self::wait`].
#[must_use = "a call is sent when it is first polled"]
pub struct RemoteCall<T> {
    peers: Arc<[Peer]>,
    target: usize,
    /// `None` once it is sent.
    call: Option<Call>,
    oneshot: Arc<Mutex<ReplySlot<T>>>,
    /// The ticket in the queue for the inbox.
    ticket: Option<u64>,
    /// The request for a permit of a service group, until it is granted.
    acquire: Option<Acquire>,
    /// The permit of a service group, until the call is sent and takes it along.
    permit: Option<Permit>,
}

impl<T> RemoteCall<T> {
    /// Sends the call, and blocks the thread until it has ended. Do not use this on the thread of a shard: the shard
    /// could not run its tasks meanwhile, and a call to itself would never end. On a shard, await the call instead.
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
            return Poll::Ready(Err(CallError::NoSuchShard { shard: this.target, count: this.peers.len() }));
        };
        if let Some(acquire) = &mut this.acquire {
            this.permit = Some(std::task::ready!(acquire.poll(cx.waker())));
            this.acquire = None;
        }
        let before = lock(&this.oneshot).waker.replace(cx.waker().clone());
        drop(before);
        if let Some(call) = this.call.take() {
            match peer.send(Request { call, permit: this.permit.take() }, &mut this.ticket, cx.waker()) {
                Sent::Yes => {}
                Sent::Full(Request { call, permit }) => {
                    (this.call, this.permit) = (Some(call), permit);
                    return Poll::Pending;
                }
                Sent::Ended(envelope) => {
                    drop(envelope);
                    return Poll::Ready(Err(CallError::Ended { shard: this.target }));
                }
            }
        }
        if let Some(outcome) = lock(&this.oneshot).outcome.take() {
            return Poll::Ready(outcome);
        }
        WaitsOn::Call.note(cx.waker());
        Poll::Pending
    }
}

// The future does not contain the output, so it can always be moved.
impl<T> Unpin for RemoteCall<T> {}

impl<T> Drop for RemoteCall<T> {
    fn drop(&mut self) {
        if let (Some(ticket), Some(peer)) = (self.ticket, self.peers.get(self.target)) {
            peer.remove_waiter(ticket);
        }
    }
}

impl<T> fmt::Debug for RemoteCall<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Submitted").field("target", &self.target).finish_non_exhaustive()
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
    /// The shard ended before the call did.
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

/// The reason why the shards could not run.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ShardsError {
    /// A runtime could not be started.
    #[error(transparent)]
    Start(#[from] StartError),
    /// A runtime did not shut down cleanly, after its program had ended.
    #[error(transparent)]
    Shutdown(#[from] ShutdownError),
    /// The shards did not run, because one of them could not start.
    #[error("this shard did not run, because another shard could not start: see the error of that shard")]
    NotStarted,
}

type Call = Box<dyn FnOnce(&Rc<ShardCore>, Option<Permit>) + Send>;

/// A call with its permit of a service group, which it keeps until it has ended.
struct Request {
    call: Call,
    permit: Option<Permit>,
}

/// The shared state of a shard, in cache lines of its own.
#[derive(Debug)]
#[repr(align(128))]
struct Peer {
    inbox: Mutex<Inbox>,
    /// Its program panicked.
    has_failed: AtomicBool,
    /// Its program returned or panicked.
    has_ended: AtomicBool,
    /// Its tasks that wait for the failure of another shard.
    watchers: Mutex<Watchers>,
}

struct Inbox {
    calls: VecDeque<Request>,
    calls_max: usize,
    /// The task that runs the calls.
    server: Option<Waker>,
    /// The ended program, which waits for the others to end.
    exit_waker: Option<Waker>,
    /// Callers that wait for capacity, by ticket. A caller keeps its ticket if it finds the inbox full again.
    waiters: BTreeMap<u64, Waker>,
    next_ticket: u64,
    has_ended: bool,
}

enum Sent {
    Yes,
    Full(Request),
    Ended(Request),
}

impl Peer {
    fn new(calls_max: usize) -> Self {
        let inbox = Inbox {
            calls: VecDeque::new(),
            calls_max,
            server: None,
            exit_waker: None,
            waiters: BTreeMap::new(),
            next_ticket: 0,
            has_ended: false,
        };
        Self {
            inbox: Mutex::new(inbox),
            has_failed: AtomicBool::new(false),
            has_ended: AtomicBool::new(false),
            watchers: Mutex::default(),
        }
    }

    fn send(&self, call: Request, ticket: &mut Option<u64>, waker: &Waker) -> Sent {
        let (server, own) = {
            let mut inbox = lock(&self.inbox);
            if inbox.has_ended {
                return Sent::Ended(call);
            }
            if inbox.calls.len() >= inbox.calls_max {
                let number = *ticket.get_or_insert(inbox.next_ticket);
                inbox.next_ticket = inbox.next_ticket.max(number + 1);
                let before = inbox.waiters.insert(number, waker.clone());
                drop(inbox);
                drop(before);
                return Sent::Full(call);
            }
            inbox.calls.push_back(call);
            // A caller that finds capacity before its turn leaves the queue. Otherwise it would take the turn of
            // another.
            let own = ticket.take().and_then(|ticket| inbox.waiters.remove(&ticket));
            (inbox.server.take(), own)
        };
        // Wakes after the lock is released, because a waker may run any code.
        drop(own);
        server.into_iter().for_each(Waker::wake);
        Sent::Yes
    }

    /// Sends a call without waiting for capacity. The sender must bound the number of such calls.
    fn post(&self, call: Call) {
        let (refused, server) = {
            let mut inbox = lock(&self.inbox);
            if inbox.has_ended {
                (Some(call), None)
            } else {
                inbox.calls.push_back(Request { call, permit: None });
                (None, inbox.server.take())
            }
        };
        drop(refused);
        server.into_iter().for_each(Waker::wake);
    }

    fn poll_call(&self, cx: &mut Context<'_>) -> Poll<Request> {
        std::task::ready!(budget::poll_spend(cx));
        let (call, next) = {
            let mut inbox = lock(&self.inbox);
            let Some(call) = inbox.calls.pop_front() else {
                inbox.server = Some(cx.waker().clone());
                WaitsOn::Calls.note(cx.waker());
                return Poll::Pending;
            };
            (call, inbox.waiters.pop_first())
        };
        if let Some((_, waker)) = next {
            waker.wake();
        }
        Poll::Ready(call)
    }

    fn remove_waiter(&self, ticket: u64) {
        let (own, next) = {
            let mut inbox = lock(&self.inbox);
            let own = inbox.waiters.remove(&ticket);
            // If the caller had already been woken for its turn, the turn passes to the next one.
            let next = if own.is_none() { inbox.waiters.pop_first() } else { None };
            (own, next)
        };
        drop(own);
        if let Some((_, waker)) = next {
            waker.wake();
        }
    }

    fn poll_all_left(&self, gate: &StartBarrier, cx: &mut Context<'_>) -> Poll<()> {
        lock(&self.inbox).exit_waker = Some(cx.waker().clone());
        if gate.have_all_left() { Poll::Ready(()) } else { Poll::Pending }
    }

    fn wake_exit(&self) {
        let exit_waker = lock(&self.inbox).exit_waker.take();
        exit_waker.into_iter().for_each(Waker::wake);
    }

    /// Accepts no more calls. Dropping a call that did not run notifies its caller.
    fn close(&self) {
        let (calls, waiters) = {
            let mut inbox = lock(&self.inbox);
            inbox.has_ended = true;
            (std::mem::take(&mut inbox.calls), std::mem::take(&mut inbox.waiters))
        };
        drop(calls);
        waiters.into_values().for_each(Waker::wake);
    }
}

impl fmt::Debug for Inbox {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Inbox").field("calls", &self.calls.len()).finish_non_exhaustive()
    }
}

/// Holds the result of a call until the caller takes it.
struct ReplySlot<T> {
    outcome: Option<Result<T, CallError>>,
    waker: Option<Waker>,
}

/// Belongs to a running call. It delivers the result, or an error if it is dropped before.
struct ReplySender<T> {
    /// `None` once the result is delivered.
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
        waker.into_iter().for_each(Waker::wake);
    }
}

impl<T> Drop for ReplySender<T> {
    fn drop(&mut self) {
        self.give(Err(CallError::Ended { shard: self.shard }));
    }
}

/// The task that runs calls while the program runs. Dropping this aborts it.
struct InboxTask(crate::sys::JoinRef<()>);

impl Drop for InboxTask {
    fn drop(&mut self) {
        self.0.abort();
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The maximum number of calls that wait in an inbox. Further callers wait for capacity.
const INBOX_CALLS_MAX: usize = 1024;

#[cfg(test)]
mod tests;
