//! A leader that does not know that it was replaced, and a follower that leads from a snapshot.

use samestep_emission::{LineVersion, Numbering, TranscriptWriter, Verdict};
use samestep_lanes_emission::expect;
use samestep_lanes_scenario::Scenario;
use samestep_replay_traits::{Event, LaneContext, LaneError, Transcript};

use super::SETUP;
use super::cluster::{Cluster, Setup};
use super::drive::{Drive, Fault, Plan};

/// Two nodes that both believe to lead, and both send.
pub(crate) const PARTITIONED_LEADER_FULL: Scenario = Scenario {
    name: "emission/raft-partitioned-leader-full",
    about: "emission/raft-partitioned-leader with 6 seeds instead of 1",
    run: |context, transcript| partitioned_leader(context, transcript, 6),
};

/// The first of those runs.
pub(crate) const PARTITIONED_LEADER: Scenario = Scenario {
    name: "emission/raft-partitioned-leader",
    about: "a leader that is cut off sends on beside its successor: the client accepts only one, and gets each event once",
    run: |context, transcript| partitioned_leader(context, transcript, 1),
};

/// A node that is down until the log no longer has the entries that it lacks.
pub(crate) const SNAPSHOT_FAILOVER_FULL: Scenario = Scenario {
    name: "emission/raft-snapshot-failover-full",
    about: "emission/raft-snapshot-failover with 6 seeds instead of 1",
    run: |context, transcript| snapshot_failover(context, transcript, 6),
};

/// The first of those runs.
pub(crate) const SNAPSHOT_FAILOVER: Scenario = Scenario {
    name: "emission/raft-snapshot-failover",
    about: "a follower that was down for longer than the log reaches back installs a snapshot, and then leads",
    run: |context, transcript| snapshot_failover(context, transcript, 1),
};

fn partitioned_leader(
    context: &LaneContext,
    transcript: &mut Transcript,
    runs: usize,
) -> Result<(), LaneError> {
    let mut fenced = 0;
    for number in 0..runs {
        let seed = context.seed().fork("partition").fork(&number.to_string());
        // The old leader never steps down by itself.
        let mut drive = Drive::new(
            Cluster::new(Setup { checks_quorum: false, ..SETUP }, seed)?,
            seed,
            12,
            Plan::Nothing,
        )?;
        let mut lines = TranscriptWriter::new(LineVersion::V2, Numbering::Own);
        let mut record = |delivery: &samestep_emission::Delivery<'_>, verdict| {
            if verdict == Verdict::Process {
                lines.delivery(delivery);
            }
        };
        // Some events are sent and not yet acknowledged.
        while drive.client.processed.len() < 3 + number {
            drive.step(&mut record)?;
        }
        let old = drive.cluster.leader().ok_or_else(|| LaneError::failed("no node leads"))?;
        let epoch_before = drive.cluster.outbox(old).map(|outbox| outbox.leader_epoch().epoch);
        drive.inject(old, Fault::Partition);
        let mut both = 0;
        for _ in 0..100 {
            drive.step(&mut record)?;
            let serving = drive
                .cluster
                .ids()
                .into_iter()
                .filter(|&id| drive.cluster.node(id).is_some_and(|node| node.serves()));
            both += u64::from(serving.count() == 2);
        }
        expect("two thought that they lead", &(both > 0), &true)?;
        let epoch = drive.cluster.outbox(old).map(|outbox| outbox.leader_epoch().epoch);
        expect("the old leader's epoch", &epoch, &epoch_before)?;
        drive.run(&mut record)?;
        fenced += drive.client.fenced;
        let event =
            Event::new("partition").field("old", old).field("both", both).field("ticks", drive.cluster.tick);
        let event =
            event.field("deliveries", drive.client.deliveries).field("duplicates", drive.client.duplicates);
        let event = event.field("fenced", drive.client.fenced);
        transcript.event(&event.field("lines", format_args!("{:016x}", lines.digest())));
    }
    expect("a deposed leader was not listened to", &(fenced > 0), &true)
}

fn snapshot_failover(
    context: &LaneContext,
    transcript: &mut Transcript,
    runs: usize,
) -> Result<(), LaneError> {
    for number in 0..runs {
        let seed = context.seed().fork("install").fork(&number.to_string());
        let mut drive = Drive::new(Cluster::new(SETUP, seed)?, seed, 40, Plan::Nothing)?;
        let mut ignore = |_: &samestep_emission::Delivery<'_>, _| {};
        while drive.client.processed.len() < 3 {
            drive.step(&mut ignore)?;
        }
        let away = 1;
        let before = drive.cluster.node(away).map_or(0, |node| node.snapshot_index());
        drive.cluster.kill(away, 300);
        while drive.cluster.node(away).is_none() {
            drive.step(&mut ignore)?;
        }
        let kept = drive
            .cluster
            .ids()
            .into_iter()
            .filter(|id| *id != away)
            .filter_map(|id| drive.cluster.node(id).map(|node| node.metrics().first_index - 1));
        let gone = kept.min().unwrap_or(0);
        // No log has the entries that the node lacks.
        let lacks = drive.cluster.node(away).map_or(0, |node| node.metrics().last_index);
        expect("the log is gone", &(lacks < gone), &true)?;
        while drive.cluster.outbox(away).is_none_or(|outbox| outbox.applied().get() < gone) {
            drive.step(&mut ignore)?;
        }
        let installed = drive.cluster.node(away).map_or(0, |node| node.snapshot_index());
        expect("it took a snapshot", &(installed >= gone), &true)?;
        // The other leader hands over to it, and then fails.
        let mut old = away;
        while drive.cluster.leader() != Some(away) && drive.cluster.tick < TICKS_MAX {
            old = drive.cluster.leader().unwrap_or(old);
            if let Some(node) = drive.cluster.node(old).filter(|node| node.is_leader()) {
                node.transfer_leader(away);
            }
            drive.step(&mut ignore)?;
        }
        expect("it leads", &drive.cluster.leader(), &Some(away))?;
        if old != away {
            drive.cluster.kill(old, 200);
        }
        drive.run(&mut ignore)?;
        let event = Event::new("install").field("before", before).field("installed", installed);
        let event = event.field("old", old).field("ticks", drive.cluster.tick);
        transcript.event(&event.field("duplicates", drive.client.duplicates));
    }
    Ok(())
}

const TICKS_MAX: u64 = 5000;
