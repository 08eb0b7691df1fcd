//! Searches for an order of the calls that explains a history.
//!
//! The algorithm is by Wing and Gong, "Testing and verifying concurrent objects", 1993. Lowe's cache ("Testing for
//! linearizability", 2017) avoids repeated work: each combination of ordered calls and state is searched once.

use std::collections::BTreeSet;

use crate::history::Call;
use crate::specification::Specification;

/// A window of a history: its calls, sorted by invocation, and its possible initial states.
pub(crate) struct Window<'a, S: Specification> {
    pub(crate) specification: &'a S,
    pub(crate) calls: &'a [CallView<'a, S>],
    pub(crate) initial: &'a BTreeSet<S::State>,
}

/// A call, and whether the search may know its return.
pub(crate) struct CallView<'a, S: Specification> {
    pub(crate) call: &'a Call<S>,
    /// The moment of the return. With `None`, the call may take effect at any time after its invocation, or not at all.
    pub(crate) returned: Option<u64>,
}

impl<S: Specification> Clone for CallView<'_, S> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<S: Specification> Copy for CallView<'_, S> {}

/// The result of a search.
pub(crate) struct SearchResult<S: Specification> {
    /// The possible states at the end of the window. With [`Goal::Any`] at most one is found. Empty if no order exists.
    pub(crate) finals: BTreeSet<S::State>,
    /// The longest order that was found: its initial state, and the indices of its calls.
    pub(crate) longest: Option<(S::State, Vec<usize>)>,
}

/// The extent of the search.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Goal {
    /// Stop at the first complete order.
    Any,
    /// Find all possible final states.
    AllFinals,
}

/// Runs a search, and subtracts its steps from `steps`. Returns `None` if they run out.
pub(crate) fn search<S: Specification>(
    window: &Window<'_, S>,
    goal: Goal,
    steps: &mut u64,
) -> Option<SearchResult<S>> {
    let mut found = SearchResult { finals: BTreeSet::new(), longest: None };
    for initial in window.initial {
        Search::new(window, initial.clone()).run(goal, steps, &mut found)?;
        if goal == Goal::Any && !found.finals.is_empty() {
            break;
        }
    }
    Some(found)
}

struct Search<'a, S: Specification> {
    window: &'a Window<'a, S>,
    initial: S::State,
    state: S::State,
    /// The invocations and returns of calls that are not in `order` yet.
    events: EventList,
    /// The calls in order, each with the state before it.
    order: Vec<(usize, S::State)>,
    /// Number of calls with which both `order` and [`SearchResult::longest`] begin.
    shared: usize,
    chosen: Box<[u64]>,
    tried: BTreeSet<(Box<[u64]>, S::State)>,
    /// Number of calls that returned and are not in `order` yet.
    missing: usize,
}

impl<'a, S: Specification> Search<'a, S> {
    fn new(window: &'a Window<'a, S>, initial: S::State) -> Self {
        let returned = |view: &&CallView<'_, S>| view.returned.is_some();
        Self {
            state: initial.clone(),
            initial,
            events: EventList::of(window.calls),
            order: Vec::new(),
            shared: 0,
            chosen: vec![0; window.calls.len().div_ceil(64)].into(),
            tried: BTreeSet::new(),
            missing: window.calls.iter().filter(returned).count(),
            window,
        }
    }

    fn run(mut self, goal: Goal, steps: &mut u64, found: &mut SearchResult<S>) -> Option<()> {
        self.note(found);
        let mut at = self.events.first();
        loop {
            if self.missing == 0 && goal == Goal::Any {
                return Some(());
            }
            *steps = steps.checked_sub(1)?;
            match self.events.kind(at) {
                EventKind::Invoked(index) if self.take(index) => {
                    self.note(found);
                    at = self.events.first();
                }
                EventKind::Invoked(_) => at = self.events.after(at),
                // A call outside of `order` has returned here, so no later call can come before it. Backtrack.
                EventKind::Returned | EventKind::End => match self.backtrack() {
                    Some(index) => at = self.events.after(self.events.invocation(index)),
                    None => return Some(()),
                },
            }
        }
    }

    /// Appends a call to `order`, if the object allows it and the combination is new.
    fn take(&mut self, index: usize) -> bool {
        let CallView { call, returned } = &self.window.calls[index];
        let outcome = returned.and_then(|_| call.outcome());
        let Some(state) = self.window.specification.step(&self.state, &call.operation, outcome) else {
            return false;
        };
        self.chosen[index / 64] ^= 1 << (index % 64);
        if !self.tried.insert((packed(&self.chosen), state.clone())) {
            self.chosen[index / 64] ^= 1 << (index % 64);
            return false;
        }
        self.order.push((index, std::mem::replace(&mut self.state, state)));
        self.events.lift(index);
        self.missing -= usize::from(returned.is_some());
        true
    }

