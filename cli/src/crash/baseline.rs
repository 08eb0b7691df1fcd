//! The run without faults, which gives the old and the new contents of each file.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read};
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use samestep_guest::service::Tracer;
use samestep_sim::crash::{Action, FileState, Reach, Scope, Step, Walk};

use super::calls;
use super::machine::Machine;
use super::node::{Aftermath, INPUT, NoVerdict, Node, Run, STREAM_MIB_MAX, Space, TIME_MAX, too_large};
use super::subject::Subject;
use crate::Result;
use crate::terminal::note;

/// Entries of the directory, by their paths on the disk. Those that a run has never touched are left out.
pub(super) type Files = BTreeMap<PathBuf, FileState>;

pub(super) struct Baseline {
    pub(super) node: Node,
    pub(super) end: Aftermath,
    /// That of the command and the check.
    pub(super) real_time: Duration,
    pub(super) old: Files,
    pub(super) new: Files,
    /// The files that exist before and after, and their two states.
    pub(super) compared: Vec<PathBuf>,
    pub(super) allowed: Vec<[FileState; 2]>,
}

impl Baseline {
    /// Fails unless the command and the check succeed.
    pub(super) fn run(subject: Subject) -> Result<Self> {
        samestep_guest::check_support()?;
        let machine = Arc::new(Machine::new(&subject)?);
        let mut node = Node { subject: Arc::new(subject), machine, tracer: None, deadline: None };
        let start = Instant::now();
        let run = first_run(&mut node)?;
        if run.recording.is_cut_short {
            return Err(too_large("command").into());
        }
        require_success(&run, "the command", "without any fault")?;
        let end = run.into_aftermath();
        if node.subject.check.is_some() {
            let mut check = node.run_check(&end)?;
            check.warnings.retain(|it| !end.run.warnings.contains(it));
            require_success(&check, "the check", "after the run without any fault")?;
        }
        let [old, new] = [&end.run.recording.before, &end.disk].map(|disk| disk.files(node.subject.top()));
        let both = old.iter().filter_map(|(path, old)| Some((path.clone(), [*old, *new.get(path)?])));
        let (compared, allowed) = both.filter(|(_, states)| !states.contains(&FileState::Directory)).unzip();
        Ok(Self { node, end, real_time: start.elapsed(), old, new, compared, allowed })
    }

    pub(super) fn subject(&self) -> &Subject {
        &self.node.subject
    }

    pub(super) fn steps(&self) -> &[Step] {
        &self.end.run.recording.steps
    }

