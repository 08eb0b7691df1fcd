//! Finds the failed tests in the output of pytest, unittest, `go test`, `cargo test` and `node --test`.
//!
//! The last line of a suite is the same for each of its bugs. The output can be long, so this reads it line by line.

use std::fmt;

use super::words::error_line;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FailedTest {
    pub(crate) name: String,
    /// The first line of its error, or no text.
    pub(crate) reason: String,
}

/// Reads one stream of one program.
#[derive(Debug, Default)]
pub(crate) struct Suite {
    tests: Vec<FailedTest>,
    /// The beginning of the unfinished line.
    line: Vec<u8>,
    awaited: Option<Reason>,
    /// `go test -v` prints the error before the result.
    go_error: String,
    /// The open groups of `node --test`, each with its indentation.
    groups: Vec<(usize, String)>,
    /// The error in each section of pytest, by its heading. Its summary has only as much of it as fits a line.
    sections: Vec<(String, String)>,
    follows_error: bool,
    /// Number of lines in which a runner has summed up its tests. Other programs print lines like those of a test.
    pub(crate) summaries: usize,
}

/// The line that has the reason for the last test.
#[derive(Clone, Copy, Debug)]
enum Reason {
    Next,
    Go,
    Panic,
    Tap,
    Exception,
}

impl Suite {
    pub(crate) fn read(&mut self, bytes: &[u8]) {
        for part in bytes.split_inclusive(|byte| *byte == b'\n') {
            self.line.extend_from_slice(&part[..part.len().min(LINE_BYTES_MAX - self.line.len())]);
            if part.ends_with(b"\n") {
                let mut line = std::mem::take(&mut self.line);
                self.read_line(without_colours(&String::from_utf8_lossy(&line)).trim_end());
                line.clear();
                self.line = line;
            }
        }
    }

    /// The tests, without the groups that contain them, and without repetitions.
    pub(crate) fn failed_tests(&self) -> Vec<FailedTest> {
        let adds_nothing = |index: usize, test: &FailedTest| {
            let is_part = |other: &FailedTest| {
                other.name.strip_prefix(&test.name).is_some_and(|rest| {
                    rest.starts_with('/') || rest.starts_with(" > ") || (rest.is_empty() && other != test)
                })
            };
            let is_group =
                test.reason.ends_with(" subtest failed") || test.reason.ends_with(" subtests failed");
            is_group
                || (test.reason.is_empty() && self.tests.iter().any(is_part))
                || self.tests[..index].contains(test)
        };
        let tests = self
            .tests
            .iter()
            .enumerate()
            .filter(|(index, test)| self.summaries > 0 && !adds_nothing(*index, test));
        tests.map(|(_, test)| test.clone()).collect()
    }

    /// Keeps the lines that say more about a later one.
    fn read_context(&mut self, line: &str) {
        let text = line.trim_start();
        if let Some(group) = text.strip_prefix("# Subtest: ").or(text.strip_prefix("▶ ")) {
            let depth = line.len() - text.len();
            self.groups.retain(|(outer, _)| *outer < depth);
            self.groups.push((depth, group.to_owned()));
        }
        let heading = line.trim_matches(['_', ' ']);
        if line.starts_with('_')
            && line.ends_with('_')
            && !heading.is_empty()
            && self.sections.len() < TESTS_MAX
        {
            self.sections.push((heading.to_owned(), String::new()));
        }
        let error = line.strip_prefix("E   ").or((line == "E").then_some(""));
        if let Some((error, (_, kept))) = error.filter(|_| !self.follows_error).zip(self.sections.last_mut())
        {
            error.trim().clone_into(kept);
        }
        self.follows_error = error.is_some();
    }

    /// Removes the section of this test of pytest.
    fn error_of_section(&mut self, name: &str) -> Option<String> {
        let wanted = name.split_once("::")?.1.replace("::", ".");
        let index =
            self.sections.iter().position(|(heading, error)| *heading == wanted && !error.is_empty())?;
        Some(self.sections.remove(index).1)
    }

    /// The name with its groups. After its summary, `node --test` repeats each test without them, which replaces the first.
    fn whole_name(&mut self, name: &str, line: &str) -> String {
        let is_same = |test: &FailedTest| test.name.rsplit(" > ").next() == Some(name);
        if self.summaries > 0
            && line.starts_with('✖')
            && let Some(index) = self.tests.iter().position(is_same)
        {
            return self.tests.remove(index).name;
        }
        let groups = self.groups.iter().filter(|(depth, _)| *depth < line.len() - line.trim_start().len());
        groups.map(|(_, group)| group.as_str()).chain([name]).collect::<Vec<_>>().join(" > ")
    }

