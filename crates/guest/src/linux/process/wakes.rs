//! Finds the *workers* of a test: the threads and goroutines that start or wake while another thread sleeps.
//!
//! A test that sleeps for such a worker fails if the worker is late. Only the run without faults reports threads, and only
//! a survey reports goroutines. Go moves those between its threads, so the threads of Go are no workers.

use std::collections::VecDeque;
use std::time::Duration;

use super::{Process, current, report, with};
use crate::linux::kernel::{ThreadId, Wakeup};
use crate::linux::wire::{Report, SiteMode, SiteReport};

/// The last wake at each of the most recent sites, with the latest last.
#[derive(Default)]
pub(super) struct Wakes(VecDeque<Wake>);

struct Wake {
    site: u32,
    time: Duration,
    /// `None` for a goroutine.
    thread: Option<ThreadId>,
}

/// Runs `call`, the system call with this number, whose end is `site`.
pub(super) fn around_call(number: i64, site: u32, call: impl FnOnce()) {
    let state =
        |process: &mut Process| (process.kernel.thread(current()).waits, process.kernel.clocks().monotonic);
    let before = with(|process| (process.marks.is_some() || process.is_surveyed()).then(|| state(process)));
    call();
    let Some((waits, began)) = before else { return };
    let (waits_now, now) = with(state);
    let has_waited = waits_now > waits;
    // The monitor of Go's runtime polls with this call.
    let is_monitor = number == libc::SYS_nanosleep && with(|process| process.is_of_go());
    let is_sleep = has_waited && with(|process| process.kernel.wakeup(current()) == Wakeup::TimedOut);
    if is_sleep && !is_monitor && now >= began + SLEEP_MIN {
        let overlaps = |wake: &&Wake| wake.thread != Some(current()) && wake.time + LEAD >= began;
        let sites: Vec<u32> =
            with(|process| process.wakes.0.iter().filter(overlaps).map(|it| it.site).collect());
        for site in sites {
            report(Report::Site(SiteReport::Overlaps(site, now - began)));
        }
    }
    // A stall at any futex can cost a thread of Python the interpreter's lock.
    if has_waited || number == libc::SYS_futex {
        note_thread(site, current());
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
    fn is_surveyed(&self) -> bool {
        self.kernel.node.site_mode == SiteMode::Survey && self.kernel.node.delay_sites.is_some()
    }

    /// Go preempts its goroutines with this signal, which few other programs handle.
    fn is_of_go(&self) -> bool {
        self.kernel.process.signals.action(SIGURG).has_handler()
    }
}

/// A test wakes its worker at most this long before its sleep begins.
const LEAD: Duration = Duration::from_millis(5);
/// A shorter sleep is a part of a lock.
const SLEEP_MIN: Duration = Duration::from_micros(500);
const SITES_MAX: usize = 64;
const SIGURG: u8 = 23;
