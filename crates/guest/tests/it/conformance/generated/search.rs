//! Runs cases on both sides, and shrinks their differences.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::marker::PhantomData;

use samestep_test_support::child;

use super::case::Case;
use super::known::{KNOWN, Known};
use super::{CASES, Difference, FINAL_STATE, Generator, MARK, ON_NODE};
use crate::node::itself;

pub(super) struct Search<G> {
    /// A report of each kind of new difference.
    pub(super) findings: Vec<String>,
    kinds: BTreeSet<[String; 3]>,
    /// The number of sequences that each known difference has ended.
    excused: BTreeMap<&'static str, u64>,
    differing: u64,
    generator: PhantomData<G>,
}

/// The results of a case, by the index of the step.
type Outcome = BTreeMap<usize, String>;

impl<G: Generator> Search<G> {
    pub(super) fn new() -> Self {
        let (kinds, excused) = Default::default();
        Self { findings: Vec::new(), kinds, excused, differing: 0, generator: PhantomData }
    }

    pub(super) fn is_full(&self) -> bool {
        self.findings.len() >= FINDINGS_MAX
    }

    pub(super) fn summary(&self) -> String {
        format!("{} with a new difference, and with a known one: {:#?}", self.differing, self.excused)
    }

    pub(super) fn examine(&mut self, cases: &[Case]) {
        for (index, difference) in Self::differences(cases).into_iter().enumerate() {
            let Some(difference) = difference else { continue };
            if let Some(known) = Self::known(&difference) {
                *self.excused.entry(known.reason).or_default() += 1;
            } else if self.is_full() || self.kinds.contains(&kind(&difference)) {
                self.differing += 1;
            } else if let Some(report) = Self::confirm(&cases[..=index], &difference) {
                self.differing += 1;
                self.kinds.insert(kind(&difference));
                self.findings.push(report);
            }
        }
    }

