//! Controllers that adjust the shares of queues to the pending work.

use std::cell::{Cell, RefCell};
use std::fmt;
use std::ops::RangeInclusive;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::rc::Rc;
use std::time::Duration;

use crate::base::contain;
use crate::shard::run_queues::RunQueues;
use crate::shard::tasks::Shares;

/// Adjusts the shares of a task queue periodically. Pass it to [`control_shares`](crate::UringTasks::control_shares).
pub trait SharesController {
    /// Returns the time until the next call of [`Self::shares`]. The event loop calls this after each call of `shares`.
    /// Less than 100 us counts as 100 us.
    fn period(&self) -> Duration;

    /// Returns the new shares of the queue. `now` is the time since the shard's start, and never decreases.
    fn shares(&mut self, now: Duration) -> Shares;
}

/// The progress of work with a deadline, for a [`DeadlineController`]. The tasks that do the work report it with
/// [`Self::advance`]. Clones share the progress.
#[derive(Clone, Debug)]
pub struct DeadlineWork(Rc<Progress>);

#[derive(Debug)]
struct Progress {
    done: Cell<u64>,
    total: Cell<u64>,
}

impl DeadlineWork {
    /// Creates work of `total` units, of which none is done. The unit is the caller's choice.
    pub fn new(total: u64) -> Self {
        Self(Rc::new(Progress { done: Cell::new(0), total: Cell::new(total) }))
    }

    /// Reports that `by` more units of the work are done.
    pub fn advance(&self, by: u64) {
        self.0.done.set(self.0.done.get().saturating_add(by));
    }

    /// Changes the total number of units.
    pub fn set_total(&self, total: u64) {
        self.0.total.set(total);
    }

    /// Whether all units are done.
    pub fn is_done(&self) -> bool {
        self.0.done.get() >= self.0.total.get()
    }

    /// The fraction that is done, in units of 1 / [`ONE`].
    fn part(&self) -> i64 {
        if self.is_done() { ONE } else { part(u128::from(self.0.done.get()), u128::from(self.0.total.get())) }
    }
}

/// Sets the shares of a queue so that its work finishes just before a deadline. While the work is ahead of
/// schedule, the queue gets few shares. The further the work falls behind schedule, the more shares the queue
/// gets.
///
/// This is a PI controller. Its input `late` is the fraction of the time that has passed, minus the fraction of the
/// work that is done, from -1 to 1. `debt` is the integral of `late` over time, as a fraction of the time until the
/// deadline. It is clamped to 0..=1/16, so that old delays do not dominate. The shares are
/// `least + (most - least) * clamp(4 * late + 16 * debt, 0, 1)`, where `least` and `most` are the bounds.
///
/// So a queue whose work is late by a quarter, or slightly late for a long time, has the most shares until it catches
/// up. After the deadline, all unfinished work counts as late. All arithmetic is in integers, so the same calls always
/// return the same shares.
#[derive(Debug)]
pub struct DeadlineController {
    work: DeadlineWork,
    within: Duration,
    bounds: RangeInclusive<u32>,
    period: Duration,
    start: Option<Duration>,
    /// The fraction of the time that had passed at the last call.
    part_before: i64,
    debt: i64,
}

impl DeadlineController {
    /// Creates a controller for `work`. The deadline is `within` after the controller's first call. The shares stay
    /// within `bounds`, where a lower bound of 0 counts as 1. The controller is called every `within / 100`, but at
    /// most once per millisecond.
    pub fn new(work: &DeadlineWork, within: Duration, bounds: RangeInclusive<u32>) -> Self {
        let (work, period) = (work.clone(), (within / 100).max(Duration::from_millis(1)));
        Self { work, within, bounds, period, start: None, part_before: 0, debt: 0 }
    }
}

impl SharesController for DeadlineController {
    fn period(&self) -> Duration {
        self.period
    }

