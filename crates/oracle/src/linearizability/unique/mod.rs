//! Decides a register to which no value is written twice, in O(n log n) time.
//!
//! Each read then names its write. Successful compare-and-sets link values into *chains*, and the calls of a chain are
//! adjacent in every valid order. So only the order of the chains is open, and [`zones`] decides whether one exists.
//! The method is from Gibbons and Korach, "Testing shared memories", 1997.
//!
//! A mismatch names no write, so zones find only some of the violations that involve one. If there are mismatches,
//! [`schedule`] looks for an order that explains them. If it finds none, the history is left to the general search.

mod schedule;
mod values;
mod zones;

use self::values::Values;
use super::entry::Entry;
use crate::specification::Specification;

pub(super) enum Decision<State> {
    Linearizable,
    Violation(Conflict<State>),
}

/// A few calls that have no valid order, neither alone nor in their history.
pub(super) struct Conflict<State> {
    pub(super) state_before: State,
    /// In ascending order.
    pub(super) calls: Vec<usize>,
}

/// Returns `None` if the object is no register, if a value is written twice, or if a mismatch remains unexplained.
pub(super) fn decide<S: Specification>(
    specification: &S,
    calls: &[Entry<'_, S>],
) -> Option<Decision<S::State>> {
    let initial = specification.initial();
    let (mut values, states) = Values::new(specification, calls, &initial)?;
    match values.link().and_then(|()| zones::check(&values)) {
        Ok(zones) => {
            let has_order = !values.has_mismatches() || schedule::finds_order(&values, &zones);
            has_order.then_some(Decision::Linearizable)
        }
        Err(evidence) => {
            let state_before = states[evidence.start].clone();
            Some(Decision::Violation(Conflict { state_before, calls: values.with_writers(&evidence) }))
        }
    }
}
