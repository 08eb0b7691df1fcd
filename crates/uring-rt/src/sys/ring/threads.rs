//! A ring made of plain system calls: sockets are used when they are ready, files on threads.
//!
//! For machines on which io_uring is blocked. The code above it is the same, and so are the ownership rules: threads
//! may write to a buffer at any time until the completion, like the kernel.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd, RawFd};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use rustix::event::{EventfdFlags, PollFd, PollFlags, Timespec, epoll, eventfd, poll};

use super::job_queue::{Chain, JobQueue};
use super::sqe::{Opcode, Sqe};
use crate::base::affinity::unpinned;
use crate::base::clock::monotonic;
use crate::sys::memory::receive_buffers::Arena;
use crate::sys::ring::syscalls::{is_ready, perform, receive};
use crate::sys::ring::{Cqe, FLAG_BUFFER, FLAG_MORE, Full, Ring, Wait};

/// The ring of the threads driver.
pub(crate) struct ThreadsRing {
    queued: VecDeque<Sqe>,
    /// Operations that wait for a socket, in order.
    waiting: BTreeMap<RawFd, Vec<Sqe>>,
    /// The socket of each waiting operation, by its user data.
    sockets: BTreeMap<u64, RawFd>,
    done: Vec<Cqe>,
    /// Index, address and length of the buffers that receives pick from.
    buffers: VecDeque<(u16, usize, u32)>,
    epoll: OwnedFd,
    pool: Arc<Pool>,
}

impl ThreadsRing {
    /// The maximum number of threads for the operations on one file system.
    pub(crate) const THREADS_MAX: u32 = 256;

    pub(crate) fn new() -> io::Result<Self> {
        Self::with_pool(Self::THREADS_MAX as usize, None)
    }

    /// A ring for a shard that sleeps on the kernel's ring, from which `bell` wakes it. The caller limits the operations.
    pub(crate) fn beside_kernel_ring(bell: Arc<OwnedFd>) -> io::Result<Self> {
        Self::with_pool(usize::MAX, Some(bell))
    }

    fn with_pool(threads_max: usize, bell: Option<Arc<OwnedFd>>) -> io::Result<Self> {
        let epoll = epoll::create(epoll::CreateFlags::CLOEXEC)?;
        let completed = eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?;
        epoll::add(&epoll, &completed, epoll::EventData::new_u64(POOL_EVENT), epoll::EventFlags::IN)?;
        let state = Mutex::new(State { threads_max, ..State::default() });
        Ok(Self {
            queued: VecDeque::new(),
            waiting: BTreeMap::new(),
            sockets: BTreeMap::new(),
            done: Vec::new(),
            buffers: VecDeque::new(),
            epoll,
            pool: Arc::new(Pool { state, has_jobs: Condvar::new(), completed, bell }),
        })
    }

    fn dispatch(&mut self) -> io::Result<()> {
        while let Some(sqe) = self.queued.pop_front() {
            match sqe.op {
                Opcode::Cancel { user_data } => {
                    match self.sockets.get(&user_data) {
                        Some(fd) => self.cancel_waiting(*fd, |other| other == user_data),
                        None => _ = self.cancel_job(|jobs| jobs.remove(user_data)),
                    }
                    self.done.push(completion(&sqe, 0));
                }
                Opcode::CancelAll => {
                    while let Some((fd, _)) = self.waiting.first_key_value() {
                        self.cancel_waiting(*fd, |_| true);
                    }
                    while self.cancel_job(JobQueue::pop) {}
                    self.done.push(completion(&sqe, 0));
                }
                _ if waits_for_peer(&sqe.op) => self.try_socket(sqe)?,
                _ => {
                    let mut chain = vec![sqe];
                    while chain.last().is_some_and(|last| last.is_linked) {
                        chain.extend(self.queued.pop_front());
                    }
                    self.pool.lock().jobs.push(Chain(chain));
                }
            }
        }
        Ok(())
    }

    /// Performs a socket operation, or queues it until the socket is ready.
    fn try_socket(&mut self, sqe: Sqe) -> io::Result<()> {
        let fd = sqe.op.fd().expect("an operation that waits for a peer must have a descriptor");
        if self.attempt(&sqe) {
            return Ok(());
        }
        self.sockets.insert(sqe.user_data, fd);
        let list = self.waiting.entry(fd).or_default();
        list.push(sqe);
        // SAFETY: the operation's record keeps the descriptor open until its completion.
        let socket = unsafe { BorrowedFd::borrow_raw(fd) };
        if list.len() == 1 {
            Ok(epoll::add(&self.epoll, socket, event_data(fd), interest(list))?)
        } else {
            Ok(epoll::modify(&self.epoll, socket, event_data(fd), interest(list))?)
        }
    }

