//! Runs of programs: a process does the work, and the node answers it.

mod executable;
mod inputs;
mod lines;
mod registration;
mod reporter;
mod start;
mod stopping;
mod symbols;
mod unwind;

use std::os::unix::process::ExitStatusExt;
use std::time::Duration;

use samestep_provider_traits::{Providers, TimeProvider};

use crate::error::RunError;
use crate::linux::launcher::Process;
use crate::linux::patch::Table;
use crate::linux::sys::{self, Entry, OVERFLOW_EXIT_CODE, SIGNAL_EXIT_CODES};
use crate::linux::wire::{Answer, BlockedThread, Code, Decision, ExitReason, Reply, Step, Turn};
use crate::settings::{Main, Output, Settings, Stop};
use registration::Registration;
use reporter::Reporter;
use stopping::{Raced, Stopping};

/// Runs a program on the node of `providers`, until it ends.
pub(crate) async fn execute<P: Providers>(
    main: &Main<Entry>,
    settings: &Settings,
    output: Output,
    stop: Option<Stop>,
    providers: P,
) -> Result<(), RunError> {
    let mut registration = Registration::new(stop.is_some(), settings.grace);
    let host = registration.complete(providers.start_program());
    let restarts = host.restarts;
    let mut reporter = Reporter::new(providers.clone(), main, output, settings, restarts);
    let (node, start) =
        start::prepare(main, settings, stop.is_some(), registration.may_signal(), &providers, host)
            .await
            .map_err(|error| reporter.fail(error))?;
    let mut stopping = Stopping::new(stop, settings.grace);
    let inspected = match &start.code {
        Code::Executable { path } => Some(inputs::inspect(path)),
        Code::Function { .. } => None,
    };
    let table = inspected.as_ref().and_then(|file| file.table());
    if let Code::Executable { path } = &start.code {
        // No process maps a script.
        reporter.note_input(path.clone());
    }
    let mut process =
        Process::start(&start, table).map_err(|error| reporter.fail(RunError::Process(error)))?;
    let mut rarity = None;
    let exit_reason = loop {
        let Ok(turn) = process.receive() else {
            let status = process.kill().map_err(RunError::Process)?;
            let of_child = status.code().map(|code| code - SIGNAL_EXIT_CODES).filter(|signal| *signal > 0);
            return Err(
                reporter.lost(status.signal().or(of_child), status.code() == Some(OVERFLOW_EXIT_CODE))
            );
        };
        if let Some(time) = turn.not_before {
            providers.time().sleep_until(time).await;
        }
        reporter.take(turn.reports, &turn.step)?;
        if !turn.write_back.is_empty() {
            node.write_back(turn.write_back).await;
        }
        for (handle, operation) in turn.operations {
            node.operate(handle, operation);
        }
        let reply = match turn.step {
            Step::Wait { deadline, awaits_sends, needs_signal } => {
                reporter.print_waits(|| describe(&mut process));
                let is_stalled = needs_signal && !registration.was_signalled();
                reporter.set_stalled(is_stalled.then(|| describe(&mut process)));
                let answer = node.wait(deadline, awaits_sends);
                let raced = stopping.race(&providers, &registration, is_stalled, answer).await;
                reporter.set_stalled(None);
                let signal =
                    |signal| Reply::Signal(signal, Answer { clocks: node.clocks(), events: Vec::new() });
                match raced {
                    Raced::Answer(answer) => Reply::Answer(answer),
                    Raced::Stop => signal(SIGTERM),
                    Raced::Signal(number) => {
                        registration.note_signal(number, providers.time().now());
                        signal(number)
                    }
                    Raced::Deadlock => break ExitReason::Deadlock(describe(&mut process)),
                    Raced::Kill => {
                        return Err(RunError::Killed { grace: settings.grace, errors: reporter.errors() });
                    }
                }
            }
            Step::Decide(decision) => {
                if decision == Decision::Strategy {
                    let table = if inspected.is_some() { table } else { Table::own(sys::layout()).ok() };
                    table.inspect(|table| table.add_thread_sites());
                }
                Reply::Decisions(decision.make(
                    |kind, bound| providers.decide(kind, bound),
                    &mut rarity,
                    start.node.personality.decisions_ahead,
                ))
            }
            Step::Load(path) => Reply::Offsets(reporter.note_input(path).contents().random.offsets.clone()),
            Step::Describe(_) => continue,
            Step::End(exit_reason) => break exit_reason,
        };
        process.send(&reply).map_err(RunError::Process)?;
    };
    node.finish();
    drop(process);
    let is_stopped = is_end_by_sigterm(&exit_reason, &start.code) && stopping.has_begun();
    let exit_reason = if is_stopped { ExitReason::Exited(0) } else { exit_reason };
    if let Some(end) = registration.signalled_end(&exit_reason, providers.time().now(), || reporter.errors())
    {
        // Passes on an unfinished last line.
        reporter.errors();
        providers.time().sleep(FLUSH_TIME).await;
        return registration.go_down(end).await;
    }
    let is_simulated = registration.is_simulated();
    registration.end(&exit_reason);
    let verdict = reporter.verdict(exit_reason);
    if verdict.is_err() && restarts && is_simulated {
        providers.time().sleep(FLUSH_TIME).await;
    }
    verdict
}

/// Shells and Java pass on an end by a signal as an exit code.
fn is_end_by_sigterm(exit_reason: &ExitReason, code: &Code) -> bool {
    match exit_reason {
        ExitReason::Signal(signal) => *signal == SIGTERM,
        ExitReason::Exited(status) => *status == 128 + SIGTERM && matches!(code, Code::Executable { .. }),
        _ => false,
    }
}

/// Asks a process that waits where its threads wait.
fn describe(process: &mut Process) -> Vec<BlockedThread> {
    match process.send(&Reply::Describe).and_then(|()| process.receive()) {
        Ok(Turn { step: Step::Describe(threads), .. }) => threads,
        _ => Vec::new(),
    }
}

const SIGTERM: u8 = 15;
/// Time for the node's tasks to pass a program's last bytes to the sockets, before its end takes the node down.
const FLUSH_TIME: Duration = Duration::from_nanos(1);
