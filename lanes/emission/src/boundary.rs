//! Compaction at many positions of a long sequence of events.

use samestep_emission::{Answer, Outbox, OverflowPolicy, Tick};
use samestep_lanes_scenario::{Random, Scenario};
use samestep_replay_traits::{Event, LaneContext, LaneError, Transcript};

use super::client::{Client, deliver_due};
use super::expect;
use super::log::Log;
use super::rng::Rng;

/// 200 events of 0 to 3,000 bytes are compacted in steps. After each step a client reconnects from a random position.
pub(crate) const COMPACTION_BOUNDARY: Random = Random(Scenario {
    name: "emission/compaction-boundary",
    about: "compacts 200 events of 0 to 3,000 bytes in steps; after each, a restored replica serves a client from any position",
    run: compaction_boundary,
});

const EVENTS: u64 = 200;

fn compaction_boundary(context: &LaneContext, transcript: &mut Transcript) -> Result<(), LaneError> {
    let mut rng = Rng::new(context.seed().fork("compaction-boundary"));
    let mut log = Log::in_memory();
    log.start_epoch(1)?;
    let id = log.subscribe("c", 8, OverflowPolicy::Suspend)?;
    let mut events = Vec::new();
    for _ in 0..EVENTS {
        let max = [0, 1, 16, 127, 128, 300, 3000][usize::try_from(rng.below(7))?];
        events.push(rng.bytes(max));
        log.emit(id, &events[events.len() - 1])?;
    }
    let mut floor = 0;
    while floor < EVENTS {
        floor = (floor + 1 + rng.below(37)).min(EVENTS);
        let snapshot = rng.bytes(500);
        log.compact(id, floor, &snapshot)?;
        // A replica that was restored from the snapshot gives the same answer and deliveries.
        let bytes = log.outbox.snapshot();
        let mut restored = Outbox::restore(&bytes)?;
        expect("restored", &(restored == log.outbox), &true)?;
        let position = if rng.one_in(2) { floor } else { rng.below(EVENTS + 1) };
        let mut client = Client::new(id, "c")?.claiming(u64::from(position > 0), position);
        let mut relay = log.relay()?;
        let (answer, _) = client.connect(&mut relay, &restored, Tick::new(0))?;
        deliver_due(&mut relay, &mut restored, Tick::new(0), |delivery| {
            client.receive(delivery);
        })?;
        let is_stale = position < floor;
        expect("STALE", &matches!(answer, Answer::Stale { .. }), &is_stale)?;
        let mut expected: Vec<(u64, Vec<u8>)> = Vec::new();
        if is_stale {
            expected.push((floor, snapshot));
        }
        let from = position.max(floor);
        let rest = events.iter().zip(1..).filter(|(_, seq)| *seq > from);
        expected.extend(rest.map(|(payload, seq)| (seq, payload.clone())));
        expect("processed", &(client.processed == expected), &true)?;
        let event = Event::new("boundary").field("floor", floor).field("from", position);
        transcript.event(&event.field("sent", expected.len()).field("snapshot_bytes", bytes.len()));
    }
    Ok(())
}
