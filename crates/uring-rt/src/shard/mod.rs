//! The shard: its rings, tasks and timers, and the event loop that drives them.

pub(crate) mod blocking_pool;
pub(crate) mod buffer_arena;
pub(crate) mod devices;
pub(crate) mod direct;
mod fairness;
mod info;
pub(crate) mod locals;
pub(crate) mod run_queues;
pub(crate) mod shares_controller;
pub(crate) mod spin;
pub(crate) mod stats;
pub(crate) mod task_list;
pub(crate) mod tasks;
pub(crate) mod time;
pub(crate) mod timer_wheel;
mod wait_notes;

use std::cell::{Cell, OnceCell, RefCell};
use std::future::{Future, pending};
use std::io;
use std::ops::ControlFlow;
use std::pin::pin;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use samestep_provider_traits::JoinError;

use crate::base::budget;
use crate::base::clock::monotonic;
use crate::base::contain;
use crate::base::features::RuntimeInfo;
use crate::base::preempt_flags::{PreemptFlags, PreemptReason};
use crate::base::wait_reason::WaitsOn;
use crate::error::ShutdownError;
use crate::shard::blocking_pool::{BlockingPool, FilePools};
use crate::shard::buffer_arena::Dma;
use crate::shard::devices::Devices;
use crate::shard::direct::AfterPoll;
use crate::shard::direct::slow_calls::SlowCalls;
use crate::shard::fairness::Pace;
use crate::shard::locals::ShardLocals;
use crate::shard::run_queues::{DEFAULT_QUEUE, RunQueues, Turn};
use crate::shard::shares_controller::Controllers;
use crate::shard::spin::Spin;
use crate::shard::timer_wheel::Wheel;
use crate::sys::held_sockets::HeldSockets;
use crate::sys::{
    ActivateQueue, AwaitMode, Completion, CompletionHandler, CurrentGuard, Descriptor, Driver, Effect,
    ForkMark, Heartbeat, JoinRef, ReadyList, Remote, RingId, Run, Submission, TaskHome, TaskRef, TaskSet,
    Wait, new_task,
};

/// The state that all handles of a shard share.
pub(crate) struct ShardCore {
    pub(crate) driver: RefCell<Driver>,
    pub(crate) timers: RefCell<Wheel<Option<Waker>>>,
    pub(crate) queues: RunQueues,
    pub(crate) remote: Arc<Remote>,
    /// The eventfd of `remote`.
    bell: Descriptor,
    /// The tasks that have been polled and have not ended. New tasks are only in their queues.
    tasks: TaskSet,
    pub(crate) locals: ShardLocals,
    /// For calls that io_uring lacks, such as those on directories and locks.
    pub(crate) file_pools: FilePools,
    pub(crate) slow_calls: SlowCalls,
    pub(crate) held_sockets: HeldSockets,
    /// For lookups of host names, which may take long and cannot be cancelled.
    pub(crate) name_pool: BlockingPool,
    /// For blocking jobs of the program.
    pub(crate) work_pool: BlockingPool,
    pub(crate) info: RuntimeInfo,
    pub(crate) devices: Devices,
    pub(crate) dma: Dma,
    /// The smallest send that uses zero-copy; `None` always copies.
    pub(crate) zero_copy_bytes: Option<usize>,
    pub(crate) spin: Spin,
    /// Timers wake the shard only at multiples of this. At least 1.
    timer_slack_ns: Cell<u64>,
    fork_mark: ForkMark,
    pub(crate) counters: Counters,
    /// The controllers of the queues' shares.
    pub(crate) controllers: Controllers,
    /// Set if stall detection is on.
    pub(crate) heartbeat: OnceCell<Arc<Heartbeat>>,
    start: Duration,
    /// The queue whose task is being polled.
    queue_now: RefCell<Rc<ReadyList>>,
    preempt_flags: Rc<PreemptFlags>,
    /// The periods of the preempt timers in flight. Each is shorter than the one before.
    preempt_timers: RefCell<Vec<Duration>>,
    /// When the time slice of `needs_preempt` ends, in nanoseconds since the start. The event loop does not use it.
    yield_due_ns: Cell<u64>,
    is_eventfd_read: Cell<bool>,
    is_closed: Cell<bool>,
    is_turning: Cell<bool>,
    /// Reaped completions are being passed to their owners. Later ones must not overtake them.
    is_dispatching: Cell<bool>,
    /// The number of effects in the last dispatch of reaped completions.
    reaped: Cell<usize>,
    /// Whether operations may bypass the ring, see [`Self::may_call_directly`].
    has_direct_calls: Cell<bool>,
    pace: Pace,
    /// The streams that the running task has sent on.
    after_poll: RefCell<Vec<Weak<dyn AfterPoll>>>,
    fired: RefCell<Vec<Option<Waker>>>,
    /// The tasks to wake at the end of the next turn.
    after_io: RefCell<Vec<Waker>>,
    effects: RefCell<Vec<Effect>>,
    this: Weak<ShardCore>,
}

