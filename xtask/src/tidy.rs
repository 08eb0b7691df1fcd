//! The rules of this workspace that the compiler does not know, one per module.

mod comments;
mod dirs;
mod edges;
mod layout;
mod length;
mod licences;
mod pins;
mod printing;
mod readmes;
mod reasons;
mod root_docs;
mod skips;
mod stubs;
mod tiers;
mod tree;
mod unsafety;

use std::error::Error;
use std::fmt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use crate::tidy::tree::Tree;
use crate::workspace::{print_line, root};

/// Checks this workspace and prints the violations.
pub(crate) fn run() -> Result<ExitCode, Box<dyn Error>> {
    let violations = check(&root())?;
    for violation in &violations {
        print_line(violation)?;
    }
    if violations.is_empty() {
        print_line(format_args!("tidy: {} rules passed", RULES.len()))?;
        Ok(ExitCode::SUCCESS)
    } else {
        print_line(format_args!("tidy: {} violations", violations.len()))?;
        Ok(ExitCode::FAILURE)
    }
}

/// All violations in the workspace at `root`, sorted by file and line.
fn check(root: &Path) -> Result<Vec<Violation>, Box<dyn Error>> {
    let tree = Tree::read(root)?;
    let mut violations: Vec<Violation> = tree.unreadable().to_vec();
    for rule in RULES {
        violations.extend(rule(&tree));
    }
    violations.sort();
    Ok(violations)
}

/// Checks the whole tree and returns the violations of one rule.
type Rule = fn(&Tree) -> Vec<Violation>;

const RULES: &[Rule] = &[
    comments::check,
    edges::check,
    dirs::check,
    layout::check,
    length::check,
    licences::check,
    pins::check,
    printing::check,
    readmes::check,
    root_docs::check,
    unsafety::check,
    reasons::check,
    skips::check,
    stubs::check,
    tiers::check,
];

/// A violation of a rule.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Violation {
    /// The file, relative to the root of the workspace.
    path: PathBuf,
    /// The line, from 1.
    line_number: usize,
    /// The problem, and how to fix it.
    what: String,
}

impl Violation {
    fn new(path: &Path, line_number: usize, what: impl Into<String>) -> Self {
        Self { path: path.to_owned(), line_number, what: what.into() }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}: {}", self.path.display(), self.line_number, self.what)
    }
}

#[cfg(test)]
mod tests;