    /// Performs as much of an operation as is possible now. Returns whether the operation has ended.
    fn attempt(&mut self, sqe: &Sqe) -> bool {
        if let Opcode::RecvMulti { fd, bytes_max } = sqe.op {
            return self.receive_many(sqe, fd, bytes_max);
        }
        // SAFETY: guaranteed by the caller of `push`.
        let result = unsafe { perform(&sqe.op) };
        self.done.extend(result.map(|result| completion(sqe, result)));
        result.is_some()
    }

    /// Like [`Self::attempt`], for a multishot receive. It ends if one attempt finds `bytes_left` bytes.
    fn receive_many(&mut self, sqe: &Sqe, fd: RawFd, mut bytes_left: u32) -> bool {
        loop {
            let Some(&(buffer, at, len)) = self.buffers.front() else {
                self.done.push(completion(sqe, -libc::ENOBUFS));
                return true;
            };
            // SAFETY: the ring owns the buffer until a completion names it.
            let result = unsafe { receive(fd, std::ptr::with_exposed_provenance_mut(at), len) };
            let Some(result) = result else { return false };
            let Ok(count @ 1..) = u32::try_from(result) else {
                self.done.push(completion(sqe, result));
                return true;
            };
            self.buffers.pop_front();
            bytes_left = bytes_left.saturating_sub(count);
            let more = if bytes_left > 0 { FLAG_MORE } else { 0 };
            self.done
                .push(Cqe { flags: FLAG_BUFFER | more | u32::from(buffer) << 16, ..completion(sqe, result) });
            // After a short receive the socket is probably empty. If not, epoll reports it again.
            if bytes_left == 0 || count < len {
                return bytes_left == 0;
            }
        }
    }

    fn cancel_waiting(&mut self, fd: RawFd, is_meant: impl Fn(u64) -> bool) {
        self.end_waiting(fd, |this, sqe| {
            let is_cancelled = is_meant(sqe.user_data);
            this.done.extend(is_cancelled.then(|| completion(sqe, -libc::ECANCELED)));
            is_cancelled
        });
    }

    /// Removes the operations of a socket for which `end` returns `true`.
    fn end_waiting(&mut self, fd: RawFd, mut end: impl FnMut(&mut Self, &Sqe) -> bool) {
        let Some(mut list) = self.waiting.get_mut(&fd).map(std::mem::take) else { return };
        let len_before = list.len();
        #[cfg(test)]
        OPERATIONS_VISITED.set(OPERATIONS_VISITED.get() + len_before);
        list.retain(|sqe| !(end(self, sqe) && self.sockets.remove(&sqe.user_data).is_some()));
        let has_changed = list.len() < len_before;
        self.waiting.insert(fd, list);
        if has_changed {
            self.rearm(fd);
        }
    }

    /// Cancels the chain that `take` removes, which no thread has started. Returns whether there was one.
    fn cancel_job(&mut self, take: impl FnOnce(&mut JobQueue) -> Option<Chain>) -> bool {
        let Some(chain) = take(&mut self.pool.lock().jobs) else { return false };
        self.done.extend(chain.0.iter().map(|sqe| completion(sqe, -libc::ECANCELED)));
        true
    }

    /// Updates the epoll instance to the events that the socket's waiting operations need.
    fn rearm(&mut self, fd: RawFd) {
        let Some(list) = self.waiting.get(&fd) else { return };
        // SAFETY: operations wait or waited until now, so their records keep the descriptor open.
        let socket = unsafe { BorrowedFd::borrow_raw(fd) };
        let rearmed = if list.is_empty() {
            self.waiting.remove(&fd);
            epoll::delete(&self.epoll, socket)
        } else {
            epoll::modify(&self.epoll, socket, event_data(fd), interest(list))
        };
        rearmed.expect("the socket must be registered with epoll");
    }

    fn wait(&mut self, timeout: Option<Duration>) -> io::Result<()> {
        if timeout != Some(Duration::ZERO) {
            let timeout = timeout.map(|timeout| Timespec {
                tv_sec: i64::try_from(timeout.as_secs()).unwrap_or(i64::MAX),
                tv_nsec: i64::from(timeout.subsec_nanos()),
            });
            // `poll` waits with nanosecond precision. Waiting on the epoll instance does so only since Linux 5.11.
            let mut instance = [PollFd::new(&self.epoll, PollFlags::IN)];
            poll(&mut instance, timeout.as_ref())?;
        }
        let mut events = Vec::with_capacity(EVENTS_MAX);
        epoll::wait(&self.epoll, rustix::buffer::spare_capacity(&mut events), Some(&Timespec::default()))?;
        for event in events {
            let Ok(fd) = RawFd::try_from(event.data.u64()) else {
                self.pool.clear_event();
                continue;
            };
            self.end_waiting(fd, Self::attempt);
        }
        Ok(())
    }

