//! Explains one run: its story, the last output of its members, its failure, and the last events.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use samestep_coverage::Ranking;
use samestep_secrets::{Masked, mask};
use serde_json::{Map, Value, json};

use crate::failure::Failure;
use crate::kernel::NodeId;
use crate::kernel::trace::Keep;
use crate::report::Timeline;
use crate::report::decisions::decisions;
use crate::report::last_steps::last_steps;
use crate::report::output::{NodeOutput, outputs};
use crate::report::story::{Entry, changed_files_text, story_text};
use crate::report::wording::{Layout, Wording};
use crate::report::words::{delay_text, excerpt, file_names, node_name, printable, seconds};
use crate::run::request::Outcome;

pub(crate) struct Explanation<'a> {
    outcome: &'a Outcome,
    failures: &'a [Failure],
    layout: Layout,
    timeline: Timeline,
    decisions: Vec<String>,
    outputs: BTreeMap<NodeId, NodeOutput<'a>>,
    ranking: Option<&'a Ranking>,
    /// Whether this repetition was abandoned before the failure. Its story would then mislead.
    pub(crate) ends_early: bool,
}

impl<'a> Explanation<'a> {
    /// `outcome` must have its events and its tape.
    pub(crate) fn new(outcome: &'a Outcome, failures: &'a [Failure]) -> Self {
        let seed = outcome.report.seed;
        let headline = failures.first().and_then(|it| Some(excerpt(it.to_string().lines().next()?)));
        let title =
            headline.map_or_else(|| format!("seed {seed}"), |headline| format!("seed {seed}: {headline}"));
        let mut timeline = Timeline::of_outcome(&title, outcome);
        let layout = Wording::of(outcome.parts.kind).layout;
        for entry in timeline.story.iter_mut().filter(|_| layout == Layout::Output) {
            entry.text =
                entry.text.replacen(&format!("on {}, ", node_name(&outcome.nodes, Some(NodeId(0)))), "", 1);
        }
        timeline.story.retain(|entry| layout == Layout::Nodes || !entry.nodes.is_empty());
        Self {
            outcome,
            failures,
            layout,
            timeline,
            decisions: decisions(outcome),
            outputs: outputs(&outcome.report.faults),
            ranking: None,
            ends_early: false,
        }
    }

    /// Adds the code that is correlated with the failure in its search.
    pub(crate) fn set_ranking(&mut self, ranking: Option<&'a Ranking>) {
        self.ranking = ranking;
        self.timeline.correlated = ranking.into_iter().flat_map(Ranking::lines).collect();
    }

    pub(crate) fn ranking_text(&self) -> String {
        self.ranking.map_or_default(|ranking| mask(&ranking.to_string()))
    }

    pub(crate) const fn timeline(&self) -> &Timeline {
        &self.timeline
    }

    /// The text for a terminal. If `again` is given, it may be called once to repeat the run for source lines.
    pub(crate) fn text(&self, again: Option<&dyn Fn(Keep) -> Outcome>) -> String {
        if self.ends_early || self.layout == Layout::Output {
            return self.brief();
        }
        let mut text = story_text(&self.timeline.story) + &self.decisions_text();
        for (node, output) in &self.outputs {
            text.push_str(&output.last_text(node_name(&self.outcome.nodes, Some(*node))));
        }
        text.push_str(&self.failures_text());
        mask(&(text + &last_steps(self.outcome, &self.timeline, again)))
    }

    /// The faults and the failure. Minor faults and other decisions are shown only if few are left, or if the run has no other fault.
    pub(crate) fn brief(&self) -> String {
        if self.ends_early {
            return self.failures_text();
        }
        let story = &self.timeline.story;
        if self.layout == Layout::Output {
            return self.output_text();
        }
        let major: Vec<Entry> = story.iter().filter(|entry| !entry.is_minor()).cloned().collect();
        if major.iter().all(Entry::is_exit) || self.outcome.report.tape.len() <= FEW_DECISIONS {
            return mask(&story_text(story)) + &self.decisions_text() + &self.failures_text();
        }
        let minor = if major.len() < story.len() { "  minor faults: see the report\n" } else { "" };
        mask(&story_text(&major)) + minor + &self.failures_text()
    }

    /// The output of a test runner explains its failure better than one line can.
    fn output_text(&self) -> String {
        let mut text = story_text(&self.timeline.story);
        let sites = &self.outcome.report.code_sites;
        if sites.faults.len() > 1 {
            let _ = writeln!(text, "  these delays add up to {}", delay_text(sites.delayed));
        }
        text += &self.decisions_text();
        let failure = self.failures.first().map_or_default(ToString::to_string);
        let excerpter = self.outcome.report.diagnostics.excerpter;
        text.extend(self.outputs.values().map(|output| output.end_text(&failure, excerpter)));
        mask(&text) + &self.failures_text()
    }

    fn decisions_text(&self) -> String {
        let heading = if self.decisions.is_empty() { "" } else { "  other random decisions:\n" };
        let mut text = heading.to_owned();
        for decision in &self.decisions {
            let _ = writeln!(text, "    {}", excerpt(decision));
        }
        text
    }

