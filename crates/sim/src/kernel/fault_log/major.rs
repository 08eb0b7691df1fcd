//! Counts the faults that a story would list, also in a run that keeps no incidents.

use super::effects::Effect;
use super::{FaultFamily, FaultLog};
use crate::kernel::Kernel;
use crate::kernel::time::SimTime;

/// The faults that have an entry each.
#[derive(Clone, Debug, Default)]
pub(super) struct Outages {
    count: usize,
    last: Option<(SimTime, Effect)>,
}

impl<E> Kernel<E> {
    /// Those of one kind at one instant count once, such as a power cut of several servers.
    pub(crate) fn count_outage(&mut self, kind: Effect) {
        let (outages, this) = (&mut self.faults.outages, (self.now, kind));
        outages.count += usize::from(outages.last.replace(this) != Some(this));
    }
}

impl FaultLog {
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
        ];
        self.outages.count + others.into_iter().filter(|family| self.count(*family) > 0).count()
    }
}
