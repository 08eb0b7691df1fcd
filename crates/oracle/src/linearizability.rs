//! Checks whether a history is linearizable, and reduces a violation to the calls that matter.

use std::collections::BTreeSet;
use std::fmt;

use crate::history::Call;
use crate::search::{CallView, Goal, Window, search};
use crate::specification::Specification;

/// The verdict on a history. This enum is exhaustive.
#[derive(Debug)]
pub enum Verdict<S: Specification> {
    /// The history is linearizable: its outcomes are possible if the calls take effect one after the other.
    Linearizable,
    /// The history is not linearizable. The explanation has only the calls that matter.
    Violation(Box<Explanation<S>>),
    /// The search reached its limit without a result. Fewer concurrent calls, and fewer calls without an outcome, make
    /// the search shorter.
    Undecided {
        /// The limit of search steps.
        steps_max: u64,
    },
}

impl<S: Specification> Verdict<S> {
    /// Returns `Ok` only for [`Self::Linearizable`], and otherwise the reason as text.
    pub fn into_result(self) -> Result<(), String> {
        match self {
            Self::Linearizable => Ok(()),
            Self::Violation(explanation) => Err(explanation.to_string()),
            Self::Undecided { steps_max } => Err(format!(
                "undecided whether the history is linearizable: the search reached its limit of {steps_max} steps; \
                 make fewer concurrent calls, or raise the limit with `check_within`"
            )),
        }
    }
}

/// Shows why a history is not linearizable: no order of [`Self::calls`] gives the outcomes that were recorded. Calls
/// that do not matter for this are omitted, as far as the limit of search steps permits.
pub struct Explanation<S: Specification> {
    states_before: Vec<S::State>,
    calls: Vec<Call<S>>,
    culprit: usize,
    longest: (S::State, Vec<usize>),
}

impl<S: Specification> Explanation<S> {
    /// The possible states of the object before [`Self::calls`].
    pub fn states_before(&self) -> &[S::State] {
        &self.states_before
    }

    /// The calls that have no valid order together, in the order in which they began. If the return of a call does not
    /// matter for this, the call is listed without its outcome.
    pub fn calls(&self) -> &[Call<S>] {
        &self.calls
    }

    /// The call whose return made the history impossible. Without this return, the calls still have a valid order.
    pub fn culprit(&self) -> &Call<S> {
        &self.calls[self.culprit]
    }

    /// The longest valid order of [`Self::calls`] that the search found. It lacks at least one call that returned.
    pub fn longest_order(&self) -> impl Iterator<Item = &Call<S>> {
        self.longest.1.iter().map(|&index| &self.calls[index])
    }
}

impl<S: Specification> fmt::Display for Explanation<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "not linearizable: no order of these calls explains their outcomes")?;
        write!(f, "  before these calls, the state was")?;
        for (index, state) in self.states_before.iter().take(STATES_SHOWN_MAX).enumerate() {
            write!(f, "{} {state:?}", if index == 0 { "" } else { " or" })?;
        }
        let more = self.states_before.len().saturating_sub(STATES_SHOWN_MAX);
        writeln!(f, "{}", if more == 0 { String::new() } else { format!(" or {more} others") })?;
        for (index, call) in self.calls.iter().enumerate() {
            let mark =
                if index == self.culprit { "    <- no order is possible since this return" } else { "" };
            writeln!(f, "  {call}{mark}")?;
        }
        let order: Vec<String> = self.longest_order().map(|call| call.id.to_string()).collect();
        let order = if order.is_empty() { "no call".to_owned() } else { order.join(", ") };
        write!(f, "  the longest valid order starts from the state {:?}: {order}", self.longest.0)
    }
}

impl<S: Specification> fmt::Debug for Explanation<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Checks `calls`, which are sorted by invocation, window by window. A window ends when no call is open. The next one
/// needs only the possible states of the object.
pub(crate) fn check<S: Specification>(specification: &S, calls: &[&Call<S>], steps_max: u64) -> Verdict<S> {
    let mut steps = steps_max;
    let mut states = BTreeSet::from([specification.initial()]);
    for window in windows(calls) {
        let view: Vec<_> = window.iter().map(|call| view(call, u64::MAX)).collect();
        let is_last = view.iter().any(|view| view.returned.is_none());
        let goal = if is_last { Goal::Any } else { Goal::AllFinals };
        let Some(found) = search(&Window { specification, calls: &view, initial: &states }, goal, &mut steps)
        else {
            return Verdict::Undecided { steps_max };
        };
        if found.finals.is_empty() {
            return match explain(specification, window, &states, steps_max) {
                Some(explanation) => Verdict::Violation(Box::new(explanation)),
                None => Verdict::Undecided { steps_max },
            };
        }
        states = found.finals;
    }
    Verdict::Linearizable
}