    fn known(difference: &Difference) -> Option<&'static Known> {
        KNOWN.iter().find(|known| known.generator == G::NAME && (known.applies)(difference))
    }

    /// Reports the difference of the last case. A node is deterministic, so a difference that does not reproduce comes
    /// from the timing of Linux, and has no report.
    fn confirm(batch: &[Case], difference: &Difference) -> Option<String> {
        let last = *batch.last().unwrap();
        // Keeps the differences that are new, and at the same step.
        let reproduce = |cases: &[Case]| -> Vec<Option<Difference>> {
            let is_same = |it: &Difference| it.step == difference.step && Self::known(it).is_none();
            Self::differences(cases).into_iter().map(|found| found.filter(is_same)).collect()
        };
        let alone = |case: Case| Some((case, reproduce(&[case]).pop()??));
        let Some((mut case, mut smallest)) = alone(last.prefix(difference.before.len() + 1)) else {
            let title = format!("seed {}, only after the seeds from {}", last.seed, batch[0].seed);
            return reproduce(batch).pop()?.map(|it| report(&title, &it));
        };
        // A process costs more than a sequence, so one batch tries the removal of each step.
        while case.len() > 1 {
            let candidates: Vec<_> = (0..case.len()).map(|index| case.without(index)).collect();
            let found = candidates.iter().zip(reproduce(&candidates));
            let found: Vec<_> = found.filter_map(|(case, found)| Some((*case, found?))).collect();
            // Most steps that can go alone can also go together.
            let together = |count: usize| found[..count].iter().fold(case, |all, (it, _)| all.common(*it));
            let counts = std::iter::successors(Some(found.len()), |count| Some(count / 2));
            let mut larger = counts.take_while(|count| *count > 1).map(together).filter(|it| it.len() > 0);
            let Some(smaller) = larger.find_map(alone).or_else(|| found.first().cloned()) else { break };
            (case, smallest) = smaller;
        }
        Some(report(&format!("seed {}", case.seed), &smallest))
    }

    fn differences(cases: &[Case]) -> Vec<Option<Difference>> {
        let outcomes = Self::on_linux(cases).into_iter().zip(Self::on_node(cases));
        cases.iter().zip(outcomes).map(|(case, (linux, node))| Self::first(*case, &linux, &node)).collect()
    }

    fn first(case: Case, linux: &Outcome, node: &Outcome) -> Option<Difference> {
        assert!(!linux.is_empty(), "seed {} has no result on Linux", case.seed);
        let index = (0..=case.len()).find(|index| linux.get(index) != node.get(index))?;
        let steps = case.steps::<G>();
        let step = |index| steps.get(index).map_or(FINAL_STATE.to_owned(), |step| format!("{step:?}"));
        let result = |outcome: &Outcome, index| outcome.get(&index).cloned().unwrap_or_default();
        Some(Difference {
            before: (0..index).map(|index| (step(index), result(linux, index))).collect(),
            step: step(index),
            linux: result(linux, index),
            node: result(node, index),
        })
    }

    fn on_linux(cases: &[Case]) -> Vec<Outcome> {
        let directory = tempfile::tempdir().unwrap();
        let output = child::command().current_dir(&directory).env(CASES, list(cases)).output().unwrap();
        let mut outcomes = parse(String::from_utf8_lossy(&output.stdout).lines());
        let errors = String::from_utf8_lossy(&output.stderr);
        let last = cases.get(outcomes.len().saturating_sub(1));
        assert!(output.status.success(), "on Linux, in or after {last:?}: {}: {errors}", output.status);
        outcomes.resize(cases.len(), Outcome::new());
        outcomes
    }

    /// If the program fails, the failure becomes a result of the case that it was in, and the later cases run anew.
    fn on_node(cases: &[Case]) -> Vec<Outcome> {
        let (result, lines) = G::simulate(&|| itself().env(ON_NODE, "1").env(CASES, list(cases)));
        let mut outcomes = parse(lines.iter().map(String::as_str));
        match (result, cases) {
            (Ok(()), _) => outcomes.resize(cases.len(), Outcome::new()),
            (Err(error), [case]) => {
                outcomes.resize(1, Outcome::new());
                let step = outcomes[0].keys().last().map_or(0, |last| case.len().min(last + 1));
                let other: Vec<_> = lines.iter().filter(|line| !line.contains(MARK)).collect();
                write!(outcomes[0].entry(step).or_default(), "failed: {error}: {other:?}").unwrap();
            }
            (Err(_), _) => {
                // The last case with a result may be incomplete, or the next one has failed before its first result.
                outcomes.pop();
                outcomes.extend(Self::on_node(&cases[outcomes.len()..=outcomes.len()]));
                if outcomes.len() < cases.len() {
                    outcomes.extend(Self::on_node(&cases[outcomes.len()..]));
                }
            }
        }
        outcomes
    }
}

fn list(cases: &[Case]) -> String {
    cases.iter().map(Case::to_string).collect::<Vec<_>>().join(",")
}

/// Returns the outcomes up to the last case that has a result.
fn parse<'a>(lines: impl Iterator<Item = &'a str>) -> Vec<Outcome> {
    let mut outcomes = Vec::new();
    for (_, line) in lines.filter_map(|line| line.split_once(MARK)) {
        let mut fields = line.splitn(3, ' ');
        let [case, step] = [(); 2].map(|()| fields.next().unwrap().parse::<usize>().unwrap());
        outcomes.resize(outcomes.len().max(case + 1), Outcome::new());
        let result = outcomes[case].entry(step).or_default();
        if !result.is_empty() {
            result.push_str("; ");
        }
        result.push_str(fields.next().unwrap_or_default());
    }
    outcomes
}

/// Differences with the same first words probably have one cause, so only one of them is shrunk.
fn kind(difference: &Difference) -> [String; 3] {
    [&difference.step, &difference.linux, &difference.node]
        .map(|text| text.chars().take_while(char::is_ascii_alphabetic).collect())
}

fn report(title: &str, difference: &Difference) -> String {
    let mut text = format!("{title}:\n");
    for (step, result) in &difference.before {
        writeln!(text, "  {step}: {result}").unwrap();
    }
    let Difference { step, linux, node, .. } = difference;
    writeln!(text, "  {step}\n    Linux: {linux}\n    node:  {node}").unwrap();
    text
}

const FINDINGS_MAX: usize = 20;
