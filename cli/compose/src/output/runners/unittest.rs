//! Python's unittest.

use super::counts::after;
use super::failures::{FailedTest, Failures};
use super::{Counts, Reader};

#[derive(Debug, Default)]
pub(super) struct Unittest {
    counts: Option<Counts>,
    /// The number in the last "Ran 3 tests".
    ran: Option<u64>,
    /// The dots and the words `ok` since the last summary.
    marked_passes: u64,
    /// Whether the last line names a test, and has no result.
    is_open: bool,
}

impl Reader for Unittest {
    fn read_line(&mut self, line: &str, failures: &mut Failures) {
        self.read_counts(line);
        let text = line.trim_start();
        if let Some(name) = text.strip_prefix("FAIL: ").or(text.strip_prefix("ERROR: "))
            && name.split_once(" (").is_some_and(|(name, _)| is_type_name(name))
        {
            return failures.begin(FailedTest::new(name, ""));
        }
        if line.starts_with("FAILED (") {
            failures.confirm();
        }
        if line.split(':').next().is_some_and(is_type_name) {
            failures.give_reason(line);
        }
    }

    fn counts(&self) -> Option<Counts> {
        self.counts
    }
}

impl Unittest {
    fn read_counts(&mut self, line: &str) {
        let is_result = ["OK", "FAILED", "NO TESTS RAN"].iter().any(|word| {
            line.strip_prefix(word).is_some_and(|rest| rest.is_empty() || rest.starts_with(" ("))
        });
        let is_open = std::mem::replace(&mut self.is_open, line.trim_end().ends_with(") ..."));
        if line.starts_with("Ran ") && (line.contains(" test in ") || line.contains(" tests in ")) {
            self.ran = Some(after(line, "Ran "));
        } else if let Some(ran) = self.ran.take_if(|_| is_result) {
            let failed = after(line, "(failures=").saturating_add(after(line, "errors="));
            let skipped = after(line, "skipped=").saturating_add(after(line, "expected failures="));
            // The skips of classes and subtests are not among the tests that ran, so subtraction only gives a lower bound.
            let most = ran.saturating_sub(failed);
            let passed = std::mem::take(&mut self.marked_passes).clamp(most.saturating_sub(skipped), most);
            let selects_none = ran == 0 && failed == 0;
            Counts { passed, failed, skipped, selects_none, ..Counts::default() }.add_to(&mut self.counts);
        } else if line == "ok" || line.ends_with(" ... ok") {
            self.marked_passes += 1;
        } else if is_open && line.starts_with("  ") && line.contains(" ... skipped ") {
            // A test with a skipped subtest has run, but gets no mark of its own.
            self.marked_passes += 1;
        } else {
            // The output of the next test continues the line of the marks.
            let rest = line.trim_start_matches(['.', 's', 'x', 'u', 'F', 'E']);
            if !rest.starts_with(['/', ' ']) && (rest.is_empty() || line.starts_with('.')) {
                self.marked_passes += line[..line.len() - rest.len()].matches('.').count() as u64;
            }
        }
    }
}

fn is_type_name(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|it| it.is_alphanumeric() || matches!(it, '.' | '_'))
}
