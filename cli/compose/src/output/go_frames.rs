//! Finds out whether a frame of a Go stack belongs to the tested module, to a dependency or to Go's standard library.

/// The order is that of relevance.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Origin {
    TestedModule,
    Dependency,
    StandardLibrary,
}

/// A frame is its two lines in a dump or a report: the function, and the file.
pub(super) fn origin([function, file]: &[&str; 2]) -> Origin {
    let (function, file) = (function.trim_start(), file.trim_start());
    let function = function.strip_prefix("created by ").unwrap_or(function);
    let top = function.split(['.', '/', '(']).next().unwrap_or_default();
    let has_domain = function.split_once('/').is_some_and(|(first, _)| first.contains('.'));
    // The runtime defines functions of other packages too. A build with `-trimpath` has no directory `src`.
    let is_below = |package: &&str| {
        file.contains(&format!("/src/{package}/")) || file.starts_with(&format!("{package}/"))
    };
    if (!has_domain && file.contains(&format!("/src/{top}/")))
        || WAITING_PACKAGES.iter().any(is_below)
        || file.contains("_testmain.go:")
    {
        Origin::StandardLibrary
    } else if file.contains("@v") || file.contains("/vendor/") {
        Origin::Dependency
    } else {
        Origin::TestedModule
    }
}

const WAITING_PACKAGES: [&str; 6] = ["runtime", "testing", "sync", "time", "internal/sync", "internal/poll"];
