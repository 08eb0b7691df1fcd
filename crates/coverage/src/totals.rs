//! The sums over the runs of a search.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::path::PathBuf;

use crate::llvm::Instrumented;
use crate::map::Map;
use crate::ranking::{Ranking, Spectrum, rank};
use crate::run::{Counts, Kind, RunCounts, path_of};
use crate::sink::COUNT;
use crate::summary::{FunctionCounts, LineCount, Summary};

/// The counts of all runs so far. The size does not grow with the number of runs.
#[derive(Debug, Default)]
pub struct Totals {
    binaries: BTreeMap<Vec<u8>, Binary>,
    /// The sums of LLVM's counters, by the path of their executable.
    profiles: BTreeMap<Vec<u8>, Vec<u64>>,
    runs: u64,
    runs_without_faults: u64,
    /// The number of the last run that reached a new block, from 1.
    last_new_run: u64,
    passing_runs: u32,
    failing_runs: BTreeMap<String, u32>,
    /// The reasons why binaries are left out.
    problems: BTreeSet<String>,
    unreadable: BTreeSet<Vec<u8>>,
}

/// The result of a run, as the ranking sees it.
#[derive(Clone, Copy, Debug)]
pub enum Ending<'a> {
    /// The run passed.
    Passed,
    /// It failed with this cause.
    Failed(&'a str),
    /// It is no evidence about any cause, such as a run with a known failure.
    Other,
}

#[derive(Debug)]
struct Binary {
    map: Map,
    counts: Vec<u64>,
    /// Whether each block has run in a run without faults.
    is_calm: Vec<bool>,
    passing: Spectrum,
    failing: BTreeMap<String, Spectrum>,
}

impl Totals {
    /// Whether a binary with blocks has run.
    pub fn has_blocks(&self) -> bool {
        !self.binaries.is_empty()
    }

    /// Number of runs so far that had no fault, and of all runs.
    pub const fn runs_without_faults(&self) -> (u64, u64) {
        (self.runs_without_faults, self.runs)
    }

    /// Adds a run.
    pub fn add(&mut self, counts: &RunCounts, ending: Ending<'_>, has_faults: bool) {
        let ending = match ending {
            Ending::Failed(cause)
                if self.failing_runs.len() >= CAUSES_MAX && !self.failing_runs.contains_key(cause) =>
            {
                Ending::Other
            }
            ending => ending,
        };
        self.runs += 1;
        self.runs_without_faults += u64::from(!has_faults);
        match ending {
            Ending::Passed => self.passing_runs = self.passing_runs.saturating_add(1),
            Ending::Failed(cause) => {
                let runs = self.failing_runs.entry(cause.to_owned()).or_default();
                *runs = runs.saturating_add(1);
            }
            Ending::Other => {}
        }
        for counts in &counts.0 {
            match counts.kind {
                Kind::Blocks => self.add_blocks(counts, ending, has_faults),
                Kind::Llvm => {
                    let sums = self.profiles.entry(counts.binary.clone()).or_default();
                    sums.resize(sums.len().max(counts.length), 0);
                    counts
                        .words
                        .iter()
                        .for_each(|&(index, count)| sums[index] = sums[index].wrapping_add(count));
                }
            }
        }
    }

    /// Adds a run without faults that is no part of the search. It shows which code needs no fault, and counts nothing.
    pub fn add_reference(&mut self, counts: &RunCounts) {
        self.runs_without_faults += 1;
        for counts in counts.0.iter().filter(|counts| counts.kind == Kind::Blocks) {
            if let Some(binary) =
                self.binaries.get_mut(&counts.binary).filter(|it| it.counts.len() == counts.length)
            {
                counts.words.iter().for_each(|&(index, _)| binary.is_calm[index] = true);
            }
        }
    }

    fn add_blocks(&mut self, counts: &Counts, ending: Ending<'_>, has_faults: bool) {
        if !self.binaries.contains_key(&counts.binary) && !self.unreadable.contains(&counts.binary) {
            match File::open(path_of(&counts.binary)).and_then(|file| Map::read(&file)) {
                Ok(map) => self.insert(&counts.binary, map),
                Err(error) => self.leave_out(&counts.binary, &error.to_string()),
            }
        }
        let Some(binary) = self.binaries.get_mut(&counts.binary) else { return };
        if binary.counts.len() != counts.length {
            return self.leave_out(&counts.binary, "it has changed during the search");
        }
        for &(index, word) in &counts.words {
            if binary.counts[index] == 0 {
                self.last_new_run = self.runs;
            }
            binary.counts[index] = binary.counts[index].saturating_add(word & COUNT);
            binary.is_calm[index] |= !has_faults;
        }
        match ending {
            Ending::Passed => binary.passing.add(counts),
            Ending::Failed(cause) => binary.failing.entry(cause.to_owned()).or_default().add(counts),
            Ending::Other => {}
        }
    }

