//! Starts a worker, waits for it, and reads its results.
#![expect(clippy::disallowed_types, clippy::disallowed_methods, reason = "a driver: it times a real process")]

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::os::fd::OwnedFd;
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::str::FromStr;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::retry_on_intr;
use rustix::process::{Pid, Signal, kill_process_group};
use samestep_blame::Experiment;
use samestep_replay_traits::Seed;

use crate::files::lock_file::workspace_root;
use crate::plan::variation::Variation;
use crate::run::descendants::kill_descendants;
use crate::run::directory::RunDirectory;
use crate::run::environment::{self, Directories};
use crate::run::interrupt;
use crate::run::locales::{self, StandIns};
use crate::run::reaper::Reaper;
use crate::run::simulator::{NODE_KEY, NodeRequest, Simulator};
use crate::run::worker::{
    BEGIN, OUTPUT_FILE, RunVerdict, SCRATCH_DIR, TRANSCRIPT_FILE, VERDICT_FILE, WORKSPACE_KEY,
};
use crate::verdict::{Outcome, RunFailure};

/// Starts workers.
#[derive(Clone, Debug)]
pub(crate) struct Spawner {
    program: PathBuf,
    /// The worker's `argv[0]`: the program's path, even if it is started through `/proc/self/exe`.
    name: OsString,
    /// Arguments before those for the worker.
    first_args: Vec<String>,
    variables: Vec<(&'static str, OsString)>,
    timeout: Duration,
    print: Print,
    reaper: Arc<Reaper>,
    simulator: Simulator,
    stand_ins: StandIns,
    experiment: Option<Experiment>,
}

/// A command that starts workers of another program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct WorkerCommand {
    program: String,
    args: Vec<String>,
    /// The text, unless it was made for this process by `--builds`.
    typed: Option<String>,
}

impl WorkerCommand {
    /// The text that a user has typed.
    pub(crate) fn typed(&self) -> Option<&str> {
        self.typed.as_deref()
    }
}

impl FromStr for WorkerCommand {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let is_typed = !text.contains(WORD_SEPARATOR);
        let words: Vec<&str> =
            if is_typed { text.split_whitespace().collect() } else { text.split(WORD_SEPARATOR).collect() };
        let mut words = words.into_iter().map(ToOwned::to_owned);
        let program = words.next().ok_or("expected a program and its first arguments")?;
        // Workers start in other directories, so relative paths become absolute.
        let absolute = |word: String| match std::path::absolute(&word) {
            Ok(path) if word.contains('/') && path.exists() => path.display().to_string(),
            _ => word,
        };
        let typed = is_typed.then(|| text.to_owned());
        Ok(Self { program: absolute(program), args: words.map(absolute).collect(), typed })
    }
}

/// If the text of a [`WorkerCommand`] has this character, it is split there and not at spaces. So a path may have
/// spaces. `CARGO_ENCODED_RUSTFLAGS` has the same form.
pub(crate) const WORD_SEPARATOR: char = '\u{1f}';

/// Destination of a worker's output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Print {
    /// A file. Its last lines are shown if the run fails.
    Kept,
    /// This process's standard error, for both streams.
    Shown,
}

impl Spawner {
    /// Workers run this program.
    pub(crate) fn new(timeout: Duration, print: Print) -> io::Result<Self> {
        let program = std::env::current_exe()?;
        let name = program.as_os_str().to_owned();
        // The program may be built again during the check. This link always leads to the file that was started, so all
        // runs use one program.
        let link = Path::new("/proc/self/exe");
        let program = if link.exists() { link.to_owned() } else { program };
        let reaper = Arc::new(Reaper::start(&program)?);
        let variables = vec![(WORKSPACE_KEY, workspace_root(&std::env::current_dir()?).into())];
        let simulator = Simulator::find();
        Ok(Self {
            program,
            name,
            first_args: Vec::new(),
            variables,
            timeout,
            print,
            reaper,
            simulator,
            stand_ins: StandIns::default(),
            experiment: None,
        })
    }

    /// Workers run another program, given with its first arguments: another build, or an emulator.
    pub(crate) fn with_worker(mut self, worker: &WorkerCommand) -> Self {
        self.program = PathBuf::from(&worker.program);
        self.name = OsString::from(&worker.program);
        self.first_args.clone_from(&worker.args);
        self
    }

    /// Workers run another build of this program, and have this many times as long.
    pub(crate) fn with_build(self, program: &Path, slowdown: u32) -> Self {
        let timeout = self.timeout.saturating_mul(slowdown);
        Self { program: program.to_owned(), name: program.into(), timeout, ..self }
    }

    pub(crate) fn with_experiment(self, experiment: &Experiment) -> Self {
        Self { experiment: Some(experiment.clone()), ..self }
    }

    pub(crate) fn with_simulator(self, simulator: Simulator) -> Self {
        Self { simulator, ..self }
    }

    pub(crate) fn simulator(&self) -> &Simulator {
        &self.simulator
    }

