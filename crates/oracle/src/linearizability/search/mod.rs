//! Searches for an order of the calls that explains a history, for any specification.
//!
//! The search is mostly depth-first, as in Wing and Gong, "Testing and verifying concurrent objects", 1993. It orders calls
//! just in time and visits each configuration once, as in Lowe, "Testing for linearizability", 2017. These rules omit
//! further orders without changing the verdict:
//!
//! - A read is ordered as soon as the state permits it, because it cannot hinder another call.
//! - Pending calls are tried after other orders of the recent calls, and only if they change the state.
//! - A configuration is skipped if it differs from a known one only by having used more pending calls.
//! - Equal pending calls to a register are used in the order of their invocations.
//! - No pending write to a register follows a pending call that nothing observed.

mod agenda;
mod states;
mod timeline;
mod visited;

use std::collections::BTreeMap;

use self::agenda::{Agenda, Frame};
use self::states::States;
use self::timeline::Timeline;
use self::visited::{Bits, Configuration, Visited};
use super::entry::Entry;
use crate::specification::{Access, Specification};

/// The result of a search that ended within its limit.
pub(super) enum Found<State> {
    /// A valid order of all calls that returned, and of some pending ones.
    Order(Vec<usize>),
    DeadEnd(DeadEnd<State>),
}

/// The furthest point of a search that found no order.
pub(super) struct DeadEnd<State> {
    /// The number of returns that an order can get past.
    pub(super) position: usize,
    /// An order that gets there, and its initial state. It is empty with [`PendingUse::Repeated`].
    pub(super) longest: (State, Vec<usize>),
    states: States<State>,
    arrivals: Vec<Vec<usize>>,
}

impl<State: Clone + Ord> DeadEnd<State> {
    /// The possible states right after the first `position` returns, in ascending order.
    pub(super) fn states_at(&self, position: usize) -> Vec<State> {
        let mut states: Vec<_> = self.arrivals[position].iter().map(|&id| self.states.get(id)).collect();
        states.sort_unstable();
        states.dedup();
        states.into_iter().cloned().collect()
    }
}

/// How often a pending call may take effect.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum PendingUse {
    Once,
    /// This permits more orders, so only a dead end is a verdict. But the search need not distinguish the subsets of
    /// pending calls, which makes it much shorter if the object has few states.
    Repeated,
}

/// Searches from each of the `initial` states, and subtracts the steps from `steps_left`. Returns `None` if they run
/// out.
pub(super) fn search<S: Specification>(
    specification: &S,
    calls: &[Entry<'_, S>],
    initial: &[S::State],
    pending_use: PendingUse,
    steps_left: &mut u64,
) -> Option<Found<S::State>> {
    assert!(!initial.is_empty(), "a search has an initial state");
    let mut search = Search::new(specification, calls, pending_use);
    let is_complete = search.run(initial, *steps_left);
    *steps_left = steps_left.saturating_sub(search.steps);
    let is_complete = is_complete?;
    let longest = match pending_use {
        PendingUse::Once => search.furthest_order(),
        PendingUse::Repeated => (initial[0].clone(), Vec::new()),
    };
    Some(if is_complete {
        Found::Order(longest.1)
    } else {
        let Search { furthest, states, arrivals, .. } = search;
        Found::DeadEnd(DeadEnd { position: furthest.position, longest, states, arrivals })
    })
}

struct Search<'a, S: Specification> {
    specification: &'a S,
    calls: &'a [Entry<'a, S>],
    timeline: Timeline,
    /// The pending calls that can change the state, in the order of their invocations.
    pending: Vec<Pending>,
    pending_use: PendingUse,
    states: States<S::State>,
    visited: Visited,
    /// For each visited configuration, the way to it.
    origins: Vec<Origin>,
    agenda: Agenda,
    current: Configuration,
    /// The reads that the last [`Self::settle`] ordered.
    reads: Vec<usize>,
    /// For each position, the states in which it was reached.
    arrivals: Vec<Vec<usize>>,
    furthest: Furthest,
    steps: u64,
}

