//! Runs the schedule with several workers in parallel.
#![expect(clippy::disallowed_types, clippy::disallowed_methods, reason = "a driver: it times real processes")]

pub(crate) mod descendants;
pub(crate) mod directory;
pub(crate) mod environment;
mod experiments;
pub(crate) mod interrupt;
mod locales;
pub(crate) mod machine;
pub(crate) mod process;
pub(crate) mod reaper;
pub(crate) mod simulator;
pub(crate) mod sources;
pub(crate) mod worker;

use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use samestep_replay_traits::{Lane, Seed};

use crate::plan::capabilities::Capabilities;
use crate::plan::schedule::{LaneState, Schedule, Step};
use crate::plan::variation::Variation;
use crate::run::process::Spawner;
use crate::run::simulator::Simulator;
use crate::run::sources::{Code, Search};
use crate::verdict::simulation::Simulation;
use crate::verdict::{Outcome, Tally};

/// The runs to make.
pub(crate) struct Plan<'a> {
    /// The lanes, each with its seed.
    pub(crate) lanes: Vec<(&'a dyn Lane, Seed)>,
    /// The variations of each lane.
    pub(crate) variations: Vec<u32>,
    /// Number of workers in parallel.
    pub(crate) job_count: usize,
    /// The source code of the lanes. A command has none.
    pub(crate) code: Option<&'a dyn Code>,
    /// Whether lanes get simulated runs although their native runs agree.
    pub(crate) simulates_passes: bool,
    /// The things that this machine can vary.
    pub(crate) capabilities: Capabilities,
}

/// Receives progress and results.
pub(crate) trait Observer: Send {
    /// `ended_count` of `total_count` runs have ended.
    fn handle_progress(&mut self, ended_count: usize, total_count: usize);
    /// The runs of a lane differ, and further runs now look for the cause.
    fn handle_mismatch(&mut self, lane: usize);
    /// The lanes are built again, to find the lines that cause a mismatch.
    fn handle_debug_build(&mut self);
    /// Whether the runs of a lane agree on another transcript than the locked one. The date could be the cause.
    fn differs_from_lock(&self, lane: usize, tally: &Tally) -> bool;
    /// The simulated runs of a lane begin.
    fn handle_simulation(&mut self, lane: usize);
    /// A lane has finished. `lane` is its index in the plan.
    fn handle_lane(&mut self, lane: usize, tally: Tally);
}

/// Makes all runs of `plan` and reports them to `observer`. If runs become impossible, as on a full disk, it still
/// reports each lane that has failed by then.
pub(crate) fn drive(plan: &Plan<'_>, spawner: &Spawner, observer: &mut dyn Observer) -> io::Result<()> {
    let tallies = plan.lanes.iter().map(|(lane, _)| Some(Tally::new(lane.expectation()))).collect();
    let schedule = Schedule::new(plan.lanes.len(), plan.variations.clone());
    let shared = Mutex::new(Shared { schedule, tallies, observer, error: None });
    let started = Instant::now();
    thread::scope(|scope| {
        for _ in 0..plan.job_count {
            scope.spawn(|| work(plan, spawner, &shared, started));
        }
    });
    let shared = &mut *lock(&shared);
    let Some(error) = shared.error.take() else { return Ok(()) };
    for (lane, tally) in shared.tallies.iter_mut().enumerate() {
        if let Some(tally) = tally.take_if(|tally| tally.has_failed()) {
            shared.observer.handle_lane(lane, tally);
        }
    }
    Err(error)
}

/// State shared by the threads.
struct Shared<'a> {
    schedule: Schedule,
    /// `None` after the lane has finished.
    tallies: Vec<Option<Tally>>,
    observer: &'a mut dyn Observer,
    /// The first error of the check itself. It stops all threads.
    error: Option<io::Error>,
}

