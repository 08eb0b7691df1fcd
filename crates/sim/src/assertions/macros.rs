//! Checks within the program: conditions that must always hold, and events that should happen in some run.
//!
//! The macros do not panic. A check that fails is recorded, ends its run before simulated time advances, and fails the
//! test. In a world that is stepped by hand, the [drop of the world](crate::SimWorld#failures) fails the test. If the thread
//! has no world, a failure is only counted. The names are those of Antithesis and of moonpool-sim and its later versions.

use std::collections::BTreeMap;

use samestep_provider_traits::simulator::{FalseCheck, report_false_check};

use crate::assertions::checks::{CheckFailure, Checks};
use crate::assertions::forward::{Evaluation, is_forwarded};
use crate::assertions::site::{Site, SiteKind};
use crate::assertions::tally::AssertionStats;
use crate::assertions::{current, features};

/// `always_assert!(name, condition, "message {}", ..)`: the condition must hold each time that this line is reached.
///
/// If the condition does not hold, the test fails, and the run ends before simulated time advances. The macro does not
/// panic. The message is formatted only for failures. If the thread has no simulated world, a failure is only counted.
///
/// ```
/// let (acked, stored) = (3, 3);
/// samestep_sim::always_assert!(acked_is_stored, acked <= stored, "{acked} acked, {stored} stored");
/// ```
#[macro_export]
macro_rules! always_assert {
    ($name:ident, $condition:expr, $message:literal $($arguments:tt)*) => {
        $crate::chaos::macro_support::check(
            $crate::__site!(Always, ::core::stringify!($name)),
            $condition,
            || ::std::format!($message $($arguments)*),
        )
    };
    ($name:ident, $condition:expr, $message:expr $(,)?) => {
        $crate::chaos::macro_support::check(
            $crate::__site!(Always, ::core::stringify!($name)),
            $condition,
            || ::std::string::ToString::to_string(&$message),
        )
    };
}

/// `sometimes_assert!(name, condition, "message")`: the condition should hold in at least one run. If it never holds,
/// the test still passes, and its report names the check. The message is optional, and no report shows it.
///
/// ```
/// let retries = 0;
/// samestep_sim::sometimes_assert!(client_retries, retries > 0, "a request was sent twice");
/// ```
#[macro_export]
macro_rules! sometimes_assert {
    ($name:ident, $condition:expr $(, $message:expr)? $(,)?) => {
        $crate::chaos::macro_support::check(
            $crate::__site!(Sometimes, ::core::stringify!($name)),
            $condition,
            || ::std::string::String::new(),
        )
    };
}

/// `assert_always!(condition, "name")`, optionally followed by a message: the condition must hold each time. If it does
/// not hold, the test fails, but the macro does not panic. If no run reaches the check, the test still passes, and its
/// report names the check.
#[macro_export]
macro_rules! assert_always {
    ($condition:expr, $name:literal $(, $($message:tt)*)?) => {
        $crate::chaos::macro_support::check($crate::__site!(Always, $name), $condition, || {
            $crate::__message!($($($message)*)?)
        })
    };
}

/// Like [`assert_always!`], but the report does not name the check if no run reaches it.
#[macro_export]
macro_rules! assert_always_or_unreachable {
    ($condition:expr, $name:literal $(, $($message:tt)*)?) => {
        $crate::chaos::macro_support::check($crate::__site!(AlwaysOrUnreachable, $name), $condition, || {
            $crate::__message!($($($message)*)?)
        })
    };
}

/// `assert_sometimes!(condition, "name")`: the condition should hold in at least one run. If it never holds, the test
/// still passes, and its report names the check.
#[macro_export]
macro_rules! assert_sometimes {
    ($condition:expr, $name:literal $(,)?) => {
        $crate::chaos::macro_support::check($crate::__site!(Sometimes, $name), $condition, || {
            ::std::string::String::new()
        })
    };
}

/// `assert_reachable!("name")`: at least one run should reach this line. If none does, the test still passes, and its
/// report names the check.
#[macro_export]
macro_rules! assert_reachable {
    ($name:literal $(,)?) => {
        $crate::chaos::macro_support::check($crate::__site!(Reachable, $name), true, || {
            ::std::string::String::new()
        })
    };
}

/// `assert_unreachable!("name")`, optionally followed by a message: no run may reach this line. If one does, the test
/// fails, but the macro does not panic.
#[macro_export]
macro_rules! assert_unreachable {
    ($name:literal $(, $($message:tt)*)?) => {
        $crate::chaos::macro_support::check($crate::__site!(Unreachable, $name), false, || {
            $crate::__message!($($($message)*)?)
        })
    };
}

