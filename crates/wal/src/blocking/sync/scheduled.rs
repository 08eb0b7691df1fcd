//! The same primitives under a schedule: only one thread runs at a time, and a seed decides which one runs at each
//! step.
//!
//! Threads that [`run`] started, directly or indirectly, follow the schedule. In all other threads, these are the
//! standard library's primitives.
//!
//! If one of several sleeping threads is to be woken, the seed selects it. Time is virtual and only advances to the
//! deadline of a sleeping thread, which may wake late.
//!
//! If no thread can continue, or the threads never finish, [`run`] panics with the seed and the state of each thread.
//! The threads then sleep until the process ends.
#![expect(clippy::disallowed_methods, reason = "the schedule controls real threads")]
#![expect(clippy::unwrap_used, reason = "a test may panic")]

use std::cell::RefCell;
use std::io;
use std::ops::{Deref, DerefMut};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, LockResult, PoisonError, TryLockError, TryLockResult};
use std::time::Duration;

/// Runs `main` and the threads that it starts under the schedule of `seed`.
///
/// # Panics
///
/// If one of the threads panics, or if they do not finish.
pub(crate) fn run(seed: u64, main: impl FnOnce() + Send + 'static) {
    let schedule = Arc::new(Schedule::new(seed));
    schedule.start("main", main);
    let mut state = schedule.state.lock().unwrap();
    state.choose();
    schedule.changed.notify_all();
    while state.end.is_none() {
        state = schedule.changed.wait(state).unwrap();
    }
    if let Some(Err(what)) = &state.end {
        let what = format!("seed {seed}, after {} steps: {what}\n{}", state.steps, state.describe());
        // Unlock first: a panic would poison the lock for threads that are about to sleep.
        drop(state);
        panic!("{what}");
    }
}

/// The virtual time, in a thread that follows a schedule.
pub(crate) fn now() -> Option<Duration> {
    with_schedule(|schedule, _| schedule.state.lock().unwrap().now)
}

/// Allows a switch to another thread.
pub(crate) fn step() {
    with_schedule(|schedule, me| schedule.pause(me, ThreadState::Ready));
}

struct Schedule {
    state: std::sync::Mutex<State>,
    changed: std::sync::Condvar,
}

struct State {
    threads: Vec<(String, ThreadState)>,
    running: usize,
    random: u64,
    /// The average number of steps, out of 8, that switch to another thread.
    restlessness: usize,
    now: Duration,
    steps: u64,
    end: Option<Result<(), String>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ThreadState {
    Ready,
    /// Asleep until a wake-up at this address, or until a time.
    Waits {
        at: usize,
        until: Option<Duration>,
    },
    Over,
}

thread_local! {
    static ME: RefCell<Option<(Arc<Schedule>, usize)>> = const { RefCell::new(None) };
}

fn with_schedule<T>(act: impl FnOnce(&Arc<Schedule>, usize) -> T) -> Option<T> {
    let me = ME.with_borrow(Clone::clone);
    me.map(|(schedule, id)| act(&schedule, id))
}

impl Schedule {
    fn new(seed: u64) -> Self {
        let state = State {
            threads: Vec::new(),
            running: usize::MAX,
            random: seed,
            restlessness: [1, 3, 7][usize::try_from(seed % 3).unwrap()],
            now: Duration::ZERO,
            steps: 0,
            end: None,
        };
        Self { state: std::sync::Mutex::new(state), changed: std::sync::Condvar::new() }
    }

