//! The run without faults, which gives the old and the new contents of each file.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read};
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use samestep_guest::service::{REFUSED_CALL, UNRECORDED};
use samestep_sim::crash::{Action, Area, FileState, Scope, Step, Walk};

use super::calls;
use super::next_run::NextRuns;
use super::node::{
    Aftermath, INPUT, LINES_MAX, NoVerdict, Node, PATIENCE, Run, STREAM_MIB_MAX, Space, TIME_MAX, too_large,
};
use super::points::{Losses, Pass};
use crate::Result;
use crate::args::Disk;
use crate::subject::machine::Machine;
use crate::subject::{Subject, require_program};
use crate::terminal::note;

/// Entries of the [area](Machine::area), by their paths on the disk. Those that a run has never touched are left out.
pub(super) type Files = BTreeMap<PathBuf, FileState>;

pub(super) struct Baseline {
    pub(super) node: Node,
    pub(super) end: Aftermath,
    /// The run of the check after that.
    pub(super) check: Option<Run>,
    /// The real time of the command and the check.
    pub(super) real_time: Duration,
    pub(super) old: Files,
    pub(super) new: Files,
    /// The files that exist before and after, in order. Without a check, also the new files that a rename or a link publishes.
    pub(super) compared: Vec<PathBuf>,
    /// For each of them: its old contents, its new contents, and the versions that renames have put there in between.
    pub(super) allowed: Vec<Vec<FileState>>,
    /// For each of them, the indices of the steps that replace, remove or truncate it.
    pub(super) replacements: Vec<Vec<usize>>,
    /// The files to which the command only appends.
    pub(super) appended: BTreeSet<PathBuf>,
    pub(super) next_runs: NextRuns,
}

impl Baseline {
    /// Fails unless the command and the check succeed.
    pub(super) fn run(subject: Subject) -> Result<Self> {
        samestep_guest::check_support()?;
        let machine = Arc::new(Machine::new(&subject)?);
        let mut node =
            Node { subject: Arc::new(subject), machine, tracer: None, deadline: None, check_limit: TIME_MAX };
        let start = Instant::now();
        let run = first_run(&mut node)?;
        if run.recording.is_cut_short {
            return Err(too_large("command").into());
        }
        if run.exit_code == Some(NOT_FOUND) {
            let Subject { command, directory, searched, .. } = &*node.subject;
            require_program(&shlex::Shlex::new(command).next().unwrap_or_default(), directory, searched)?;
        }
        require_success(&run, "the command", "without any fault")?;
        let end = run.into_aftermath();
        let mut check = node.subject.check.as_ref().map(|_| node.run_check(&end)).transpose()?;
        if let Some(check) = &mut check {
            check.warnings.retain(|key, _| !end.run.warnings.contains_key(key));
            require_success(check, "the check", "after the run without any fault")?;
        }
        let [old, new] = [&end.run.recording.before, &end.disk].map(|disk| disk.files(&node.machine.area));
        let steps = &end.run.recording.steps;
        let mut compared: Vec<PathBuf> = old.keys().filter(|path| new.contains_key(*path)).cloned().collect();
        if check.is_none() {
            compared.extend(calls::published_files(
                steps,
                new.keys().filter(|it| !old.contains_key(*it)).map(|it| &**it),
            ));
            compared.sort_unstable();
        }
        let versions = |path: &PathBuf| vec![*old.get(path).unwrap_or(&FileState::Missing), new[path]];
        compared.retain(|path| !versions(path).contains(&FileState::Directory));
        let (allowed, appended) = (compared.iter().map(versions).collect(), calls::appended_files(steps));
        let mut baseline = Self {
            node,
            end,
            check,
            real_time: start.elapsed(),
            old,
            new,
            compared,
            allowed,
            replacements: Vec::new(),
            appended,
            next_runs: NextRuns::default(),
        };
        baseline.find_versions();
        Ok(baseline)
    }

