//! Lets a watcher see that a shard's loop turns, and ask by a signal for the current task and stack.
//!
//! The signal handler is async-signal-safe. It reads the interrupted registers and the thread's own
//! stack, within its bounds, and writes to memory that was allocated before.

use std::cell::{Cell, UnsafeCell};
use std::collections::BTreeMap;
use std::io;
use std::marker::PhantomData;
use std::ops::Range;
use std::ptr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicPtr, AtomicU32, AtomicU64, Ordering};

use super::task::{Header, TaskRef};
use crate::base::atomics::{Mutex, lock};
use crate::sys::frame_pointers::{FRAMES_MAX, Registers, walk};

/// The part of a shard that its watcher reads.
pub(crate) struct Heartbeat {
    turns: AtomicU64,
    /// Whether the loop runs. False while it sleeps.
    is_awake: AtomicBool,
    /// The task that is being polled. Written by the shard, and read by the signal handler on the same thread.
    running: AtomicPtr<Header>,
    thread: AtomicI32,
    stack: Range<usize>,
    stalls: AtomicU64,
    queues: Mutex<BTreeMap<u32, String>>,
    request: AtomicU32,
    taken: UnsafeCell<RawSample>,
}

// SAFETY: all fields but `taken` are shared as their types allow. The handler writes `taken` between `REQUESTED` and
// `TAKEN`. The only watcher reads it after `TAKEN` and before its next request.
unsafe impl Sync for Heartbeat {}
// SAFETY: the pointer in it is used on the shard's thread only, and only while a task runs there.
unsafe impl Send for Heartbeat {}

/// The data that the signal handler collects.
struct RawSample {
    frames: [usize; FRAMES_MAX],
    frames_len: usize,
    task: Option<([u8; NAME_BYTES_MAX], usize, u32)>,
}

/// The task and the stack of a shard when the signal arrived.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct StallSample {
    /// Name of the task that ran, and its queue.
    pub(crate) task: Option<(String, String)>,
    /// The address of the interrupted instruction, then the return addresses, innermost first.
    pub(crate) frames: Vec<usize>,
}

impl Heartbeat {
    /// Creates the heartbeat of this thread, and installs the process's handler for `signal` if it is not installed
    /// yet.
    ///
    /// # Errors
    ///
    /// If the system does not report the bounds of the stack, or if `signal` has another handler.
    pub(crate) fn new(signal: i32) -> io::Result<Arc<Self>> {
        let stack = stack_of_this_thread()?;
        handle(signal)?;
        // Initializes the thread-local here, so that the handler does not have to.
        WATCHED.set(ptr::null());
        let taken = RawSample { frames: [0; FRAMES_MAX], frames_len: 0, task: None };
        Ok(Arc::new(Self {
            turns: AtomicU64::new(0),
            is_awake: AtomicBool::new(false),
            running: AtomicPtr::new(ptr::null_mut()),
            thread: AtomicI32::new(0),
            stack,
            stalls: AtomicU64::new(0),
            queues: Mutex::default(),
            request: AtomicU32::new(IDLE),
            taken: UnsafeCell::new(taken),
        }))
    }

