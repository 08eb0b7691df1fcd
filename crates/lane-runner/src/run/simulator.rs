//! Starts a command on a simulated node, through the hidden subcommand `simulate` of `samestep-check`.
#![expect(clippy::disallowed_methods, reason = "a driver: it reads its environment")]

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::time::SystemTime;
use std::{env, fs, io};

use serde::{Deserialize, Serialize};

use crate::plan::node::Node;

/// The way in which a check makes simulated runs.
#[derive(Clone, Debug)]
pub(crate) enum Simulator {
    /// The worker copies the project natively, and runs its commands on a node. This program is the simulator.
    Commands,
    /// The whole worker runs on a node of this `samestep-check`.
    Workers(PathBuf),
    /// There are no simulated runs, for this reason.
    Missing(&'static str),
}

impl Simulator {
    /// The simulator of a lane binary: `samestep-check` in `PATH`, or else `samestep`, which contains it.
    pub(crate) fn find() -> Self {
        let found = find_program(&env::var_os("PATH").unwrap_or_default());
        found.map_or(
            Self::Missing("`samestep-check` is not in PATH, and neither is `samestep`"),
            Self::Workers,
        )
    }
}

fn find_program(paths: &OsStr) -> Option<PathBuf> {
    ["samestep-check", "samestep"]
        .into_iter()
        .flat_map(|name| env::split_paths(paths).map(move |directory| directory.join(name)))
        .find(|program| program.is_absolute() && program.is_file())
}

/// The settings of one simulated run. It is the first argument of the subcommand, as JSON. The command follows.
///
/// It is public only for the program of this package, and no part of the API.
#[doc(hidden)]
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct NodeRequest {
    pub date: SystemTime,
    pub host_name: String,
    pub kernel_release: String,
    pub user_name: String,
    pub user_id: u32,
    pub cpu_count: u32,
    pub directory_order: u64,
    pub inode_seed: u32,
    pub address_seed: u64,
    pub random_seed: u64,
    pub thread_seed: u64,
    /// The directory of the run.
    pub directory: OsString,
    /// The time of its creation, by the clock of its file system.
    pub created: SystemTime,
    /// A further directory that the command may change.
    pub writable: Option<OsString>,
    /// The file for standard input.
    pub input: Option<OsString>,
}

impl NodeRequest {
    /// Begins the refusal of a machine that can simulate no command at all.
    pub const NO_SIMULATOR: &str = "there is no simulator";

    /// The request for a run in the new and empty `directory`.
    pub(crate) fn new(node: Node, directory: &Path) -> io::Result<Self> {
        Ok(Self {
            date: SystemTime::UNIX_EPOCH + node.date,
            host_name: node.host_name.to_owned(),
            kernel_release: node.kernel_release.to_owned(),
            user_name: node.user_name.to_owned(),
            user_id: node.user_id,
            cpu_count: node.cpu_count,
            directory_order: node.directory_order.into(),
            inode_seed: node.inode_seed,
            address_seed: node.address_seed.into(),
            random_seed: node.random_seed.into(),
            thread_seed: node.thread_seed.into(),
            directory: directory.into(),
            created: directory.metadata()?.modified()?,
            writable: None,
            input: None,
        })
    }

    /// The request that the runner has passed to this worker, if its run is simulated.
    pub(crate) fn of_worker() -> Option<Self> {
        serde_json::from_str(&env::var(NODE_KEY).ok()?).ok()
    }

    pub(crate) fn render(&self) -> String {
        serde_json::to_string(self).expect("a request must have only times after 1970")
    }

    /// The command that runs `program` on a node. Its further arguments, environment and directory are the program's.
    pub(crate) fn command(&self, simulator: &Path, program: &OsStr) -> Command {
        let mut command = Command::new(simulator);
        command.args([SUBCOMMAND, &self.render()]).arg(program);
        command
    }

    /// The reason why the node could not run its command, if it has left one in the run's directory.
    pub(crate) fn read_refusal(directory: &Path) -> Option<String> {
        fs::read_to_string(directory.join(REFUSAL_FILE)).ok()
    }

    /// The request and its command, if `arguments` are those of the subcommand.
    pub fn parse(mut arguments: impl Iterator<Item = OsString>) -> Option<(Self, Vec<OsString>)> {
        arguments.next().filter(|first| first == SUBCOMMAND)?;
        Some((serde_json::from_slice(arguments.next()?.as_bytes()).ok()?, arguments.collect()))
    }

    /// Ends the subcommand with the command's exit code, or with the reason why the node could not run it.
    pub fn answer(&self, result: Result<u8, String>) -> ExitCode {
        result.map_or_else(
            |reason| {
                // Without the file, the runner still sees the exit code.
                let _ = fs::write(Path::new(&self.directory).join(REFUSAL_FILE), reason);
                ExitCode::FAILURE
            },
            ExitCode::from,
        )
    }

    /// Replaces the run's directory in `text` with its path on the node. That path is constant, so a run reproduces.
    pub fn on_node(&self, text: &OsStr) -> OsString {
        let (mut rest, mut replaced) = (text.as_bytes(), Vec::new());
        while let Some((first, after_first)) = rest.split_first() {
            if let Some(after) = rest.strip_prefix(self.directory.as_bytes()) {
                replaced.extend_from_slice(DIRECTORY_ON_NODE.as_bytes());
                rest = after;
            } else {
                replaced.push(*first);
                rest = after_first;
            }
        }
        OsString::from_vec(replaced)
    }
}

/// Whether this worker itself runs on a node.
pub(crate) fn is_on_node() -> bool {
    env::var_os(NODE_KEY).is_some_and(|request| request.is_empty())
}

/// The variable with the request, for a worker that runs its commands on a node. It is empty if the worker itself runs
/// on one.
pub(crate) const NODE_KEY: &str = "SAMESTEP_NODE";
const SUBCOMMAND: &str = "simulate";
const REFUSAL_FILE: &str = "node-refusal";
const DIRECTORY_ON_NODE: &str = "/tmp/lane_run.onnode";

#[cfg(test)]
mod tests {
    use super::find_program;

    #[test]
    fn either_command_is_a_simulator() {
        let directory = tempfile::tempdir().unwrap();
        let directory = directory.path();
        assert_eq!(find_program(directory.as_os_str()), None);
        for name in ["samestep", "samestep-check"] {
            std::fs::write(directory.join(name), "").unwrap();
            assert_eq!(find_program(directory.as_os_str()), Some(directory.join(name)));
        }
    }
}
