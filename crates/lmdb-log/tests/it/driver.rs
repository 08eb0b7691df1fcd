//! Tests every rule of the driver.

use std::convert::Infallible;
use std::ops::ControlFlow;
use std::path::Path;

use samestep_lmdb_log::{
    End, EpochLog, EventAt, FailureKind, Index, Layout, LogTag, Observer, OnDivergence, Reclaim, Record,
    Replay, ReplayError, ReplayFailure, ReplayOptions, ReplaySource, Report, Snapshot, SnapshotStore,
    StateMachine, StoredValue,
};
use samestep_test_support::lmdb;

/// The state is a polynomial of all payload bytes. The machine can be set to fail.
#[derive(Debug, Default)]
struct Sum {
    total: u32,
    before: u32,
    /// The event that fails, the kind of failure, and how often it fails.
    fails: Option<(u64, FailureKind, u32)>,
    reclaimed: Vec<Reclaim>,
    booted: usize,
    cannot_revert: bool,
    cannot_reclaim: bool,
}

#[derive(Debug, thiserror::Error)]
#[error("{0:?}")]
struct Failed(FailureKind);

fn step(sum: u32, payload: &[u8]) -> u32 {
    payload.iter().fold(sum, |sum, byte| sum.wrapping_mul(31).wrapping_add(u32::from(*byte))) & 0x7fff_ffff
}

impl StateMachine for Sum {
    type Error = Failed;

    fn boot(&mut self, payloads: &[Vec<u8>]) -> Result<(), Failed> {
        self.booted = payloads.len();
        (1..).zip(payloads).try_for_each(|(number, payload)| self.apply(number, payload))
    }

    fn apply(&mut self, number: u64, payload: &[u8]) -> Result<(), Failed> {
        if let Some((at, kind, left)) = &mut self.fails
            && *at == number
            && *left > 0
        {
            *left -= 1;
            return Err(Failed(*kind));
        }
        self.before = self.total;
        self.total = step(self.total, payload);
        Ok(())
    }

    fn state_hash(&mut self) -> Option<u64> {
        Some(self.total.into())
    }

    fn snapshot(&mut self) -> Result<Vec<u8>, Failed> {
        Ok(self.total.to_le_bytes().to_vec())
    }

    fn restore(&mut self, _: u64, state: &[u8]) -> Result<(), Failed> {
        self.total = u32::from_le_bytes(state.try_into().map_err(|_| Failed(FailureKind::Unreadable))?);
        Ok(())
    }

    fn revert(&mut self) -> bool {
        if !self.cannot_revert {
            self.total = self.before;
        }
        !self.cannot_revert
    }

    fn reclaim(&mut self, how: Reclaim) -> Result<(), Failed> {
        self.reclaimed.push(how);
        if self.cannot_reclaim { Err(Failed(FailureKind::Memory)) } else { Ok(()) }
    }

    fn failure_kind(error: &Failed) -> FailureKind {
        error.0
    }
}

/// A log in memory. A value is the hash of the state after the event, if there is one, and then `[number]`.
struct Log {
    values: Vec<(u64, Vec<u8>)>,
    at: usize,
}

impl Log {
    fn plain(last: u64) -> Self {
        Self { values: (1..=last).map(|number| (number, number.to_le_bytes().to_vec())).collect(), at: 0 }
    }

    /// A log with hashes, except for the events in `without`, which have 0.
    fn with_hashes(last: u64, without: &[u64]) -> Self {
        let mut sum = 0;
        let mut log = Self::plain(last);
        for (number, value) in &mut log.values {
            sum = step(sum, value);
            let hash = if without.contains(number) { 0 } else { sum };
            *value = [&hash.to_le_bytes(), &value[..]].concat();
        }
        log
    }
}

impl ReplaySource for Log {
    type Error = Infallible;

    fn next_record(&mut self) -> Result<Option<Record<'_>>, Infallible> {
        let value = self.values.get(self.at);
        self.at += usize::from(value.is_some());
        Ok(value.map(|(number, payload)| Record { index: Index::new(*number), payload }))
    }
}

type Outcome = Result<Report, ReplayError<Failed, Infallible>>;

/// The first four bytes of a value are its hash, and 0 stands for none.
fn hash_first() -> ReplayOptions {
    ReplayOptions::default().split_value(|value| {
        let (hash, payload) = value.split_first_chunk().ok_or("the value has no hash")?;
        let hash = u32::from_le_bytes(*hash);
        Ok(StoredValue { state_hash: (hash != 0).then_some(hash.into()), payload })
    })
}

fn sum_of(last: u64) -> u32 {
    (1..=last).fold(0, |sum, number| step(sum, &number.to_le_bytes()))
}

/// An observer that stops before an event.
struct StopBefore(u64);

