//! Makes the experiments of a search in real processes.
#![expect(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    reason = "a driver: it limits a search's time"
)]

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use crate::control;
use crate::findings::Findings;
use crate::plan::{DIRECTORY_KEY, PLAN_FILE, Plan, TRACE_FILE, Trace};
use crate::search::{self, Program, Settings};

/// The request for one run of the program.
#[derive(Clone, Debug)]
pub struct Experiment {
    directory: PathBuf,
    varies_addresses: bool,
}

impl Experiment {
    /// Makes the process of `command` this experiment. The process must call [`observe`](crate::observe) once.
    pub fn prepare(&self, command: &mut Command) {
        command.env(DIRECTORY_KEY.to_str().expect("the name must be ASCII"), &self.directory);
        if !self.varies_addresses {
            control::fix_addresses(command);
        }
    }
}

/// Finds the sources of a program's nondeterminism.
///
/// `run` starts the program, and returns its output or the reason why it has none. All runs must have the same arguments,
/// environment and paths.
///
/// # Errors
///
/// The reason why no search is possible, such as a program that fails in an experiment.
pub fn find(
    settings: Settings<'_>,
    run: &mut dyn FnMut(&Experiment) -> Result<String, String>,
) -> Result<Findings, String> {
    if !control::IS_SUPPORTED {
        return Err("it needs Linux on x86-64 with glibc".to_owned());
    }
    let temporary = tempfile::tempdir().map_err(|error| error.to_string())?;
    let directory = std::path::absolute(temporary.path()).map_err(|error| error.to_string())?;
    let mut processes = Processes { run, directory, started: Instant::now() };
    search::find(&mut processes, settings)
}

struct Processes<'a> {
    run: &'a mut dyn FnMut(&Experiment) -> Result<String, String>,
    directory: PathBuf,
    started: Instant,
}

impl Program for Processes<'_> {
    fn record(&mut self, plan: &Plan) -> Result<Trace, String> {
        let path = self.directory.join(TRACE_FILE);
        fs::write(&path, "").map_err(|error| error.to_string())?;
        self.run(plan)?;
        let bytes = fs::read(&path).map_err(|error| error.to_string())?;
        serde_json::from_slice(&bytes).map_err(|_| "the program could not control its sources".to_owned())
    }

    fn run(&mut self, plan: &Plan) -> Result<String, String> {
        let bytes = serde_json::to_vec(plan).expect("a plan must convert to JSON");
        fs::write(self.directory.join(PLAN_FILE), bytes).map_err(|error| error.to_string())?;
        (self.run)(&Experiment { directory: self.directory.clone(), varies_addresses: plan.varies_addresses })
    }

    fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }
}