    fn backtrack(&mut self) -> Option<usize> {
        let (index, state) = self.order.pop()?;
        self.shared = self.shared.min(self.order.len());
        self.state = state;
        self.chosen[index / 64] ^= 1 << (index % 64);
        self.events.unlift(index);
        self.missing += usize::from(self.window.calls[index].returned.is_some());
        Some(index)
    }

    fn note(&mut self, found: &mut SearchResult<S>) {
        if self.missing == 0 {
            found.finals.insert(self.state.clone());
        }
        let (initial, longest) = found.longest.get_or_insert_with(|| (self.initial.clone(), Vec::new()));
        if longest.len() < self.order.len() {
            if self.shared == 0 {
                *initial = self.initial.clone();
            }
            // In a long window, each call makes the order longer, so only the new end is copied.
            longest.truncate(self.shared);
            longest.extend(self.order[self.shared..].iter().map(|(index, _)| *index));
            self.shared = self.order.len();
        }
    }
}

/// A set of chosen calls as a short key. In a long window, nearly all calls before the current ones are chosen, so most
/// words are full. The key of a long set begins with the number of words up to the last one that is not empty. Then
/// each of these words that is not full follows, after its index.
pub(crate) fn packed(chosen: &[u64]) -> Box<[u64]> {
    if chosen.len() <= PLAIN_WORDS_MAX {
        return chosen.into();
    }
    let len = chosen.iter().rposition(|word| *word != 0).map_or(0, |last| last + 1);
    let partial = (0_u64..).zip(&chosen[..len]).filter(|(_, word)| **word != u64::MAX);
    std::iter::once(len as u64).chain(partial.flat_map(|(index, word)| [index, *word])).collect()
}

/// Sets up to this length are their own key.
const PLAIN_WORDS_MAX: usize = 4;

/// Invocations and returns in the order in which they happened. A doubly linked ring; index 0 is its end.
struct EventList {
    kind: Vec<EventKind>,
    next: Vec<usize>,
    previous: Vec<usize>,
    /// For each call, the indices of its invocation and return.
    links: Vec<(usize, Option<usize>)>,
}

#[derive(Clone, Copy)]
enum EventKind {
    Invoked(usize),
    Returned,
    End,
}

impl EventList {
    fn of<S: Specification>(calls: &[CallView<'_, S>]) -> Self {
        let invoked = calls.iter().enumerate().map(|(index, view)| (view.call.invoked, index, false));
        let returned = calls.iter().enumerate();
        let returned = returned.filter_map(|(index, view)| Some((view.returned?, index, true)));
        let mut events: Vec<_> = invoked.chain(returned).collect();
        events.sort_unstable();
        let mut links = vec![(0, None); calls.len()];
        let mut kind = vec![EventKind::End];
        for (at, (_, index, is_return)) in (1..).zip(&events) {
            if *is_return {
                links[*index].1 = Some(at);
                kind.push(EventKind::Returned);
            } else {
                links[*index].0 = at;
                kind.push(EventKind::Invoked(*index));
            }
        }
        let count = kind.len();
        let next = (1..=count).map(|at| at % count).collect();
        let previous = (0..count).map(|at| (at + count - 1) % count).collect();
        Self { kind, next, previous, links }
    }

    fn first(&self) -> usize {
        self.next[0]
    }

    fn after(&self, at: usize) -> usize {
        self.next[at]
    }

    fn kind(&self, at: usize) -> EventKind {
        self.kind[at]
    }

    fn invocation(&self, index: usize) -> usize {
        self.links[index].0
    }

    fn lift(&mut self, index: usize) {
        let (invoked, returned) = self.links[index];
        self.unlink(invoked);
        if let Some(returned) = returned {
            self.unlink(returned);
        }
    }

    /// Reverts [`Self::lift`]. Calls must be reverted in reverse order.
    fn unlift(&mut self, index: usize) {
        let (invoked, returned) = self.links[index];
        if let Some(returned) = returned {
            self.link(returned);
        }
        self.link(invoked);
    }

    fn unlink(&mut self, at: usize) {
        let (previous, next) = (self.previous[at], self.next[at]);
        self.next[previous] = next;
        self.previous[next] = previous;
    }

    fn link(&mut self, at: usize) {
        let (previous, next) = (self.previous[at], self.next[at]);
        self.next[previous] = at;
        self.previous[next] = at;
    }
}