impl Observer for StopBefore {
    fn starting(&mut self, event: &EventAt<'_>) -> ControlFlow<()> {
        if event.number == self.0 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }
}

/// Replays a log of several epochs that another program wrote, into a machine of its own.
#[test]
fn a_log_of_epochs_drives_any_machine() {
    let dir = tempfile::tempdir().unwrap();
    lmdb::write_epoch(dir.path(), 0, 40, 7);
    lmdb::write_epoch(dir.path(), 40, 100, 100);
    let log = EpochLog::open(dir.path(), Layout::VERE).unwrap();
    let mut replay = Replay::new(Sum::default());
    let mut reader = log.reader(Index::new(1)).unwrap();
    let report = replay.run_with(&mut reader, &ReplayOptions::default(), None, &mut ()).unwrap();
    let expected = (1..=100).fold(0, |sum, number| step(sum, &lmdb::value(number)));
    assert_eq!((report.number, report.state_hash, report.end), (100, Some(expected.into()), End::LogEnd));
    assert_eq!((report.applied, report.unverifiable), (100, 100));
}

/// Records before the state are skipped. A missing record ends the replay.
#[test]
fn replay_continues_after_the_last_applied_event() {
    let snapshot =
        Snapshot { number: 6, state_hash: Some(sum_of(6).into()), state: sum_of(6).to_le_bytes().to_vec() };
    let mut replay = Replay::restore(Sum::default(), &snapshot).unwrap();
    let report = replay.run_with(&mut Log::with_hashes(10, &[]), &hash_first(), None, &mut ()).unwrap();
    assert_eq!((report.start, report.applied, report.verified), (6, 4, 4));
    let mut log = Log::plain(10);
    log.values.remove(6);
    let mut replay = Replay::new(Sum::default());
    let outcome = replay.run_with(&mut log, &ReplayOptions::default(), None, &mut ());
    let gap = ReplayFailure::<Failed>::Gap { expected: 7, found: 8 };
    assert_eq!(outcome.unwrap_err().to_string(), gap.to_string());
    assert_eq!((replay.number(), replay.machine().total), (6, sum_of(6)));
}

/// A state whose hash differs from the saved one cannot be restored.
#[test]
fn a_restored_state_is_checked() {
    let snapshot = Snapshot { number: 6, state_hash: Some(1), state: sum_of(6).to_le_bytes().to_vec() };
    let outcome = Replay::restore(Sum::default(), &snapshot);
    assert!(matches!(outcome, Err(ReplayFailure::RestoredHash { number: 6, expected: 1, .. })));
    let snapshot = Snapshot { number: 6, state_hash: Some(1), state: vec![1] };
    let outcome = Replay::restore(Sum::default(), &snapshot);
    assert!(matches!(outcome, Err(ReplayFailure::Restore { number: 6, .. })));
}

/// The first events boot the machine in one call.
#[test]
fn the_first_events_boot() {
    let mut options = hash_first();
    options.boot_events = 4;
    let mut replay = Replay::new(Sum::default());
    let report = replay.run_with(&mut Log::with_hashes(10, &[1, 2, 3]), &options, None, &mut ()).unwrap();
    assert_eq!(replay.machine().booted, 4);
    assert_eq!((report.applied, report.verified, report.unverifiable), (10, 7, 3));
    // The last boot event has a wrong hash. There is no earlier state to save.
    let mut log = Log::with_hashes(10, &[]);
    log.values[3].1[0] ^= 1;
    let dir = tempfile::tempdir().unwrap();
    let store = SnapshotStore::new(dir.path().join("states"), LogTag([0; 16]));
    let mut cannot = Replay::new(Sum { cannot_revert: true, ..Sum::default() });
    let outcome = cannot.run_with(&mut log, &options, Some(&store), &mut ());
    assert!(matches!(outcome, Err(ReplayError::Failure(ReplayFailure::Diverged(at))) if at.number == 4));
    assert!(store.load(u64::MAX).unwrap().snapshot.is_none());
}

/// Replays ten events, one of which fails. Returns the outcome, the last saved event, and the machine.
fn fail(at: u64, kind: FailureKind, times: u32) -> (Outcome, Option<u64>, Sum) {
    let dir = tempfile::tempdir().unwrap();
    let store = SnapshotStore::new(dir.path().join("states"), LogTag([0; 16]));
    let mut replay = Replay::new(Sum { fails: Some((at, kind, times)), ..Sum::default() });
    let outcome = replay.run_with(&mut Log::with_hashes(10, &[]), &hash_first(), Some(&store), &mut ());
    let saved = store.load(u64::MAX).unwrap().snapshot.map(|snapshot| snapshot.number);
    (outcome, saved, replay.into_machine())
}

