//! Ranks functions by how well their blocks separate the runs of one cause from those that pass.
//!
//! A block gives two *features* of a run: whether it ran, and whether threads switched in it. Each feature gets its
//! Ochiai score, as in Abreu, Zoeteweij and van Gemund, "On the Accuracy of Spectrum-based Fault Localization" (2007).
//! A function has the score of its best feature.

use std::collections::BTreeMap;
use std::fmt::{self, Write as _};

use serde::{Deserialize, Serialize};

use crate::map::{Function, Map};
use crate::run::Counts;
use crate::sink::{AFTER_PANIC, RAN, SERVED, SWITCHED};
use crate::summary::printable;

/// The functions that are most correlated with one cause.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Ranking {
    /// Number of runs with this cause.
    pub failing_runs: u32,
    /// Number of runs without any failure.
    pub passing_runs: u32,
    /// Number of functions that were ranked.
    pub candidates: usize,
    /// The first five, whether or not their evidence is significant.
    pub functions: Vec<Correlation>,
}

/// A function with its best feature.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Correlation {
    /// The name of the function.
    pub function: String,
    /// Its file.
    pub file: String,
    /// The line of the block.
    pub line: u32,
    /// Whether the feature is a switch of threads in the block, and not its execution.
    pub is_switch: bool,
    /// Number of failing runs with the feature.
    pub failing_runs: u32,
    /// Number of passing runs with the feature.
    pub passing_runs: u32,
    /// From 0 to 1.
    pub score: f64,
    /// Whether several failing runs have the feature, and Fisher's exact test gives p < 0.01.
    pub is_significant: bool,
}

/// For each block, the numbers of runs with each of its flags.
#[derive(Debug, Default)]
pub(crate) struct Spectrum {
    before_panic: Vec<Flags>,
    at_any_time: Vec<Flags>,
    /// Whether any of the runs has counted a block after a panic.
    has_panic: bool,
}

#[derive(Clone, Copy, Debug, Default)]
struct Flags {
    ran: u32,
    served: u32,
    switched: u32,
}

/// The code that may be ranked. The first scope in which a failing run had a block applies.
#[derive(Clone, Copy, PartialEq)]
enum Scope {
    /// A client's check always runs in a failing run, and would hide the code of the servers.
    Servers,
    WithoutTests,
    All,
}

impl Spectrum {
    pub(crate) fn add(&mut self, counts: &Counts) {
        self.before_panic.resize(counts.length, Flags::default());
        self.at_any_time.resize(counts.length, Flags::default());
        for &(index, word) in &counts.words {
            let late = word << AFTER_PANIC;
            self.has_panic |= late & RAN != 0;
            self.before_panic[index].add(word);
            self.at_any_time[index].add(word | late);
        }
    }
}

impl Flags {
    fn add(&mut self, word: u64) {
        for (runs, flag) in [(&mut self.ran, RAN), (&mut self.served, SERVED), (&mut self.switched, SWITCHED)]
        {
            *runs = runs.saturating_add(u32::from(word & flag != 0));
        }
    }
}

impl Scope {
    /// The number of runs in which a block ran within this scope.
    const fn runs(self, flags: Flags, function: &Function) -> u32 {
        match self {
            Self::Servers => flags.served,
            Self::WithoutTests if function.is_test => 0,
            Self::WithoutTests | Self::All => flags.ran,
        }
    }
}

/// `spectra` has the map of each binary, with its failing and its passing runs.
pub(crate) fn rank(
    spectra: &[(&Map, &Spectrum, &Spectrum)],
    failing_runs: u32,
    passing_runs: u32,
) -> Ranking {
    let mut scopes = [Scope::Servers, Scope::WithoutTests, Scope::All].into_iter();
    let mut functions = scopes
        .find_map(|scope| Some(best_features(spectra, scope, failing_runs)).filter(|it| !it.is_empty()))
        .unwrap_or_default();
    let candidates = functions.len();
    functions.sort_by(|one, other| other.score.total_cmp(&one.score));
    // Without a passing run, all code of the failing ones has the same score.
    functions.truncate(if passing_runs == 0 { 0 } else { SHOWN_MAX });
    for it in &mut functions {
        // Any single run has some feature that no other run has.
        it.is_significant = it.failing_runs > 1
            && fisher((it.failing_runs, failing_runs), (it.passing_runs, passing_runs)) < P_MAX;
    }
    Ranking { failing_runs, passing_runs, candidates, functions }
}