#[derive(Clone, Copy)]
struct Pending {
    call: usize,
    /// The index of the previous pending call with the same effect.
    twin: Option<usize>,
    /// Whether the new state is independent of the old one.
    overwrites: bool,
}

#[derive(Clone, Copy)]
enum Origin {
    Initial { state: usize },
    Step { parent: usize, choice: Choice },
}

/// The next call of an order.
#[derive(Clone, Copy)]
enum Choice {
    /// An index into [`Timeline::open`].
    Open(usize),
    /// An index into [`Search::pending`].
    Pending(usize),
}

/// The first configuration with the highest position.
struct Furthest {
    id: usize,
    position: usize,
}

impl<'a, S: Specification> Search<'a, S> {
    fn new(specification: &'a S, calls: &'a [Entry<'a, S>], pending_use: PendingUse) -> Self {
        let mut pending = Vec::new();
        let mut last_of_effect = BTreeMap::new();
        for (call, entry) in calls.iter().enumerate() {
            if entry.returned.is_none() && !entry.is_read(specification) {
                let access = entry.access(specification);
                let twin = access.and_then(|access| last_of_effect.insert(access, pending.len()));
                if twin.is_some() && pending_use == PendingUse::Repeated {
                    continue;
                }
                pending.push(Pending { call, twin, overwrites: matches!(access, Some(Access::Write(_))) });
            }
        }
        let timeline = Timeline::new(specification, calls);
        let ordered = Bits::new(timeline.slots());
        Self {
            specification,
            calls,
            states: States::new(),
            visited: Visited::new(),
            origins: Vec::new(),
            agenda: Agenda::new(timeline.end()),
            current: Configuration { position: 0, state: 0, ordered, used: Bits::new(pending.len()) },
            reads: Vec::new(),
            arrivals: vec![Vec::new(); timeline.end() + 1],
            furthest: Furthest { id: 0, position: 0 },
            steps: 0,
            timeline,
            pending,
            pending_use,
        }
    }

    /// Returns whether an order exists, or `None` after `steps_max` steps.
    fn run(&mut self, initial: &[S::State], steps_max: u64) -> Option<bool> {
        let start = self.current.clone();
        for state in initial {
            let state = self.states.intern(state.clone());
            self.arrivals[0].push(state);
            self.current = Configuration { state, ..start.clone() };
            self.settle();
            self.visit(Origin::Initial { state });
        }
        while self.furthest.position < self.timeline.end() {
            let Some(frame) = self.agenda.pop() else { return Some(false) };
            if self.steps >= steps_max {
                return None;
            }
            self.load(frame.id);
            let Some(tried) = frame.tried else {
                self.extend_by_pending_calls(frame);
                continue;
            };
            let mut untried = self.timeline.open().iter().enumerate().skip(tried);
            match untried.find(|(_, span)| !span.is_read && !self.current.ordered.contains(span.slot)) {
                Some((index, _)) => {
                    self.agenda.put_back(Frame { tried: Some(index + 1), ..frame });
                    self.extend(frame.id, Choice::Open(index));
                }
                None if self.pending.is_empty() => {}
                None => self.agenda.put_back(Frame { tried: None, ..frame }),
            }
        }
        Some(true)
    }

    /// Visits all extensions before any is searched, so that they dominate longer ways to the same states.
    fn extend_by_pending_calls(&mut self, frame: Frame) {
        let due = self.calls[self.timeline.open()[0].call].deadline();
        let invoked = self.pending.partition_point(|pending| self.calls[pending.call].invoked < due);
        self.steps += invoked as u64 / SKIPS_PER_STEP;
        for index in 0..invoked {
            let Pending { twin, overwrites, .. } = self.pending[index];
            let used = &self.current.used;
            let is_next = !used.contains(index) && twin.is_none_or(|twin| used.contains(twin));
            if is_next
                && !(overwrites && frame.is_unobserved)
                && self.extend(frame.id, Choice::Pending(index))
            {
                self.load(frame.id);
            }
        }
    }

    /// Appends a call to the current configuration, whose id is `parent`. Returns whether the call was possible.
    fn extend(&mut self, parent: usize, choice: Choice) -> bool {
        let is_possible = self.apply(choice).is_some();
        if is_possible {
            self.visit(Origin::Step { parent, choice });
        }
        is_possible
    }

    /// Appends a call to the current configuration, and returns its index. Changes nothing if it returns `None`.
    fn apply(&mut self, choice: Choice) -> Option<usize> {
        let call = match choice {
            Choice::Open(index) => self.timeline.open()[index].call,
            Choice::Pending(index) => self.pending[index].call,
        };
        self.steps += 1;
        let before = self.states.get(self.current.state);
        let after =
            self.specification.step(before, self.calls[call].operation, self.calls[call].outcome())?;
        match choice {
            Choice::Open(index) => self.current.ordered.toggle(self.timeline.open()[index].slot),
            Choice::Pending(_) if after == *before => return None,
            Choice::Pending(_) if self.pending_use == PendingUse::Repeated => {}
            Choice::Pending(index) => self.current.used.toggle(index),
        }
        self.current.state = self.states.intern(after);
        self.settle();
        Some(call)
    }

    /// Orders the reads that the current state permits, and moves past the returns of ordered calls.
    fn settle(&mut self) {
        let Configuration { position, state, ordered, .. } = &mut self.current;
        self.reads.clear();
        self.timeline.seek(*position);
        let mut candidates = self.timeline.open();
        loop {
            for span in candidates {
                if span.is_read && !ordered.contains(span.slot) {
                    self.steps += 1;
                    let read = &self.calls[span.call];
                    if self
                        .specification
                        .step(self.states.get(*state), read.operation, read.outcome())
                        .is_some()
                    {
                        ordered.toggle(span.slot);
                        self.reads.push(span.call);
                    }
                }
            }
            let Some(due) = self.timeline.open().first().filter(|due| ordered.contains(due.slot)) else {
                return;
            };
            ordered.toggle(due.slot);
            *position += 1;
            if self.arrivals[*position].last() != Some(state) {
                self.arrivals[*position].push(*state);
            }
            self.timeline.seek(*position);
            candidates = self.timeline.new_calls();
        }
    }

    /// Schedules the current configuration, unless a known one dominates it.
    fn visit(&mut self, origin: Origin) {
        let Some(id) = self.visited.insert(&self.current, &mut self.steps) else { return };
        self.origins.push(origin);
        let is_pending = matches!(origin, Origin::Step { choice: Choice::Pending(_), .. });
        let position = self.current.position;
        self.agenda.push(Frame {
            id,
            position,
            tried: Some(0),
            is_unobserved: is_pending && self.reads.is_empty(),
        });
        if id == 0 || position > self.furthest.position {
            self.furthest = Furthest { id, position };
        }
    }

    fn load(&mut self, id: usize) {
        self.visited.load(id, &mut self.current);
        self.timeline.seek(self.current.position);
    }

    /// Replays the way to the furthest configuration. Returns its initial state and its calls.
    fn furthest_order(&mut self) -> (S::State, Vec<usize>) {
        let mut choices = Vec::new();
        let mut id = self.furthest.id;
        let state = loop {
            match self.origins[id] {
                Origin::Initial { state } => break state,
                Origin::Step { parent, choice } => {
                    choices.push(choice);
                    id = parent;
                }
            }
        };
        let ordered = Bits::new(self.timeline.slots());
        self.current = Configuration { position: 0, state, ordered, used: Bits::new(self.pending.len()) };
        self.settle();
        let mut order = self.reads.clone();
        for choice in choices.into_iter().rev() {
            order.push(self.apply(choice).expect("a specification is deterministic"));
            order.extend(&self.reads);
        }
        (self.states.get(state).clone(), order)
    }
}

/// The number of pending calls that can be skipped in the time of one step.
const SKIPS_PER_STEP: u64 = 32;
