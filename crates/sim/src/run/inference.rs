//! An undeclared service that exits with 0 is a job, unless it stays up for longer in the run without faults.
//!
//! Most runs have no such exit. So the run without faults is made only when one needs it, and that one is then repeated.

use std::sync::OnceLock;

use crate::run::fresh_thread;
use crate::run::inspection::Inspection;
use crate::run::phases::run_inspected;
use crate::run::request::{Outcome, Request};
use crate::scenario::Test;
use crate::scenario::supervisor::Uptimes;

/// Makes the runs of one test, and remembers the uptimes in its run without faults.
#[derive(Debug, Default)]
pub(crate) struct Runner(OnceLock<Uptimes>);

impl Runner {
    pub(crate) fn run(
        &self,
        define: &(dyn Fn(&mut Test) -> Option<Inspection> + Sync),
        request: &Request,
    ) -> Outcome {
        let outcome = run(define, request, self.0.get());
        let Some(summary) = outcome.summary.as_ref().filter(|_| outcome.abandoned().is_none()) else {
            return outcome;
        };
        let reference = Request::without_faults();
        if summary.needs_reference {
            let uptimes = if let Some(uptimes) = self.0.get() {
                uptimes
            } else {
                let whole = run(&|test| define(test).and(None), &reference, None);
                if whole.abandoned().is_some() {
                    return whole;
                }
                self.0.get_or_init(|| whole.summary.map(|summary| summary.uptimes).unwrap_or_default())
            };
            return run(define, request, Some(uptimes));
        }
        if request.seed == reference.seed && request.tape == reference.tape && request.until_event.is_none() {
            self.0.get_or_init(|| summary.uptimes.clone());
        }
        outcome
    }
}

fn run(
    define: &(dyn Fn(&mut Test) -> Option<Inspection> + Sync),
    request: &Request,
    reference: Option<&Uptimes>,
) -> Outcome {
    fresh_thread::in_campaign(request.seed, || run_inspected(define, request, reference.cloned()))
}
