//! Threads run random scripts at the same time, under a seeded schedule, while the disk fills and gets space again.
//!
//! Every record has a payload of its own. In the end, each confirmed record must be at its index, and no refused one
//! may be in the log.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use samestep_replay_traits::Index;

use super::disk::{Faults, ScheduledDisk};
use super::{Log, POLICIES, block_on, join, open, threads};
use crate::blocking::sync::scheduled;
use crate::{CommitPolicy, Error, ReadError};

#[derive(Clone, Copy, Debug)]
enum Step {
    /// Appends a record of this length.
    Append(usize),
    Wait(usize),
    Await(usize),
    DropTicket(usize),
    Sync,
    Flush,
    Rotate,
    Prune,
    Replay,
    /// After some more writes, some fail.
    Fill(u64, u64),
}

fn step() -> impl Strategy<Value = Step> {
    let len = || prop_oneof![3 => Just(9_usize), 1 => Just(1500)];
    prop_oneof![
        5 => len().prop_map(Step::Append),
        2 => len().prop_map(Step::Wait),
        2 => len().prop_map(Step::Await),
        3 => len().prop_map(Step::DropTicket),
        4 => Just(Step::Sync),
        1 => Just(Step::Flush),
        1 => Just(Step::Rotate),
        1 => Just(Step::Prune),
        2 => Just(Step::Replay),
        2 => (0..3_u64, 1..3_u64).prop_map(|(after, count)| Step::Fill(after, count)),
    ]
}

/// The answers that the threads got.
#[derive(Default)]
struct Answers {
    confirmed: Vec<(Index, Vec<u8>)>,
    refused: Vec<Vec<u8>>,
}

fn run_script(wal: &Log, disk: &ScheduledDisk, thread: u8, script: &[Step], answers: &Mutex<Answers>) {
    let mut unsynced = Vec::new();
    for (number, &step) in (0..).zip(script) {
        let payload = |len| [vec![thread, number], vec![7; len]].concat();
        let outcome = match step {
            Step::Append(len) | Step::DropTicket(len) | Step::Wait(len) | Step::Await(len) => {
                let outcome = append(wal, step, &payload(len));
                match (&outcome, step) {
                    (Ok(index), Step::Append(_) | Step::DropTicket(_)) => {
                        unsynced.push((*index, payload(len)));
                    }
                    (Ok(index), _) => answers.lock().unwrap().confirmed.push((*index, payload(len))),
                    (Err(_), _) => answers.lock().unwrap().refused.push(payload(len)),
                }
                outcome.map(drop)
            }
            Step::Sync => {
                let synced = wal.sync().map(|()| answers.lock().unwrap().confirmed.append(&mut unsynced));
                synced.map_err(Error::from)
            }
            Step::Flush => wal.flush().map_err(Error::from),
            Step::Rotate => wal.rotate().map_err(Error::from),
            // The errors of the following calls do not count as the report of a loss.
            Step::Prune => {
                let pruned = wal.prune_through(Index::new(wal.next_index().get() / 3));
                assert!(pruned.map_err(Error::from).err().is_none_or(|error| error.is_no_space()));
                Ok(())
            }
            Step::Replay => {
                let replayed = replay(wal, Index::new(wal.next_index().get() / 4 + 1));
                assert!(!matches!(replayed, Err(ReadError::Corrupt(_) | ReadError::Poisoned(_))));
                Ok(())
            }
            Step::Fill(after, full_for) => {
                disk.set_faults(Faults { writes_before_full: Some(after), full_for, ..Faults::default() });
                Ok(())
            }
        };
        if let Err(error) = outcome {
            assert!(error.is_no_space(), "{step:?}: {error:?}");
            unsynced.clear();
        }
    }
}

fn append(wal: &Log, step: Step, payload: &[u8]) -> Result<Index, Error> {
    Ok(match step {
        Step::Wait(_) => wal.append_ticket(payload)?.wait()?,
        Step::Await(_) => block_on(wal.append_ticket(payload)?)?,
        Step::DropTicket(_) => wal.append_ticket(payload)?.index(),
        _ => wal.append(payload)?,
    })
}

/// Returns the entries from `from` on, and checks that none is omitted.
fn replay(wal: &Log, from: Index) -> Result<BTreeMap<Index, Vec<u8>>, ReadError> {
    let (mut reader, mut entries) = (wal.reader_exact(from)?, BTreeMap::new());
    while let Some(entry) = reader.next_entry()? {
        assert_eq!(entry.index.get(), from.get() + entries.len() as u64, "an entry is omitted");
        entries.insert(entry.index, entry.payload.to_vec());
    }
    Ok(entries)
}

fn run(scripts: Vec<Vec<Step>>, commit: CommitPolicy, shares_handle: bool, seed: u64) {
    let disk = ScheduledDisk::default();
    let wal = Arc::new(open(&disk, commit, 6, seed));
    let answers = Arc::new(Mutex::new(Answers::default()));
    let (shared, same_disk, all) = (Arc::clone(&wal), disk.clone(), Arc::clone(&answers));
    join(threads(&wal, 3, move |own, thread| {
        let wal = if shares_handle { &*shared } else { own };
        run_script(wal, &same_disk, thread, &scripts[usize::from(thread)], &all);
    }));
    let durable = wal.durable_index();
    // As in a kill, nothing is closed.
    drop(wal);
    disk.set_faults(Faults::default());
    disk.unlock();
    let wal = open(&disk, commit, 6, seed);
    let first = wal.first_index().unwrap_or(wal.next_index());
    let entries = replay(&wal, first).unwrap();
    let answers = answers.lock().unwrap();
    for (index, payload) in answers.confirmed.iter().filter(|(index, _)| *index >= first) {
        assert!(entries.get(index) == Some(payload), "the confirmed entry {index} is lost");
        assert!(Some(*index) <= durable, "the confirmed entry {index} is not durable");
    }
    assert!(!entries.values().any(|entry| answers.refused.contains(entry)), "a refused record is in the log");
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: samestep_test_support::size(200, 5000),
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn confirmed_records_are_kept_and_refused_ones_are_not(
        scripts in vec(vec(step(), 0..12), 3),
        commit in prop::sample::select(&POLICIES[..]),
        shares_handle: bool,
        seed: u32,
    ) {
        scheduled::run(seed.into(), move || run(scripts, commit, shares_handle, seed.into()));
    }
}
