//! Whole replicas on a simulated network and disk.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use samestep_lanes_scenario::{Random, Scenario, record_faults};
use samestep_provider_traits::TimeProvider;
use samestep_replay_traits::{Event, LaneError, Seed, Transcript};
use samestep_replica::sans_io::Invariants;
use samestep_sim::{Chaos, Check, FaultFamily, SimContext, Test, get_current_sim_seed};

use super::shop::{self, Shop, Site};

/// Three or five nodes that crash, pause, are partitioned and have failing disks, and a client that loses its
/// connections.
pub(crate) const SIMULATED: Random = Random(Scenario {
    name: "emission/raft-simulated",
    about: "three or five nodes and a client in 10 simulated worlds with crashes, partitions, pauses, lost connections and failing disks: the nodes agree, and the client gets every event once",
    run: |context, transcript| simulated(context.seed(), transcript, 10, 20),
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
    let runs = Arc::new(Mutex::new(Vec::new()));
    // A failing lane is repeated as a whole, so there is nothing to shrink or save.
    // A sample has one run, which its faults can starve.
    let check = Check::new().seeds(seeds).master_seed(seed.get()).jobs(1).check_every(0).allow_inconclusive();
    let check = check.shrink_runs_max(0).without_regressions().ignore_environment();
    let report = check.report(|test| define(test, fault_secs, Arc::clone(&runs)));
    if !report.is_ok() {
        return Err(LaneError::failed(report.text().to_owned()));
    }
    runs.lock().unwrap_or_else(PoisonError::into_inner).iter().for_each(|run| transcript.event(run));
    for hash in report.hashes() {
        transcript.event(&Event::new("world").field("hash", format_args!("{hash:016x}")));
    }
    record_faults(transcript, FaultFamily::ALL.map(|family| (family, report.acted(family))));
    Ok(())
}

/// No confirmed order is lost, and none is processed twice. All logs agree, and so do all outboxes after the same entry.
/// When the faults are healed, every node gets every entry.
fn define(test: &mut Test, fault_secs: u64, runs: Arc<Mutex<Vec<Event>>>) {
    let (invariants, nodes) = (Invariants::default(), if test.pick(2) == 0 { 3 } else { 5 });
    let shared = invariants.clone();
    let server = move |node: SimContext| {
        shop::serve(node.providers(), node.number(), sites(&node), Duration::from_millis(300), shared.clone())
    };
    let _nodes = test.node("node", nodes, server).restarts(Duration::from_millis(500));
    test.client("shop", move |node| {
        let (invariants, runs) = (invariants.clone(), Arc::clone(&runs));
        async move {
            let mut shop = Shop::open(node.providers(), sites(&node)).await?;
            while shop.published == 0 || node.time().now() < Duration::from_secs(fault_secs) {
                shop.publish().await?;
                // Events wait for the watch while faults act.
                if shop.published.is_multiple_of(4) {
                    shop.process().await?;
                }
                node.sleep(Duration::from_millis(100)).await;
            }
            shop.process().await?;
            let entries = invariants.applied();
            let deadline = node.time().now() + Duration::from_secs(50);
            while let Some(behind) = (1..=nodes as u64).find(|id| invariants.applied_by(*id) < entries) {
                if node.time().now() > deadline {
                    return Err(format!("node {behind} still lacks entries, long after the faults").into());
                }
                node.sleep(Duration::from_millis(100)).await;
            }
            let run = Event::new("run").field("seed", get_current_sim_seed()).field("nodes", nodes);
            let run = run.field("events", shop.published).field("entries", entries);
            let run = run.field("leaders", invariants.leaders()).field("installed", invariants.installed());
            runs.lock().unwrap_or_else(PoisonError::into_inner).push(run);
            Ok(())
        }
    });
    test.chaos(UNUSED.into_iter().fold(Chaos::swarm().with_bad_disks().for_secs(fault_secs), Chaos::without));
}

fn sites(node: &SimContext) -> Vec<Site> {
    node.servers()
        .map(|server| Site { peers: SocketAddr::new(server.ip, 7), clients: SocketAddr::new(server.ip, 8) })
        .collect()
}

/// Fault families without effect here, as there are no datagrams or name lookups, and the wall clock only seeds random
/// numbers. Also latent errors, which lose durable sectors: reopening the log cannot repair those. The lanes of the log
/// test them.
const UNUSED: [FaultFamily; 7] = [
    FaultFamily::LatentError,
    FaultFamily::DatagramLoss,
    FaultFamily::DatagramDuplicate,
    FaultFamily::DatagramReorder,
    FaultFamily::LookupFailure,
    FaultFamily::ClockDrift,
    FaultFamily::ClockStep,
];
