//! The expected behaviour of a log, as lists in memory. Scripts run on the model and on the real log.

use std::collections::BTreeMap;

use samestep_wal::{CommitPolicy, Disk, Error, Index, NewRecord, OpenError, SnapshotError, StateRecord, Wal};

/// A call of a script. Its payload is generated from a number, so that printed scripts are short.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Call {
    Append {
        seed: u8,
        len: usize,
    },
    Batch {
        seed: u8,
        lens: [usize; 3],
    },
    State {
        slot: u16,
        seed: u8,
    },
    Truncate {
        back: u64,
    },
    Prune {
        front: u64,
    },
    /// Marks a snapshot of all but the last `back` entries, if there are any.
    Mark {
        back: u64,
        seed: u8,
    },
    /// Restarts the log this far after its end, without the entries in between.
    Restart {
        ahead: u64,
    },
    Rotate,
    Sync,
}

/// The contents of a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Model {
    pub(crate) first: u64,
    pub(crate) entries: BTreeMap<u64, (u64, Vec<u8>)>,
    pub(crate) next: u64,
    pub(crate) states: BTreeMap<u16, Vec<u8>>,
    pub(crate) mark: Option<(u64, u64, Vec<u8>)>,
}

impl Model {
    pub(crate) fn new() -> Self {
        Self { first: 1, entries: BTreeMap::new(), next: 1, states: BTreeMap::new(), mark: None }
    }

    pub(crate) fn apply(&mut self, call: Call) {
        match call {
            Call::Append { seed, len } => self.push(seed, len),
            Call::Batch { seed, lens } => {
                for (at, len) in lens.into_iter().enumerate() {
                    self.push(seed.wrapping_add(u8::try_from(at).unwrap()), len);
                }
            }
            Call::State { slot, seed } => drop(self.states.insert(slot, payload(seed, 9))),
            Call::Truncate { back } => {
                let from = self.next.saturating_sub(back).max(self.first);
                drop(self.entries.split_off(&from));
                self.mark.take_if(|(index, ..)| *index >= from);
                self.next = from;
            }
            Call::Mark { back, seed } => {
                let index = self.next.wrapping_sub(1 + back);
                if self.entries.contains_key(&index) {
                    self.mark = Some((index, seed.into(), payload(seed, 9)));
                }
            }
            Call::Prune { front } => {
                self.first = (self.first + front).min(self.next);
                self.entries = self.entries.split_off(&self.first);
            }
            Call::Restart { ahead } => {
                self.next += ahead;
                self.first = self.next;
                self.entries.clear();
            }
            Call::Rotate | Call::Sync => {}
        }
    }

    fn push(&mut self, seed: u8, len: usize) {
        self.entries.insert(self.next, (seed.into(), payload(seed, len)));
        self.next += 1;
    }
}

/// Bytes without zeros and without long runs, so that a missing byte is noticed.
pub(crate) fn payload(seed: u8, len: usize) -> Vec<u8> {
    let byte = |at: usize| 0xa5 ^ u8::try_from((usize::from(seed) * 7 + at * 13) % 83).unwrap();
    (0..len).map(byte).collect()
}

/// Why a call failed. It replaces the error types of the different calls.
#[derive(Debug)]
pub(crate) enum CallError {
    NoSpace,
    Poisoned,
}

/// Runs `call` on `wal`. Only a full or a failed disk may keep it from succeeding.
pub(crate) fn run<D: Disk>(wal: &mut Wal<D>, call: Call) -> Result<(), CallError> {
    try_run(wal, call).map_err(classify)
}

