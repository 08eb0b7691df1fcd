//! The tests that ran in the run without faults. A pass says nothing about the others.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use samestep_compose::{Counts, LoneCommand, Tally};
use samestep_sim::command::{Listener, Note, NoteKind};

use super::build::Program;

/// Reads the output of one program.
pub(super) struct Extent {
    tally: Arc<Mutex<Tally>>,
    /// The last lines that are not blank.
    lines: Arc<Mutex<VecDeque<String>>>,
    is_of_go: bool,
}

impl Extent {
    pub(super) fn of(program: &Program) -> Self {
        Self { tally: Arc::default(), lines: Arc::default(), is_of_go: program.is_of_go() }
    }

    pub(super) fn listener(&self) -> Listener {
        let (tally, lines) = (Arc::clone(&self.tally), Arc::clone(&self.lines));
        Listener::new(move |line| {
            if let (LoneCommand::NODE, Ok(mut tally), Ok(mut lines)) = (line.node, tally.lock(), lines.lock())
            {
                tally.read_line(line.text);
                lines.extend(Tally::visible(line.text));
                if lines.len() > LINES_MAX {
                    lines.pop_front();
                }
            }
        })
    }

    /// The end of the output, indented.
    pub(super) fn last_output(&self) -> String {
        self.lines.lock().iter().flat_map(|it| it.iter()).flat_map(|line| ["  ", line, "\n"]).collect()
    }

    /// `None` if the runner is unknown.
    pub(super) fn counts(&self) -> Option<Counts> {
        self.reported().or(self.is_of_go.then(Counts::default))
    }

    /// Whether the program has ended before its runner began, as Go's `TestMain` can.
    pub(super) fn has_ended_early(&self) -> bool {
        self.is_of_go && self.reported().is_none()
    }

    /// For an unknown runner, the user must judge whether a test ran.
    pub(super) fn doubt(&self) -> Option<Note> {
        let tally = self.tally.lock().ok().filter(|it| !self.is_of_go && it.counts().is_none())?;
        let shorten = |line: &str| match line.char_indices().nth(LINE_CHARS_MAX) {
            Some((end, _)) => format!("`{}..`", &line[..end]),
            None => format!("`{line}`"),
        };
        let lines: Vec<String> =
            tally.last_lines().map(|line| shorten(&samestep_secrets::mask(line.trim_start()))).collect();
        let ending = if lines.is_empty() {
            "The output is empty".to_owned()
        } else {
            format!("The output ends with {}", lines.join(", "))
        };
        Some(NoteKind::NotChecked.keyed(UNKNOWN_RUNNER, format!("{UNKNOWN_RUNNER}. {ending}")))
    }

    fn reported(&self) -> Option<Counts> {
        self.tally.lock().ok()?.counts()
    }
}

pub(super) fn warning_of_skips(Counts { skipped, .. }: Counts) -> Option<Note> {
    let tests = if skipped == 1 { "1 test was".to_owned() } else { format!("{skipped} tests were") };
    (skipped > 0).then(|| {
        NoteKind::Warning.note(format!("{tests} skipped. Check that the flaky test is among those that ran"))
    })
}

const UNKNOWN_RUNNER: &str = "whether a test ran, because the output has no summary of a known test runner";
const LINES_MAX: usize = 40;
const LINE_CHARS_MAX: usize = 120;
