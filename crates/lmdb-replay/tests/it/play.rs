//! Replays of small piers: their start, their end, and their errors.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fs;
use std::ops::ControlFlow;
use std::path::Path;
use std::rc::Rc;

use samestep_lmdb_replay::machine::{Budget, FailureKind, NockMachine, NockMachineError, Reclaim};
use samestep_lmdb_replay::play::{
    End, EventAt, Notice, Observer, OnDivergence, PlayError, PlayOptions, PlayReport, Replay, ReplayFailure,
    Start, log_tag, play, prepare,
};
use samestep_lmdb_replay::snapshot::{Snapshot, SnapshotError, SnapshotStore};
use samestep_lmdb_replay::vere::{DiskVersion, Pier};
use samestep_lmdb_replay::{LogError, Machine, rock};
use samestep_noun::{NockError, Noun, Watch};

use crate::kernel::{self, LIFE, Logged};

const LAST: u64 = 45;

fn machine() -> NockMachine {
    NockMachine::new(Budget::default())
}

fn options(target: Option<u64>, start: Start) -> PlayOptions {
    let mut options = PlayOptions::default();
    (options.target, options.start) = (target, start);
    options
}

fn store(pier: &Pier, dir: &Path) -> SnapshotStore {
    SnapshotStore::new(dir.join("states"), log_tag(pier).unwrap())
}

/// Records the calls of an observer, and stops before a given event.
#[derive(Default)]
struct Seen {
    mugs: BTreeMap<u64, u32>,
    saved: Vec<u64>,
    notices: Vec<String>,
    stop_before: Option<u64>,
}

impl Observer for Seen {
    fn starting(&mut self, event: &EventAt<'_>) -> ControlFlow<()> {
        if self.stop_before == Some(event.number) {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    }

    fn applied(&mut self, event: &EventAt<'_>, mug: Option<u64>) {
        self.mugs.insert(event.number, mug.and_then(|it| it.try_into().ok()).expect("each state has a mug"));
    }

    fn saved(&mut self, number: u64, _: &Path) {
        self.saved.push(number);
    }

    fn notice(&mut self, notice: &Notice<'_>) {
        self.notices.push(notice.to_string());
    }
}

type Outcome = Result<(Replay<NockMachine>, PlayReport), PlayError<NockMachineError>>;

/// Checks that the machine has the mug that Vere recorded for event `number`, if any.
fn check_state(events: &[Logged], outcome: Outcome, number: u64) -> PlayReport {
    let (mut replay, report) = outcome.unwrap();
    assert_eq!((replay.number(), report.replay.number), (number, number));
    let recorded = events[usize::try_from(number).unwrap() - 1].mug;
    if recorded != 0 {
        assert_eq!(replay.machine_mut().0.mug(), recorded, "event {number}");
    }
    report
}

/// A replay stops exactly at any target, and a later one continues there, across epochs.
#[test]
fn any_target_is_reached_exactly() {
    let events = kernel::events();
    for rolls in [&[][..], &[10, 11, 30, LAST]] {
        let dir = tempfile::tempdir().unwrap();
        let pier = kernel::write(dir.path(), &events, rolls);
        for target in LIFE..=LAST + 1 {
            let reached = target.min(LAST);
            let store = store(&pier, &dir.path().join(target.to_string()));
            let first = play(&pier, machine(), Some(&store), &options(Some(target), Start::First), &mut ());
            let report = check_state(&events, first, reached);
            assert_eq!(report.replay.applied, reached);
            assert_eq!(report.replay.verified + report.replay.unverifiable, reached);
            assert_eq!(report.replay.end, End::Target);
            let rest = play(&pier, machine(), Some(&store), &options(None, Start::Nearest), &mut ());
            let report = check_state(&events, rest, LAST);
            assert_eq!((report.replay.start, report.replay.applied), (reached, LAST - reached));
        }
    }
}

/// A target inside the boot sequence is refused, because those events are applied at once.
#[test]
fn a_target_in_the_boot_sequence_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let pier = kernel::write(dir.path(), &kernel::events(), &[]);
    let outcome = play(&pier, machine(), None, &options(Some(1), Start::First), &mut ());
    let expected = ReplayFailure::<NockMachineError>::TargetInBoot { target: 1, boot_events: 2 };
    assert_eq!(outcome.unwrap_err().to_string(), expected.to_string());
}

