//! An undeclared service that exits with 0 is a job, unless it stays up for longer in the run without faults. That
//! run also shows which lines of a failed client are not errors.
//!
//! Most runs have no such exit. So the run without faults is made only when one needs it, and that one is then repeated.

use std::sync::{Arc, OnceLock};

use crate::run::fresh_thread;
use crate::run::inspection::Inspection;
use crate::run::phases::run_inspected;
use crate::run::request::{Outcome, Request};
use crate::scenario::Test;
use crate::scenario::supervisor::Reference;

/// Makes the runs of one test, and remembers its run without faults.
#[derive(Debug, Default)]
pub(crate) struct Runner(OnceLock<Arc<Reference>>);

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
        let reference = request.reference();
        if summary.needs_reference {
            let facts = if let Some(facts) = self.0.get() {
                facts
            } else {
                let whole = run(&|test| define(test).and(None), &reference, None);
                if whole.abandoned().is_some() {
                    return whole;
                }
                self.0.get_or_init(|| whole.summary.map_or_default(|summary| summary.reference))
            };
            return run(define, request, Some(facts));
        }
        if request.seed == reference.seed && request.tape == reference.tape && request.until_event.is_none() {
            self.0.get_or_init(|| summary.reference.clone());
        }
        outcome
    }
}

fn run(
    define: &(dyn Fn(&mut Test) -> Option<Inspection> + Sync),
    request: &Request,
    reference: Option<&Arc<Reference>>,
) -> Outcome {
    fresh_thread::in_campaign(request.seed, || run_inspected(define, request, reference.cloned()))
}
