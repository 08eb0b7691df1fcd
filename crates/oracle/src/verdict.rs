//! The verdict on a history, and the explanation of a violation.

use std::fmt;

use crate::history::Call;
use crate::linearizability::{Counterexample, Failure};
use crate::specification::Specification;

/// The verdict on a history. This enum is exhaustive.
#[derive(Debug)]
pub enum Verdict<S: Specification> {
    /// The history is linearizable: its outcomes are possible if the calls take effect one after the other.
    Linearizable,
    /// The history is not linearizable. The explanation contains only the relevant calls.
    Violation(Box<Explanation<S>>),
    /// The search reached its limit without a result. Fewer concurrent calls, and fewer calls without an outcome, make
    /// the search shorter.
    Undecided {
        /// The limit of search steps.
        steps_max: u64,
    },
}

impl<S: Specification> Verdict<S> {
    /// The verdict on `calls`, which did not pass a check of at most `steps_max` steps.
    pub(crate) fn of(failure: Failure<S::State>, calls: &[&Call<S>], steps_max: u64) -> Self {
        let Failure::Violation(Counterexample { states_before, calls: shown, culprit, longest }) = failure
        else {
            return Self::Undecided { steps_max };
        };
        let calls = shown.iter().map(|shown| {
            let mut call = calls[shown.index].clone();
            call.returned.take_if(|_| !shown.has_outcome);
            call
        });
        Self::Violation(Box::new(Explanation { states_before, calls: calls.collect(), culprit, longest }))
    }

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

/// Shows why a history is not linearizable: no order of [`Self::calls`] produces the outcomes that were
/// recorded. Calls that do not matter for this are omitted, as far as the limit of search steps permits.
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

const STATES_SHOWN_MAX: usize = 4;
