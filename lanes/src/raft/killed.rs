//! The leader is killed at every position of the log.

use samestep_emission::{LineVersion, Numbering, TranscriptWriter, Verdict};
use samestep_lanes_emission::{expect, expect_golden, record_line};
use samestep_lanes_scenario::{Random, Scenario, record_faults};
use samestep_replay_traits::{Event, LaneContext, LaneError, Transcript};

use super::SETUP;
use super::bus::BusFaults;
use super::cluster::{Cluster, Setup};
use super::drive::{Drive, Plan};

/// SevenDB's three nodes and ten events.
pub(crate) const V1_MULTI_REPLICA_3: Scenario = Scenario {
    name: "emission/v1-multi-replica-3",
    about: "SevenDB's three replicas: 10 events, numbered by position, through three Raft nodes",
    run: multi_replica_3,
};

/// Three and five nodes. The leader is killed before it applies each entry in turn.
pub(crate) const LEADER_KILLED_FULL: Random = Random(Scenario {
    name: "emission/raft-leader-killed-full",
    about: "the leader of 3 and of 5 nodes is killed at every position of the log: no event is lost or doubled, and all agree",
    run: |context, transcript| leader_killed(context, transcript, &CLUSTERS, 1),
});

/// The same with three nodes, before each 13th entry.
pub(crate) const LEADER_KILLED: Random = Random(Scenario {
    name: "emission/raft-leader-killed",
    about: "the leader of 3 nodes is killed at each 13th position of the log: no event is lost or doubled, and all agree",
    run: |context, transcript| leader_killed(context, transcript, &CLUSTERS[..1], 13),
});

/// The numbers of nodes and of events.
const CLUSTERS: [(u64, u64); 2] = [(3, 6), (5, 3)];

fn multi_replica_3(context: &LaneContext, transcript: &mut Transcript) -> Result<(), LaneError> {
    let seed = context.seed().fork("multi-replica");
    let faults = BusFaults { delay_ticks_max: 1, lost_one_in: 0 };
    let cluster = Cluster::new(Setup { nodes: 3, faults, snapshot_entries: 500, checks_quorum: true }, seed)?;
    let mut drive = Drive::new(cluster, seed, 10, Plan::Nothing)?;
    drive.lost_one_in = 0;
    let mut lines = TranscriptWriter::new(LineVersion::V1, Numbering::FirstPlaces(10));
    drive.run(|delivery, _| record_line(&mut lines, delivery, transcript))?;
    let golden: Vec<String> = (1..=10).map(|at| format!("424242|{at}|DATA|delta=val-{}", at - 1)).collect();
    let golden: Vec<&str> = golden.iter().map(String::as_str).collect();
    expect_golden(&lines, transcript, &golden, 0xe253_45c4_1184_0f6f)
}

fn leader_killed(
    context: &LaneContext,
    transcript: &mut Transcript,
    clusters: &[(u64, u64)],
    step: u64,
) -> Result<(), LaneError> {
    let mut kills = 0_u64;
    for &(nodes, events) in clusters {
        let mut index = step.div_ceil(2);
        loop {
            let seed = context.seed().fork(&format!("{nodes} nodes, killed at {index}"));
            let mut cluster = Cluster::new(Setup { nodes, ..SETUP }, seed)?;
            cluster.kill_leader_at = Some((index, 120));
            let mut drive = Drive::new(cluster, seed, events, Plan::Nothing)?;
            let mut lines = TranscriptWriter::new(LineVersion::V2, Numbering::Own);
            drive.run(|delivery, verdict| {
                if verdict == Verdict::Process {
                    lines.delivery(delivery);
                }
            })?;
            let is_hit = drive.cluster.kill_leader_at.is_none();
            let event = Event::new("killed").field("nodes", nodes).field("at", index).field("hit", is_hit);
            let event = event.field("ticks", drive.cluster.tick).field("deliveries", drive.client.deliveries);
            let event = event.field("duplicates", drive.client.duplicates);
            transcript.event(&event.field("lines", format_args!("{:016x}", lines.digest())));
            let outboxes = drive.cluster.ids().into_iter().filter_map(|id| drive.cluster.outbox(id));
            let end = outboxes.map(|outbox| outbox.applied().get()).max().unwrap_or(0);
            if !is_hit && index > end {
                expect("the log has an entry for each event", &(end > events), &true)?;
                break;
            }
            // The leader can change just before the position. Then no leader applies that entry.
            kills += u64::from(is_hit);
            index += step;
        }
    }
    record_faults(transcript, [("leader-killed", kills)]);
    Ok(())
}
