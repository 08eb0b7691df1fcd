//! Changes that take effect together.

use samestep_wal::{Index, NewRecord, StateRecord};

use crate::location::Location;

/// Changes of any number of logs. They take effect in the order of the calls, and a crash keeps all of them or none. If one
/// of them is invalid, the write fails, and none takes effect.
///
/// ```
/// use samestep_multilog::{Batch, Index, NewRecord};
///
/// let mut batch = Batch::new();
/// batch.create(7, Index::new(1)).append(7, "debit a");
/// batch.append(8, NewRecord::new(b"credit b").with_aux(3).with_index(Index::new(12)));
/// ```
#[derive(Clone, Debug, Default)]
pub struct Batch {
    pub(crate) changes: Vec<(u64, Change)>,
    /// The records of the changes in their order, each without its payload, and with the end of that in `payloads`.
    records: Vec<(NewRecord<'static>, usize)>,
    payloads: Vec<u8>,
    state_bytes: usize,
    pub(crate) largest_record: usize,
    pub(crate) largest_state: usize,
}

#[derive(Clone, Debug)]
pub(crate) enum Change {
    Create(Index),
    /// Appends the batch's next record.
    Append,
    Truncate(Index),
    Prune(Index),
    Restart(Index),
    PutState(Box<StateRecord>),
    Remove,
    // Only rewrites make the further changes. Each is skipped if its object is no longer at the given place.
    /// Replaces the record of the entry with this index by the batch's next record.
    Move(u64, Location),
    /// Marks the entry with this index as corrupt.
    Lose(u64, Location),
    /// Repeats the state record from the manifest at this position.
    Refresh(u64),
}

impl Batch {
    /// An empty batch.
    pub fn new() -> Self {
        Self::default()
    }

    /// An empty batch with memory for this number of records, and for their payloads of `bytes` in total.
    pub fn with_capacity(records: usize, bytes: usize) -> Self {
        Self {
            changes: Vec::with_capacity(records),
            records: Vec::with_capacity(records),
            payloads: Vec::with_capacity(bytes),
            ..Self::default()
        }
    }

    /// Creates the empty log `log`, whose first entry gets the index `first`. The log must not exist. The id of a
    /// removed log can be used again.
    pub fn create(&mut self, log: u64, first: Index) -> &mut Self {
        self.push(log, Change::Create(first))
    }

    /// Appends a copy of `record` to `log`. With [`NewRecord::with_index`], the write fails unless that is the next index.
    pub fn append<'a>(&mut self, log: u64, record: impl Into<NewRecord<'a>>) -> &mut Self {
        self.push_record(log, Change::Append, record.into())
    }

    /// Removes the entries of `log` from `from` on, if there are any. `from` must not be pruned.
    pub fn truncate_suffix(&mut self, log: u64, from: Index) -> &mut Self {
        self.push(log, Change::Truncate(from))
    }

    /// Removes the entries of `log` up to and including `index`, or all entries if the log ends earlier.
    pub fn prune_through(&mut self, log: u64, index: Index) -> &mut Self {
        self.push(log, Change::Prune(index))
    }

    /// Removes all entries of `log`, so that its next entry gets the index `first`, which must not be pruned. The state
    /// record stays.
    pub fn restart_at(&mut self, log: u64, first: Index) -> &mut Self {
        self.push(log, Change::Restart(first))
    }

    /// Replaces the state record of `log`, which survives every prune. Its payload is limited to 64 KiB, and stays in
    /// memory.
    pub fn put_state(&mut self, log: u64, record: StateRecord) -> &mut Self {
        self.state_bytes += record.payload.len();
        self.largest_state = self.largest_state.max(record.payload.len());
        self.push(log, Change::PutState(Box::new(record)))
    }

    /// Removes `log` with its entries and its state record.
    pub fn remove(&mut self, log: u64) -> &mut Self {
        self.push(log, Change::Remove)
    }

    /// Whether the batch contains no change.
    pub fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }

    pub(crate) fn push(&mut self, log: u64, change: Change) -> &mut Self {
        self.changes.push((log, change));
        self
    }

    pub(crate) fn push_record(&mut self, log: u64, change: Change, record: NewRecord<'_>) -> &mut Self {
        self.payloads.extend_from_slice(record.payload());
        self.largest_record = self.largest_record.max(record.payload().len());
        self.records.push((record.with_payload(&[]), self.payloads.len()));
        self.push(log, change)
    }

    pub(crate) fn record(&self, number: usize) -> NewRecord<'_> {
        let start = number.checked_sub(1).map_or(0, |previous| self.records[previous].1);
        let (header, end) = self.records[number];
        header.with_payload(&self.payloads[start..end])
    }

    /// The size that counts against the limit of a batch.
    pub(crate) fn bytes(&self) -> u64 {
        (self.payloads.len() + self.state_bytes + CHANGE_BYTES * self.changes.len()) as u64
    }

    /// Whether the batch must leave the reserve alone. One that frees space may include a state record, such as the id
    /// of the last pruned entry.
    pub(crate) fn grows(&self) -> bool {
        let any = |is_of_kind: fn(&Change) -> bool| self.changes.iter().any(|(_, change)| is_of_kind(change));
        let frees = |change: &Change| {
            matches!(change, Change::Truncate(_) | Change::Prune(_) | Change::Restart(_) | Change::Remove)
        };
        any(|change| matches!(change, Change::Create(_) | Change::Append))
            || any(|change| matches!(change, Change::PutState(_))) && !any(frees)
    }
}

/// The bytes that each change counts besides its payload.
pub(crate) const CHANGE_BYTES: usize = 64;