    fn collect(&mut self) {
        self.done.append(&mut self.pool.lock().done);
    }
}

impl Ring for ThreadsRing {
    unsafe fn push(&mut self, sqe: Sqe) -> Result<(), Full> {
        self.queued.push_back(sqe);
        Ok(())
    }

    fn free_entries(&self) -> usize {
        usize::MAX
    }

    fn pending(&self) -> usize {
        // A shard that sleeps on another ring would never try again to start a thread.
        self.queued.len() + usize::from(self.pool.bell.is_some() && self.pool.lock().has_failed_start())
    }

    fn enter(&mut self, wait: Wait) -> io::Result<()> {
        self.dispatch()?;
        Pool::wake_one(&self.pool, self.pool.lock());
        self.collect();
        let wait = match wait {
            Wait::AtMost(timeout) if self.pool.lock().has_failed_start() => {
                Wait::AtMost(Some(timeout.map_or(RETRY, |timeout| timeout.min(RETRY))))
            }
            wait => wait,
        };
        match wait {
            Wait::AtMost(timeout) if self.done.is_empty() => self.wait(timeout)?,
            // Check for ready sockets even if there are completions already.
            _ => self.wait(Some(Duration::ZERO))?,
        }
        self.collect();
        Ok(())
    }

    fn reap(&mut self, into: &mut Vec<Cqe>) {
        into.append(&mut self.done);
    }

    fn has_events(&self) -> bool {
        // Without this check, a shard whose tasks are always ready would never serve its sockets.
        let has_ready_socket = || !self.waiting.is_empty() && is_ready(self.epoll.as_raw_fd(), libc::POLLIN);
        let has_pool_work = || {
            let state = self.pool.lock();
            // Only an enter tries again to start a thread.
            !state.done.is_empty() || state.has_failed_start() && state.may_start()
        };
        !self.done.is_empty() || has_pool_work() || has_ready_socket()
    }

    unsafe fn give_buffer(&mut self, arena: &Arena, buffer: u16) {
        let len = u32::try_from(arena.buffer_bytes()).expect("a receive buffer must be smaller than 4 GiB");
        self.buffers.push_back((buffer, arena.address(buffer).expose_provenance(), len));
    }

    fn raise_worker_limit(&mut self, count: u32) {
        self.pool.lock().threads_max = count as usize;
    }

    fn signal_events(&mut self, _: bool) {}
}

impl Drop for ThreadsRing {
    fn drop(&mut self) {
        self.pool.lock().is_closed = true;
        self.pool.has_jobs.notify_all();
    }
}

/// Threads for blocking operations.
struct Pool {
    state: Mutex<State>,
    has_jobs: Condvar,
    /// An eventfd that is signalled when jobs have completed.
    completed: OwnedFd,
    /// A second eventfd with the same signals, if the shard does not wait on this ring.
    bell: Option<Arc<OwnedFd>>,
}

#[derive(Default)]
struct State {
    jobs: JobQueue,
    done: Vec<Cqe>,
    threads: usize,
    threads_max: usize,
    idle: usize,
    /// A thread was woken or started, and has not looked for a job yet.
    is_waking: bool,
    is_closed: bool,
    /// When the system last refused a thread, unless one has started since.
    refused_at: Option<Duration>,
}

impl State {
    /// Whether jobs wait for a thread that the system has refused.
    fn has_failed_start(&self) -> bool {
        self.refused_at.is_some() && !self.jobs.is_empty()
    }

    fn may_start(&self) -> bool {
        let is_due = |refused_at| monotonic().saturating_sub(refused_at) >= RETRY;
        self.threads < self.threads_max && self.refused_at.is_none_or(is_due)
    }
}

// SAFETY: the addresses of an operation stay valid until its completion, on any thread. The threads of the pool have
// the role of the kernel.
unsafe impl Send for Chain {}

