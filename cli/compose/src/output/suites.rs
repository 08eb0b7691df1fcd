//! Finds the failed tests in the output of pytest, unittest, `go test`, `cargo test`, `node --test`, Jest, Vitest,
//! Mocha, prove, and runners that print TAP, such as Bats.
//!
//! The last line of a suite is the same for each of its bugs. The output can be long, so this reads it line by line.

use samestep_sim::command::Complaint;

use super::closing::is_tally;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct FailedTest {
    name: String,
    /// The first line of its error, or no text.
    reason: String,
    /// The first lines and the last line of a test in Go, which prints its log and its errors alike.
    log: Vec<String>,
}

/// Reads one stream of one program.
#[derive(Debug, Default)]
pub(super) struct Suite {
    tests: Vec<FailedTest>,
    /// Whether Mocha has printed its summary, which its list of failures follows.
    is_mocha: bool,
    /// Number of tests before the last one that share its error. Vitest prints an error once for all its tests.
    sharers: usize,
    awaited: Option<Reason>,
    /// `go test -v` prints the errors before the result. These have the log of each running test.
    go_tests: Vec<FailedTest>,
    /// The open groups of `node --test`, each with its indentation.
    groups: Vec<(usize, String)>,
    /// The error in each section of pytest, by its heading. Its summary has only as much of it as fits a line.
    sections: Vec<(String, String)>,
    follows_error: bool,
    /// The words `FAILED` and `ERROR`, once pytest has listed such a test. Its option `-r` can leave those lists out.
    listed: [bool; 2],
    /// Whether a plan of TAP, such as `1..3`, was printed. It can precede the tests.
    has_plan: bool,
    /// Number of lines in which a runner has summed up its tests. Other programs print lines like those of a test.
    pub(super) summaries: usize,
}

/// The line that has the reason for the last test.
#[derive(Clone, Copy, Debug)]
enum Reason {
    Next,
    Go,
    Panic,
    Tap,
    Exception,
    /// The rest of the name comes first.
    Mocha,
}

impl Suite {
    /// The tests, without the groups that contain them, and without repetitions.
    pub(super) fn complaints(&self, is_usual: impl Fn(&str) -> bool) -> Vec<Complaint> {
        let adds_nothing = |index: usize, test: &FailedTest| {
            let is_part = |other: &FailedTest| {
                other.name.strip_prefix(&test.name).is_some_and(|rest| {
                    rest.starts_with('/') || rest.starts_with(" > ") || (rest.is_empty() && other != test)
                })
            };
            let is_group =
                test.reason.ends_with(" subtest failed") || test.reason.ends_with(" subtests failed");
            is_group
                || (test.reason.is_empty() && test.log.is_empty() && self.tests.iter().any(is_part))
                || self.tests[..index].contains(test)
        };
        let tests = self
            .tests
            .iter()
            .enumerate()
            .filter(|(index, test)| self.summaries > 0 && !adds_nothing(*index, test));
        tests.map(|(_, test)| test.complaint(&is_usual)).collect()
    }