    /// Starts a thread, which waits until it is selected. Returns its number.
    fn start(self: &Arc<Self>, name: &str, run: impl FnOnce() + Send + 'static) -> usize {
        let id = {
            let mut state = self.state.lock().unwrap();
            state.threads.push((name.to_owned(), ThreadState::Ready));
            state.threads.len() - 1
        };
        let schedule = Arc::clone(self);
        std::thread::spawn(move || {
            ME.set(Some((Arc::clone(&schedule), id)));
            schedule.await_turn(id);
            let outcome = catch_unwind(AssertUnwindSafe(run));
            let mut state = schedule.state.lock().unwrap();
            if let Err(panic) = outcome {
                let message = panic.downcast_ref::<String>().cloned();
                let message = message.or(panic.downcast_ref::<&str>().map(|&text| text.to_owned()));
                state.end =
                    Some(Err(format!("{} panicked: {}", state.threads[id].0, message.unwrap_or_default())));
            }
            state.threads[id].1 = ThreadState::Over;
            state.notify(end_of(id), usize::MAX);
            state.choose();
            schedule.changed.notify_all();
        });
        id
    }

    /// Sets the state of thread `me` and selects the next thread to run. Returns when it is the turn of `me`.
    fn pause(&self, me: usize, doing: ThreadState) {
        let mut state = self.state.lock().unwrap();
        state.threads[me].1 = doing;
        state.choose();
        if state.running != me {
            drop(state);
            self.changed.notify_all();
            self.await_turn(me);
        }
    }

    fn await_turn(&self, me: usize) {
        let mut state = self.state.lock().unwrap();
        while state.running != me {
            state = self.changed.wait(state).unwrap();
        }
    }

    fn notify(&self, at: usize, count: usize) {
        self.state.lock().unwrap().notify(at, count);
    }
}

impl State {
    /// Selects the thread that runs next, or ends the run if no thread can.
    fn choose(&mut self) {
        self.steps += 1;
        if self.end.is_some() {
            self.running = usize::MAX;
            return;
        }
        let deadlines = self.threads.iter().filter_map(|(_, doing)| match doing {
            ThreadState::Waits { until, .. } => *until,
            _ => None,
        });
        let next_deadline = deadlines.min();
        let is_anyone_ready = self.threads.iter().any(|(_, doing)| *doing == ThreadState::Ready);
        if let Some(deadline) = next_deadline
            && (!is_anyone_ready || self.draw(16) == 0)
        {
            self.now = self.now.max(deadline);
            for (_, doing) in &mut self.threads {
                if matches!(doing, ThreadState::Waits { until: Some(until), .. } if *until <= self.now) {
                    *doing = ThreadState::Ready;
                }
            }
        }
        let ready = |(_, doing): &(String, ThreadState)| *doing == ThreadState::Ready;
        let count = self.threads.iter().filter(|thread| ready(thread)).count();
        if count == 0 {
            let are_over = self.threads.iter().all(|(_, doing)| *doing == ThreadState::Over);
            self.end =
                Some(if are_over { Ok(()) } else { Err("deadlock: no thread can continue".to_owned()) });
            self.running = usize::MAX;
        } else if self.steps > STEPS_MAX {
            self.end = Some(Err("livelock: the threads never finish".to_owned()));
            self.running = usize::MAX;
        } else if !self.threads.get(self.running).is_some_and(ready) || self.draw(8) < self.restlessness {
            let nth = self.draw(count);
            let mut all = self.threads.iter().enumerate().filter(|(_, thread)| ready(thread));
            self.running = all.nth(nth).unwrap().0;
        }
    }

    /// Wakes up to `count` threads that wait at `at`, selected at random.
    fn notify(&mut self, at: usize, count: usize) {
        for _ in 0..count {
            let waits =
                |doing: ThreadState| matches!(doing, ThreadState::Waits { at: there, .. } if there == at);
            let waiting = self.threads.iter().filter(|(_, doing)| waits(*doing)).count();
            if waiting == 0 {
                return;
            }
            let nth = self.draw(waiting);
            self.threads.iter_mut().filter(|(_, doing)| waits(*doing)).nth(nth).unwrap().1 =
                ThreadState::Ready;
        }
    }

    /// A random number below `below`: the output function of SplitMix64 over a counter.
    fn draw(&mut self, below: usize) -> usize {
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut bits = self.random;
        bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        usize::try_from((bits ^ (bits >> 31)) % below as u64).unwrap()
    }

