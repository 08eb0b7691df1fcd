//! Counters of the rings since the start, which never decrease, and the operations in flight.

use std::rc::Rc;

use super::samples::Samples;
use super::{CompletionHandler, Driver, RingId, State};
use crate::base::histogram::Histogram;
use crate::base::latency_sampling::{OperationKind, Sampler};
use crate::sys::ring::sqe::Opcode;
use crate::sys::task::WakeTarget;

/// Counters for all rings together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct DriverCounters {
    pub(crate) started: u64,
    pub(crate) harmless_errors: u64,
    pub(crate) stale: u64,
    pub(crate) orphans: u64,
    pub(crate) backlogged: u64,
    pub(crate) cancels: u64,
    pub(crate) buffers_picked: u64,
    pub(crate) buffers_back: u64,
    pub(crate) poll_refusals: u64,
    pub(crate) overflows: u64,
}

/// Counters for one ring.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct RingCounters {
    pub(crate) enters: u64,
    pub(crate) submissions: u64,
    pub(crate) completions: u64,
}

/// The counters and the current load of one ring.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RingStats {
    /// The ring: `main`, `latency` or `poll`.
    pub name: &'static str,
    /// Calls of `io_uring_enter`, or the equivalent of the threads driver.
    pub enters: u64,
    /// Submissions to the ring: operations, parts of split operations, and cancellations.
    pub submissions: u64,
    /// Completions that the ring reported. One operation may have several.
    pub completions: u64,
    /// Operations in flight now. A few of them are the runtime's own.
    pub in_flight: usize,
    /// Submissions that are waiting for a free entry in the ring now.
    pub backlog: usize,
}

impl Driver {
    pub(crate) fn counters(&self) -> DriverCounters {
        let overflows: u64 = self.rings.iter().map(|state| state.ring.overflows()).sum();
        DriverCounters { overflows: self.counters.overflows + overflows, ..self.counters }
    }

    /// Starts to sample how long operations take.
    pub(crate) fn sample_latencies(&mut self, sampler: Sampler) {
        self.samples = Some(Box::new(Samples::new(sampler)));
    }

    /// The sampled durations, if sampling is switched on.
    pub(crate) fn latencies(&self) -> impl Iterator<Item = (OperationKind, &Histogram)> {
        self.samples.iter().flat_map(|samples| samples.histograms())
    }

    /// Each operation in flight, with the address of the task that it wakes directly, if there is one, and its owner.
    pub(crate) fn operations_in_flight(
        &self,
    ) -> impl Iterator<Item = (Opcode, Option<usize>, Option<&Rc<dyn CompletionHandler>>)> {
        self.records.iter().filter_map(|(_, record)| {
            let task = match &record.state {
                State::Awaited(target) => target.as_ref().and_then(WakeTarget::task),
                State::Detached => None,
                State::Ended(_) | State::Part(..) => return None,
            };
            Some((record.op, task, record.owner.as_ref()))
        })
    }

    /// The statistics of each ring, the main one first. The counters remain after the rings are closed.
    pub(crate) fn rings(&self) -> Vec<RingStats> {
        let name = |index| match self.id_of(index) {
            RingId::Main => "main",
            RingId::Latency => "latency",
            RingId::ZeroCopy => "zero-copy",
            RingId::RemoteWrites => "remote-writes",
            RingId::Poll => "poll",
        };
        let counts = self.counters_before.iter().chain(self.rings.iter().map(|state| &state.counters));
        let one = |(number, counters): (usize, &RingCounters)| {
            let state = self.rings.get(number);
            RingStats {
                name: name(number),
                enters: counters.enters,
                submissions: counters.submissions,
                completions: counters.completions,
                in_flight: state.map_or(0, |state| state.in_flight),
                backlog: state.map_or(0, |state| state.backlog.len()),
            }
        };
        counts.enumerate().map(one).collect()
    }
}
