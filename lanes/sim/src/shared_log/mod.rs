//! `LocalWal` against a model: tasks share one log and abandon calls, while the disk fails and the power is cut.

mod model;
mod process;
#[cfg(test)]
mod tests;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use samestep_lanes_scenario::Scenario;
use samestep_provider_traits::JoinHandle;
use samestep_replay_traits::{Event, LaneContext, LaneError, Transcript};
use samestep_sim::{
    CrashConfiguration, DiskFaultRates, Down, NodeId, SimWorld, StorageConfiguration, WorldConfig,
};

use super::{Numbers, add_node};
use model::Model;
use process::Process;

pub(crate) const SHARED_WAL: Scenario = Scenario {
    name: "sim/shared-wal",
    about: "tasks share a log and abandon calls, with failed syncs, full disks and power cuts, 2 seeds: the log matches its model",
    run: shared_wal,
};

fn shared_wal(context: &LaneContext, transcript: &mut Transcript) -> Result<(), LaneError> {
    for number in 0..2 {
        let seed = context.seed().fork(&number.to_string()).get();
        let (counts, hash) = run(seed).map_err(LaneError::failed)?;
        let event = Event::new("run").field("seed", seed).field("hash", format_args!("{hash:016x}"));
        transcript.event(&counts.into_iter().fold(event, |event, (name, count)| event.field(name, count)));
    }
    Ok(())
}

/// Runs one seed. Returns how often each kind of event happened, and the hash of the world's trace.
fn run(seed: u64) -> Result<(BTreeMap<&'static str, u64>, u64), String> {
    let mut numbers = Numbers(seed);
    let world = SimWorld::with_config(WorldConfig::new(seed));
    let node = add_node(&world, "node");
    let process = Rc::new(Process {
        model: RefCell::new(Model::new()),
        counts: RefCell::default(),
        has_bad_disk: Cell::new(false),
    });
    for start in 1..=STARTS {
        // The last start has a good disk, so it checks the content.
        process.has_bad_disk.set(start < STARTS && numbers.below(2) == 0);
        world.configure_storage(node, &storage(process.has_bad_disk.get()));
        let cut =
            (start < STARTS && numbers.below(2) == 0).then(|| Duration::from_micros(numbers.below(80_000)));
        run_once(&world, node, &process, cut).map_err(|problem| format!("seed {seed}: {problem}"))?;
    }
    Ok((process.counts.take(), world.trace_hash()))
}

/// Runs the process until it ends, or until the power is cut after the time `cut`.
fn run_once(
    world: &SimWorld,
    node: NodeId,
    process: &Rc<Process>,
    cut: Option<Duration>,
) -> Result<(), String> {
    let task = world.spawn(Some(node), "process", Rc::clone(process).run(world.providers(node)));
    let began = world.now();
    let is_cut = world.run_until_true(|world| cut.is_some_and(|cut| world.now() >= began + cut));
    if world.has_failed() {
        return Err(format!("{:?}", world.panics()));
    }
    if is_cut {
        world.kill(node, Down::Crash);
        world.boot(node);
        *process.counts.borrow_mut().entry("power-cut").or_default() += 1;
    } else if !task.is_finished() {
        return Err(format!("a caller is stranded: {}", world.task_dump()));
    }
    Ok(())
}

fn storage(is_bad: bool) -> StorageConfiguration {
    let rates = DiskFaultRates {
        sync_failures_per_second: 6.0,
        full_disks_per_second: 40.0,
        ..DiskFaultRates::default()
    };
    StorageConfiguration {
        sync_latency: Duration::from_micros(200)..Duration::from_millis(2),
        // A crash that keeps the cache would keep the pages of a failed sync, which are not on the disk.
        crash: CrashConfiguration { clean_probability: 0.0, ..CrashConfiguration::default() },
        rates: if is_bad { rates } else { DiskFaultRates::default() },
        full_duration: Duration::from_millis(1)..Duration::from_millis(8),
        ..StorageConfiguration::default()
    }
}

/// Number of times that the process starts per seed.
const STARTS: u32 = 6;
