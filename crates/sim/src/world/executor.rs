//! Runs tasks. No user code runs while the world is borrowed.

use std::any::Any;
use std::future::Future;
use std::hint::black_box;
use std::mem::{self, ManuallyDrop};
use std::panic::{AssertUnwindSafe, Location, catch_unwind, resume_unwind};
use std::rc::Rc;
use std::task::Context;

use samestep_provider_traits::JoinError;

use crate::failure::panic_hook::panic_message;
use crate::kernel::call_site::below_tasks;
use crate::kernel::task_waker::TaskRef;
use crate::kernel::test_event::Event;
use crate::kernel::time::SimTime;
use crate::kernel::trace::{TaskId, Traced};
use crate::net::NetDue;
use crate::world::due_event::{Due, TimerDue};
use crate::world::nodes::NodeState;
use crate::world::ready::Ready;
use crate::world::registry::{BootId, make_current};
use crate::world::tasks::{JoinState, SimJoinHandle, SlowTurn, Task, TaskFuture, Tasks};
use crate::world::{Shared, WorldState, foreign_wakes, registry};

impl Shared {
    /// Starts a task. If its boot is over, the task is cancelled at once.
    #[track_caller]
    pub(crate) fn spawn<F>(&self, boot_id: BootId, name: &str, future: F) -> SimJoinHandle<F::Output>
    where
        F: Future + 'static,
        F::Output: 'static,
    {
        self.spawn_at(Location::caller(), boot_id, name, future)
    }

    /// Like [`Self::spawn`], for a task that the program started at `spawned_at`.
    pub(crate) fn spawn_at<F>(
        &self,
        spawned_at: &'static Location<'static>,
        boot_id: BootId,
        name: &str,
        future: F,
    ) -> SimJoinHandle<F::Output>
    where
        F: Future + 'static,
        F::Output: 'static,
    {
        let join_state = Rc::new(JoinState::new());
        let body: TaskFuture = {
            let join_state = Rc::clone(&join_state);
            Box::pin(async move {
                let output = future.await;
                join_state.end(Ok(output));
            })
        };
        let mut core = self.core.borrow_mut();
        if !core.is_there(boot_id) {
            drop(core);
            drop(body);
            join_state.end(Err(JoinError::Cancelled));
            return SimJoinHandle { join_state, task: None };
        }
        if core.tasks.are_full() {
            // The panic drops the future, which may use the world.
            drop(core);
            panic!("the simulated world has reached its limit of {} tasks: spawn fewer", TaskRef::SLOTS_MAX);
        }
        let core = &mut *core;
        let id = core.tasks.next_id();
        let slot = core.tasks.add(Task {
            id,
            name: name.into(),
            node: boot_id.node,
            spawned_at,
            polls: 0,
            waits: Vec::new(),
            priority: core.schedule.priority(&mut core.kernel.choices),
            is_aborted: false,
            turn: SlowTurn::None,
            future: Some(body),
            join_state: Some(join_state.clone()),
        });
        core.kernel.record([u64::from(b'S'), id.0, 0, 0], || Traced::TaskStarted { started: id });
        let generation = self.ready.borrow_mut().open(slot);
        SimJoinHandle { join_state, task: Some((TaskRef::new(self.id, slot, generation), id)) }
    }

    /// Runs ready tasks, advances to the next event if it is due by `limit`, handles all events due then, and runs
    /// ready tasks again. Returns whether there was such an event, or a failure before it.
    pub(crate) fn step(&self, limit: SimTime) -> bool {
        self.run_span(Span { limit, events: 0 })
    }

    /// Takes one step, and further steps until `span` ends. Returns whether it took a step.
    ///
    /// It also stops when only background events are left, and after an instant in which a task ended, anything
    /// failed, or another thread woke a task. The caller can then react before time advances.
    pub(crate) fn run_span(&self, span: Span) -> bool {
        let _current = make_current(self.id);
        {
            let mut core = self.core.borrow_mut();
            let mut ready = self.ready.borrow_mut();
            core.has_promoted = false;
            if !core.kernel.is_quiet() || !ready.is_empty() || self.foreign.is_any() {
                drop((core, ready));
                if self.run_ready_and_fail() {
                    // Report the failure to the caller before time advances.
                    return true;
                }
                core = self.core.borrow_mut();
                ready = self.ready.borrow_mut();
            }
            if !core.handle_next_instant(span.limit, &mut ready) {
                return false;
            }
            if core.network.has_pending_messages() {
                drop((core, ready));
                self.apply_message_rule();
                self.run_ready();
                return true;
            }
        }
        self.run_turns(span);
        true
    }

