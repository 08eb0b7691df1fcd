//! The fast path of an append is taken only if no rare condition holds, and writes the same bytes as the other path.

use std::io;

use samestep_replay_traits::Index;

use super::Log;
use super::disk::ScheduledDisk;
use crate::blocking::group_commit::{Exclusive, Fields};
use crate::op::Op;
use crate::options::Options;
use crate::{CommitPolicy, LogId, NewRecord, Wal};

fn open(disk: &ScheduledDisk, change: fn(&mut Options), commit: CommitPolicy) -> Log {
    let mut options = Options::create(LogId::new([7; 16])).commit(commit).segment_bytes(8192);
    change(&mut options);
    Wal::open_on(disk.handle(), options).unwrap().0
}

/// Performs all operations of the log. Those that remove files fail.
fn perform_but_remove_nothing(log: &mut crate::log::Log) {
    while let Some(op) = log.poll_op() {
        let is_refused = matches!(op, Op::Remove { .. });
        let outcome = if is_refused { Err(io::ErrorKind::PermissionDenied.into()) } else { Ok(0) };
        assert_eq!(log.handle_completion(op, outcome).is_err(), is_refused);
    }
}

#[test]
fn each_rare_condition_alone_ends_the_fast_path() {
    type Case = (&'static str, fn(&mut Fields));
    let cases: [Case; 12] = [
        ("the log is closed", |state| state.is_closed = true),
        ("tickets wait in the backlog", |state| drop(state.defer(&[NewRecord::new(b"deferred")]).unwrap())),
        ("a call has exclusive access", |state| state.exclusive = Some(Exclusive::KeepsIndices)),
        ("a thread waits for an index", |state| state.watchers = 1),
        ("the preparer sleeps", |state| state.background.preparer_sleeps = true),
        ("everything is synced", |state| {
            state.log.request_sync().unwrap();
            perform_but_remove_nothing(&mut state.log);
        }),
        ("the log has failed", |state| {
            // Only records that are not written are lost with it.
            state.log.request_flush().unwrap();
            perform_but_remove_nothing(&mut state.log);
            state.log.poison_by_driver("a test");
        }),
        ("a write has failed", |state| {
            state.log.request_flush().unwrap();
            let write = state.log.poll_op().unwrap();
            state.log.handle_completion_keeping(write, Err(io::ErrorKind::StorageFull.into())).unwrap_err();
            perform_but_remove_nothing(&mut state.log);
        }),
        ("a rotation is requested", |state| state.log.request_rotate().unwrap()),
        ("a rotation is running", |state| {
            state.log.request_rotate().unwrap();
            while !matches!(state.log.poll_op().unwrap(), Op::Create { .. }) {
                state.log.handle_completion(Op::SyncDir, Ok(0)).unwrap();
            }
        }),
        ("`wal.meta` is out of date", |state| {
            state.log.request_sync().unwrap();
            perform_but_remove_nothing(&mut state.log);
            state.log.stage(&[NewRecord::new(b"not synced")]).unwrap();
            state.log.finish_close().unwrap();
        }),
        ("a removal has failed", |state| {
            state.log.request_rotate().unwrap();
            perform_but_remove_nothing(&mut state.log);
            state.log.stage(&[NewRecord::new(b"not synced")]).unwrap();
            state.log.prune_through(Index::new(2)).unwrap();
            perform_but_remove_nothing(&mut state.log);
        }),
    ];
    for (condition, arise) in cases {
        let wal = open(&ScheduledDisk::default(), |_| {}, CommitPolicy::NoSync);
        wal.append(b"allows the fast path").unwrap();
        let mut state = wal.inner.shared.lock();
        assert!(state.append_fast(&NewRecord::new(b"takes it")).is_some(), "before: {condition}");
        arise(&mut state);
        assert_eq!(state.append_fast(&NewRecord::new(b"too late")), None, "at once: {condition}");
        state.renew_fast_path();
        assert_eq!(state.append_fast(&NewRecord::new(b"too late")), None, "{condition}");
        // The state is forged, so the drop must not wait for a thread or an operation.
        state.is_closed = true;
    }
}

#[test]
fn an_append_that_must_be_durable_has_no_fast_path() {
    for commit in [CommitPolicy::StrictSync, CommitPolicy::Group { max_bytes: 4096 }] {
        let wal = open(&ScheduledDisk::default(), |_| {}, commit);
        let _ticket = wal.append_ticket(b"not synced").unwrap();
        let mut state = wal.inner.shared.lock();
        state.renew_fast_path();
        assert_eq!(state.append_fast(&NewRecord::new(b"must be synced")), None);
    }
}

/// Two logs get the same appends. One of them never takes the fast path.
#[test]
fn both_paths_write_the_same_bytes_at_the_same_time() {
    let changes: [fn(&mut Options); 3] =
        [|_| {}, |options| options.buffer_bytes = 300, |options| options.force_rotate_every = Some(3)];
    for change in changes {
        let disks = [(); 2].map(|()| ScheduledDisk::default());
        let [fast, slow] = disks.each_ref().map(|disk| open(disk, change, CommitPolicy::NoSync));
        for round in 0..500_usize {
            let payload = vec![1; round * 37 % 150];
            // Any assignment ends the fast path.
            slow.inner.shared.lock().watchers = 0;
            assert_eq!(fast.append(&payload).unwrap(), slow.append(&payload).unwrap());
            assert_eq!(disks[0].files(), disks[1].files(), "after append {round}");
            assert_eq!(fast.segment_count(), slow.segment_count());
        }
        assert_eq!(fast.metrics().appended_bytes, slow.metrics().appended_bytes);
    }
}