    /// Sets an environment variable of all workers.
    pub(crate) fn with_variable(mut self, key: &'static str, value: impl Into<OsString>) -> Self {
        self.variables.push((key, value.into()));
        self
    }

    /// Creates a directory in `parent`, or among the temporary files.
    pub(crate) fn create_directory(&self, parent: Option<&Path>) -> io::Result<RunDirectory> {
        RunDirectory::create(parent, &self.reaper)
    }

    /// Runs a lane once, in a new process and a new directory.
    pub(crate) fn run(&self, lane: &str, seed: Seed, variation: &Variation) -> io::Result<Outcome> {
        self.run_in(&self.create_directory(variation.other_file_system())?, lane, seed, variation)
    }

    /// Runs a lane once, in a new process. `directory` must be empty.
    pub(crate) fn run_in(
        &self,
        directory: &RunDirectory,
        lane: &str,
        seed: Seed,
        variation: &Variation,
    ) -> io::Result<Outcome> {
        interrupt::check()?;
        let root = directory.path();
        let results = root.join(variation.temporary_name());
        let mut child = self.spawn(lane, seed, variation, root, &results)?;
        self.reaper.handle_start(child.id(), root);
        // The lane starts only after this message. If this process ends before, the worker ends by itself. The worker
        // may have ended already.
        let _ = child.stdin.take().map(|mut stdin| stdin.write_all(BEGIN));
        let ended = wait(&mut child, self.timeout);
        // The lane may have left child processes.
        kill_group(&mut child);
        // The number of the process group may soon be reused.
        self.reaper.handle_dir(root);
        let outcome = read_outcome(&results, ended?, self.timeout)?;
        if variation.stand_in().is_some_and(|name| locales::was_rejected(name, &outcome)) {
            directory.clear()?;
            return self.run_in(directory, lane, seed, &variation.without_locale());
        }
        let refusal = variation.node().and_then(|_| NodeRequest::read_refusal(root));
        Ok(refusal.map_or(outcome, |what| Outcome::Failed(RunFailure { what, output_tail: String::new() })))
    }

    fn spawn(
        &self,
        lane: &str,
        seed: Seed,
        variation: &Variation,
        root: &Path,
        results: &Path,
    ) -> io::Result<Child> {
        let mut command = self.command(variation, root)?;
        let directories = Directories::new(root, variation);
        fs::create_dir_all(&directories.current)?;
        for directory in [&directories.home, results, &directories.temporary, &results.join(SCRATCH_DIR)] {
            fs::create_dir(directory)?;
        }
        let output = File::create(results.join(OUTPUT_FILE))?;
        let (stdout, stderr) = match self.print {
            Print::Kept => (Stdio::from(output.try_clone()?), Stdio::from(output)),
            Print::Shown => (Stdio::from(io::stderr()), Stdio::from(io::stderr())),
        };
        // A further argument would change the heap of the worker.
        let overrides = variation.overrides().iter().filter(|other| other.factor.is_set_by_worker());
        environment::apply(&mut command, variation, &directories)?;
        if let Some(name) = variation.stand_in() {
            command.env(locales::PATH_KEY, self.stand_ins.create(name, root, &self.reaper)?);
        } else if std::env::var_os(locales::PATH_KEY).is_none() {
            // The number of variables must not follow the locale.
            command.env("SAMESTEP_NO_LOCPATH", "");
        }
        command
            .args(&self.first_args)
            .args(["worker", "--lane", lane])
            .args(["--seed", &seed.to_string()])
            .args(["--variation", &variation.number().to_string()])
            .args(overrides.map(|other| format!("--vary={other}")))
            .arg("--folder")
            .arg(results)
            .envs(self.variables.iter().cloned())
            .stdin(Stdio::piped())
            .stdout(stdout)
            .stderr(stderr)
            // So that a timeout also ends the lane's child processes.
            .process_group(0)
            .spawn()
            .map_err(|error| {
                let program = Path::new(&self.name).display();
                io::Error::new(error.kind(), format!("cannot start the worker {program}: {error}"))
            })
    }

    /// The worker's command without its arguments. `root` is still empty.
    fn command(&self, variation: &Variation, root: &Path) -> io::Result<Command> {
        let mut command = Command::new(&self.program);
        command.arg0(&self.name);
        if let Some(experiment) = &self.experiment {
            experiment.prepare(&mut command);
        }
        let Some(node) = variation.node() else { return Ok(command) };
        let request = NodeRequest::new(node, root)?;
        match &self.simulator {
            Simulator::Commands => {
                command.env(NODE_KEY, request.render());
                Ok(command)
            }
            Simulator::Workers(simulator) => {
                let input = root.join("begin");
                fs::write(&input, BEGIN)?;
                let request = NodeRequest { input: Some(input.into()), ..request };
                let mut command = request.command(simulator, &self.name);
                command.env(NODE_KEY, "");
                Ok(command)
            }
            Simulator::Missing(why) => Err(io::Error::other(format!("there are no simulated runs: {why}"))),
        }
    }
}

