//! Measures which bugs the default search finds, and at what cost. `docs/benchmarks/bugs.md` has the figures.

mod search;
#[cfg(feature = "storage")]
mod storage;
#[cfg(feature = "textbook")]
mod textbook;
#[cfg(feature = "threads")]
mod threads;

use std::hash::{BuildHasher, RandomState};
use std::process::ExitCode;

use clap::Parser;
use samestep_sim::{Check, Test};

/// A published bug, and a workload that uses the crate as its documentation describes.
struct Bug {
    name: &'static str,
    /// A find contains one of these texts. The search prints any other failure, and goes on.
    symptoms: &'static [&'static str],
    define: fn(&mut Test),
}

/// All published bugs, by subject.
const BUGS: &[&[Bug]] = &[
    #[cfg(feature = "threads")]
    threads::BUGS,
    #[cfg(feature = "threads")]
    threads::held_out::BUGS,
    #[cfg(feature = "storage")]
    storage::BUGS,
];

/// Bugs that have no control, because no release fixes them.
const UNFIXED: &[&[Bug]] = &[
    #[cfg(feature = "threads")]
    threads::UNFIXED,
];

#[derive(Parser)]
enum Command {
    /// Search for each published bug until the first failure. Fails if a bug is missed.
    Find {
        /// Only the bugs whose names contain this text.
        #[arg(default_value = "")]
        filter: String,
        /// CPU seconds after which a search gives up.
        #[arg(long, default_value_t = 30.0)]
        seconds: f64,
        /// Number of searches per bug, with different master seeds.
        #[arg(long, default_value_t = 3)]
        searches: u64,
    },
    /// Make one whole search, with the settings of the variables `SIM_*`, and print its report.
    Search {
        /// The first bug whose name contains this text.
        filter: String,
    },
    /// Run each workload, and fail if a seed fails. Use it in `fixed/`.
    Pass {
        /// Only the bugs whose names contain this text.
        #[arg(default_value = "")]
        filter: String,
        #[arg(long, default_value_t = 2000)]
        seeds: usize,
    },
    /// Count the runs that find each textbook bug, beside shuttle, and check the corrected programs.
    #[cfg(feature = "textbook")]
    Textbook {
        /// Only the bugs whose names contain this text.
        #[arg(default_value = "")]
        filter: String,
        /// Runs per bug.
        #[arg(long, default_value_t = 1000)]
        seeds: usize,
        /// Runs per corrected program.
        #[arg(long, default_value_t = 2000)]
        corrected: usize,
    },
}

fn main() -> ExitCode {
    let command = Command::parse();
    if let Err(unsupported) = samestep_guest::check_support() {
        eprintln!("{unsupported}");
        return ExitCode::FAILURE;
    }
    let is_ok = match command {
        Command::Find { filter, seconds, searches } => {
            search::find_all(&select(&[BUGS, UNFIXED].concat(), &filter), seconds, searches)
        }
        Command::Search { filter } => {
            let check = Check::new().without_regressions().without_process();
            let report = check.report(select(BUGS, &filter)[0].define);
            println!("{}", report.text());
            report.is_ok()
        }
        Command::Pass { filter, seeds } => search::pass_all(&select(BUGS, &filter), seeds),
        #[cfg(feature = "textbook")]
        Command::Textbook { filter, seeds, corrected } => textbook::compare(&filter, seeds, corrected),
    };
    if is_ok { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn select(subjects: &[&'static [Bug]], filter: &str) -> Vec<&'static Bug> {
    let bugs: Vec<_> = subjects.iter().copied().flatten().filter(|bug| bug.name.contains(filter)).collect();
    assert!(!bugs.is_empty(), "no bug has {filter:?} in its name");
    bugs
}

/// A number below `bound` from the program's seed.
fn random(bound: u64) -> u64 {
    RandomState::new().hash_one(()) % bound
}
