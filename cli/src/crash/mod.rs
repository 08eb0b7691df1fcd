//! `samestep crash`: finds the states in which a crash of one command leaves its directory.
//!
//! The command runs once, and sim records its disk calls. The states of all kills and power cuts follow from that
//! recording. A full disk changes the course of the command, so each needs a run.

#![expect(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "the command gets the variables and the date of its user, and real time only ends a search"
)]

mod baseline;
mod calls;
mod export;
mod finding;
mod full_disk;
mod judge;
mod machine;
mod node;
mod points;
mod replay;
mod report;
mod search;
mod subject;
mod sweep;

use std::num::NonZeroUsize;
use std::thread::available_parallelism;
use std::time::Instant;

use crate::Result;
use crate::args::CrashArgs;
use crate::ending::Ending;
use crate::report::Report;
use crate::terminal::note;
use baseline::Baseline;
use node::NoVerdict;
pub(crate) use replay::{is_failure, replay};
use search::Search;
use subject::Subject;

/// Returns the exit code.
pub(crate) fn run(args: &CrashArgs) -> Result<u8> {
    Ending { reports: &args.report, is_verbose: args.verbose }.conduct(Report::new(), || match search(args) {
        Err(error) if error.is::<NoVerdict>() => {
            Ok(Report { reason: Some(error.to_string()), ..Report::new() })
        }
        report => report,
    })
}

fn search(args: &CrashArgs) -> Result<Report> {
    let faults = args.faults()?;
    let subject = Subject::new(args)?;
    let failures = samestep_sim::crash::Failures::new(&args.output);
    let baseline = Baseline::run(subject)?;
    let deadline = args.time.and_then(|time| Instant::now().checked_add(time));
    let jobs = args.jobs.or(available_parallelism().ok()).map_or(1, NonZeroUsize::get);
    note("the command works without faults, so the search begins");
    let results = Search::new(&baseline, &faults, jobs, deadline).run();
    report::of_search(&baseline, results, &failures, &args.output)
}
