//! One run of a command: copies the project, runs the command, and writes the transcript.

use std::fs::{self, File, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::{env, io};

use rustix::fs::Timespec;
use samestep_replay_traits::{LaneError, Transcript};

use crate::command::copy::{Checkout, Node, set_modified};
use crate::command::execute::execute;
use crate::command::guard::{Guard, Paths};
use crate::command::index;
use crate::command::job::{Compare, Job};
use crate::command::project::Project;
use crate::command::transcribe::{Content, Masks, Transcriber};
use crate::command::view::View;
use crate::command::workspace::Workspace;
use crate::command::written::{Tracker, Written, is_unchanged};
use crate::files::lock::UNLOCKED_HEADING;
use crate::run::environment::create_private;
use crate::run::simulator::NodeRequest;
use crate::run::worker::{ASSIGNMENT, Assignment, CommandError};

/// The inputs of a run.
#[derive(Debug)]
pub(crate) struct Run<'a> {
    pub(crate) job: &'a Job,
    pub(crate) project: &'a Project,
    /// The content of the project.
    pub(crate) tree: &'a Node,
    /// The entries that stay readable at their original paths.
    pub(crate) uncopied: &'a [PathBuf],
    /// The directories that are empty in `tree`, and that overlays show.
    pub(crate) installed: &'a [PathBuf],
    pub(crate) guard: Guard,
    /// The directory in which the caller stores results after the run.
    pub(crate) stage: Option<&'a Path>,
    /// The file for standard input.
    pub(crate) input: Option<&'a Path>,
    /// The node for the command, if the run is simulated.
    pub(crate) node: Option<&'a NodeRequest>,
}

/// The results of a run, besides its transcript.
#[derive(Debug)]
pub(crate) struct Made {
    /// The first failure of the command, to follow "iteration 3".
    failure: Option<String>,
    pub(crate) written: Written,
    /// Whether the command has printed nothing, and has written only files that are not compared.
    pub(crate) misses_all_output: bool,
    /// Whether the command has begun to remove a directory that an overlay shows, which it cannot finish.
    pub(crate) removes_installed: bool,
    /// The streams and files in the transcript, each with its label.
    pub(crate) contents: Vec<(String, Content)>,
}

/// The results of the steps.
struct Executed {
    /// The first.
    failure: Option<String>,
    /// The entries whose writes an overlay has taken.
    discarded: Vec<PathBuf>,
    removes_installed: bool,
}

impl Made {
    /// The result of the lane.
    pub(crate) fn result(self) -> Result<(), LaneError> {
        self.failure.map_or(Ok(()), |what| Err(CommandError::Unsuccessful(what).into()))
    }
}