/// A replay that the observer stops saves the state before that event, and a later one continues there.
#[test]
fn an_interrupt_saves_and_resumes_exactly() {
    let events = kernel::events();
    let dir = tempfile::tempdir().unwrap();
    let pier = kernel::write(dir.path(), &events, &[20]);
    for stop in LIFE + 1..=LAST {
        let store = store(&pier, &dir.path().join(stop.to_string()));
        let mut seen = Seen { stop_before: Some(stop), ..Seen::default() };
        let stopped = play(&pier, machine(), Some(&store), &PlayOptions::default(), &mut seen);
        let report = check_state(&events, stopped, stop - 1);
        assert_eq!((report.replay.end, &seen.saved[..]), (End::Interrupted, &[stop - 1][..]));
        let mut seen = Seen::default();
        let resumed = play(&pier, machine(), Some(&store), &PlayOptions::default(), &mut seen);
        check_state(&events, resumed, LAST);
        assert_eq!(seen.mugs.keys().copied().collect::<Vec<_>>(), (stop..=LAST).collect::<Vec<_>>());
    }
}

/// If the watch callback stops the machine inside an event, the state is that before the event.
#[test]
fn an_interrupt_inside_an_event_leaves_the_state_before() {
    let events = kernel::events();
    let dir = tempfile::tempdir().unwrap();
    let pier = kernel::write(dir.path(), &events, &[]);
    let store = store(&pier, dir.path());
    let asked = Rc::new(Cell::new(0));
    let watch = Rc::new({
        let asked = Rc::clone(&asked);
        move || {
            asked.set(asked.get() + 1);
            if asked.get() == 30 { Watch::Interrupt } else { Watch::Continue }
        }
    });
    let stopped = play(&pier, machine().with_watch(watch), Some(&store), &PlayOptions::default(), &mut ());
    let (_, report) = stopped.unwrap();
    assert_eq!(report.replay.end, End::Interrupted);
    assert!(report.replay.number > LIFE && report.replay.number < LAST, "{report:?}");
    check_state(&events, play(&pier, machine(), Some(&store), &PlayOptions::default(), &mut ()), LAST);
}

/// States are saved after every `snapshot_every` events, and at the end.
#[test]
fn snapshots_are_saved_during_a_replay() {
    let events = kernel::events();
    let dir = tempfile::tempdir().unwrap();
    let pier = kernel::write(dir.path(), &events, &[]);
    let mut seen = Seen::default();
    let mut every_ten = PlayOptions::default();
    every_ten.snapshot_every = Some(10);
    play(&pier, machine(), Some(&store(&pier, dir.path())), &every_ten, &mut seen).unwrap();
    assert_eq!(seen.saved, [10, 20, 30, 40, 45]);
}

/// A replay can start from a rock of any event. If the nearest rock is corrupt, it starts from the one before it.
#[test]
fn replay_starts_from_a_rock() {
    let events = kernel::events();
    let dir = tempfile::tempdir().unwrap();
    let pier = kernel::write(dir.path(), &events, &[20]);
    for number in [LIFE, 20, 30, LAST] {
        let (mut replay, _) =
            play(&pier, machine(), None, &options(Some(number), Start::First), &mut ()).unwrap();
        rock::write(dir.path(), number, &replay.machine_mut().0.snapshot().unwrap()).unwrap();
        let from_rock = play(&pier, machine(), None, &options(None, Start::Rock(number)), &mut ());
        let report = check_state(&events, from_rock, LAST);
        assert_eq!(report.replay.start, number);
    }
    assert_eq!(rock::list(dir.path()).unwrap().len(), 4);
    let nearest = play(&pier, machine(), None, &options(Some(44), Start::Nearest), &mut ()).unwrap().1;
    assert_eq!(nearest.started_from, "the rock of event 30");
    fs::write(rock::path(dir.path(), 30), b"cut").unwrap();
    let mut seen = Seen::default();
    let nearest = play(&pier, machine(), None, &options(Some(44), Start::Nearest), &mut seen).unwrap().1;
    assert_eq!(nearest.started_from, "the rock of event 20");
    assert!(
        seen.notices[0].starts_with("the replay cannot start from the rock of event 30, "),
        "{:?}",
        seen.notices
    );
    // If a rock was requested by its event, it is an error that it is corrupt, missing or later than the target.
    let start = |number, target| play(&pier, machine(), None, &options(target, Start::Rock(number)), &mut ());
    assert!(matches!(start(30, None), Err(PlayError::Replay(ReplayFailure::Restore { number: 30, .. }))));
    assert!(matches!(start(31, None), Err(PlayError::Rock(_))));
    assert!(matches!(start(45, Some(44)), Err(PlayError::BehindTarget { number: 45, target: 44 })));
    assert!(matches!(start(99, None), Err(PlayError::Ahead { number: 99, log_last: LAST, .. })));
}

