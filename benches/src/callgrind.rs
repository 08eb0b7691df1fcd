//! Instructions per append, counted by valgrind's callgrind. It runs two sizes; their difference does not contain the
//! start-up.

use std::fs;
use std::path::Path;
use std::process::Command;

use samestep_bench_harness::counters::{self, Counts};

use crate::Result;
use crate::engines::{Engine, walrus};
use crate::rows::Row;

/// Number of user-space instructions that `engine` needs for one append of `row`.
pub(crate) fn per_append(engine: Engine, row: &Row, dir: &Path) -> Result<f64> {
    let few = total(engine, row, dir, RECORDS_FEW)?;
    let many = total(engine, row, dir, RECORDS_MANY)?;
    Ok(Counts::per_operation(few, many, (RECORDS_MANY - RECORDS_FEW) as f64).instructions)
}

fn total(engine: Engine, row: &Row, dir: &Path, records: u64) -> Result<Counts> {
    let log = dir.join("counted");
    fs::create_dir_all(&log)?;
    let mut command = Command::new(std::env::current_exe()?);
    command.args(["one", "--step", "count", "--row", row.name]);
    command.args(["--engine", &engine.to_string(), "--records", &records.to_string(), "--dir"]).arg(&log);
    let counts = counters::callgrind(command.envs(walrus::environment(&log)), None);
    fs::remove_dir_all(&log)?;
    Ok(counts?)
}

const RECORDS_FEW: u64 = 20_000;
const RECORDS_MANY: u64 = 120_000;
