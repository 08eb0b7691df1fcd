//! Generated comparisons: a seed draws a short sequence of steps, and Linux judges each result of a node.
//!
//! A [`Generator`] draws and performs the steps. [`compare`] runs batches of sequences on both sides, and shrinks each
//! difference that [`known`] does not list.
//!
//! | Variable | Effect |
//! |---|---|
//! | `SAMESTEP_LONG=1` | More sequences run. |
//! | `SAMESTEP_GENERATE_SECONDS=600` | Sequences run for this time, instead of a fixed number of them. |
//! | `SAMESTEP_GENERATE_SEED=7` | The first seed. Default: 0. |

mod case;
mod known;
mod paths;
mod search;
mod sockets;
mod tests;

use std::fmt::{Debug, Display};
use std::time::{Duration, Instant};
use std::{env, fs};

use samestep_guest::{Program, RunError};
use samestep_provider_traits::SeededRandom;
use samestep_test_support::{child, require, size};

use self::case::Case;
use self::search::Search;
use super::{IS_SIMULATED, ON_NODE};
use crate::node::run;

/// A kind of step, and the program that performs a sequence of them.
trait Generator {
    type Step: Debug;

    /// Selects the rows of [`known::KNOWN`].
    const NAME: &str;
    /// The number of sequences by default, and in the long mode.
    const SEQUENCES: (u64, u64);
    /// The number of sequences that one process performs.
    const BATCH: u64 = 200;

    /// Draws at most 64 steps. Shrinking removes any of them, so each step must be valid in every state.
    fn draw(random: &SeededRandom) -> Vec<Self::Step>;

    /// Performs a sequence, on Linux or on a node. The working directory is the process's own. The function must leave
    /// no state that affects the next sequence.
    fn perform(steps: &[Self::Step], results: &Results);

    /// Runs the program that performs a batch, and returns its lines. A generator with several nodes calls `program`
    /// once for each, and returns the lines of all. Each node then records the results of its own steps.
    fn simulate(program: &dyn Fn() -> Program) -> (Result<(), RunError>, Vec<String>) {
        run(1, program())
    }
}

/// Prints the results of one sequence.
struct Results {
    /// The index of the sequence in its batch.
    case: usize,
}

impl Results {
    /// Records one line of text for the step with this index. The index after the last step stands for the final state.
    fn record(&self, step: usize, result: impl Display) {
        // The test harness has left its line unfinished, so the mark need not begin a line.
        println!("{MARK}{} {step} {result}", self.case);
    }
}

/// The first step of a sequence whose results differ.
#[derive(Clone, Debug)]
struct Difference {
    /// The earlier steps as `Debug` prints them, each with its result.
    before: Vec<(String, String)>,
    /// The step as `Debug` prints it, or [`FINAL_STATE`].
    step: String,
    linux: String,
    node: String,
}

/// The body of a generator's test.
fn compare<G: Generator>() {
    let findings = find::<G>();
    assert!(findings.is_empty(), "a node differs from Linux:\n\n{}", findings.join("\n"));
}

/// Returns a report of each kind of new difference.
fn find<G: Generator>() -> Vec<String> {
    child::enter(perform_batch::<G>);
    let mut findings = Vec::new();
    let mut search = || {
        require!(crate::node::support());
        let number = |name| env::var(name).ok().map(|text| text.parse::<u64>().expect(name));
        let first = number("SAMESTEP_GENERATE_SEED").unwrap_or(0);
        let deadline =
            number("SAMESTEP_GENERATE_SECONDS").map(|seconds| Instant::now() + Duration::from_secs(seconds));
        let end = deadline.map_or(first + size(G::SEQUENCES.0, G::SEQUENCES.1), |_| u64::MAX);
        let mut search = Search::<G>::new();
        let mut next = first;
        while next < end && !search.is_full() && deadline.is_none_or(|deadline| Instant::now() < deadline) {
            let seeds = next..end.min(next + G::BATCH);
            next = seeds.end;
            search.examine(&seeds.map(Case::whole::<G>).collect::<Vec<_>>());
        }
        println!("{}: seeds {first}..{next}, {}", G::NAME, search.summary());
        findings = search.findings;
    };
    search();
    findings
}

/// The main function of the child process, on both sides.
fn perform_batch<G: Generator>() {
    if env::var_os(ON_NODE).is_some() {
        IS_SIMULATED.store(true, std::sync::atomic::Ordering::Relaxed);
        fs::create_dir_all("/tmp/test").and_then(|()| env::set_current_dir("/tmp/test")).unwrap();
    }
    for (index, case) in env::var(CASES).unwrap().split(',').enumerate() {
        G::perform(&Case::parse(case).steps::<G>(), &Results { case: index });
    }
}

/// Holds the cases of a batch.
const CASES: &str = "SAMESTEP_GUEST_TEST_CASES";
const MARK: &str = "=> ";
const FINAL_STATE: &str = "the final state";
