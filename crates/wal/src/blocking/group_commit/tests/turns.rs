//! Calls that need exclusive access, among threads and futures that append.

use std::time::Duration;

use samestep_replay_traits::Index;
use samestep_test_support::wait_until;

use super::disk::ScheduledDisk;
use super::{POLICIES, block_on, join, open, schedules, threads};
use crate::CommitPolicy;
use crate::blocking::sync::scheduled;

/// A leader may leave the rest of its work to a call that needs exclusive access and then has nothing to do.
#[test]
fn no_op_call_leaves_no_future_pending() {
    for commit in POLICIES {
        for seed in schedules() {
            scheduled::run(seed, move || {
                let wal = open(&ScheduledDisk::default(), commit, 50, seed);
                block_on(wal.append_ticket(b"starts the background thread").unwrap()).unwrap();
                join(threads(&wal, 3, |wal, thread| match thread {
                    0 => drop(block_on(wal.append_ticket(b"a").unwrap()).unwrap()),
                    1 => drop(wal.append_ticket(b"b").unwrap().wait().unwrap()),
                    _ => assert!(wal.mark_snapshot(Index::new(1_000), 0, b"").is_err()),
                }));
            });
        }
    }
}

/// A thread that appends in a loop could otherwise delay a prune or a close for as long as it likes.
#[test]
fn no_later_append_overtakes_a_call_that_waits_for_exclusive_access() {
    for commit in [CommitPolicy::StrictSync, CommitPolicy::Group { max_bytes: 256 }] {
        for seed in schedules() {
            scheduled::run(seed, move || {
                let wal = open(&ScheduledDisk::default(), commit, 50, seed);
                wal.append(b"to rotate").unwrap();
                join(threads(&wal, 2, |wal, thread| {
                    if thread == 0 {
                        wal.rotate().unwrap();
                    } else {
                        for record in 0..5 {
                            let waits = wal.inner.shared.lock().candidates > 0;
                            wal.append(&[record]).unwrap();
                            assert!(!waits || wal.segment_count() > 1, "the rotation comes first");
                        }
                    }
                }));
            });
        }
    }
}

/// The background thread sleeps when the log is truncated or marked. It must also sync the records that follow.
#[test]
fn an_interval_starts_with_a_truncation_or_a_mark() {
    for truncates in [true, false] {
        let wal = open(&ScheduledDisk::default(), CommitPolicy::Interval(Duration::from_millis(1)), 50, 2);
        wal.append(b"a").unwrap();
        wal.append_ticket(b"b").unwrap().wait().unwrap();
        wait_until("the background thread sleeps", || wal.inner.shared.lock().background.sleeps);
        if truncates {
            wal.truncate_suffix(Index::new(2)).unwrap();
        } else {
            wal.mark_snapshot(Index::new(1), 0, b"mark").unwrap();
        }
        let index = wal.append_ticket(b"c").unwrap().index();
        wait_until("the record is durable", || wal.durable_index() == Some(index));
    }
}
