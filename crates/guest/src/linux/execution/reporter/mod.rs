//! Passes the reports of a program on to the providers and the simulator.

mod output;
mod panics;
mod verdict;

use std::collections::{BTreeSet, VecDeque};
use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use samestep_provider_traits::simulator::{self, Simulator, ThreadEvent};

use self::output::FailedOpen;
use self::panics::Panic;
use super::inputs::{self, Inspected};
use super::lines::Lines;
use super::symbols::{CallSite, UNKNOWN_CALLER, call_site, identity, is_resumed_panic, own_frames};
use crate::error::{RunError, WaitingThread};
use crate::linux::advice::Advice;
use crate::linux::erased::Providers;
use crate::linux::wire::{BlockedThread, Errno, ExitReason, Report, Stack, Step, Stream};
use crate::service::Tracer;
use crate::settings::{Main, Output, Settings};

#[expect(clippy::struct_excessive_bools, reason = "the settings are independent of each other")]
pub(super) struct Reporter {
    providers: Providers,
    simulator: Option<Rc<dyn Simulator>>,
    output: Output,
    tracer: Option<Tracer>,
    lines: Lines,
    /// The last part of standard error.
    errors: String,
    /// The last lines of an executable's standard output. Many servers write their log there.
    last_output: VecDeque<String>,
    failed_open: Option<FailedOpen>,
    /// The signals of the test that had no effect, because the program is process 1.
    pub(super) discarded: BTreeSet<u8>,
    /// The waits in the last description.
    waits: Vec<String>,
    /// Panics of `main` after which the program has waited. It may still end with them, as in `thread::scope`.
    main_panics: Vec<Panic>,
    allows_panics: bool,
    fails_on_unsupported: bool,
    /// Whether a restart hides the error of the program.
    restarts: bool,
    restarts_on_panic: bool,
    is_service: bool,
    pub(super) is_recorded: bool,
    compute_limit: Duration,
    executable: Option<PathBuf>,
    /// The executables and libraries that were loaded.
    loaded: BTreeSet<Vec<u8>>,
    /// The panics that an executable has printed in this turn. The last one may still lack its message.
    printed_panics: Vec<Panic>,
    /// The threads of a program that has a deadlock, unless the test sends it a signal.
    stalled: Option<Vec<BlockedThread>>,
}

impl Reporter {
    pub(super) fn new<F>(
        providers: Providers,
        main: &Main<F>,
        output: Output,
        settings: &Settings,
        restarts: bool,
        restarts_on_panic: bool,
    ) -> Self {
        Self {
            providers,
            simulator: simulator::current(),
            output,
            tracer: settings.service.tracer.clone(),
            lines: Lines::default(),
            discarded: BTreeSet::new(),
            errors: String::new(),
            last_output: VecDeque::new(),
            failed_open: None,
            waits: Vec::new(),
            main_panics: Vec::new(),
            allows_panics: settings.allows_panics,
            fails_on_unsupported: settings.fails_on_unsupported,
            restarts,
            restarts_on_panic,
            is_recorded: settings.service.is_recorded,
            is_service: settings.service.is_compose,
            compute_limit: settings.compute_limit,
            executable: if let Main::Executable(path) = main { Some(path.clone()) } else { None },
            loaded: BTreeSet::new(),
            printed_panics: Vec::new(),
            stalled: None,
        }
    }