    fn shares(&mut self, now: Duration) -> Shares {
        let start = *self.start.get_or_insert(now);
        let time = part(now.saturating_sub(start).as_nanos(), self.within.as_nanos().max(1));
        let late = time - self.work.part();
        self.debt = (self.debt + late * (time - self.part_before) / ONE).clamp(0, ONE / GAIN_OF_DEBT);
        self.part_before = time;
        let wanted = if self.work.is_done() { 0 } else { GAIN_OF_LATE * late + GAIN_OF_DEBT * self.debt };
        between(&self.bounds, wanted)
    }
}

/// Sets the shares of a queue in proportion to its backlog, which is the amount of pending work.
pub struct BacklogController {
    backlog: Box<dyn Fn() -> u64>,
    full: u64,
    bounds: RangeInclusive<u32>,
    period: Duration,
}

impl BacklogController {
    /// Creates a controller that calls `backlog` every 10 ms. `backlog` returns the amount of pending work, in any
    /// unit. If this is 0, the queue gets the lowest shares in `bounds`. If it is `full` or more, the queue gets the
    /// highest. A lower bound of 0 counts as 1.
    pub fn new(full: u64, bounds: RangeInclusive<u32>, backlog: impl Fn() -> u64 + 'static) -> Self {
        Self { backlog: Box::new(backlog), full: full.max(1), bounds, period: Duration::from_millis(10) }
    }
}

impl SharesController for BacklogController {
    fn period(&self) -> Duration {
        self.period
    }

    fn shares(&mut self, _: Duration) -> Shares {
        between(&self.bounds, part(u128::from((self.backlog)()), u128::from(self.full)))
    }
}

impl fmt::Debug for BacklogController {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BacklogController")
            .field("full", &self.full)
            .field("bounds", &self.bounds)
            .finish_non_exhaustive()
    }
}

/// The controllers of a shard's queues.
#[derive(Default)]
pub(crate) struct Controllers {
    all: RefCell<Vec<Controlled>>,
    /// When the first controller is due.
    due: Cell<Option<Duration>>,
}

struct Controlled {
    queue: u32,
    due: Duration,
    /// Whether the controller was added before the current call of `adjust`.
    is_known: bool,
    /// `None` while it is being called.
    controller: Option<Box<dyn SharesController>>,
}

impl Controllers {
    /// Sets the controller of a queue, and removes an earlier one.
    pub(crate) fn add(&self, queue: u32, controller: Box<dyn SharesController>) {
        self.remove(queue);
        self.all.borrow_mut().push(Controlled {
            queue,
            due: Duration::ZERO,
            is_known: false,
            controller: Some(controller),
        });
        self.due.set(Some(Duration::ZERO));
    }

    /// Removes the controller of a queue, if any.
    pub(crate) fn remove(&self, queue: u32) {
        let gone: Vec<Controlled> = self.all.borrow_mut().extract_if(.., |one| one.queue == queue).collect();
        drop(gone);
    }

    /// Whether any queue has a controller.
    pub(crate) fn is_any(&self) -> bool {
        self.due.get().is_some()
    }

    /// Calls the controllers that are due, and sets the shares.
    pub(crate) fn adjust(&self, queues: &RunQueues, now: Duration) {
        if self.due.get().is_none_or(|due| now < due) {
            return;
        }
        self.all.borrow_mut().iter_mut().for_each(|one| one.is_known = true);
        // The controller is called without a borrow, because it may add and remove controllers.
        while let Some((queue, mut controller)) = self.lend_due(now) {
            let called = catch_unwind(AssertUnwindSafe(|| (controller.shares(now), controller.period())));
            let mut all = self.all.borrow_mut();
            // The entry is gone if the controller has replaced or removed itself.
            let lent = all.iter().position(|one| one.controller.is_none());
            match (called, lent) {
                (Ok((shares, period)), Some(lent)) => {
                    queues.set_shares(queue, shares.get());
                    all[lent].due = now.saturating_add(period.max(PERIOD_MIN));
                    all[lent].controller = Some(controller);
                }
                (called, _) => {
                    all.retain(|one| one.controller.is_some());
                    drop(all);
                    contain::discard(controller);
                    if let Err(payload) = called {
                        resume_unwind(payload);
                    }
                }
            }
        }
        self.due.set(self.all.borrow().iter().map(|one| one.due).min());
    }

