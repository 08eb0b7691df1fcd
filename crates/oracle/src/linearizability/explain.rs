//! Reduces a violation to the calls that matter. The verdict is known, so a limit only makes the result longer.

use super::entry::Entry;
use super::search::{DeadEnd, Found, PendingUse, search};
use super::unique::Conflict;
use crate::specification::Specification;

/// Calls that have no valid order from any of the states before them.
pub(crate) struct Counterexample<State> {
    pub(crate) states_before: Vec<State>,
    /// In the order of their invocations.
    pub(crate) calls: Vec<Shown>,
    /// The index in `calls` of the call whose return leaves no order.
    pub(crate) culprit: usize,
    /// A state before, and a valid order from it, as indices in `calls`.
    pub(crate) longest: (State, Vec<usize>),
}

/// A call of a [`Counterexample`].
#[derive(Clone, Copy)]
pub(crate) struct Shown {
    /// The index in the history.
    pub(crate) index: usize,
    /// If false, the call counts as pending.
    pub(crate) has_outcome: bool,
}

/// Explains a conflict between unique values.
pub(super) fn conflict<S: Specification>(
    specification: &S,
    history: &[Entry<'_, S>],
    conflict: Conflict<S::State>,
) -> Counterexample<S::State> {
    let Conflict { mut state_before, calls } = conflict;
    // If the history begins with some of these calls, one after the other, their result is the state before.
    let mut first = 0;
    while first + 1 < calls.len()
        && calls[first] == first
        && history[first].deadline() < history[first + 1].invoked
        && let Some(state) =
            specification.step(&state_before, history[first].operation, history[first].outcome())
    {
        state_before = state;
        first += 1;
    }
    let shown = |&index: &usize| Shown { index, has_outcome: history[index].returned.is_some() };
    let calls = calls[first..].iter().map(shown).collect();
    Reduction::new(specification, history).run(vec![state_before], calls, None)
}

/// Explains the dead end of a search, by a short range of calls before it.
pub(super) fn dead_end<S: Specification>(
    specification: &S,
    history: &[Entry<'_, S>],
    dead_end: &DeadEnd<S::State>,
) -> Counterexample<S::State> {
    let mut returns: Vec<u64> = history.iter().filter_map(|entry| Some(entry.returned?.0)).collect();
    returns.sort_unstable();
    let history = &history[..history.partition_point(|entry| entry.invoked < returns[dead_end.position])];
    // The calls after the first `position` returns. A call that is open there may be part of the state already.
    let calls_after = |position: usize| -> Vec<Shown> {
        let start = position.checked_sub(1).map_or(0, |last| returns[last] + 1);
        let open = history.iter().enumerate().filter(|(_, entry)| entry.deadline() >= start);
        open.map(|(index, entry)| Shown {
            index,
            has_outcome: entry.returned.is_some() && entry.invoked >= start,
        })
        .filter(|shown| shown.has_outcome || !specification.is_read(history[shown.index].operation, None))
        .collect()
    };
    let mut reduction = Reduction::new(specification, history);
    let mut distance = 0;
    while distance < dead_end.position && reduction.steps_left > 0 {
        let states = dead_end.states_at(dead_end.position - distance);
        let calls = calls_after(dead_end.position - distance);
        if let Some(Found::DeadEnd(found)) = reduction.search(&states, &calls) {
            return reduction.run(states, calls, Some(found.longest));
        }
        distance = 2 * distance + 1;
    }
    let calls = calls_after(0);
    let (state, order) = &dead_end.longest;
    let order = order.iter().map(|&index| calls.partition_point(|shown| shown.index < index)).collect();
    reduction.run(dead_end.states_at(0), calls, Some((state.clone(), order)))
}

/// Removes calls and outcomes from a counterexample while it has no valid order.
struct Reduction<'a, S: Specification> {
    specification: &'a S,
    history: &'a [Entry<'a, S>],
    steps_left: u64,
}

