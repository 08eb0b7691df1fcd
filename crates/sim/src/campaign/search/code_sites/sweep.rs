//! The *sweep*: in each of its few runs, one worker is late whenever it starts or wakes.
//!
//! A worker is a thread, a process or a goroutine that starts or wakes while another thread sleeps. The commonest flaky
//! test expects it to be done after that sleep. The run without faults shows the threads, so their sweep needs no survey.
//! In the last runs, a main thread oversleeps, which fails a test that measures its own sleeps.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use samestep_provider_traits::simulator::{
    CALL_SITE_THREADS, FIRST_CALL_SITE, FIRST_FUTEX_SITE, FIRST_OVERSLEEP_SITE, FIRST_RESUME_SITE,
    FIRST_WAKE_SITE,
};

use crate::random::choice::{Tape, code_key};
use crate::random::setup_sites::{DELAY_PARTS, PLAIN_ORDER, SHORT_CALLS, VARIANT, key};
use crate::world::nodes::delays::is_wake;
use crate::world::nodes::wakes::{Period, Wakes};

/// One run of a sweep.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::campaign::search) struct LateWorker {
    pub(in crate::campaign::search) point: Option<u64>,
    pub(in crate::campaign::search) tape: Tape,
}

/// The sites of one worker, with their periods.
type Sites<'a> = Vec<(u32, &'a [Period])>;

/// The runs for a command with these branch `points`, whose delays may add up to `limit` µs.
pub(in crate::campaign::search) fn plan(wakes: &Wakes, points: &[u64], limit: u64) -> Vec<LateWorker> {
    let mut by_worker: BTreeMap<u32, Sites<'_>> = BTreeMap::new();
    let mut sends = Sites::new();
    for (site, periods) in &wakes.sites {
        let sites = if is_send(*site) { &mut sends } else { by_worker.entry(worker_of(*site)).or_default() };
        sites.push((*site, periods));
    }
    let mut workers: Vec<Sites<'_>> = by_worker.into_values().collect();
    // A runtime creates its threads before the test creates its own.
    workers.sort_by_key(|sites| Reverse(sites.iter().map(|(_, periods)| periods[0].serial).min()));
    let last = points.last().copied();
    let late = workers.iter().flat_map(|sites| runs_of(sites, last, u64::MAX, limit));
    // In the start-up, a server that the command starts is older than the threads of that server.
    let early = workers.iter().rev().filter_map(|sites| runs_of(sites, None, last?, limit).last());
    let early: Vec<LateWorker> = early.take(EARLY_RUNS_MAX).collect();
    let sleepers = workers.iter().flatten().filter(|(site, _)| *site >= FIRST_OVERSLEEP_SITE);
    let sleepers = sleepers.filter_map(|(site, periods)| oversleep(*site, periods, last, limit));
    let sleepers: Vec<LateWorker> = sleepers.take(SLEEPERS_MAX).collect();
    // Sends are rare, so all threads share one run on each side of the branch point. That reaches a child process whose
    // runtime has many newer threads.
    let early_senders = last.and_then(|end| run_of_notifications(&sends, None, end, limit));
    let senders: Vec<LateWorker> =
        run_of_notifications(&sends, last, u64::MAX, limit).into_iter().chain(early_senders).collect();
    let late = late.chain(workers.iter().filter_map(|sites| run_of_old_worker(sites, last, limit)));
    let late = late.take(RUNS_MAX - senders.len() - early.len() - sleepers.len());
    late.chain(senders).chain(early).chain(sleepers).collect()
}

/// Whether a second thread or process starts or wakes after the mark at `position`.
pub(in crate::campaign::search) fn has_threads(wakes: &Wakes, position: u64) -> bool {
    let later = wakes.sites.iter().filter(|(_, periods)| periods.iter().any(|it| it.position >= position));
    let workers: BTreeSet<u32> = later.clone().map(|(site, _)| worker_of(*site)).collect();
    workers.len() > 1 || later.clone().any(|(site, _)| is_start(*site))
}

