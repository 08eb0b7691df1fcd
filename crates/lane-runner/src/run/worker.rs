//! The worker: one run of one lane in its own process.
//!
//! It communicates with the parent through files in the run's directory, so the lane may print anything.

use std::fs;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use rustix::fs::{Mode, RawMode};
use samestep_blame::Holes;
use samestep_replay_traits::{Lane, LaneContext, LaneError, Seed, Transcript};

use crate::plan::capabilities::Capabilities;
use crate::plan::factor::Override;
use crate::plan::variation::{CpuShare, HeapLayout, Variation};

/// The worker reads this from standard input before it runs the lane. The lane finds an empty input.
pub(crate) const BEGIN: &[u8] = b"begin\n";
/// Written by the worker at the end of the run. If it is missing, the lane ended the process.
pub(crate) const VERDICT_FILE: &str = "verdict";
/// The lane's transcript.
pub(crate) const TRANSCRIPT_FILE: &str = "transcript";
/// Output of the process, both streams.
pub(crate) const OUTPUT_FILE: &str = "output";
/// The lane's scratch directory.
pub(crate) const SCRATCH_DIR: &str = "scratch";
/// The variable with the root of the workspace in which the check was started.
pub(crate) const WORKSPACE_KEY: &str = "SAMESTEP_WORKSPACE";

/// The run that this process makes. Lanes that run commands need more than a [`LaneContext`].
#[derive(Debug)]
pub(crate) struct Assignment {
    pub(crate) variation: Variation,
    /// The directory that contains all files of the run.
    pub(crate) directory: PathBuf,
    /// The file whose last lines are shown if the run fails.
    pub(crate) output_path: PathBuf,
}

/// Set in a worker only.
pub(crate) static ASSIGNMENT: OnceLock<Assignment> = OnceLock::new();

/// The error of a lane that runs a command. The text follows "iteration 3".
#[derive(Debug, thiserror::Error)]
pub(crate) enum CommandError {
    /// The command failed. Its transcript is complete.
    #[error("{0}")]
    Unsuccessful(String),
    /// The command exceeded a limit. There is no transcript.
    #[error("{0}")]
    Aborted(String),
}

/// Runs `lane` once with the conditions of `variation`, and writes the results to `dir`.
///
/// Call it before the process has a second thread.
pub(crate) fn run(
    lane: &dyn Lane,
    seed: Seed,
    variation: u32,
    overrides: &[Override],
    dir: &Path,
) -> io::Result<()> {
    // The parent has set the other conditions.
    let variation = Variation::mix(variation, overrides, &Capabilities::new(cpu_count()));
    die_with_parent()?;
    wait_for_parent()?;
    confine(variation.cpus())?;
    #[allow(clippy::cast_possible_truncation, reason = "on macOS the type has 16 bits, and a mask has 9")]
    let umask = variation.umask() as RawMode;
    let _ = rustix::process::umask(Mode::from_raw_mode(umask));
    let context = LaneContext::new(seed, dir.join(SCRATCH_DIR));
    let mut transcript = Transcript::new();
    let directory = dir.parent().unwrap_or(dir).to_owned();
    let assignment =
        ASSIGNMENT.get_or_init(|| Assignment { variation, directory, output_path: dir.join(OUTPUT_FILE) });
    shuffle_heap(assignment.variation.heap());
    let result = samestep_blame::observe(|| lane.run(&context, &mut transcript));
    fs::write(dir.join(TRANSCRIPT_FILE), transcript.text())?;
    let verdict = match result {
        Ok(()) => RunVerdict::Done,
        Err(LaneError::Skipped { reason }) => RunVerdict::Skipped { reason },
        Err(LaneError::Failed(error)) => match error.downcast().map(|error| *error) {
            Ok(CommandError::Unsuccessful(what)) => RunVerdict::Unsuccessful { what },
            Ok(CommandError::Aborted(what)) => RunVerdict::Aborted { what },
            Err(error) => RunVerdict::Failed { what: LaneError::Failed(error).to_string() },
        },
    };
    fs::write(dir.join(VERDICT_FILE), verdict.render())
}

