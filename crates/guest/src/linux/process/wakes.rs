//! Finds the *workers* of a test: the threads and goroutines that start or wake while another thread sleeps.
//!
//! A test that sleeps for such a worker fails if the worker is late, and one that measures its own sleep
//! fails if it oversleeps. Only the run without faults reports threads, and only
//! a survey reports goroutines. Go moves those between its threads, so the threads of Go are no workers.

use std::collections::VecDeque;
use std::time::Duration;

use super::delays::{decide, maybe_stall, site_of, sleep};
use super::{Process, current, report, with};
use crate::linux::kernel::{ThreadId, Wakeup};
use crate::linux::wire::{HitKind, Report, SiteReport};

/// The last wake at each of the most recent sites, with the latest last.
#[derive(Default)]
pub(super) struct Wakes(VecDeque<Wake>);

struct Wake {
    site: u32,
    time: Duration,
    /// `None` for a goroutine.
    thread: Option<ThreadId>,
}

/// Runs `call`, the system call with this number. If that waits, its thread can be late afterwards.
pub(super) fn around_call(number: u16, call: impl FnOnce()) {
    let me = current();
    let state = |process: &mut Process| (process.kernel.thread(me).waits, process.kernel.clocks().monotonic);
    let (waits, began) = with(state);
    call();
    let (waits_now, now) = with(state);
    if waits_now == waits {
        if NOTIFICATIONS.contains(&i64::from(number)) {
            note_thread(site_of(HitKind::AfterCall(number), me), me);
        }
        return;
    }
    let (is_of_go, is_main) = with(|process| (process.is_of_go(), process.kernel.process.id == me.number()));
    // The monitor of Go's runtime polls with this call.
    let is_monitor = is_of_go && i64::from(number) == libc::SYS_nanosleep;
    let has_slept = !is_monitor
        && now >= began + SLEEP_MIN
        && with(|process| process.kernel.wakeup(me) == Wakeup::TimedOut);
    if has_slept {
        report_overlaps(began, now);
    }
    if is_of_go || with(|process| process.kernel.thread(me).signals.is_killed) {
        return;
    }
    note_thread(site_of(HitKind::Wake(number), me), me);
    if with(|process| process.kernel.has_timed_wait()) {
        maybe_stall(HitKind::Wake(number));
    }
    if has_slept && is_main {
        note_thread(site_of(HitKind::Oversleep(number), me), me);
        maybe_stall(HitKind::Oversleep(number));
    }
}

/// Runs `stall`, which follows the system call with this number. If another thread begins to sleep meanwhile, a further stall can follow.
pub(super) fn around_stall(number: u16, stall: impl FnOnce()) {
    let deadlines = || with(|process| process.kernel.wait_deadlines());
    let mut earlier = deadlines();
    stall();
    while let Some(rest) = with(|process| process.rest_of_new_sleep(&earlier, current()))
        && let Some((site, time)) = decide(HitKind::Resume(number, rest), current())
    {
        earlier = deadlines();
        sleep(site, time);
    }
}

/// The running thread has slept from `began` until `now`.
fn report_overlaps(began: Duration, now: Duration) {
    let me = current();
    let overlaps = |wake: &&Wake| wake.thread != Some(me) && wake.time + LEAD >= began;
    let sites: Vec<u32> = with(|process| process.wakes.0.iter().filter(overlaps).map(|it| it.site).collect());
    for site in sites {
        report(Report::Site(SiteReport::Overlaps(site, now - began)));
    }
}

/// A thread starts or wakes at `site`.
pub(super) fn note_thread(site: u32, thread: ThreadId) {
    if with(|process| process.marks.is_some() && !process.is_of_go()) {
        note(site, Some(thread));
    }
}

/// In a survey, a goroutine starts or wakes at `site`.
pub(crate) fn note_goroutine(site: u32) {
    note(site, None);
}

fn note(site: u32, thread: Option<ThreadId>) {
    with(|process| {
        let (time, wakes) = (process.kernel.clocks().monotonic, &mut process.wakes.0);
        wakes.retain(|it| it.site != site);
        wakes.drain(..wakes.len().saturating_sub(SITES_MAX - 1));
        wakes.push_back(Wake { site, time, thread });
    });
    report(Report::Site(SiteReport::Wakes(site)));
}

impl Process {
    /// The time until the next deadline that is not among the `earlier` ones, if `thread` can stall for it.
    fn rest_of_new_sleep(&mut self, earlier: &[Duration], thread: ThreadId) -> Option<Duration> {
        if self.is_of_go() || self.kernel.thread(thread).signals.is_killed {
            return None;
        }
        let now = self.kernel.clocks().monotonic;
        let new = self.kernel.wait_deadlines().into_iter().filter(|it| earlier.binary_search(it).is_err());
        new.map(|end| end.saturating_sub(now)).find(|rest| *rest >= SLEEP_LEFT_MIN)
    }

    /// Go preempts its goroutines with this signal, which few other programs handle.
    fn is_of_go(&self) -> bool {
        self.kernel.process.signals.action(SIGURG).has_handler()
    }
}

/// With these calls, a worker can report that it is ready. A stall at any `futex` can also cost a thread of Python the
/// interpreter's lock. `close` is absent, because a program calls it too often while it starts.
const NOTIFICATIONS: [i64; 11] = [
    libc::SYS_futex,
    libc::SYS_write,
    libc::SYS_writev,
    libc::SYS_sendto,
    libc::SYS_sendmsg,
    libc::SYS_sendmmsg,
    libc::SYS_connect,
    libc::SYS_shutdown,
    libc::SYS_kill,
    libc::SYS_tkill,
    libc::SYS_tgkill,
];
/// A test wakes its worker at most this long before its sleep begins.
const LEAD: Duration = Duration::from_millis(5);
/// A shorter sleep is a part of a lock.
const SLEEP_MIN: Duration = Duration::from_micros(500);
/// Longer than each wait of Python for the interpreter's lock, which the stalled thread may hold.
const SLEEP_LEFT_MIN: Duration = Duration::from_millis(6);
const SITES_MAX: usize = 64;
const SIGURG: u8 = 23;