/// Explains why a shard cannot go on after its ring failed.
fn ring_failure(error: &io::Error) -> String {
    if error.raw_os_error() == Some(libc::EBADR) {
        return "the kernel had no memory for a completion, so an operation would never end: raise `ring_entries`, or \
                give the process more memory"
            .to_owned();
    }
    format!("io_uring accepts no more operations, so the runtime cannot continue: {error}")
}

/// Counters of the loop, which never go back.
#[derive(Debug, Default)]
pub(crate) struct Counters {
    pub(crate) turns: Cell<u64>,
    pub(crate) parks: Cell<u64>,
    pub(crate) parks_spared: Cell<u64>,
    pub(crate) polls: Cell<u64>,
    pub(crate) spawned: Cell<u64>,
    pub(crate) ended: Cell<u64>,
    pub(crate) preemptions: Cell<u64>,
    pub(crate) timers_fired: Cell<u64>,
    pub(crate) reads_shared: Cell<u64>,
    pub(crate) direct_calls: Cell<u64>,
}

impl Counters {
    pub(crate) fn count(counter: &Cell<u64>, by: u64) {
        // Wraps only after centuries.
        counter.set(counter.get().wrapping_add(by));
    }
}

impl ShardCore {
    pub(crate) fn new(
        driver: Driver,
        remote: Arc<Remote>,
        info: RuntimeInfo,
        devices: Devices,
        dma: Dma,
        zero_copy_bytes: Option<usize>,
        spin: Duration,
    ) -> io::Result<Rc<Self>> {
        let fork_mark = ForkMark::new()?;
        WaitsOn::note_local_sync();
        samestep_local_sync::set_budget(Some(budget::poll_spend));
        let preempt_flags = driver.preempt_flags();
        let queues = RunQueues::new(&TaskHome::new(&remote), Rc::clone(&preempt_flags));
        Ok(Rc::new_cyclic(|this| Self {
            preempt_flags,
            has_direct_calls: Cell::new(true),
            is_dispatching: Cell::new(false),
            reaped: Cell::new(0),
            timer_slack_ns: Cell::new(1),
            driver: RefCell::new(driver),
            timers: RefCell::new(Wheel::new()),
            queue_now: RefCell::new(queues.queue(DEFAULT_QUEUE)),
            queues,
            bell: Descriptor::shared(remote.bell()),
            remote,
            tasks: TaskSet::new(),
            locals: ShardLocals::default(),
            file_pools: FilePools::default(),
            slow_calls: SlowCalls::default(),
            held_sockets: HeldSockets::default(),
            name_pool: BlockingPool::new(64),
            work_pool: BlockingPool::new(64),
            info,
            devices,
            dma,
            zero_copy_bytes,
            spin: Spin::new(u64::try_from(spin.as_nanos()).unwrap_or(u64::MAX)),
            fork_mark,
            counters: Counters::default(),
            controllers: Controllers::default(),
            heartbeat: OnceCell::new(),
            start: monotonic(),
            preempt_timers: RefCell::default(),
            yield_due_ns: Cell::new(0),
            is_eventfd_read: Cell::new(false),
            is_closed: Cell::new(false),
            is_turning: Cell::new(false),
            pace: Pace::default(),
            after_poll: RefCell::default(),
            fired: RefCell::default(),
            after_io: RefCell::default(),
            effects: RefCell::default(),
            this: Weak::clone(this),
        }))
    }