    pub(crate) fn failures_text(&self) -> String {
        let mut text = String::new();
        if !self.failures.is_empty() {
            let time = format!(" at {}", seconds(self.outcome.report.ended_at));
            let _ = writeln!(text, "  failure{}:", if self.ends_early { "" } else { &time });
        }
        for failure in self.failures.iter().take(FAILURES_SHOWN_MAX) {
            let lines: Vec<String> = mask(&failure.to_string()).lines().map(printable).collect();
            let _ = writeln!(text, "    {}", lines.join("\n"));
            if let Some(site) = self.site_of(failure) {
                let _ = writeln!(text, "    checked at {site}");
            }
        }
        for (node, lines) in self.outcome.report.diagnostics.hangs.iter().filter(|(_, it)| !it.is_empty()) {
            let _ = writeln!(text, "  threads of {}:", excerpt(node_name(&self.outcome.nodes, Some(*node))));
            text.extend(lines.iter().map(|line| format!("    {}\n", excerpt(line))));
        }
        text
    }

    /// The file and line of a failed check.
    fn site_of(&self, failure: &Failure) -> Option<String> {
        let mut checks = self.outcome.checks.failures().iter().filter(|check| check.name == failure.kind());
        checks.find_map(|check| check.site).map(|site| format!("{}:{}", site.file(), site.line()))
    }

    /// The names and contents of the files of a failure's directory. `text` is the whole report, `line` the replay
    /// line, and `command` the command that reproduces the run.
    pub(crate) fn files(&self, text: &str, line: &str, command: &str) -> Vec<(String, Masked)> {
        let report =
            ("report.txt".to_owned(), Masked::around(&(text.to_owned() + &self.appendix()), command));
        [report].into_iter().chain(self.attachments(line, command)).collect()
    }

    /// The lists that only `report.txt` has.
    pub(crate) fn appendix(&self) -> String {
        let mut text = changed_files_text(&self.timeline.story);
        for line in &self.outcome.report.diagnostics.stacks {
            let _ = writeln!(text, "  {}", printable(line));
        }
        mask(&text)
    }

    /// The files beside `report.txt`.
    pub(crate) fn attachments(&self, line: &str, command: &str) -> Vec<(String, Masked)> {
        let logs: Vec<String> =
            file_names(&self.outcome.nodes).iter().map(|name| format!("{name}.log")).collect();
        let mut files = vec![
            ("report.json".to_owned(), Masked::json(&self.json(line, command, &logs), &KEYS_FOR_TOOLS)),
            ("timeline.html".to_owned(), super::html::page(&self.timeline)),
        ];
        for (node, name) in (0..).map(NodeId).zip(logs) {
            files.push((name, Masked::text(&self.outputs.get(&node).map_or_default(NodeOutput::log))));
        }
        let history = &self.outcome.report.diagnostics.history;
        let stem =
            |part: Option<&String>| part.map_or_else(|| "history".to_owned(), |it| format!("history-{it}"));
        let stems: Vec<String> = history.iter().map(|(part, _)| stem(part.as_ref())).collect();
        for (name, (_, text)) in file_names(&stems).iter().zip(history) {
            files.push((format!("{name}.jsonl"), Masked::json_lines(text)));
        }
        files
    }

    fn json(&self, line: &str, command: &str, logs: &[String]) -> Value {
        let Outcome { report, nodes, .. } = self.outcome;
        let failure = |failure: &Failure| json!({ "kind": failure.kind(), "message": failure.to_string(), "checked_at": self.site_of(failure) });
        let mut last_output = Map::new();
        for (node, output) in &self.outputs {
            let lines: Vec<Value> =
                output.last_lines().iter().map(super::output::LastLine::to_json).collect();
            if !lines.is_empty() {
                last_output.insert(node_name(nodes, Some(*node)).to_owned(), lines.into());
            }
        }
        let mut json = json!({
            "version": JSON_VERSION,
            // Many readers of JSON round numbers above 2^53.
            "seed": report.seed.to_string(),
            "replay": line,
            "command": command,
            "failure": self.failures.first().map(failure),
            "later_failures": self.failures.iter().skip(1).map(failure).collect::<Vec<_>>(),
            "ended_at_ns": report.ended_at.as_nanos(),
            "events": report.events,
            "story": self.timeline.story.iter().map(|entry| entry.to_json(nodes)).collect::<Vec<_>>(),
            "decisions": self.decisions,
            "last_output": last_output,
            "nodes": nodes.iter().zip(logs).map(|(name, log)| json!({ "name": name, "log": log })).collect::<Vec<_>>(),
        });
        if let Some(ranking) = self.ranking {
            json["correlated"] = json!(ranking);
        }
        json
    }
}

/// The `report.json` of a run that was not repeated yet. It is enough for a replay.
pub(crate) fn unexplained_json(seed: u64, failure: &Failure, line: &str, command: &str) -> (String, Masked) {
    let json = json!({
        "version": JSON_VERSION, "seed": seed.to_string(), "replay": line, "command": command,
        "failure": { "kind": failure.kind(), "message": failure.to_string(), "checked_at": null },
        "later_failures": [], "ended_at_ns": 0, "events": 0, "story": [], "decisions": [], "last_output": {}, "nodes": [],
    });
    ("report.json".to_owned(), Masked::json(&json, &KEYS_FOR_TOOLS))
}

/// Raised when a key of `report.json` is removed or changes its meaning.
const JSON_VERSION: u32 = 1;
const KEYS_FOR_TOOLS: [&str; 4] = ["seed", "replay", "command", "log"];
const FEW_DECISIONS: usize = 50;
const FAILURES_SHOWN_MAX: usize = 5;
