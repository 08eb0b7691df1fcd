//! Failures that other threads cause: each call reports what became of its own records.

use std::sync::{Arc, Mutex};

use samestep_replay_traits::Index;

use super::disk::{Faults, ScheduledDisk};
use super::{POLICIES, block_on, join, open, schedules, threads};
use crate::blocking::sync::scheduled;
use crate::{AppendError, CommitPolicy, LogId, Options, PruneError, SyncError, Wal};

#[test]
fn a_panic_under_the_lock_poisons_the_log() {
    let (wal, _) = Wal::open_on(
        ScheduledDisk::default().handle(),
        Options::create(LogId::new([7; 16])).segment_bytes(8192),
    )
    .unwrap();
    let panics = std::panic::AssertUnwindSafe(|| {
        let _state = wal.inner.shared.lock();
        panic!("on purpose");
    });
    std::panic::catch_unwind(panics).unwrap_err();
    assert!(matches!(wal.append(b"refused"), Err(AppendError::Poisoned(_))));
}

/// The log fails while threads wait until their records are written.
#[test]
fn flush_returns_when_the_disk_fails() {
    for commit in POLICIES {
        for seed in schedules() {
            scheduled::run(seed, move || {
                let disk = ScheduledDisk::default();
                let wal = open(&disk, commit, 50, seed);
                disk.set_faults(Faults { syncs_before_error: Some(seed % 3), ..Faults::default() });
                join(threads(&wal, 4, |wal, thread| {
                    if thread % 2 == 0 {
                        while wal.append(&[thread]).is_ok() && wal.sync().is_ok() {}
                    } else {
                        while wal.flush().is_ok() {}
                    }
                }));
            });
        }
    }
}

/// The disk is full after a record was written, but before its thread runs again. The append has succeeded.
#[test]
fn an_append_without_a_sync_fails_only_if_its_record_is_lost() {
    // Without a buffer, each append waits until its record is written.
    let options =
        Options::create(LogId::new([7; 16])).commit(CommitPolicy::NoSync).buffer_bytes(0).segment_bytes(8192);
    for seed in schedules() {
        let options = options.clone();
        scheduled::run(seed, move || {
            let disk = ScheduledDisk::default();
            let (wal, _) = Wal::open_on(disk.handle(), options).unwrap();
            let faults = Faults { writes_before_full: Some(1 + seed % 3), full_for: 1, ..Faults::default() };
            disk.set_faults(faults);
            let appended = Arc::new(Mutex::new(0));
            let count = Arc::clone(&appended);
            join(threads(&wal, 3, move |wal, thread| {
                for record in 0..3 {
                    if wal.append(&[thread, record]).is_ok() {
                        *count.lock().unwrap() += 1;
                    }
                }
            }));
            assert_eq!(wal.last_index().map_or(0, Index::get), *appended.lock().unwrap());
        });
    }
}

/// The disk is full when another thread writes the truncation. The call then fails, or the entries are gone.
#[test]
fn rolled_back_truncation_is_not_acknowledged() {
    for commit in [CommitPolicy::StrictSync, CommitPolicy::Group { max_bytes: 256 }] {
        for seed in schedules() {
            scheduled::run(seed, move || {
                let disk = ScheduledDisk::default();
                let wal = open(&disk, commit, 50, seed);
                for record in 0..3 {
                    wal.append(&[record]).unwrap();
                }
                disk.set_faults(Faults {
                    writes_before_full: Some(seed % 2),
                    full_for: 1,
                    ..Faults::default()
                });
                let truncated = Arc::new(Mutex::new(false));
                let is_truncated = Arc::clone(&truncated);
                join(threads(&wal, 3, move |wal, thread| {
                    if thread == 0 {
                        *is_truncated.lock().unwrap() = wal.truncate_suffix(Index::new(2)).is_ok();
                    } else {
                        let _full = wal.append(&[thread; 9]);
                    }
                }));
                let has_old_entry = wal.read(Index::new(2)).is_ok_and(|entry| entry.payload.len() != 9);
                assert!(!(*truncated.lock().unwrap() && has_old_entry), "entry 2 is truncated");
            });
        }
    }
}