/// Runs `call` on `wal`.
pub(crate) fn try_run<D: Disk>(wal: &Wal<D>, call: Call) -> Result<(), Error> {
    match call {
        Call::Append { seed, len } => {
            let bytes = payload(seed, len);
            wal.append(NewRecord::new(&bytes).with_aux(seed.into()))?;
        }
        Call::Batch { seed, lens } => {
            let seeds = [0, 1, 2].map(|at: u8| seed.wrapping_add(at));
            let bytes: Vec<Vec<u8>> = seeds.iter().zip(lens).map(|(&seed, len)| payload(seed, len)).collect();
            let records = bytes.iter().zip(seeds);
            let records: Vec<NewRecord<'_>> =
                records.map(|(bytes, seed)| NewRecord::new(bytes).with_aux(seed.into())).collect();
            wal.append_batch(&records)?;
        }
        Call::State { slot, seed } => {
            let record = StateRecord { index: Index::new(3), aux: 4, payload: payload(seed, 9) };
            wal.put_state(slot, &record)?;
        }
        Call::Truncate { back } => {
            let first = wal.first_index().unwrap_or(wal.next_index());
            let from = wal.next_index().get().saturating_sub(back).max(first.get());
            wal.truncate_suffix(Index::new(from))?;
        }
        Call::Prune { front } => {
            let first = wal.first_index().unwrap_or(wal.next_index());
            let Some(through) = (first.get() + front).checked_sub(1) else { return Ok(()) };
            wal.prune_through(Index::new(through))?;
        }
        Call::Mark { back, seed } => {
            let index = Index::new(wal.next_index().get().wrapping_sub(1 + back));
            match wal.mark_snapshot(index, seed.into(), &payload(seed, 9)) {
                Err(SnapshotError::NotInLog { .. }) => {
                    assert!(wal.first_index().is_none_or(|first| index < first) || index >= wal.next_index());
                }
                outcome => outcome?,
            }
        }
        Call::Restart { ahead } => {
            wal.restart_at(Index::new(wal.next_index().get() + ahead))?;
        }
        Call::Rotate => wal.rotate()?,
        Call::Sync => wal.sync()?,
    }
    Ok(())
}

pub(crate) fn classify(error: impl Into<Error>) -> CallError {
    match error.into() {
        error if error.is_no_space() => CallError::NoSpace,
        error if error.is_poisoned() => CallError::Poisoned,
        other => panic!("{other}"),
    }
}

/// All contents of `wal`, read in order and, depending on `by_index`, also one by one.
pub(crate) fn contents<D: Disk>(
    wal: &mut Wal<D>,
    by_index: ByIndex,
) -> Result<Model, samestep_wal::ReadError> {
    let mut entries = BTreeMap::new();
    let mut reader = wal.reader(Index::new(0))?;
    while let Some(entry) = reader.next_entry()? {
        entries.insert(entry.index.get(), (entry.aux, entry.payload.to_vec()));
    }
    if by_index == ByIndex::Too {
        for (&index, (aux, bytes)) in &entries {
            let entry = wal.read(Index::new(index))?;
            assert_eq!((entry.aux, &entry.payload[..]), (*aux, &bytes[..]));
        }
    }
    let next = wal.next_index().get();
    let first = wal.first_index().map_or(next, Index::get);
    assert_eq!(entries.len() as u64, next - first, "every live entry is returned");
    let states = wal.states().map(|(slot, record)| (slot, record.payload.clone())).collect();
    let mark = wal.snapshot().map(|mark| (mark.index.get(), mark.aux, mark.payload.clone()));
    Ok(Model { first, entries, next, states, mark })
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ByIndex {
    Too,
    No,
}

/// Options for tests with this commit policy.
pub(crate) fn options(commit: CommitPolicy, every: Option<u32>) -> samestep_wal::Options {
    let mut options = crate::support::small();
    options.commit = commit;
    options.force_rotate_every = every;
    options
}

/// Whether opening failed with an error that is allowed for corrupt bytes.
pub(crate) fn is_refusal(error: &OpenError) -> bool {
    matches!(
        error,
        OpenError::Corrupt(_)
            | OpenError::AmbiguousTail { .. }
            | OpenError::WrongLog { .. }
            | OpenError::Version { .. }
            | OpenError::NotFound
    )
}
