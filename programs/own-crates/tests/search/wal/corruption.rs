//! The disk corrupts and loses durable bytes. Each way to read a log returns the right record or an error.

use std::fs;
use std::num::NonZeroUsize;
use std::ops::ControlFlow;

use programs_common::Fallible;
use samestep_sim::runner::Attrition;
use samestep_sim::storage::{DiskFaultRates, StorageConfiguration};
use samestep_sim::{Chaos, Check, assert_sometimes};
use samestep_wal::verify::{Depth, Verify};
use samestep_wal::{Disk, Index, OpenError, ReadError, ReadOnlyDisk, TailModel, Wal};

use super::{BAD_DISKS, millis, options, tolerate};
use crate::store::{self, id_of, payload, random, start_number};

#[test]
fn no_read_returns_a_corrupt_record() {
    programs_support::require_guests!();
    let report = Check::new().seeds(24).without_regressions().report(|test| {
        let variant = test.pick(8) | BAD_DISKS;
        let rates = DiskFaultRates::default()
            .bit_rots_per_second(2.0)
            .latent_errors_per_second(0.1)
            .read_errors_per_second(0.1)
            .misdirected_reads_per_second(0.2)
            .misdirected_writes_per_second(0.2)
            .phantom_writes_per_second(0.2);
        let disk = StorageConfiguration::default().crash_fault_probability(0.1).rates(rates);
        let crashes = Attrition::default().recovery(millis(1..10));
        store::define::<NoFacts>(test, serve, variant, Chaos::none().storage(disk).attrition(crashes));
    });
    println!("{}", report.text());
    assert!(report.is_ok());
    let reached = report.assertions();
    assert!(reached.len() == 3 && reached.values().all(|stats| stats.successes > 0), "{reached:?}");
}

/// Each record names its own index, so the program judges its reads itself.
#[derive(Default)]
struct NoFacts;

impl store::Model for NoFacts {
    fn handle(&mut self, verb: &str, _: &[u64]) {
        panic!("unknown fact {verb}");
    }
}

/// After an error, an operator verifies the log, and then replaces it.
#[expect(clippy::unnecessary_wraps, reason = "the main function of a store returns a result")]
fn serve() -> Fallible {
    let outcome = work();
    let error = outcome.as_ref().err();
    let is_refused = error.is_some_and(|it| matches!(it.downcast_ref(), Some(OpenError::Corrupt(_))));
    assert_sometimes!(is_refused, "an open finds corruption");
    let is_unreadable = error.is_some_and(|it| matches!(it.downcast_ref(), Some(ReadError::Corrupt(_))));
    assert_sometimes!(is_unreadable, "a read finds corruption");
    if tolerate(outcome).is_none() {
        tolerate(verify());
        tolerate(fs::remove_dir_all(DIRECTORY).map_err(Into::into));
    }
    Ok(())
}

fn work() -> Fallible {
    let (wal, _) = Wal::open(DIRECTORY, options())?;
    for _ in 0..=random(24) {
        wal.append(&payload(start_number() * INDICES + wal.next_index().get()))?;
    }
    wal.sync()?;
    let last = wal.last_index().expect("the log must have an entry");
    wal.mark_snapshot(last, 0, b"snapshot")?;
    if random(4) == 0 { read(&Wal::open_read_only(DIRECTORY)?.0) } else { read(&wal) }?;
    if random(2) == 0 { Ok(wal.close()?) } else { Ok(()) }
}

/// Reads all entries in one of five ways.
fn read<D: Disk + Send + 'static>(wal: &Wal<D>) -> Fallible {
    let (first, end) = (Index::new(1), wal.next_index());
    let mut next = first.get();
    let mut check = |index: Index, bytes: &[u8]| {
        assert_eq!((index.get(), id_of(bytes) % INDICES), (next, next), "a read must return its own record");
        next += 1;
    };
    match random(5) {
        0 => {
            for index in (first.get()..end.get()).map(Index::new) {
                check(index, &wal.read(index)?.payload);
            }
        }
        1 => wal.entries(first..end, u64::MAX)?.iter().for_each(|entry| check(entry.index, &entry.payload)),
        2 => {
            let mut reader = wal.reader_exact(first)?;
            while let Some(entry) = reader.next_entry()? {
                check(entry.index, entry.payload);
            }
        }
        3 => {
            let mut follower = wal.follow(first);
            while let Some(entry) = follower.next_entry(wal)? {
                check(entry.index, entry.payload);
            }
        }
        _ => {
            let _end = wal.replay_parallel(first, NonZeroUsize::new(2).unwrap(), |entry| {
                check(entry.index, entry.payload);
                ControlFlow::<()>::Continue(())
            })?;
        }
    }
    assert_eq!(next, end.get(), "a read without an error must return each entry");
    Ok(())
}

fn verify() -> Fallible {
    let (mut disk, mut verify) =
        (ReadOnlyDisk::new(DIRECTORY), Verify::new(Depth::Frames, TailModel::Sector));
    while let Some(mut op) = verify.poll_op() {
        let outcome = disk.perform(&mut op);
        verify.handle_completion(op, outcome)?;
    }
    while let Some(finding) = verify.poll_finding() {
        let is_explained = !finding.loss().is_empty() && !finding.advice().is_empty();
        assert!(is_explained, "a finding must state its loss and its remedy: {finding:?}");
        assert_sometimes!(true, "the operator gets a finding");
    }
    Ok(())
}

const DIRECTORY: &str = "data/log";
/// The id of a record is its index, plus this number for each start of the program.
const INDICES: u64 = 100_000;
