//! Programs in READMEs must build with the dependencies that the README lists.

use std::path::Path;

use crate::tidy::Violation;
use crate::tidy::tree::Tree;

/// Each crate that a program in a README imports must be a dependency in a `toml` block or `cargo add` line of that
/// README. No line of a program may be hidden from rustdoc's readers, because other pages show it.
pub(crate) fn check(tree: &Tree) -> Vec<Violation> {
    let readmes = tree.packages().iter().filter(|package| package.is_published);
    let readmes =
        readmes.filter_map(|package| Some((package.dir.join("README.md"), package.readme.as_deref()?)));
    readmes.flat_map(|(path, text)| check_text(&path, text)).collect()
}

fn check_text(path: &Path, text: &str) -> Vec<Violation> {
    let mut violations = Vec::new();
    let mut language = None;
    for (number, line) in (1..).zip(text.lines()) {
        if let Some(fence) = line.strip_prefix("```") {
            language = language.is_none().then(|| fence.split(',').next().unwrap_or_default());
        } else if language == Some("rust") {
            let code = line.trim();
            if code == "#" || code.starts_with("# ") {
                let what = "the program has a hidden line, which GitHub shows and a copy cannot compile: write \
                            it as normal code";
                violations.push(Violation::new(path, number, what));
            } else if let Some(name) = imported(line).filter(|name| !lists(text, name)) {
                let what = format!("the program uses {name}, which the README does not list as a dependency");
                violations.push(Violation::new(path, number, what));
            }
        }
    }
    violations
}

/// The crate that `line` imports from, if it is neither the standard library nor a path of the program.
fn imported(line: &str) -> Option<&str> {
    let (root, _) = line.strip_prefix("use ")?.split_once("::")?;
    (!["std", "core", "alloc", "crate", "self", "super"].contains(&root)).then_some(root)
}

/// Whether `readme` has the crate `name` as a dependency, or a command that adds it by its name or from its directory.
fn lists(readme: &str, name: &str) -> bool {
    let dir = format!("/{}", name.trim_start_matches("samestep_"));
    readme.lines().any(|line| {
        // The package `serde_json` has an underscore, but the crate `samestep_wal` is the package `samestep-wal`.
        let line = line.replace('-', "_");
        let is_dependency = line.strip_prefix(name).is_some_and(|rest| rest.starts_with(" ="));
        let is_added = |words: &str| words.split(' ').any(|word| word == name || word.ends_with(&dir));
        is_dependency || line.strip_prefix("cargo add ").is_some_and(is_added)
    })
}