/// If memory runs out, the machine frees memory and the event is applied again, up to three times in all. Other
/// failures are not retried.
#[test]
fn each_kind_of_failure_has_its_rule() {
    for times in 1..=2 {
        let (outcome, saved, machine) = fail(5, FailureKind::Memory, times);
        let report = outcome.unwrap();
        assert_eq!((report.retries, report.number, saved), (times.into(), 10, Some(10)));
        assert_eq!(machine.reclaimed, vec![Reclaim::Quick; times as usize]);
    }
    let cases = [
        (FailureKind::Memory, 3, 3),
        (FailureKind::Crash, 1, 1),
        (FailureKind::Deadline, 1, 1),
        (FailureKind::Unreadable, 1, 1),
    ];
    for (kind, times, expected_attempts) in cases {
        let (outcome, saved, machine) = fail(5, kind, times);
        let Err(ReplayError::Failure(ReplayFailure::Event { number: 5, kind: found, attempts, .. })) =
            outcome
        else {
            panic!("{kind:?}: {outcome:?}")
        };
        assert_eq!((found, attempts, saved), (kind, expected_attempts, Some(4)));
        assert_eq!(machine.total, sum_of(4));
    }
    // A lost machine has no state to save. An interrupted one has, and an interrupt is not an error.
    let (outcome, saved, _) = fail(5, FailureKind::Lost, 1);
    assert!(matches!(outcome, Err(ReplayError::Failure(ReplayFailure::Event { .. }))));
    assert_eq!(saved, None);
    let (outcome, saved, _) = fail(5, FailureKind::Interrupt, 1);
    assert_eq!((outcome.unwrap().end, saved), (End::Interrupted, Some(4)));
}

/// If no memory can be freed, the event is not applied again, and the error counts one attempt.
#[test]
fn an_attempt_that_was_not_made_is_not_counted() {
    let fails = Some((5, FailureKind::Memory, 1));
    let mut replay = Replay::new(Sum { fails, cannot_reclaim: true, ..Sum::default() });
    let outcome = replay.run_with(&mut Log::with_hashes(10, &[]), &hash_first(), None, &mut ());
    let Err(ReplayError::Failure(failure @ ReplayFailure::Event { .. })) = outcome else {
        panic!("{outcome:?}")
    };
    assert_eq!(failure.to_string(), "event 5 failed");
}

/// The state of a machine that did not boot or is lost cannot be saved by hand either. Other failures leave a state to
/// save.
#[test]
fn an_unusable_state_is_not_saved() {
    for (kind, boot_events, saved) in [
        (FailureKind::Crash, 0, Some(4)),
        (FailureKind::Lost, 0, None),
        (FailureKind::Crash, 6, None),
        (FailureKind::Lost, 6, None),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let store = SnapshotStore::new(dir.path().join("states"), LogTag([0; 16]));
        let mut replay = Replay::new(Sum { fails: Some((5, kind, 1)), ..Sum::default() });
        let options = hash_first().boot_events(boot_events);
        replay.run_with(&mut Log::with_hashes(10, &[]), &options, None, &mut ()).unwrap_err();
        let outcome = replay.save(&store, &mut ());
        assert_eq!(outcome.is_ok(), saved.is_some(), "{kind:?}, {boot_events}: {outcome:?}");
        let found = store.load(u64::MAX).unwrap().snapshot.map(|snapshot| snapshot.number);
        assert_eq!(found, saved, "{kind:?}, {boot_events}");
    }
    // A machine that boots at the second attempt has a state to save.
    let dir = tempfile::tempdir().unwrap();
    let store = SnapshotStore::new(dir.path().join("states"), LogTag([0; 16]));
    let mut replay = Replay::new(Sum { fails: Some((1, FailureKind::Memory, 1)), ..Sum::default() });
    let options = hash_first().boot_events(4).snapshot_every(2);
    replay.run_with(&mut Log::with_hashes(9, &[]), &options, Some(&store), &mut ()).unwrap_err();
    replay.run_with(&mut Log::with_hashes(9, &[]), &options, Some(&store), &mut ()).unwrap();
    assert_eq!(store.load(u64::MAX).unwrap().snapshot.map(|snapshot| snapshot.number), Some(9));
}

