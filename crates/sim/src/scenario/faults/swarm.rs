//! Swarm testing: draws the families of faults that are on in one seed, and their strengths.

use std::ops::Range;
use std::time::Duration;

use crate::clock::ClockConfiguration;
use crate::disk::{CrashConfiguration, StorageConfiguration};
use crate::kernel::fault_log::FaultFamily;
use crate::net::{
    ChaosConfiguration, ConnectFailureMode, NetworkConfiguration, NetworkFaults, PartitionStrategy,
};
use crate::random::choice::{Chance, ChoiceFamily, Choices};
use crate::random::setup_sites::{KILLS, LATENCY, SCHEDULE, STRENGTHS};
use crate::scenario::faults::attrition::Attrition;
use crate::world::SchedulePolicy;

/// Draws the faults of one seed.
pub(super) struct Draw<'a> {
    pub(super) choices: &'a mut Choices,
    pub(super) without: &'a [FaultFamily],
    pub(super) on: Vec<FaultFamily>,
}

impl Draw<'_> {
    /// Draws whether a family is on, with probability one half.
    fn is_on(&mut self, family: FaultFamily) -> bool {
        if self.without.contains(&family) {
            return false;
        }
        let is_on = self.choices.happens(ChoiceFamily::Setup, family as u32, Chance::one_in(1, 2));
        if is_on {
            self.on.push(family);
        }
        is_on
    }

    /// Turns off the families that were turned on after the first `before`, if they are replaced.
    pub(super) fn forget_since(&mut self, before: usize, are_replaced: bool) {
        if are_replaced {
            self.on.truncate(before);
        }
    }

    /// Draws the strength of this family from `1..=max`. The default outcome is 1.
    fn strength(&mut self, family: FaultFamily, max: u64) -> f64 {
        let strength = 1 + self.choices.pick(ChoiceFamily::Setup, STRENGTHS + family as u32, max);
        f64::from(u32::try_from(strength).unwrap_or(u32::MAX))
    }

    /// Returns `unit` times a drawn strength of up to `max` if the family is on, otherwise 0.
    fn rate(&mut self, family: FaultFamily, unit: f64, max: u64) -> f64 {
        if self.is_on(family) { unit * self.strength(family, max) } else { 0.0 }
    }

    /// Raises a rate that the test may have set to a drawn [`Self::rate`].
    fn raise(&mut self, rate: &mut f64, family: FaultFamily, unit: f64, max: u64) {
        *rate = rate.max(self.rate(family, unit, max));
    }

    pub(super) fn schedule(&mut self) -> SchedulePolicy {
        match self.choices.pick(ChoiceFamily::Setup, SCHEDULE, 4) {
            0 => SchedulePolicy::Random,
            1 => SchedulePolicy::Fifo,
            depth => SchedulePolicy::Pct { depth: u32::try_from(depth).unwrap_or(2) },
        }
    }

    pub(super) fn network(&mut self, configuration: &mut NetworkConfiguration, faults: &mut NetworkFaults) {
        let chaos: &mut ChaosConfiguration = &mut configuration.chaos;
        faults.partitions_per_second = self.rate(FaultFamily::Partition, 0.05, 20);
        faults.partition_strategies = PartitionStrategy::ALL.to_vec();
        if self.is_on(FaultFamily::Clog) {
            faults.clogs_per_second = 0.1 * self.strength(FaultFamily::Clog, 20);
            faults.cuts_per_second = 0.05 * self.strength(FaultFamily::Clog, 20);
            faults.swizzles_per_second = 0.02 * self.strength(FaultFamily::Clog, 5);
        }
        faults.closes_per_second = self.rate(FaultFamily::RandomClose, 0.1, 20);
        faults.half_opens_per_second = self.rate(FaultFamily::HalfOpen, 0.02, 10);
        chaos.partial_write_probability = self.rate(FaultFamily::PartialWrite, 0.05, 10);
        chaos.partial_read_probability = self.rate(FaultFamily::PartialRead, 0.05, 10);
        chaos.partial_write_max_bytes = 16;
        chaos.partial_read_max_bytes = 16;
        chaos.packet_loss_probability = self.rate(FaultFamily::DatagramLoss, 0.01, 20);
        chaos.packet_duplicate_probability = self.rate(FaultFamily::DatagramDuplicate, 0.01, 10);
        chaos.packet_reorder_probability = self.rate(FaultFamily::DatagramReorder, 0.02, 10);
        chaos.lookup_failure_probability = self.rate(FaultFamily::LookupFailure, 0.02, 10);
        if self.is_on(FaultFamily::ConnectRefused) {
            chaos.connect_failure_mode = ConnectFailureMode::Probabilistic;
            chaos.connect_failure_probability = 0.02 * self.strength(FaultFamily::ConnectRefused, 15);
        }
        if self.is_on(FaultFamily::BuggifiedDelay) {
            chaos.buggified_delay_enabled = true;
            chaos.buggified_delay_probability = 0.05 * self.strength(FaultFamily::BuggifiedDelay, 6);
        }
    }

    /// Draws the latency of a slow network. The default outcome is `None`: the configured latency.
    pub(super) fn latency(&mut self) -> Option<Range<Duration>> {
        if self.without.contains(&FaultFamily::SlowLink) || self.without.contains(&FaultFamily::Clog) {
            return None;
        }
        let millis = match self.choices.pick(ChoiceFamily::Setup, LATENCY, 6) {
            3 => 5,
            4 => 40,
            5 => 200,
            _ => return None,
        };
        Some(Duration::from_millis(millis) / 10..Duration::from_millis(millis))
    }

    pub(super) fn storage(&mut self, disk: &mut StorageConfiguration) {
        let rates = &mut disk.rates;
        if self.is_on(FaultFamily::ShortIo) {
            rates.short_reads_per_second = 0.1 * self.strength(FaultFamily::ShortIo, 20);
            rates.short_writes_per_second = 0.1 * self.strength(FaultFamily::ShortIo, 20);
        }
        rates.stalls_per_second = self.rate(FaultFamily::DiskStall, 0.05, 10);
        rates.throttles_per_second = self.rate(FaultFamily::DiskThrottle, 0.02, 10);
        disk.crash = CrashConfiguration { clean_probability: 0.1, ..CrashConfiguration::default() };
    }

    /// In half of the seeds, half of the crashes kill only the process. It then reads data that is not durable yet.
    pub(super) fn kills(&mut self, disk: &mut StorageConfiguration) {
        if self.choices.happens(ChoiceFamily::Setup, KILLS, Chance::one_in(1, 2)) {
            disk.crash.clean_probability = 0.5;
        }
    }

    pub(super) fn bad_disks(&mut self, disk: &mut StorageConfiguration) {
        let rates = &mut disk.rates;
        self.raise(&mut rates.read_errors_per_second, FaultFamily::ReadError, 0.02, 10);
        self.raise(&mut rates.write_errors_per_second, FaultFamily::WriteError, 0.02, 10);
        self.raise(&mut rates.sync_failures_per_second, FaultFamily::SyncFailure, 0.02, 10);
        self.raise(&mut rates.full_disks_per_second, FaultFamily::NoSpace, 0.02, 10);
        self.raise(&mut rates.latent_errors_per_second, FaultFamily::LatentError, 0.02, 10);
    }

    pub(super) fn corruption(&mut self, network: &mut NetworkConfiguration, disk: &mut StorageConfiguration) {
        let rates = &mut disk.rates;
        self.raise(&mut network.chaos.bit_flip_probability, FaultFamily::BitFlip, 1e-3, 20);
        self.raise(&mut rates.misdirected_reads_per_second, FaultFamily::MisdirectedRead, 0.02, 10);
        self.raise(&mut rates.misdirected_writes_per_second, FaultFamily::MisdirectedWrite, 0.02, 10);
        self.raise(&mut rates.phantom_writes_per_second, FaultFamily::PhantomWrite, 0.02, 10);
        self.raise(&mut rates.bit_rots_per_second, FaultFamily::BitRot, 0.02, 10);
        self.raise(&mut disk.crash_fault_probability, FaultFamily::CrashGarbage, 0.01, 10);
    }

    pub(super) fn clocks(&mut self) -> ClockConfiguration {
        let mut clocks = ClockConfiguration::default();
        if self.is_on(FaultFamily::ClockDrift) {
            clocks.offset_max =
                Duration::from_millis(100).mul_f64(self.strength(FaultFamily::ClockDrift, 10));
            clocks.drift_ppm_max = 10_000;
        }
        if self.is_on(FaultFamily::ClockStep) {
            clocks.steps_per_second = 0.1;
            clocks.step_max = Duration::from_secs(1).mul_f64(self.strength(FaultFamily::ClockStep, 10));
        }
        clocks
    }

    /// Draws the ways in which servers go down.
    pub(super) fn attrition(&mut self, mut attrition: Attrition) -> Attrition {
        let kinds = [
            (FaultFamily::Crash, &mut attrition.crash),
            (FaultFamily::GracefulReboot, &mut attrition.graceful),
            (FaultFamily::Pause, &mut attrition.pause),
            (FaultFamily::CrashAndWipe, &mut attrition.crash_and_wipe),
        ];
        for (family, weight) in kinds {
            if *weight > 0 && !self.is_on(family) {
                *weight = 0;
            }
        }
        attrition
    }
}
