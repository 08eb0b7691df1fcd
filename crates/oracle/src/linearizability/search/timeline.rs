//! The calls that are open at each return.

use std::ops::Range;

use crate::linearizability::entry::Entry;
use crate::specification::Specification;

/// A cursor over the calls that returned. At *position* `p`, the first `p` returns are past, and the next one is due.
pub(super) struct Timeline {
    /// The calls in the order of their returns.
    returns: Vec<Span>,
    /// The same calls in the order of their invocations.
    invocations: Vec<Span>,
    /// For each position, the number of invocations before its return.
    invoked: Vec<usize>,
    slots: usize,
    position: usize,
    /// The calls that are open at `position`, in the order of their returns.
    open: Vec<Span>,
}

/// A call that returned.
#[derive(Clone, Copy)]
pub(super) struct Span {
    pub(super) call: usize,
    /// A small number that no concurrent call has.
    pub(super) slot: usize,
    pub(super) is_read: bool,
    /// The position of the return.
    position: usize,
}

impl Timeline {
    pub(super) fn new<S: Specification>(specification: &S, calls: &[Entry<'_, S>]) -> Self {
        let returned = calls.iter().enumerate().filter(|(_, entry)| entry.returned.is_some());
        let span = |(call, entry): (usize, &Entry<'_, S>)| Span {
            call,
            slot: 0,
            is_read: entry.is_read(specification),
            position: 0,
        };
        let mut invocations: Vec<Span> = returned.map(span).collect();
        let mut by_return: Vec<usize> = (0..invocations.len()).collect();
        by_return.sort_by_key(|&index| calls[invocations[index].call].deadline());

        let mut invoked = Vec::with_capacity(by_return.len());
        let mut free = Vec::new();
        let mut slots = 0;
        let mut next = 0;
        for (position, &index) in by_return.iter().enumerate() {
            let moment = calls[invocations[index].call].deadline();
            while let Some(span) = invocations.get_mut(next).filter(|span| calls[span.call].invoked < moment)
            {
                span.slot = free.pop().unwrap_or(slots);
                slots = slots.max(span.slot + 1);
                next += 1;
            }
            invoked.push(next);
            invocations[index].position = position;
            free.push(invocations[index].slot);
        }
        invoked.push(next);
        let returns = by_return.iter().map(|&index| invocations[index]).collect();
        let mut timeline = Self { returns, invocations, invoked, slots, position: 0, open: Vec::new() };
        timeline.open_new_calls();
        timeline
    }

    /// The position after the last return.
    pub(super) fn end(&self) -> usize {
        self.returns.len()
    }

    /// The number of slots: the largest number of concurrent calls.
    pub(super) fn slots(&self) -> usize {
        self.slots
    }

    /// The open calls, in the order of their returns. The first one is due.
    pub(super) fn open(&self) -> &[Span] {
        &self.open
    }

    /// The calls that are open at this position, and not at the one before.
    pub(super) fn new_calls(&self) -> &[Span] {
        &self.invocations[self.new_range()]
    }

    pub(super) fn seek(&mut self, position: usize) {
        while self.position < position {
            self.open.remove(0);
            self.position += 1;
            self.open_new_calls();
        }
        while self.position > position {
            if let Some(first) = self.new_calls().first().map(|span| span.call) {
                self.open.retain(|span| span.call < first);
            }
            self.position -= 1;
            self.open.insert(0, self.returns[self.position]);
        }
    }

    fn new_range(&self) -> Range<usize> {
        self.position.checked_sub(1).map_or(0, |before| self.invoked[before])..self.invoked[self.position]
    }

    fn open_new_calls(&mut self) {
        for span in &self.invocations[self.new_range()] {
            let index = self.open.partition_point(|other| other.position < span.position);
            self.open.insert(index, *span);
        }
    }
}