impl<'a, S: Specification> Reduction<'a, S> {
    fn new(specification: &'a S, history: &'a [Entry<'a, S>]) -> Self {
        Self { specification, history, steps_left: STEPS_MAX }
    }

    fn run(
        mut self,
        states_before: Vec<S::State>,
        calls: Vec<Shown>,
        longest: Option<(S::State, Vec<usize>)>,
    ) -> Counterexample<S::State> {
        let longest = longest.unwrap_or_else(|| match self.search(&states_before, &calls) {
            Some(Found::DeadEnd(dead_end)) => dead_end.longest,
            Some(Found::Order(_)) => panic!("the calls of a conflict have no order"),
            None => (states_before[0].clone(), Vec::new()),
        });
        let mut example = Counterexample { states_before, calls, culprit: 0, longest };
        self.remove_outcomes(&mut example);
        self.remove_pending_calls(&mut example);
        example.culprit = self.last_return(&example.calls);
        example
    }

    /// Makes calls pending, the last returns first. This only permits more orders. Few outcomes matter, so whole
    /// ranges are tried.
    fn remove_outcomes(&mut self, example: &mut Counterexample<S::State>) {
        let mut returned: Vec<usize> =
            example.calls.iter().filter(|shown| shown.has_outcome).map(|shown| shown.index).collect();
        returned.sort_by_key(|&index| self.history[index].deadline());
        // Reads come first: without them, the search is no longer than before.
        let (reads, writes): (Vec<_>, Vec<_>) =
            returned.iter().partition(|&&index| self.history[index].is_read(self.specification));
        let mut ranges = vec![&writes[..], &reads[..]];
        while self.steps_left > 0
            && let Some(range) = ranges.pop()
        {
            let mut calls = example.calls.clone();
            for &index in range {
                let offset = calls.partition_point(|shown| shown.index < index);
                calls[offset].has_outcome = false;
            }
            if !self.try_replace(example, calls) && range.len() > 1 {
                let (earlier, later) = range.split_at(range.len() / 2);
                ranges.extend([earlier, later]);
            }
        }
    }

    /// Keeps only the pending calls that explain the outcomes before the last return.
    fn remove_pending_calls(&mut self, example: &mut Counterexample<S::State>) {
        self.steps_left = self.steps_left.max(2 * SEARCH_STEPS_MAX);
        let mut before = example.calls.clone();
        before[self.last_return(&example.calls)].has_outcome = false;
        let Some(Found::Order(mut order)) = self.search(&example.states_before, &before) else { return };
        order.sort_unstable();
        let matters =
            |(offset, shown): &(usize, &Shown)| shown.has_outcome || order.binary_search(offset).is_ok();
        let calls = example.calls.iter().enumerate().filter(matters).map(|(_, shown)| *shown).collect();
        self.try_replace(example, calls);
    }

    /// Replaces the calls of `example` if `calls` are found to have no order.
    fn try_replace(&mut self, example: &mut Counterexample<S::State>, calls: Vec<Shown>) -> bool {
        let Some(Found::DeadEnd(dead_end)) = self.search(&example.states_before, &calls) else {
            return false;
        };
        example.calls = calls;
        example.longest = dead_end.longest;
        true
    }

    fn last_return(&self, calls: &[Shown]) -> usize {
        let returned = (0..calls.len()).filter(|&offset| calls[offset].has_outcome);
        let last = returned.max_by_key(|&offset| self.history[calls[offset].index].deadline());
        last.expect("calls without any outcome have an order")
    }

    fn search(&mut self, states: &[S::State], calls: &[Shown]) -> Option<Found<S::State>> {
        let entry = |shown: &Shown| {
            let entry = self.history[shown.index];
            Entry { returned: entry.returned.filter(|_| shown.has_outcome), ..entry }
        };
        let entries: Vec<_> = calls.iter().map(entry).collect();
        let limit = self.steps_left.min(SEARCH_STEPS_MAX);
        let mut left = limit;
        let found = search(self.specification, &entries, states, PendingUse::Once, &mut left);
        self.steps_left = self.steps_left.saturating_sub(limit - left + (calls.len() + states.len()) as u64);
        found
    }
}

/// The limit for all searches of an explanation, and for each one.
const STEPS_MAX: u64 = 500_000;
const SEARCH_STEPS_MAX: u64 = 50_000;