/// A strict replay ends at a wrong hash, with the state before it if the machine can revert. A soft one counts all wrong
/// hashes.
#[test]
fn wrong_hashes_are_found() {
    let wrong = || {
        let mut log = Log::with_hashes(10, &[4]);
        log.values[4].1[0] ^= 1;
        log.values[7].1[0] ^= 1;
        log
    };
    for cannot_revert in [false, true] {
        let mut replay = Replay::new(Sum { cannot_revert, ..Sum::default() });
        let dir = tempfile::tempdir().unwrap();
        let store = SnapshotStore::new(dir.path().join("states"), LogTag([0; 16]));
        let outcome = replay.run_with(&mut wrong(), &hash_first(), Some(&store), &mut ());
        let Err(ReplayError::Failure(ReplayFailure::Diverged(found))) = outcome else {
            panic!("{outcome:?}")
        };
        assert_eq!((found.number, found.found, found.last_agreeing), (5, sum_of(5).into(), Some(3)));
        let saved = store.load(u64::MAX).unwrap().snapshot.map(|snapshot| snapshot.number);
        assert_eq!(saved, if cannot_revert { None } else { Some(4) });
    }
    let mut soft = hash_first();
    soft.on_divergence = OnDivergence::Continue;
    // A soft replay accepts the state that a strict one did not save.
    let dir = tempfile::tempdir().unwrap();
    let store = SnapshotStore::new(dir.path().join("states"), LogTag([0; 16]));
    let mut replay = Replay::new(Sum { cannot_revert: true, ..Sum::default() });
    replay.run_with(&mut wrong(), &hash_first(), None, &mut ()).unwrap_err();
    replay.run_with(&mut wrong(), &soft, Some(&store), &mut ()).unwrap();
    assert_eq!(store.load(u64::MAX).unwrap().snapshot.map(|snapshot| snapshot.number), Some(10));
    let report = Replay::new(Sum::default()).run_with(&mut wrong(), &soft, None, &mut ()).unwrap();
    assert_eq!((report.diverged, report.verified, report.unverifiable), (2, 7, 1));
    assert_eq!(report.first_divergence.unwrap().number, 5);
}

/// A strict replay can go on after a wrong hash. It saves the state only after a later hash has matched.
#[test]
fn a_match_after_a_wrong_hash_is_saved() {
    for (without, saved) in [(&[6, 7, 8, 9, 10][..], None), (&[6, 7], Some(10))] {
        for every in [None, Some(1)] {
            let dir = tempfile::tempdir().unwrap();
            let store = SnapshotStore::new(dir.path().join("states"), LogTag([0; 16]));
            let mut log = Log::with_hashes(10, without);
            log.values[4].1[0] ^= 1;
            let mut replay = Replay::new(Sum { cannot_revert: true, ..Sum::default() });
            let mut options = hash_first();
            options.snapshot_every = every;
            replay.run_with(&mut log, &options, None, &mut ()).unwrap_err();
            replay.run_with(&mut log, &options, Some(&store), &mut ()).unwrap();
            let found = store.load(u64::MAX).unwrap().snapshot.map(|snapshot| snapshot.number);
            assert_eq!(found, saved, "every {every:?}, without the hashes of {without:?}");
        }
    }
}

/// A value that cannot be split is corruption.
#[test]
fn values_are_checked() {
    for value in [vec![], vec![1, 0, 0]] {
        let mut log = Log::with_hashes(10, &[]);
        log.values[5].1 = value;
        let mut replay = Replay::new(Sum::default());
        let outcome = replay.run_with(&mut log, &hash_first(), None, &mut ());
        assert!(matches!(outcome, Err(ReplayError::Failure(ReplayFailure::Value { number: 6, .. }))));
        assert_eq!(replay.number(), 5);
    }
}

/// A stopped replay can be continued with the same machine, without a store.
#[test]
fn stopped_replay_can_resume() {
    for stop in 1..=10 {
        let mut log = Log::with_hashes(10, &[]);
        let mut replay = Replay::new(Sum::default());
        let report = replay.run_with(&mut log, &hash_first(), None, &mut StopBefore(stop)).unwrap();
        assert_eq!((report.number, report.end), (stop - 1, End::Interrupted));
        // The source is read again from its beginning.
        let report = replay.run_with(&mut Log::with_hashes(10, &[]), &hash_first(), None, &mut ()).unwrap();
        assert_eq!((report.start, report.number, report.state_hash), (stop - 1, 10, Some(sum_of(10).into())));
    }
}

/// If a state cannot be saved because the disk is full, the replay ends, and the state in memory is good.
#[test]
fn failed_save_is_reported() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("not-a-directory");
    std::fs::write(&file, b"").unwrap();
    let store = SnapshotStore::new(Path::new(&file).join("states"), LogTag([0; 16]));
    let mut options = hash_first();
    options.snapshot_every = Some(3);
    let mut replay = Replay::new(Sum::default());
    let outcome = replay.run_with(&mut Log::with_hashes(10, &[]), &options, Some(&store), &mut ());
    assert!(matches!(outcome, Err(ReplayError::Failure(ReplayFailure::Snapshot(_)))), "{outcome:?}");
    assert_eq!((replay.number(), replay.machine().total), (3, sum_of(3)));
}
