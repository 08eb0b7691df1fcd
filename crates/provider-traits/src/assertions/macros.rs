//! The macros. Their names are those of Antithesis, and of moonpool-sim and its later versions.

/// `always_assert!(name, condition, "message {}", ..)`: the condition must hold each time that this line is reached.
///
/// If the condition does not hold, the test fails, and the run ends before simulated time advances. The macro does not
/// panic. The message is formatted only for failures. Outside of a simulation, a failure has no effect.
///
/// ```
/// let (acked, stored) = (3, 3);
/// samestep_provider_traits::always_assert!(acked_is_stored, acked <= stored, "{acked} acked, {stored} stored");
/// ```
#[macro_export]
macro_rules! always_assert {
    ($name:ident, $condition:expr, $message:literal $($arguments:tt)*) => {
        $crate::assertions::check(
            $crate::__site!(Always, ::core::stringify!($name)),
            $condition,
            || ::std::format!($message $($arguments)*),
        )
    };
    ($name:ident, $condition:expr, $message:expr $(,)?) => {
        $crate::assertions::check(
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
/// samestep_provider_traits::sometimes_assert!(client_retries, retries > 0, "a request was sent twice");
/// ```
#[macro_export]
macro_rules! sometimes_assert {
    ($name:ident, $condition:expr $(, $message:expr)? $(,)?) => {
        $crate::assertions::check($crate::__site!(Sometimes, ::core::stringify!($name)), $condition, || {
            ::std::string::String::new()
        })
    };
}

/// `assert_always!(condition, "name")`, optionally followed by a message: the condition must hold each time. If it does
/// not hold, the test fails, but the macro does not panic. If no run reaches the check, the test still passes, and its
/// report names the check.
#[macro_export]
macro_rules! assert_always {
    ($condition:expr, $name:literal $(, $($message:tt)*)?) => {
        $crate::assertions::check($crate::__site!(Always, $name), $condition, || {
            $crate::__message!($($($message)*)?)
        })
    };
}

/// Like [`assert_always!`], but the report does not name the check if no run reaches it.
#[macro_export]
macro_rules! assert_always_or_unreachable {
    ($condition:expr, $name:literal $(, $($message:tt)*)?) => {
        $crate::assertions::check($crate::__site!(AlwaysOrUnreachable, $name), $condition, || {
            $crate::__message!($($($message)*)?)
        })
    };
}

/// `assert_sometimes!(condition, "name")`: the condition should hold in at least one run. If it never holds, the test
/// still passes, and its report names the check.
#[macro_export]
macro_rules! assert_sometimes {
    ($condition:expr, $name:literal $(,)?) => {
        $crate::assertions::check($crate::__site!(Sometimes, $name), $condition, || {
            ::std::string::String::new()
        })
    };
}

/// `assert_reachable!("name")`: at least one run should reach this line. If none does, the test still passes, and its
/// report names the check.
#[macro_export]
macro_rules! assert_reachable {
    ($name:literal $(,)?) => {
        $crate::assertions::check($crate::__site!(Reachable, $name), true, || ::std::string::String::new())
    };
}

/// `assert_unreachable!("name")`, optionally followed by a message: no run may reach this line. If one does, the test
/// fails, but the macro does not panic.
#[macro_export]
macro_rules! assert_unreachable {
    ($name:literal $(, $($message:tt)*)?) => {
        $crate::assertions::check($crate::__site!(Unreachable, $name), false, || {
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
            (left, right) => $crate::assertions::check_numeric(
                $crate::__site!($kind, $name),
                left $operator right,
                $crate::assertions::Number::to_i64(left),
                $crate::assertions::Number::to_i64(right),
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
        $crate::assertions::check_all($crate::__site!(SometimesAll, $name), &[$($condition),+])
    };
    ($name:literal, [$($condition:expr),+ $(,)?] $(,)?) => {
        $crate::assertions::check_all($crate::__site!(SometimesAll, $name), &[$($condition),+])
    };
}

/// `assert_sometimes_each!("name", [value, ..])`: at least one run should reach this line, as in [`assert_reachable!`].
/// The values are integers, and each combination of them is counted. A value can have a name, which no report shows:
/// `("replicas", count)`.
#[macro_export]
macro_rules! assert_sometimes_each {
    ($name:literal, [$(($_value_name:literal, $value:expr)),+ $(,)?] $(,)?) => {
        $crate::assertions::check_each(
            $crate::__site!(SometimesEach, $name),
            &[$($crate::assertions::Number::to_i64($value)),+],
        )
    };
    ($name:literal, [$($value:expr),+ $(,)?] $(,)?) => {
        $crate::assertions::check_each(
            $crate::__site!(SometimesEach, $name),
            &[$($crate::assertions::Number::to_i64($value)),+],
        )
    };
}

/// `assert_same_state!("name", index, hash)`: all replicas must have the same state after they have applied the entry
/// `index`. Call it after each committed entry, with a `u64` hash of the state. If another node, or an earlier boot of
/// this one, had another hash at that index, the test fails. The macro does not panic.
///
/// Calls with the same name are compared, so give each replicated log its own name. `hash` is evaluated only in a
/// simulation.
///
/// ```
/// # let (index, balances) = (7, [10_u64, 20]);
/// samestep_provider_traits::assert_same_state!("accounts", index, balances.iter().fold(0, |hash, it| hash * 31 + it));
/// ```
#[macro_export]
macro_rules! assert_same_state {
    ($name:literal, $index:expr, $hash:expr $(,)?) => {
        $crate::assertions::check_state($crate::__site!(Always, $name), $index, || $hash)
    };
}

/// Returns whether the program should misbehave at this site, this time. A site in the source is active in 25 % of
/// the runs. An active site returns `true` in 25 % of the calls. To change both probabilities, call
/// `Chaos::buggify` of samestep-sim. Outside of a simulation the result is always `false`.
///
/// ```
/// # fn flush() {}
/// // A short batch is rare in practice, but must be handled correctly.
/// let batch = if samestep_provider_traits::buggify!() { 1 } else { 1000 };
/// # flush();
/// ```
///
/// A site can have a name: `buggify!("short batch")`.
#[macro_export]
macro_rules! buggify {
    ($($name:literal)?) => {
        $crate::assertions::buggify(
            $crate::__site!(Buggify, ::core::concat!($($name)?)),
            ::core::option::Option::None,
        )
    };
}

/// Like [`buggify!`], but with another probability that an active site returns `true`: `buggify_with_prob!(0.01)`.
/// Range: 0.0 to 1.0.
#[macro_export]
macro_rules! buggify_with_prob {
    ($probability:expr $(, $name:literal)? $(,)?) => {
        $crate::assertions::buggify(
            $crate::__site!(Buggify, ::core::concat!($($name)?)),
            ::core::option::Option::Some($probability),
        )
    };
}

/// Returns `default`, or in some simulation runs a random value from `range`: `buggify_knob!(default, range)`. Use it
/// for settings such as buffer sizes, to test unusual values.
///
/// Each call in the source is active in some of the runs, like a [`buggify!`]. An active call returns the same random
/// value for the whole run. Outside of a simulation, the result is always `default`.
///
/// ```
/// let buffer_bytes = samestep_provider_traits::buggify_knob!(65_536, 1..4_096);
/// # assert_eq!(buffer_bytes, 65_536);
/// ```
#[macro_export]
macro_rules! buggify_knob {
    ($default:expr, $range:expr $(, $name:literal)? $(,)?) => {
        $crate::assertions::knob(
            $crate::__site!(Buggify, ::core::concat!($($name)?)),
            $default,
            $range,
        )
    };
}