    /// Runs ready tasks, and returns whether anything failed.
    #[cold]
    fn run_ready_and_fail(&self) -> bool {
        let known = self.failure_count();
        self.run_ready();
        self.failure_count() > known
    }

    /// The status that a runner checks after each instant, with a single borrow.
    pub(crate) fn status(&self) -> StepStatus {
        let core = self.core.borrow();
        StepStatus {
            now: core.kernel.now,
            events: core.kernel.trace.count(),
            has_failed: !core.panics.is_empty() || !core.failures.is_empty(),
            has_foreign_wakes: self.foreign.is_any() || !core.foreign_wakes.is_empty(),
            is_spinning: core.is_spinning,
            is_refuted: core.kernel.progress.duties.is_refuted,
            has_pending: !self.ready.borrow().is_empty() || !core.kernel.events.is_idle(),
        }
    }

    fn failure_count(&self) -> usize {
        let core = self.core.borrow();
        core.panics.len() + core.failures.len()
    }

    /// Ends the world: drops all tasks in the order in which they started, including tasks that destructors start
    /// meanwhile.
    pub(crate) fn end(&self) {
        let _current = make_current(self.id);
        loop {
            let slots = self.core.borrow().tasks.all();
            if slots.is_empty() {
                break;
            }
            for slot in slots {
                self.cancel(slot);
            }
        }
        self.flush_wakers();
        registry::remove(self.id);
        foreign_wakes::ignore(self.id);
    }

    /// Drops the task in `slot` at once and ends its join state. If the task is being polled, its future is dropped
    /// when that poll returns.
    pub(super) fn cancel(&self, slot: u32) {
        let removed = {
            let mut core = self.core.borrow_mut();
            let removed = core.tasks.remove(slot);
            core.has_promoted = true;
            if let Some(task) = &removed {
                let id = task.id.0;
                core.kernel.record([u64::from(b'E'), id, 2, 0], || Traced::TaskEnded { panicked: false });
                self.ready.borrow_mut().close(slot);
            }
            removed
        };
        if let Some(mut task) = removed {
            let future = task.future.take();
            self.drop_part(&task, future);
            task.fail(JoinError::Cancelled);
        }
    }

    /// Wakes the tasks in `Kernel::woken`, calls the wakers in `Kernel::to_wake`, and drops those in `Kernel::to_drop`.
    /// Wakers can run user code that adds more, so this repeats until the lists are empty.
    pub(super) fn flush_wakers(&self) {
        loop {
            let (mut wake, mut discard) = {
                let kernel = &mut self.core.borrow_mut().kernel;
                for task in kernel.woken.drain(..) {
                    kernel.to_wake.push(task.waker());
                }
                if kernel.to_wake.is_empty() && kernel.to_drop.is_empty() {
                    return;
                }
                (mem::take(&mut kernel.to_wake), mem::take(&mut kernel.to_drop))
            };
            for waker in wake.drain(..) {
                waker.wake();
            }
            discard.clear();
            // Reuse the allocations, unless a waker's code has added more wakers.
            let kernel = &mut self.core.borrow_mut().kernel;
            if kernel.to_wake.is_empty() {
                kernel.to_wake = wake;
            }
            if kernel.to_drop.is_empty() {
                kernel.to_drop = discard;
            }
        }
    }

    /// Notes wakes from other threads.
    pub(super) fn note_foreign_wakes(&self) {
        for wake in self.foreign.take() {
            let mut core = self.core.borrow_mut();
            let is_it = self.ready.borrow().generation(wake.task.slot()) == wake.task.generation();
            let name =
                core.tasks.get_mut(wake.task.slot()).filter(|_| is_it).map(|task| task.name.to_string());
            core.has_promoted = true;
            core.foreign_wakes.push(name.unwrap_or_else(|| "a task that has ended".to_owned()));
        }
    }

    /// Polls tasks until none is ready.
    pub(super) fn run_ready(&self) {
        if self.foreign.is_any() {
            self.note_foreign_wakes();
        }
        self.run_turns(Span { limit: SimTime::ZERO, events: 0 });
    }

