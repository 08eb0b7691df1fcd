//! The calls of a register, grouped by value and linked into chains.

use std::collections::{BTreeMap, BTreeSet};

use crate::linearizability::entry::Entry;
use crate::specification::{Access, Specification};

/// The id of the initial value. It has no writer.
pub(super) const INITIAL: usize = 0;

pub(super) struct Values {
    calls: Vec<Call>,
    pub(super) by_id: Vec<Value>,
}

struct Call {
    access: Access<usize>,
    invoked: u64,
    returned: u64,
}

pub(super) struct Value {
    pub(super) writer: Option<usize>,
    /// The first return of the writer and the reads. The value is written before it.
    pub(super) first_return: Moment,
    /// The last invocation of the writer and the reads. The value is overwritten after it.
    pub(super) last_invocation: Moment,
    /// A call that returned, and shows that the value was written.
    pub(super) proof: Option<usize>,
    /// The next value of the chain: a compare-and-set is known to have replaced this value by it.
    pub(super) successor: Option<usize>,
    /// The values by which pending compare-and-sets may replace this one.
    pub(super) pending_successors: Vec<usize>,
    mismatches: Vec<usize>,
}

/// An event of a call, or a bound of all events.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Moment {
    time: u64,
    call: Option<usize>,
}

impl Moment {
    pub(super) const START: Self = Self { time: 0, call: None };
    pub(super) const NEVER: Self = Self { time: u64::MAX, call: None };
}

/// Calls that contradict each other, given the writers of their values back to the value `start`.
pub(super) struct Evidence {
    calls: Vec<usize>,
    pub(super) start: usize,
}

impl Evidence {
    pub(super) fn new(moments: &[Moment], start: usize) -> Self {
        Self { calls: moments.iter().filter_map(|moment| moment.call).collect(), start }
    }
}

impl Value {
    fn new() -> Self {
        Self {
            writer: None,
            first_return: Moment::NEVER,
            last_invocation: Moment::START,
            proof: None,
            successor: None,
            pending_successors: Vec::new(),
            mismatches: Vec::new(),
        }
    }
}

impl Values {
    /// Groups the calls, and returns the state of each id too. Returns `None` unless this is a register with unique
    /// values.
    pub(super) fn new<'a, S: Specification>(
        specification: &S,
        entries: &[Entry<'a, S>],
        initial: &'a S::State,
    ) -> Option<(Self, Vec<&'a S::State>)> {
        let mut states = vec![initial];
        let mut ids = BTreeMap::from([(initial, INITIAL)]);
        let mut id = |state| {
            *ids.entry(state).or_insert_with(|| {
                states.push(state);
                states.len() - 1
            })
        };
        let mut calls = Vec::with_capacity(entries.len());
        for entry in entries {
            let access = match entry.access(specification)? {
                Access::Nothing => Access::Nothing,
                Access::Read(value) => Access::Read(id(value)),
                Access::Mismatch(value) => Access::Mismatch(id(value)),
                Access::Write(new) => Access::Write(id(new)),
                Access::Swap(old, new) => Access::Swap(id(old), id(new)),
            };
            calls.push(Call { access, invoked: entry.invoked, returned: entry.deadline() });
        }
        let mut values = Self { calls, by_id: states.iter().map(|_| Value::new()).collect() };
        values.by_id[INITIAL].first_return = Moment::START;
        for call in 0..entries.len() {
            values.add(call)?;
        }
        Some((values, states))
    }

    /// Returns `None` if the call writes a value for the second time.
    fn add(&mut self, call: usize) -> Option<()> {
        let access = self.calls[call].access;
        if let Access::Mismatch(id) = access {
            self.by_id[id].mismatches.push(call);
        }
        if let Access::Write(new) | Access::Swap(_, new) = access
            && (new == INITIAL || self.by_id[new].writer.replace(call).is_some())
        {
            return None;
        }
        if let Access::Swap(old, new) = access
            && self.returned(call) == Moment::NEVER
        {
            self.by_id[old].pending_successors.push(new);
        }
        if let Some(id) = self.value_after(call) {
            self.by_id[id].first_return = self.by_id[id].first_return.min(self.returned(call));
            self.by_id[id].last_invocation = self.invoked(call);
        }
        Some(())
    }

    /// Finds the values that must have been written, and links them into chains.
    pub(super) fn link(&mut self) -> Result<(), Evidence> {
        (0..self.calls.len()).try_for_each(|call| self.link_predecessors(call))
    }