impl Run<'_> {
    /// Makes the run in a worker.
    pub(crate) fn make(&self, transcript: &mut Transcript) -> Result<Made, LaneError> {
        let Self { job, project, .. } = *self;
        let assignment = ASSIGNMENT.get().ok_or_else(outside_worker)?;
        // The project's own parents may have kept other users out.
        fs::set_permissions(env::current_dir()?, Permissions::from_mode(0o700))?;
        let root = self.root()?;
        let outputs =
            job.outputs.iter().map(|path| project.inside(path.as_ref())).collect::<Result<Vec<_>, _>>()?;
        self.create_copy(&root, &outputs, assignment)?;

        let tracker = Tracker::new(&root, outputs.iter().chain(self.installed));
        let mut transcriber = Transcriber::new(transcript, Masks::new(&job.patterns(&root, self.node))?);
        let Executed { mut failure, discarded, removes_installed } =
            self.execute_guarded(&root, &outputs, assignment, &mut transcriber)?;
        for name in &outputs {
            let path = root.join(name);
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
        let mut written =
            tracker.finish(&[project.entries(&job.excluded), project.entries(&job.results)].concat());
        written.not_compared.extend(discarded);
        // Beside declared outputs, other files are intermediate ones, which may differ.
        if job.compare == Compare::ExitCode || !outputs.is_empty() {
            written.not_compared.append(&mut written.compared);
        } else if job.compare == Compare::Files && written.compared.is_empty() {
            failure.get_or_insert(
                "wrote no file to compare (`--output` names one in a build directory)".to_owned(),
            );
        }
        self.transcribe_written(&root, &written, &mut transcriber)?;
        let contents = transcriber.contents;
        let is_empty =
            |(_, content): &(String, Content)| matches!(content, Content::Stream(it) if it.is_empty());
        let misses_all_output = job.compare == Compare::All
            && outputs.is_empty()
            && contents.iter().all(is_empty)
            && written.compared.is_empty()
            && !written.not_compared.is_empty();
        Ok(Made { failure, written, misses_all_output, removes_installed, contents })
    }

    /// The path of the copy. Tools derive names from the project's directory, so the copy keeps its name.
    pub(crate) fn root(&self) -> io::Result<PathBuf> {
        Ok(env::current_dir()?.join(self.project.root.file_name().unwrap_or("root".as_ref())))
    }

    fn transcribe_written(
        &self,
        root: &Path,
        written: &Written,
        transcriber: &mut Transcriber<'_>,
    ) -> io::Result<()> {
        let is_changed =
            |name: &&PathBuf| !self.tree.get(name).is_some_and(|node| is_unchanged(&root.join(name), node));
        for (index, name) in written.compared.iter().filter(is_changed).enumerate() {
            if index == 0 {
                transcriber.transcript.line(UNLOCKED_HEADING);
            }
            let path = root.join(name);
            if let Ok(metadata) = path.symlink_metadata() {
                transcriber.entry(name, &path, &metadata)?;
            } else {
                transcriber.transcript.line(&format!("./{}: removed", transcriber.path_text(name)));
            }
        }
        Ok(())
    }

    fn create_copy(
        &self,
        root: &Path,
        outputs: &[PathBuf],
        assignment: &Assignment,
    ) -> Result<(), LaneError> {
        self.tree.create(root, Checkout::of(self.tree, &assignment.variation))?;
        let results = self.project.entries(&self.job.results);
        for repository in self.tree.repositories() {
            let omitted = self
                .uncopied
                .iter()
                .chain(self.installed)
                .chain(&results)
                .filter_map(|name| name.strip_prefix(&repository).ok());
            index::refresh(&root.join(&repository), &omitted.collect::<Vec<_>>());
        }
        for file in outputs.iter().map(|name| root.join(name)).filter(|path| path.is_file()) {
            set_modified(&file, STALE)?;
        }
        Ok(())
    }

    /// Adds the input and the second copy to the runner's request.
    fn complete(&self, node: &NodeRequest, assignment: &Assignment) -> io::Result<NodeRequest> {
        let input = assignment.directory.join("input");
        Ok(NodeRequest {
            writable: self.guard.shows_copy().then(|| self.project.root.clone().into()),
            // The guard may hide the stage.
            input: self.input.map(|path| fs::copy(path, &input)).transpose()?.map(|_| input.into()),
            ..node.clone()
        })
    }

    /// Runs the steps in the copy at `root`.
    fn execute_guarded(
        &self,
        root: &Path,
        outputs: &[PathBuf],
        assignment: &Assignment,
        transcriber: &mut Transcriber<'_>,
    ) -> Result<Executed, LaneError> {
        let Self { job, project, uncopied, installed, guard, .. } = *self;
        let targets = job.target_directories();
        // Tests mix relative paths with `CARGO_MANIFEST_DIR`, so both must lead to one copy. `cargo test` shows them
        // the target directory too, so its mount point may stay in that copy.
        let lacks_mount_point =
            |name: &PathBuf| !root.join(name).exists() && !targets.contains(&project.root.join(name));
        let needs_view =
            uncopied.iter().any(lacks_mount_point) || assignment.directory.starts_with(&project.root);
        let view = if guard.shows_copy() && needs_view {
            let parent = assignment.directory.join("view");
            create_private(&parent)?;
            self.create_copy(&parent.join("project"), outputs, assignment)?;
            Some(View::new(parent.join("project"), uncopied.iter().chain(installed)))
        } else {
            None
        };
        let paths = Paths {
            original: &project.root,
            view: view.as_ref().map_or(root, |view| &view.root),
            uncopied,
            copy: root,
            installed,
            results: &project.entries(&job.results),
            run: &assignment.directory,
            stage: self.stage,
            targets: &targets,
        };

        guard.show_installed(&paths)?;

        // The guard may hide the files that these paths name.
        let node = self.node.map(|node| self.complete(node, assignment)).transpose()?;
        let workspace = Workspace { project, root: root.to_owned(), guard, node };
        let mut commands = Vec::new();
        for step in &job.steps {
            let mut command = workspace.command(step)?;
            command.stdin(self.input.map(File::open).transpose()?.map_or_else(Stdio::null, Stdio::from));
            commands.push(command);
        }
        let mut log = File::options().append(true).open(&assignment.output_path)?;
        let failure = guard.protect(&paths, || {
            let mut failure = None;
            for command in &mut commands {
                let finished = execute(command, &mut log)?;
                transcriber.transcript.line(&format!("command: {}", finished.end));
                if job.compare == Compare::All {
                    transcriber.stream("stdout", finished.stdout)?;
                    transcriber.stream("stderr", finished.stderr)?;
                }
                failure = failure.or((!finished.is_success).then_some(finished.end));
            }
            Ok(failure)
        })?;
        view.as_ref().map(|view| view.merge_into(root)).transpose()?;
        Ok(Executed { failure, discarded: paths.discarded(), removes_installed: paths.removes_installed() })
    }
}

/// The error of a lane that another program than the runner has called.
pub(super) fn outside_worker() -> LaneError {
    LaneError::failed("a command lane runs only in a worker: pass it to `samestep_lane_runner::main`")
}

/// The modification time of an output file before the command runs. It makes `make` rebuild the file, and shows whether
/// the command has written it. Reproducible builds set round times, so this one is not round.
const STALE: Timespec = Timespec { tv_sec: 76_542, tv_nsec: 0 };