    fn read_line(&mut self, line: &str) {
        let text = line.trim_start();
        self.read_context(line);
        if let Some((name, reason, awaited)) = beginning(line) {
            let reason = if matches!(awaited, Some(Reason::Go)) {
                std::mem::take(&mut self.go_error)
            } else {
                self.error_of_section(name).unwrap_or_else(|| reason.to_owned())
            };
            let name = self.whole_name(name, line);
            self.awaited = awaited.filter(|_| self.tests.len() < TESTS_MAX);
            match self.tests.len() {
                ..TESTS_MAX => self.tests.push(FailedTest { name, reason }),
                TESTS_MAX => {
                    self.tests.push(FailedTest { name: "further tests".to_owned(), reason: String::new() });
                }
                _ => {}
            }
            return;
        }
        self.summaries += usize::from(!self.tests.is_empty() && is_summary(line));
        let of_go = line
            .strip_prefix("    ")
            .and_then(|it| it.split_once(".go:")?.1.split_once(": "))
            .map(|(_, error)| error);
        let reason = match self.awaited {
            _ if text.starts_with("=== ") => {
                self.go_error.clear();
                self.awaited = None;
                None
            }
            None => {
                of_go.inspect(|error| (*error).clone_into(&mut self.go_error));
                None
            }
            // The last line of a test's log is mostly its error.
            Some(Reason::Go) => of_go.or(text.strip_prefix("panic: ")),
            Some(Reason::Next) if text.starts_with(['✔', '▶', 'ℹ', '﹣']) => Some(""),
            Some(Reason::Next) => Some(text).filter(|text| !text.is_empty()),
            Some(Reason::Panic | Reason::Tap) if text.contains(" panicked at ") || text == "error: |-" => {
                self.awaited = Some(Reason::Next);
                None
            }
            Some(Reason::Panic) => text.strip_prefix("Error: "),
            Some(Reason::Tap) => text.strip_prefix("error: ").map(|it| it.trim_matches('\'')),
            Some(Reason::Exception) => Some(line).filter(|it| it.split(':').next().is_some_and(is_type_name)),
        };
        if let Some((reason, test)) = reason.zip(self.tests.last_mut()) {
            reason.clone_into(&mut test.reason);
            self.awaited = self.awaited.filter(|it| matches!(it, Reason::Go));
        }
    }
}

/// If the line reports a failed test, returns its name, and its reason or the way to find that.
fn beginning(line: &str) -> Option<(&str, &str, Option<Reason>)> {
    let text = line.trim_start();
    let (first, rest) = text.split_once(' ')?;
    let before_parenthesis = |text| str::rsplit_once(text, " (").map(|(name, _)| name);
    Some(match first {
        "FAILED" | "ERROR" if line == text && rest.split([' ', ':']).next()?.rsplit_once('.')?.1 == "py" => {
            let (name, reason) = rest.split_once(" - ").unwrap_or((rest, ""));
            // pytest cuts the line at the width of the terminal.
            let cut =
                reason.strip_suffix("...").map(|start| start.rsplit_once(' ').map_or("", |(words, _)| words));
            (name, cut.unwrap_or(reason), None)
        }
        "FAIL:" | "ERROR:" if rest.split_once(" (").is_some_and(|(name, _)| is_type_name(name)) => {
            (rest, "", Some(Reason::Exception))
        }
        "---" => (before_parenthesis(rest.strip_prefix("FAIL: ")?)?, "", Some(Reason::Go)),
        "test" => (rest.strip_suffix(" ... FAILED")?, "", None),
        "----" => (rest.strip_suffix(" stdout ----")?, "", Some(Reason::Panic)),
        "not" if !rest.contains(" # TODO") => {
            (rest.strip_prefix("ok ")?.split_once(" - ")?.1, "", Some(Reason::Tap))
        }
        "✖" if rest.ends_with("ms)") => (before_parenthesis(rest)?, "", Some(Reason::Next)),
        _ => return None,
    })
}

/// The last message in the output after a summary, unless it is the runner's. A script can fail in another way later.
pub(crate) fn later_words(output: &str) -> Option<String> {
    let is_of_runner =
        |line: &&str| TRAILERS.iter().any(|start| line.starts_with(start)) || line.ends_with(" failed:");
    error_line(
        &without_colours(output).lines().filter(|line| !is_of_runner(line)).collect::<Vec<_>>().join("\n"),
    )
}