/// If a rock cannot be written, no unfinished file is left to fill the disk.
#[test]
fn a_rock_that_fails_leaves_no_file() {
    let dir = tempfile::tempdir().unwrap();
    let path = rock::path(dir.path(), 7);
    // A directory instead of the rock.
    fs::create_dir_all(path.join("directory")).unwrap();
    assert!(rock::write(dir.path(), 7, b"jam").is_err());
    let names: Vec<_> = fs::read_dir(path.parent().unwrap()).unwrap().map(Result::unwrap).collect();
    assert_eq!(names.len(), 1, "{names:?}");
}

/// A chopped log can be replayed from a rock. Without one, the error names the required state.
#[test]
fn a_chopped_log_needs_a_state() {
    let events = kernel::events();
    let dir = tempfile::tempdir().unwrap();
    let pier = kernel::write(dir.path(), &events, &[20, 30]);
    let (mut replay, _) = play(&pier, machine(), None, &options(Some(20), Start::First), &mut ()).unwrap();
    let jam = replay.machine_mut().0.snapshot().unwrap();
    drop(pier);
    fs::remove_dir_all(dir.path().join(".urb/log/0i0")).unwrap();
    let pier = Pier::open(
        dir.path(),
        samestep_lmdb_replay::vere::Access::Read,
        samestep_lmdb_replay::lock::ProcessIds::Honour,
    )
    .unwrap();
    for start in [Start::First, Start::Nearest] {
        let outcome = play(&pier, machine(), None, &options(None, start), &mut ());
        assert!(matches!(outcome, Err(PlayError::NoStart { first: 21, number: 0 })), "{outcome:?}");
        let prepared = prepare(&pier, machine(), None, &options(None, start), &mut ());
        assert!(matches!(prepared, Err(PlayError::NoStart { first: 21, number: 0 })), "{prepared:?}");
    }
    rock::write(dir.path(), 20, &jam).unwrap();
    check_state(&events, play(&pier, machine(), None, &PlayOptions::default(), &mut ()), LAST);
}

/// The flat log of a runtime up to 2.12 can be replayed. A corrupt one gives an error.
#[test]
fn a_flat_log_replays() {
    let events = kernel::events();
    let dir = tempfile::tempdir().unwrap();
    let pier = kernel::write_disk(dir.path(), DiskVersion::Flat, &events, &[]);
    for target in [LIFE, 30, LAST] {
        let outcome = play(&pier, machine(), None, &options(Some(target), Start::First), &mut ());
        check_state(&events, outcome, target);
    }
    let path = dir.path().join(".urb/log/data.mdb");
    let bytes = fs::read(&path).unwrap();
    fs::write(&path, &bytes[..bytes.len() / 2]).unwrap();
    let outcome = play(&pier, machine(), None, &PlayOptions::default(), &mut ());
    assert!(matches!(outcome, Err(PlayError::Pier(_) | PlayError::NoLife)), "{outcome:?}");
}

/// A log without events gives an error.
#[test]
fn empty_log_is_reported() {
    let dir = tempfile::tempdir().unwrap();
    let pier = kernel::write(dir.path(), &[], &[]);
    let outcome = play(&pier, machine(), None, &PlayOptions::default(), &mut ());
    assert!(matches!(outcome, Err(PlayError::Empty)), "{outcome:?}");
}