    /// Polls tasks until none is ready, then advances to later instants as far as `span` allows.
    fn run_turns(&self, span: Span) {
        let mut turn = None;
        loop {
            // One `catch_unwind` covers many polls, because it costs as much as a short poll.
            let outcome =
                catch_unwind(AssertUnwindSafe(|| below_tasks(&mut || self.take_turns(span, &mut turn))));
            self.activity.end();
            match (outcome, turn.take()) {
                (Ok(()), None) => return,
                (Ok(()), Some((task, future))) => self.end_task(task, future, None),
                (Err(payload), Some((task, future))) => self.end_task(task, future, Some(payload)),
                // The panic did not come from a polled task.
                (Err(payload), None) => resume_unwind(payload),
            }
        }
    }

    /// Polls one task after the other. `turn` holds the task that is being polled. Returns when a task has ended,
    /// with that task still in `turn`, or when `span` is over.
    fn take_turns(&self, span: Span, turn: &mut Option<(TaskRef, TaskFuture)>) {
        loop {
            let next = {
                let core = &mut *self.core.borrow_mut();
                let ready = &mut *self.ready.borrow_mut();
                if let Some((task, _)) = turn
                    && ready.generation(task.slot()) != task.generation()
                {
                    // The task was cancelled while it was polled.
                    return;
                }
                if let Some((task, future)) = turn.take() {
                    core.put_back(ready, task, future);
                }
                self.next(core, ready, span)
            };
            *turn = match next {
                Next::Poll(task, future) => Some((task, future)),
                Next::Over => return,
                Next::Judge => {
                    self.activity.end();
                    self.apply_message_rule();
                    if self.foreign.is_any() {
                        self.note_foreign_wakes();
                    }
                    continue;
                }
                Next::Pick => match self.pick_next() {
                    Some(picked) => Some(picked),
                    None if self.core.borrow().is_spinning => return,
                    None => continue,
                },
            };
            if let Some((task, future)) = turn {
                // Dropping a waker of a simulated task does nothing.
                let waker = ManuallyDrop::new(task.waker());
                if future.as_mut().poll(&mut Context::from_waker(&waker)).is_ready() {
                    return;
                }
            }
        }
    }

    /// Chooses the next action. Usually it is the only task that was woken, or the next instant if there is none.
    #[inline]
    fn next(&self, core: &mut WorldState, ready: &mut Ready, span: Span) -> Next {
        while ready.is_empty() && core.kernel.to_wake.is_empty() && core.kernel.to_drop.is_empty() {
            match core.kernel.woken[..] {
                [] => {
                    let is_over = core.has_promoted
                        || core.kernel.trace.count() >= span.events
                        || core.kernel.events.is_idle()
                        || self.foreign.is_any();
                    if is_over || !core.handle_next_instant(span.limit, ready) {
                        return Next::Over;
                    }
                    if core.network.has_pending_messages() {
                        return Next::Judge;
                    }
                }
                [task] if task.world() == self.id && core.may_poll() && core.nodes.were_all_plain() => {
                    core.kernel.woken.clear();
                    if !ready.take_woken(task.slot(), task.generation()) {
                        continue;
                    }
                    if let Some(future) = core.take_future(task.slot()) {
                        self.activity.begin(core.polls, core.kernel.task, core.kernel.node);
                        ready.set_polled(Some(task.slot()));
                        return Next::Poll(task, future);
                    }
                    // The task was aborted.
                    ready.wake(task.slot(), task.generation());
                }
                _ => break,
            }
        }
        Next::Pick
    }

    fn pick_next(&self) -> Option<(TaskRef, TaskFuture)> {
        self.activity.end();
        loop {
            let turn = {
                let core = &mut *self.core.borrow_mut();
                let ready = &mut *self.ready.borrow_mut();
                self.pick(core, ready)
            };
            match turn {
                Turn::Poll(task, future) => return Some((task, future)),
                Turn::Cancel(slot) => self.cancel(slot),
                Turn::Flush => self.flush_wakers(),
                Turn::Over => return None,
            }
        }
    }

