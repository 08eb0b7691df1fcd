//! The results of the tests in the output of one command.

use std::collections::VecDeque;

use super::runners::{Counts, Origin, Runners, Sessions};
use super::tail::{Lines, plain};

/// Reads the output of a command that runs tests. Most runners exit with 0 if all tests are skipped, or pass in a retry.
#[derive(Debug, Default)]
pub struct Tally {
    lines: Lines,
    sessions: Sessions,
    runners: Runners,
    last_lines: VecDeque<String>,
}

impl Tally {
    /// Takes a line of either stream.
    pub fn read_line(&mut self, line: &str) {
        let line = plain(line.as_bytes());
        self.count(&line);
        if !line.is_empty() {
            self.last_lines.push_back(line);
            self.last_lines.drain(..self.last_lines.len().saturating_sub(LAST_LINES_MAX));
        }
    }

    /// A line without the sequences that control a terminal. `None` if it is blank.
    pub fn visible(line: &str) -> Option<String> {
        Some(plain(line.as_bytes())).filter(|line| !line.is_empty())
    }

    /// `None` if no known runner has reported.
    pub fn counts(&self) -> Option<Counts> {
        self.runners.counts()
    }

    /// The last lines that are not blank. An unknown runner has its summary there.
    pub fn last_lines(&self) -> impl Iterator<Item = &str> {
        self.last_lines.iter().map(String::as_str)
    }

    /// Takes a write to standard output, or to standard error.
    pub(crate) fn read(&mut self, is_error: bool, bytes: &[u8]) {
        for line in self.lines.split(usize::from(is_error), bytes) {
            self.count(&line);
        }
    }

    /// The failure that an exit code of 0 hides, such as a test that passed only in a retry.
    pub(crate) fn hidden_failure(&mut self) -> Option<String> {
        self.read(false, b"\n");
        self.read(true, b"\n");
        self.runners.hidden_failure()
    }

    fn count(&mut self, line: &str) {
        match self.sessions.read_line(line) {
            Origin::Unknown => _ = self.runners.read_line(line),
            Origin::Pytest => self.runners.read_line_of_pytest(line),
            Origin::Quoted => {}
        }
    }
}

const LAST_LINES_MAX: usize = 3;

#[cfg(test)]
mod tests {
    use super::Tally;

    /// Each row has the parts of an output, its counts, and whether an exit code of 0 would hide a failure.
    #[test]
    fn each_summary_of_the_command_counts_and_no_quoted_one() {
        const START: &str = "===== test session starts =====";
        const CAPTURED: &str = "----- Captured stdout call -----";
        const FAILS: &str = "FAILED t.py::a - assert 0\n===== 1 failed in 0.38s =====";
        const PASSES: &str = "===== 1 passed in 1.35s =====";
        let cases: [(&[&str], &str, bool); 12] = [
            (&[START, "===== 1 failed in 0.13s ====="], "0 tests passed, 1 failed", true),
            (&[".E  [100%]\n1 passed, 1 error in 0.17s"], "1 test passed, 1 failed", true),
            (&["Tests:       1 failed, 1 passed, 2 total"], "1 test passed, 1 failed", true),
            (&[r#""passes": 1,"#, r#""failures": 1,"#], "1 test passed, 1 failed", true),
            (&[START, FAILS, START, PASSES], "1 test passed, 1 failed", true),
            (&[CAPTURED, "1 failed in 1s", START, PASSES], "1 test passed, 1 failed", true),
            (&[START, PASSES, "Ran 1 test in 0.1s\nFAILED (failures=1)"], "1 test passed, 1 failed", true),
            (&[START, CAPTURED, START, CAPTURED, FAILS, PASSES], "1 test passed", false),
            (&[CAPTURED, START, FAILS, "1 passed in 1.35s"], "1 test passed", false),
            (&[START, "1 failed, 2 passed in 0.12s", PASSES], "1 test passed", false),
            (&[START, "--- FAIL: TestX (0.00s)\nFAIL", PASSES], "1 test passed", false),
            (&["x\nRan 1 test in 0.001s\nOK (expected failures=1)"], "0 tests passed, 1 skipped", false),
        ];
        for (parts, counts, hides_failure) in cases {
            let mut tally = Tally::default();
            tally.read(false, parts.join("\n").as_bytes());
            assert_eq!(tally.hidden_failure().is_some(), hides_failure, "{parts:?}");
            assert_eq!(tally.counts().unwrap().to_string(), counts, "{parts:?}");
        }
    }
}
