//! The long mode, in which exhaustive tests run all cases instead of a sample.

/// Whether `SAMESTEP_LONG` is `1`.
///
/// # Panics
///
/// If the variable has another value, which would silently select the sample.
pub fn is_long() -> bool {
    match crate::variable("SAMESTEP_LONG").as_str() {
        "" => false,
        "1" => true,
        other => panic!("SAMESTEP_LONG is {other:?}: expected `1`, or an unset variable"),
    }
}

/// Returns `long` in the long mode, and `default` otherwise.
pub fn size<T>(default: T, long: T) -> T {
    if is_long() { long } else { default }
}
