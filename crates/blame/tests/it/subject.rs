//! Runs a search whose experiments are processes of the calling test.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;
use std::{env, fs, process, thread};

use samestep_blame::{Environment, Findings, Kind, Settings};

/// Searches `program` with each of `seeds`. In an experiment, it runs the program and exits instead.
pub(crate) fn search_each(
    seeds: impl Iterator<Item = u64>,
    program: impl Fn(u64) -> String,
) -> impl Iterator<Item = (u64, Findings)> {
    if samestep_blame::is_experiment() {
        let seed = env::var(SEED_KEY).unwrap().parse().unwrap();
        fs::write(env::var_os(OUTPUT_KEY).unwrap(), samestep_blame::observe(|| program(seed))).unwrap();
        process::exit(0);
    }
    seeds.map(|seed| (seed, search_one(seed)))
}

pub(crate) fn search(program: impl Fn() -> String) -> Findings {
    search_each(0..1, |_| program()).next().unwrap().1
}

fn search_one(seed: u64) -> Findings {
    let output = tempfile::NamedTempFile::new().unwrap();
    let environment = |variant: u32| Environment::from([(VARIABLE.to_owned(), Some(variant.to_string()))]);
    let environments: Vec<Environment> = (0..12).map(environment).collect();
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let settings = Settings { root, environments: &environments, time_max: Duration::MAX };
    let findings = samestep_blame::find(settings, &mut |experiment| {
        let mut command = Command::new(env::current_exe().unwrap());
        command.args(["--exact", thread::current().name().unwrap()]).stdout(Stdio::null());
        command.env(SEED_KEY, seed.to_string()).env(OUTPUT_KEY, output.path()).env_remove(VARIABLE);
        experiment.prepare(&mut command);
        let status = command.status().unwrap();
        if status.success() {
            Ok(fs::read_to_string(output.path()).unwrap())
        } else {
            Err(status.to_string())
        }
    });
    findings.unwrap()
}

/// The kind of each source, and the line of its call in `file`. A source without a call has the line 0.
pub(crate) fn lines_in(file: &str, findings: &Findings) -> Vec<(u32, Kind)> {
    let line = |source: &samestep_blame::Source| {
        let Some(frame) = source.frames.first() else { return (0, source.kind.clone()) };
        let (found, line) = frame.line.as_ref().unwrap();
        assert!(file.ends_with(found), "{:#?}", findings.lines());
        (*line, source.kind.clone())
    };
    let mut lines: Vec<_> = findings.sources().map(line).collect();
    lines.sort_by_key(|(line, _)| *line);
    lines
}

/// The variable that differs between runs.
pub(crate) const VARIABLE: &str = "BLAME_VARIED";
const SEED_KEY: &str = "BLAME_SEED";
const OUTPUT_KEY: &str = "BLAME_OUTPUT";
