//! The panics and crashed children that a program survives.

use super::{Reporter, name};
use crate::error::RunError;

pub(super) struct Panic {
    pub(super) thread: String,
    pub(super) location: String,
    pub(super) message: String,
}

impl Reporter {
    /// A panic of `main` can still end the program. In a Compose file, an exit is the supervisor's to judge, and a script
    /// may run a command again after its panic.
    pub(super) fn handle_panic(&mut self, panic: Panic, is_survived: bool) -> Result<(), RunError> {
        let is_of_main = panic.thread == "main";
        let is_hidden = if self.is_service {
            is_survived && !is_of_main
        } else {
            self.restarts && !self.restarts_on_panic || !is_of_main
        };
        if is_hidden && !self.may_panic() {
            return self.fail_unless_known(panic.into());
        }
        if self.restarts && (self.is_service || self.may_panic()) {
            self.warn_of_panic(&panic, "went on, or was restarted");
        } else if !is_of_main {
            self.warn_of_panic(&panic, "went on");
        } else if self.main_panics.iter().all(|earlier| earlier.location != panic.location) {
            self.main_panics.push(panic);
        }
        Ok(())
    }

    /// Judges the panics of `main` with which the program has not ended.
    pub(super) fn judge_main_panics(&mut self) -> Result<(), RunError> {
        for panic in std::mem::take(&mut self.main_panics) {
            if self.allows_panics || self.is_service {
                self.warn_of_panic(&panic, "did not exit with this panic");
            } else {
                self.fail_unless_known(panic.into())?;
            }
        }
        Ok(())
    }

    /// After a fault, a server of a Compose file may abort a child on purpose, as PostgreSQL does after a failed sync.
    pub(super) fn handle_crashed_child(&self, signal: i32, text: &str) -> Result<(), RunError> {
        let is_defect = matches!(signal, libc::SIGSEGV | libc::SIGILL | libc::SIGFPE);
        let may_abort = self.is_service && self.has_faults();
        if !self.may_panic() && (is_defect || !may_abort) {
            return self.fail_unless_known(RunError::Signal { signal, errors: text.to_owned() });
        }
        self.providers.warn(text, &format!("{text}. The program went on"));
        Ok(())
    }

    /// Whether any panic or crash is only a warning. A restart excuses those only after a fault.
    fn may_panic(&self) -> bool {
        self.allows_panics || self.restarts_on_panic && self.has_faults()
    }

    fn has_faults(&self) -> bool {
        self.simulator.as_ref().is_some_and(|it| it.has_faults())
    }

    fn warn_of_panic(&self, Panic { thread, location, message }: &Panic, outcome: &str) {
        let text =
            format!("thread {:?} panicked at {location}: {message}. The program {outcome}", name(thread));
        self.providers.warn(location, &text);
    }
}

impl From<Panic> for RunError {
    fn from(Panic { thread, location, message }: Panic) -> Self {
        Self::Panicked { thread: name(&thread).to_owned(), location, message }
    }
}

impl Panic {
    /// Reads the first line that Rust's standard library prints: `thread 'main' (7) panicked at src/main.rs:2:5:`.
    pub(super) fn parse(line: &str) -> Option<Self> {
        let (thread, location) =
            line.strip_prefix("thread '")?.strip_suffix(':')?.split_once(" panicked at ")?;
        Some(Self {
            thread: thread.rsplit_once('\'')?.0.to_owned(),
            location: location.to_owned(),
            message: String::new(),
        })
    }
}