    /// If `call` returned, its value was written. So was the value that this writer expected, and so on.
    fn link_predecessors(&mut self, call: usize) -> Result<(), Evidence> {
        let mut next = self.value_after(call).filter(|_| self.returned(call) != Moment::NEVER);
        let mut fork = None;
        while let Some(id) = next.filter(|&id| id != INITIAL) {
            let value = &mut self.by_id[id];
            let is_cycle = value.proof == Some(call);
            if is_cycle || value.writer.is_none() {
                return Err(Evidence { calls: vec![call], start: INITIAL });
            }
            if value.proof.is_some() {
                break;
            }
            value.proof = Some(call);
            next = self.predecessor(id);
            if let Some(old) = next
                && let Some(rival) = self.by_id[old].successor.replace(id)
            {
                let calls = self.by_id[rival].proof.into_iter().chain([call]).collect();
                fork = Some(Evidence { calls, start: self.start_before(old) });
            }
        }
        // A cycle takes precedence, because evidence cannot start within one.
        fork.map_or(Ok(()), Err)
    }

    /// The first values of the chains. A pending write that nothing observed is a chain too, but an optional one.
    pub(super) fn heads(&self) -> impl Iterator<Item = usize> {
        let is_written = |id: usize| self.by_id[id].writer.is_some() && self.predecessor(id).is_none();
        (0..self.by_id.len()).filter(move |&id| id == INITIAL || is_written(id))
    }

    pub(super) fn chain(&self, head: usize) -> impl Iterator<Item = usize> {
        std::iter::successors(Some(head), |&id| self.by_id[id].successor)
    }

    /// The invocation of the value's writer.
    pub(super) fn earliest_write(&self, id: usize) -> Moment {
        self.by_id[id].writer.map_or(Moment::START, |writer| self.invoked(writer))
    }

    /// The moment by which a value must be overwritten, if it is written by `written`. A mismatch that begins earlier
    /// can come before the write; all others must come after the next one.
    pub(super) fn overwrite_deadline(&self, id: usize, written: Moment) -> Moment {
        let later = self.by_id[id].mismatches.iter().filter(|&&call| self.invoked(call) > written);
        later.map(|&call| self.returned(call)).min().unwrap_or(Moment::NEVER)
    }

    /// The invocation of a call that could overwrite a value by `deadline`, if the value's later reads are ignored.
    pub(super) fn overwriter(&self, id: usize, deadline: Moment) -> Option<Moment> {
        let can_overwrite = |&call: &usize| match self.calls[call].access {
            Access::Write(new) => new != id && self.returned(call) > self.by_id[id].first_return,
            Access::Swap(old, _) => old == id,
            _ => false,
        };
        let earlier = (0..self.calls.len()).take_while(|&call| self.invoked(call) < deadline);
        earlier.filter(can_overwrite).last().map(|call| self.invoked(call))
    }

    pub(super) fn has_mismatches(&self) -> bool {
        self.by_id.iter().any(|value| !value.mismatches.is_empty())
    }

    /// The value at which evidence can start if it is to include the writer of `id`.
    pub(super) fn start_before(&self, id: usize) -> usize {
        self.predecessor(id).unwrap_or(INITIAL)
    }

    /// The calls of `evidence` and the calls that they depend on, in ascending order.
    pub(super) fn with_writers(&self, evidence: &Evidence) -> Vec<usize> {
        let pending = evidence.calls.iter().filter(|&&call| self.returned(call) == Moment::NEVER);
        let proofs = pending.filter_map(|&call| self.by_id[self.value_after(call)?].proof);
        let mut queue: Vec<usize> = proofs.chain(evidence.calls.iter().copied()).collect();
        let mut calls = BTreeSet::new();
        while let Some(call) = queue.pop() {
            if calls.insert(call)
                && let Access::Read(id) | Access::Swap(id, _) = self.calls[call].access
                && id != evidence.start
            {
                queue.extend(self.by_id[id].writer);
            }
        }
        calls.into_iter().collect()
    }

    /// The value that the writer of `id` expects.
    fn predecessor(&self, id: usize) -> Option<usize> {
        match self.calls[self.by_id[id].writer?].access {
            Access::Swap(old, _) => Some(old),
            _ => None,
        }
    }

    fn value_after(&self, call: usize) -> Option<usize> {
        match self.calls[call].access {
            Access::Read(id) | Access::Write(id) | Access::Swap(_, id) => Some(id),
            Access::Nothing | Access::Mismatch(_) => None,
        }
    }

    fn invoked(&self, call: usize) -> Moment {
        Moment { time: self.calls[call].invoked, call: Some(call) }
    }

    fn returned(&self, call: usize) -> Moment {
        match self.calls[call].returned {
            u64::MAX => Moment::NEVER,
            time => Moment { time, call: Some(call) },
        }
    }
}
