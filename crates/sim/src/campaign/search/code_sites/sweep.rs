//! The *sweep*: in each of its few runs, one worker is late whenever it starts or wakes.
//!
//! A worker is a thread, a process or a goroutine that starts or wakes while another thread sleeps. The commonest flaky
//! test expects it to be done after that sleep. The run without faults shows the threads, so their sweep needs no survey.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use samestep_provider_traits::simulator::{CALL_SITE_THREADS, FIRST_CALL_SITE, FIRST_EARLY_CALL_SITE};

use crate::random::choice::{Tape, code_key};
use crate::random::setup_sites::{DELAY_PARTS, PLAIN_ORDER, VARIANT, key};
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
    for (site, periods) in &wakes.sites {
        by_worker.entry(worker_of(*site)).or_default().push((*site, periods));
    }
    let mut workers: Vec<Sites<'_>> = by_worker.into_values().collect();
    // A runtime creates its threads before the test creates its own.
    workers.sort_by_key(|sites| Reverse(sites.iter().map(|(_, periods)| periods[0].serial).min()));
    let last = points.last().copied();
    let late = workers.iter().filter_map(|sites| run_of(sites, last, u64::MAX, limit));
    // In the start-up, a server that the command starts is older than the threads of that server.
    let early = workers.iter().rev().filter_map(|sites| run_of(sites, None, last?, limit));
    let mut early: Vec<LateWorker> = early.take(RUNS_MAX).collect();
    let mut runs: Vec<LateWorker> = late.take(RUNS_MAX - early.len().min(EARLY_RUNS_MIN)).collect();
    early.truncate((RUNS_MAX - runs.len()).min(EARLY_RUNS_MAX));
    runs.extend(early);
    runs
}

/// Whether a second thread or process starts or wakes after the mark at `position`.
pub(in crate::campaign::search) fn has_threads(wakes: &Wakes, position: u64) -> bool {
    let later = wakes.sites.iter().filter(|(_, periods)| periods.iter().any(|it| it.position >= position));
    let workers: BTreeSet<u32> = later.clone().map(|(site, _)| worker_of(*site)).collect();
    // The first site of a thread is its start.
    workers.len() > 1 || later.clone().any(|(site, _)| *site == worker_of(*site))
}

/// The run from `point` in which a worker outlasts each sleep that overlaps it before the mark at `end`.
fn run_of(sites: &Sites<'_>, point: Option<u64>, end: u64, limit: u64) -> Option<LateWorker> {
    let is_within = |period: &&Period| (point.unwrap_or(0)..end).contains(&period.position);
    let periods = sites.iter().flat_map(|(_, periods)| periods.iter().filter(is_within));
    let sleep = periods.filter_map(|it| it.sleeps.range(..limit).next_back()).max()?;
    // A drawn delay can be a quarter shorter than its part.
    let length = (sleep / 2 * 3).max(LENGTH_MIN).min(limit);
    let parts = limit / length;
    let hits = |periods: &[Period]| periods.iter().filter(is_within).map(|it| it.hits).sum::<u64>();
    // The rare sites of a busy worker get all their delays, and its frequent ones share the rest.
    let share = (parts / sites.iter().filter(|(_, periods)| hits(periods) > 0).count() as u64).max(1);
    let entries = sites.iter().map(|(site, periods)| (code_key(*site), hits(periods).div_ceil(share)));
    let mut tape: Tape = entries.filter(|(_, one_in)| *one_in > 0).collect();
    // The thread of a pool has begun its wait before the point.
    tape.extend(point.map(|_| (code_key(FIRST_EARLY_CALL_SITE + sites[0].0 % CALL_SITE_THREADS), 1)));
    tape.extend([(key(VARIANT), length * parts), (key(DELAY_PARTS), parts), (key(PLAIN_ORDER), 1)]);
    Some(LateWorker { point, tape })
}

/// The first site of the thread that has `site`. Each site of a goroutine counts as a worker of its own.
const fn worker_of(site: u32) -> u32 {
    if site < FIRST_CALL_SITE { site } else { FIRST_CALL_SITE + site % CALL_SITE_THREADS }
}

const RUNS_MAX: usize = 8;
/// The runs for workers of the start-up have no snapshot. Later workers leave them at least the lower number.
const EARLY_RUNS_MIN: usize = 2;
const EARLY_RUNS_MAX: usize = 3;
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
