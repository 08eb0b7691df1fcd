//! Each directory has one job, and each workspace has a reason.

use std::path::Path;

use crate::tidy::Violation;
use crate::tidy::tree::Tree;

/// Every manifest, lock file and test must be where ARCHITECTURE.md puts it.
pub(crate) fn check(tree: &Tree) -> Vec<Violation> {
    let violation = |path: &Path| Some(Violation::new(path, 1, objection(path)?));
    tree.paths().iter().filter_map(|path| violation(path)).collect()
}

fn objection(path: &Path) -> Option<&'static str> {
    let dir = path.parent()?;
    let parts: Vec<&str> = path.iter().filter_map(|part| part.to_str()).collect();
    match parts[..] {
        [.., "Cargo.lock"] if !WORKSPACES.iter().any(|known| dir == Path::new(known)) => Some(
            "this workspace has no reason: join an existing one, or name the conflict in ARCHITECTURE.md and list it in \
             xtask/src/tidy/layout.rs",
        ),
        [top, .., "Cargo.toml"] if !DIRECTORIES.contains(&top) => {
            Some("this directory has no job: move the package to one that ARCHITECTURE.md lists")
        }
        ["lanes", "tests", ..] => {
            Some("lanes/ has only lanes and their services: move the test to programs/")
        }
        ["crates" | "examples" | "programs", _, "benches", ..] | ["cli" | "lanes", "benches", ..] => {
            Some("benchmarks share one harness: move this one to benches/")
        }
        _ => None,
    }
}

/// The directories at the root that may have packages.
const DIRECTORIES: &[&str] = &["benches", "cli", "crates", "examples", "lanes", "programs", "xtask"];

/// The directories that may have a lock file. ARCHITECTURE.md has the reason for each.
const WORKSPACES: &[&str] = &[
    "",
    "benches",
    "benches/guest",
    "benches/published-bugs",
    "benches/published-bugs/fixed",
    "benches/published-bugs/storage",
    "examples/own-lanes",
    "programs",
];