/// A file that cannot be removed fails no call that waits for records.
#[test]
fn refused_removal_fails_no_append_and_blocks_no_waiter() {
    for commit in POLICIES {
        for seed in schedules() {
            scheduled::run(seed, move || {
                let disk = ScheduledDisk::default();
                let wal = open(&disk, commit, 50, seed);
                for record in 0..7 {
                    wal.append(&[record]).unwrap();
                    if record == 4 {
                        wal.rotate().unwrap();
                    }
                }
                disk.set_faults(Faults { refuses_removals: true, ..Faults::default() });
                assert!(matches!(wal.prune_through(Index::new(5)), Err(PruneError::Refused(_))));
                join(threads(&wal, 3, |wal, thread| {
                    for record in 0..2 {
                        let ticket = wal.append_ticket(&[thread, record]).unwrap();
                        match thread {
                            0 => drop(ticket.wait().unwrap()),
                            1 => drop(block_on(ticket).unwrap()),
                            _ => drop(wal.append(&[record]).unwrap()),
                        }
                    }
                }));
                assert!(matches!(wal.sync(), Ok(()) | Err(SyncError::Refused(_))));
                assert_eq!(wal.durable_index(), Some(Index::new(7 + 8)));
                disk.set_faults(Faults::default());
                wal.prune_through(Index::new(5)).unwrap();
                wal.close().unwrap();
            });
        }
    }
}

/// Several threads read an entry that is still in memory, and one of them writes it.
#[test]
fn a_refused_removal_fails_no_read() {
    for seed in schedules() {
        scheduled::run(seed, move || {
            let disk = ScheduledDisk::default();
            let wal = open(&disk, CommitPolicy::NoSync, 50, seed);
            wal.append(b"pruned").unwrap();
            wal.rotate().unwrap();
            disk.set_faults(Faults { refuses_removals: true, ..Faults::default() });
            assert!(matches!(wal.prune_through(Index::new(1)), Err(PruneError::Refused(_))));
            let index = wal.append(b"in memory").unwrap();
            join(threads(&wal, 3, move |wal, _| drop(wal.read(index).unwrap())));
        });
    }
}

/// All callers wait for their records, in one of three ways, and repeat the append after an error.
#[test]
fn repeated_appends_leave_no_duplicates() {
    for commit in POLICIES {
        for seed in schedules() {
            scheduled::run(seed, move || {
                let disk = ScheduledDisk::default();
                let wal = open(&disk, commit, 3, seed);
                let full_for = 1 + seed % 11;
                disk.set_faults(Faults { writes_before_full: Some(seed % 5), full_for, ..Faults::default() });
                join(threads(&wal, 4, move |wal, thread| {
                    let append = || match thread {
                        0 if commit.is_durable_on_return() => wal.append(&[thread]).is_ok(),
                        1 => wal.append_ticket(&[thread]).is_ok_and(|ticket| block_on(ticket).is_ok()),
                        _ => wal.append_ticket(&[thread]).is_ok_and(|ticket| ticket.wait().is_ok()),
                    };
                    for _ in 0..2 {
                        while !append() {}
                    }
                }));
                assert_eq!(wal.last_index(), Some(Index::new(8)), "{commit:?}");
            });
        }
    }
}

/// A ticket that is never waited for follows the record of a blocking append, which then cannot be withdrawn.
#[test]
fn a_pinned_append_waits_for_space() {
    let pinned = Arc::new(Mutex::new(0));
    for seed in schedules() {
        let pinned = Arc::clone(&pinned);
        scheduled::run(seed, move || {
            let disk = ScheduledDisk::default();
            let wal = open(&disk, CommitPolicy::StrictSync, 50, seed);
            disk.set_faults(Faults { writes_before_full: Some(0), full_for: 9, ..Faults::default() });
            join(threads(&wal, 2, move |wal, thread| {
                if thread == 1 {
                    return drop(wal.append_ticket(b"dropped"));
                }
                let outcome = wal.append(b"blocking");
                disk.set_faults(Faults::default());
                let entries = wal.entries(wal.indices(), u64::MAX).unwrap();
                assert_eq!(outcome.is_ok(), entries.iter().any(|entry| entry.payload == b"blocking"[..]));
                *pinned.lock().unwrap() += usize::from(outcome.is_ok());
            }));
        });
    }
    assert!(*pinned.lock().unwrap() > 0, "no schedule has pinned the append");
}

