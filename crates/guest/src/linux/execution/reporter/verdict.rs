//! The verdict on a program that has ended, and the errors that fail a whole run.

use samestep_provider_traits::simulator::Simulator;

use super::{Reporter, waiting_threads};
use crate::error::RunError;
use crate::linux::advice::Advice;
use crate::linux::erased::Providers;
use crate::linux::execution::symbols::{CallSite, call_site};
use crate::linux::kernel::is_crash;
use crate::linux::wire::ExitReason;

impl Reporter {
    pub(in crate::linux::execution) fn verdict(mut self, exit_reason: ExitReason) -> Result<(), RunError> {
        let errors = self.errors();
        if matches!(exit_reason, ExitReason::Exited(1..) | ExitReason::Signal(_)) {
            self.main_panics.clear();
        }
        Err(match exit_reason {
            ExitReason::Exited(0) => return self.judge_main_panics(),
            ExitReason::Exited(code) => RunError::Exited { code, errors },
            ExitReason::Signal(signal) => {
                let error = RunError::Signal { signal: signal.into(), errors: errors.clone() };
                // The supervisor of a Compose file judges the exits of its services.
                if self.restarts && is_crash(signal) && !self.restarts_on_panic && !self.is_service {
                    self.fail_unless_known(RunError::Signal { signal: signal.into(), errors })?;
                } else if self.restarts {
                    self.providers
                        .warn(&format!("signal {signal}"), &format!("a restart hid an error: {error}"));
                }
                error
            }
            // On Linux the process would hang, and no supervisor would restart it.
            ExitReason::Deadlock(threads) => {
                self.simulator.iter().for_each(|it| it.note_deadlock());
                self.fail_if_hidden(RunError::Deadlock { threads: waiting_threads(threads) })
            }
            ExitReason::NotImplemented { call, stack } => self.fail(match call_site(&stack) {
                // The standard library prepares a child process, such as by a socket to it.
                CallSite { operation, caller }
                    if operation.starts_with("process::") && self.executable.is_none() =>
                {
                    RunError::ChildProcess { call: operation, caller }
                }
                CallSite { caller, .. } => RunError::NotImplemented { call, caller },
            }),
            ExitReason::ChildProcess { call, stack } => {
                self.fail(RunError::ChildProcess { call, caller: call_site(&stack).caller })
            }
            ExitReason::NotExecutable(reason) => {
                self.fail(RunError::Executable { path: self.executable.clone().unwrap_or_default(), reason })
            }
            ExitReason::Stuck { stack } => {
                self.fail(RunError::Stuck { caller: call_site(&stack).caller, limit: self.compute_limit })
            }
        })
    }

    /// The error of a process that ended without a last turn, which may have had a failed check.
    pub(in crate::linux::execution) fn lost(mut self, signal: Option<i32>, has_overflowed: bool) -> RunError {
        let errors = self.errors();
        self.fail_if_hidden(if has_overflowed {
            RunError::Signal { signal: libc::SIGSEGV, errors: errors + "a thread has overflowed its stack\n" }
        } else {
            RunError::Signal { signal: signal.unwrap_or(0), errors }
        })
    }

    fn fail_if_hidden(&self, error: RunError) -> RunError {
        if self.restarts { self.fail(error) } else { error }
    }

    /// Fails the whole run with an error that a restart of the program must not hide.
    pub(in crate::linux::execution) fn fail(&self, error: RunError) -> RunError {
        self.fail_with_advice(error, "")
    }

    /// Fails the whole run with a panic or a crash, unless the test accepts its cause. The supervisor of a Compose file
    /// decides that at the end of the run.
    pub(super) fn fail_unless_known(&self, error: RunError) -> Result<(), RunError> {
        let advice = match self.simulator.as_ref().filter(|_| !self.is_service) {
            Some(simulator) => match simulator.excuse(&cause_of(&error), &error.to_string()) {
                Ok(()) => return Ok(()),
                Err(advice) => advice,
            },
            None => format!("\n    {}", Advice::AcceptCause.text(self.is_service)),
        };
        Err(self.fail_with_advice(error, &advice))
    }

    fn fail_with_advice(&self, error: RunError, advice: &str) -> RunError {
        // Tests that skip on such a machine look at this error.
        if matches!(error, RunError::Unsupported(_)) {
            return error;
        }
        let cause = cause_of(&error);
        if let (RunError::Deadlock { .. }, Some(simulator)) = (&error, &self.simulator) {
            simulator.note_deadlock();
        }
        let source = std::error::Error::source(&error).map_or_default(|source| format!(": {source}"));
        let message = match &error {
            // A service has no setting for the limit.
            RunError::Stuck { caller, limit } if self.is_service => {
                format!("the program computed for {limit:?} without a system call, in {caller}")
            }
            _ => format!("{error}{source}{advice}"),
        };
        self.deliver(
            |providers| providers.fail(&cause, &message),
            |simulator| simulator.fail(&cause, &message),
        );
        error
    }

    /// Passes a verdict to the providers. If they do not forward it to the simulator, passes it there too.
    fn deliver(&self, to_providers: impl FnOnce(&Providers), to_simulator: impl FnOnce(&dyn Simulator)) {
        let Some(simulator) = &self.simulator else { return to_providers(&self.providers) };
        let count = simulator.verdict_count();
        to_providers(&self.providers);
        if simulator.verdict_count() == count {
            to_simulator(simulator.as_ref());
        }
    }
}

fn cause_of(error: &RunError) -> String {
    match error {
        RunError::NotImplemented { call, .. } | RunError::ChildProcess { call, .. } => call.clone(),
        RunError::Panicked { location, .. } => format!("panicked at {location}"),
        RunError::Stuck { .. } => "stuck".to_owned(),
        RunError::Deadlock { .. } => "deadlock".to_owned(),
        RunError::Signal { signal, .. } => format!("signal {signal}"),
        _ => error.to_string(),
    }
}