/// Formats the optional message of a check. Not for other callers.
#[doc(hidden)]
#[macro_export]
macro_rules! __message {
    () => {
        ::std::string::String::new()
    };
    ($($message:tt)+) => {
        ::std::format!($($message)+)
    };
}

/// Checks two numbers, and records the margin between them. Not for other callers.
#[doc(hidden)]
#[macro_export]
macro_rules! __numeric {
    ($kind:ident, $left:expr, $operator:tt, $right:expr, $name:literal) => {
        match ($left, $right) {
            (left, right) => $crate::chaos::macro_support::check_numeric(
                $crate::__site!($kind, $name),
                left $operator right,
                $crate::chaos::macro_support::Number::to_i64(left),
                $crate::chaos::macro_support::Number::to_i64(right),
            ),
        }
    };
}

/// `assert_always_greater_than!(left, right, "name")`: `left` must be greater than `right` each time, as in
/// [`assert_always!`]. The smallest and the largest difference are recorded.
#[macro_export]
macro_rules! assert_always_greater_than {
    ($left:expr, $right:expr, $name:literal $(,)?) => {
        $crate::__numeric!(Always, $left, >, $right, $name)
    };
}

/// Like [`assert_always_greater_than!`], but the numbers may be equal.
#[macro_export]
macro_rules! assert_always_greater_than_or_equal_to {
    ($left:expr, $right:expr, $name:literal $(,)?) => {
        $crate::__numeric!(Always, $left, >=, $right, $name)
    };
}

/// `assert_always_less_than!(left, right, "name")`: `left` must be less than `right` each time, as in
/// [`assert_always!`]. The smallest and the largest difference are recorded.
#[macro_export]
macro_rules! assert_always_less_than {
    ($left:expr, $right:expr, $name:literal $(,)?) => {
        $crate::__numeric!(Always, $left, <, $right, $name)
    };
}

/// Like [`assert_always_less_than!`], but the numbers may be equal.
#[macro_export]
macro_rules! assert_always_less_than_or_equal_to {
    ($left:expr, $right:expr, $name:literal $(,)?) => {
        $crate::__numeric!(Always, $left, <=, $right, $name)
    };
}

/// `assert_sometimes_greater_than!(left, right, "name")`: `left` should be greater than `right` in at least one run, as
/// in [`assert_sometimes!`]. The smallest and the largest difference are recorded.
#[macro_export]
macro_rules! assert_sometimes_greater_than {
    ($left:expr, $right:expr, $name:literal $(,)?) => {
        $crate::__numeric!(Sometimes, $left, >, $right, $name)
    };
}

/// Like [`assert_sometimes_greater_than!`], but the numbers may be equal.
#[macro_export]
macro_rules! assert_sometimes_greater_than_or_equal_to {
    ($left:expr, $right:expr, $name:literal $(,)?) => {
        $crate::__numeric!(Sometimes, $left, >=, $right, $name)
    };
}

/// `assert_sometimes_less_than!(left, right, "name")`: `left` should be less than `right` in at least one run, as in
/// [`assert_sometimes!`]. The smallest and the largest difference are recorded.
#[macro_export]
macro_rules! assert_sometimes_less_than {
    ($left:expr, $right:expr, $name:literal $(,)?) => {
        $crate::__numeric!(Sometimes, $left, <, $right, $name)
    };
}

/// Like [`assert_sometimes_less_than!`], but the numbers may be equal.
#[macro_export]
macro_rules! assert_sometimes_less_than_or_equal_to {
    ($left:expr, $right:expr, $name:literal $(,)?) => {
        $crate::__numeric!(Sometimes, $left, <=, $right, $name)
    };
}

/// `assert_sometimes_all!("name", [condition, ..])`: all conditions should hold at the same time in at least one run,
/// as in [`assert_sometimes!`]. The largest number of conditions that held together is recorded. A condition can have a
/// name, which no report shows: `("leader is down", condition)`.
#[macro_export]
macro_rules! assert_sometimes_all {
    ($name:literal, [$(($_condition_name:literal, $condition:expr)),+ $(,)?] $(,)?) => {
        $crate::chaos::macro_support::check_all($crate::__site!(SometimesAll, $name), &[$($condition),+])
    };
    ($name:literal, [$($condition:expr),+ $(,)?] $(,)?) => {
        $crate::chaos::macro_support::check_all($crate::__site!(SometimesAll, $name), &[$($condition),+])
    };
}