    /// Makes the tasks ready that models have woken. Tasks of other worlds are woken later, when nothing is
    /// borrowed.
    fn note_woken(&self, core: &mut WorldState, ready: &mut Ready) {
        for task in core.kernel.woken.drain(..) {
            if task.world() == self.id {
                ready.wake(task.slot(), task.generation());
            } else {
                core.kernel.to_wake.push(task.waker());
            }
        }
    }

    fn pick(&self, core: &mut WorldState, ready: &mut Ready) -> Turn {
        self.note_woken(core, ready);
        if !(core.kernel.to_wake.is_empty() && core.kernel.to_drop.is_empty()) {
            return Turn::Flush;
        }
        if !core.may_poll() {
            core.is_spinning |= !ready.is_empty();
            return Turn::Over;
        }
        while let Some(slot) = core.schedule.pick(ready, &core.tasks, &mut core.kernel.choices) {
            if let Some(turn) = self.begin_turn(core, ready, slot) {
                return turn;
            }
        }
        Turn::Over
    }

    /// Prepares the poll of the task in `slot`, which was picked. Returns `None` if the task's node is paused or slow,
    /// so that the task cannot run now.
    fn begin_turn(&self, core: &mut WorldState, ready: &mut Ready, slot: u32) -> Option<Turn> {
        if core.tasks.get_mut(slot)?.is_aborted {
            return Some(Turn::Cancel(slot));
        }
        let task = TaskRef::new(self.id, slot, ready.generation(slot));
        if !core.nodes.were_all_plain() && !core.runs_now(task) {
            return None;
        }
        let future = core.take_future(slot)?;
        self.activity.begin(core.polls, core.kernel.task, core.kernel.node);
        ready.set_polled(Some(slot));
        Some(Turn::Poll(task, future))
    }

    /// Ends the task that was polled: it completed, panicked, or was cancelled during the poll.
    #[cold]
    fn end_task(&self, task: TaskRef, future: TaskFuture, panic: Option<Box<dyn Any + Send>>) {
        let removed = {
            let core = &mut *self.core.borrow_mut();
            let ready = &mut *self.ready.borrow_mut();
            ready.set_polled(None);
            let is_there = ready.generation(task.slot()) == task.generation();
            core.schedule.polled(false);
            let removed = if is_there { core.tasks.remove(task.slot()) } else { None };
            core.has_promoted = true;
            if let Some(task_that_ended) = &removed {
                ready.close(task.slot());
                let panicked = panic.is_some();
                let words = [u64::from(b'E'), task_that_ended.id.0, u64::from(panicked), 0];
                core.kernel.record(words, || Traced::TaskEnded { panicked });
                if let Some(payload) = &panic {
                    core.record_panic(task_that_ended.panic(panic_message(&**payload)));
                }
            }
            removed
        };
        let message = panic.map(|payload| {
            let message = panic_message(&*payload);
            drop(catch_unwind(AssertUnwindSafe(|| drop(payload))));
            message
        });
        match &removed {
            Some(task) => self.drop_part(task, future),
            None => drop(catch_unwind(AssertUnwindSafe(|| drop(future)))),
        }
        if let (Some(task), Some(message)) = (&removed, message) {
            task.fail(JoinError::Panicked { message });
        }
        {
            let core = &mut *self.core.borrow_mut();
            core.kernel.node = None;
            core.kernel.task = None;
            core.note_role();
        }
        if let Some(mut task) = removed {
            // Without a handle to the task, this drops its output.
            let join_state = task.join_state.take();
            self.drop_part(&task, join_state);
        }
    }

    /// Drops the future or the output of a task that has ended. If a destructor panics, the panic is recorded for that
    /// task.
    fn drop_part<T>(&self, task: &Task, part: T) {
        if let Err(payload) = catch_unwind(AssertUnwindSafe(|| drop(part))) {
            let panic = task.panic(panic_message(&*payload));
            self.core.borrow_mut().record_panic(panic);
        }
    }
}

impl WorldState {
    /// Whether more tasks may be polled at this instant.
    #[inline]
    const fn may_poll(&self) -> bool {
        self.polls - self.polls_before_instant < self.polls_per_instant_max
            && self.kernel.trace.count() < self.events_max
    }

