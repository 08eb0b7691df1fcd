//! Runs a seed in a fresh process, which has no statics from earlier runs.
//!
//! The process is the test's own binary, started with the arguments that make the test harness run only this test. An
//! environment variable selects the check to run, and where to write the result. Earlier checks of the test
//! are skipped. After the run, the process writes the result to a file and exits.

#![expect(
    clippy::disallowed_methods,
    reason = "starts a process, passes it a file name, and waits for it; no run depends on that"
)]

use std::cell::Cell;
use std::fs;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::process::{self, Child, Command, ExitStatus, Stdio};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};
use std::thread;
use std::time::Duration;

use samestep_blame::Experiment;
use serde::{Deserialize, Serialize};
use tempfile::NamedTempFile;

use crate::campaign::determinism::RunRecording;
use crate::campaign::environment::TestName;
use crate::campaign::replay_line::Replay;
use crate::kernel::trace::Keep;
use crate::run::request::{Request, Scenario};

/// The role of the current process in the next check on this thread.
#[derive(Debug)]
pub(crate) enum ProcessRole {
    /// Run the check. If the test can be run by its name, a fresh process can repeat a run.
    Own(Option<FreshProcess>),
    /// Do nothing: this is a fresh process that was started for another check.
    None,
}

/// Counts a check of the test that runs on this thread. In a process that was started for this check, makes the
/// requested run and exits.
pub(crate) fn enter_check(test: &TestName, scenario: &dyn Scenario) -> ProcessRole {
    let number = CHECKS.replace(CHECKS.get() + 1);
    let Ok(asked) = std::env::var(VARIABLE) else {
        return ProcessRole::Own(test.test.clone().map(|test| FreshProcess::new(test, number)));
    };
    let asked: ChildRequest = match serde_json::from_str(&asked) {
        Ok(asked) => asked,
        Err(error) => {
            panic!(
                "the environment variable {VARIABLE} has an invalid value ({error}): unset it, because only the \
                 simulator may set it"
            )
        }
    };
    if asked.check != number {
        return ProcessRole::None;
    }
    asked.answer(scenario);
    process::exit(0)
}

/// Starts fresh processes for one check of a test.
#[derive(Clone, Debug)]
pub(crate) struct FreshProcess {
    /// The test's name in the test harness.
    test: String,
    /// Number of checks that the test made before this one.
    number: u32,
    /// The process holds this for writing, and other runs for reading. The process repeats the test's set-up, which may
    /// rewrite a file that runs read, such as a certificate or a program.
    files: Arc<RwLock<()>>,
}

/// A fresh process gave no run to compare with. The check continues without it, and reports the error as a note.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub(crate) enum FreshProcessError {
    /// The process or its result file could not be created.
    #[error("the run was not repeated in a fresh process: the process could not be started")]
    Start(#[source] io::Error),
    /// The process ended before it reached the check.
    #[error(
        "the run was not repeated in a fresh process: the process of test {test:?} ended with {status} before \
         it reached check {}; if the test cannot run twice at the same time, use `Check::without_process`",
        number + 1
    )]
    Silent { test: String, number: u32, status: ExitStatus },
    /// The process exceeded its time limit and was killed.
    #[error("the run was not repeated in a fresh process: the process did not end within {limit:?}")]
    Late { limit: Duration },
    /// The result file is invalid.
    #[error("the run was not repeated in a fresh process: the result of the process could not be read")]
    Read(#[source] io::Error),
}

/// A request to a fresh process.
#[derive(Debug, Serialize, Deserialize)]
struct ChildRequest {
    check: u32,
    run: String,
    keeps_tape: bool,
    keep: Keep,
    file: PathBuf,
}

impl FreshProcess {
    fn new(test: String, number: u32) -> Self {
        Self { test, number, files: Arc::default() }
    }

    /// Waits until no fresh process runs. None starts until the result is dropped.
    pub(crate) fn exclude(&self) -> RwLockReadGuard<'_, ()> {
        self.files.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes the test harness run only this test, even if it is ignored by default.
    fn arguments(&self) -> [&str; 3] {
        ["--exact", &self.test, "--include-ignored"]
    }

    /// Makes the run in a fresh process.
    pub(crate) fn run(&self, request: &Request, keep: Keep) -> Result<RunRecording, FreshProcessError> {
        self.run_with(request, keep, &|_| {})
    }

