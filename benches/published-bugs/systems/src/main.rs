//! Measures the search on real stores and servers: the bugs that it finds, and the work that its runs do.
//!
//! The script `install` installs the servers.

mod bugs;
#[cfg(feature = "held-out")]
mod held_out;
mod run;
mod search;
mod servers;
mod stores;
mod work;

use std::process::ExitCode;

use clap::{Parser, Subcommand};
use samestep_sim::Chaos;

use crate::bugs::Bug;
use crate::run::Settings;

const BUGS: &[&[Bug]] = &[
    bugs::BUGS,
    #[cfg(feature = "held-out")]
    held_out::BUGS,
];

#[derive(Parser)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
    /// Use `Chaos::swarm()` instead of `Chaos::datacenter()`.
    #[arg(long, global = true)]
    swarm: bool,
    /// Inject no faults.
    #[arg(long, global = true, conflicts_with = "swarm")]
    no_faults: bool,
    /// Also crash servers in their first start.
    #[arg(long, global = true)]
    first_start: bool,
    /// The master seed of the first search.
    #[arg(long, global = true, default_value_t = 0)]
    seed: u64,
}

#[derive(Subcommand)]
enum Command {
    /// Search for each bug until its first find. Fails if a bug is missed.
    Find(Selection),
    /// Search the control of each bug. Fails if a control has the bug's symptom.
    Pass(Selection),
    /// Count the finds per run and per CPU minute.
    Rate(Selection),
    /// Compare the confirmed operations under faults with those of a run without faults.
    Work(Selection),
    /// Shrink the first find of each bug, and print its report.
    Show(Selection),
}

#[derive(clap::Args)]
struct Selection {
    /// Only the bugs or systems whose names contain this text.
    #[arg(default_value = "")]
    filter: String,
    /// Runs per bug or system. `find` and `show` stop earlier at a find.
    #[arg(long, default_value_t = 100)]
    runs: usize,
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    if let Err(unsupported) = samestep_guest::check_support() {
        eprintln!("{unsupported}");
        return ExitCode::FAILURE;
    }
    let settings = arguments.settings();
    let is_ok = match &arguments.command {
        Command::Find(selection) => selection.measure(settings, search::FIND_HEADER, search::find),
        Command::Pass(selection) => selection.measure(settings, search::PASS_HEADER, search::pass),
        Command::Rate(selection) => selection.measure(settings, search::RATE_HEADER, search::rate),
        Command::Show(selection) => selection.measure(settings, &[], search::show),
        Command::Work(selection) => work::compare(&selection.filter, settings, selection.runs),
    };
    if is_ok { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

impl Arguments {
    fn settings(&self) -> Settings {
        let chaos = match (self.no_faults, self.swarm) {
            (true, _) => Chaos::none,
            (false, true) => Chaos::swarm,
            (false, false) => Chaos::datacenter,
        };
        Settings { chaos, has_first_start_crashes: self.first_start, master_seed: self.seed }
    }
}

impl Selection {
    /// Calls `command` for each selected bug. Returns whether all calls succeeded.
    fn measure(
        &self,
        settings: Settings,
        header: &[&str],
        command: fn(&Bug, Settings, usize) -> bool,
    ) -> bool {
        let bugs: Vec<&Bug> =
            BUGS.iter().copied().flatten().filter(|bug| bug.name.contains(&self.filter)).collect();
        assert!(!bugs.is_empty(), "no bug has {:?} in its name", self.filter);
        print_header(header);
        bugs.into_iter().filter(|bug| !command(bug, settings, self.runs)).count() == 0
    }
}

/// Prints the head of a Markdown table, unless there are no columns.
fn print_header(columns: &[&str]) {
    if !columns.is_empty() {
        println!("| {} |\n|{}", columns.join(" | "), "---|".repeat(columns.len()));
    }
}
