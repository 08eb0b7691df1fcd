//! Runs the experiments of a diagnosis, and the simulated runs, in real processes.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry as Slot;
use std::io;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Instant, SystemTime};

use samestep_replay_traits::{Digest, Seed};

use crate::files::lock::Entry;
use crate::plan::capabilities::Capabilities;
use crate::plan::factor::{Factor, Override};
use crate::plan::schedule::CLOCK_STEP;
use crate::plan::variation::Variation;
use crate::run::directory::RunDirectory;
use crate::run::process::Spawner;
use crate::verdict::diagnosis::{self, Diagnosis, Experiments};
use crate::verdict::simulation::{self, Iterations, NodeRun, Simulation};
use crate::verdict::{Outcome, RunFailure};

/// Finds out why the iterations `base` and `other` of a lane differ.
pub(crate) fn diagnose(
    spawner: &Spawner,
    capabilities: &Capabilities,
    (lane, seed): (&str, Seed),
    [base, other]: [u32; 2],
) -> Diagnosis {
    let [left, right] = [base, other].map(|number| Variation::draw(number, capabilities));
    let candidates: Vec<Factor> =
        Factor::native().filter(|factor| left.value(*factor) != right.value(*factor)).collect();
    let directories = BTreeMap::new();
    let mut runs = Runs { spawner, capabilities, lane, seed, base, other, directories, first_ended: None };
    let (cause, run_count) = diagnosis::diagnose(&candidates, &mut runs);
    Diagnosis { base, other, run_count, cause }
}

/// Compares the iteration `base` with `others` on simulated nodes. `native` is the transcript of native runs that agree.
pub(crate) fn simulate(
    spawner: &Spawner,
    capabilities: &Capabilities,
    (lane, seed): (&str, Seed),
    base: u32,
    others: &[u32],
    native: Option<&str>,
) -> Simulation {
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
    let iterations = Iterations { base, others, today: u32::try_from(now + 1).unwrap_or(u32::MAX) };
    simulation::search(iterations, native, &mut |other, factors| {
        let variation = Variation::mix(base, &Override::all(factors, other), capabilities).simulated();
        match spawner.run(lane, seed, &variation).map_err(|error| error.to_string())? {
            Outcome::Transcript(text) => Ok(NodeRun { text, failure: None }),
            Outcome::Unsuccessful { text, failure } => Ok(NodeRun { text, failure: Some(on_node(&failure)) }),
            Outcome::Skipped { reason } => Err(format!("on a node, the lane was skipped: {reason}")),
            Outcome::Failed(failure) => Err(on_node(&failure)),
        }
    })
}

/// The failure of a simulated run in one line, with the end of its output.
fn on_node(RunFailure { what, output_tail }: &RunFailure) -> String {
    let last_line = output_tail.lines().rfind(|line| !line.trim().is_empty());
    let printed =
        last_line.map(|line| format!(" after {:?}", line.trim().chars().take(200).collect::<String>()));
    format!("a run on a node failed: {what}{}", printed.unwrap_or_default())
}

struct Runs<'a> {
    spawner: &'a Spawner,
    capabilities: &'a Capabilities,
    lane: &'a str,
    seed: Seed,
    base: u32,
    other: u32,
    /// One directory per file system. All experiments use it, so that paths change only with their factors.
    directories: BTreeMap<Option<PathBuf>, RunDirectory>,
    first_ended: Option<Instant>,
}

impl Runs<'_> {
    fn outcome(&mut self, variation: &Variation) -> io::Result<Outcome> {
        let parent = variation.other_file_system();
        let directory = match self.directories.entry(parent.map(Path::to_owned)) {
            Slot::Occupied(slot) => slot.into_mut(),
            Slot::Vacant(slot) => slot.insert(self.spawner.create_directory(parent)?),
        };
        let outcome = self.spawner.run_in(directory, self.lane, self.seed, variation)?;
        directory.clear()?;
        Ok(outcome)
    }
}

impl Experiments for Runs<'_> {
    fn run(&mut self, factors: &[Factor]) -> Result<Digest, String> {
        let variation = Variation::mix(self.base, &Override::all(factors, self.other), self.capabilities);
        let outcome = self.outcome(&variation).map_err(|error| format!("could not be made: {error}"))?;
        self.first_ended.get_or_insert_with(Instant::now);
        match outcome {
            Outcome::Transcript(text) | Outcome::Unsuccessful { text, .. } => {
                Ok(Entry::of(self.seed, &text).digest)
            }
            Outcome::Skipped { reason } => Err(format!("was skipped: {reason}")),
            Outcome::Failed(failure) => Err(format!("failed: {}", failure.what)),
        }
    }

    fn wait_for_clock(&mut self) {
        thread::sleep(CLOCK_STEP.saturating_sub(self.first_ended.map_or_default(|ended| ended.elapsed())));
    }
}
