//! The *sweep*: in each of its few runs, one worker is late whenever it starts or wakes.
//!
//! A worker is a thread, a process or a goroutine that starts or wakes while another thread sleeps. The commonest flaky
//! test expects it to be done after that sleep. The run without faults shows the threads, so their sweep needs no survey.
//! In the last runs, a main thread oversleeps, which fails a test that measures its own sleeps.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use samestep_provider_traits::simulator::{CodeSite, ThreadPoint};

use crate::random::choice::{Tape, code_key};
use crate::random::setup_sites::{DELAY_PARTS, PLAIN_ORDER, SHORT_CALLS, VARIANT, key};
use crate::world::nodes::wakes::{Period, Wakes};

/// One run of a sweep.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::campaign::search) struct LateWorker {
    pub(in crate::campaign::search) point: Option<u64>,
    pub(in crate::campaign::search) tape: Tape,
}

/// The sites of one worker, with their periods.
type Sites<'a> = Vec<(u32, &'a [Period])>;

/// A part of the sweep.
struct Row {
    kind: Kind,
    sites: Group,
    start: Start,
    /// The maximum number of runs. The rows with `None` share the runs that the other rows leave.
    quota: Option<usize>,
}

/// The runs that one group of sites gets.
#[derive(Clone, Copy)]
enum Kind {
    /// The worker is late at its wakes, and in a second run also at its start.
    Late,
    /// Only the last of those runs.
    Latest,
    /// An older worker, such as one of a pool, is late after its `futex` calls. `Late` covers those of a new worker.
    OldWorker,
    /// A thread is late after the calls at these sites.
    Notifications,
    Oversleep,
}

#[derive(Clone, Copy)]
enum Group {
    /// Each worker by itself. A runtime creates its threads before the test creates its own.
    NewestFirst,
    /// In the start-up, a server that the command starts is older than the threads of that server.
    OldestFirst,
    /// Sends are rare, so all threads share one run. That reaches a child process whose runtime has many newer threads.
    AllSends,
}

#[derive(Clone, Copy)]
enum Start {
    /// At the last branch point, if there is one.
    BranchPoint,
    /// At the beginning, for the events before the last branch point. These runs have no snapshot.
    StartUp,
}

/// In the order of their runs. The rows without a quota come first.
const ROWS: [Row; 6] = [
    Row { kind: Kind::Late, sites: Group::NewestFirst, start: Start::BranchPoint, quota: None },
    Row { kind: Kind::OldWorker, sites: Group::NewestFirst, start: Start::BranchPoint, quota: None },
    Row { kind: Kind::Notifications, sites: Group::AllSends, start: Start::BranchPoint, quota: Some(1) },
    Row { kind: Kind::Notifications, sites: Group::AllSends, start: Start::StartUp, quota: Some(1) },
    Row { kind: Kind::Latest, sites: Group::OldestFirst, start: Start::StartUp, quota: Some(2) },
    Row { kind: Kind::Oversleep, sites: Group::NewestFirst, start: Start::BranchPoint, quota: Some(2) },
];

/// The runs for a command with these branch `points`, whose delays may add up to `limit` µs.
pub(in crate::campaign::search) fn plan(wakes: &Wakes, points: &[u64], limit: u64) -> Vec<LateWorker> {
    let mut by_worker: BTreeMap<u32, Sites<'_>> = BTreeMap::new();
    let mut sends = Sites::new();
    for (site, periods) in &wakes.sites {
        let sites = if is_send(*site) { &mut sends } else { by_worker.entry(worker_of(*site)).or_default() };
        sites.push((*site, periods));
    }
    let mut workers: Vec<Sites<'_>> = by_worker.into_values().collect();
    workers.sort_by_key(|sites| Reverse(sites.iter().map(|(_, periods)| periods[0].serial).min()));
    let runs_of_row = |row: &Row| {
        let (point, end) = match (row.start, points.last().copied()) {
            (Start::BranchPoint, last) => (last, u64::MAX),
            (Start::StartUp, Some(last)) => (None, last),
            (Start::StartUp, None) => return Vec::new(),
        };
        let groups: Vec<&Sites<'_>> = match row.sites {
            Group::NewestFirst => workers.iter().collect(),
            Group::OldestFirst => workers.iter().rev().collect(),
            Group::AllSends => vec![&sends],
        };
        let runs = groups.into_iter().flat_map(|sites| row.kind.runs(sites, point, end, limit));
        runs.take(row.quota.unwrap_or(RUNS_MAX)).collect()
    };
    let reserved: Vec<LateWorker> =
        ROWS.iter().filter(|row| row.quota.is_some()).flat_map(runs_of_row).collect();
    let shared = ROWS.iter().filter(|row| row.quota.is_none()).flat_map(runs_of_row);
    shared.take(RUNS_MAX - reserved.len()).chain(reserved).collect()
}

impl Kind {
    /// The runs from `point` for the events at these sites before the mark at `end`.
    fn runs(self, sites: &Sites<'_>, point: Option<u64>, end: u64, limit: u64) -> Vec<LateWorker> {
        let at = |wanted| chosen(sites, |point| point == Some(wanted));
        let run = match self {
            Self::Late => return runs_of(sites, point, end, limit).collect(),
            Self::Latest => runs_of(sites, point, end, limit).last(),
            Self::OldWorker if run_of(&at(ThreadPoint::Start), point, end, limit).is_some() => None,
            Self::OldWorker => run_of_notifications(&at(ThreadPoint::AFTER_FUTEX), point, end, limit),
            Self::Notifications => run_of_notifications(sites, point, end, limit),
            Self::Oversleep => at(ThreadPoint::Oversleep)
                .pop()
                .and_then(|(site, periods)| oversleep(site, periods, point, limit)),
        };
        run.into_iter().collect()
    }
}