    /// Marks the loop as running on this thread until the guard is dropped.
    pub(crate) fn install(&self) -> HeartbeatGuard<'_> {
        self.thread.store(rustix::thread::gettid().as_raw_nonzero().get(), Ordering::Relaxed);
        let before = WATCHED.replace(ptr::from_ref(self));
        self.beat();
        self.is_awake.store(true, Ordering::Release);
        HeartbeatGuard { heartbeat: self, before, on_one_thread: PhantomData }
    }

    /// Counts a turn of the loop.
    pub(crate) fn beat(&self) {
        // Only this thread writes, so a load and a store are enough.
        self.turns.store(self.turns.load(Ordering::Relaxed).wrapping_add(1), Ordering::Relaxed);
    }

    /// Marks the loop as asleep.
    pub(crate) fn park(&self) {
        self.is_awake.store(false, Ordering::Relaxed);
    }

    /// Marks the loop as awake again.
    pub(crate) fn unpark(&self) {
        self.beat();
        self.is_awake.store(true, Ordering::Release);
    }

    /// Sets the task that is being polled.
    pub(crate) fn run(&self, task: &TaskRef) {
        self.running.store(task.as_header(), Ordering::Relaxed);
    }

    /// Clears the current task. Must be called before the task can be freed.
    pub(crate) fn clear_task(&self) {
        self.running.store(ptr::null_mut(), Ordering::Relaxed);
    }

    /// Sets the name of a queue.
    pub(crate) fn name_queue(&self, index: u32, name: &str) {
        lock(&self.queues).insert(index, name.to_owned());
    }

    /// The number of turns of the loop, or `None` while it sleeps.
    pub(crate) fn turns(&self) -> Option<u64> {
        self.is_awake.load(Ordering::Acquire).then(|| self.turns.load(Ordering::Relaxed))
    }

    /// The number of stalls that the watcher has counted.
    pub(crate) fn stalls(&self) -> u64 {
        self.stalls.load(Ordering::Relaxed)
    }

    pub(crate) fn count_stall(&self) {
        self.stalls.fetch_add(1, Ordering::Relaxed);
    }

    /// Sends the signal that asks for the current task and stack. Only the shard's one watcher may call this.
    pub(crate) fn request_sample(&self, signal: i32) {
        // An earlier request that has no answer yet stays valid.
        if self.request.load(Ordering::Acquire) != REQUESTED {
            self.request.store(REQUESTED, Ordering::Release);
        }
        let (process, thread) =
            (rustix::process::getpid().as_raw_nonzero().get(), self.thread.load(Ordering::Relaxed));
        // SAFETY: the call takes no pointers. If the thread is gone, the call fails. Another thread that has its id by
        // now also handles the signal, and finds no request.
        let _ = unsafe { libc::syscall(libc::SYS_tgkill, process, thread, signal) };
    }

    /// Takes the answer to `request_sample`, if it has arrived.
    pub(crate) fn take_sample(&self) -> Option<StallSample> {
        if self.request.load(Ordering::Acquire) != TAKEN {
            return None;
        }
        // SAFETY: the handler writes only after a request, and only this thread makes requests; see `request_sample`.
        let taken = unsafe { &*self.taken.get() };
        let task = taken.task.as_ref().map(|(name, len, queue)| {
            let name = String::from_utf8_lossy(&name[..(*len).min(NAME_BYTES_MAX)]).into_owned();
            (name, lock(&self.queues).get(queue).cloned().unwrap_or_default())
        });
        let sample = StallSample { task, frames: taken.frames[..taken.frames_len.min(FRAMES_MAX)].to_vec() };
        self.request.store(IDLE, Ordering::Release);
        Some(sample)
    }
}

impl std::fmt::Debug for Heartbeat {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Heartbeat").field("turns", &self.turns()).finish_non_exhaustive()
    }
}

/// Makes this thread answer with its heartbeat. Dropping it restores the heartbeat that was set before.
pub(crate) struct HeartbeatGuard<'a> {
    heartbeat: &'a Heartbeat,
    before: *const Heartbeat,
    on_one_thread: PhantomData<*const ()>,
}

impl Drop for HeartbeatGuard<'_> {
    fn drop(&mut self) {
        // A panic may have left the current task set.
        self.heartbeat.clear_task();
        self.heartbeat.is_awake.store(false, Ordering::Relaxed);
        WATCHED.set(self.before);
    }
}

/// The signal handler. It may interrupt any code.
extern "C" fn on_signal(_: i32, _: *mut libc::siginfo_t, context: *mut libc::c_void) {
    // SAFETY: the heartbeat lives until its `HeartbeatGuard` removes it from `WATCHED`. Only this thread sets and
    // clears that pointer.
    let Some(heartbeat) = (unsafe { WATCHED.get().as_ref() }) else { return };
    let request = heartbeat.request.compare_exchange(REQUESTED, TAKING, Ordering::Acquire, Ordering::Relaxed);
    if request.is_err() {
        return;
    }
    // SAFETY: only this thread accesses the sample until it stores `TAKEN`, for which the watcher waits.
    let taken = unsafe { &mut *heartbeat.taken.get() };
    // SAFETY: the running task is not freed before `clear_task` was called on this thread.
    let task = unsafe { heartbeat.running.load(Ordering::Relaxed).as_ref() };
    taken.task = task.map(|task| {
        let name = task.name_bytes();
        let mut copy = [0; NAME_BYTES_MAX];
        let len = name.len().min(NAME_BYTES_MAX);
        copy[..len].copy_from_slice(&name[..len]);
        (copy, len, task.queue_index())
    });
    // SAFETY: the kernel gives handlers that are installed with `SA_SIGINFO` the context that they interrupt.
    let registers = unsafe { context.cast::<libc::ucontext_t>().as_ref() }.and_then(registers_of);
    taken.frames_len = registers.map_or(0, |registers| {
        let read = |at: usize| {
            // SAFETY: `walk` reads only aligned words between the stack pointer and the end of the stack. They are
            // mapped and belong to this thread, which does nothing else meanwhile.
            unsafe { ptr::with_exposed_provenance::<usize>(at).read_volatile() }
        };
        walk(registers, &heartbeat.stack, read, &mut taken.frames)
    });
    heartbeat.request.store(TAKEN, Ordering::Release);
}