/// If a snapshot has events that the log does not have, the error says so: an epoch was removed.
#[test]
fn a_snapshot_ahead_of_the_log_is_refused() {
    let events = kernel::events();
    let dir = tempfile::tempdir().unwrap();
    let long = kernel::write(&dir.path().join("long"), &events, &[]);
    let short = kernel::write(&dir.path().join("short"), &events[..30], &[]);
    let store = store(&long, dir.path());
    play(&long, machine(), Some(&store), &PlayOptions::default(), &mut ()).unwrap();
    let outcome = play(&short, machine(), Some(&store), &PlayOptions::default(), &mut ());
    assert!(matches!(outcome, Err(PlayError::Ahead { number: LAST, log_last: 30, .. })), "{outcome:?}");
}

/// If a snapshot is corrupt, the replay starts from the one before it, and then from the first event.
#[test]
fn corrupt_snapshots_fall_back_to_older_states() {
    let events = kernel::events();
    let temp = tempfile::tempdir().unwrap();
    let pier = kernel::write(temp.path(), &events, &[]);
    let store = store(&pier, temp.path());
    for target in [20, 30] {
        play(&pier, machine(), Some(&store), &options(Some(target), Start::First), &mut ()).unwrap();
    }
    let starts: Vec<u64> = ["b.snapshot", "a.snapshot"]
        .map(|name| {
            let path = store.dir().join(name);
            let mut bytes = fs::read(&path).unwrap();
            *bytes.last_mut().unwrap() ^= 1;
            fs::write(&path, bytes).unwrap();
            // Without a store that saves, the corruption remains.
            let mut seen = Seen { stop_before: Some(31), ..Seen::default() };
            let outcome = play(&pier, machine(), Some(&store), &options(Some(30), Start::Nearest), &mut seen);
            assert!(seen.notices[0].contains("the saved state is corrupt"), "{:?}", seen.notices);
            outcome.unwrap().1.replay.start
        })
        .into();
    // The first run saved event 30 again, over the corrupt snapshot. So the second run starts from that.
    assert_eq!(starts, [20, 30]);
}

/// After a wrong mug, a strict replay ends with the state before it, and a soft one reports it and continues.
#[test]
fn a_wrong_mug_is_found() {
    let mut events = kernel::events();
    let right = events[29].mug;
    events[29].mug ^= 1;
    let dir = tempfile::tempdir().unwrap();
    let pier = kernel::write(dir.path(), &events, &[]);
    let store = store(&pier, dir.path());
    let mut seen = Seen::default();
    let outcome = play(&pier, machine(), Some(&store), &PlayOptions::default(), &mut seen);
    let Err(PlayError::Replay(ReplayFailure::Diverged(found))) = outcome else { panic!("{outcome:?}") };
    assert_eq!((found.number, found.expected, found.found), (30, (right ^ 1).into(), right.into()));
    assert_eq!(found.last_agreeing, Some(29));
    assert_eq!(seen.saved, [29], "the state before it is saved");
    let kept = store.load(u64::MAX).unwrap().snapshot.unwrap();
    assert_eq!((kept.number, kept.state_hash), (29, Some(events[28].mug.into())));
    let mut soft = PlayOptions::default();
    soft.mugs = OnDivergence::Continue;
    let (replay, report) = play(&pier, machine(), None, &soft, &mut seen).unwrap();
    assert_eq!((replay.number(), report.replay.diverged), (LAST, 1));
    assert_eq!(report.replay.first_divergence, Some(found));
    assert!(seen.notices[0].starts_with("the state after event 30 has hash"), "{:?}", seen.notices);
}

/// The first mug after a changed event differs, and the error names the last event that agrees.
#[test]
fn a_changed_event_is_found_by_the_next_mug() {
    let mut events = kernel::events();
    events[19].jam = events[18].jam.clone();
    events[19].mug = 0;
    events[20].mug = 0;
    let dir = tempfile::tempdir().unwrap();
    let pier = kernel::write(dir.path(), &events, &[]);
    let outcome = play(&pier, machine(), None, &PlayOptions::default(), &mut ());
    let Err(PlayError::Replay(ReplayFailure::Diverged(found))) = outcome else { panic!("{outcome:?}") };
    assert_eq!((found.number, found.last_agreeing), (22, Some(19)));
    assert!(found.to_string().ends_with("the hashes last matched after event 19"), "{found}");
}