    /// Without a check, states differ only in the compared files.
    pub(super) fn walk(&self) -> Walk<'_> {
        let scope = match self.subject().check {
            Some(_) => Scope::Below(self.subject().top().to_owned()),
            None => Scope::Paths(self.compared.clone()),
        };
        Walk::new(&self.end.run.recording, scope)
    }

    /// A command that waits for space is killed after a while.
    pub(super) fn run_on_full_disk(
        &self,
        node: &Node,
        space: Space,
    ) -> std::result::Result<Aftermath, NoVerdict> {
        Ok(node.run_command(space, self.end.run.duration() + PATIENCE)?.into_aftermath())
    }

    /// The files that exist before and after the run without faults, and have neither of those states.
    pub(super) fn wrong_files(&self, aftermath: &Aftermath) -> Files {
        let top = self.subject().top();
        let now = aftermath.disk.files(top);
        // After an error, the command may touch files that it otherwise leaves alone.
        let wrong = |(path, old): (PathBuf, FileState)| {
            let new = if self.old.contains_key(&path) { *self.new.get(&path)? } else { old };
            let state = now.get(&path).copied().unwrap_or(FileState::Missing);
            [old, new].iter().all(|it| *it != state && *it != FileState::Directory).then_some((path, state))
        };
        aftermath.run.recording.before.files(top).into_iter().filter_map(wrong).collect()
    }

    /// The paths at which the command changes something, in the directory or outside of it.
    pub(super) fn changed_paths(&self, is_inside: bool) -> BTreeSet<&Path> {
        let paths = self.steps().iter().filter(|step| calls::is_change(step)).flat_map(calls::paths);
        paths.filter(|path| path.starts_with(self.subject().top()) == is_inside).collect()
    }

    /// The reason why no search can show anything, if there is one.
    pub(super) fn doubt(&self) -> Option<&'static str> {
        let writes = self
            .steps()
            .iter()
            .filter(|step| calls::is_change(step) && !matches!(step.action, Action::SetPermissions));
        let written: BTreeSet<&PathBuf> = writes.map(|step| &step.path).collect();
        let is_saved = |(path, [old, new]): (&PathBuf, &[FileState; 2])| old != new || written.contains(path);
        if self.changed_paths(true).is_empty() && self.old == self.new {
            Some("the command changes nothing in this directory, so nothing was compared")
        } else if self.subject().check.is_none() && !self.compared.iter().zip(&self.allowed).any(is_saved) {
            Some(
                "the command changes no file that exists before and after it, so nothing was compared. Say with --check what must be true after a crash",
            )
        } else {
            None
        }
    }

    /// The files that exist only before or only after.
    pub(super) fn uncompared_files(&self) -> BTreeSet<&Path> {
        let files = self.old.iter().chain(&self.new).filter(|(_, state)| **state != FileState::Directory);
        files
            .filter(|(path, _)| self.compared.binary_search(path).is_err())
            .map(|(path, _)| &**path)
            .collect()
    }

    /// The changed files to which a power cut after the exit can give their old contents.
    pub(super) fn undurable_files(&self) -> BTreeSet<&Path> {
        let mut walk = Walk::new(&self.end.run.recording, Scope::Paths(self.compared.clone()));
        walk.advance(self.end.run.last_step());
        let new: Vec<_> = self.allowed.iter().map(|[_, new]| [*new; 2]).collect();
        let plans = walk.plans(Reach::RECENT).into_iter();
        plans.flat_map(|plan| walk.state(plan).other_than(&new)).map(|index| &*self.compared[index]).collect()
    }
}

/// A pipe may never end. So this process reads its input only after the command has tried to.
fn first_run(node: &mut Node) -> Result<Run> {
    let is_device = std::fs::metadata("/proc/self/fd/0").is_ok_and(|it| it.file_type().is_char_device());
    if node.subject.input.is_some() || is_device {
        return Ok(node.run_command(Space::Unlimited, TIME_MAX)?);
    }
    let has_read = Arc::new(AtomicBool::new(false));
    let flag = Arc::clone(&has_read);
    let tracer = Tracer(Arc::new(move |_, line| {
        if line.contains(INPUT) && READS.iter().any(|call| line.contains(call)) {
            flag.store(true, Ordering::Relaxed);
        }
    }));
    let run = Node { tracer: Some(tracer), ..node.clone() }.run_command(Space::Unlimited, TIME_MAX)?;
    if !has_read.load(Ordering::Relaxed) {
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
    for warning in &run.warnings {
        note(&format!("warning: {}", warning.replace("`x-samestep.share`", "--share")));
    }
    let advice = match run.exit_code {
        Some(0) => return Ok(()),
        Some(_) => "It must exit with 0. It has no network, and may need --share for a path outside of this directory".to_owned(),
        None => format!("It must end within {} simulated seconds. For a server, use `samestep test`", TIME_MAX.as_secs()),
    };
    let mut lines = vec![format!("{program} {} {when}", run.ending())];
    lines.extend(run.last_lines().iter().map(|line| format!("  {line}")));
    lines.push(advice);
    Err(lines.join("\n").into())
}

const READS: [&str; 7] =
    ["read(", "readv(", "pread64(", "preadv2(", "splice(", "sendfile(", "copy_file_range("];
const PATIENCE: Duration = Duration::from_secs(30);
