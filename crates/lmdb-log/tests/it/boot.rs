//! Tests the start of a replay: a boot from several events in one step, and a pruned log.

use std::convert::Infallible;

use samestep_lmdb_log::{
    EpochLog, Index, Layout, LogTag, Record, Replay, ReplayError, ReplayFailure, ReplayOptions, ReplaySource,
    SnapshotStore, StateMachine, StoredValue,
};

/// The state is the number of events, and is also the hash.
#[derive(Default)]
struct Counter {
    count: u64,
    before: u64,
}

impl StateMachine for Counter {
    type Error = Infallible;

    fn boot(&mut self, payloads: &[Vec<u8>]) -> Result<(), Infallible> {
        self.count = payloads.len() as u64;
        Ok(())
    }

    fn apply(&mut self, _: u64, _: &[u8]) -> Result<(), Infallible> {
        self.before = self.count;
        self.count += 1;
        Ok(())
    }

    fn state_hash(&mut self) -> Option<u64> {
        Some(self.count)
    }

    fn snapshot(&mut self) -> Result<Vec<u8>, Infallible> {
        Ok(self.count.to_le_bytes().to_vec())
    }

    fn restore(&mut self, number: u64, _: &[u8]) -> Result<(), Infallible> {
        self.count = number;
        Ok(())
    }

    fn revert(&mut self) -> bool {
        self.count = self.before;
        true
    }
}

/// Events whose only byte is the hash of the state after them.
struct Hashes(&'static [u8], usize);

impl ReplaySource for Hashes {
    type Error = Infallible;

    fn next_record(&mut self) -> Result<Option<Record<'_>>, Infallible> {
        self.1 += 1;
        let payload = self.0.get(self.1 - 1..self.1);
        Ok(payload.map(|payload| Record { index: Index::new(self.1 as u64), payload }))
    }
}

/// If the hash after a boot is wrong, there is no earlier state. After a later event, the state before it is saved.
#[test]
fn a_boot_cannot_be_undone() {
    let options = ReplayOptions::default()
        .boot_events(3)
        .split_value(|value| Ok(StoredValue { state_hash: Some(value[0].into()), payload: value }));
    for (hashes, diverged, number, saved) in [(&[1, 2, 9, 4], 3, 3, None), (&[1, 2, 3, 9], 4, 3, Some(3))] {
        let dir = tempfile::tempdir().unwrap();
        let store = SnapshotStore::new(dir.path(), LogTag([0; 16]));
        let mut replay = Replay::new(Counter::default());
        let outcome = replay.run_with(&mut Hashes(hashes, 0), &options, Some(&store), &mut ());
        let Err(ReplayError::Failure(ReplayFailure::Diverged(found))) = outcome else {
            panic!("{outcome:?}")
        };
        assert_eq!((found.number, replay.number(), replay.machine().count), (diverged, number, 3));
        assert_eq!(store.load(u64::MAX).unwrap().snapshot.map(|snapshot| snapshot.number), saved);
    }
}

/// The log was chopped after event 5. Without a later event, no record shows the gap.
#[test]
fn a_replay_from_before_the_first_epoch_fails() {
    for last in [5, 7] {
        let dir = tempfile::tempdir().unwrap();
        samestep_test_support::lmdb::write_epoch(dir.path(), 5, last, 1);
        let log = EpochLog::open(dir.path(), Layout::VERE).unwrap();
        let run = |number| {
            let mut reader = log.reader(log.first().unwrap()).unwrap();
            Replay::standing_at(Counter::default(), number).run(&mut reader, &ReplayOptions::default())
        };
        assert!(matches!(run(4), Err(ReplayError::Failure(ReplayFailure::Gap { expected: 5, found: 6 }))));
        assert_eq!(run(5).unwrap().number, last);
    }
}

#[test]
fn a_restored_state_must_have_the_saved_hash() {
    let restore = |hash| {
        let snapshot = samestep_lmdb_log::Snapshot { number: 4, state_hash: Some(hash), state: Vec::new() };
        Replay::restore(Counter::default(), &snapshot).map(drop)
    };
    assert!(restore(4).is_ok());
    assert!(matches!(restore(5), Err(ReplayFailure::RestoredHash { number: 4, expected: 5, found: 4 })));
}
