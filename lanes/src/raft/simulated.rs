//! The nodes on a simulated network and disk, with the server and the client of `lanes/replicated-outbox`.

use std::sync::PoisonError;

use samestep_lanes_scenario::{Random, Scenario, record_faults};
use samestep_replay_traits::{Event, LaneError, Seed, Transcript};
use samestep_replicated_outbox::service::simulation::{FAULT_SECS, Mistake, Runs, define};
use samestep_sim::{Check, FaultFamily};

/// Three or five nodes that crash, pause, are partitioned and have failing disks, and a client that loses its
/// connections.
pub(crate) const SIMULATED: Random = Random(Scenario {
    name: "emission/raft-simulated",
    about: "three or five nodes and a client in 10 simulated worlds with crashes, partitions, pauses, lost connections and failing disks: the nodes agree, and the client gets every event once",
    run: |context, transcript| simulated(context.seed(), transcript, 10, FAULT_SECS),
});

/// One world like those of [`SIMULATED`], with faults for a shorter time.
pub(crate) const SIMULATED_SAMPLED: Scenario = Scenario {
    name: "emission/raft-simulated-sampled",
    about: "three or five nodes and a client in one world like those of emission/raft-simulated, with faults for 1 s",
    run: |context, transcript| simulated(context.seed().fork("sample"), transcript, 1, 1),
};

fn simulated(
    seed: Seed,
    transcript: &mut Transcript,
    seeds: usize,
    fault_secs: u64,
) -> Result<(), LaneError> {
    let runs = Runs::default();
    // A failing lane is repeated as a whole, so there is nothing to shrink or save.
    // A sample has one run, which its faults can starve.
    let check = Check::new().seeds(seeds).master_seed(seed.get()).jobs(1).check_every(0).allow_inconclusive();
    let check = check.shrink_runs_max(0).without_regressions().ignore_environment();
    let report = check.report(|test| define(test, Mistake::None, fault_secs, &runs));
    if !report.is_ok() {
        return Err(LaneError::failed(report.text().to_owned()));
    }
    let runs = runs.lock().unwrap_or_else(PoisonError::into_inner);
    for (seed, run) in runs.iter() {
        let event =
            Event::new("run").field("seed", seed).field("nodes", run.nodes).field("events", run.events);
        let event = event.field("duplicates", run.duplicates).field("fenced", run.fenced);
        let event = event.field("connections", run.connections).field("boots", run.boots);
        let event = event.field("entries", run.entries).field("installed", run.installed);
        transcript.event(&event.field("lines", format_args!("{:016x}", run.lines)));
    }
    for hash in report.hashes() {
        transcript.event(&Event::new("world").field("hash", format_args!("{hash:016x}")));
    }
    record_faults(transcript, FaultFamily::ALL.map(|family| (family, report.acted(family))));
    Ok(())
}
