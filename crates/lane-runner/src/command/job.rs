//! One run of a command: copies the project, runs the command, and writes the transcript.

use std::env;
use std::ffi::{OsStr, OsString};
use std::fs::{self, File, Permissions};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use rustix::fs::Timespec;
use samestep_replay_traits::{LaneError, Transcript};
use serde::{Deserialize, Serialize};

use crate::command::copy::{Node, set_modified};
use crate::command::execute::execute;
use crate::command::project::{Project, ProjectError};
use crate::command::scan::{Listing, Rules, scan};
use crate::command::transcribe::{Masks, Transcriber};
use crate::run::worker::{ASSIGNMENT, CommandError, WORKSPACE_KEY};

/// The commands of a run, and the things to compare. Paths are as the user gave them.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Job {
    /// One command, or one per test binary. They run in order, in one copy.
    pub(crate) steps: Vec<Step>,
    pub(crate) outputs: Vec<OsString>,
    pub(crate) masks: Vec<String>,
    pub(crate) masks_paths: bool,
    pub(crate) excluded: Vec<OsString>,
    pub(crate) included: Vec<OsString>,
}

/// One command.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Step {
    /// The program and its arguments.
    pub(crate) words: Vec<OsString>,
    /// Its current directory in the original project. Empty for the start.
    pub(crate) directory: OsString,
    /// Variables in addition to the inherited ones.
    pub(crate) environment: Vec<(OsString, OsString)>,
}

impl Job {
    /// Checks the paths of the job, and lists the entries of `project` that its runs need.
    pub(crate) fn scan(&self, project: &Project) -> Result<Listing, ProjectError> {
        let inside = |paths: &[OsString]| -> Result<Vec<_>, _> {
            paths.iter().map(|path| project.inside(path.as_ref())).collect()
        };
        let mut rules = Rules {
            excluded: self.excluded.iter().filter_map(|path| entry_of(project, path.as_ref())).collect(),
            included: inside(&self.included)?,
            outputs: inside(&self.outputs)?,
        };
        let arguments =
            || self.steps.iter().flat_map(|step| step.words.iter().skip(1)).flat_map(|word| paths_in(word));
        // An argument may name an input in a build directory.
        let inputs = arguments().filter(|path| path.is_relative()).filter_map(|path| project.relative(path));
        let is_free = |path: &PathBuf| {
            !rules.outputs.iter().chain(&rules.excluded).any(|other| path.starts_with(other))
        };
        let inputs: Vec<PathBuf> =
            inputs.filter(|path| project.root.join(path).is_file() && is_free(path)).collect();
        rules.included.extend(inputs);
        for step in &self.steps {
            rules.included.push(project.inside(step.directory.as_ref())?);
        }
        let listing = scan(&project.root, &rules)?;
        let is_copied = |path: PathBuf| {
            !rules.excluded.iter().chain(&listing.omitted).any(|other| path.starts_with(other))
        };
        match arguments().find(|path| path.is_absolute() && project.relative(path).is_some_and(is_copied)) {
            Some(path) => Err(ProjectError::AbsoluteArgument { path: path.to_owned() }),
            None => Ok(listing),
        }
    }