/// Splits the calls where none is open. A call that never returned stays open to the end.
fn windows<'a, 'b, S: Specification>(calls: &'a [&'b Call<S>]) -> impl Iterator<Item = &'a [&'b Call<S>]> {
    let mut rest = calls;
    std::iter::from_fn(move || {
        let mut open_until = rest.first()?.invoked;
        let is_open = |call: &&Call<S>| {
            let is_open = call.invoked <= open_until;
            let returned = call.returned.as_ref().map_or(u64::MAX, |returned| returned.moment);
            open_until = open_until.max(returned);
            is_open
        };
        let length = rest.iter().copied().take_while(is_open).count();
        let (window, after) = rest.split_at(length);
        rest = after;
        Some(window)
    })
}

/// The call as it was known at moment `until`: a later return does not count.
fn view<S: Specification>(call: &Call<S>, until: u64) -> CallView<'_, S> {
    let returned = call.returned.as_ref().map(|returned| returned.moment);
    CallView { call, returned: returned.filter(|moment| *moment <= until) }
}

/// Reduces `window`, whose calls have no valid order, to the calls that cause this.
fn explain<S: Specification>(
    specification: &S,
    window: &[&Call<S>],
    initial: &BTreeSet<S::State>,
    steps_max: u64,
) -> Option<Explanation<S>> {
    let find = |calls: &[CallView<'_, S>]| {
        search(&Window { specification, calls, initial }, Goal::Any, &mut steps_max.clone())
    };
    let has_no_order = |calls: &[CallView<'_, S>]| find(calls).is_some_and(|found| found.finals.is_empty());
    let known = |until: u64| -> Vec<CallView<'_, S>> {
        window.iter().filter(|call| call.invoked <= until).map(|call| view(call, until)).collect()
    };

    // If a history has an order, so has each of its beginnings. So bisection finds the first moment without one.
    let mut returns: Vec<u64> =
        window.iter().filter_map(|call| Some(call.returned.as_ref()?.moment)).collect();
    returns.sort_unstable();
    let first = returns.partition_point(|&until| !has_no_order(&known(until)));
    let culprit = *returns.get(first)?;
    let mut calls = known(culprit);

    Reduction { specification, initial, culprit, steps: steps_max, proof: 0 }.run(&mut calls);
    let longest = find(&calls)?.longest?;
    let culprit = calls.iter().position(|view| view.returned == Some(culprit))?;
    let shown = calls.iter().map(|view| {
        let mut call = view.call.clone();
        if view.returned.is_none() {
            call.returned = None;
        }
        call
    });
    let (calls, states_before) = (shown.collect(), initial.iter().cloned().collect());
    Some(Explanation { states_before, calls, culprit, longest })
}

/// Removes calls and outcomes that do not matter from calls without a valid order.
///
/// Each change only permits more orders. So if no order remains, there was none before. The changes need a limit in
/// total: without outcomes, there are many orders to try.
struct Reduction<'a, S: Specification> {
    specification: &'a S,
    initial: &'a BTreeSet<S::State>,
    culprit: u64,
    /// Number of search steps that are left.
    steps: u64,
    /// Number of steps that showed that the current calls have no order.
    proof: u64,
}

impl<S: Specification> Reduction<'_, S> {
    fn run(&mut self, calls: &mut Vec<CallView<'_, S>>) {
        // Few reads matter, so whole ranges of them are removed. The empty range comes first, to measure the search.
        let mut ranges = vec![0..calls.len(), 0..0];
        while self.steps > 0
            && let Some(range) = ranges.pop()
        {
            let fewer = calls.iter().enumerate().filter_map(|(index, view)| {
                let is_removed = range.contains(&index) && self.is_read(view);
                (!is_removed).then_some(*view)
            });
            let fewer: Vec<_> = fewer.collect();
            if self.has_no_order(&fewer, range.end) {
                *calls = fewer;
            } else if range.len() > 1 {
                let middle = range.start + range.len() / 2;
                ranges.extend([range.start..middle, middle..range.end]);
            }
        }
        for index in (0..calls.len()).rev() {
            let view = calls[index];
            let has_outcome = view.returned.is_some_and(|moment| moment != self.culprit);
            if !has_outcome || self.is_read(&view) || self.steps == 0 {
                continue;
            }
            calls[index].returned = None;
            if !self.has_no_order(calls, index) {
                calls[index] = view;
            }
        }
    }

    /// Whether the call is a read that can be removed.
    fn is_read(&self, view: &CallView<'_, S>) -> bool {
        let outcome = view.returned.and_then(|_| view.call.outcome());
        view.returned != Some(self.culprit) && self.specification.is_read(&view.call.operation, outcome)
    }

    /// Whether `calls` are known to have no order. Leaves steps for `others` further searches.
    fn has_no_order(&mut self, calls: &[CallView<'_, S>], others: usize) -> bool {
        let share = self.steps / (others as u64 + 1);
        let steps_max = share.max(self.proof.saturating_mul(4)).min(self.steps);
        let mut left = steps_max;
        let window = Window { specification: self.specification, calls, initial: self.initial };
        let found = search(&window, Goal::Any, &mut left);
        self.steps -= steps_max - left;
        let has_no_order = found.is_some_and(|found| found.finals.is_empty());
        if has_no_order {
            self.proof = steps_max - left;
        }
        has_no_order
    }
}

const STATES_SHOWN_MAX: usize = 4;