/// If an event crashes, the replay ends with its trace. The event is neither replaced nor skipped.
#[test]
fn a_crash_ends_the_replay() {
    let mut events = kernel::events();
    events.truncate(10);
    kernel::append(&mut events, ("fail", 0));
    kernel::append(&mut events, ("poke", 0));
    let dir = tempfile::tempdir().unwrap();
    let pier = kernel::write(dir.path(), &events, &[]);
    let store = store(&pier, dir.path());
    let mut seen = Seen::default();
    let outcome = play(&pier, machine(), Some(&store), &PlayOptions::default(), &mut seen);
    let Err(PlayError::Replay(ReplayFailure::Event { number: 11, kind, attempts: 1, source })) = outcome
    else {
        panic!("{outcome:?}")
    };
    assert_eq!(kind, FailureKind::Crash);
    assert!(matches!(source, NockMachineError::Nock(NockError::Crash { .. })), "{source:?}");
    assert_eq!(seen.saved, [10]);
    assert_eq!(seen.mugs.keys().last(), Some(&10));
    // A second replay starts there, and fails in the same way.
    let again = play(&pier, machine(), Some(&store), &PlayOptions::default(), &mut ());
    assert!(matches!(again, Err(PlayError::Replay(ReplayFailure::Event { number: 11, .. }))), "{again:?}");
}

/// A truncated jam ends the replay, and the error has the bit.
#[test]
fn an_event_that_is_no_noun_ends_the_replay() {
    let mut events = kernel::events();
    let jam = &mut events[19].jam;
    jam.truncate(5);
    *jam.last_mut().unwrap() = 1;
    let dir = tempfile::tempdir().unwrap();
    let pier = kernel::write(dir.path(), &events, &[]);
    let outcome = play(&pier, machine(), None, &PlayOptions::default(), &mut ());
    let Err(PlayError::Replay(ReplayFailure::Event { number: 20, kind, .. })) = outcome else {
        panic!("{outcome:?}")
    };
    assert_eq!(kind, FailureKind::Unreadable);
}

/// An event that runs out of memory is applied three times, and memory is freed in between. Then the replay ends. An
/// event that exceeds its fuel fails with a deadline.
#[test]
fn budgets_end_the_replay() {
    let events = kernel::events();
    let dir = tempfile::tempdir().unwrap();
    let pier = kernel::write(dir.path(), &events, &[]);
    for reclaim in [Reclaim::Quick, Reclaim::Thorough] {
        let small = NockMachine::new(Budget::default().memory_bytes_max(20_000));
        let mut seen = Seen::default();
        let mut options = PlayOptions::default();
        options.reclaim = reclaim;
        let outcome = play(&pier, small, None, &options, &mut seen);
        let Err(PlayError::Replay(ReplayFailure::Event { number, kind, attempts: 3, .. })) = outcome else {
            panic!("{outcome:?}")
        };
        assert_eq!((number, kind), (13, FailureKind::Memory), "the event of 7506 bytes");
        assert_eq!(seen.notices.len(), 2, "{:?}", seen.notices);
        assert!(
            seen.notices[0].starts_with("event 13 is applied again, because attempt 1 ran out of memory"),
            "{:?}",
            seen.notices
        );
    }
    let slow = NockMachine::new(Budget::default().fuel(3));
    let outcome = play(&pier, slow, None, &PlayOptions::default(), &mut ());
    let kind = match outcome {
        Err(PlayError::Replay(ReplayFailure::Boot { kind, .. } | ReplayFailure::Event { kind, .. })) => kind,
        other => panic!("{other:?}"),
    };
    assert_eq!(kind, FailureKind::Deadline);
}

/// Freeing memory changes no mug, and leaks no noun.
#[test]
fn reclaiming_memory_does_not_change_the_result() {
    let mut machine = machine();
    let events = kernel::events();
    let boot: Vec<Vec<u8>> = events[..2].iter().map(|event| event.jam.clone()).collect();
    machine.boot(&boot).unwrap();
    for event in &events[2..] {
        machine.poke(event.number, &event.jam).unwrap();
        machine.reclaim(Reclaim::Thorough).unwrap();
        if event.mug != 0 {
            assert_eq!(machine.mug(), event.mug, "event {}", event.number);
        }
    }
    assert!(machine.leaks().is_clean(), "{:?}", machine.leaks());
}

