//! A lane that runs a command in a copy of the project.
#![expect(clippy::disallowed_methods, reason = "drivers: they pass on their environment")]

pub(crate) mod cargo_test;
pub(crate) mod copy;
mod execute;
pub(crate) mod guard;
mod index;
pub(crate) mod job;
mod products;
pub(crate) mod project;
pub(crate) mod run;
pub(crate) mod scan;
mod stamps;
pub(crate) mod transcribe;
mod view;
mod workspace;
pub(crate) mod written;

use std::env;
use std::ffi::{OsStr, OsString};
use std::path::Path;

use samestep_replay_traits::{Lane, LaneContext, LaneError, Transcript};

use crate::command::guard::Guard;
use crate::command::job::{Job, Step};
use crate::command::project::Project;
use crate::command::run::Run;
use crate::files::lock::LOCK_FILE_NAME;
use crate::run::simulator::is_on_node;
use crate::run::worker::WORKSPACE_KEY;

/// A lane that runs a command, as `samestep-check` does.
///
/// ```
/// use samestep_lane_runner::CommandLane;
/// use samestep_replay_traits::Lane;
///
/// let site = CommandLane::new("site/build", ["python3", "build.py"]).output("dist");
/// let lanes: [&dyn Lane; 1] = [&site]; // the argument of `samestep_lane_runner::main`
/// assert_eq!(lanes[0].name(), "site/build");
/// ```
///
/// Each run works in a new copy of the repository, without its build directories. The command starts at the root of the
/// Cargo workspace in that copy, without a shell and with empty input. All paths here are relative to that root. The
/// transcript has the exit code, standard output, standard error and the [outputs](Self::output). Without outputs,
/// the runs must agree on all files that the command writes outside build directories. The lock file does not cover
/// those.
///
/// Files that Git ignores and untracked object files are older than all sources in the copy, so `make` rebuilds them.
/// On Linux, a mount namespace or Landlock protects the original. Otherwise a run that changes the original fails.
///
/// As with any lane, simulated runs vary the date and the host name only after a mismatch.
///
/// The lane fails if no run of the command succeeds, if it writes only files that are not compared and prints nothing,
/// or if a path or a pattern is invalid. It also fails beyond these
/// limits: 200,000 files or 1 GiB in the project, 64 MiB on each output stream, 2 GiB in a file that the command
/// writes. It runs only through [`main`](crate::main) or [`main_with_long`](crate::main_with_long).
#[derive(Clone, Debug)]
pub struct CommandLane {
    name: String,
    about: String,
    job: Job,
}

impl CommandLane {
    /// Creates the lane `name`, of the form `crate/scenario`. `command` is the program, followed by its arguments.
    pub fn new(name: impl Into<String>, command: impl IntoIterator<Item = impl AsRef<OsStr>>) -> Self {
        let words: Vec<OsString> = command.into_iter().map(|word| word.as_ref().to_owned()).collect();
        let about = format!("runs {:?}", words.join(OsStr::new(" ")).to_string_lossy());
        let steps = vec![Step { words, ..Step::default() }];
        // Blessing a lane must not change its input.
        let results = vec![LOCK_FILE_NAME.into()];
        Self { name: name.into(), about, job: Job { steps, results, ..Job::default() } }
    }

    /// Compares this file or directory, which the command must write. A directory starts without its files.
    pub fn output(mut self, path: impl AsRef<Path>) -> Self {
        self.job.outputs.push(path.as_ref().into());
        self
    }

    /// Ignores text that matches this regular expression. It applies to each line of the output and of the files.
    pub fn mask(mut self, pattern: impl Into<String>) -> Self {
        self.job.masks.push(pattern.into());
        self
    }

    /// Ignores the paths of the copy, the home directory and the temporary directory in the output and in the files.
    pub fn mask_paths(mut self) -> Self {
        self.job.masks_paths = true;
        self
    }

    /// Omits this file or directory from the copy, and compares it only if it is an output.
    pub fn exclude(mut self, path: impl AsRef<Path>) -> Self {
        self.job.excluded.push(path.as_ref().into());
        self
    }

    /// Copies this file or directory, as it is, even if it is an output directory, a build product or in a build directory.
    pub fn include(mut self, path: impl AsRef<Path>) -> Self {
        self.job.included.push(path.as_ref().into());
        self
    }
}

impl Lane for CommandLane {
    fn name(&self) -> &str {
        &self.name
    }

    fn about(&self) -> &str {
        &self.about
    }

    fn run(&self, _: &LaneContext, transcript: &mut Transcript) -> Result<(), LaneError> {
        if samestep_blame::is_experiment() {
            return Err(LaneError::skipped("the sources of a command are in another process"));
        }
        let start = env::var_os(WORKSPACE_KEY).ok_or_else(run::outside_worker)?;
        let project = Project::find(Path::new(&start), None)?;
        let listing = self.job.scan(&project)?;
        // A node has neither mounts nor Landlock, and its disk protects the original.
        let guard = if is_on_node() { Guard::Watch } else { Guard::strongest(&project.root) };
        let made = Run {
            job: &self.job,
            project: &project,
            tree: &listing.root,
            uncopied: &listing.uncopied,
            installed: &[],
            guard,
            stage: None,
            input: None,
            node: None,
        }
        .make(transcript)?;
        let misses_all_output = made.misses_all_output;
        made.result()?;
        if misses_all_output {
            return Err(LaneError::failed(
                "the command prints nothing, and writes only files that are not compared: name its product with \
                 `CommandLane::output`, or let it print its result",
            ));
        }
        Ok(())
    }
}
