//! Looks for the calls that make a lane nondeterministic.

use std::io;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use samestep_blame::{Environment, Findings, Settings};
use samestep_replay_traits::Seed;

use crate::plan::capabilities::Capabilities;
use crate::plan::variation::Variation;
use crate::run::directory::RunDirectory;
use crate::run::environment::{self, Directories};
use crate::run::process::Spawner;
use crate::verdict::Outcome;

/// The source code of the lanes.
pub(crate) trait Code: Sync {
    /// The directory of the user's code.
    fn root(&self) -> &Path;
    /// The lanes without optimization and with debug information, if they can be built. The first call builds them, after
    /// it has called `announce`.
    fn debug_build(&self, announce: &dyn Fn()) -> Option<&Path>;
}

/// The search for the sources of a mismatch between two iterations.
pub(crate) struct Search<'a> {
    pub(crate) code: &'a dyn Code,
    pub(crate) capabilities: &'a Capabilities,
    pub(crate) lane: &'a str,
    pub(crate) seed: Seed,
    /// Two iterations with different transcripts.
    pub(crate) iterations: [u32; 2],
}

impl Search<'_> {
    /// Searches in the running program, and then in a debug build if that would show more lines. Returns `None` if no
    /// source is confirmed.
    pub(crate) fn run(&self, spawner: &Spawner, announce_build: &dyn Fn()) -> Option<Findings> {
        let found = self.run_in(spawner)?;
        let program = found.needs_debug_build().then(|| self.code.debug_build(announce_build)).flatten();
        let located = program.and_then(|it| self.run_in(&spawner.clone().with_build(it, DEBUG_SLOWDOWN)));
        Some(located.filter(|it| it.sources().any(|source| source.kind.is_call())).unwrap_or(found))
    }

    /// A lane may make a call only under the conditions of the second iteration, as in `is_a() && is_b()`.
    fn run_in(&self, spawner: &Spawner) -> Option<Findings> {
        let [first, second] = self.iterations;
        self.run_from(spawner, first, second).or_else(|| self.run_from(spawner, second, first))
    }

    /// Searches in experiments that repeat the iteration `base`.
    fn run_from(&self, spawner: &Spawner, base: u32, other: u32) -> Option<Findings> {
        let variation = Variation::draw(base, self.capabilities);
        let directory = spawner.create_directory(variation.other_file_system()).ok()?;
        let environments = self.environments(&directory, &variation, other).ok()?;
        let settings = Settings { root: self.code.root(), environments: &environments, time_max: TIME_MAX };
        let findings = samestep_blame::find(settings, &mut |experiment| {
            let spawner = spawner.clone().with_experiment(experiment);
            let outcome =
                directory.clear().and_then(|()| spawner.run_in(&directory, self.lane, self.seed, &variation));
            match outcome.map_err(|error| error.to_string())? {
                Outcome::Transcript(text) | Outcome::Unsuccessful { text, .. } => Ok(text),
                Outcome::Skipped { reason } => Err(reason),
                Outcome::Failed(failure) => Err(failure.what),
            }
        });
        findings.ok().filter(|findings| !findings.causes.is_empty())
    }

    /// The variables of the iteration `other` and of its successors. Their directories are those of `base` with another
    /// spelling, because no others exist.
    fn environments(
        &self,
        directory: &RunDirectory,
        base: &Variation,
        other: u32,
    ) -> io::Result<Vec<Environment>> {
        let variables = |variation: &Variation, root: &Path| -> io::Result<Environment> {
            let mut command = Command::new("");
            environment::apply(&mut command, variation, &Directories::new(root, base))?;
            let text = |text: &std::ffi::OsStr| text.to_string_lossy().into_owned();
            Ok(command.get_envs().map(|(key, value)| (text(key), value.map(text))).collect())
        };
        // A variable that only the base sets is unset in the others.
        let unset: Environment =
            variables(base, directory.path())?.into_keys().map(|key| (key, None)).collect();
        let of_iteration = |distance| {
            let variation = Variation::draw(other.wrapping_add(distance), self.capabilities);
            Ok(unset.clone().into_iter().chain(variables(&variation, &directory.path().join("."))?).collect())
        };
        (0..VARIANT_COUNT).map(of_iteration).collect()
    }
}

/// As many as a check has iterations, so that the search sees differences as rare as those that the check sees.
const VARIANT_COUNT: u32 = 100;
const TIME_MAX: Duration = Duration::from_secs(300);
/// The factor for the timeout of an unoptimized lane.
const DEBUG_SLOWDOWN: u32 = 3;