/// Whether a second thread or process starts or wakes after the mark at `position`.
pub(in crate::campaign::search) fn has_threads(wakes: &Wakes, position: u64) -> bool {
    let later = wakes.sites.iter().filter(|(_, periods)| periods.iter().any(|it| it.position >= position));
    let workers: BTreeSet<u32> = later.clone().map(|(site, _)| worker_of(*site)).collect();
    workers.len() > 1
        || later.clone().any(|(site, _)| CodeSite::decode(*site).point() == Some(ThreadPoint::Start))
}

/// The runs from `point` for the events of a worker before the mark at `end`. In the first, only its wakes are long delays,
/// because a late start uses up much of the limit, and changes the later waits.
fn runs_of(sites: &Sites<'_>, point: Option<u64>, end: u64, limit: u64) -> impl Iterator<Item = LateWorker> {
    use ThreadPoint::{Oversleep, Start, Wake};
    let run =
        |is_wanted: fn(Option<ThreadPoint>) -> bool| run_of(&chosen(sites, is_wanted), point, end, limit);
    let runs = if run(|it| it == Some(Start)).is_some() {
        let first = run(|it| !matches!(it, Some(Start | Oversleep))).map(LateWorker::with_short_calls);
        [first, run(|it| it != Some(Oversleep))]
    } else {
        [run(|it| matches!(it, None | Some(Wake))), None]
    };
    runs.into_iter().flatten()
}

/// The run in which a thread is late after the calls at these sites, if a sleep overlaps them.
fn run_of_notifications(sites: &Sites<'_>, point: Option<u64>, end: u64, limit: u64) -> Option<LateWorker> {
    let run = |sites: &Sites<'_>| run_of(sites, point, end, limit);
    let overlapped = sites.iter().copied().filter(|site| run(&vec![*site]).is_some()).collect();
    run(&overlapped).map(LateWorker::with_short_calls)
}

/// The site of a goroutine has no point.
fn chosen<'a>(sites: &Sites<'a>, is_wanted: impl Fn(Option<ThreadPoint>) -> bool) -> Sites<'a> {
    sites.iter().copied().filter(|it| is_wanted(CodeSite::decode(it.0).point())).collect()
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
        for site in self.tape.range(code_key(0)..).map(|(key, _)| key.place).collect::<Vec<_>>() {
            if let CodeSite::Thread(ThreadPoint::AfterCall(_), thread) = CodeSite::decode(site) {
                let resume = CodeSite::Thread(ThreadPoint::Resume, thread).encode();
                self.tape.extend([(code_key(site), 1), (code_key(resume), 1), (key(SHORT_CALLS), 1)]);
            }
        }
        self
    }
}

/// Whether this site follows a call that sends data or a signal. Apart from those calls, the run without faults reports only `futex`.
fn is_send(site: u32) -> bool {
    let point = CodeSite::decode(site).point();
    matches!(point, Some(ThreadPoint::AfterCall(_))) && point != Some(ThreadPoint::AFTER_FUTEX)
}

/// The first site of the thread that has `site`. Each site of a goroutine counts as a worker of its own.
fn worker_of(site: u32) -> u32 {
    CodeSite::decode(site)
        .thread()
        .map_or(site, |thread| CodeSite::Thread(ThreadPoint::Start, thread).encode())
}

const RUNS_MAX: usize = 8;
/// A longer delay could let a tight timeout hide a race.
const OVERSLEEP_PARTS_MIN: u64 = 4;
/// In microseconds. Go divides one sleep into several waits.
const LENGTH_MIN: u64 = 4_000;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{CodeSite, ThreadPoint, Wakes, code_key, has_threads, plan};

    #[test]
    fn the_sweep_has_the_newest_workers_of_the_test_and_the_oldest_of_the_start_up() {
        let mut wakes = Wakes::default();
        for thread in 1..=20 {
            let start = CodeSite::Thread(ThreadPoint::Start, thread).encode();
            wakes.add(start, if thread <= 5 { 0 } else { 1_000 });
            // No sleep overlaps thread 19, and no delay outlasts that of thread 18.
            let millis = [(19, None), (18, Some(2_000))]
                .into_iter()
                .find(|it| it.0 == thread)
                .map_or(Some(20), |it| it.1);
            millis.inspect(|it| wakes.add_sleep(start, Duration::from_millis(*it)));
        }
        let runs = plan(&wakes, &[1_000], 1_000_000);
        let thread = |run: &super::LateWorker| {
            CodeSite::decode(run.tape.range(code_key(0)..).next().unwrap().0.place).thread().unwrap()
        };
        assert_eq!(runs.iter().map(thread).collect::<Vec<_>>(), [20, 17, 16, 15, 14, 13, 1, 2]);
        assert_eq!(runs.iter().filter(|it| it.point.is_none()).count(), 2);
        assert!(plan(&wakes, &[1_000], 0).is_empty());
        assert!(has_threads(&wakes, 1_000) && !has_threads(&wakes, 2_000));
    }
}