/// Waits until the parent has registered this process with the reaper. Fails if the parent ended before that, because
/// then nothing would end the lane.
fn wait_for_parent() -> io::Result<()> {
    let mut begin = [0; BEGIN.len()];
    io::stdin().read_exact(&mut begin)
}

/// The result of a run, as the worker reports it to the parent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RunVerdict {
    Done,
    Skipped { reason: String },
    Failed { what: String },
    Unsuccessful { what: String },
    Aborted { what: String },
}

impl RunVerdict {
    /// The text of a verdict file: a keyword in the first line, then the details.
    pub(crate) fn render(&self) -> String {
        match self {
            Self::Done => "done\n".to_owned(),
            Self::Skipped { reason } => format!("skipped\n{reason}"),
            Self::Failed { what } => format!("failed\n{what}"),
            Self::Unsuccessful { what } => format!("unsuccessful\n{what}"),
            Self::Aborted { what } => format!("aborted\n{what}"),
        }
    }

    /// Reads the text of a verdict file.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        match text.split_once('\n')? {
            ("done", "") => Some(Self::Done),
            ("skipped", reason) => Some(Self::Skipped { reason: reason.to_owned() }),
            ("failed", what) => Some(Self::Failed { what: what.to_owned() }),
            ("unsuccessful", what) => Some(Self::Unsuccessful { what: what.to_owned() }),
            ("aborted", what) => Some(Self::Aborted { what: what.to_owned() }),
            _ => None,
        }
    }
}

/// Makes holes in the heap, which change the order of the lane's blocks. The kernel's address layout only shifts all
/// blocks by one distance.
fn shuffle_heap(HeapLayout { seed, has_many_holes, shares_arena }: HeapLayout) {
    if shares_arena {
        samestep_blame::share_arena();
    }
    let make = if has_many_holes { Holes::many } else { Holes::few };
    // The process ends after the lane, so freeing the other blocks would only cost time.
    std::mem::forget(make(seed.into()));
}

/// Number of CPUs that this process may use.
#[cfg(any(target_os = "linux", target_os = "android"))]
pub(crate) fn cpu_count() -> usize {
    rustix::thread::sched_getaffinity(None).map_or(1, |cpus| cpus.count() as usize)
}

/// Number of CPUs that this process may use. It is 1 where a process cannot choose its CPUs, so that none are varied.
#[cfg(not(any(target_os = "linux", target_os = "android")))]
pub(crate) fn cpu_count() -> usize {
    1
}

#[cfg(any(target_os = "linux", target_os = "android"))]
fn confine(share: CpuShare) -> io::Result<()> {
    use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

    if share.count == share.available {
        return Ok(());
    }
    let allowed = sched_getaffinity(None)?;
    let numbers = (0..CpuSet::MAX_CPU).filter(|cpu| allowed.is_set(*cpu)).collect::<Vec<_>>();
    let mut kept = CpuSet::new();
    for cpu in numbers.iter().cycle().skip(share.first).take(share.count) {
        kept.set(*cpu);
    }
    Ok(sched_setaffinity(None, &kept)?)
}

#[cfg(not(any(target_os = "linux", target_os = "android")))]
#[expect(clippy::unnecessary_wraps, reason = "this function can fail on Linux")]
fn confine(_: CpuShare) -> io::Result<()> {
    Ok(())
}

/// Ends this worker when its parent ends. Workers are in their own process groups, so the terminal's interrupt does not
/// reach them.
#[cfg(any(target_os = "linux", target_os = "android"))]
fn die_with_parent() -> io::Result<()> {
    Ok(rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::KILL))?)
}

#[cfg(not(any(target_os = "linux", target_os = "android")))]
#[expect(clippy::unnecessary_wraps, reason = "this function can fail on Linux")]
fn die_with_parent() -> io::Result<()> {
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::RunVerdict;

    #[test]
    fn verdicts_read_back() {
        let text = || "two\nlines".to_owned();
        for verdict in
            [RunVerdict::Done, RunVerdict::Skipped { reason: text() }, RunVerdict::Failed { what: text() }]
        {
            assert_eq!(RunVerdict::parse(&verdict.render()), Some(verdict));
        }
        for text in ["", "done", "don", "done\nmore", "other\n"] {
            assert_eq!(RunVerdict::parse(text), None, "{text:?}");
        }
    }
}
