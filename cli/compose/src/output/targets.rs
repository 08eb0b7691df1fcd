//! Separates the errors of the targets that fail in one `make -k` or `make -j`. Otherwise the last would hide the others.

use std::mem::take;
use std::time::Duration;

use super::closing::is_closing_after_suite;
use super::error_line::error_line;
use super::tail::Tail;

/// Reads both streams of one program.
#[derive(Debug, Default)]
pub(super) struct Targets {
    failed: Vec<FailedTarget>,
    /// The output since the last failed target, or since the last summary of a suite.
    output: Tail,
    /// The depth of the make that has reported the last failure, and the number of failed tests until then.
    depth: u32,
    failed_tests: usize,
}

#[derive(Debug)]
struct FailedTarget {
    output: Tail,
    /// The line of make. `None` if failed tests explain it.
    line: Option<String>,
}

impl Targets {
    /// `failed_tests` counts all that the program has printed so far.
    pub(super) fn read_line(&mut self, line: &str, is_summary: bool, failed_tests: usize) {
        if let Some(depth) = depth_of_failure(line) {
            let line = (failed_tests == self.failed_tests).then(|| line.to_owned());
            let target = FailedTarget { output: take(&mut self.output), line };
            // An outer make repeats the failure of an inner one.
            if depth >= self.depth && self.failed.len() < TARGETS_MAX {
                self.failed.push(target);
            }
            self.depth = depth;
            self.failed_tests = failed_tests;
        } else if is_summary {
            self.output = Tail::default();
        } else {
            self.output.append(Duration::ZERO, line.as_bytes());
            self.output.append(Duration::ZERO, b"\n");
        }
    }

    /// Empty unless several targets have failed.
    pub(super) fn errors(&self, is_usual: impl Fn(&str) -> bool) -> Vec<String> {
        let error = |target: &FailedTarget| {
            let own = target.output.filtered(|_, line| !is_closing_after_suite(line) && !is_usual(line));
            error_line(&own.text()).or_else(|| target.line.clone())
        };
        self.failed.iter().filter(|_| self.failed.len() > 1).filter_map(error).collect()
    }
}

/// Reads a line such as `make[1]: *** [Makefile:2: check] Error 1`.
fn depth_of_failure(line: &str) -> Option<u32> {
    let (depth, _) = line.strip_prefix("make").or(line.strip_prefix("gmake"))?.split_once(": *** [")?;
    if depth.is_empty() { Some(0) } else { depth.trim_matches(['[', ']']).parse().ok() }
}

const TARGETS_MAX: usize = 256;