    /// Makes one run in a worker. `tree` is the content of `project`, and `input` the file for standard input.
    pub(crate) fn run(
        &self,
        project: &Project,
        tree: &Node,
        input: Option<&Path>,
        transcript: &mut Transcript,
    ) -> Result<(), LaneError> {
        let assignment = ASSIGNMENT.get().ok_or_else(outside_worker)?;
        let parent = env::current_dir()?;
        // The project's own parents may have kept other users out.
        fs::set_permissions(&parent, Permissions::from_mode(0o700))?;
        // Tools derive names from the project's directory, so the copy keeps its name.
        let copy =
            Workspace { project, root: parent.join(project.root.file_name().unwrap_or("root".as_ref())) };
        tree.create(&copy.root, assignment.variation.file_order(), assignment.variation.file_age())?;
        let outputs =
            self.outputs.iter().map(|path| project.inside(path.as_ref())).collect::<Result<Vec<_>, _>>()?;
        for file in outputs.iter().map(|name| copy.root.join(name)).filter(|path| path.is_file()) {
            set_modified(&file, STALE)?;
        }

        let mut transcriber = Transcriber { transcript, masks: Masks::new(&self.patterns(&copy.root))? };
        let mut log = File::options().append(true).open(&assignment.output_path)?;
        let mut failure = None;
        for step in &self.steps {
            let stdin = input.map(File::open).transpose()?.map_or_else(Stdio::null, Stdio::from);
            let finished = execute(copy.command(step)?.stdin(stdin), &mut log)?;
            transcriber.transcript.line(&format!("command: {}", finished.end));
            transcriber.content("stdout", &finished.stdout[..])?;
            transcriber.content("stderr", &finished.stderr[..])?;
            failure = failure.or((!finished.is_success).then_some(finished.end));
        }
        for name in &outputs {
            let path = copy.root.join(name);
            let is_written = match path.metadata() {
                Ok(metadata) if metadata.mtime() != STALE.tv_sec => {
                    transcriber.entry(name, &path, &metadata)? > 0
                }
                _ => false,
            };
            if !is_written {
                let name = transcriber.path_text(name);
                transcriber.transcript.line(&format!("./{name}: not written"));
                failure.get_or_insert(format!("did not write the output {name}"));
            }
        }
        failure.map_or(Ok(()), |what| Err(CommandError::Unsuccessful(what).into()))
    }

    /// The masks of a run whose copy is at `root`.
    fn patterns(&self, root: &Path) -> Vec<String> {
        let mut patterns = Vec::new();
        if self.masks_paths {
            let paths = [Some(root.into()), env::var_os("HOME"), env::var_os("TMPDIR")].into_iter().flatten();
            patterns.extend(paths.map(|path: OsString| regex_lite::escape(&path.to_string_lossy())));
        }
        patterns.extend_from_slice(&self.masks);
        patterns
    }
}

/// The copy of a project.
struct Workspace<'a> {
    project: &'a Project,
    root: PathBuf,
}

impl Workspace<'_> {
    fn command(&self, step: &Step) -> Result<Command, LaneError> {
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
        let mut command = Command::new(path);
        command.arg0(program).args(arguments);
        for (key, value) in env::vars_os().chain(step.environment.iter().cloned()) {
            command.env(key, self.redirect(value));
        }
        for key in REMOVED_KEYS {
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

    /// The entry of the copy that corresponds to `original`, if it exists.
    fn copy_of(&self, original: &Path) -> Option<PathBuf> {
        let copy: PathBuf = self.root.join(entry_of(self.project, original)?).components().collect();
        copy.exists().then_some(copy)
    }
}

/// Like [`Project::relative`], but does not follow a link at the end of the path.
fn entry_of(project: &Project, path: &Path) -> Option<PathBuf> {
    let in_parent = || Some(project.relative(path.parent()?)?.join(path.file_name()?));
    in_parent().or_else(|| project.relative(path))
}

/// The paths that an argument may name: itself, and the value in `--option=value`.
fn paths_in(word: &OsStr) -> impl Iterator<Item = &Path> {
    let value = word.as_bytes().splitn(2, |byte| *byte == b'=').nth(1).map(OsStr::from_bytes);
    [Some(word), value].into_iter().flatten().map(Path::new)
}

/// The error of a lane that another program than the runner has called.
pub(super) fn outside_worker() -> LaneError {
    LaneError::failed("a command lane runs only in a worker: pass it to `samestep_lane_runner::main`")
}

/// The variable with the directory that `samestep-check` has prepared for its workers.
pub(crate) const STAGE_KEY: &str = "SAMESTEP_STAGE";
/// The runner's own variables, and those that would lead a tool from the copy back to the user's files.
const REMOVED_KEYS: [&str; 8] = [
    WORKSPACE_KEY,
    STAGE_KEY,
    "CARGO_TARGET_DIR",
    "CARGO_BUILD_TARGET_DIR",
    "GIT_DIR",
    "GIT_COMMON_DIR",
    "GIT_WORK_TREE",
    "GIT_INDEX_FILE",
];
/// The modification time of an output file before the command runs. It makes `make` rebuild the file, and shows whether
/// the command has written it. Reproducible builds set round times, so this one is not round.
const STALE: Timespec = Timespec { tv_sec: 76_542, tv_nsec: 0 };
