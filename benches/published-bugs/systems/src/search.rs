//! The commands that search for a bug. Each prints one row of a table, and returns whether it succeeded.

use std::collections::BTreeMap;
use std::fmt;

use samestep_bench_harness::usage::tree_cpu_seconds;
use samestep_sim::{Check, CheckReport};

use crate::bugs::Bug;
use crate::run::{Define, Settings};

pub(crate) const FIND_HEADER: &[&str] = &["Bug", "Runs to the find", "CPU seconds", "Other failures"];
pub(crate) const PASS_HEADER: &[&str] = &["Control of", "Runs", "Finds", "CPU seconds", "Other failures"];
pub(crate) const RATE_HEADER: &[&str] =
    &["Bug", "Runs", "Finds", "CPU seconds", "Finds per run", "Finds per CPU minute", "Other failures"];

pub(crate) fn find(bug: &Bug, settings: Settings, runs_max: usize) -> bool {
    let (Tally { runs, finds, seconds, others }, _) = first_find(bug, settings, runs_max);
    let prefix = if finds == 0 { "none in " } else { "" };
    println!("| {} | {prefix}{runs} | {seconds:.1} | {others} |", bug.name);
    finds > 0
}

/// Other failures are printed, but pass: a release that fixes one bug can have others.
pub(crate) fn pass(bug: &Bug, settings: Settings, runs: usize) -> bool {
    let Some(control) = bug.control else { return true };
    let mut tally = Tally::default();
    tally.search(bug, control, settings, settings.check(runs));
    let Tally { runs, finds, seconds, others } = tally;
    println!("| {} | {runs} | {finds} | {seconds:.1} | {others} |", bug.name);
    finds == 0
}

pub(crate) fn rate(bug: &Bug, settings: Settings, runs: usize) -> bool {
    let mut tally = Tally::default();
    tally.search(bug, bug.define, settings, settings.check(runs));
    let Tally { runs, finds, seconds, others } = tally;
    let per_run = finds as f64 / runs as f64;
    let per_minute = finds as f64 / seconds * 60.0;
    println!(
        "| {} | {runs} | {finds} | {seconds:.1} | {per_run:.3} | {per_minute:.2} | {others} |",
        bug.name
    );
    true
}

pub(crate) fn show(bug: &Bug, settings: Settings, runs_max: usize) -> bool {
    let (tally, check) = first_find(bug, settings, runs_max);
    let Some(check) = check else {
        println!("{}: none in {} runs. Other failures: {}", bug.name, tally.runs, tally.others);
        return false;
    };
    println!("{}", report(&check, bug.define, settings).text());
    true
}

/// Searches until the first find, and returns the search that made it. After each other failure, a search with a new
/// master seed begins, because a search cannot stop at one cause only.
fn first_find(bug: &Bug, settings: Settings, runs_max: usize) -> (Tally, Option<Check>) {
    let mut tally = Tally::default();
    while tally.runs < runs_max {
        let master_seed = settings.master_seed.wrapping_add((tally.runs as u64) << 32);
        let check = settings.check(runs_max - tally.runs).master_seed(master_seed).stop_at_first_failure();
        tally.search(bug, bug.define, settings, check.clone());
        if tally.finds > 0 {
            return (tally, Some(check));
        }
    }
    (tally, None)
}

fn report(check: &Check, define: Define, settings: Settings) -> CheckReport {
    check.report(|test| define(test, settings))
}

/// The sum of some searches.
#[derive(Default)]
struct Tally {
    runs: usize,
    /// Failures with a symptom of the bug.
    finds: usize,
    /// CPU time of this process and all its descendants.
    seconds: f64,
    others: Causes,
}

impl Tally {
    /// Adds a search without shrinking.
    fn search(&mut self, bug: &Bug, define: Define, settings: Settings, check: Check) {
        let start = tree_cpu_seconds();
        let report = report(&check.shrink_runs_max(0), define, settings);
        self.seconds += tree_cpu_seconds() - start;
        self.runs += report.runs();
        for failure in report.failures().map(ToString::to_string) {
            if bug.symptoms.iter().any(|symptom| failure.contains(symptom)) {
                self.finds += 1;
            } else {
                self.others.add(&failure);
            }
        }
    }
}

/// Numbers of failures, by their abridged message without its digits.
#[derive(Default)]
pub(crate) struct Causes(BTreeMap<String, usize>);

impl Causes {
    pub(crate) fn add(&mut self, failure: &str) {
        let message = abridge(failure);
        let parts: Vec<&str> =
            message.split(|c: char| c.is_ascii_digit()).filter(|part| !part.is_empty()).collect();
        *self.0.entry(parts.join("N").chars().take(CAUSE_CHARACTERS_MAX).collect()).or_default() += 1;
    }
}

/// Returns the first line. Of a program's output, it keeps the first line that reports a fatal error, if there is one.
fn abridge(failure: &str) -> String {
    let first_line = failure.lines().next().unwrap_or_default();
    let Some((exit, output)) = failure.split_once(", after it wrote: ") else { return first_line.to_owned() };
    let is_fatal = |line: &&str| ["panic", "fatal"].iter().any(|word| line.to_lowercase().contains(word));
    output.lines().find(is_fatal).map_or(first_line.to_owned(), |line| format!("{exit}: {line}"))
}

impl fmt::Display for Causes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let causes: Vec<String> =
            self.0.iter().map(|(cause, count)| format!("{count} × `{cause}`")).collect();
        f.write_str(&if causes.is_empty() { "none".to_owned() } else { causes.join("; ") })
    }
}

const CAUSE_CHARACTERS_MAX: usize = 200;
