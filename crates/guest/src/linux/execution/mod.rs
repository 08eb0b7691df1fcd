//! Runs of programs: a process does the work, and the node answers it.

mod lines;
mod reporter;
mod start;
mod stopping;
mod symbols;

use std::os::unix::process::ExitStatusExt;

use samestep_provider_traits::Providers;

use crate::error::RunError;
use crate::linux::launcher::Process;
use crate::linux::sys::{Entry, OVERFLOW_EXIT_CODE};
use crate::linux::wire::{Answer, Decision, Ending, Reply, Step, Turn};
use crate::linux::{patch, sys};
use crate::settings::{OnLine, Settings, Stop};
use reporter::Reporter;
use stopping::{Raced, Stopping};

/// Runs a program on the node of `providers`, until it ends.
pub(crate) async fn execute<P: Providers>(
    entry: Entry,
    settings: &Settings,
    on_line: OnLine,
    stop: Option<Stop>,
    providers: P,
) -> Result<(), RunError> {
    let host = providers.start_program();
    let mut reporter = Reporter::new(providers.clone(), on_line, settings, host.restarts);
    let (node, start) = start::prepare(entry, settings, stop.is_some(), &providers, host)
        .await
        .map_err(|error| reporter.fail(error))?;
    let mut stopping = Stopping::new(stop, settings.grace);
    let mut process = Process::start(&start).map_err(|error| reporter.fail(RunError::Process(error)))?;
    let mut rarity = None;
    let ending = loop {
        let Ok(turn) = process.receive() else {
            let status = process.kill().map_err(RunError::Process)?;
            return Err(reporter.lost(status.signal(), status.code() == Some(OVERFLOW_EXIT_CODE)));
        };
        reporter.take(turn.reports, &turn.step)?;
        if !turn.write_back.is_empty() {
            node.write_back(turn.write_back).await;
        }
        for (handle, operation) in turn.operations {
            node.operate(handle, operation);
        }
        let reply = match turn.step {
            Step::Wait { deadline, awaits_sends } => {
                reporter.print_waits(|| {
                    match process.send(&Reply::Describe).and_then(|()| process.receive()) {
                        Ok(Turn { step: Step::Describe(threads), .. }) => threads,
                        _ => Vec::new(),
                    }
                });
                match stopping.race(&providers, node.wait(deadline, awaits_sends)).await {
                    Raced::Answer(answer) => Reply::Answer(answer),
                    Raced::Stop => {
                        Reply::Signal(SIGTERM, Answer { clocks: node.clocks(), events: Vec::new() })
                    }
                    Raced::Kill => {
                        return Err(RunError::Killed { grace: settings.grace, errors: reporter.errors() });
                    }
                }
            }
            Step::Decide(decision) => {
                if decision == Decision::Strategy {
                    patch::add_thread_sites(sys::layout());
                }
                Reply::Decisions(decision.make(&providers, &mut rarity))
            }
            Step::Describe(_) => continue,
            Step::End(ending) => break ending,
        };
        process.send(&reply).map_err(RunError::Process)?;
    };
    node.finish();
    drop(process);
    let is_stopped = matches!(ending, Ending::Signal(SIGTERM)) && stopping.has_begun();
    reporter.verdict(if is_stopped { Ending::Exited(0) } else { ending })
}

const SIGTERM: u8 = 15;