    /// Makes the run in a fresh process whose sources of nondeterminism are fixed or varied.
    pub(crate) fn run_experiment(
        &self,
        request: &Request,
        experiment: &Experiment,
    ) -> Result<RunRecording, FreshProcessError> {
        self.run_with(request, Keep::Hash, &|command| experiment.prepare(command))
    }

    fn run_with(
        &self,
        request: &Request,
        keep: Keep,
        prepare: &dyn Fn(&mut Command),
    ) -> Result<RunRecording, FreshProcessError> {
        let run = Replay { seed: request.seed, config: request.config, tape: request.tape.clone() };
        let file = NamedTempFile::with_prefix("samestep-sim-").map_err(FreshProcessError::Start)?;
        let asked = ChildRequest {
            check: self.number,
            run: run.to_string(),
            keeps_tape: request.keeps_tape,
            keep,
            file: file.path().to_owned(),
        };
        let asked = serde_json::to_string(&asked).map_err(|error| FreshProcessError::Start(error.into()))?;
        let _alone = self.files.write().unwrap_or_else(PoisonError::into_inner);
        let mut command = Command::new(std::env::current_exe().map_err(FreshProcessError::Start)?);
        prepare(&mut command);
        let child = command
            .args(self.arguments())
            .env(VARIABLE, asked)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .map_err(FreshProcessError::Start)?;
        let status = end_of(child)?;
        read_result(file.path()).map_err(FreshProcessError::Read)?.ok_or_else(|| {
            let Self { test, number, .. } = self.clone();
            FreshProcessError::Silent { test, number, status }
        })
    }
}

impl ChildRequest {
    fn answer(&self, scenario: &dyn Scenario) {
        let Self { run, keeps_tape, keep, file, .. } = self;
        let replay: Replay = run.parse().unwrap_or_else(|error| panic!("{run:?}: {error}"));
        let request = Request { keeps_tape: *keeps_tape, keep: keep.clone(), ..replay.request() };
        let recording = samestep_blame::observe(|| scenario.run(&request)).recording();
        let text = serde_json::to_vec(&recording)
            .unwrap_or_else(|error| panic!("the result of a run must convert to JSON: {error}"));
        fs::write(file, text).unwrap_or_else(|error| panic!("{}: {error}", file.display()));
    }
}

/// Waits for the process to end. Kills it after [`PROCESS_LIMIT`].
fn end_of(mut child: Child) -> Result<ExitStatus, FreshProcessError> {
    let mut waited = Duration::ZERO;
    let mut pause = Duration::from_millis(1);
    loop {
        if let Some(status) = child.try_wait().map_err(FreshProcessError::Start)? {
            return Ok(status);
        }
        if waited >= PROCESS_LIMIT {
            // The kill fails if the process has just ended, which does not matter.
            let _ended = child.kill();
            let _status = child.wait();
            return Err(FreshProcessError::Late { limit: PROCESS_LIMIT });
        }
        thread::sleep(pause);
        waited += pause;
        pause = (pause * 2).min(Duration::from_millis(50));
    }
}

/// The result that a fresh process wrote to `path`, or `None` if the file is empty.
fn read_result(path: &Path) -> io::Result<Option<RunRecording>> {
    let mut bytes = Vec::new();
    fs::File::open(path)?.take(ANSWER_BYTES_MAX).read_to_end(&mut bytes)?;
    if bytes.is_empty() {
        return Ok(None);
    }
    Ok(Some(serde_json::from_slice(&bytes)?))
}

thread_local! {
    /// Number of checks that were made on this thread. A test has a thread of its own.
    static CHECKS: Cell<u32> = const { Cell::new(0) };
}

const VARIABLE: &str = "SIM_FRESH_RUN";
const PROCESS_LIMIT: Duration = Duration::from_secs(120);
const ANSWER_BYTES_MAX: u64 = 1 << 30;

#[cfg(test)]
mod tests {
    use super::FreshProcess;

    #[test]
    fn a_test_that_is_ignored_by_default_is_run_too() {
        let process = FreshProcess::new("a::b".to_owned(), 0);
        assert_eq!(process.arguments(), ["--exact", "a::b", "--include-ignored"]);
    }
}
