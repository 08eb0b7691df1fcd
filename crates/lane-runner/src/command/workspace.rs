//! Starts a command in the copy of a project.

use std::env;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use samestep_replay_traits::LaneError;

use crate::command::guard::Guard;
use crate::command::index::LOCATION_KEYS;
use crate::command::job::{STAGE_KEY, Step};
use crate::command::project::Project;
use crate::run::simulator::{NODE_KEY, NodeRequest};
use crate::run::worker::WORKSPACE_KEY;

/// The copy of a project.
pub(super) struct Workspace<'a> {
    pub(super) project: &'a Project,
    pub(super) root: PathBuf,
    pub(super) guard: Guard,
    /// The node on which the command runs, if the run is simulated.
    pub(super) node: Option<NodeRequest>,
}

impl Workspace<'_> {
    pub(super) fn command(&self, step: &Step) -> Result<Command, LaneError> {
        let (program, arguments) =
            step.words.split_first().ok_or_else(|| LaneError::failed("the command is empty"))?;
        let directory: PathBuf =
            self.root.join(self.project.inside(step.directory.as_ref())?).components().collect();
        // A program outside the copy, as in a build directory, runs from its original path.
        let original = self.project.start.join(program);
        let path = if program.as_bytes().contains(&b'/') {
            self.copy_of(&original).unwrap_or(original)
        } else {
            program.into()
        };
        let mut command = Command::new(&path);
        command.arg0(program);
        if let Some(node) = &self.node {
            command = node.command("/proc/self/exe".as_ref(), path.as_ref());
        }
        command.args(arguments.iter().map(|word| self.redirect_option(word)));
        for key in HASH_SEED_KEYS {
            command.env_remove(key);
        }
        let inherited = env::vars_os().filter(|(key, _)| !HASH_SEED_KEYS.iter().any(|seed| key == seed));
        for (key, value) in inherited.chain(step.environment.iter().cloned()) {
            command.env(key, self.redirect(value));
        }
        for key in REMOVED_KEYS.iter().chain(&LOCATION_KEYS) {
            command.env_remove(key);
        }
        command.env("PWD", &directory).current_dir(directory);
        Ok(command)
    }

    /// Points the paths in a variable, such as `PYTHONPATH`, from the project to the copy.
    fn redirect(&self, value: OsString) -> OsString {
        let is_inside = |path: &PathBuf| path.starts_with(&self.project.root);
        let paths = env::split_paths(&value)
            .map(|path| is_inside(&path).then(|| self.copy_of(&path)).flatten().unwrap_or(path));
        env::join_paths(paths).unwrap_or(value)
    }

    /// Points an option such as `-o/project/file` to the copy, unless the guard does that for all paths.
    fn redirect_option(&self, word: &OsStr) -> OsString {
        let in_copy = || {
            let (option, value) = word.as_bytes().split_at_checked(2)?;
            let path = Path::new(OsStr::from_bytes(value));
            if self.guard.shows_copy() || option[0] != b'-' || !path.is_absolute() {
                return None;
            }
            let new_file = || Some(self.copy_of(path.parent()?)?.join(path.file_name()?));
            let copy = if path.exists() { self.copy_of(path) } else { new_file() }?;
            Some([OsStr::from_bytes(option), copy.as_os_str()].into_iter().collect())
        };
        in_copy().unwrap_or_else(|| word.to_owned())
    }

    /// The entry of the copy that corresponds to `original`, if it exists.
    fn copy_of(&self, original: &Path) -> Option<PathBuf> {
        let copy: PathBuf = self.root.join(self.project.entry(original)?).components().collect();
        copy.exists().then_some(copy)
    }
}

/// The runner's own variables, and those that would lead a tool from the copy back to the user's files.
const REMOVED_KEYS: [&str; 5] =
    [WORKSPACE_KEY, STAGE_KEY, NODE_KEY, "CARGO_TARGET_DIR", "CARGO_BUILD_TARGET_DIR"];
/// If one of these is inherited, it hides a dependence on hash order that other machines would show.
const HASH_SEED_KEYS: [&str; 4] = ["PYTHONHASHSEED", "PERL_HASH_SEED", "PERL_PERTURB_KEYS", "QT_HASH_SEED"];
