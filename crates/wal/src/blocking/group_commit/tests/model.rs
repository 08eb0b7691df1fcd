//! Threads run random scripts at the same time, under a seeded schedule, while the disk fills and gets space again.
//!
//! Each thread interleaves two tasks, which share its handle. Threads may share one handle, too. A task's `sync`
//! confirms all its acknowledged changes, whatever errors any task has seen since. A change is acknowledged if its call
//! returned `Ok`, or if its ticket was dropped before a withdrawal.
//!
//! Every change has a payload of its own. In the end, each confirmed change must be in the log, and no refused one.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Waker};

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use samestep_replay_traits::Index;

use super::disk::{Faults, ScheduledDisk};
use super::{Log, POLICIES, block_on, join, open, threads};
use crate::blocking::sync::scheduled;
use crate::{CommitPolicy, Error, ReadError, StateRecord, SyncError};

#[derive(Clone, Copy, Debug)]
enum Step {
    /// Appends a record of this length.
    Append(usize),
    Wait(usize),
    Await(usize),
    DropTicket(usize),
    /// Polls the ticket once, and drops it.
    Cancel(usize),
    /// Keeps the ticket, and waits for it at the end of the script.
    Hold(usize),
    PutState,
    Mark,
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
        1 => len().prop_map(Step::Cancel),
        3 => len().prop_map(Step::Hold),
        2 => Just(Step::PutState),
        1 => Just(Step::Mark),
        4 => Just(Step::Sync),
        1 => Just(Step::Flush),
        1 => Just(Step::Rotate),
        1 => Just(Step::Prune),
        2 => Just(Step::Replay),
        2 => (0..3_u64, 1..8_u64).prop_map(|(after, count)| Step::Fill(after, count)),
    ]
}

/// Where a change is stored. Each state record has a slot of its own.
#[derive(Clone, Copy, Debug)]
enum Target {
    Entry(Index),
    Slot(u16),
}

/// The answers that the threads got.
#[derive(Default)]
struct Answers {
    confirmed: Vec<(Target, Vec<u8>)>,
    refused: Vec<Vec<u8>>,
}

fn run_script(
    wal: &Log,
    disk: &ScheduledDisk,
    thread: u8,
    script: &[(usize, Step)],
    answers: &Mutex<Answers>,
) {
    let mut tasks = [Vec::new(), Vec::new()];
    let mut held = Vec::new();
    for (number, &(task, step)) in (0..).zip(script) {
        let unsynced = &mut tasks[task];
        let payload = |len| [vec![thread, number], vec![7; len]].concat();
        let mut note = |outcome: Result<Target, Error>, payload| {
            match outcome {
                Ok(target) => unsynced.push((target, payload)),
                Err(_) => answers.lock().unwrap().refused.push(payload),
            }
            outcome.map(drop)
        };
        let outcome = match step {
            Step::Append(len) | Step::DropTicket(len) | Step::Cancel(len) => {
                note(append(wal, step, &payload(len)).map(Target::Entry), payload(len))
            }
            Step::Wait(len) | Step::Await(len) => match wal.append_ticket(&payload(len)) {
                Ok(mut ticket) => {
                    let waited =
                        if matches!(step, Step::Wait(_)) { ticket.wait() } else { block_on(&mut ticket) };
                    let change = (Target::Entry(ticket.index()), payload(len));
                    match ticket.try_outcome() {
                        Some(Ok(_)) => answers.lock().unwrap().confirmed.push(change),
                        Some(Err(_)) => answers.lock().unwrap().refused.push(change.1),
                        None => unsynced.push(change),
                    }
                    assert!(waited.is_err() || matches!(ticket.try_outcome(), Some(Ok(_))));
                    waited.map(drop).map_err(Error::from)
                }
                Err(error) => note(Err(error.into()), payload(len)),
            },
            Step::Hold(len) => match wal.append_ticket(&payload(len)) {
                Ok(ticket) => {
                    held.push((ticket, payload(len)));
                    Ok(())
                }
                Err(error) => note(Err(error.into()), payload(len)),
            },
            Step::Mark => {
                // The entry may be pruned or withdrawn in the meantime.
                let marked = wal.mark_snapshot(wal.last_index().unwrap_or(Index::new(0)), 0, &payload(0));
                assert!(!marked.is_err_and(|error| Error::from(error).is_poisoned()));
                Ok(())
            }
            Step::PutState => {
                let slot = u16::from_le_bytes([thread, number]);
                let stored =
                    wal.put_state(slot, &StateRecord { index: Index::new(0), aux: 0, payload: payload(0) });
                note(stored.map(|()| Target::Slot(slot)).map_err(Error::from), payload(0))
            }
            Step::Sync => {
                let synced = wal.sync().map(|()| answers.lock().unwrap().confirmed.append(unsynced));
                synced.map_err(Error::from)
            }
            Step::Flush => wal.flush().map_err(Error::from),
            Step::Rotate => wal.rotate().map_err(Error::from),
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
        }
    }
    for (ticket, payload) in held {
        let _repeated_by_try_outcome = ticket.wait();
        match ticket.try_outcome() {
            Some(Ok(index)) => answers.lock().unwrap().confirmed.push((Target::Entry(index), payload)),
            Some(Err(_)) => answers.lock().unwrap().refused.push(payload),
            None => {}
        }
    }
}

