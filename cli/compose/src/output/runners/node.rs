//! `node --test` with its reporter `spec`. [`super::tap`] reads its other default.

use super::failures::{FailedTest, Failures};
use super::{Counts, Reader, before_parenthesis};

#[derive(Debug, Default)]
pub(super) struct Node {
    groups: Groups,
    summary: Summary,
    /// Whether the lines repeat earlier results.
    is_repeating: bool,
}

/// The open groups of tests, each with its indentation.
#[derive(Debug, Default)]
pub(super) struct Groups(Vec<(usize, String)>);

/// The sums of the lines such as `pass 3`, with which both reporters end.
#[derive(Debug, Default)]
pub(super) struct Summary {
    passed: Option<u64>,
    failed: Option<u64>,
    skipped: Option<u64>,
    empty_files: u64,
    /// The results with a directive. The summary leaves out skipped suites, and counts an expected failure as a pass.
    directives: u64,
    expected_failures: u64,
}

impl Reader for Node {
    fn read_line(&mut self, line: &str, failures: &mut Failures) {
        let text = line.trim_start();
        self.groups.read_line(line, "▶ ");
        self.is_repeating = line == "✖ failing tests:" || (self.is_repeating && !line.starts_with("ℹ "));
        if let Some((_, directive)) = text.split_once("ms) # ").filter(|_| !self.is_repeating)
            && text.starts_with(['✔', '✖', '▶', '﹣', '⚠'])
        {
            self.summary.note_directive(directive);
        }
        let result =
            |mark| text.strip_prefix(mark).filter(|it| it.ends_with("ms)")).and_then(before_parenthesis);
        if let Some(name) = result("✖ ") {
            // After its summary, Node.js repeats each test without its groups, which replaces the first.
            let is_repeated = failures.summaries() > 0 && line == text;
            let first = failures.take(|whole| is_repeated && whole.rsplit(" > ").next() == Some(name));
            let name = first.map_or_else(|| self.groups.whole_name(name, line), |it| it.name);
            return failures.begin(FailedTest::new(&name, ""));
        }
        if let Some(name) = result("✔ ").filter(|name| line == text && !self.groups.has(name)) {
            self.summary.note_pass(name);
        }
        if let Some(count) = line.strip_prefix("ℹ ") {
            self.summary.read_line(count);
        }
        if line.starts_with("ℹ fail ") {
            failures.confirm();
        }
        if text.starts_with(['✔', '▶', 'ℹ', '﹣']) {
            failures.give_reason("");
        }
        failures.offer_reason(line);
    }

    fn counts(&self) -> Option<Counts> {
        self.summary.completing(None)
    }
}

impl Groups {
    pub(super) fn read_line(&mut self, line: &str, mark: &str) {
        if let Some(group) = line.trim_start().strip_prefix(mark) {
            self.0.retain(|(outer, _)| *outer < depth(line));
            self.0.push((depth(line), group.to_owned()));
        }
    }

    pub(super) fn whole_name(&self, name: &str, line: &str) -> String {
        let groups = self.0.iter().filter(|(outer, _)| *outer < depth(line));
        groups.map(|(_, group)| group.as_str()).chain([name]).collect::<Vec<_>>().join(" > ")
    }

    fn has(&self, name: &str) -> bool {
        self.0.iter().any(|(_, group)| group == name)
    }
}

impl Summary {
    pub(super) fn read_line(&mut self, text: &str) {
        let Some((word, Ok(count))) = text.split_once(' ').map(|(word, it)| (word, it.trim().parse())) else {
            return;
        };
        let sum = match word {
            "pass" => &mut self.passed,
            "fail" | "cancelled" => &mut self.failed,
            "skipped" | "todo" => &mut self.skipped,
            _ => return,
        };
        *sum = Some(sum.unwrap_or(0).saturating_add(count));
    }

    /// Takes the text after the `#` of a result.
    pub(super) fn note_directive(&mut self, text: &str) {
        self.directives += 1;
        self.expected_failures += u64::from(text.starts_with(EXPECTED_FAILURE));
    }

    /// Takes a result that is in no group, and is none itself. A file in which no test ran has such a result.
    pub(super) fn note_pass(&mut self, name: &str) {
        let is_path = !name.contains(' ') || name.starts_with('/');
        let extension = name.rsplit_once('.').map_or("", |(_, extension)| extension);
        self.empty_files +=
            u64::from(is_path && ["js", "cjs", "mjs", "ts", "cts", "mts"].contains(&extension));
    }

    /// `counted` is from the lines of single tests, and has the numbers that the summary lacks.
    pub(super) fn completing(&self, counted: Option<Counts>) -> Option<Counts> {
        let Some(passed) = self.passed else {
            return counted.map(|it| Counts { skipped: it.skipped.max(self.directives), ..it });
        };
        let counted = counted.unwrap_or_default();
        Some(Counts {
            passed: passed.saturating_sub(self.empty_files + self.expected_failures),
            failed: self.failed.unwrap_or(counted.failed),
            skipped: self
                .skipped
                .unwrap_or(counted.skipped)
                .saturating_add(self.expected_failures)
                .max(self.directives),
            empty_files: self.empty_files,
            ..Counts::default()
        })
    }
}

fn depth(line: &str) -> usize {
    line.len() - line.trim_start().len()
}

pub(super) const EXPECTED_FAILURE: &str = "EXPECTED FAILURE";
