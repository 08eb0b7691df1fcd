//! Records the results of checks: conditions that must always hold, and events that should happen in some run.
//!
//! A check that fails is recorded, ends its run before simulated time advances, and fails the test. In a world that is
//! stepped by hand, the [drop of the world](crate::SimWorld#failures) fails the test.

use std::collections::BTreeMap;

use samestep_provider_traits::assertions::{
    Evaluation, FalseCheck, Site, describe_operands, report_false_check,
};

use crate::assertions::checks::{CheckFailure, Checks};
use crate::assertions::tally::AssertionStats;
use crate::assertions::{current, features};
use crate::world::{registry, try_enter};

/// Statistics of all checks that were executed, by name. Called within a run, this covers that run. Called outside of a
/// run, it covers the tests and [`SimWorld`](crate::SimWorld)s that this thread has run since
/// [`reset_assertion_results`]. The checks of dependencies are included only if they have failed.
/// Single runs are not included: those of [`replay`](crate::replay) and
/// [`timeline`](crate::timeline), and of [`check`](crate::check) with `SIM_SEED` or `SIM_REPLAY`.
pub fn get_assertion_results() -> BTreeMap<String, AssertionStats> {
    current::with_verdict(|checks| checks.results())
}

/// Deletes the statistics and failures of all checks. Within a run, only those of that run.
///
/// A thread records the checks outside of a world only after it has called this function, or has created a world.
pub fn reset_assertion_results() {
    current::begin_recording();
    current::with_verdict(Checks::reset);
}

/// Adds an evaluation to the current table.
pub(super) fn record(site: &'static Site, evaluation: Evaluation<'_>) {
    match evaluation {
        Evaluation::Condition(holds, message) => check(site, holds, || message.to_owned()),
        Evaluation::Numeric(holds, left, right) => {
            current::with(|checks| checks.tally(site).stats.add_margin(left.saturating_sub(right)));
            check(site, holds, || describe_operands(left, right));
        }
        Evaluation::All(conditions) => check_all(site, conditions),
        Evaluation::Each(values) => check_each(site, values),
        Evaluation::State(index, hash) => check_state(site, index, hash),
    }
}

pub(super) fn check(site: &'static Site, holds: bool, message: impl FnOnce() -> String) {
    let successes = current::with(|checks| {
        let stats = &mut checks.tally(site).stats;
        stats.add(holds);
        stats.successes
    });
    match (holds, site.kind().is_strict()) {
        (true, false) => features::passed(site, &[], successes),
        (true, true) if successes == 1 => features::reached(site, &[]),
        (false, true) => fail(site.name(), message(), Some(site)),
        _ => {}
    }
}

/// Records the result of a check of several conditions.
fn check_all(site: &'static Site, conditions: &[bool]) {
    let passed = u32::try_from(conditions.iter().filter(|holds| **holds).count()).unwrap_or(u32::MAX);
    let holds = passed as usize == conditions.len();
    let (successes, frontier) = current::with(|checks| {
        let stats = &mut checks.tally(site).stats;
        stats.add(holds);
        let frontier = stats.frontier;
        stats.frontier = frontier.max(passed);
        (stats.successes, frontier)
    });
    if holds {
        features::passed(site, &[], successes);
    } else if passed > frontier {
        features::reached(site, &[passed.into()]);
    }
}

/// Counts a combination of values.
fn check_each(site: &'static Site, values: &[i64]) {
    let count = current::with(|checks| {
        let stats = &mut checks.tally(site).stats;
        stats.add(true);
        let count = match stats.buckets.get_mut(values) {
            Some(count) => count,
            None => stats.buckets.entry(values.to_vec()).or_default(),
        };
        *count += 1;
        *count
    });
    features::passed(site, values, count);
}

/// Compares the state of the current node with those that others had at the same index.
fn check_state(site: &'static Site, index: u64, hash: u64) {
    let node = registry::current()
        .and_then(|world| try_enter(world, |core| Some(core.nodes.get(core.kernel.node?).name.clone()))?);
    let replica = node.as_deref().unwrap_or("the test");
    let result =
        current::with(|checks| checks.states.entry(site.name()).or_default().applied(replica, index, hash));
    check(site, result.is_ok(), || result.as_ref().err().map_or_default(ToString::to_string));
}

/// Records a failed check of a macro, an invariant or an oracle.
pub(crate) fn fail(name: &str, detail: String, site: Option<&'static Site>) {
    let (time, node) = current::fail_world(name, &detail);
    if let (None, Some(site)) = (time, site) {
        report_false_check(FalseCheck { site, detail: &detail });
    }
    current::with(|checks| checks.fail(CheckFailure { name: name.to_owned(), detail, site, time, node }));
}