fn append(wal: &Log, step: Step, payload: &[u8]) -> Result<Index, Error> {
    if matches!(step, Step::Append(_)) {
        return Ok(wal.append(payload)?);
    }
    let mut ticket = wal.append_ticket(payload)?;
    if matches!(step, Step::Cancel(_)) {
        // After an error, a pinned record stays.
        let _outcome = Pin::new(&mut ticket).poll(&mut Context::from_waker(Waker::noop()));
    }
    // No other thread runs between this check and the drop.
    ticket.check_withdrawal().map_err(SyncError::from)?;
    Ok(ticket.index())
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

fn run(scripts: Vec<Vec<(usize, Step)>>, commit: CommitPolicy, shares_handle: bool, seed: u64) {
    let disk = ScheduledDisk::default();
    let wal = Arc::new(open(&disk, commit, 6, seed));
    let answers = Arc::new(Mutex::new(Answers::default()));
    let (shared, same_disk, all) = (Arc::clone(&wal), disk.clone(), Arc::clone(&answers));
    join(threads(&wal, 3, move |own, thread| {
        let wal = if shares_handle { &*shared } else { own };
        run_script(wal, &same_disk, thread, &scripts[usize::from(thread)], &all);
    }));
    let durable = wal.durable_index();
    disk.kill(wal);
    disk.set_faults(Faults::default());
    let wal = open(&disk, commit, 6, seed);
    let first = wal.first_index().unwrap_or(wal.next_index());
    let entries = replay(&wal, first).unwrap();
    let answers = answers.lock().unwrap();
    for (target, payload) in &answers.confirmed {
        let is_kept = match *target {
            Target::Entry(index) => {
                index < first || (entries.get(&index) == Some(payload) && Some(index) <= durable)
            }
            Target::Slot(slot) => wal.state(slot).is_some_and(|state| state.payload == *payload),
        };
        assert!(is_kept, "the confirmed {target:?} is lost");
    }
    let mut found = entries.into_values().chain(wal.states().map(|(_, state)| state.payload));
    assert!(!found.any(|payload| answers.refused.contains(&payload)), "a refused change is in the log");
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
        scripts in vec(vec((0..2_usize, step()), 0..14), 3),
        commit in prop::sample::select(&POLICIES[..]),
        shares_handle: bool,
        seed: u32,
    ) {
        scheduled::run(seed.into(), move || run(scripts, commit, shares_handle, seed.into()));
    }
}
