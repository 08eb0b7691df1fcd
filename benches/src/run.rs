//! Runs rounds of measurements, each in its own process, in alternating order.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use samestep_bench_harness::{Machine, counters, rounds};
use serde_json::Value;

use crate::engines::{Engine, walrus};
use crate::report;
use crate::rows::{Durability, ROWS, Row, Shutdown, Work};
use crate::{Result, WalArgs, callgrind, disk};

/// All figures of one row.
#[derive(Debug)]
pub(crate) struct RowResult {
    pub(crate) row: Row,
    /// The engines in the row's order. The first is the baseline.
    pub(crate) engines: Vec<EngineResult>,
}

/// All figures of one engine in one row.
#[derive(Debug)]
pub(crate) struct EngineResult {
    pub(crate) engine: Engine,
    /// One set of figures per round.
    pub(crate) rounds: Vec<BTreeMap<String, f64>>,
    pub(crate) instructions: Option<f64>,
    /// The error that ended this engine's measurements, if there was one.
    pub(crate) failure: Option<String>,
}

pub(crate) fn run(args: &WalArgs) -> Result<()> {
    let rows = chosen_rows(args)?;
    let rounds = args.rounds.unwrap_or(if args.quick { 1 } else { 5 });
    let scratch = disk::scratch(args.dir.as_deref())?;
    let machine = Machine::detect(scratch.path());
    println!("{machine}");
    if args.quick {
        println!("\nQuick: everything runs and is checked, at sizes too small to mean anything.");
    }
    let counts = !args.no_instructions && !args.quick;
    if counts && !counters::is_installed("valgrind") {
        println!("valgrind is not installed: no instructions are counted.");
    }
    let mut results = Vec::new();
    for row in &rows {
        let started = Instant::now();
        let mut result = run_row(row, args, rounds.min(row.rounds_max), scratch.path())?;
        // Instructions per append are the difference of two sizes. If segments roll, or if opening reads a whole
        // segment, that difference contains more than the appends.
        let is_counted = row.work == Work::Append(Durability::Unsynced) && !row.rolls();
        if counts && is_counted && counters::is_installed("valgrind") {
            for engine in &mut result.engines {
                engine.instructions = Some(callgrind::per_append(engine.engine, row, scratch.path())?);
            }
        }
        report::print_row(&result, started.elapsed());
        results.push(result);
    }
    if let Some(file) = &args.json {
        fs::write(file, report::json(&machine, &results)? + "\n")?;
    }
    let failures =
        results.iter().flat_map(|row| &row.engines).filter(|engine| engine.failure.is_some()).count();
    if failures > 0 {
        return Err(format!("{failures} measurements failed, see above").into());
    }
    Ok(())
}

fn chosen_rows(args: &WalArgs) -> Result<Vec<Row>> {
    if args.rows.is_empty() {
        return Ok(ROWS.iter().map(|row| if args.quick { row.quick() } else { *row }).collect());
    }
    let find =
        |name: &String| Row::find(name, args.quick).ok_or_else(|| format!("no row {name}, see `rows`"));
    Ok(args.rows.iter().map(find).collect::<Result<_, _>>()?)
}

fn run_row(row: &Row, args: &WalArgs, rounds: u32, scratch: &Path) -> Result<RowResult> {
    let is_wanted = |engine: &Engine| {
        args.engines.is_empty() || *engine == row.engines[0] || args.engines.contains(engine)
    };
    let engines = row.engines.iter().copied().filter(is_wanted);
    let mut engines: Vec<EngineResult> = engines
        .map(|engine| EngineResult { engine, rounds: Vec::new(), instructions: None, failure: None })
        .collect();
    let dir = scratch.join(row.name);
    fs::create_dir_all(&dir)?;
    for round in 0..rounds {
        for index in rounds::order(round as usize, engines.len()) {
            let result = &mut engines[index];
            if result.failure.is_some() {
                continue;
            }
            let process = Process { row, engine: result.engine, quick: args.quick };
            match process.round(&dir, round == 0, round + 1 == rounds) {
                Ok(figures) => result.rounds.push(figures),
                Err(error) => {
                    eprintln!("{}, {}: {error}", row.name, result.engine);
                    result.failure = Some(error.to_string());
                }
            }
        }
    }
    fs::remove_dir_all(&dir)?;
    Ok(RowResult { row: *row, engines })
}

/// Starts the processes of one engine in one row.
struct Process<'a> {
    row: &'a Row,
    engine: Engine,
    quick: bool,
}

impl Process<'_> {
    fn round(&self, root: &Path, is_first: bool, is_last: bool) -> Result<BTreeMap<String, f64>> {
        let dir = root.join(self.engine.to_string());
        let appends = matches!(self.row.work, Work::Append(_) | Work::Prune);
        // A log that the row only reads is used again in the next round. A log that the row changes is written again.
        let is_reused = matches!(self.row.work, Work::Replay | Work::Open(Shutdown::Closed));
        if is_first || !is_reused {
            self.clear(&dir)?;
            if !appends {
                self.step("prepare", &dir)?;
            }
        }
        disk::sync_file_system(root);
        let mut figures = self.step("measure", &dir)?;
        let disk = disk::used_bytes(&dir) as f64 / self.row.payload_total() as f64;
        figures.insert("disk_per_payload".into(), disk);
        // A reused log is compared only once. The baseline that only opens files has no log to compare.
        let is_bare = matches!(self.row.work, Work::Open(_)) && self.engine == Engine::Baseline;
        if (appends || is_last) && !is_bare {
            self.step("verify", &dir)?;
        }
        if !is_reused || is_last {
            self.clear(&dir)?;
        }
        Ok(figures)
    }

    fn clear(&self, dir: &PathBuf) -> Result<()> {
        if dir.exists() {
            fs::remove_dir_all(dir)?;
        }
        Ok(fs::create_dir_all(dir)?)
    }

    fn step(&self, step: &str, dir: &Path) -> Result<BTreeMap<String, f64>> {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["one", "--step", step, "--row", self.row.name, "--engine", &self.engine.to_string()]);
        command.arg("--dir").arg(dir).envs(walrus::environment(dir));
        if self.quick {
            command.arg("--quick");
        }
        let figures: Value = serde_json::from_str(&rounds::last_line(step, &mut command)?)?;
        let figures = figures.as_object().ok_or("a step printed no figures")?;
        Ok(figures.iter().filter_map(|(name, value)| Some((name.clone(), value.as_f64()?))).collect())
    }
}