/// `assert_sometimes_each!("name", [value, ..])`: at least one run should reach this line, as in [`assert_reachable!`].
/// The values are integers, and each combination of them is counted. A value can have a name, which no report shows:
/// `("replicas", count)`.
#[macro_export]
macro_rules! assert_sometimes_each {
    ($name:literal, [$(($_value_name:literal, $value:expr)),+ $(,)?] $(,)?) => {
        $crate::chaos::macro_support::check_each(
            $crate::__site!(SometimesEach, $name),
            &[$($crate::chaos::macro_support::Number::to_i64($value)),+],
        )
    };
    ($name:literal, [$($value:expr),+ $(,)?] $(,)?) => {
        $crate::chaos::macro_support::check_each(
            $crate::__site!(SometimesEach, $name),
            &[$($crate::chaos::macro_support::Number::to_i64($value)),+],
        )
    };
}

/// Statistics of all checks that were executed, by name. Called within a run, this covers that run. Called outside of a
/// run, it covers the tests and [`SimWorld`](crate::SimWorld)s that this thread has run since
/// [`reset_assertion_results`]. Single runs are not included: those of [`replay`](crate::replay) and
/// [`timeline`](crate::timeline), and of [`check`](crate::check) with `SIM_SEED` or `SIM_REPLAY`.
pub fn get_assertion_results() -> BTreeMap<String, AssertionStats> {
    current::with_verdict(|checks| checks.results())
}

/// Deletes the statistics and failures of all checks. Within a run, only those of that run.
pub fn reset_assertion_results() {
    current::with_verdict(Checks::reset);
}

/// Records the result of a check.
#[doc(hidden)]
pub fn check(site: &'static Site, holds: bool, message: impl FnOnce() -> String) {
    // `message` is code of the program, so no table may be borrowed here.
    let failure = (!holds && is_strict(site.kind())).then(message);
    if is_forwarded(site, || Evaluation::Condition { holds, message: failure.clone().unwrap_or_default() }) {
        return;
    }
    let successes = current::with(|checks| {
        let stats = &mut checks.tally(site).stats;
        stats.add(holds);
        stats.successes
    });
    if holds && !is_strict(site.kind()) {
        features::passed(site, &[], successes);
    } else if holds && successes == 1 {
        features::reached(site, &[]);
    }
    if let Some(message) = failure {
        fail(site.name(), message, Some(site));
    }
}

/// Records the result of a check of two numbers.
#[doc(hidden)]
pub fn check_numeric(site: &'static Site, holds: bool, left: i64, right: i64) {
    if is_forwarded(site, || Evaluation::Numeric { holds, left, right }) {
        return;
    }
    current::with(|checks| checks.tally(site).stats.add_margin(left.saturating_sub(right)));
    check(site, holds, || format!("left is {left}, right is {right}"));
}

/// Records the result of a check of several conditions.
#[doc(hidden)]
pub fn check_all(site: &'static Site, conditions: &[bool]) {
    if is_forwarded(site, || Evaluation::All(conditions.to_vec())) {
        return;
    }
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
#[doc(hidden)]
pub fn check_each(site: &'static Site, values: &[i64]) {
    if is_forwarded(site, || Evaluation::Each(values.to_vec())) {
        return;
    }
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

/// Records a failed check of a macro, an invariant or an oracle.
pub(crate) fn fail(name: &str, detail: String, site: Option<&'static Site>) {
    let (time, node) = current::fail_world(name, &detail);
    if let (None, Some(site)) = (time, site) {
        report_false_check(FalseCheck { name, detail: &detail, file: site.file(), line: site.line() });
    }
    current::with(|checks| checks.fail(CheckFailure { name: name.to_owned(), detail, site, time, node }));
}

/// Integers that numeric checks accept, such as [`assert_always_less_than!`].
#[doc(hidden)]
pub trait Number: Copy {
    /// The `i64` that is nearest to this number.
    fn to_i64(self) -> i64;
}

macro_rules! number {
    ($($integer:ty),*) => {$(
        impl Number for $integer {
            fn to_i64(self) -> i64 {
                // Only values above `i64::MAX` do not fit.
                i64::try_from(self).unwrap_or(i64::MAX)
            }
        }
    )*};
}

number!(u8, u16, u32, u64, usize, i8, i16, i32, i64, isize);

fn is_strict(kind: SiteKind) -> bool {
    matches!(kind, SiteKind::Always | SiteKind::AlwaysOrUnreachable | SiteKind::Unreachable)
}
