//! The judge of a shared log. It knows only the calls, in the order of their first polls, and what the callers saw.

use std::collections::{BTreeMap, BTreeSet};

/// The content of a log. Each entry and state record is identified by a unique number.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Contents {
    pub(super) first: u64,
    pub(super) entries: Vec<u64>,
    pub(super) state: Option<u64>,
}

#[derive(Clone, Debug)]
pub(super) enum Change {
    Append(Vec<u64>),
    PutState(u64),
    TruncateFrom(u64),
    PruneThrough(u64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    /// The call has not returned, or returned an error that allows either outcome.
    Unknown,
    /// The change is durable. An append has the index of its first entry.
    Confirmed(Option<u64>),
    /// A full disk refused the append. Only a crash may bring it back.
    Refused,
}

#[derive(Debug)]
pub(super) struct Model {
    /// The content at the last open.
    opened: Contents,
    calls: Vec<(Change, Fate)>,
    /// The call of each appended entry, and the entry's position in the batch.
    appended: BTreeMap<u64, (usize, u64)>,
    last_id: u64,
    /// Whether the log was closed without an error since the last open.
    pub(super) is_closed: bool,
}

/// One way in which the calls so far may have ended, reduced to its differences from the content that was found.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Candidate {
    first: u64,
    next: u64,
    /// The lowest index of an entry that differs from the found one, unless that index is pruned there.
    first_difference: Option<u64>,
    state: Option<u64>,
}

impl Model {
    pub(super) fn new() -> Self {
        let opened = Contents { first: 1, entries: Vec::new(), state: None };
        Self { opened, calls: Vec::new(), appended: BTreeMap::new(), last_id: 0, is_closed: false }
    }

    pub(super) fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    /// Records the first poll of a call, and returns the call's number.
    pub(super) fn begin(&mut self, change: Change) -> usize {
        let call = self.calls.len();
        if let Change::Append(ids) = &change {
            self.appended.extend(ids.iter().zip(0..).map(|(id, position)| (*id, (call, position))));
        }
        self.calls.push((change, Fate::Unknown));
        call
    }

    pub(super) fn settle(&mut self, call: usize, fate: Fate) {
        let (change, known) = &mut self.calls[call];
        assert!([Fate::Unknown, fate].contains(known), "{change:?} was {known:?}, and is now {fate:?}");
        *known = fate;
    }

    /// Records that a read returned entry `id` at `index`, which proves that its whole batch is durable.
    pub(super) fn saw(&mut self, index: u64, id: u64) {
        match self.appended.get(&id) {
            Some(&(call, position)) => self.settle(call, Fate::Confirmed(Some(index - position))),
            None => assert_eq!(self.opened.at(index), Some(id), "a read returned an unknown entry {index}"),
        }
    }

    /// Checks that `found` results from all confirmed calls and any of the unknown ones, each whole and in its turn.
    pub(super) fn reopen(&mut self, found: Contents) {
        let mut start = Candidate {
            first: self.opened.first,
            next: self.opened.first,
            first_difference: None,
            state: self.opened.state,
        };
        start = start.after(&Change::Append(self.opened.entries.clone()), &found);
        let mut candidates = BTreeSet::from([start]);
        for (change, fate) in &self.calls {
            let after = |before: &Candidate| before.after(change, &found);
            candidates = match *fate {
                Fate::Confirmed(index) => {
                    let has_index = |before: &&Candidate| index.is_none_or(|index| index == before.next);
                    candidates.iter().filter(has_index).map(after).collect()
                }
                Fate::Refused if self.is_closed => candidates,
                Fate::Refused | Fate::Unknown => candidates.iter().flat_map(|it| [*it, after(it)]).collect(),
            };
        }
        let expected =
            Candidate { first: found.first, next: found.next(), first_difference: None, state: found.state };
        assert!(
            candidates.contains(&expected),
            "{found:?} cannot follow {:?} and {:?}",
            self.opened,
            self.calls
        );
        *self = Self { opened: found, last_id: self.last_id, ..Self::new() };
    }
}

impl Contents {
    pub(super) fn next(&self) -> u64 {
        self.first + self.entries.len() as u64
    }

    fn at(&self, index: u64) -> Option<u64> {
        self.entries.get(usize::try_from(index.checked_sub(self.first)?).ok()?).copied()
    }
}

impl Candidate {
    fn after(mut self, change: &Change, found: &Contents) -> Self {
        match *change {
            Change::Append(ref ids) => {
                for id in ids {
                    if self.next >= found.first && found.at(self.next) != Some(*id) {
                        self.first_difference.get_or_insert(self.next);
                    }
                    self.next += 1;
                }
            }
            Change::PutState(id) => self.state = Some(id),
            Change::TruncateFrom(from) if from >= self.first => {
                self.next = self.next.min(from);
                self.first_difference.take_if(|index| *index >= from);
            }
            Change::TruncateFrom(_) => {}
            Change::PruneThrough(index) => self.first = self.first.max(self.next.min(index + 1)),
        }
        self
    }
}
