//! The ways to leave out faults: a limit on power cuts, and [`Chaos::without`](crate::Chaos::without).
//!
//! The swarm draws none of the families that the latter names, but the test's own settings can contain them. A fault without a setting asks
//! [`Kernel::allows`](crate::kernel::Kernel::allows) where it is injected, and a strategy asks `Chaos::allows`.

use std::time::Duration;

use super::plan::Faults;
use crate::kernel::fault_log::FaultFamily;
use crate::scenario::Test;

impl Test {
    /// Limits the power cuts of each run. Default: no limit. One power cut can hit several servers. Later crashes kill only
    /// the process, which loses no written data. With 0, a test checks an application, and not the durability of its store.
    pub fn limit_power_cuts(&mut self, count: u32) {
        self.describe(&("power cuts", count));
        self.power_cuts_max = Some(count);
    }
}

impl Faults {
    /// The match is exhaustive, so that a new family must say how it is disabled.
    pub(super) fn disable(&mut self, family: FaultFamily) {
        use FaultFamily as F;
        let Self { network, arrivals, storage, clocks, .. } = self;
        let (chaos, rates) = (&mut network.chaos, &mut storage.rates);
        let settings: &mut [&mut f64] = match family {
            F::RandomClose => &mut [&mut chaos.random_close_probability, &mut arrivals.closes_per_second],
            F::BitFlip => &mut [&mut chaos.bit_flip_probability],
            F::PartialWrite => &mut [&mut chaos.partial_write_probability],
            F::PartialRead => &mut [&mut chaos.partial_read_probability],
            F::Clog => &mut [
                &mut chaos.clog_probability,
                &mut arrivals.clogs_per_second,
                &mut arrivals.cuts_per_second,
                &mut arrivals.swizzles_per_second,
            ],
            F::Partition => &mut [&mut chaos.partition_probability, &mut arrivals.partitions_per_second],
            F::HalfOpen => &mut [&mut arrivals.half_opens_per_second],
            F::DatagramLoss => &mut [&mut chaos.packet_loss_probability],
            F::DatagramDuplicate => &mut [&mut chaos.packet_duplicate_probability],
            F::DatagramReorder => &mut [&mut chaos.packet_reorder_probability],
            F::SlowLink => &mut [&mut arrivals.slow_links_per_second],
            F::LookupFailure => &mut [&mut chaos.lookup_failure_probability],
            F::BuggifiedDelay => &mut [&mut chaos.buggified_delay_probability],
            F::ClockDrift => {
                chaos.clock_drift_enabled = false;
                clocks.offset_max = Duration::ZERO;
                clocks.drift_ppm_max = 0;
                &mut []
            }
            F::ClockStep => &mut [&mut clocks.steps_per_second],
            F::CrashGarbage => &mut [&mut storage.crash_fault_probability],
            F::LatentError => {
                &mut [&mut rates.latent_errors_per_second, &mut storage.crash.latent_error_probability]
            }
            // An unreadable sector fails each read.
            F::ReadError => &mut [
                &mut rates.read_errors_per_second,
                &mut rates.latent_errors_per_second,
                &mut storage.crash.latent_error_probability,
            ],
            F::WriteError => &mut [&mut rates.write_errors_per_second],
            F::SyncFailure => {
                &mut [&mut rates.sync_failures_per_second, &mut storage.sync_failure_probability]
            }
            F::NoSpace => &mut [&mut rates.full_disks_per_second],
            F::ShortIo => &mut [&mut rates.short_reads_per_second, &mut rates.short_writes_per_second],
            F::MisdirectedRead => {
                &mut [&mut rates.misdirected_reads_per_second, &mut storage.misdirect_read_probability]
            }
            F::MisdirectedWrite => {
                &mut [&mut rates.misdirected_writes_per_second, &mut storage.misdirect_write_probability]
            }
            F::PhantomWrite => {
                &mut [&mut rates.phantom_writes_per_second, &mut storage.phantom_write_probability]
            }
            F::BitRot => &mut [
                &mut rates.bit_rots_per_second,
                &mut storage.read_fault_probability,
                &mut storage.write_fault_probability,
            ],
            F::DiskStall => &mut [&mut rates.stalls_per_second],
            F::DiskThrottle => &mut [&mut rates.throttles_per_second],
            F::Crash | F::CrashAndWipe | F::GracefulReboot | F::Pause => {
                self.attrition.iter_mut().for_each(|limits| limits.attrition.disable(family));
                &mut []
            }
            // These ask the kernel or the chaos.
            F::ConnectRefused
            | F::ConnectHang
            | F::TornWrite
            | F::LostName
            | F::ClockReset
            | F::WrongClock
            | F::SlowDns => &mut [],
        };
        for setting in settings {
            **setting = 0.0;
        }
        self.on.retain(|other| *other != family);
    }
}