    /// A version has the contents with which it loses its name again. So a rename before the last write gives no version.
    /// An empty file is no version either.
    fn find_versions(&mut self) {
        let recording = &self.end.run.recording;
        let mut walk = Walk::new(recording, Scope::Paths(Vec::new()));
        let mut is_renamed = vec![false; self.compared.len()];
        self.replacements = vec![Vec::new(); self.compared.len()];
        for (number, step) in recording.steps.iter().enumerate() {
            // Each path comes with whether it gets an existing file.
            let paths = match &step.action {
                Action::Rename { from } => vec![(from, false), (&step.path, true)],
                Action::Exchange { from } => vec![(from, true), (&step.path, true)],
                Action::Link { .. } => vec![(&step.path, true)],
                Action::Create | Action::Unlink | Action::Truncate => vec![(&step.path, false)],
                _ => continue,
            };
            for (path, is_target) in paths {
                let later = self.compared.partition_point(|it| it < path)..self.compared.len();
                for index in later.take_while(|index| self.compared[*index].starts_with(path)) {
                    self.replacements[index].push(number);
                    if step.action != Action::Truncate && std::mem::replace(&mut is_renamed[index], is_target)
                    {
                        walk.advance(number - 1);
                        let state = walk.file(&self.compared[index]);
                        if !matches!(state, FileState::Missing | FileState::File { len: 0, .. }) {
                            self.allowed[index].push(state);
                        }
                    }
                }
            }
        }
    }

    /// Whether a file is as before the command, as after it, or has a whole version from in between.
    pub(super) fn is_version(&self, path: &Path, state: FileState) -> bool {
        match self.compared.binary_search_by(|it| it.as_path().cmp(path)) {
            Ok(index) => self.allowed[index].contains(&state),
            Err(_) => {
                [&self.old, &self.new].iter().any(|it| *it.get(path).unwrap_or(&FileState::Missing) == state)
            }
        }
    }

    pub(super) fn subject(&self) -> &Subject {
        &self.node.subject
    }

    /// The paths whose files meet faults, and are judged.
    pub(super) fn area(&self) -> &Area {
        &self.node.machine.area
    }

    pub(super) fn is_in_directory(&self, path: &Path) -> bool {
        path.starts_with(self.subject().top())
    }

    /// Whether a file is in the user's directory for caches.
    pub(super) fn is_cache(&self, path: &Path) -> bool {
        !self.is_in_directory(path)
            && self.node.machine.caches.as_ref().is_some_and(|it| path.starts_with(it))
    }

    pub(super) fn steps(&self) -> &[Step] {
        &self.end.run.recording.steps
    }

    /// Without a check, it also has the scopes [`COMPARED`] and [`AREA`]. The existing files come first, because saved
    /// failures have the indices of their plans.
    pub(super) fn walk(&self) -> Walk<'_> {
        let (recording, area) = (&self.end.run.recording, Scope::Within(self.area().clone()));
        if self.subject().check.is_some() {
            return Walk::new(recording, area);
        }
        Walk::new(recording, Scope::Paths(self.existing_files()))
            .and(Scope::Paths(self.compared.clone()))
            .and(area)
    }

    fn existing_files(&self) -> Vec<PathBuf> {
        self.compared.iter().filter(|path| self.old.contains_key(*path)).cloned().collect()
    }

    /// A command that waits for space is killed after a while.
    pub(super) fn run_on_full_disk(
        &self,
        node: &Node,
        space: Space,
    ) -> std::result::Result<Aftermath, NoVerdict> {
        Ok(node.run_command(space, self.end.run.duration() + PATIENCE)?.into_aftermath())
    }

    /// The files outside of the area to which the command gives other contents. Sockets and empty locks have none.
    pub(super) fn written_outside(&self) -> BTreeSet<&Path> {
        let writes = |step: &&Step| match step.action {
            Action::Write { .. }
            | Action::Resize(1..)
            | Action::Rename { .. }
            | Action::Exchange { .. }
            | Action::Link { .. } => true,
            Action::Truncate | Action::Resize(0) | Action::Unlink => {
                matches!(self.end.run.recording.before.file(&step.path), FileState::File { len: 1.., .. })
            }
            _ => false,
        };
        let outside = self.steps().iter().filter(|step| !self.area().contains(&step.path));
        outside.filter(writes).map(|step| &*step.path).collect()
    }

    /// Whether the command prints nothing before its last change in the area, as if its output were buffered.
    pub(super) fn prints_only_at_the_end(&self) -> bool {
        let last =
            self.steps().iter().rfind(|step| calls::is_change(step) && self.area().contains(&step.path));
        last.is_some_and(|step| step.output[0] == 0)
    }

    /// The paths at which the command changes something, in the area or outside of it.
    pub(super) fn changed_paths(&self, is_inside: bool) -> BTreeSet<&Path> {
        let paths = self.steps().iter().filter(|step| calls::is_change(step)).flat_map(calls::paths);
        paths.filter(|path| self.area().contains(path) == is_inside).collect()
    }

    /// The compared files whose contents the command writes. A cache is none of them, nor is a new name for an existing file.
    pub(super) fn saved_files(&self) -> BTreeSet<&Path> {
        let writes = self.steps().iter().filter(|step| {
            calls::is_change(step) && !matches!(step.action, Action::SetPermissions | Action::SetTime)
        });
        let written: BTreeSet<&PathBuf> = writes.map(|step| &step.path).collect();
        let has_data = self.steps().iter().any(|step| matches!(step.action, Action::Write { .. }));
        let is_saved = |path: &&PathBuf| {
            self.old.get(*path).map_or(has_data, |old| *old != self.new[*path] || written.contains(path))
        };
        self.compared
            .iter()
            .filter(|path| !self.is_cache(path))
            .filter(is_saved)
            .map(PathBuf::as_path)
            .collect()
    }

    /// The files that exist only before or only after, and are neither compared nor caches.
    pub(super) fn uncompared_files(&self) -> BTreeSet<&Path> {
        let files = self.old.iter().chain(&self.new).filter(|(_, state)| **state != FileState::Directory);
        files
            .filter(|(path, _)| self.compared.binary_search(path).is_err() && !self.is_cache(path))
            .map(|(path, _)| &**path)
            .collect()
    }

    /// The changed files to which a power cut after the exit can give their old contents.
    pub(super) fn undurable_files(&self, disk: Disk) -> BTreeSet<&Path> {
        let (new, mut files): (Vec<_>, _) =
            (self.compared.iter().map(|path| self.new[path]).collect(), BTreeSet::new());
        for pass in Pass::all(disk).filter(|it| matches!(it, Pass::PowerCuts(Losses::Near | Losses::Posix))) {
            let mut walk = pass.walk(self);
            for (_, plan) in pass.crashes(self, &mut walk, self.end.run.last_step()) {
                files.extend(walk.state_of(COMPARED, plan).other_than(&new));
            }
        }
        let files = files.into_iter().map(|index| &*self.compared[index]);
        files.filter(|path| self.old.contains_key(*path) && !self.is_cache(path)).collect()
    }
}