    pub(crate) fn insert(&mut self, path: &[u8], map: Map) {
        let (counts, is_calm) = (vec![0; map.blocks.len()], vec![false; map.blocks.len()]);
        let binary = Binary { map, counts, is_calm, passing: Spectrum::default(), failing: BTreeMap::new() };
        self.binaries.insert(path.to_vec(), binary);
    }

    fn leave_out(&mut self, path: &[u8], reason: &str) {
        self.binaries.remove(path);
        self.unreadable.insert(path.to_vec());
        self.problems
            .insert(format!("the coverage leaves out {}, because {reason}", path_of(path).display()));
    }

    /// A sentence for each binary that is left out, and one if no code was measured.
    pub fn problems(&self) -> impl Iterator<Item = &str> {
        let is_empty = self.has_blocks() && self.binaries.values().all(|binary| binary.counts.is_empty());
        let empty = is_empty
            .then_some("no program has code of the measured packages: check `samestep-cover --package`");
        self.problems.iter().map(String::as_str).chain(empty)
    }

    /// The coverage of the code under test. Tests count only if no other code is instrumented.
    pub fn summary(&self) -> Option<Summary> {
        let functions = || self.binaries.values().flat_map(|binary| &binary.map.functions);
        let has_product = functions().any(|function| !function.is_test);
        let mut summary = Summary::default();
        for binary in self.binaries.values() {
            let counts = binary.function_counts().into_iter().zip(&binary.map.functions);
            let counts = counts.filter(|(_, function)| !(has_product && function.is_test));
            summary.absorb_functions(counts.map(|(counts, _)| counts));
        }
        summary.runs = self.runs;
        summary.runs_without_faults = self.runs_without_faults;
        summary.runs_since_new_code = self.runs - self.last_new_run;
        (!summary.functions.is_empty()).then_some(summary)
    }

    /// The code that is correlated with each cause.
    pub fn rankings(&self) -> BTreeMap<String, Ranking> {
        let ranking = |(cause, failing_runs): (&String, &u32)| {
            let spectra =
                self.binaries.values().filter_map(|it| Some((&it.map, it.failing.get(cause)?, &it.passing)));
            let spectra: Vec<_> = spectra.collect();
            (!spectra.is_empty()).then(|| (cause.clone(), rank(&spectra, *failing_runs, self.passing_runs)))
        };
        self.failing_runs.iter().filter_map(ranking).collect()
    }

    /// Each executable with LLVM's counters, and its raw profile or the reason why it has none.
    pub fn profiles(&self) -> impl Iterator<Item = (PathBuf, Result<Vec<u8>, String>)> {
        self.profiles.iter().map(|(binary, counts)| {
            let path = path_of(binary);
            let profile = fs::read(&path).map_err(|error| error.to_string()).and_then(|file| {
                Instrumented::parse(&file).ok_or("it has changed during the search")?.profile(counts)
            });
            (path, profile)
        })
    }
}

impl Binary {
    /// The count of a line is that of its most frequent block.
    fn function_counts(&self) -> Vec<FunctionCounts> {
        let mut lines = vec![BTreeMap::<u32, LineCount>::new(); self.map.functions.len()];
        for ((block, count), is_calm) in self.map.blocks.iter().zip(&self.counts).zip(&self.is_calm) {
            for &(function, line) in block {
                let LineCount(_, most, ran_without_faults) =
                    lines[function].entry(line).or_insert(LineCount(line, 0, false));
                *most = (*most).max(*count);
                *ran_without_faults |= *is_calm && *count > 0;
            }
        }
        let counts = self.map.functions.iter().zip(lines).map(|(function, lines)| {
            let unlinked = function.unlinked_lines.iter().map(|line| LineCount(*line, 0, false));
            FunctionCounts {
                file: function.file.clone(),
                line: function.line,
                name: function.name.clone(),
                is_linked: !lines.is_empty(),
                lines: lines.into_values().chain(unlinked).collect(),
            }
        });
        counts.collect()
    }
}

/// Each cause takes 24 bytes per block.
const CAUSES_MAX: usize = 64;
