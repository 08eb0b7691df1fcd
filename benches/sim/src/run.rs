//! Runs rounds of measurements, each in its own process, in alternating order.

use std::path::PathBuf;
use std::process::Command;

use samestep_bench_harness::counters::{self, Counts};
use samestep_bench_harness::{Sample, rounds, stats, table};

use crate::Result;

/// The extent of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Extent {
    /// Measure times and count instructions.
    Whole,
    /// Measure times only.
    Times,
    /// Use tiny sizes, to check that everything runs.
    Quick,
}

/// Measures all rows and prints a table per kind of work. Peers that are not built are skipped.
pub(crate) fn run(rounds: usize, extent: Extent) -> Result<()> {
    let plans: Vec<&Plan> = ROWS.iter().filter(|plan| plan.program.is_built()).collect();
    let samples = rounds::run(rounds, &plans, |_, plan| {
        plan.measure(if extent == Extent::Quick { plan.sizes.0 } else { plan.size })
    })?;
    let nanos = |index: usize| samples[index].iter().map(Sample::cpu_nanos);
    for work in WORKS {
        work.print_header();
        for (index, plan) in plans.iter().enumerate().filter(|(_, plan)| plan.work == work) {
            let counts = if extent == Extent::Whole { Some(plan.counts()?) } else { None };
            let ratio = |base: &str| {
                stats::median_ratio(nanos(index), nanos(plans.iter().position(|other| other.row == base)?))
            };
            table::row([
                plan.row.to_owned(),
                table::fixed(stats::median(samples[index].iter().map(Sample::rate)), 0),
                table::fixed(stats::median(nanos(index)), 0),
                table::fixed(work.baseline().and_then(ratio), 2),
                table::fixed(ratio(work.ours()), 2),
                table::fixed(counts.map(|counts| counts.instructions), 0),
                table::fixed(counts.map(|counts| counts.allocations), 4),
            ]);
        }
    }
    for program in [Program::Peers, Program::Madsim] {
        if !program.is_built() {
            println!("\nSkipped, because it is not built: {}", program.path().display());
        }
    }
    Ok(())
}

/// The kind of work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Work {
    Timers,
    Requests,
    Store,
}

impl Work {
    /// The row of the baseline, the bare heap, if there is one.
    const fn baseline(self) -> Option<&'static str> {
        match self {
            Self::Timers => Some("heap-timers"),
            Self::Requests => Some("heap-requests"),
            Self::Store => None,
        }
    }

    /// The row of our simulator that other rows are compared with.
    const fn ours(self) -> &'static str {
        match self {
            Self::Timers => "timers",
            Self::Requests => "checked-requests",
            Self::Store => "kv",
        }
    }

    fn print_header(self) {
        let name = match self {
            Self::Timers => "timer",
            Self::Requests => "request",
            Self::Store => "seed",
        };
        println!();
        table::header([
            "row",
            &format!("{name}s/s"),
            &format!("CPU ns/{name}"),
            "times the heap's",
            "times ours",
            &format!("instructions/{name}"),
            &format!("allocations/{name}"),
        ]);
    }
}

const WORKS: [Work; 3] = [Work::Timers, Work::Requests, Work::Store];

/// The settings of a row.
pub(crate) struct Plan {
    row: &'static str,
    program: Program,
    work: Work,
    size: u64,
    /// The two sizes at which instructions are counted. `--quick` uses the first.
    sizes: (u64, u64),
    /// Number of operations per unit of size.
    operations: u64,
}

impl Plan {
    const fn timers(row: &'static str, program: Program) -> Self {
        Self { row, program, work: Work::Timers, size: 1000, sizes: (20, 120), operations: 1000 }
    }

    /// Measures timers by this program, with another number of operations.
    pub(crate) const fn own_timers(row: &'static str, operations: u64) -> Self {
        Self { operations, ..Self::timers(row, Program::Own) }
    }

    const fn requests(row: &'static str, program: Program) -> Self {
        Self { row, program, work: Work::Requests, size: 25_000, sizes: (500, 2500), operations: 4 }
    }

    const fn store(row: &'static str, program: Program) -> Self {
        Self { row, program, work: Work::Store, size: 60, sizes: (2, 6), operations: 1 }
    }

    /// Runs one measurement in its own process, and checks its number of operations.
    pub(crate) fn measure(&self, size: u64) -> Result<Sample> {
        let sample: Sample = rounds::last_line(self.row, &mut self.command(size))?.parse()?;
        let expected = self.operations * size;
        if sample.operations != expected {
            return Err(format!("{}: {} operations, not {expected}", self.row, sample.operations).into());
        }
        Ok(sample)
    }

    fn counts(&self) -> Result<Counts> {
        let (fewer, more) = self.sizes;
        let count = |size| counters::callgrind(&self.command(size), None);
        Ok(Counts::per_operation(count(fewer)?, count(more)?, ((more - fewer) * self.operations) as f64))
    }

    fn command(&self, size: u64) -> Command {
        let mut command = Command::new(self.program.path());
        if self.program == Program::Own {
            command.arg("one");
        }
        command.arg(self.row).arg(size.to_string());
        command
    }
}

/// The program that does the work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Program {
    /// This program.
    Own,
    /// The program in `peers`.
    Peers,
    /// The program in `madsim`.
    Madsim,
}

impl Program {
    fn path(self) -> PathBuf {
        let own = std::env::current_exe().unwrap_or_default();
        match self {
            Self::Own => own,
            Self::Peers => own.with_file_name("samestep-sim-peers"),
            Self::Madsim => own.with_file_name("samestep-sim-madsim"),
        }
    }

    fn is_built(self) -> bool {
        self.path().exists()
    }
}

const ROWS: [Plan; 19] = [
    Plan { size: 4000, ..Plan::timers("heap-timers", Program::Own) },
    Plan::timers("timers", Program::Own),
    Plan::timers("madsim-timers", Program::Madsim),
    Plan::timers("moonpool-timers", Program::Peers),
    Plan::timers("turmoil-timers", Program::Peers),
    Plan { size: 250_000, ..Plan::requests("heap-requests", Program::Own) },
    Plan::requests("requests", Program::Own),
    Plan::requests("checked-requests", Program::Own),
    Plan::requests("faulty-requests", Program::Own),
    Plan::requests("madsim-requests", Program::Madsim),
    Plan::requests("moonpool-requests", Program::Peers),
    // Two clients. The builder limits the length of a run: with 10,000 requests per client, the run fails.
    Plan { operations: 2, size: 5000, ..Plan::requests("moonpool-built-requests", Program::Peers) },
    Plan::requests("turmoil-requests", Program::Peers),
    // Slow, because turmoil divides its default latencies into many steps.
    Plan { size: 1000, sizes: (20, 60), ..Plan::requests("turmoil-default-requests", Program::Peers) },
    Plan::store("kv", Program::Own),
    Plan::store("faulty-kv", Program::Own),
    Plan::store("madsim-kv", Program::Madsim),
    Plan::store("moonpool-kv", Program::Peers),
    // Slow, because turmoil steps each of seven hosts in each millisecond of nine simulated seconds.
    Plan { size: 10, sizes: (1, 2), ..Plan::store("turmoil-kv", Program::Peers) },
];
