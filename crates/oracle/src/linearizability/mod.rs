//! Decides whether the calls to objects are linearizable.
//!
//! [`unique`] decides most histories of registers with unique values, and [`search`] all others. After the verdict,
//! [`explain`] reduces a violation to the calls that matter.

mod entry;
mod explain;
mod search;
mod unique;

pub(crate) use self::entry::Entry;
pub(crate) use self::explain::Counterexample;
use self::search::{Found, PendingUse, search};
use self::unique::Decision;
use crate::specification::Specification;

/// The default limit of search steps for one object.
pub(crate) const STEPS_MAX: u64 = 10_000_000;

/// The reason for which an object does not pass.
pub(crate) enum Failure<State> {
    Violation(Counterexample<State>),
    Undecided,
}

/// Checks each object by searches of at most `steps_max` steps. Returns the index of an object with a violation, or else of the
/// first undecided one.
///
/// The searches take turns with growing limits. Each turn starts from the first call, so that only one search holds memory.
pub(crate) fn check<S: Specification>(
    specification: &S,
    objects: &[Vec<Entry<'_, S>>],
    steps_max: u64,
) -> Option<(usize, Failure<S::State>)> {
    let mut undecided = Vec::new();
    for (index, calls) in objects.iter().enumerate() {
        match unique::decide(specification, calls) {
            Some(Decision::Linearizable) => {}
            Some(Decision::Violation(conflict)) => {
                return Some((index, Failure::Violation(explain::conflict(specification, calls, conflict))));
            }
            None => undecided.push(index),
        }
    }
    let mut turn_steps = FIRST_TURN_STEPS;
    while !undecided.is_empty() {
        let is_alone =
            matches!(undecided[..], [index] if !has_pending_writes(specification, &objects[index]));
        let limit = if is_alone { steps_max } else { turn_steps.min(steps_max) };
        for index in std::mem::take(&mut undecided) {
            match take_turn(specification, &objects[index], limit) {
                Ok(()) => {}
                Err(Failure::Undecided) => undecided.push(index),
                Err(violation) => return Some((index, violation)),
            }
        }
        if limit == steps_max {
            return undecided.first().map(|&index| (index, Failure::Undecided));
        }
        turn_steps = turn_steps.saturating_mul(TURN_GROWTH);
    }
    None
}

/// Searches for an order. If that takes over `steps_max` steps, looks for a violation with repeated pending calls.
fn take_turn<S: Specification>(
    specification: &S,
    calls: &[Entry<'_, S>],
    steps_max: u64,
) -> Result<(), Failure<S::State>> {
    let initial = [specification.initial()];
    let run = |pending_use| search(specification, calls, &initial, pending_use, &mut steps_max.clone());
    let dead_end = match run(PendingUse::Once) {
        Some(Found::Order(_)) => return Ok(()),
        Some(Found::DeadEnd(dead_end)) => dead_end,
        None if has_pending_writes(specification, calls) => match run(PendingUse::Repeated) {
            Some(Found::DeadEnd(dead_end)) => dead_end,
            _ => return Err(Failure::Undecided),
        },
        None => return Err(Failure::Undecided),
    };
    Err(Failure::Violation(explain::dead_end(specification, calls, &dead_end)))
}

fn has_pending_writes<S: Specification>(specification: &S, calls: &[Entry<'_, S>]) -> bool {
    calls.iter().any(|entry| entry.returned.is_none() && !entry.is_read(specification))
}

const FIRST_TURN_STEPS: u64 = 10_000;
const TURN_GROWTH: u64 = 10;
