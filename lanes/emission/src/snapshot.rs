//! A snapshot of the leader's outbox is installed on a follower, which then leads.

use samestep_emission::{
    Index, LineVersion, Numbering, Outbox, OverflowPolicy, Relay, RelayOptions, Term, Tick, TranscriptWriter,
};
use samestep_lanes_scenario::Scenario;
use samestep_replay_traits::{Event, LaneContext, LaneError, Transcript};

use super::client::{Client, deliver_due};
use super::expect;
use super::log::Log;
use super::sevendb::record_line;

/// A snapshot at each position of the log, an installation, and a failover.
pub(crate) const SNAPSHOT_INSTALL: Scenario = Scenario {
    name: "emission/snapshot-install",
    about: "a snapshot from every entry, installed on a follower that then leads: the client gets each event exactly once",
    run: snapshot_install,
};

fn snapshot_install(_: &LaneContext, transcript: &mut Transcript) -> Result<(), LaneError> {
    for at in 0..=12_u64 {
        let mut log = Log::in_memory();
        log.start_epoch(1)?;
        let id = log.subscribe("c", 8, OverflowPolicy::Suspend)?;
        let mut client = Client::new(id, "c")?;
        let mut leader = log.relay()?;
        client.connect(&mut leader, &log.outbox, Tick::new(0))?;
        let mut snapshot = None;
        let mut lines = TranscriptWriter::new(LineVersion::V2, Numbering::Own);
        for number in 0..12 {
            if number == at {
                snapshot = Some(log.outbox.snapshot());
            }
            log.emit(id, format!("event {number}").as_bytes())?;
            deliver_due(&mut leader, &mut log.outbox, Tick::new(number), |delivery| {
                client.receive(delivery);
                record_line(&mut lines, delivery, transcript);
            })?;
            if number % 3 == 2
                && let Some(through) = client.receiver.poll_ack()
            {
                log.acknowledge(id, through.get())?;
            }
        }
        let snapshot = snapshot.unwrap_or_else(|| log.outbox.snapshot());
        let mut follower = Outbox::restore(&snapshot)?;
        let from = follower.applied();
        let applied = log.replay_into(&mut follower)?;
        expect("equal", &(follower.snapshot() == log.outbox.snapshot()), &true)?;
        transcript.event(&Event::new("installed").field("at", from).field("applied", applied));
        // The leader dies, and the follower leads.
        drop(leader);
        let start = samestep_emission::Change::StartEpoch {
            term: Term::new(2),
            node: samestep_emission::NodeId::new(2),
        };
        let next = Index::new(follower.applied().get() + 1);
        follower.apply(next, &start)??;
        let mut leader = Relay::new(Term::new(2), RelayOptions::default())?;
        client.connect(&mut leader, &follower, Tick::new(20))?;
        let emit = samestep_emission::Change::Emit {
            target: samestep_emission::Target::Subscription(id),
            origin: None,
            payload: b"after the failover",
        };
        follower.apply(Index::new(next.get() + 1), &emit)??;
        deliver_due(&mut leader, &mut follower, Tick::new(20), |delivery| {
            client.receive(delivery);
            record_line(&mut lines, delivery, transcript);
        })?;
        let seqs: Vec<u64> = client.processed.iter().map(|(seq, _)| *seq).collect();
        expect("processed", &seqs, &(1..=13).collect())?;
    }
    Ok(())
}