/// A pipe may never end. So this process reads its input only after the command has tried to.
fn first_run(node: &mut Node) -> Result<Run> {
    let is_device = std::fs::metadata("/proc/self/fd/0").is_ok_and(|it| it.file_type().is_char_device());
    if node.subject.input.is_some() || is_device {
        return Ok(node.run_command(Space::Unlimited, TIME_MAX)?);
    }
    let run = node.run_command(Space::Unlimited, TIME_MAX)?;
    if !run.recording.footprint.reads_contents(Path::new(INPUT)) {
        return Ok(run);
    }
    note("the command reads its standard input, so this waits for the end of that");
    let mut input = Vec::new();
    if io::stdin().take((STREAM_MIB_MAX << 20) as u64 + 1).read_to_end(&mut input)? > STREAM_MIB_MAX << 20 {
        return Err(format!(
            "the standard input has more than {STREAM_MIB_MAX} MiB: let the command read a file"
        )
        .into());
    }
    Arc::make_mut(&mut node.subject).input = Some(input);
    Ok(node.run_command(Space::Unlimited, TIME_MAX)?)
}

fn require_success(run: &Run, program: &str, when: &str) -> Result<()> {
    // If the program does without a refused call, that is only a detail of the report.
    for (_, warning) in run.warnings.iter().filter(|(key, _)| {
        !key.starts_with(UNRECORDED) && (run.exit_code != Some(0) || !key.starts_with(REFUSED_CALL))
    }) {
        note(&format!("warning: {warning}"));
    }
    let advice = match run.exit_code {
        Some(_) if run.has_detector_report() => "Fix the reported bug first".to_owned(),
        Some(0) => return Ok(()),
        Some(_) => "It must exit with 0. It has no network, and may need --share for a path outside of this directory".to_owned(),
        None => format!("It must end within {} simulated seconds. For a server, use `samestep test`", TIME_MAX.as_secs()),
    };
    let mut lines = vec![format!("{program} {} {when}", run.ending())];
    lines.extend(run.last_lines(LINES_MAX).iter().map(|line| format!("  {line}")));
    lines.push(advice);
    Err(lines.join("\n").into())
}

/// The indices of two scopes of [`Baseline::walk`].
pub(super) const COMPARED: usize = 1;
pub(super) const AREA: usize = 2;
/// The exit code of a shell that has not found a program.
const NOT_FOUND: i32 = 127;