/// The runs from `point` for the events of a worker before the mark at `end`. In the first, only its wakes are long delays,
/// because a late start uses up much of the limit, and changes the later waits.
fn runs_of(sites: &Sites<'_>, point: Option<u64>, end: u64, limit: u64) -> impl Iterator<Item = LateWorker> {
    let run = |is_wanted| run_of(&chosen(sites, is_wanted), point, end, limit);
    let runs = if run(is_start).is_some() {
        let first =
            run(|site| !is_start(site) && site < FIRST_OVERSLEEP_SITE).map(LateWorker::with_short_calls);
        [first, run(|site| site < FIRST_OVERSLEEP_SITE)]
    } else {
        [run(|site| site < FIRST_CALL_SITE || is_wake(site)), None]
    };
    runs.into_iter().flatten()
}

/// The run for the `futex` calls of an older worker, such as one of a pool. [`runs_of`] covers those of a new worker.
fn run_of_old_worker(sites: &Sites<'_>, point: Option<u64>, limit: u64) -> Option<LateWorker> {
    let is_old = run_of(&chosen(sites, is_start), point, u64::MAX, limit).is_none();
    run_of_notifications(&chosen(sites, is_futex), point, u64::MAX, limit).filter(|_| is_old)
}

/// The run in which a thread is late after the calls at these sites, if a sleep overlaps them.
fn run_of_notifications(sites: &Sites<'_>, point: Option<u64>, end: u64, limit: u64) -> Option<LateWorker> {
    let run = |sites: &Sites<'_>| run_of(sites, point, end, limit);
    let overlapped = sites.iter().copied().filter(|site| run(&vec![*site]).is_some()).collect();
    run(&overlapped).map(LateWorker::with_short_calls)
}

fn chosen<'a>(sites: &Sites<'a>, is_wanted: fn(u32) -> bool) -> Sites<'a> {
    sites.iter().copied().filter(|it| is_wanted(it.0)).collect()
}

/// The run in which the delays at these sites outlast each sleep that overlaps them.
fn run_of(sites: &Sites<'_>, point: Option<u64>, end: u64, limit: u64) -> Option<LateWorker> {
    let is_within = |period: &&Period| (point.unwrap_or(0)..end).contains(&period.position);
    let periods = sites.iter().flat_map(|(_, periods)| periods.iter().filter(is_within));
    let sleep = periods.filter_map(|it| it.sleeps.range(..limit).next_back()).max()?;
    // A drawn delay can be a quarter shorter than its part.
    let length = (sleep / 2 * 3).max(LENGTH_MIN).min(limit);
    let parts = limit / length;
    let hits = |periods: &[Period]| periods.iter().filter(is_within).map(|it| it.hits).sum::<u64>();
    // Only the wakes during another thread's sleep are hits, so a site can afford more than its part.
    let entries = sites.iter().map(|(site, periods)| (*site, hits(periods).div_ceil(2 * parts)));
    Some(LateWorker::new(point, entries.filter(|(_, one_in)| *one_in > 0), length, parts))
}

/// The run from `point` in which each sleep at `site` gets an equal part of the limit.
fn oversleep(site: u32, periods: &[Period], point: Option<u64>, limit: u64) -> Option<LateWorker> {
    let sleeps: u64 = periods.iter().filter(|it| it.position >= point.unwrap_or(0)).map(|it| it.hits).sum();
    let parts = (sleeps + 1).max(OVERSLEEP_PARTS_MIN);
    (sleeps > 0 && limit / parts >= LENGTH_MIN)
        .then(|| LateWorker::new(point, [(site, 1)], limit / parts, parts))
}

