//! Counts the faults that a story would list, also in a run that keeps no incidents. Measures its outages.

use std::collections::BTreeMap;
use std::time::Duration;

use super::effects::Effect;
use super::{FaultFamily, FaultLog};
use crate::kernel::time::SimTime;
use crate::kernel::{Kernel, NodeId};

/// The faults that have an entry each.
#[derive(Clone, Debug, Default)]
pub(super) struct Outages {
    count: usize,
    last: Option<(SimTime, Effect)>,
    began_at: BTreeMap<Outage, SimTime>,
    longest: Duration,
}

/// A time in which a node is down or paused, or in which the partition with this id lasts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Outage {
    Node(NodeId),
    Partition(u64),
}

impl<E> Kernel<E> {
    /// Outages of one kind at one instant count once, such as a power cut of several servers.
    pub(crate) fn count_outage(&mut self, kind: Effect) {
        let (outages, this) = (&mut self.faults.outages, (self.now, kind));
        outages.count += usize::from(outages.last.replace(this) != Some(this));
    }

    /// Each fault at a code site has its own entry, although several threads can stall at one instant.
    pub(crate) fn count_site_fault(&mut self) {
        self.faults.outages.count += 1;
    }

    /// A node that crashes in a pause continues its outage.
    pub(crate) fn begin_outage(&mut self, outage: Outage) {
        self.faults.outages.began_at.entry(outage).or_insert(self.now);
    }

    pub(crate) fn end_outage(&mut self, outage: Outage) {
        let Outages { began_at, longest, .. } = &mut self.faults.outages;
        if let Some(began_at) = began_at.remove(&outage) {
            *longest = (*longest).max(self.now.since_start() - began_at.since_start());
        }
    }
}

impl FaultLog {
    /// The longest outage that has ended.
    pub(crate) const fn longest_outage(&self) -> Duration {
        self.outages.longest
    }

    /// Number of crashes, shutdowns, pauses, partitions, stalls and cut sends. Each other kind of fault that is not minor
    /// counts once.
    pub(crate) fn major_count(&self) -> usize {
        use FaultFamily as F;
        let others = [
            F::BitFlip,
            F::ClockStep,
            F::ReadError,
            F::WriteError,
            F::SyncFailure,
            F::NoSpace,
            F::MisdirectedRead,
            F::MisdirectedWrite,
            F::PhantomWrite,
            F::BitRot,
            F::DiskStall,
            F::WrongClock,
            F::SlowDns,
        ];
        self.outages.count + others.into_iter().filter(|family| self.count(*family) > 0).count()
    }
}