    /// Takes a controller that is due out of its entry.
    fn lend_due(&self, now: Duration) -> Option<(u32, Box<dyn SharesController>)> {
        let mut all = self.all.borrow_mut();
        let one = all.iter_mut().find(|one| one.is_known && now >= one.due)?;
        Some((one.queue, one.controller.take()?))
    }

    /// Drops all controllers. They may own handles of their shard.
    pub(crate) fn clear(&self) {
        self.all.take().into_iter().for_each(contain::discard);
    }
}

impl fmt::Debug for Controllers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Controllers").field("due", &self.due).finish_non_exhaustive()
    }
}

/// `some / all` in units of 1 / [`ONE`], at most [`ONE`].
fn part(some: u128, all: u128) -> i64 {
    let some = some.min(all);
    // Shifts both so far that the product fits.
    let excess = u128::BITS - all.leading_zeros().min(u128::BITS);
    let shift = excess.saturating_sub(100);
    let part = ((some >> shift) * u128::from(ONE.unsigned_abs())) / (all >> shift).max(1);
    i64::try_from(part).unwrap_or(ONE).min(ONE)
}

fn between(bounds: &RangeInclusive<u32>, wanted: i64) -> Shares {
    let (least, most) = (i64::from(*bounds.start()), i64::from(*bounds.end()));
    let shares = least + (most - least).max(0) * wanted.clamp(0, ONE) / ONE;
    Shares::new(u32::try_from(shares).expect("the shares must be within `bounds`"))
}