impl LateWorker {
    /// Each site comes with the number of its hits per delay.
    fn new(point: Option<u64>, sites: impl IntoIterator<Item = (u32, u64)>, length: u64, parts: u64) -> Self {
        let mut tape: Tape = sites.into_iter().map(|(site, one_in)| (code_key(site), one_in)).collect();
        tape.extend([(key(VARIANT), length * parts), (key(PLAIN_ORDER), 1)]);
        // A single delay is exact, so it outlasts a sleep that is only a little below the limit.
        tape.extend((parts > 1).then_some((key(DELAY_PARTS), parts)));
        Self { point, tape }
    }

    /// A test can wait until its worker notifies it, and only then sleep. By that time, the worker may have finished its
    /// work. So the worker stalls briefly after each notification, and stalls again if another thread begins to sleep meanwhile.
    fn with_short_calls(mut self) -> Self {
        let sites = self.tape.range(code_key(FIRST_CALL_SITE)..code_key(FIRST_WAKE_SITE));
        for site in sites.map(|(key, _)| key.place).collect::<Vec<_>>() {
            let resume = FIRST_RESUME_SITE + site % CALL_SITE_THREADS;
            self.tape.extend([(code_key(site), 1), (code_key(resume), 1), (key(SHORT_CALLS), 1)]);
        }
        self
    }
}

const fn is_start(site: u32) -> bool {
    site.wrapping_sub(FIRST_CALL_SITE) < CALL_SITE_THREADS
}

const fn is_futex(site: u32) -> bool {
    site.wrapping_sub(FIRST_FUTEX_SITE) < CALL_SITE_THREADS
}

/// Whether this site follows a call that sends data or a signal. Apart from those calls, the run without faults reports only `futex`.
const fn is_send(site: u32) -> bool {
    FIRST_CALL_SITE <= site && site < FIRST_WAKE_SITE && !is_start(site) && !is_futex(site)
}

/// The first site of the thread that has `site`. Each site of a goroutine counts as a worker of its own.
const fn worker_of(site: u32) -> u32 {
    if site < FIRST_CALL_SITE { site } else { FIRST_CALL_SITE + site % CALL_SITE_THREADS }
}

const RUNS_MAX: usize = 8;
/// The runs for workers of the start-up have no snapshot.
const EARLY_RUNS_MAX: usize = 2;
const SLEEPERS_MAX: usize = 2;
/// A longer delay could let a tight timeout hide a race.
const OVERSLEEP_PARTS_MIN: u64 = 4;
/// In microseconds. Go divides one sleep into several waits.
const LENGTH_MIN: u64 = 4_000;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{FIRST_CALL_SITE, Wakes, code_key, has_threads, plan};

    #[test]
    fn the_sweep_has_the_newest_workers_of_the_test_and_the_oldest_of_the_start_up() {
        let mut wakes = Wakes::default();
        for thread in 1..=20 {
            wakes.add(FIRST_CALL_SITE + thread, if thread <= 5 { 0 } else { 1_000 });
            // No sleep overlaps thread 19, and no delay outlasts that of thread 18.
            let millis = [(19, None), (18, Some(2_000))]
                .into_iter()
                .find(|it| it.0 == thread)
                .map_or(Some(20), |it| it.1);
            millis.inspect(|it| wakes.add_sleep(FIRST_CALL_SITE + thread, Duration::from_millis(*it)));
        }
        let runs = plan(&wakes, &[1_000], 1_000_000);
        let thread =
            |run: &super::LateWorker| run.tape.range(code_key(0)..).next().unwrap().0.place - FIRST_CALL_SITE;
        assert_eq!(runs.iter().map(thread).collect::<Vec<_>>(), [20, 17, 16, 15, 14, 13, 1, 2]);
        assert_eq!(runs.iter().filter(|it| it.point.is_none()).count(), 2);
        assert!(plan(&wakes, &[1_000], 0).is_empty());
        assert!(has_threads(&wakes, 1_000) && !has_threads(&wakes, 2_000));
    }
}