    /// Stores the polled task again, because it has to wait.
    #[inline]
    fn put_back(&mut self, ready: &mut Ready, task: TaskRef, future: TaskFuture) {
        ready.set_polled(None);
        let behind = self.schedule.polled(ready.woke_itself(task.slot()));
        self.kernel.node = None;
        self.kernel.task = None;
        self.note_role();
        if let Some(found) = self.tasks.get_mut(task.slot()) {
            mem::swap(&mut found.waits, &mut self.kernel.waits);
            debug_assert!(found.future.is_none(), "a task must not get a new future while it is polled");
            mem::forget(found.future.replace(future));
            if let Some(priority) = behind {
                found.priority = priority;
            }
        }
    }

    /// Whether a picked task can be polled now. On a paused node, it waits until the node resumes. On a slow node, each
    /// poll has a delay first.
    #[cold]
    fn runs_now(&mut self, reference: TaskRef) -> bool {
        let Some(task) = self.tasks.get_mut(reference.slot()) else { return false };
        let Some(node) = task.node else { return true };
        let node = self.nodes.get_mut(node);
        if node.state == NodeState::Paused {
            node.deferred.push(reference.slot());
            return false;
        }
        if node.poll_nanos > 0 && task.turn == SlowTurn::None {
            let start = node.busy_until.max(self.kernel.now);
            node.busy_until = start.after_nanos(node.poll_nanos);
            self.kernel.events.put(node.busy_until, Due::Turn(reference));
            task.turn = SlowTurn::Waits;
        }
        if task.turn == SlowTurn::Waits {
            return false;
        }
        task.turn = SlowTurn::None;
        true
    }

    /// Takes a task's future for polling, unless the task was aborted.
    #[expect(clippy::inline_always, reason = "runs at every poll")]
    #[inline(always)]
    fn take_future(&mut self, slot: u32) -> Option<TaskFuture> {
        let task = self.tasks.get_mut(slot)?;
        if task.is_aborted {
            return None;
        }
        let future = task.future.take()?;
        task.polls += 1;
        self.polls += 1;
        self.kernel.node = task.node;
        self.kernel.task = Some(task.id);
        self.kernel.waits.clear();
        if self.polled.is_some() {
            self.note_polled(slot);
        }
        self.note_role();
        self.kernel.record([u64::from(b'P'), 0, 0, 0], || Traced::TaskPolled);
        Some(future)
    }

    /// Tells the probes whether the code that runs next belongs to a server.
    #[expect(clippy::inline_always, reason = "runs at every poll")]
    #[inline(always)]
    fn note_role(&self) {
        if self.counts_blocks {
            samestep_coverage::run::set_server(self.kernel.progress.is_server(self.kernel.node));
        }
    }

    #[cold]
    fn note_polled(&mut self, slot: u32) {
        let task = self.tasks.id(slot);
        self.polled.get_or_insert_default().extend(task);
    }

    /// Whether handles of `boot_id` still work: the node is up and has not rebooted since.
    pub(crate) fn is_there(&self, boot_id: BootId) -> bool {
        boot_id.node.is_none_or(|node| self.nodes.is_booted(node, boot_id.boot))
    }

    /// Advances to the time of the next event if it is due by `limit`, and handles all events due then. Returns
    /// whether there was one.
    #[expect(clippy::inline_always, reason = "runs at every poll")]
    #[inline(always)]
    fn handle_next_instant(&mut self, limit: SimTime, ready: &mut Ready) -> bool {
        if self.is_spinning {
            return false;
        }
        let fence = self.kernel.events.fence();
        let (mut limit, mut has_come) = (limit, false);
        while let Some((time, entry)) = self.kernel.events.next_due(limit, fence) {
            if time > self.kernel.now {
                self.kernel.now = time;
                self.polls_before_instant = self.polls;
            }
            (limit, has_come) = (time, true);
            // TCP segments and timers are the most frequent events.
            match entry {
                Some(Due::Net(NetDue::Arrive(flow))) => {
                    let flow = *flow;
                    mem::forget(entry.take());
                    self.kernel.node = None;
                    self.kernel.task = None;
                    self.network.arrive(&mut self.kernel, flow);
                }
                Some(Due::Timer(_)) => {
                    if let Some(Due::Timer(timer)) = entry.take() {
                        self.timer_fired(timer);
                    }
                }
                _ => {
                    if let Some(due) = entry.take() {
                        self.handle(due, ready);
                    }
                }
            }
            if let Some(news) = self.kernel.events.take_promoted() {
                prefetch_tasks(news, &self.tasks, ready);
            }
        }
        if has_come {
            self.kernel.node = None;
            self.kernel.task = None;
        }
        has_come
    }

