//! The patterns of writes, and the states that a power cut leaves of them. `README.md` explains the method.

use std::collections::BTreeMap;
use std::fmt::{self, Write as _};

/// Steps on the files [`NAMES`] of one directory.
#[derive(Debug)]
pub struct Pattern {
    /// Its name in the tables.
    pub name: &'static str,
    /// The steps whose results are durable.
    pub setup: Vec<Step>,
    /// The steps that a power cut can hit.
    pub steps: Vec<Step>,
}

/// One step of `patterns.txt`. The names are those of files.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "see above")]
pub enum Step {
    Create(&'static str),
    Write { name: &'static str, offset: u64, bytes: Vec<u8> },
    Append(&'static str, Vec<u8>),
    Rewrite(&'static str, Vec<u8>),
    Resize(&'static str, u64),
    Allocate(&'static str, u64),
    Rename(&'static str, &'static str),
    Link(&'static str, &'static str),
    Remove(&'static str),
    Chmod(&'static str),
    Fsync(&'static str),
    Fdatasync(&'static str),
    SyncDirectory,
    Wait,
}

/// The latest time at which a power cut has left a state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// Before the last step had returned.
    During,
    /// After that.
    After,
}

/// States by the name of their pattern.
#[derive(Debug, Default)]
pub struct Table(pub BTreeMap<String, BTreeMap<String, Phase>>);

/// All patterns.
pub fn patterns() -> Vec<Pattern> {
    let steps = |text: &'static str| text.split(',').filter(|it| !it.trim().is_empty()).map(step).collect();
    let pattern = |line: &'static str| {
        let (name, rest) = line.split_once(':').expect("a pattern must have a name");
        let (setup, rest) = rest.split_once('|').expect("a pattern must have two parts");
        Pattern { name, setup: steps(setup), steps: steps(rest) }
    };
    content_lines(include_str!("../patterns.txt")).map(pattern).collect()
}

fn step(text: &'static str) -> Step {
    let number = |word: &str| word.parse::<u64>().expect("a length or an offset must be a number");
    let bytes =
        |length: &str, letter: &str| letter.repeat(length.parse().expect("a length must be a number")).into();
    match text.split_whitespace().collect::<Vec<_>>()[..] {
        ["create", name] => Step::Create(name),
        ["write", name, offset, length, letter] => {
            Step::Write { name, offset: number(offset), bytes: bytes(length, letter) }
        }
        ["append", name, length, letter] => Step::Append(name, bytes(length, letter)),
        ["rewrite", name, length, letter] => Step::Rewrite(name, bytes(length, letter)),
        ["resize", name, length] => Step::Resize(name, number(length)),
        ["allocate", name, length] => Step::Allocate(name, number(length)),
        ["rename", from, to] => Step::Rename(from, to),
        ["link", original, name] => Step::Link(original, name),
        ["remove", name] => Step::Remove(name),
        ["chmod", name] => Step::Chmod(name),
        ["fsync", name] => Step::Fsync(name),
        ["fdatasync", name] => Step::Fdatasync(name),
        ["dirsync"] => Step::SyncDirectory,
        ["wait"] => Step::Wait,
        _ => panic!("patterns.txt has the unknown step {text:?}"),
    }
}

/// Describes files, each given by its name, mode and bytes. `a=o100,_50 b*=` is a file with 100 letters `o` and 50
/// zeros, and an empty file whose mode was changed.
pub fn describe<'a>(files: impl IntoIterator<Item = (&'a str, u32, Vec<u8>)>) -> String {
    let file = |(name, mode, bytes): (&str, u32, Vec<u8>)| {
        let run = |run: &[u8]| format!("{}{}", if run[0] == 0 { '_' } else { run[0].into() }, run.len());
        let runs: Vec<String> = bytes.chunk_by(u8::eq).map(run).collect();
        format!("{name}{}={}", if mode & 0o777 == CHANGED_MODE { "*" } else { "" }, runs.join(","))
    };
    let files: Vec<String> = files.into_iter().map(file).collect();
    if files.is_empty() { "none".to_owned() } else { files.join(" ") }
}

/// The lines that are neither empty nor comments.
pub fn content_lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'))
}

impl Table {
    /// Adds a state.
    pub fn add(&mut self, pattern: &str, state: String, phase: Phase) {
        let latest = self.0.entry(pattern.to_owned()).or_default().entry(state).or_insert(phase);
        *latest = phase.max(*latest);
    }

    /// Adds a line of a table as it is displayed.
    pub fn add_line(&mut self, line: &str) {
        let [pattern, phase, state] = line.split('|').map(str::trim).collect::<Vec<_>>()[..] else {
            panic!("a line of a table must have three columns: {line}")
        };
        self.add(pattern, state.to_owned(), if phase == "after" { Phase::After } else { Phase::During });
    }

    /// The states that `other` lacks, or has only in an earlier phase.
    pub fn without(&self, other: &Self) -> Self {
        let mut rest = Self::default();
        for (pattern, states) in &self.0 {
            for (state, phase) in states {
                if other.0.get(pattern).and_then(|known| known.get(state)).is_none_or(|known| known < phase) {
                    rest.add(pattern, state.clone(), *phase);
                }
            }
        }
        rest
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (pattern, states) in &self.0 {
            for (state, phase) in states {
                let phase = if *phase == Phase::After { "after" } else { "during" };
                writeln!(f, "{pattern:<40} | {phase:<6} | {state}")?;
            }
            f.write_char('\n')?;
        }
        Ok(())
    }
}

/// The files that patterns may use.
pub const NAMES: [&str; 3] = ["a", "b", "c"];
/// The mode after [`Step::Chmod`].
pub const CHANGED_MODE: u32 = 0o700;
/// The length of [`Step::Wait`]: 35 s until the writeback, 5 s until the commit, and a margin.
pub const WAIT_SECONDS: u64 = 45;
