//! Reconnects that SevenDB cannot answer, or answers wrongly.

use samestep_emission::{
    Answer, Change, LineVersion, Numbering, OverflowPolicy, Resumption, Seq, Tick, TranscriptWriter,
};
use samestep_lanes_scenario::Scenario;
use samestep_replay_traits::{Event, LaneContext, LaneError, Transcript};

use super::client::{Client, deliver_due};
use super::log::Log;
use super::sevendb::record_line;
use super::{TOKEN, expect, record_answer};

/// Subscriptions that have ended, never existed, or belong to another client.
pub(crate) const NOT_FOUND: Scenario = Scenario {
    name: "emission/reconnect-not-found",
    about: "NOT_FOUND for subscriptions that ended, never existed, moved or are another client's; a new one starts at 1",
    run: not_found,
};

/// Acknowledgements that never arrived.
pub(crate) const LOST_ACK: Scenario = Scenario {
    name: "emission/reconnect-lost-ack",
    about: "lost acknowledgements at every position: OK, no event twice, and the client acknowledges again",
    run: lost_ack,
};

/// Positions that were never emitted.
pub(crate) const UNKNOWN_FUTURE: Scenario = Scenario {
    name: "emission/reconnect-unknown-future",
    about: "positions and epochs that were never emitted are answered INVALID, and the client still gets all available events",
    run: unknown_future,
};

fn not_found(_: &LaneContext, transcript: &mut Transcript) -> Result<(), LaneError> {
    let mut log = Log::in_memory();
    log.start_epoch(1)?;
    let gone = log.subscribe("gone", 1, OverflowPolicy::Suspend)?;
    let moved = log.subscribe("old", 2, OverflowPolicy::Suspend)?;
    let other = log.subscribe("other", 3, OverflowPolicy::Suspend)?;
    for id in [gone, moved, other] {
        log.emit(id, b"x")?;
    }
    log.append(&Change::Unsubscribe { subscription: gone, token: TOKEN })?;
    log.append(&Change::Rebind {
        subscription: moved,
        from: b"old",
        token: TOKEN,
        to: b"new",
        next_token: TOKEN,
    })?;
    let mut relay = log.relay()?;
    let never = samestep_emission::SubscriptionId::new(99);
    for (id, name) in [(gone, "gone"), (moved, "old"), (other, "nobody"), (never, "gone")] {
        for seq in [0, 1, 7] {
            let mut client = Client::new(id, name)?.claiming(u64::from(seq > 0), seq);
            let (answer, resumption) = client.connect(&mut relay, &log.outbox, Tick::new(0))?;
            expect("answer", &answer, &Answer::NotFound)?;
            expect("resumption", &resumption, &Resumption::Gone)?;
            record_answer(transcript, answer);
        }
    }
    expect("sent", &deliver_due(&mut relay, &mut log.outbox, Tick::new(0), |_| {})?, &0)?;
    expect("counted", &relay.metrics(&log.outbox).reconnects.not_found, &12)?;
    let again = log.subscribe("gone", 1, OverflowPolicy::Suspend)?;
    log.emit(again, b"y")?;
    let mut client = Client::new(again, "gone")?;
    let (answer, _) = client.connect(&mut relay, &log.outbox, Tick::new(1))?;
    record_answer(transcript, answer);
    deliver_due(&mut relay, &mut log.outbox, Tick::new(1), |delivery| {
        client.receive(delivery);
    })?;
    expect("processed", &client.processed, &vec![(1, b"y".to_vec())])
}

/// The first `acked` of ten events are acknowledged, and the first `processed` are processed. Tries all such pairs.
fn lost_ack(_: &LaneContext, transcript: &mut Transcript) -> Result<(), LaneError> {
    for acked in 0..=10 {
        for processed in acked..=10 {
            let mut log = Log::in_memory();
            log.start_epoch(1)?;
            let id = log.subscribe("c", 5, OverflowPolicy::Suspend)?;
            for at in 1..=10 {
                log.emit(id, format!("event {at}").as_bytes())?;
            }
            if acked > 0 {
                log.acknowledge(id, acked)?;
            }
            let mut client = Client::new(id, "c")?.claiming(u64::from(processed > 0), processed);
            let mut relay = log.relay()?;
            let (answer, _) = client.connect(&mut relay, &log.outbox, Tick::new(0))?;
            expect("answer", &answer, &Answer::Ok { next: Seq::new(processed + 1) })?;
            let again = client.receiver.poll_ack().map(Seq::get);
            expect("acknowledged again", &again, &Some(processed).filter(|&seq| seq > 0))?;
            deliver_due(&mut relay, &mut log.outbox, Tick::new(0), |delivery| {
                client.receive(delivery);
            })?;
            let expected: Vec<(u64, Vec<u8>)> =
                (processed + 1..=10).map(|at| (at, format!("event {at}").into_bytes())).collect();
            expect("processed", &client.processed, &expected)?;
            expect("duplicates", &client.duplicates, &0)?;
            transcript.event(
                &Event::new("lost")
                    .field("acked", acked)
                    .field("processed", processed)
                    .field("sent", expected.len()),
            );
        }
    }
    Ok(())
}

fn unknown_future(_: &LaneContext, transcript: &mut Transcript) -> Result<(), LaneError> {
    for acked in [0, 3, 6] {
        for (epoch, seq) in [(1, 7), (1, u64::MAX - 1), (1, u64::MAX), (2, 7), (9, 4), (u64::MAX, 6), (3, 0)]
        {
            let mut log = Log::in_memory();
            log.start_epoch(1)?;
            let id = log.subscribe("c", 5, OverflowPolicy::Suspend)?;
            for at in 1..=6 {
                log.emit(id, format!("event {at}").as_bytes())?;
            }
            if acked > 0 {
                log.acknowledge(id, acked)?;
            }
            let mut client = Client::new(id, "c")?.claiming(epoch, seq);
            let mut relay = log.relay()?;
            let (answer, resumption) = client.connect(&mut relay, &log.outbox, Tick::new(0))?;
            let is_right = matches!(answer, Answer::Invalid { next, .. } if next == Seq::new(acked + 1));
            expect("INVALID", &is_right, &true)?;
            expect("resumption", &resumption, &Resumption::Diverged { next: Seq::new(acked + 1) })?;
            record_answer(transcript, answer);
            let mut lines = TranscriptWriter::new(LineVersion::V2, Numbering::Own);
            deliver_due(&mut relay, &mut log.outbox, Tick::new(0), |delivery| {
                client.receive(delivery);
                record_line(&mut lines, delivery, transcript);
            })?;
            // The client gets all available events, however far ahead its position was.
            expect("processed", &(client.processed.len() as u64), &(6 - acked))?;
        }
    }
    Ok(())
}
