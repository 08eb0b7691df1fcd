//! The Test Anything Protocol, which Bats, Perl and `node --test` print, and the summary of prove.

use super::counts::after;
use super::failures::{FailedTest, Failures};
use super::node::{EXPECTED_FAILURE, Groups, Summary};
use super::{Counts, Reader};

#[derive(Debug, Default)]
pub(super) struct Tap {
    /// Whether a plan, such as `1..3`, was printed. It can precede the tests.
    has_plan: bool,
    /// From the results that are in no group.
    counted: Counts,
    summary: Summary,
    of_prove: Option<Counts>,
    /// The skipped files and the failed tests that prove has listed before its summary.
    listed: Counts,
    groups: Groups,
    /// Whether the last line was the plan of a group, so that the next result is that group's.
    ends_group: bool,
    /// Whether the reason is the first line of a block.
    is_in_error: bool,
}

impl Reader for Tap {
    fn read_line(&mut self, line: &str, failures: &mut Failures) {
        let text = line.trim_start();
        self.groups.read_line(line, "# Subtest: ");
        self.read_counts(line);
        if (self.has_plan && ["ok ", "not ok ", "1.."].iter().any(|it| line.starts_with(it)))
            || line == "Result: FAIL"
        {
            failures.note_summary();
        } else if line.starts_with("# fail ") || line.starts_with("# Looks like you ") {
            failures.confirm();
        }
        if let Some((_, name)) = text.strip_prefix("not ok ").and_then(|it| it.split_once(' '))
            && !text.contains(" # TODO")
        {
            self.is_in_error = false;
            let name = name.strip_prefix("- ").unwrap_or(name);
            failures.begin(FailedTest::new(&self.groups.whole_name(name, line), ""));
        } else if let Some(name) = text.strip_prefix("#   Failed test ") {
            failures.add(FailedTest::new(&self.groups.whole_name(name.trim_matches('\''), line), ""));
        } else if self.is_in_error {
            failures.offer_reason(line);
        } else if text == "error: |-" {
            self.is_in_error = true;
        } else if let Some(reason) = text.strip_prefix("error: ") {
            failures.give_reason(reason.trim_matches('\''));
        }
    }

    fn counts(&self) -> Option<Counts> {
        self.summary.completing(self.has_plan.then_some(self.counted)).or(self.of_prove)
    }
}

impl Tap {
    fn read_counts(&mut self, line: &str) {
        let plan = line.trim_start().strip_prefix("1..");
        let ends_group = std::mem::replace(&mut self.ends_group, plan.is_some() && line.starts_with(' '));
        let has_directive = || directive(line).is_some();
        if ["ok ", "not ok "].iter().any(|word| line.trim_start().starts_with(word)) {
            directive(line).inspect(|text| self.summary.note_directive(text));
        }
        if let Some(plan) = plan.filter(|_| !self.ends_group) {
            let skips_all = plan.starts_with("0 ") && has_directive();
            self.has_plan |= skips_all || plan.parse::<u32>().is_ok();
            self.counted.skipped += u64::from(skips_all);
        } else if let Some(rest) = line.strip_prefix("not ").unwrap_or(line).strip_prefix("ok ") {
            if has_directive() {
                self.counted.skipped += 1;
            } else if line.starts_with("not ") {
                self.counted.failed += 1;
            } else {
                self.counted.passed += 1;
                if let Some((_, name)) = rest.split_once(" - ").filter(|_| !ends_group) {
                    self.summary.note_pass(name);
                }
            }
        } else if let Some(count) = line.strip_prefix("# ") {
            self.summary.read_line(count);
        } else if line.contains(".. skipped: ") {
            self.listed.skipped += 1;
        } else if line.contains(" (Wstat: ") {
            self.listed.failed = self.listed.failed.saturating_add(after(line, " Failed: "));
        } else if line.starts_with("Files=") && line.contains(", Tests=") {
            let listed = std::mem::take(&mut self.listed);
            let passed = after(line, "Tests=").saturating_sub(listed.failed);
            Counts { passed, ..listed }.add_to(&mut self.of_prove);
        }
    }
}

/// The text after the first `#` that begins a directive. A name has that character only after a backslash.
fn directive(line: &str) -> Option<&str> {
    let mut texts = line.match_indices(" #").map(|(at, _)| line[at + 2..].trim_start());
    let begins =
        |text: &str, word: &str| text.get(..word.len()).is_some_and(|it| it.eq_ignore_ascii_case(word));
    texts.find(|text| ["SKIP", "TODO", EXPECTED_FAILURE].iter().any(|word| begins(text, word)))
}
