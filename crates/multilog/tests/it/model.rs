//! The expected contents of the logs, and a workload whose contents follow from its number of steps.
#![allow(dead_code, reason = "each program that includes this file uses a part of it")]

use std::collections::{BTreeMap, VecDeque};
use std::error::Error;

use samestep_multilog::{
    Batch, Entry, Index, LocalMultiLog, LogId, MultiLog, NewRecord, Options, StateRecord,
};
use samestep_provider_traits::StorageProvider;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Model(pub(crate) BTreeMap<u64, Log>);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Log {
    pub(crate) first: u64,
    pub(crate) entries: VecDeque<Item>,
    pub(crate) state: Option<Item>,
}

/// An entry or a state record. The tag is its `aux`, and determines its slot and its bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Item {
    pub(crate) tag: u64,
    pub(crate) len: usize,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Op {
    Create(u64),
    Append(Item, Option<u64>),
    Truncate(u64),
    Prune(u64),
    Restart(u64),
    PutState(Item),
    Remove,
}

impl Item {
    pub(crate) fn payload(self) -> Vec<u8> {
        let mut bytes =
            (!self.tag).wrapping_mul(0x9E37_79B9_7F4A_7C15).to_le_bytes().repeat(self.len.div_ceil(8));
        bytes.truncate(self.len);
        bytes
    }

    /// Includes the slots of manifests and summaries.
    fn slot(self) -> u16 {
        u16::MAX - u16::from(self.tag.to_le_bytes()[0] % 4)
    }

    pub(crate) fn of(entry: &Entry) -> Self {
        let item = Self { tag: entry.aux, len: entry.payload.len() };
        assert!(
            entry.payload == item.payload() && entry.slot == item.slot(),
            "entry {} is wrong",
            entry.index
        );
        item
    }

    fn state(self) -> StateRecord {
        StateRecord { index: Index::new(!self.tag), aux: self.tag, payload: self.payload() }
    }
}

impl Log {
    pub(crate) fn next(&self) -> u64 {
        self.first + self.entries.len() as u64
    }

    fn new(first: Index, entries: &[Entry], state: Option<StateRecord>) -> Self {
        assert!(entries.iter().zip(first.get()..).all(|(entry, index)| entry.index.get() == index));
        let state = state.map(|state| {
            let item = Item { tag: state.aux, len: state.payload.len() };
            assert_eq!(state, item.state());
            item
        });
        Self { first: first.get(), entries: entries.iter().map(Item::of).collect(), state }
    }
}