    /// Passes on the reports of a turn that ended with `step`.
    pub(super) fn take(&mut self, reports: Vec<Report>, step: &Step) -> Result<(), RunError> {
        let (mut panics, mut unwinding) = (Vec::new(), Vec::new());
        for report in reports {
            match report {
                Report::Output { stream, bytes } => {
                    let writer = &mut self.output.writers[usize::from(stream == Stream::Stderr)];
                    writer.write_all(&bytes).and_then(|()| writer.flush()).map_err(RunError::Process)?;
                    self.lines.push(stream, &bytes).iter().for_each(|line| self.emit(stream, line));
                }
                Report::Call(line) => match &self.tracer {
                    Some(Tracer(on_call)) => {
                        let time = simulator::current().map(|it| it.simulation_time());
                        on_call(time.unwrap_or_else(|| self.providers.time().now()), &line);
                    }
                    None => self.emit(Stream::Stdout, &line),
                },
                Report::Check(bytes) => self.simulator.iter().for_each(|it| it.apply_check(&bytes)),
                Report::Sdk(_) | Report::Site(_) | Report::Children(_) | Report::Killed(..) => {
                    unreachable!("the session must take this report")
                }
                Report::FalseCheck { thread, location, message } => {
                    let thread = name(&thread).to_owned();
                    return Err(self.fail(RunError::Panicked { thread, location, message }));
                }
                Report::Preempted { serial, id, thread, stack } => {
                    self.log_switch(serial, id, "is preempted", &stack);
                    let Some(simulator) = &self.simulator else { continue };
                    simulator.print_waits(&mut || {
                        vec![format!(
                            "thread {:?} is preempted in {}",
                            name(&thread),
                            call_site(&stack).caller
                        )]
                    });
                }
                Report::Overtakes { serial, id, other, stack } => {
                    self.log_switch(serial, id, &format!("runs ahead of thread {other}"), &stack);
                }
                Report::Unwinding { id, thread, stack } => unwinding.push((id, thread, stack)),
                Report::Panicked { id, thread, location, message } => {
                    unwinding.retain(|(other, ..)| *other != id);
                    panics.push(Panic { thread, location, message });
                }
                Report::Warning { message, stack } => self.warn(&message, &stack),
                Report::Refused { call, errno, is_probed } => self.warn_of_refusal(&call, errno, is_probed),
                Report::Survivor(name) => self.note_unrecorded(&format!(
                    "{} {name:?}, which still runs in the background when the command exits",
                    crate::service::SURVIVOR
                )),
                Report::RefusedRing => self.warn_of_refused_ring(),
                Report::Ticked { thread, wait, time, stack } => {
                    let text = super::sites::describe_tick(thread, wait, time, &stack);
                    self.simulator.iter().for_each(|it| it.log_late_operation(text.clone()));
                }
                Report::LateOperation(text) => {
                    self.simulator.iter().for_each(|it| it.log_late_operation(text.clone()));
                }
                Report::Unsupported { call, errno, stack } => self.handle_unsupported(call, errno, &stack)?,
                Report::Crashed { process, is_first, signal, stack } => {
                    let caller = call_site(&stack).caller;
                    let text = format!("process {process:?} crashed with signal {signal} in {caller}");
                    if is_first {
                        self.emit(Stream::Stderr, &text);
                    } else {
                        self.handle_crashed_child(signal.into(), &text)?;
                    }
                }
                Report::GeneratedCode => {
                    self.note_uncontrolled("generated code, which can see the CPU of the host");
                }
                Report::LocalConnection(port, is_served) => {
                    self.simulator.iter().for_each(|it| it.note_local_connection(port, is_served));
                }
                Report::Discarded(signal) => _ = self.discarded.insert(signal),
                Report::File(path) => {
                    self.simulator.iter().for_each(|it| it.note_file(OsStr::from_bytes(&path).as_ref()));
                }
                Report::Launch { arguments, environment } => self.note_launch(&arguments, &environment),
                Report::VariableFile(path) => self.note_variable_file(&path),
                Report::OpenFailed { path, errno } => {
                    let failed = self.failed_open.insert(FailedOpen { path, errno, is_last_step: true });
                    self.providers.note_error(&failed.describe());
                }
            }
        }
        if let (Step::Wait { .. }, Some(failed)) = (step, &mut self.failed_open) {
            failed.is_last_step = false;
        }
        panics.append(&mut self.printed_panics);
        let unhooked = unwinding.into_iter().filter(|(.., stack)| !is_resumed_panic(stack));
        panics.extend(unhooked.map(|(_, thread, stack)| Panic {
            thread,
            location: call_site(&stack).caller,
            message: "its message went to the program's own panic hook".to_owned(),
        }));
        // The error of a program that fails has the text of its panics.
        let is_survived = matches!(step, Step::Wait { .. } | Step::End(ExitReason::Exited(0)));
        if is_survived || self.restarts {
            panics.into_iter().try_for_each(|panic| self.handle_panic(panic, is_survived))?;
        }
        Ok(())
    }

    /// Passes on a report of a process whose program has ended. Only its output is lost.
    pub(super) fn take_orphaned(&mut self, report: Report) {
        if matches!(
            report,
            Report::File(_)
                | Report::Launch { .. }
                | Report::VariableFile(_)
                | Report::Warning { .. }
                | Report::Refused { .. }
                | Report::Unsupported { .. }
                | Report::Crashed { .. }
        ) {
            // An error has failed the whole run already.
            let _error = self.take(vec![report], &Step::Describe(Vec::new()));
        }
    }

    /// Reports the waits that are new since the last time, if the providers want them.
    pub(super) fn print_waits(&mut self, mut describe: impl FnMut() -> Vec<BlockedThread>) {
        let Some(simulator) = self.simulator.clone() else { return };
        simulator.print_waits(&mut || {
            let threads = waiting_threads(describe());
            // Idle workers of libraries have no caller.
            let known =
                threads.iter().filter(|thread| thread.caller != UNKNOWN_CALLER && has_useful_site(thread));
            let before = std::mem::replace(&mut self.waits, known.map(ToString::to_string).collect());
            self.waits.iter().filter(|wait| !before.contains(wait)).cloned().collect()
        });
    }

    /// Sets the threads to report as a deadlock if the program is dropped.
    pub(super) fn set_stalled(&mut self, threads: Option<Vec<BlockedThread>>) {
        self.stalled = threads;
    }

    pub(super) fn note_input(&mut self, path: Vec<u8>) -> Arc<Inspected> {
        let file = inputs::inspect(&path);
        inputs::note_file(OsStr::from_bytes(&path).as_ref());
        if self.loaded.insert(path) {
            let (name, contents) = (file.name(), file.contents());
            self.simulator.iter().for_each(|it| it.note_input(&name, contents.digest));
            if contents.random.has_others {
                self.note_uncontrolled(&format!(
                    "{name} may have an rdrand or rdseed that cannot be patched"
                ));
            }
        }
        file
    }

