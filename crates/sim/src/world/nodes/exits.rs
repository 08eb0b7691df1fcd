//! The one rule for restarts, in a Rust test and in a Compose file.
//!
//! After the start of the system, a restart excuses the error of a server only if a fault has acted, or if the server
//! waits for another one. It waits if a port has just refused its connection, and that port opens later.

use crate::failure::Failure;
use crate::failure::known::entry_for;
use crate::failure::record::Record;
use crate::kernel::NodeId;
use crate::kernel::fault_log::effects::Effect;
use crate::kernel::refusals::Endpoint;
use crate::kernel::time::SimTime;
use crate::world::WorldState;

/// An error that is excused only if one of the `endpoints` opens.
#[derive(Debug)]
pub(crate) struct Waiting {
    at: SimTime,
    endpoints: Vec<Endpoint>,
    record: Record,
}

impl WorldState {
    /// Whether no fault has acted so far.
    pub(crate) fn is_calm(&self) -> bool {
        let faults = &self.kernel.faults;
        faults.cause_count() == 0
            && !self.nodes.iter().any(|(node, _)| faults.has_effect(node, Effect::OldDisk))
    }

    /// Judges the error of the server on `node`, which restarts. The system must have started. Returns whether the
    /// error is excused for now.
    pub(crate) fn judge_restart(&mut self, node: NodeId, record: Record) -> bool {
        let (at, is_calm) = (self.kernel.now, self.is_calm());
        let endpoints = self.kernel.refusals.recent(node, at);
        if is_calm && endpoints.is_empty() {
            self.fail_unless_known(record, &format!("no fault has acted{NO_EXCUSE}"));
            return false;
        }
        if is_calm && self.programs.waiting.iter().all(|it| it.endpoints != endpoints) {
            self.programs.waiting.push(Waiting { at, endpoints, record });
        }
        true
    }

    /// Judges the errors of waiting servers at the end of the run. A later fault can keep a port from opening.
    pub(crate) fn judge_waiting_servers(&mut self) {
        for Waiting { at, endpoints, record } in std::mem::take(&mut self.programs.waiting) {
            if self.is_calm() && !endpoints.iter().any(|it| self.kernel.refusals.has_opened(*it, at)) {
                let (node, port) = endpoints[0];
                let port = port.map_or_default(|port| format!(":{port}"));
                let name = &self.nodes.get(node).name;
                let reason = format!(
                    "no fault has acted, and {name}{port} has never accepted its connection{NO_EXCUSE}"
                );
                self.fail_unless_known(record, &reason);
            }
        }
    }

    /// Fails the run with an exit that the system would survive. A known cause lets the run go on.
    pub(crate) fn fail_unless_known(&mut self, mut record: Record, reason: &str) {
        if !self.failures.is_empty() || self.diagnostics.known.has_panic_of(&record) {
            return;
        }
        let advice = if self.diagnostics.known.advises { advice_on(&record) } else { String::new() };
        let error = record.failure.to_string();
        let message = format!("{}\n    {reason}{advice}", error.trim_end());
        record.failure = Failure::Error { message };
        if !self.diagnostics.known.excuse(&record) {
            self.record_failure(record);
        }
    }
}

/// A further line for the message of a Rust test, with the call that accepts this failure.
pub(crate) fn advice_on(record: &Record) -> String {
    let entry = entry_for(&record.failure.masked(), &record.label, "", &[], &[]).unwrap_or_default();
    format!("\n    If that is intended, accept this cause with `test.known({entry:?})`")
}

pub(crate) const NO_EXCUSE: &str = ", so the restart policy does not excuse this exit";