/// Waits for the leader of a process group, and kills the group. Returns `None` after a timeout.
pub(crate) fn finish(mut child: Child, timeout: Duration) -> io::Result<Option<ExitStatus>> {
    let ended = wait(&mut child, timeout);
    kill_group(&mut child);
    Ok(match ended? {
        Ended::ByItself(status) => Some(status),
        Ended::ByTimeout => None,
    })
}

/// The way in which a worker ended.
#[derive(Clone, Copy, Debug)]
enum Ended {
    ByItself(ExitStatus),
    ByTimeout,
}

fn wait(child: &mut Child, timeout: Duration) -> io::Result<Ended> {
    let started = Instant::now();
    let pidfd = pidfd(child);
    loop {
        if let Some(status) = child.try_wait()? {
            return Ok(Ended::ByItself(status));
        }
        let elapsed = started.elapsed();
        if elapsed >= timeout || interrupt::check().is_err() {
            // The worker goes last, because only through it can its descendants be found.
            kill_descendants(Pid::from_child(child));
            kill_group(child);
            child.wait()?;
            return interrupt::check().map(|()| Ended::ByTimeout);
        }
        if let Some(pidfd) = &pidfd {
            retry_on_intr(|| poll(&mut [PollFd::new(pidfd, PollFlags::IN)], Some(&POLL_TIMEOUT)))?;
        } else {
            // There is no portable wait with a timeout. Growing pauses lengthen a run by at most an eighth.
            thread::sleep((elapsed / 8).clamp(PAUSE_MIN, PAUSE_MAX));
        }
    }
}

/// A descriptor that becomes readable when `child` exits. It needs Linux 5.3, and a sandbox may refuse it.
#[cfg(target_os = "linux")]
fn pidfd(child: &Child) -> Option<OwnedFd> {
    rustix::process::pidfd_open(Pid::from_child(child), rustix::process::PidfdFlags::empty()).ok()
}

#[cfg(not(target_os = "linux"))]
fn pidfd(_child: &Child) -> Option<OwnedFd> {
    None
}

fn kill_group(child: &mut Child) {
    // The group may be gone already; the following wait finds out.
    let _ = kill_process_group(Pid::from_child(child), Signal::KILL);
    let _ = child.kill();
}

fn read_outcome(dir: &Path, ended: Ended, timeout: Duration) -> io::Result<Outcome> {
    let failed = |what: String| -> io::Result<Outcome> {
        let output_tail = read_tail(&dir.join(OUTPUT_FILE))?;
        Ok(Outcome::Failed(RunFailure { what, output_tail }))
    };
    let status = match ended {
        Ended::ByTimeout => {
            return failed(format!("timed out after {} s and was killed", timeout.as_secs_f64()));
        }
        Ended::ByItself(status) => status,
    };
    if let Some(signal) = status.signal() {
        return failed(format!("killed by signal {signal}"));
    }
    if !status.success() {
        let code = status.code().unwrap_or_default();
        return failed(format!("exited with {code}{}", if code == PANIC_CODE { " (a panic)" } else { "" }));
    }
    let verdict = fs::read_to_string(dir.join(VERDICT_FILE)).unwrap_or_default();
    match RunVerdict::parse(&verdict) {
        None => failed("exited before the lane returned".to_owned()),
        Some(RunVerdict::Failed { what }) => failed(format!("the lane failed: {what}")),
        Some(RunVerdict::Skipped { reason }) => Ok(Outcome::Skipped { reason }),
        Some(RunVerdict::Unsuccessful { what }) => Ok(Outcome::Unsuccessful {
            text: fs::read_to_string(dir.join(TRANSCRIPT_FILE))?,
            failure: RunFailure { what, output_tail: read_tail(&dir.join(OUTPUT_FILE))? },
        }),
        Some(RunVerdict::Aborted { what }) => failed(what),
        Some(RunVerdict::Done) => Ok(Outcome::Transcript(fs::read_to_string(dir.join(TRANSCRIPT_FILE))?)),
    }
}

/// The last lines of a file, as text.
fn read_tail(path: &Path) -> io::Result<String> {
    let mut file = File::open(path)?;
    let length_bytes = file.metadata()?.len();
    file.seek(SeekFrom::Start(length_bytes.saturating_sub(TAIL_BYTES)))?;
    let mut bytes = Vec::new();
    file.take(TAIL_BYTES).read_to_end(&mut bytes)?;
    let text = String::from_utf8_lossy(&bytes);
    let lines: Vec<&str> = text.lines().collect();
    Ok(lines[lines.len().saturating_sub(TAIL_LINES)..].join("\n"))
}

/// Exit code of a Rust program after a panic.
const PANIC_CODE: i32 = 101;

const PAUSE_MIN: Duration = Duration::from_micros(200);
const PAUSE_MAX: Duration = Duration::from_millis(8);
/// The longest time until a timeout or Ctrl-C is noticed.
const POLL_TIMEOUT: Timespec = Timespec { tv_sec: 0, tv_nsec: 20_000_000 };
// Enough for a panic's message, which comes before its backtrace.
const TAIL_BYTES: u64 = 16 * 1024;
const TAIL_LINES: usize = 60;