    fn describe(&self) -> String {
        let lines = self.threads.iter().map(|(name, doing)| format!("  {name}: {doing:x?}"));
        lines.collect::<Vec<_>>().join("\n")
    }
}

/// The address at which threads wait to join thread `id`. No primitive has this address.
fn end_of(id: usize) -> usize {
    usize::MAX - id
}

/// Like [`std::sync::Mutex`].
#[derive(Debug, Default)]
pub(crate) struct Mutex<T>(std::sync::Mutex<T>);

impl<T> Mutex<T> {
    pub(crate) const fn new(value: T) -> Self {
        Self(std::sync::Mutex::new(value))
    }

    pub(crate) fn lock(&self) -> LockResult<MutexGuard<'_, T>> {
        step();
        loop {
            let is_obeyed = with_schedule(|_, _| ()).is_some();
            let locked =
                if is_obeyed { self.0.try_lock() } else { self.0.lock().map_err(TryLockError::Poisoned) };
            match self.wrap(locked) {
                Ok(guard) => return Ok(guard),
                Err(TryLockError::Poisoned(poisoned)) => return Err(poisoned),
                Err(TryLockError::WouldBlock) => {
                    with_schedule(|schedule, me| {
                        schedule.pause(me, ThreadState::Waits { at: address(self), until: None });
                    });
                }
            }
        }
    }

    pub(crate) fn try_lock(&self) -> TryLockResult<MutexGuard<'_, T>> {
        step();
        self.wrap(self.0.try_lock())
    }

    fn wrap<'a>(
        &'a self,
        locked: TryLockResult<std::sync::MutexGuard<'a, T>>,
    ) -> TryLockResult<MutexGuard<'a, T>> {
        let wrap = |guard| MutexGuard { guard: Some(guard), mutex: self };
        locked.map(wrap).map_err(|error| match error {
            TryLockError::Poisoned(poisoned) => PoisonError::new(wrap(poisoned.into_inner())).into(),
            TryLockError::WouldBlock => TryLockError::WouldBlock,
        })
    }

    pub(crate) fn get_mut(&mut self) -> LockResult<&mut T> {
        self.0.get_mut()
    }

    pub(crate) fn clear_poison(&self) {
        self.0.clear_poison();
    }
}

/// Like [`std::sync::MutexGuard`].
#[derive(Debug)]
pub(crate) struct MutexGuard<'a, T> {
    guard: Option<std::sync::MutexGuard<'a, T>>,
    mutex: &'a Mutex<T>,
}

impl<T> Drop for MutexGuard<'_, T> {
    fn drop(&mut self) {
        drop(self.guard.take());
        with_schedule(|schedule, _| schedule.notify(address(self.mutex), usize::MAX));
    }
}

impl<T> Deref for MutexGuard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.guard.as_ref().unwrap()
    }
}

impl<T> DerefMut for MutexGuard<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        self.guard.as_mut().unwrap()
    }
}

/// Like [`std::sync::Condvar`].
#[derive(Debug, Default)]
pub(crate) struct Condvar(std::sync::Condvar);

impl Condvar {
    pub(crate) const fn new() -> Self {
        Self(std::sync::Condvar::new())
    }