/// The fraction 1 in fixed-point arithmetic.
const ONE: i64 = 1 << 16;
const GAIN_OF_LATE: i64 = 4;
const GAIN_OF_DEBT: i64 = 16;
/// The shortest period of a controller.
const PERIOD_MIN: Duration = Duration::from_micros(100);

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::rc::Rc;
    use std::sync::Arc;
    use std::time::Duration;

    use super::{BacklogController, Controllers, DeadlineController, DeadlineWork, SharesController};
    use crate::shard::run_queues::{DEFAULT_QUEUE, RunQueues};
    use crate::shard::tasks::Shares;
    use crate::sys::{Remote, TaskHome};

    const WITHIN: Duration = Duration::from_secs(10);

    /// The shares at each tenth of the time. `done` returns the units, of 1000, that are done by then.
    fn shares(done: impl Fn(u32) -> u64) -> Vec<u32> {
        let work = DeadlineWork::new(1000);
        let mut controller = DeadlineController::new(&work, WITHIN, 10..=1010);
        let mut before = 0;
        let mut at = |tenth: u32| {
            let now = done(tenth);
            work.advance(now - before);
            before = now;
            controller.shares(Duration::from_secs(77) + WITHIN * tenth / 10).get()
        };
        (0..=12).map(&mut at).collect()
    }

    #[test]
    fn work_ahead_of_schedule_gets_minimum_shares() {
        assert_eq!(shares(|tenth| u64::from(tenth) * 100), [10; 13], "just in time");
        assert_eq!(shares(|tenth| u64::from(tenth) * 200), [10; 13]);
    }

    /// Calculated by hand: one tenth late at the first call is 4 * 0.1 + 16 * 0.1 * 0.1 = 0.56 of the range; then the
    /// most.
    #[test]
    fn stalled_work_soon_gets_maximum_shares() {
        let shares = shares(|_| 0);
        assert_eq!(shares[0], 10);
        assert!(shares[1].abs_diff(10 + 560) <= 1, "{shares:?}");
        assert_eq!(shares[2..], [1010; 11]);
    }

    /// A constant lag raises the shares further and further, until it is paid off.
    #[test]
    fn constant_lag_keeps_raising_shares() {
        let late = shares(|tenth| u64::from(tenth.min(10) * 100).saturating_sub(50));
        assert!(late[1..10].windows(2).all(|two| two[0] < two[1]), "{late:?}");
        let recovered = shares(|tenth| if tenth < 5 { 0 } else { 1000 });
        assert_eq!((recovered[4], recovered[5]), (1010, 10), "it is done");
    }

    /// Models a machine that divides its time between the queue and another one with 200 shares. Work that needs half
    /// of the machine is done in time, and not much earlier. Work that needs all of it gets nearly all.
    #[test]
    fn work_is_done_just_in_time() {
        let finish = |total: u64| {
            let work = DeadlineWork::new(total);
            let mut controller = DeadlineController::new(&work, WITHIN, 1..=10_000);
            let (mut parts, mut step) = (0_u64, 0_u32);
            while !work.is_done() {
                let shares = u64::from(controller.shares(Duration::from_millis(100) * step).get());
                // The machine does 100 units per second, and the queue gets its share of them.
                parts += 10_000 * shares / (shares + 200);
                work.advance(parts / 1000);
                parts %= 1000;
                step += 1;
                assert!(step < 1000, "it is never done");
            }
            step
        };
        let [half, all] = [500, 1000].map(finish);
        assert!((90..=101).contains(&half), "in {half} of 100 steps");
        assert!((100..=115).contains(&all), "in {all} of 100 steps");
    }

    #[test]
    fn extreme_inputs_are_handled() {
        for (total, within) in [(0, Duration::ZERO), (u64::MAX, Duration::MAX), (1, Duration::from_nanos(1))]
        {
            let work = DeadlineWork::new(total);
            let mut controller = DeadlineController::new(&work, within, 0..=u32::MAX);
            for now in [Duration::ZERO, Duration::from_nanos(1), Duration::MAX] {
                assert!(controller.shares(now) >= Shares::new(1));
                work.advance(u64::MAX / 3);
            }
        }
    }

    #[test]
    fn shares_are_proportional_to_the_backlog() {
        let backlog = Rc::new(Cell::new(0));
        let mut controller = BacklogController::new(100, 10..=110, {
            let backlog = Rc::clone(&backlog);
            move || backlog.get()
        });
        let mut at = |waits| {
            backlog.set(waits);
            controller.shares(Duration::ZERO).get()
        };
        assert_eq!([at(0), at(100), at(1000), at(u64::MAX)], [10, 110, 110, 110]);
        assert!(at(50).abs_diff(60) <= 1);
    }

    /// A controller is called when it is due, and not before. A queue has one at a time.
    #[test]
    fn controllers_are_called_when_due() {
        struct Counting(Rc<Cell<u32>>);
        impl SharesController for Counting {
            fn period(&self) -> Duration {
                Duration::from_millis(10)
            }
            fn shares(&mut self, _: Duration) -> Shares {
                self.0.set(self.0.get() + 1);
                Shares::new(self.0.get())
            }
        }
        let queues = RunQueues::new(&TaskHome::new(&Arc::new(Remote::new().unwrap())), Rc::default());
        let (controllers, controlled) = (Controllers::default(), Rc::new(Cell::new(0)));
        assert!(!controllers.is_any());
        controllers.add(DEFAULT_QUEUE, Box::new(Counting(Rc::default())));
        controllers.add(DEFAULT_QUEUE, Box::new(Counting(Rc::clone(&controlled))));
        let at = |ms| {
            controllers.adjust(&queues, Duration::from_millis(ms));
            controlled.get()
        };
        assert_eq!([at(5), at(6), at(14), at(15), at(24), at(100)], [1, 1, 1, 2, 2, 3]);
        assert_eq!(queues.stats()[0].shares, 3);
        controllers.remove(DEFAULT_QUEUE);
        controllers.adjust(&queues, Duration::from_secs(9));
        assert_eq!(controlled.get(), 3);
    }
}