#[cfg(target_arch = "x86_64")]
#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "a register has the size of a `usize`"
)]
#[expect(clippy::unnecessary_wraps, reason = "returns `None` on other architectures")]
fn registers_of(context: &libc::ucontext_t) -> Option<Registers> {
    let word = |register: libc::c_int| context.uc_mcontext.gregs[register as usize] as usize;
    Some(Registers { counter: word(libc::REG_RIP), frame: word(libc::REG_RBP), stack: word(libc::REG_RSP) })
}

#[cfg(target_arch = "aarch64")]
#[expect(clippy::cast_possible_truncation, reason = "a register has the size of a `usize`")]
#[expect(clippy::unnecessary_wraps, reason = "returns `None` on other architectures")]
fn registers_of(context: &libc::ucontext_t) -> Option<Registers> {
    let machine = &context.uc_mcontext;
    let (counter, frame, stack) = (machine.pc as usize, machine.regs[29] as usize, machine.sp as usize);
    Some(Registers { counter, frame, stack })
}

#[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
fn registers_of(_: &libc::ucontext_t) -> Option<Registers> {
    None
}

/// The default signal: a real-time signal that has no predefined use.
pub(crate) fn default_signal() -> i32 {
    libc::SIGRTMIN() + 10
}

fn handle(signal: i32) -> io::Result<()> {
    // SAFETY: the type consists of integers, for which zero is a valid value.
    let mut now: libc::sigaction = unsafe { std::mem::zeroed() };
    // SAFETY: the pointer is valid for the call to write a value of this type.
    if unsafe { libc::sigaction(signal, ptr::null(), &raw mut now) } != 0 {
        return Err(io::Error::last_os_error());
    }
    let ours = on_signal as *const () as usize;
    if now.sa_sigaction == ours {
        return Ok(());
    }
    if now.sa_sigaction != libc::SIG_DFL {
        return Err(io::Error::new(
            io::ErrorKind::AddrInUse,
            format!("signal {signal} already has a handler: choose another with `StallDetection::signal`"),
        ));
    }
    now.sa_sigaction = ours;
    now.sa_flags = libc::SA_SIGINFO | libc::SA_RESTART | libc::SA_ONSTACK;
    // SAFETY: the pointer is to a valid value of this type, and the handler is async-signal-safe.
    if unsafe { libc::sigaction(signal, &raw const now, ptr::null_mut()) } != 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(())
}

fn stack_of_this_thread() -> io::Result<Range<usize>> {
    let mut attributes = std::mem::MaybeUninit::<libc::pthread_attr_t>::uninit();
    // SAFETY: `pthread_self` has no preconditions, and always succeeds.
    let this = unsafe { libc::pthread_self() };
    // SAFETY: the thread is the current one, and the pointer is valid for the call to write a value of this type.
    let failed = unsafe { libc::pthread_getattr_np(this, attributes.as_mut_ptr()) };
    if failed != 0 {
        return Err(io::Error::from_raw_os_error(failed));
    }
    let (mut start, mut bytes) = (ptr::null_mut(), 0);
    // SAFETY: the call above initialised it, and the other two pointers are valid for writes.
    let failed = unsafe { libc::pthread_attr_getstack(attributes.as_ptr(), &raw mut start, &raw mut bytes) };
    // SAFETY: the call above initialised it, and it is not used again.
    unsafe { libc::pthread_attr_destroy(attributes.as_mut_ptr()) };
    if failed != 0 {
        return Err(io::Error::from_raw_os_error(failed));
    }
    let start = start.expose_provenance();
    Ok(start..start + bytes)
}

thread_local! {
    static WATCHED: Cell<*const Heartbeat> = const { Cell::new(ptr::null()) };
}

const IDLE: u32 = 0;
const REQUESTED: u32 = 1;
const TAKING: u32 = 2;
const TAKEN: u32 = 3;
/// The maximum length of a task's stored name.
const NAME_BYTES_MAX: usize = 23;