    #[inline]
    fn timer_fired(&mut self, timer: TimerDue) {
        self.kernel.node = timer.node;
        self.kernel.task = timer.task;
        self.kernel.record([u64::from(b'T'), 0, 0, 0], || Traced::TimerFired);
        self.kernel.wake(Some(timer.waker));
    }

    /// Passes an event to its model.
    #[inline(never)]
    fn handle(&mut self, due: Due, ready: &mut Ready) {
        match due {
            Due::Timer(timer) => self.timer_fired(timer),
            Due::Turn(task) => {
                if ready.generation(task.slot()) == task.generation()
                    && let Some(found) = self.tasks.get_mut(task.slot())
                {
                    found.turn = SlowTurn::Comes;
                    ready.wake(task.slot(), task.generation());
                }
            }
            Due::Net(due) => {
                self.kernel.node = None;
                self.kernel.task = None;
                self.network.handle_due(&mut self.kernel, due);
            }
            Due::Disk(due) => self.disks.handle_due(&mut self.kernel, &self.clocks, due),
            Due::Put(event) => {
                self.handle_put(&event, ready);
                self.last_event = Some(*event);
            }
        }
    }
}

impl WorldState {
    /// Handles an event that the test added.
    #[cold]
    fn handle_put(&mut self, event: &Event, ready: &mut Ready) {
        let digest = xxhash_rust::xxh3::xxh3_64(format!("{event:?}").as_bytes());
        let note = || Traced::Note { name: "event".to_owned(), value: format!("{event:?}") };
        self.kernel.record([u64::from(b'e'), digest, 0, 0], note);
        let wanted = match event {
            Event::Timer { task_id } => Some(TaskId(*task_id)),
            Event::Shutdown => None,
            Event::Network { connection_id, operation } => {
                return self.network.operate(&mut self.kernel, *connection_id, operation);
            }
            Event::Connection { id, state } => {
                return self.network.change_state(&mut self.kernel, *id, *state);
            }
        };
        for slot in self.tasks.all() {
            if wanted.is_none() || self.tasks.id(slot) == wanted {
                let generation = ready.generation(slot);
                ready.wake(slot, generation);
            }
        }
    }
}

/// Reads part of each task that the next timers will wake. The processor then fetches these tasks from memory in
/// parallel, instead of one by one when each is polled.
#[cold]
fn prefetch_tasks<'a>(next: impl Iterator<Item = &'a Due>, tasks: &Tasks, ready: &Ready) {
    for due in next {
        if let Due::Timer(timer) = due
            && let Some(task) = TaskRef::of(&timer.waker)
        {
            black_box((ready.peek(task.slot()), tasks.peek(task.slot())));
        }
    }
}

/// The status of a world after an instant.
#[expect(clippy::struct_excessive_bools, reason = "the fields are independent of each other")]
pub(crate) struct StepStatus {
    pub(crate) now: SimTime,
    pub(crate) events: u64,
    pub(crate) has_failed: bool,
    pub(crate) has_foreign_wakes: bool,
    pub(crate) is_spinning: bool,
    pub(crate) is_refuted: bool,
    pub(crate) has_pending: bool,
}

/// How far a world may advance in one call.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Span {
    /// The latest instant to advance to.
    pub(crate) limit: SimTime,
    /// The event count at which the world stops, at the end of the instant that reaches it.
    pub(crate) events: u64,
}

/// The next action in a world.
enum Next {
    /// Poll this task.
    Poll(TaskRef, TaskFuture),
    /// Pick among several ready tasks, or do other work first.
    Pick,
    /// Pass messages that arrived to the test's rule.
    Judge,
    /// Stop: the span is over.
    Over,
}

/// The outcome of picking a task.
enum Turn {
    /// Poll this task.
    Poll(TaskRef, TaskFuture),
    /// Cancel this task, which was aborted.
    Cancel(u32),
    /// Call the wakers in `Kernel::to_wake` and drop those in `Kernel::to_drop`. Both can run user code, so they wait
    /// until nothing is borrowed.
    Flush,
    Over,
}