/// The boot sequence of a test kernel: an arm that returns the gate `[battery 0 kernel]`, and some data.
fn boot(battery: &str) -> Vec<Logged> {
    let arm: Noun = format!("[[1 {battery}] [1 0] 0 1]").parse().unwrap();
    let formula = Noun::from((1, 0, 0, ((0, 0, 0, arm), 0)));
    [formula, Noun::ZERO].into_iter().zip(1..).map(|(noun, number)| logged(number, &noun)).collect()
}

fn logged(number: u64, noun: &Noun) -> Logged {
    Logged { number, mug: 0, jam: noun.jam() }
}

/// A kernel that keeps every event has many equal nouns. After meld shares them, memory suffices again.
#[test]
fn melding_frees_memory() {
    // The product has effects 0, and a kernel with the event prepended to its data.
    let mut events = boot("[[1 0] [0 14] [0 6] 0 15]");
    let large = Noun::list(0..1000_u64);
    events.extend((3..=12).map(|number| logged(number, &large)));
    drop(large);
    let dir = tempfile::tempdir().unwrap();
    let pier = kernel::write(dir.path(), &events, &[]);
    let mut outcomes = [Reclaim::Quick, Reclaim::Thorough].map(|reclaim| {
        let small = NockMachine::new(Budget::default().memory_bytes_max(450_000));
        let mut options = PlayOptions::default();
        options.reclaim = reclaim;
        Some(play(&pier, small, None, &options, &mut ()))
    });
    let packed = outcomes[0].take().unwrap();
    let kind = match packed {
        Err(PlayError::Replay(ReplayFailure::Event { kind, attempts: 3, .. })) => kind,
        other => panic!("{other:?}"),
    };
    assert_eq!(kind, FailureKind::Memory);
    let (_, report) = outcomes[1].take().unwrap().unwrap();
    assert_eq!(report.replay.number, 12);
    assert!(report.replay.retries > 0);
}

/// The trace of a crash has the hints around it.
#[test]
fn a_crash_has_its_trace() {
    let mut events = boot("[11 [%spot 1 [%app %test %hoon 0] [7 3] 7 20] 11 [%mean 1 'gone wrong'] 0 0]");
    events.push(logged(3, &Noun::ZERO));
    let dir = tempfile::tempdir().unwrap();
    let pier = kernel::write(dir.path(), &events, &[]);
    let outcome = play(&pier, machine(), None, &PlayOptions::default(), &mut ());
    let Err(PlayError::Replay(ReplayFailure::Event { number: 3, source, .. })) = outcome else {
        panic!("{outcome:?}")
    };
    let expected = "crash: an axis is 0 or a cell, but must be an atom of at least 1\
        \n  at %mean gone wrong\n  at %spot /app/test/hoon:<[7 3].[7 20]>";
    assert_eq!(source.to_string(), expected);
    assert_eq!(source.trace().unwrap().entries.len(), 2);
}

/// A gap ends the replay before it, both inside an epoch and between two epochs.
#[test]
fn a_gap_ends_the_replay() {
    let events = kernel::events();
    let dir = tempfile::tempdir().unwrap();
    let pier = kernel::write(dir.path(), &events[..29], &[20, 30]);
    let mut seen = Seen::default();
    let outcome = play(&pier, machine(), None, &PlayOptions::default(), &mut seen);
    assert!(matches!(outcome, Err(PlayError::Log(LogError::EpochStart { .. }))), "{outcome:?}");
    assert_eq!(seen.mugs.keys().last(), Some(&29));
}

/// META's life is the number of boot events. The caller may set more. If the log has fewer events than life, that is an
/// error.
#[test]
fn more_events_than_life_boot_the_same_kernel() {
    let events = kernel::events();
    let dir = tempfile::tempdir().unwrap();
    let pier = kernel::write(dir.path(), &events, &[]);
    for count in LIFE..=LAST {
        let mut options = PlayOptions::default();
        options.boot_events = Some(count);
        check_state(&events, play(&pier, machine(), None, &options, &mut ()), LAST);
    }
    let mut options = PlayOptions::default();
    options.boot_events = Some(255);
    let outcome = play(&pier, machine(), None, &options, &mut ());
    let expected = ReplayFailure::<NockMachineError>::BootTooShort { boot_events: 255, found: LAST };
    assert_eq!(outcome.unwrap_err().to_string(), expected.to_string());
}

