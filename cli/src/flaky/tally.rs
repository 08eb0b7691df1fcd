//! Reads from the summary of a test runner how many tests have passed. Most runners exit with 0 if all are skipped.

use std::collections::BTreeSet;

#[derive(Clone, Default)]
pub(super) struct Tally {
    /// `None` until a known runner has reported.
    counted: Option<u64>,
    /// The passed tests of Go that have no subtests. A test passes there even if all its subtests are skipped.
    go_tests: BTreeSet<String>,
    /// The passed tests in pytest's lines of progress, which `-qq` leaves as its only result.
    dots: Option<u64>,
    /// Whether the runner has said that the command selects no test.
    pub(super) selects_none: bool,
    /// The number in the last "Ran 3 tests" of unittest, which includes the skipped ones.
    ran: Option<u64>,
}

impl Tally {
    /// The number of passed tests. `None` if the output does not say.
    pub(super) fn passed(&self) -> Option<u64> {
        let of_go = if self.selects_none { 0 } else { self.go_tests.len() as u64 };
        self.counted.or(self.dots).map(|count| count.saturating_add(of_go))
    }

    pub(super) fn read_line(&mut self, line: &str) {
        let words: Vec<&str> =
            line.split([' ', '\t', ',', ';', '=', '(', ')']).filter(|it| !it.is_empty()).collect();
        if let ["---", result @ ("PASS:" | "SKIP:" | "FAIL:"), name, ..] =
            line.split_whitespace().collect::<Vec<_>>()[..]
        {
            name.match_indices('/').for_each(|(end, _)| _ = self.go_tests.remove(&name[..end]));
            self.go_tests.extend((result == "PASS:").then(|| name.to_owned()));
            self.counted.get_or_insert(0);
        } else if let Some(passed) = self.passed_in(&words) {
            self.counted = Some(self.counted.unwrap_or(0).saturating_add(passed));
        } else if line.ends_with("%]") && words[0].chars().all(|it| ".sxXFE".contains(it)) {
            *self.dots.get_or_insert(0) += words[0].matches('.').count() as u64;
        }
    }

    /// `None` unless the line reports tests.
    fn passed_in(&mut self, words: &[&str]) -> Option<u64> {
        let number = |word: &str| word.parse::<u64>().ok();
        let before_passed = || {
            words.windows(2).find(|pair| pair[1] == "passed").and_then(|pair| number(pair[0])).unwrap_or(0)
        };
        match *words {
            // Go, pytest, Jest and Vitest
            ["testing:", "warning:", "no", "tests", ..]
            | ["no", "tests", "ran", "in", _]
            | [_, "deselected", "in", _]
            | ["No", "tests" | "test", "found" | "files", ..] => {
                self.selects_none = true;
                Some(0)
            }
            // Cargo, Jest and Vitest
            ["test", "result:", ..] | ["Tests:" | "Tests", _, "passed" | "skipped" | "todo", ..] => {
                Some(before_passed())
            }
            // pytest
            [count, "passed" | "skipped" | "deselected" | "xfailed" | "xpassed", .., "in", _]
            | [count, "test" | "tests", "collected", "in", _] => number(count).map(|_| before_passed()),
            // Mocha, `node --test` and JUnit
            [count, "passing", ..]
            | ["\"passes\":", count]
            | ["#" | "ℹ", "pass", count]
            | ["[", count, "tests", "successful", "]"]
            | ["OK", count, "test" | "tests"] => number(count),
            // unittest
            ["Ran", count, "test" | "tests", "in", _] => {
                self.ran = number(count);
                None
            }
            ["OK", "skipped", count, ..] => self.ran.take()?.checked_sub(number(count)?),
            ["OK", ..] => self.ran.take(),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Tally;

    fn is_empty(output: &str) -> bool {
        let mut tally = Tally::default();
        output.lines().for_each(|line| tally.read_line(line));
        tally.passed() == Some(0)
    }

    #[test]
    fn each_runner_shows_whether_a_test_has_passed() {
        for (empty, passed) in [
            ("--- PASS: TestA (0.00s)\ntesting: warning: no tests to run\nPASS", "--- PASS: TestA (0.00s)"),
            ("--- SKIP: TestA (0.00s)\nPASS", "--- SKIP: TestA (0.00s)\n--- PASS: TestB (0.00s)"),
            ("test result: ok. 0 passed; 0 failed; 1 ignored", "test result: ok. 2 passed; 0 failed"),
            ("==== 1 skipped in 0.01s ====", "1 passed, 1 skipped in 0.01s"),
            ("3 tests collected in 0.01s", "== 2 passed in 0.01s =="),
            ("Ran 0 tests in 0.000s\nOK", "Ran 1 test in 0.000s\nOK"),
            ("Ran 2 tests in 0.000s\nOK (skipped=2)", "Ran 2 tests in 0.000s\nOK (skipped=1)"),
            ("  0 passing (1ms)", "  10 passing (1ms)"),
            (
                "--- PASS: TestA (0.00s)\n    --- SKIP: TestA/one (0.00s)",
                "--- PASS: TestA (0.00s)\n    --- PASS: TestA/one (0.00s)",
            ),
            ("ss    [100%]", "s.    [100%]"),
            ("# pass 0", "ℹ pass 1"),
            ("Tests:       2 skipped, 2 total", "Tests:       1 skipped, 1 passed, 2 total"),
            ("      Tests  1 skipped (1)", "      Tests  1 passed | 1 skipped (2)"),
            ("OK (0 tests)", "OK (1 test)"),
        ] {
            assert!(is_empty(empty), "{empty}");
            assert!(!is_empty(passed), "{passed}");
        }
        assert!(!is_empty("OK\nthe output of another program"));
    }
}
