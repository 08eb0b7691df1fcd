//! The sizes of exhaustive tests: a sample by default, a larger one in `.ci/run`, and all cases in the long mode.

/// Whether `SAMESTEP_LONG` is `1`.
///
/// # Panics
///
/// If the variable has another value, which would silently select the sample.
pub fn is_long() -> bool {
    is_set("SAMESTEP_LONG")
}

/// Returns `long` in the long mode, and `default` otherwise.
pub fn size<T>(default: T, long: T) -> T {
    if is_long() { long } else { default }
}

/// Like [`size`], but returns `medium` instead of `default` if `SAMESTEP_MEDIUM` is `1`, as in `.ci/run`.
pub fn sizes<T>(default: T, medium: T, long: T) -> T {
    size(if is_set("SAMESTEP_MEDIUM") { medium } else { default }, long)
}

fn is_set(name: &str) -> bool {
    match crate::variable(name).as_str() {
        "" => false,
        "1" => true,
        other => panic!("{name} is {other:?}: expected `1`, or an unset variable"),
    }
}
