//! Selects the regression files of a test command.
//!
//! Any argument can be a secret, and a guess about that differs between machines. So a file's name depends only on the program,
//! and on one path of the project that the command names. Commands that agree in these share a file. A search runs the lines
//! of each file that can belong to its command, because the line of another test is only one more run.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Component, Path, PathBuf};

use super::build::Program;
use crate::subject::Subject;

/// Returns the file that gets new lines, and the other files whose lines run.
pub(super) fn select(subject: &Subject, program: &Program) -> (PathBuf, Vec<PathBuf>) {
    let directory = Path::new(REGRESSIONS).join("flaky");
    let stem: String = program.name.chars().filter(char::is_ascii_alphanumeric).take(32).collect();
    let file_of = |path: &Path| {
        let hash = crc32fast::hash(format!("{} {}", path.display(), program.id).as_bytes());
        directory.join(format!("{stem}.{hash:08x}.txt"))
    };
    let paths = possible_paths(&subject.command);
    let is_in_project = |path: &&PathBuf| subject.directory.join(path).exists();
    let own = file_of(paths.iter().rfind(is_in_project).map_or(Path::new(""), |it| it));
    // A path may exist only on the machine that has saved the file.
    let mut others: BTreeSet<PathBuf> = paths.iter().chain([&PathBuf::new()]).map(|it| file_of(it)).collect();
    // Up to release 0.3.0, a name had the hash of a command without the values that its machine took for secrets.
    let is_former = |path: &PathBuf| {
        let hash = path.file_name().and_then(|it| it.to_str()?.strip_prefix(&stem)?.strip_prefix('-'));
        hash.and_then(|it| it.strip_suffix(".txt")).is_some_and(|it| u32::from_str_radix(it, 16).is_ok())
    };
    others.extend(
        fs::read_dir(&directory).into_iter().flatten().flatten().map(|it| it.path()).filter(is_former),
    );
    others.retain(|it| *it != own && it.exists());
    (own, others.into_iter().collect())
}

/// The arguments that have the form of a relative path. A test's name can follow its path, as in `a.py::test_close`.
fn possible_paths(command: &str) -> Vec<PathBuf> {
    let words = shlex::split(command).unwrap_or_default();
    let texts = words.iter().flat_map(|word| word.split_whitespace()).filter_map(|it| it.split(':').next());
    let normal =
        |text| Path::new(text).components().filter(|it| *it != Component::CurDir).collect::<PathBuf>();
    texts.map(normal).filter(|it| it.is_relative() && it.file_name().is_some()).collect()
}

pub(super) const REGRESSIONS: &str = "sim-regressions";