    /// Runs the shard until `program` ends.
    ///
    /// # Panics
    ///
    /// If the shard already runs, further up on this stack, or was shut down. Also if this process was forked off after
    /// the shard was created.
    pub(crate) fn block_on<F: Future>(&self, program: F) -> F::Output {
        assert!(
            !self.is_closed.get(),
            "`block_on` was called after the shutdown of the runtime: build a new one"
        );
        assert!(
            !self.fork_mark.is_forked(),
            "the runtime belongs to the parent process: create a new one in this forked child"
        );
        assert!(
            !self.is_turning.replace(true),
            "`block_on` was called inside `block_on` of the same runtime: await the future instead"
        );
        let _running = Running(self);
        let _outer_budget = budget::Outer::save();
        let _current = CurrentGuard::new(&self.queues);
        // The program may borrow, so it cannot be a task. A task that is never polled represents it in the queue and
        // is woken for it.
        let (stand_in, _joiner) = new_task(pending::<()>(), "program", &self.queues.queue(DEFAULT_QUEUE));
        let stand_in = EndOnDrop(stand_in);
        // A set of its own keeps it out of the list of tasks.
        let apart = TaskSet::new();
        apart.insert(stand_in.0.clone());
        // Dropped before the task that the stall handler may read.
        let _installed = self.heartbeat.get().map(|heartbeat| heartbeat.install());
        let waker = stand_in.0.waker();
        let mut program = pin!(program);
        let mut poll_program = || match program.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(output) => ControlFlow::Break(output),
            Poll::Pending => ControlFlow::Continue(()),
        };
        self.queues.push(stand_in.0.clone());
        loop {
            if let ControlFlow::Break(output) = self.run_tasks(&stand_in.0, &mut poll_program) {
                return output;
            }
            self.poll_io();
        }
    }

    /// Polls ready tasks, queue by queue, until the poll budget is used up, the loop is asked to stop, or no task is
    /// ready. The program is polled instead of `stand_in`. Breaks with the program's output.
    fn run_tasks<T>(
        &self,
        stand_in: &TaskRef,
        mut poll_program: impl FnMut() -> ControlFlow<T>,
    ) -> ControlFlow<T> {
        let mut left = POLLS_MAX;
        let mut flow = ControlFlow::Continue(());
        let mut is_enough = false;
        while !is_enough && let Some(turn) = self.queues.next_turn() {
            let Turn { queue, ready, has_others, is_urgent } = turn;
            if self.queue_now() != queue {
                self.queue_now.replace(Rc::clone(&ready));
            }
            // The time is measured only if other queues wait: alone, a queue is not charged.
            let began = has_others.then(|| self.begin_slice(queue));
            let (left_before, mut polls_of_program) = (left, 0);
            let heartbeat = self.heartbeat.get();
            let mut round_end = if self.pace.is_fast() { 0 } else { ready.last_id() };
            while left > 0
                && let Some(task) = ready.pop()
            {
                left -= 1;
                budget::renew();
                if let Some(heartbeat) = heartbeat {
                    heartbeat.run(&task);
                }
                if task.is(stand_in) {
                    polls_of_program += 1;
                    flow = poll_program();
                } else {
                    self.run_task(&task);
                }
                if let Some(heartbeat) = heartbeat {
                    heartbeat.clear_task();
                }
                let is_overdue = began.is_some_and(|began| self.is_overdue(began, left_before - left));
                if self.should_end_slice(&ready) || flow.is_break() || is_overdue {
                    is_enough = true;
                    break;
                }
                if round_end == task.address() {
                    if self.should_end_turn(&ready) {
                        is_enough = true;
                        break;
                    }
                    round_end = ready.last_id();
                }
            }
            let polls = left_before - left - polls_of_program;
            is_enough |= left == 0;
            self.end_slice(queue, began, polls);
            Counters::count(&self.counters.polls, u64::from(polls));
            // Submits an urgent queue's operations now, before other queues get their turns.
            is_enough |= is_urgent && self.driver.borrow().has_submissions();
        }
        self.note_turn(left == 0);
        flow
    }

    #[expect(clippy::inline_always, reason = "incremental builds would make this a call in each poll")]
    #[inline(always)]
    fn run_task(&self, task: &TaskRef) {
        match task.run() {
            Run::Waits => {
                if !task.is_in_set() {
                    self.tasks.insert(task.clone());
                }
            }
            Run::Ended => {
                Counters::count(&self.counters.ended, 1);
                drop(task.leave_set());
            }
            Run::WasOver => {}
        }
    }

    /// Begins a queue's turn while other queues wait for theirs.
    #[inline(never)]
    fn begin_slice(&self, queue: u32) -> u64 {
        self.set_preempt_timer(queue);
        self.now_ns()
    }

    /// Whether a turn has used its time slice after `polls` polls. Reads the clock only at powers of two.
    #[inline(never)]
    fn is_overdue(&self, began_ns: u64, polls: u32) -> bool {
        polls.is_power_of_two() && self.now_ns().saturating_sub(began_ns) >= TIME_SLICE_NS
    }

    /// Ends a queue's turn, in which `polls` of its tasks were polled.
    #[inline]
    fn end_slice(&self, queue: u32, began: Option<u64>, polls: u32) {
        // A queue that began alone is not charged. If others became ready meanwhile, its next turn is measured.
        if let Some(began) = began {
            self.queues.charge(queue, self.now_ns().saturating_sub(began));
        }
        self.queues.end_turn(queue, polls);
    }

    /// Handles all outside events: tasks woken by other threads, timers, rings. Sleeps if there is nothing to do.
    fn poll_io(&self) {
        Counters::count(&self.counters.turns, 1);
        let heartbeat = self.heartbeat.get();
        if let Some(heartbeat) = heartbeat {
            heartbeat.beat();
        }
        if self.controllers.is_any() {
            self.controllers.adjust(&self.queues, self.now());
        }
        if self.preempt_flags.take(PreemptReason::Preempted) {
            Counters::count(&self.counters.preemptions, 1);
        }
        self.remote.take_woken(|task| self.queues.push(task));
        self.fire_timers();
        self.devices.start_due(&self.driver);
        let mut wait = Wait::No;
        let mut idle_since_ns = None;
        let has_yielders = !self.after_io.borrow().is_empty();
        if self.queues.is_empty() && !has_yielders && !self.driver.borrow().is_polling() {
            // Pending submissions are submitted before the shard spins.
            let may_spin = self.spin.is_wanted();
            if may_spin && !self.driver.borrow().has_work() {
                idle_since_ns = self.spin_until_work();
                if idle_since_ns.is_none() {
                    self.remote.take_woken(|task| self.queues.push(task));
                    self.fire_timers();
                }
            }
            if !may_spin || idle_since_ns.is_some() {
                wait = self.prepare_to_wait();
            }
        }
        let waits = !matches!(wait, Wait::No);
        if waits || self.driver.borrow().has_work() {
            let mut effects = self.effects.borrow_mut();
            let sleeps = heartbeat.filter(|_| waits);
            if let Some(heartbeat) = sleeps {
                heartbeat.park();
            }
            let turned = self.driver.borrow_mut().turn(wait, &mut effects);
            if let Some(heartbeat) = sleeps {
                heartbeat.unpark();
            }
            if waits {
                self.remote.awake();
                self.driver.borrow_mut().signal_events(false);
            }
            if effects.is_empty() {
                drop(effects);
            } else {
                let mut taken = std::mem::take(&mut *effects);
                drop(effects);
                self.dispatch_reaped(&mut taken);
                self.effects.replace(taken);
            }
            if let Err(error) = turned {
                panic!("{}", ring_failure(&error));
            }
            self.remote.take_woken(|task| self.queues.push(task));
            if waits {
                self.fire_timers();
            }
            // Operations that ended freed capacity on their devices.
            self.devices.start_due(&self.driver);
        }
        if let Some(since_ns) = idle_since_ns {
            self.spin.note(self.now_ns().saturating_sub(since_ns));
        }
        self.run_events_first();
        if has_yielders {
            self.after_io.take().into_iter().for_each(contain::wake);
        }
    }

    /// Wakes `waker` after the events of the next turn. A shard that is shut down has no further turn.
    pub(crate) fn wake_after_io(&self, waker: Waker) {
        if self.is_closed.get() { waker.wake() } else { self.after_io.borrow_mut().push(waker) }
    }

    /// Announces that the shard will sleep, and returns for how long. Returns `Wait::No` if work has arrived.
    fn prepare_to_wait(&self) -> Wait {
        if !self.is_eventfd_read.replace(true) {
            let handler: Rc<dyn CompletionHandler> = Rc::new(WakeHandler(Weak::clone(&self.this)));
            let read = Submission::read_event(&self.bell);
            let started =
                self.driver.borrow_mut().start(RingId::Main, read, Some(handler), 0, AwaitMode::Detached);
            started.expect("the driver must be open while the shard runs");
        }
        let until = self.next_event();
        self.remote.prepare_sleep();
        let mut driver = self.driver.borrow_mut();
        driver.signal_events(true);
        // Work published before the announcement is seen here; later work signals the eventfd.
        if self.remote.has_woken() || driver.has_urgent_events() {
            self.remote.awake();
            driver.signal_events(false);
            return Wait::No;
        }
        Counters::count(&self.counters.parks, 1);
        Wait::AtMost(until.map(|until| Duration::from_nanos(until.saturating_sub(self.now_ns()))))
    }

    /// When the next timer or scheduled device is due, in nanoseconds since the shard's start.
    #[inline]
    fn next_event(&self) -> Option<u64> {
        let timer_ns = {
            let timers = self.timers.borrow();
            if timers.len() == 0 { None } else { timers.next_event() }
        };
        let slack_ns = self.timer_slack_ns.get();
        let timer_ns = timer_ns.map(|ns| ns.checked_next_multiple_of(slack_ns).unwrap_or(u64::MAX));
        let Some(due_ns) = self.devices.next_due() else { return timer_ns };
        let start_ns = u64::try_from(self.start.as_nanos()).unwrap_or(u64::MAX);
        let due_ns = due_ns.saturating_sub(start_ns);
        Some(timer_ns.map_or(due_ns, |timer_ns| timer_ns.min(due_ns)))
    }

    /// Notifies owners and wakes futures. The caller holds no borrow.
    pub(crate) fn dispatch(effects: &mut Vec<Effect>) {
        for effect in effects.drain(..) {
            match effect {
                Effect::Wake(target) => target.wake(),
                Effect::Notify(owner, completion) => owner.on_completion(completion),
                Effect::Drop(owned) => drop(owned),
                Effect::DropWaker(waker) => contain::discard(waker),
            }
        }
    }

    /// Like [`Self::dispatch`], for the effects of a turn of the rings.
    fn dispatch_reaped(&self, effects: &mut Vec<Effect>) {
        let was_dispatching = self.is_dispatching.replace(true);
        self.reaped.set(effects.len());
        Self::dispatch(effects);
        self.is_dispatching.set(was_dispatching);
    }

    pub(crate) fn set_timer_slack(&self, slack: Duration) {
        self.timer_slack_ns.set(u64::try_from(slack.as_nanos()).unwrap_or(u64::MAX).max(1));
    }

    #[inline]
    fn fire_timers(&self) {
        if self.timers.borrow().len() > 0 {
            self.fire_due_timers();
        }
    }

    #[inline(never)]
    fn fire_due_timers(&self) {
        let mut fired = self.fired.take();
        self.timers.borrow_mut().fire(self.now_ns(), &mut fired);
        Counters::count(&self.counters.timers_fired, fired.len() as u64);
        fired.drain(..).flatten().for_each(contain::wake);
        self.fired.replace(fired);
    }

    /// If another queue whose latency matters has ready tasks, sets a timer on the latency ring that asks the running
    /// task to yield.
    fn set_preempt_timer(&self, queue: u32) {
        let Some(period) = self.queues.most_urgent(queue) else { return };
        let is_soon_enough = self.preempt_timers.borrow().iter().any(|set| *set <= period);
        if is_soon_enough || !self.driver.borrow().has_latency_ring() {
            return;
        }
        self.preempt_timers.borrow_mut().push(period);
        let owner: Rc<dyn CompletionHandler> =
            Rc::new(PreemptTimer { core: Weak::clone(&self.this), period });
        let timer = Submission::timeout(period);
        let mut driver = self.driver.borrow_mut();
        let started = driver.start(RingId::Latency, timer, Some(owner), 0, AwaitMode::Detached);
        started.expect("the driver must be open while the shard runs");
        let mut effects = self.effects.take();
        // The timer runs from its submission to the kernel.
        let turned = driver.turn(Wait::No, &mut effects);
        let has_woken = driver.has_woken();
        drop(driver);
        if effects.is_empty() && !has_woken {
            self.preempt_flags.clear(PreemptReason::Preempted);
        } else {
            self.preempt_flags.set(PreemptReason::Preempted);
        }
        self.dispatch_reaped(&mut effects);
        self.effects.replace(effects);
        if let Err(error) = turned {
            panic!("{}", ring_failure(&error));
        }
    }

    /// Whether the running task should yield: the latency ring has an event, or the task's time slice has ended. Costs
    /// a few loads. It makes a system call only after the task has woken a task whose latency matters, to start
    /// measuring the time.
    #[inline]
    pub(crate) fn needs_preempt(&self) -> bool {
        if self.preempt_flags.is_idle() {
            return false;
        }
        if self.preempt_flags.take(PreemptReason::UrgentReady) {
            self.set_preempt_timer(self.queue_now());
        }
        self.has_preempting_event()
    }

    /// Like `needs_preempt`, for the loop between two tasks of a queue. Also ends the sends of the last poll.
    #[inline]
    fn should_end_slice(&self, queue: &ReadyList) -> bool {
        if self.preempt_flags.is_idle() {
            return false;
        }
        if self.preempt_flags.take(PreemptReason::HasSent) {
            self.end_poll();
        }
        // If the queue has no more ready tasks, its turn ends anyway and needs no timer.
        if self.preempt_flags.take(PreemptReason::UrgentReady) && !queue.is_empty() {
            self.set_preempt_timer(queue.index());
        }
        self.has_preempting_event()
    }

    fn has_preempting_event(&self) -> bool {
        self.preempt_flags.has(PreemptReason::Preempted)
            || self.preempt_flags.has(PreemptReason::UrgentInFlight)
                && self.driver.try_borrow().is_ok_and(|driver| driver.has_urgent_events())
    }

    /// The ring for the running task's operations.
    pub(crate) fn ring_now(&self) -> RingId {
        match self.queues.latency(self.queue_now()) {
            Some(_) => RingId::Latency,
            None => RingId::Main,
        }
    }

    /// The queue of the running task.
    pub(crate) fn queue_now(&self) -> u32 {
        self.queue_now.borrow().index()
    }

    /// All tasks that have not ended.
    pub(crate) fn all_tasks(&self) -> impl Iterator<Item = TaskRef> {
        let new = self.queues.tasks().into_iter().filter(|task| !task.is_in_set() && !task.is_finished());
        self.tasks.iter().chain(new)
    }

    /// The number of tasks that have not ended.
    pub(crate) fn tasks_now(&self) -> usize {
        usize::try_from(self.counters.spawned.get() - self.counters.ended.get())
            .expect("the number of tasks must fit a usize")
    }

    /// Like [`Self::spawn`], into the queue of the running task.
    pub(crate) fn spawn_here<F>(&self, name: &str, future: F) -> JoinRef<F::Output>
    where
        F: Future + 'static,
        F::Output: 'static,
    {
        self.spawn_into(name, &self.queue_now.borrow(), future)
    }

    pub(crate) fn spawn<F>(&self, name: &str, queue: u32, future: F) -> JoinRef<F::Output>
    where
        F: Future + 'static,
        F::Output: 'static,
    {
        self.spawn_into(name, &self.queues.queue(queue), future)
    }

    #[inline]
    fn spawn_into<F>(&self, name: &str, queue: &Rc<ReadyList>, future: F) -> JoinRef<F::Output>
    where
        F: Future + 'static,
        F::Output: 'static,
    {
        let (task, join) = new_task(future, name, queue);
        if self.is_closed.get() {
            task.end(JoinError::Cancelled);
            return join;
        }
        Counters::count(&self.counters.spawned, 1);
        if task.enqueue() {
            self.queues.activate(queue);
        }
        join
    }

    /// Reports the shard's activity to `heartbeat` from now on.
    pub(crate) fn watch(&self, heartbeat: &Arc<Heartbeat>) {
        let heartbeat = self.heartbeat.get_or_init(|| Arc::clone(heartbeat));
        for queue in 0..self.queues.count() {
            heartbeat.name_queue(queue, &self.queues.name(queue));
        }
    }

    /// Adds a queue or group below a group.
    pub(crate) fn add_queue(&self, name: &str, parent: u32, shares: u32, latency: Option<Duration>) -> u32 {
        let queue = self.queues.add(name, parent, shares, latency);
        if let Some(heartbeat) = self.heartbeat.get() {
            heartbeat.name_queue(queue, name);
        }
        queue
    }

    /// Time since the shard's start.
    pub(crate) fn now(&self) -> Duration {
        monotonic().saturating_sub(self.start)
    }

    pub(crate) fn now_ns(&self) -> u64 {
        u64::try_from(self.now().as_nanos()).unwrap_or(u64::MAX)
    }

    /// Stops intake, drops all tasks, cancels and drains all operations, and frees their buffers; see
    /// [`Driver::drain`]. Later calls do nothing.
    pub(crate) fn shut_down(&self, timeout: Duration) -> Result<(), ShutdownError> {
        assert!(
            !self.is_turning.get(),
            "a task must not shut down its own runtime: shut it down after `block_on` has returned"
        );
        if self.is_closed.replace(true) {
            return Ok(());
        }
        if self.fork_mark.is_forked() {
            // The rings are not mapped in a forked child, and the operations in flight belong to the parent.
            self.driver.borrow_mut().leak();
            return Err(ShutdownError::Forked);
        }
        self.run_events_first();
        self.forbid_direct_calls();
        let _current = CurrentGuard::new(&self.queues);
        loop {
            // One by one and without a borrow: dropping a future may end, wake or cancel other tasks.
            let Some(task) = self.tasks.first().or_else(|| self.queues.take_any()) else { break };
            drop(task.leave_set());
            if !task.is_finished() {
                Counters::count(&self.counters.ended, 1);
                task.end(JoinError::Cancelled);
            }
        }
        self.after_io.take().into_iter().for_each(contain::wake);
        self.locals.clear();
        self.controllers.clear();
        drop(self.queues.take_all());
        self.remote.close();
        let mut effects = Vec::new();
        self.devices.stop_waiting(&self.driver, &mut effects);
        let drained = self.driver.borrow_mut().drain(timeout, &mut effects);
        Self::dispatch(&mut effects);
        drop(self.queues.take_all());
        self.file_pools.close();
        self.name_pool.close();
        self.work_pool.close();
        drained.map_err(|operations| ShutdownError::StillInFlight { operations, waited: timeout })
    }
}

