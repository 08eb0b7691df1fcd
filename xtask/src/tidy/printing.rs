//! The printing macros panic if their stream is closed, for example after the restart of a log collector.

use std::path::Path;

use crate::tidy::Violation;
use crate::tidy::skips::test_code;
use crate::tidy::tree::Tree;
use crate::tidy::tree::source::{Source, Text};

/// Libraries and servers must not use those macros.
pub(crate) fn check(tree: &Tree) -> Vec<Violation> {
    tree.sources().iter().filter(|source| is_served(source.path())).flat_map(check_source).collect()
}

/// Whether the file may run in a server.
fn is_served(path: &Path) -> bool {
    (path.starts_with("crates") || path.starts_with("examples"))
        && path.iter().nth(2).is_some_and(|directory| directory == "src")
        && !EXEMPT.iter().any(|exempt| path.starts_with(exempt))
}

fn check_source(source: &Source) -> Vec<Violation> {
    let tokens = source.tokens();
    let calls = tokens[..tokens.len() - test_code(source).len()].windows(3).filter(|call| {
        MACROS.iter().any(|name| call[0].is_word(name))
            && call[1].text == Text::Sign('!')
            && matches!(call[2].text, Text::Sign('(' | '[' | '{'))
    });
    let what = "this macro panics if its stream is closed: use `writeln!`, and ignore its error";
    calls.map(|call| Violation::new(source.path(), call[0].line_number, what)).collect()
}

const MACROS: [&str; 4] = ["print", "println", "eprint", "eprintln"];
/// Test tools, and commands that run in a terminal.
const EXEMPT: &[&str] = &[
    "crates/blame",
    "crates/guest",
    "crates/lane-runner",
    "crates/lmdb-replay/src/bin",
    "crates/provider-traits/src/contract",
    "crates/sim",
    "crates/test-support",
    "crates/uring-rt/src/bin",
    "crates/uring-rt/src/cli",
    "crates/wal/src/cli",
    "crates/workloads",
    "examples/quickstart",
];