fn work(plan: &Plan<'_>, spawner: &Spawner, shared: &Mutex<Shared<'_>>, started: Instant) {
    loop {
        let step = {
            let mut shared = lock(shared);
            if shared.error.is_some() { Step::Done } else { shared.schedule.poll_step(started.elapsed()) }
        };
        match step {
            Step::Done => return,
            Step::WaitUntil(due) => thread::sleep(due.saturating_sub(started.elapsed())),
            Step::Run { lane, variation } => {
                if let Err(error) = run(plan, spawner, shared, started, lane, variation) {
                    lock(shared).error.get_or_insert(error);
                }
            }
        }
    }
}

fn run(
    plan: &Plan<'_>,
    spawner: &Spawner,
    shared: &Mutex<Shared<'_>>,
    started: Instant,
    at: usize,
    number: u32,
) -> io::Result<()> {
    let (lane, seed) = plan.lanes[at];
    let run_started = Instant::now();
    let outcome = spawner.run(lane.name(), seed, &Variation::draw(number, &plan.capabilities))?;
    let busy = run_started.elapsed();

    let finished = lock(shared).handle_run(at, number, outcome, busy, started.elapsed());
    let Some(mut tally) = finished else { return Ok(()) };
    let mismatch = tally.mismatch();
    if let Some(iterations) = mismatch {
        lock(shared).observer.handle_mismatch(at);
        tally.handle_diagnosis(experiments::diagnose(
            spawner,
            &plan.capabilities,
            (lane.name(), seed),
            iterations,
        ));
        let announce_build = || lock(shared).observer.handle_debug_build();
        let search =
            |code| Search { code, capabilities: &plan.capabilities, lane: lane.name(), seed, iterations };
        if let Some(findings) = plan.code.and_then(|code| search(code).run(spawner, &announce_build)) {
            tally.handle_sources(findings);
        }
    }
    let is_wanted = if plan.simulates_passes {
        tally.agreed_text().is_some()
    } else {
        lock(shared).observer.differs_from_lock(at, &tally)
    };
    let iterations = match mismatch {
        Some([base, other]) => {
            Some((base, (0..SIMULATED_AFTER_MISMATCH).map(|index| other.wrapping_add(index)).collect()))
        }
        None => sample(&plan.variations).filter(|_| is_wanted),
    };
    if let Some((base, others)) = iterations {
        let simulation = if let Simulator::Missing(why) = spawner.simulator() {
            Simulation::Unavailable { why: (*why).to_owned() }
        } else {
            lock(shared).observer.handle_simulation(at);
            let native = tally.agreed_text();
            experiments::simulate(spawner, &plan.capabilities, (lane.name(), seed), base, &others, native)
        };
        tally.handle_simulation(simulation);
    }
    lock(shared).observer.handle_lane(at, tally);
    interrupt::check()
}

/// The base iteration of the simulated runs and the others, after the native runs of `variations` have agreed.
fn sample(variations: &[u32]) -> Option<(u32, Vec<u32>)> {
    let (base, others) = variations.split_first()?;
    let count = others.len().div_ceil(NATIVE_PER_SIMULATED);
    (count > 0).then(|| (*base, others[..count].to_vec()))
}

/// A simulated run takes a few times as long as a native one.
const NATIVE_PER_SIMULATED: usize = 12;
/// A race may show in few orders of threads.
const SIMULATED_AFTER_MISMATCH: u32 = 16;

impl Shared<'_> {
    /// Counts a run. Returns the tally of its lane if that has finished.
    fn handle_run(
        &mut self,
        lane: usize,
        number: u32,
        outcome: Outcome,
        busy: Duration,
        now: Duration,
    ) -> Option<Tally> {
        let tally =
            self.tallies[lane].as_mut().expect("a lane must not finish while it has a run in progress");
        tally.handle_run(number, outcome, busy);
        let is_settled = tally.is_settled() || tally.is_caught();
        let state = self.schedule.handle_end(lane, is_settled, now);
        self.observer.handle_progress(self.schedule.ended_count(), self.schedule.total_count());
        self.tallies[lane].take_if(|_| state == LaneState::Finished)
    }
}

/// A panic in a thread ends the program when the scope ends. Until then, the shared state is still valid.
fn lock<'a, 'b>(shared: &'a Mutex<Shared<'b>>) -> MutexGuard<'a, Shared<'b>> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}