    fn note_launch(&self, arguments: &[Vec<u8>], environment: &[Vec<u8>]) {
        self.simulator.iter().for_each(|it| it.note_launch(arguments, environment));
    }

    fn note_variable_file(&self, path: &[u8]) {
        self.simulator.iter().for_each(|it| it.note_variable_file(OsStr::from_bytes(path).as_ref()));
    }

    fn note_uncontrolled(&self, cause: &str) {
        self.simulator.iter().for_each(|it| it.note_uncontrolled(cause));
    }

    fn log_switch(&self, serial: u32, thread: u32, verb: &str, stack: &Stack) {
        let mut describe = || {
            let place = own_frames(stack, 1).pop();
            let text =
                format!("thread {thread} {verb}{}", if place.is_some() { "" } else { " at its start" });
            ThreadEvent { thread, text, place, ..ThreadEvent::default() }
        };
        self.simulator.iter().filter(|_| self.is_service).for_each(|it| it.log_switch(serial, &mut describe));
    }

    fn handle_unsupported(&self, call: String, errno: Errno, stack: &Stack) -> Result<(), RunError> {
        if self.fails_on_unsupported {
            return Err(self.fail(RunError::NotImplemented { call, caller: call_site(stack).caller }));
        }
        let text = format!(
            "nodes do not support {call}, so the program got the error {:?}{}",
            io::Error::from_raw_os_error(errno).to_string(),
            Advice::FailOnUnsupported.text(self.is_service)
        );
        self.providers.warn(&call, &text);
        Ok(())
    }

    fn warn_of_refusal(&self, call: &str, errno: Errno, is_probed: bool) {
        let (kind, effect) = if is_probed {
            (
                crate::service::REFUSED_CALL,
                "Most programs do without it, and then take another path than on Linux",
            )
        } else {
            ("", "A test that needs it fails, or skips itself")
        };
        let error = io::Error::from_raw_os_error(errno);
        self.providers.warn(
            &[kind, call].concat(),
            &format!("the simulator refuses {call} with \"{error}\". {effect}"),
        );
    }

    pub(super) fn note_unrecorded(&self, text: &str) {
        if self.is_recorded {
            self.providers.warn(&[crate::service::UNRECORDED, text].concat(), text);
        }
    }

    fn warn_of_refused_ring(&self) {
        let switch = Advice::AllowRings.text(self.is_service);
        let message = format!("io_uring is blocked, as in Docker by default. To test with it, {switch}");
        self.providers.warn("io_uring is blocked", &message);
    }

    fn warn(&self, message: &str, stack: &Stack) {
        let caller = self.providers.wants_places().then(|| call_site(stack).caller);
        let caller = caller.filter(|caller| caller != UNKNOWN_CALLER);
        // The frames of the kernel are the same in each such report, so the whole stack identifies the call site.
        let cause = format!("{message} {}", identity(stack));
        self.providers.warn(
            &cause,
            &caller.map_or_else(|| message.to_owned(), |caller| format!("in {caller}: {message}")),
        );
    }
}

impl Drop for Reporter {
    fn drop(&mut self) {
        // A crash must not hide a deadlock whose report waited for a signal.
        if let Some(threads) = self.stalled.take()
            && self.simulator.as_ref().is_some_and(|simulator| !simulator.was_signalled())
        {
            self.fail(RunError::Deadlock { threads: waiting_threads(threads) });
        }
        // An error has failed the whole run already.
        let _error = self.judge_main_panics();
    }
}

/// Finds the source lines of the threads, and replaces the address of each lock with a number.
pub(super) fn waiting_threads(blocked: Vec<BlockedThread>) -> Vec<WaitingThread> {
    let mut locks = vec![0];
    let waiting = |BlockedThread { thread, stack, lock, .. }| {
        let lock = locks.iter().position(|known| *known == lock).unwrap_or_else(|| {
            locks.push(lock);
            locks.len() - 1
        });
        let CallSite { operation, caller } =
            if matches!(stack, Stack::Unknown) { CallSite::default() } else { call_site(&stack) };
        WaitingThread { thread, operation, caller, lock }
    };
    blocked.into_iter().map(waiting).collect()
}

/// Whether a thread waits outside of Go's runtime, at a call site that has a source line or a Rust function.
fn has_useful_site(thread: &WaitingThread) -> bool {
    let frames = [&thread.operation, &thread.caller];
    let has_line =
        |frame: &str| frame.split(':').skip(1).any(|rest| rest.starts_with(|it: char| it.is_ascii_digit()));
    !frames.iter().any(|frame| frame.starts_with("runtime.") || frame.contains(" runtime."))
        && frames.iter().any(|frame| has_line(frame) || frame.contains("::"))
}

fn name(thread: &str) -> &str {
    if thread.is_empty() { "<unnamed>" } else { thread }
}