    pub(crate) fn wait<'a, T>(&self, guard: MutexGuard<'a, T>) -> LockResult<MutexGuard<'a, T>> {
        self.sleep(guard, None)
    }

    /// Does not return whether the wait timed out.
    pub(crate) fn wait_timeout<'a, T>(
        &self,
        guard: MutexGuard<'a, T>,
        timeout: Duration,
    ) -> LockResult<(MutexGuard<'a, T>, ())> {
        match self.sleep(guard, Some(timeout)) {
            Ok(guard) => Ok((guard, ())),
            Err(poisoned) => Err(PoisonError::new((poisoned.into_inner(), ()))),
        }
    }

    pub(crate) fn notify_one(&self) {
        self.0.notify_one();
        with_schedule(|schedule, _| schedule.notify(address(self), 1));
    }

    pub(crate) fn notify_all(&self) {
        self.0.notify_all();
        with_schedule(|schedule, _| schedule.notify(address(self), usize::MAX));
    }

    fn sleep<'a, T>(
        &self,
        mut guard: MutexGuard<'a, T>,
        timeout: Option<Duration>,
    ) -> LockResult<MutexGuard<'a, T>> {
        let mutex = guard.mutex;
        let slept = with_schedule(|schedule, me| {
            let until = timeout.map(|timeout| schedule.state.lock().unwrap().now + timeout);
            drop(guard.guard.take());
            schedule.notify(address(mutex), usize::MAX);
            schedule.pause(me, ThreadState::Waits { at: address(self), until });
        });
        if slept.is_some() {
            return mutex.lock();
        }
        let inner = guard.guard.take().unwrap();
        let woken = match timeout {
            None => self.0.wait(inner),
            Some(timeout) => match self.0.wait_timeout(inner, timeout) {
                Ok((guard, _)) => Ok(guard),
                Err(poisoned) => Err(PoisonError::new(poisoned.into_inner().0)),
            },
        };
        match woken {
            Ok(guard) => Ok(MutexGuard { guard: Some(guard), mutex }),
            Err(poisoned) => Err(PoisonError::new(MutexGuard { guard: Some(poisoned.into_inner()), mutex })),
        }
    }
}

/// Like [`std::sync::OnceLock`].
#[derive(Debug)]
pub(crate) struct OnceLock<T>(std::sync::OnceLock<T>);

impl<T> Default for OnceLock<T> {
    fn default() -> Self {
        Self(std::sync::OnceLock::new())
    }
}

impl<T> OnceLock<T> {
    pub(crate) fn get(&self) -> Option<&T> {
        self.0.get()
    }

    pub(crate) fn set(&self, value: T) -> Result<(), T> {
        step();
        let outcome = self.0.set(value);
        with_schedule(|schedule, _| schedule.notify(address(self), usize::MAX));
        outcome
    }

    pub(crate) fn take(&mut self) -> Option<T> {
        self.0.take()
    }

    pub(crate) fn wait(&self) -> &T {
        step();
        while self.0.get().is_none() {
            let pause = |schedule: &Arc<Schedule>, me| {
                schedule.pause(me, ThreadState::Waits { at: address(self), until: None });
            };
            if with_schedule(pause).is_none() {
                return self.0.wait();
            }
        }
        self.0.get().unwrap()
    }
}

/// A thread that follows the same schedule as the thread that started it.
#[derive(Debug)]
pub(crate) enum Thread {
    Scheduled(usize),
    Free(std::thread::JoinHandle<()>),
}

impl Thread {
    #[expect(clippy::unnecessary_wraps, reason = "the real `Thread::spawn` can fail")]
    pub(crate) fn spawn(name: &str, run: impl FnOnce() + Send + 'static) -> io::Result<Self> {
        let schedule = with_schedule(|schedule, _| Arc::clone(schedule));
        Ok(match schedule {
            Some(schedule) => Self::Scheduled(schedule.start(name, run)),
            None => Self::Free(std::thread::spawn(run)),
        })
    }

    pub(crate) fn join(self) {
        match self {
            Self::Free(thread) => drop(thread.join()),
            Self::Scheduled(id) => {
                let is_over = |schedule: &Arc<Schedule>, _| {
                    schedule.state.lock().unwrap().threads[id].1 == ThreadState::Over
                };
                while with_schedule(is_over) == Some(false) {
                    with_schedule(|schedule, me| {
                        schedule.pause(me, ThreadState::Waits { at: end_of(id), until: None });
                    });
                }
            }
        }
    }

    pub(crate) fn is_current(&self) -> bool {
        match self {
            Self::Free(thread) => thread.thread().id() == std::thread::current().id(),
            Self::Scheduled(id) => with_schedule(|_, me| me) == Some(*id),
        }
    }
}

fn address<T>(of: &T) -> usize {
    std::ptr::from_ref(of).addr()
}

/// No script here needs this many steps.
const STEPS_MAX: u64 = 200_000;