    pub(super) const fn failed_tests(&self) -> usize {
        if self.summaries > 0 { self.tests.len() } else { 0 }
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
        self.has_plan |= line.strip_prefix("1..").is_some_and(|count| count.parse::<u32>().is_ok());
        self.summaries +=
            usize::from(self.has_plan && ["ok ", "not ok ", "1.."].iter().any(|it| line.starts_with(it)));
        if is_tally(line) && is_summary(line) {
            let listed = std::mem::take(&mut self.listed);
            for (heading, reason) in std::mem::take(&mut self.sections) {
                if !reason.is_empty() && !listed[usize::from(heading.starts_with("ERROR "))] {
                    self.add_test(FailedTest { reason, ..FailedTest::named(&heading) }, None);
                }
            }
        }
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

    fn add_test(&mut self, test: FailedTest, awaited: Option<Reason>) {
        self.awaited = awaited.filter(|_| self.tests.len() < TESTS_MAX);
        match self.tests.len() {
            ..TESTS_MAX => self.tests.push(test),
            TESTS_MAX => self.tests.push(FailedTest::named("further tests")),
            _ => {}
        }
    }

    /// Returns whether the line is a part of a test's name.
    fn read_mocha(&mut self, line: &str) -> bool {
        let text = line.trim_start();
        let after_number = line.strip_prefix("  ").filter(|it| it.starts_with(char::is_numeric));
        let after_number = after_number.map(|it| it.trim_start_matches(char::is_numeric));
        self.is_mocha |= after_number == Some(" failing");
        // Mocha's output ends with the stack of its last failure.
        self.summaries +=
            usize::from(self.is_mocha && (after_number.is_some() || line.starts_with("      at ")));
        let awaited = Some(if line.ends_with(':') { Reason::Next } else { Reason::Mocha });
        if let Some(name) = after_number.and_then(|it| it.strip_prefix(") ")).filter(|_| self.is_mocha) {
            self.add_test(FailedTest::named(name.trim_end_matches(':')), awaited);
        } else if let (Some(Reason::Mocha), Some(test)) = (self.awaited, self.tests.last_mut()) {
            test.name = format!("{} > {}", test.name, text.trim_end_matches(':'));
            self.awaited = awaited.filter(|_| !text.is_empty() && test.name.len() < super::LINE_BYTES_MAX);
        } else {
            return false;
        }
        true
    }

    fn take_go_test(&mut self, name: &str) -> FailedTest {
        let index = self.go_tests.iter().rposition(|test| test.name == name);
        index.map_or_else(|| FailedTest::named(name), |index| self.go_tests.remove(index))
    }

    /// `line` has no colours and no line break.
    pub(super) fn read_line(&mut self, line: &str) {
        let text = line.trim_start();
        self.read_context(line);
        if self.read_mocha(line) {
            return;
        }
        if let Some((name, reason, awaited)) = beginning(line) {
            self.listed[0] |= line.starts_with("FAILED ");
            self.listed[1] |= line.starts_with("ERROR ");
            let is_shared = line.starts_with(" FAIL  ") && matches!(self.awaited, Some(Reason::Next));
            self.sharers = if is_shared { self.sharers + 1 } else { 0 };
            let failed = if matches!(awaited, Some(Reason::Go)) {
                self.take_go_test(name)
            } else {
                let reason = self.error_of_section(name).unwrap_or_else(|| reason.to_owned());
                FailedTest { reason, ..FailedTest::named(&self.whole_name(name, line)) }
            };
            return self.add_test(failed, awaited);
        }
        self.summaries += usize::from((!self.tests.is_empty() && is_summary(line)) || line == "Result: FAIL");
        let of_go = go_message(line).map(|_| line);
        let reason = match self.awaited {
            _ if text.starts_with("=== ") => {
                // Parallel tests take turns.
                let running = self.take_go_test(text.rsplit(' ').next().unwrap_or_default());
                self.go_tests.drain(..self.go_tests.len().saturating_sub(TESTS_MAX));
                self.go_tests.push(running);
                self.awaited = None;
                None
            }
            None | Some(Reason::Mocha) => {
                self.go_tests
                    .last_mut()
                    .into_iter()
                    .zip(of_go)
                    .for_each(|(test, error)| test.add_error(error));
                None
            }
            Some(Reason::Go) => {
                let error = of_go.or(text.strip_prefix("panic: "));
                self.tests.last_mut().into_iter().zip(error).for_each(|(test, error)| test.add_error(error));
                None
            }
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
        if let Some(reason) = reason {
            for test in self.tests.iter_mut().rev().take(std::mem::take(&mut self.sharers) + 1) {
                reason.clone_into(&mut test.reason);
            }
            self.awaited = None;
        }
    }
}

impl FailedTest {
    fn named(name: &str) -> Self {
        Self { name: name.to_owned(), ..Self::default() }
    }

    fn add_error(&mut self, line: &str) {
        self.log.truncate(LOG_LINES_MAX);
        self.log.push(line.to_owned());
    }

    fn complaint(&self, is_usual: impl Fn(&str) -> bool) -> Complaint {
        // A test in Go goes on after an error, and its later errors follow from the first.
        let first = self.log.iter().find(|line| !is_usual(line)).or(self.log.last());
        let [first, last] = [first, self.log.last()].map(|line| line.map(|it| go_message(it).unwrap_or(it)));
        let reason = first.unwrap_or(&self.reason);
        let words = |reason: &str| {
            format!("FAILED {}{}{reason}", self.name, if reason.is_empty() { "" } else { " - " })
        };
        Complaint {
            words: Some(words(reason)),
            test: Some(self.name.clone()),
            reason: reason.to_owned(),
            former_words: last.map(words),
            is_nameless: false,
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
            let name = rest.strip_prefix("ok ")?.split_once(' ')?.1;
            (name.strip_prefix("- ").unwrap_or(name), "", Some(Reason::Tap))
        }
        "#" => (rest.strip_prefix("  Failed test ")?.trim_matches('\''), "", None),
        _ if first.starts_with('⎯')
            && ["Unhandled Rejection ", "Unhandled Error ", "Uncaught Exception "]
                .iter()
                .any(|it| rest.starts_with(it)) =>
        {
            ("outside of a test", "", Some(Reason::Next))
        }
        "●" if line.starts_with("  ●") && rest != "Console" => (rest, "", Some(Reason::Next)),
        "FAIL" if line.starts_with(" FAIL  ") => (rest.trim_start(), "", Some(Reason::Next)),
        "✖" if rest.ends_with("ms)") => (before_parenthesis(rest)?, "", Some(Reason::Next)),
        _ => return None,
    })
}

fn go_message(line: &str) -> Option<&str> {
    Some(line.strip_prefix("    ")?.split_once(".go:")?.1.split_once(": ")?.1)
}

fn is_summary(line: &str) -> bool {
    let of_pytest = line.trim_start_matches(['=', ' ']).starts_with(char::is_numeric)
        && line.contains(" in ")
        && (line.contains(" failed") || line.contains(" error"));
    of_pytest
        || line == "FAIL"
        || [
            "FAIL\t",
            "FAILED (",
            "test result: FAILED",
            "# fail ",
            "ℹ fail ",
            "Tests:  ",
            "⎯",
            "# Looks like you ",
        ]
        .iter()
        .any(|start| line.starts_with(start))
}

fn is_type_name(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|it| it.is_alphanumeric() || matches!(it, '.' | '_'))
}

const LOG_LINES_MAX: usize = 16;
const TESTS_MAX: usize = 1000;