/// Handles the read of the eventfd by which other threads wake the shard.
struct WakeHandler(Weak<ShardCore>);

impl CompletionHandler for WakeHandler {
    fn on_completion(self: Rc<Self>, _: Completion) {
        if let Some(core) = self.0.upgrade() {
            core.is_eventfd_read.set(false);
        }
    }
}

/// The timer that asks a running task to yield.
struct PreemptTimer {
    core: Weak<ShardCore>,
    period: Duration,
}

impl CompletionHandler for PreemptTimer {
    fn on_completion(self: Rc<Self>, _: Completion) {
        if let Some(core) = self.core.upgrade() {
            core.preempt_timers.borrow_mut().retain(|period| *period != self.period);
            core.preempt_flags.set(PreemptReason::Preempted);
        }
    }
}

/// Marks the loop as left, also after a panic.
struct Running<'a>(&'a ShardCore);

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.0.end_poll();
        self.0.is_turning.set(false);
    }
}

/// Ends a task that is in no list.
struct EndOnDrop(TaskRef);

impl Drop for EndOnDrop {
    fn drop(&mut self) {
        self.0.end(JoinError::Cancelled);
    }
}

/// The time after which a computation is asked to yield, and after which a queue's turn ends if other queues wait.
const TIME_SLICE_NS: u64 = 500_000;
/// Maximum number of polls per turn of the loop. Deferred replies add as many at most.
const POLLS_MAX: u32 = 64;