/// The best feature of each function that a failing run has executed, in the order of the source.
fn best_features(
    spectra: &[(&Map, &Spectrum, &Spectrum)],
    scope: Scope,
    all_failing: u32,
) -> Vec<Correlation> {
    let mut best = BTreeMap::<(&str, u32), Correlation>::new();
    for (map, failing, passing) in spectra {
        // If only failing runs panic, all their destructors would look like evidence.
        let [failing, passing] =
            [failing, passing].map(|it| if passing.has_panic { &it.at_any_time } else { &it.before_panic });
        for (index, (failed, block)) in failing.iter().zip(&map.blocks).enumerate() {
            let passed = passing.get(index).copied().unwrap_or_default();
            let (function, line) = (&map.functions[block[0].0], block[0].1);
            let ran = (scope.runs(*failed, function), scope.runs(passed, function));
            if ran.0 == 0 {
                continue;
            }
            for ((failing_runs, passing_runs), is_switch) in
                [(ran, false), ((failed.switched, passed.switched), true)]
            {
                let strength = ochiai((failing_runs, all_failing), passing_runs);
                let key = (function.file.as_str(), function.line);
                if best.get(&key).is_none_or(|known| strength > known.score) {
                    let correlation = Correlation {
                        function: function.name.clone(),
                        file: function.file.clone(),
                        line,
                        is_switch,
                        failing_runs,
                        passing_runs,
                        score: strength,
                        is_significant: false,
                    };
                    best.insert(key, correlation);
                }
            }
        }
    }
    best.into_values().collect()
}

fn ochiai((failing, all_failing): (u32, u32), passing: u32) -> f64 {
    let (failing, passing) = (f64::from(failing), f64::from(passing));
    if failing == 0.0 { 0.0 } else { failing / (f64::from(all_failing) * (failing + passing)).sqrt() }
}

/// The probability that at least as many of the runs with a feature would fail by chance. Each argument has the runs
/// with the feature, and all runs.
pub(crate) fn fisher((failing, all_failing): (u32, u32), (passing, all_passing): (u32, u32)) -> f64 {
    let ln_choose = |n: f64, k: u32| (0..k).map(f64::from).map(|i| ((n - i) / (i + 1.0)).ln()).sum::<f64>();
    let (of_failing, of_passing) = (f64::from(all_failing), f64::from(all_passing));
    let mut ln_term = ln_choose(of_failing, failing) + ln_choose(of_passing, passing)
        - ln_choose(of_failing + of_passing, failing.saturating_add(passing));
    let mut sum = ln_term.exp();
    // Each further term of the hypergeometric distribution moves one passing run to the failing ones.
    for moved in 0..passing.min(all_failing - failing) {
        let (failing, passing) = (f64::from(failing + moved), f64::from(passing - moved));
        ln_term += ((of_failing - failing) * passing / ((failing + 1.0) * (of_passing - passing + 1.0))).ln();
        sum += ln_term.exp();
    }
    sum
}

impl Ranking {
    /// One line for each function, without a filter.
    pub fn lines(&self) -> impl Iterator<Item = String> {
        self.functions
            .iter()
            .map(|it| self.line(it) + if it.is_significant { "" } else { " (not significant)" })
    }

    fn line(&self, it: &Correlation) -> String {
        let mut line = printable(&format!("{} at {}:{}: ", it.function, it.file, it.line));
        let _ = write!(
            line,
            "{} in {} of {} failing runs, {} of {} passing",
            if it.is_switch { "threads switched" } else { "ran" },
            it.failing_runs,
            self.failing_runs,
            it.passing_runs,
            self.passing_runs
        );
        line
    }
}

/// The lines of a failure's report. They have only the significant functions.
impl fmt::Display for Ranking {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut significant = self.functions.iter().filter(|it| it.is_significant).peekable();
        if significant.peek().is_none() {
            let (failing, passing) = (self.failing_runs, self.passing_runs);
            return writeln!(
                f,
                "  no code is significantly correlated with this failure; failing runs: {failing}, passing runs: {passing}"
            );
        }
        writeln!(f, "  code that is correlated with this failure:")?;
        significant.try_for_each(|it| writeln!(f, "    {}", self.line(it)))
    }
}

const SHOWN_MAX: usize = 5;
const P_MAX: f64 = 0.01;