fn is_summary(line: &str) -> bool {
    let of_pytest = line.trim_start_matches(['=', ' ']).starts_with(char::is_numeric)
        && line.contains(" in ")
        && (line.contains(" failed") || line.contains(" error"));
    of_pytest
        || line == "FAIL"
        || ["FAIL\t", "FAILED (", "test result: FAILED", "# fail ", "ℹ fail "]
            .iter()
            .any(|start| line.starts_with(start))
}

fn is_type_name(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|it| it.is_alphanumeric() || matches!(it, '.' | '_'))
}

fn without_colours(line: &str) -> std::borrow::Cow<'_, str> {
    let Some((start, rest)) = line.split_once('\u{1b}') else { return line.into() };
    let parts = rest.split('\u{1b}').map(|part| part.split_once('m').map_or(part, |(_, text)| text));
    [start].into_iter().chain(parts).collect()
}

/// The name in a message that ends with a [`FailedTest`].
pub(super) fn name_in(message: &str) -> Option<&str> {
    message.split_once("FAILED ")?.1.split(" - ").next()
}

impl fmt::Display for FailedTest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "FAILED {}{}{}", self.name, if self.reason.is_empty() { "" } else { " - " }, self.reason)
    }
}

const TRAILERS: [&str; 11] = [
    "# ",
    "ℹ ",
    "✖ ",
    "test ",
    "running ",
    "error: test failed",
    "ok  ",
    "?  ",
    "coverage: ",
    "npm ",
    "make",
];
const LINE_BYTES_MAX: usize = 1000;
const TESTS_MAX: usize = 1000;

#[cfg(test)]
mod tests {
    #[test]
    fn each_failed_test_has_its_name_and_its_reason() {
        let cases: [(&str, &[&str]); 11] = [
            (
                "__ T.a __\nE   KeyError: 7\nE   more\nFAILED t.py::T::a\n1 failed in 1s\n",
                &["t.py::T::a - KeyError: 7"],
            ),
            (
                "# Subtest: all\n  # Subtest: a\n  not ok 1 - a\n    error: 'lost'\n# fail 1\n",
                &["all > a - lost"],
            ),
            ("▶ x\n  ✖ a (1ms)\n✖ x (1ms)\nℹ fail 1\n✖ a (1ms)\n  lost\n", &["x > a - lost"]),
            (
                "FAILED t.py::a[1] - assert 1 == 2\nERROR t.py::b - OSError: it is lo...\n== 1 failed, 1 error in 1s ==\n",
                &["t.py::a[1] - assert 1 == 2", "t.py::b - OSError: it is"],
            ),
            (
                "FAIL: test_a (T)\n---\nTraceback (most recent call last):\n  File t\nKeyError: 7\nFAILED (errors=1)\n",
                &["test_a (T) - KeyError: 7"],
            ),
            (
                "--- FAIL: A (0.0s)\n    --- FAIL: A/b (0.0s)\n        a.go:3: try\n        a.go:4: lost\nFAIL\n",
                &["A/b - lost"],
            ),
            (
                "=== RUN A\n    a.go:3: lost\n--- FAIL: A (0.0s)\n=== RUN B\n    a.go:9: fine\nFAIL\n",
                &["A - lost"],
            ),
            (
                "test a ... FAILED\n---- a stdout ----\nthread 'a' panicked at a.rs:1:1:\nlost\ntest result: FAILED.\n",
                &["a - lost"],
            ),
            (
                "  not ok 1 - a\n    error: |-\n      lost\nnot ok 1 - all\n  error: '1 subtest failed'\n# fail 1\n",
                &["a - lost"],
            ),
            ("\u{1b}[31m✖ a (1.5ms)\u{1b}[0m\nℹ fail 1\n✖ a (1.5ms)\n  Error: lost\n", &["a - Error: lost"]),
            ("ERROR main.py:7 - refused\nan order is lost\n", &[]),
        ];
        for (output, expected) in cases {
            let mut suite = super::Suite::default();
            output.as_bytes().chunks(5).for_each(|part| suite.read(part));
            let found: Vec<_> =
                suite.failed_tests().iter().map(|it| it.to_string().replace("FAILED ", "")).collect();
            assert_eq!(found, expected);
        }
    }
}