/// The states of one ship cannot be used for another.
#[test]
fn states_of_another_ship_are_refused() {
    let events = kernel::events();
    let dir = tempfile::tempdir().unwrap();
    let pier = kernel::write(dir.path(), &events, &[]);
    let other =
        SnapshotStore::new(dir.path().join("states"), samestep_lmdb_replay::snapshot::LogTag([9; 16]));
    play(&pier, machine(), Some(&other), &PlayOptions::default(), &mut ()).unwrap();
    let outcome = play(&pier, machine(), Some(&store(&pier, dir.path())), &PlayOptions::default(), &mut ());
    assert!(matches!(outcome, Err(PlayError::Snapshot(SnapshotError::OtherLog { .. }))), "{outcome:?}");
}

/// A replay changes no byte of the pier.
#[test]
fn a_replay_writes_nothing_into_the_pier() {
    let dir = tempfile::tempdir().unwrap();
    let pier = kernel::write(dir.path(), &kernel::events(), &[20]);
    let before = contents(dir.path());
    play(&pier, machine(), None, &PlayOptions::default(), &mut ()).unwrap();
    assert_eq!(contents(dir.path()), before);
}

fn contents(dir: &Path) -> BTreeMap<std::path::PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.append(&mut contents(&path));
        } else {
            found.insert(path.clone(), fs::read(path).unwrap());
        }
    }
    found
}

/// A replay cannot start from a state whose mug differs from the one in the log for the same event. Examples are a rock
/// with a wrong name, and the state of another ship with the same number.
#[test]
fn replay_does_not_start_from_a_state_of_another_log() {
    let dir = tempfile::tempdir().unwrap();
    let events = kernel::events();
    let pier = kernel::write(&dir.path().join("ship"), &events, &[20]);
    // A ship with the same number and another history.
    let mut others = events[..usize::try_from(LIFE).unwrap()].to_vec();
    for at in 0..20 {
        kernel::append(&mut others, ("other", at));
    }
    let other = kernel::write(&dir.path().join("other"), &others, &[]);
    let store = store(&other, dir.path());
    play(&other, machine(), Some(&store), &options(Some(12), Start::First), &mut ()).unwrap();
    for target in [12, 15] {
        let outcome = play(&pier, machine(), Some(&store), &options(Some(target), Start::Nearest), &mut ());
        assert!(matches!(outcome, Err(PlayError::OtherState { number: 12, .. })), "{target}");
        assert_eq!(store.load(u64::MAX).unwrap().snapshot.unwrap().number, 12, "nothing is written over it");
    }
    // The other ship's state, under the mug of this one.
    let forged = Snapshot {
        number: 13,
        state_hash: Some(events[12].mug.into()),
        ..store.load(12).unwrap().snapshot.unwrap()
    };
    store.save(&forged).unwrap();
    let outcome = play(&pier, machine(), Some(&store), &options(Some(13), Start::Nearest), &mut ());
    assert!(matches!(outcome, Err(PlayError::Replay(_))), "{:?}", outcome.map(|(_, report)| report));
    // The state of event 12, in the rock of event 30.
    let (mut replay, _) = play(&pier, machine(), None, &options(Some(12), Start::First), &mut ()).unwrap();
    rock::write(pier.root(), 30, &replay.machine_mut().0.snapshot().unwrap()).unwrap();
    for target in [30, 31, LAST] {
        let outcome = play(&pier, machine(), None, &options(Some(target), Start::Rock(30)), &mut ());
        assert!(matches!(outcome, Err(PlayError::OtherState { number: 30, .. })), "{target}");
        let mut seen = Seen::default();
        let outcome = play(&pier, machine(), None, &options(Some(target), Start::Nearest), &mut seen);
        let report = check_state(&events, outcome, target);
        assert_eq!((report.replay.start, report.started_from.as_str()), (0, "the first event"));
        assert!(seen.notices[0].contains("not a state of this log"), "{:?}", seen.notices);
    }
}

#[test]
fn each_setter_changes_its_field() {
    let options = PlayOptions::default().target(5).reclaim(Reclaim::Thorough).snapshot_every(6);
    assert_eq!(
        (options.target, options.reclaim, options.snapshot_every),
        (Some(5), Reclaim::Thorough, Some(6))
    );
    assert_eq!(samestep_lmdb_replay::vere::maintain::ChopOptions::default().keep(7).keep, 7);
}
