//! Forwards the lines of a program, and keeps the last ones for its error.

use std::io;

use super::Reporter;
use super::panics::Panic;
use crate::linux::advice::Advice;
use crate::linux::execution::lines::without_colours;
use crate::linux::wire::{Errno, Stream};

pub(super) struct FailedOpen {
    pub(super) path: String,
    pub(super) errno: Errno,
    /// Whether the program has not waited since.
    pub(super) is_last_step: bool,
}

impl Reporter {
    /// Ends the output, and returns the last part of standard error. It names the path of a failed open(2) if the
    /// program ended right after it, or printed its error.
    pub(in crate::linux::execution) fn errors(&mut self) -> String {
        self.lines.finish().into_iter().for_each(|(stream, line)| self.emit(stream, &line));
        let mut errors = std::mem::take(&mut self.errors);
        if errors.is_empty() {
            errors.extend(self.last_output.drain(..).map(|line| line + "\n"));
        }
        if let Some(failed) = &self.failed_open
            && (failed.is_last_step || failed.is_printed_in(&errors))
        {
            errors = format!("{errors}note: {}\n", failed.describe());
        }
        if self.executable.is_some() && errors.contains("error while loading shared libraries") {
            let setting = Advice::Share.text(self.is_service);
            errors = format!(
                "{errors}note: the node sees a library outside of the system's directories only with {setting}\n"
            );
        }
        errors
    }

    pub(super) fn emit(&mut self, stream: Stream, line: &str) {
        (self.output.on_line)(line);
        let line = &without_colours(line);
        if !line.is_empty() {
            self.simulator.iter().for_each(|it| it.print_line(line));
        }
        if stream == Stream::Stdout && self.executable.is_some() {
            self.last_output.push_back(line.clone());
            self.last_output.drain(..self.last_output.len().saturating_sub(OUTPUT_LINES_MAX));
        }
        if stream == Stream::Stderr && self.executable.is_some() {
            match (Panic::parse(line), self.printed_panics.last_mut()) {
                (Some(panic), _) => self.printed_panics.push(panic),
                (None, Some(last)) if last.message.is_empty() => last.message.clone_from(line),
                (None, _) => {}
            }
        }
        if stream == Stream::Stderr {
            self.errors.push_str(line);
            self.errors.push('\n');
            let excess = self.errors.len().saturating_sub(ERRORS_BYTES_MAX);
            let start = (excess..self.errors.len()).find(|index| self.errors.is_char_boundary(*index));
            self.errors.drain(..start.unwrap_or(0));
        }
    }
}

impl FailedOpen {
    pub(super) fn describe(&self) -> String {
        format!("the program could not open {:?}: {}", self.path, io::Error::from_raw_os_error(self.errno))
    }

    /// Whether a text has the `Display` or the `Debug` form of the error.
    fn is_printed_in(&self, text: &str) -> bool {
        [format!("(os error {})", self.errno), format!("code: {},", self.errno)]
            .iter()
            .any(|form| text.contains(form))
    }
}

/// Enough for a panic message with a backtrace.
const ERRORS_BYTES_MAX: usize = 16 * 1024;
const OUTPUT_LINES_MAX: usize = 5;
