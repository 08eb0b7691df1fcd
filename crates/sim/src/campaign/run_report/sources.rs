//! Names the calls that make two runs of a seed differ.

use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;

use samestep_blame::{Environment, Settings};

use crate::campaign::fresh_process::FreshProcess;
use crate::failure::{Failure, escaped};
use crate::run::request::Request;
use crate::scenario::cluster::with_causes;

/// If `failure` is a divergence, searches for its sources in fresh processes, and adds the confirmed ones to its note.
pub(crate) fn explain(failure: &mut Failure, request: &Request, process: &FreshProcess) {
    let Failure::Divergence(divergence) = failure else { return };
    // Cargo runs a test in the directory of its package.
    let here = std::env::current_dir().unwrap_or_default();
    let is_workspace = |directory: &&Path| directory.join("Cargo.lock").is_file();
    // All runs of a test have the same variables.
    let environments = vec![Environment::new(); VARIANT_COUNT];
    let root = here.ancestors().find(is_workspace).unwrap_or(&here);
    let settings = Settings { root, environments: &environments, time_max: TIME_MAX };
    let findings = samestep_blame::find(settings, &mut |experiment| {
        let recording = process.run_experiment(request, experiment).map_err(|error| with_causes(&error))?;
        Ok(recording.to_text())
    });
    let Ok(findings) = findings else { return };
    for line in findings.lines() {
        let _ = write!(divergence.note, "\n  {}", escaped(&line));
    }
    if findings.causes.is_empty() && !findings.is_cut_short {
        let _ = write!(
            divergence.note,
            "\n  {} runs in fresh processes agreed, with varied hash seeds, random bytes, clocks and addresses: look for a \
             static of an earlier run",
            findings.run_count
        );
    }
}

const VARIANT_COUNT: usize = 24;
const TIME_MAX: Duration = Duration::from_secs(120);