impl Pool {
    /// Wakes or starts a thread if jobs wait, unless one is on its way. Each thread calls this before it runs a job. So
    /// slow jobs all run at the same time, and a few threads serve a burst of short ones.
    fn wake_one(this: &Arc<Self>, mut state: MutexGuard<'_, State>) {
        if state.is_waking || state.jobs.is_empty() || state.idle == 0 && !state.may_start() {
            return;
        }
        state.is_waking = true;
        if state.idle > 0 {
            drop(state);
            this.has_jobs.notify_one();
            return;
        }
        state.threads += 1;
        state.refused_at = None;
        drop(state);
        let pool = Arc::clone(this);
        let thread = thread::Builder::new().name("uring-rt files".into());
        #[expect(
            clippy::disallowed_methods,
            reason = "blocking operations need threads outside of any shard"
        )]
        if unpinned(|| thread.spawn(move || pool.work())).is_err() {
            let mut state = this.lock();
            state.threads -= 1;
            state.is_waking = false;
            state.refused_at = Some(monotonic());
            this.signal_event();
        }
    }

    fn work(self: &Arc<Self>) {
        let mut state = self.lock();
        state.is_waking = false;
        loop {
            let Some(chain) = state.jobs.pop() else {
                if state.is_closed {
                    return;
                }
                state.idle += 1;
                let waited = self.has_jobs.wait_timeout(state, IDLE_MAX);
                let (guard, timeout) = waited.unwrap_or_else(PoisonError::into_inner);
                state = guard;
                state.idle -= 1;
                state.is_waking = false;
                if timeout.timed_out() && state.jobs.is_empty() && state.threads > THREADS_KEPT {
                    state.threads -= 1;
                    return;
                }
                continue;
            };
            Self::wake_one(self, state);
            let done = chain.run();
            state = self.lock();
            state.done.extend(done);
            self.signal_event();
        }
    }

    fn signal_event(&self) {
        // The counter does not overflow, so this neither blocks nor fails.
        for event in [&self.completed].into_iter().chain(self.bell.as_deref()) {
            let _ = rustix::io::write(event, &1_u64.to_ne_bytes());
        }
    }

    fn clear_event(&self) {
        let mut count = [0; 8];
        // An empty counter is fine, too.
        let _ = rustix::io::read(self.completed.as_fd(), &mut count);
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Chain {
    fn run(&self) -> Vec<Cqe> {
        let mut is_broken = false;
        let run = |sqe: &Sqe| {
            // SAFETY: guaranteed by the caller of `push`.
            let perform = || unsafe { perform(&sqe.op) }.unwrap_or(-libc::EAGAIN);
            let result = if is_broken { -libc::ECANCELED } else { perform() };
            is_broken |= !is_full_success(&sqe.op, result);
            completion(sqe, result)
        };
        self.0.iter().map(run).collect()
    }
}

/// Whether the next operation of a chain may run after this result.
pub(crate) fn is_full_success(op: &Opcode, result: i32) -> bool {
    match op {
        Opcode::Read { len, .. } | Opcode::Write { len, .. } => u32::try_from(result) == Ok(*len),
        _ => result >= 0,
    }
}

/// Whether an operation waits for a peer rather than for a disk.
pub(crate) fn waits_for_peer(op: &Opcode) -> bool {
    matches!(
        op,
        Opcode::Recv { .. }
            | Opcode::RecvMulti { .. }
            | Opcode::Send { .. }
            | Opcode::SendZeroCopy { .. }
            | Opcode::RecvMsg { .. }
            | Opcode::SendMsg { .. }
            | Opcode::Accept { .. }
            | Opcode::Connect { .. }
            | Opcode::Poll { .. }
            | Opcode::ReadEvent { .. }
    )
}

fn completion(sqe: &Sqe, result: i32) -> Cqe {
    Cqe { user_data: sqe.user_data, result, flags: 0 }
}

fn event_data(fd: RawFd) -> epoll::EventData {
    epoll::EventData::new_u64(u64::try_from(fd).expect("a file descriptor must not be negative"))
}

fn interest(list: &[Sqe]) -> epoll::EventFlags {
    let one = |sqe: &Sqe| match sqe.op {
        Opcode::Send { .. }
        | Opcode::SendZeroCopy { .. }
        | Opcode::SendMsg { .. }
        | Opcode::Connect { .. } => epoll::EventFlags::OUT,
        Opcode::Poll { events, .. } if events & libc::POLLOUT != 0 => epoll::EventFlags::OUT,
        _ => epoll::EventFlags::IN,
    };
    list.iter().map(one).collect()
}

/// The epoll event of the pool's eventfd.
const POOL_EVENT: u64 = u64::MAX;
/// The number of idle threads that never end.
const THREADS_KEPT: usize = 4;
/// How long any further thread waits for a job before it ends.
const IDLE_MAX: Duration = Duration::from_secs(10);
/// The pause after the system has refused a thread.
const RETRY: Duration = Duration::from_millis(10);
/// As many as a turn polls tasks. epoll reports further sockets first in the next call.
const EVENTS_MAX: usize = 64;

#[cfg(test)]
thread_local! {
    /// Counts the waiting operations that the rings of this thread have tried or compared with a cancel.
    pub(crate) static OPERATIONS_VISITED: std::cell::Cell<usize> = const { std::cell::Cell::new(0) };
}
