//! States the things that a check has compared, and those that it has not compared or not varied.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use crate::command::guard::Guard;
use crate::command::job::{Compare, Job};
use crate::command::written::Written;
use crate::record::Coverage;
use crate::run::simulator::NodeRequest;
use crate::verdict::simulation::Simulation;

/// The facts of a check that are known before its runs.
pub(super) struct Scope<'a> {
    pub(super) job: &'a Job,
    pub(super) guard: Guard,
    /// The possible build products that the runs get.
    pub(super) ignored: Vec<PathBuf>,
    /// Whether the check reads or writes an entry of a lock file.
    pub(super) is_locked: bool,
    /// Whether the user has turned the simulated runs off.
    pub(super) is_native: bool,
}

/// Adds the files that a run has written to the file `journal`.
pub(super) fn record(journal: &Path, written: &Written, misses_all_output: bool) -> io::Result<()> {
    let names = [&written.compared, &written.not_compared].map(|names| {
        shallowest_first(names)
            .into_iter()
            .take(RECORDED_MAX)
            .map(|name| name.as_os_str())
            .collect::<Vec<_>>()
    });
    // Parallel runs share the file, so the line needs a single write.
    let line = serde_json::to_string(&(names, misses_all_output))? + "\n";
    File::options().append(true).create(true).open(journal)?.write_all(line.as_bytes())
}

impl Scope<'_> {
    /// The coverage of the runs in `journal`.
    pub(super) fn coverage(&self, journal: &Path, simulation: Option<&Simulation>) -> Coverage {
        let mut written = Written::default();
        let mut misses_all_output = false;
        for line in fs::read_to_string(journal).unwrap_or_default().lines() {
            let ([compared, not_compared], misses): ([Vec<OsString>; 2], bool) =
                serde_json::from_str(line).unwrap_or_default();
            misses_all_output |= misses;
            written.compared.extend(compared.into_iter().map(PathBuf::from));
            written.not_compared.extend(not_compared.into_iter().map(PathBuf::from));
        }
        Coverage {
            misses_all_output,
            misses_simulation: !self.is_native
                && matches!(simulation, Some(Simulation::Unavailable { why }) if !why.contains(NodeRequest::NO_SIMULATOR)),
            compared: self.compared(&written),
            not_compared: self.not_compared(&written),
            not_varied: [not_simulated(simulation), self.not_varied(&written)].concat(),
            simulated: match simulation {
                Some(Simulation::Agreed { run_count, .. }) => Some(format!(
                    "{run_count} runs agree, with other dates, host names, kernel releases, locales, users, numbers of \
                     CPUs, directory orders, inode numbers, addresses, random bytes and thread orders"
                )),
                _ => None,
            },
        }
    }

    fn compared(&self, written: &Written) -> String {
        let streams = if self.job.compare == Compare::All { ", standard output, standard error" } else { "" };
        let files = self.job.outputs.iter().map(PathBuf::from).chain(written.compared.iter().cloned());
        let files: Vec<PathBuf> = files.collect();
        let files = if files.is_empty() { "no file".to_owned() } else { list(&files) };
        format!("exit code{streams}; {files}")
    }

    fn not_compared(&self, written: &Written) -> Vec<String> {
        let streams = if self.job.compare == Compare::All { "" } else { "standard output, standard error, " };
        let mut lines = vec![format!("{streams}files outside the copy, and the modes and times of files")];
        if !written.not_compared.is_empty() {
            lines.push(format!(
                "{}, which the command writes: `--output PATH` compares one",
                list(&written.not_compared)
            ));
        }
        if self.is_locked && !written.compared.is_empty() {
            lines.push(format!(
                "{} with the lock file, which covers only the files of `--output`",
                list(&written.compared)
            ));
        }
        lines
    }

    fn not_varied(&self, written: &Written) -> Vec<String> {
        let mut lines = vec!["PATH, the installed programs and the CPU model".to_owned()];
        if !self.guard.shows_copy() {
            lines.push(
                "files that the command reads at the original's path: that needs a mount namespace"
                    .to_owned(),
            );
        } else if self.job.is_test {
            lines.push("the build of the tests, and the paths that are compiled into them".to_owned());
        }
        let is_written =
            |name: &PathBuf| written.compared.contains(name) || written.not_compared.contains(name);
        let ignored: Vec<&PathBuf> = self.ignored.iter().filter(|name| !is_written(name)).collect();
        if !ignored.is_empty() {
            lines.push(format!(
                "{}, untracked and taken as input: `--exclude PATH` omits the product of an earlier build",
                list(ignored)
            ));
        }
        lines
    }
}

/// The things that lack a variation because of the result of the simulated runs.
fn not_simulated(simulation: Option<&Simulation>) -> Vec<String> {
    let why = match simulation {
        Some(Simulation::Differed { .. } | Simulation::Agreed { deviating_line: None, .. }) => {
            return Vec::new();
        }
        Some(Simulation::Agreed { deviating_line: Some(line), .. }) => {
            return vec![format!(
                "perhaps a part of the command: its simulated runs differ from the native ones in line {line}, as \
                 `--show 0 --simulated` shows"
            )];
        }
        Some(Simulation::Unavailable { why }) => Some(why),
        None => None,
    };
    let factors =
        "the date, the host name, the kernel release, the user of `whoami` and the number of installed CPUs";
    // Shards can have different reasons, and a merged report has only their common lines.
    [factors.to_owned()]
        .into_iter()
        .chain(why.map(|why| format!("these need simulated runs, but {why}")))
        .collect()
}

/// The first few of `paths` in one line.
pub(super) fn list<'a>(paths: impl IntoIterator<Item = &'a PathBuf>) -> String {
    let paths = shallowest_first(paths);
    let name = |path: &&PathBuf| path.display().to_string().replace('\n', r"\n");
    let shown = paths.iter().take(LISTED_MAX).map(name).collect::<Vec<_>>().join(", ");
    match paths.len() {
        ..=LISTED_MAX => shown,
        count @ ..RECORDED_MAX => format!("{shown} and {} more", count - LISTED_MAX),
        _ => format!("{shown} and many more"),
    }
}

fn shallowest_first<'a>(paths: impl IntoIterator<Item = &'a PathBuf>) -> Vec<&'a PathBuf> {
    let sorted: BTreeSet<_> = paths.into_iter().map(|path| (path.iter().count(), path)).collect();
    sorted.into_iter().map(|(_, path)| path).collect()
}

const LISTED_MAX: usize = 5;
/// Maximum number of names of each kind that a run records.
const RECORDED_MAX: usize = 200;
