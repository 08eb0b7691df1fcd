//! A replay goes through the same states, wherever it starts and however often it stops.

use std::fs;

use samestep_lanes_scenario::Scenario;
use samestep_lmdb_replay::play::{End, Start};
use samestep_lmdb_replay::{EpochLog, Layout, Machine, rock};
use samestep_replay_traits::{Event, Index, LaneContext, LaneError, ReplaySource, Transcript};

use super::{LAST, LIFE, Mugs, expect_end, from_scratch, make_pier, open, replay, store};

/// The state after every event, across four epochs.
pub(crate) const REPLAY: Scenario = Scenario {
    name: "lmdb/replay",
    about: "a log of four epochs, with events that Vere wrote, replays to the recorded mug after each event",
    run: replay_all,
};

/// Starts from the snapshot and from the rock of every event.
pub(crate) const FROM_EVERY_STATE: Scenario = Scenario {
    name: "lmdb/from-every-state",
    about: "replays from the snapshot and from the rock of each event go through the states of a complete replay",
    run: |context, transcript| from_states(context, transcript, 1),
};

/// Starts from the snapshot and from the rock of every 15th event: within an epoch, at the end of one, and at the end
/// of the log.
pub(crate) const FROM_SOME_STATES: Scenario = Scenario {
    name: "lmdb/from-every-state-sampled",
    about: "replays from the snapshot and from the rock of each 15th event go through the states of a complete replay",
    run: |context, transcript| from_states(context, transcript, 15),
};

/// A replay that is interrupted and resumed again and again.
pub(crate) const INTERRUPTED_FULL: Scenario = Scenario {
    name: "lmdb/interrupted-full",
    about: "a replay that is interrupted every two events and resumes from its saved state skips and repeats no event",
    run: |context, transcript| interrupted(context, transcript, 2),
};

/// The same with fewer interruptions.
pub(crate) const INTERRUPTED: Scenario = Scenario {
    name: "lmdb/interrupted",
    about: "a replay that is interrupted every eight events and resumes from its saved state skips and repeats no event",
    run: |context, transcript| interrupted(context, transcript, 8),
};

/// The log as a source of records, without a kernel.
pub(crate) const SOURCE: Scenario = Scenario {
    name: "lmdb/source",
    about: "the log lends its events as records, from the first or a later one, in order and byte for byte",
    run: source,
};

fn replay_all(context: &LaneContext, transcript: &mut Transcript) -> Result<(), LaneError> {
    let root = context.scratch().join("pier");
    make_pier(&root)?;
    let pier = open(&root)?;
    let mut mugs = Mugs::default();
    let (_, report) = replay(&pier, None, Start::First, None, &mut mugs)?;
    for (number, mug) in &mugs.by_number {
        transcript.event(&Event::new("state").field("event", number).field("mug", format!("{mug:08x}")));
    }
    let counts = Event::new("replay").field("verified", report.replay.verified);
    transcript.event(&counts.field("unverifiable", report.replay.unverifiable));
    Ok(())
}

fn from_states(context: &LaneContext, transcript: &mut Transcript, every: u64) -> Result<(), LaneError> {
    let root = context.scratch().join("pier");
    make_pier(&root)?;
    let pier = open(&root)?;
    let expected = from_scratch(&pier)?;
    for number in (LIFE..=LAST).filter(|number| number.is_multiple_of(every)) {
        let store = store(&pier, &context.scratch().join(format!("states-{number}")))?;
        let (mut replay_to, _) =
            replay(&pier, Some(&store), Start::First, Some(number), &mut Mugs::default())?;
        let mut mugs = Mugs::default();
        let (_, report) = replay(&pier, Some(&store), Start::Nearest, None, &mut mugs)?;
        expect_end(&expected, &mugs.by_number, number + 1, "from a snapshot")?;
        let jam = replay_to.machine_mut().0.snapshot()?;
        rock::write(&root, number, &jam)?;
        let mut mugs = Mugs::default();
        replay(&pier, None, Start::Rock(number), None, &mut mugs)?;
        expect_end(&expected, &mugs.by_number, number + 1, "from a rock")?;
        // Remove the rock, so that the next one is the only one.
        fs::remove_file(rock::path(&root, number))?;
        let started = Event::new("started").field("from", &report.started_from).bytes("rock", &jam);
        transcript.event(&started.field("applied", report.replay.applied));
    }
    Ok(())
}

fn interrupted(context: &LaneContext, transcript: &mut Transcript, step: u64) -> Result<(), LaneError> {
    let root = context.scratch().join("pier");
    make_pier(&root)?;
    let pier = open(&root)?;
    let expected = from_scratch(&pier)?;
    let store = store(&pier, &context.scratch().join("states"))?;
    let mut all = Mugs::default();
    // Each run goes `step` events further than the one before.
    for stop in (LIFE + 1..=LAST + step).step_by(usize::try_from(step)?) {
        let mut mugs = Mugs { stop_before: Some(stop), ..Mugs::default() };
        let (replayed, report) = replay(&pier, Some(&store), Start::Nearest, None, &mut mugs)?;
        for (number, mug) in mugs.by_number {
            if all.by_number.insert(number, mug).is_some() {
                return Err(LaneError::failed(format!("event {number} was applied twice")));
            }
        }
        let is_interrupted = report.replay.end == End::Interrupted;
        let run = Event::new("run").field("from", &report.started_from).field("to", replayed.number());
        transcript.event(&run.field("interrupted", is_interrupted));
    }
    expect_end(&expected, &all.by_number, 0, "in many runs")
}

fn source(context: &LaneContext, transcript: &mut Transcript) -> Result<(), LaneError> {
    let root = context.scratch().join("pier");
    make_pier(&root)?;
    let log = EpochLog::open(&root.join(".urb/log"), Layout::VERE)?;
    for from in [1, 10, 11, 29, LAST] {
        let mut reader = log.reader(Index::new(from))?;
        while let Some(record) = reader.next_record()? {
            transcript
                .event(&Event::new("record").field("index", record.index).bytes("payload", record.payload));
        }
    }
    Ok(())
}