/// The disk stays full, and another thread's ticket may follow the record of a blocking append. Returns the number of
/// schedules in which the ticket was withdrawn with the append, and in which the log was poisoned.
fn append_before_a_ticket(holds_ticket: bool) -> (usize, usize) {
    let counts = Arc::new(Mutex::new((0, 0)));
    for commit in [CommitPolicy::StrictSync, CommitPolicy::NoSync] {
        for seed in schedules() {
            let counts = Arc::clone(&counts);
            scheduled::run(seed, move || {
                let disk = ScheduledDisk::default();
                let options = Options::create(LogId::new([7; 16])).commit(commit).segment_bytes(8192);
                let buffer_bytes = if commit.is_durable_on_return() { 4096 } else { 0 };
                let (wal, _) = Wal::open_on(disk.handle(), options.buffer_bytes(buffer_bytes)).unwrap();
                disk.set_faults(Faults { writes_before_full: Some(0), full_for: 999, ..Faults::default() });
                let outcome = Arc::new(Mutex::new(None));
                let result = Arc::clone(&outcome);
                let appender = threads(&wal, 1, move |wal, _| {
                    let appended = wal.append(b"blocking");
                    *result.lock().unwrap() = Some(appended);
                });
                (0..seed % 8).for_each(|_| scheduled::step());
                let ticket = wal.append_ticket(b"ticket").ok().filter(|_| holds_ticket);
                join(appender);
                disk.set_faults(Faults::default());
                let error = outcome.lock().unwrap().take().unwrap().unwrap_err();
                if let AppendError::Poisoned(cause) = error {
                    assert!(cause.is_no_space());
                    assert!(matches!(wal.sync(), Err(SyncError::Poisoned(_))));
                    assert!(matches!(wal.close(), Err(SyncError::Poisoned(_))));
                    counts.lock().unwrap().1 += 1;
                    return;
                }
                assert!(matches!(error, AppendError::NoSpace(_)));
                let entries = wal.entries(wal.indices(), u64::MAX).unwrap();
                assert!(entries.iter().all(|entry| entry.payload == b"ticket"[..]));
                if let Some(ticket) = ticket {
                    assert_eq!(ticket.wait().is_err(), entries.is_empty());
                    counts.lock().unwrap().0 += usize::from(entries.is_empty());
                }
            });
        }
    }
    *counts.lock().unwrap()
}

#[test]
fn an_append_withdraws_the_held_tickets_that_follow_it() {
    let (withdrawn, poisoned) = append_before_a_ticket(true);
    assert!(withdrawn > 0, "no schedule has put the ticket after the append");
    assert_eq!(poisoned, 0);
}

#[test]
fn an_append_that_stays_pinned_poisons_the_log() {
    let (_, poisoned) = append_before_a_ticket(false);
    assert!(poisoned > 0, "no schedule has pinned the append");
}

/// Other threads request the failing write again and again. A prune must still return.
#[test]
fn syncs_on_a_full_disk_do_not_starve_a_prune() {
    for seed in schedules() {
        scheduled::run(seed, move || {
            let disk = ScheduledDisk::default();
            let wal = open(&disk, CommitPolicy::NoSync, 50, seed);
            wal.append(b"kept").unwrap();
            disk.set_faults(Faults { writes_before_full: Some(0), full_for: u64::MAX, ..Faults::default() });
            let others = threads(&wal, 3, |wal, _| while wal.sync().is_err() {});
            assert!(matches!(wal.prune_through(Index::new(0)), Err(PruneError::NoSpace(_))));
            disk.set_faults(Faults::default());
            join(others);
            assert_eq!(wal.durable_index(), Some(Index::new(1)));
        });
    }
}

/// A record can become durable just before the log fails. Its ticket then says so.
#[test]
fn durable_record_is_acknowledged_when_the_disk_fails() {
    for commit in [CommitPolicy::StrictSync, CommitPolicy::Group { max_bytes: 256 }] {
        for seed in 0..4 * schedules().end {
            scheduled::run(seed, move || {
                let disk = ScheduledDisk::default();
                let wal = open(&disk, commit, 50, seed);
                disk.set_faults(Faults { syncs_before_error: Some(1 + seed % 3), ..Faults::default() });
                join(threads(&wal, 4, |wal, thread| {
                    while let Ok(ticket) = wal.append_ticket(&[thread]) {
                        let is_refused = ticket.wait().is_err();
                        assert!(!is_refused || wal.last_index() < Some(ticket.index()), "it is in the log");
                    }
                }));
            });
        }
    }
}