impl Model {
    /// Applies all of `ops`, or returns the name of the error.
    pub(crate) fn apply(&mut self, ops: &[(u64, Op)]) -> Result<(), &'static str> {
        let mut changed = self.clone();
        ops.iter().try_for_each(|&(id, op)| changed.apply_one(id, op))?;
        *self = changed;
        Ok(())
    }

    pub(crate) fn apply_one(&mut self, id: u64, op: Op) -> Result<(), &'static str> {
        match (op, self.0.get_mut(&id)) {
            (Op::Create(first), None) => drop(self.0.insert(id, Log { first, ..Log::default() })),
            (Op::Create(_), Some(_)) => return Err("Exists"),
            (_, None) => return Err("NotFound"),
            (Op::Append(_, Some(index)), Some(log)) if index != log.next() => return Err("Index"),
            (Op::Append(item, _), Some(log)) => log.entries.push_back(item),
            (Op::Truncate(index) | Op::Restart(index), Some(log)) if index < log.first => {
                return Err("Pruned");
            }
            (Op::Truncate(from), Some(log)) => while log.next() > from && log.entries.pop_back().is_some() {},
            (Op::Prune(through), Some(log)) => {
                while log.first <= through && log.entries.pop_front().is_some() {
                    log.first += 1;
                }
            }
            (Op::Restart(first), Some(log)) => {
                *log = Log { first, entries: VecDeque::new(), state: log.state }
            }
            (Op::PutState(item), Some(log)) => log.state = Some(item),
            (Op::Remove, Some(_)) => drop(self.0.remove(&id)),
        }
        Ok(())
    }

    pub(crate) fn read(logs: &MultiLog) -> Result<Self, Box<dyn Error>> {
        let mut model = Self::default();
        for id in logs.ids() {
            let indices = logs.indices(id)?;
            model
                .0
                .insert(id, Log::new(indices.start, &logs.entries(id, indices, u64::MAX)?, logs.state(id)?));
        }
        Ok(model)
    }

    pub(crate) async fn read_local(
        logs: &LocalMultiLog<impl StorageProvider>,
    ) -> Result<Self, Box<dyn Error>> {
        let mut model = Self::default();
        for id in logs.ids() {
            let indices = logs.indices(id)?;
            let entries = logs.entries(id, indices.clone(), u64::MAX).await?;
            model.0.insert(id, Log::new(indices.start, &entries, logs.state(id)?));
        }
        Ok(model)
    }

    /// The number of the workload's steps that these contents include.
    pub(crate) fn steps(&self) -> u64 {
        self.0.get(&0).and_then(|log| log.state).map_or(0, |state| state.tag)
    }

    pub(crate) fn after_steps(count: u64) -> Self {
        let mut model = Self::default();
        (0..count).for_each(|_| drop(model.step()));
        model
    }

    /// Applies the workload's next step, and returns its batch. Log 0 counts the steps, logs 1 and 2 are never pruned, and
    /// the others are pruned, truncated, restarted and removed.
    pub(crate) fn step(&mut self) -> Batch {
        let (step, mut ops) = (self.steps() + 1, Vec::new());
        let item =
            |number: u64, len: u64| Item { tag: step * 10 + number, len: usize::try_from(len).unwrap_or(0) };
        let busy = 3 + step % 3;
        if step == 1 {
            ops.extend((0..3).map(|id| (id, Op::Create(id))));
            ops.push((2, Op::PutState(item(0, 20))));
        }
        match self.0.get(&busy) {
            None => ops.push((busy, Op::Create(step))),
            Some(_) if step % 11 == 0 => ops.push((busy, Op::Remove)),
            Some(log) if step % 13 == 0 => ops.push((busy, Op::Restart(log.next() + 2))),
            Some(log) if step % 5 == 0 => ops.push((busy, Op::Truncate(log.first.max(log.next() - 1)))),
            Some(log) => ops.push((busy, Op::Prune(log.next().saturating_sub(2)))),
        }
        if !matches!(ops.last(), Some((_, Op::Remove))) {
            ops.push((busy, Op::Append(item(1, step % 9), None)));
            ops.insert(ops.len() - 1, (busy, Op::Append(item(2, 1500 + step % 7 * 100), None)));
        }
        if step % 4 == 1 {
            ops.push((1, Op::Append(item(3, 60), None)));
        }
        ops.push((0, Op::PutState(Item { tag: step, len: 3 })));
        for &(id, op) in &ops {
            self.apply_one(id, op).expect("the workload must be valid");
        }
        batch(&ops)
    }
}

pub(crate) fn batch(ops: &[(u64, Op)]) -> Batch {
    let mut batch = Batch::new();
    for &(id, op) in ops {
        match op {
            Op::Create(first) => batch.create(id, Index::new(first)),
            Op::Append(item, index) => {
                let payload = item.payload();
                let record = NewRecord::new(&payload).with_aux(item.tag).with_slot(item.slot());
                batch.append(id, index.map_or(record, |index| record.with_index(Index::new(index))))
            }
            Op::Truncate(from) => batch.truncate_suffix(id, Index::new(from)),
            Op::Prune(through) => batch.prune_through(id, Index::new(through)),
            Op::Restart(first) => batch.restart_at(id, Index::new(first)),
            Op::PutState(item) => batch.put_state(id, item.state()),
            Op::Remove => batch.remove(id),
        };
    }
    batch
}

/// Options with tiny segments, so that a few batches cause a rewrite.
pub(crate) fn small() -> Options {
    Options::create(LogId::new(*b"multilog's tests")).segment_bytes(12 << 10)
}
