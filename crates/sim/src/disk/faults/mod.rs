//! Decides whether a fault acts on an operation, by its rate and by its probability.

pub(super) mod failure;

use std::ops::Range;

use crate::disk::choice_site::{ChoiceSite, range_nanos};
use crate::disk::config::StorageConfiguration;
use crate::kernel::fault_arrivals::Arrivals;
use crate::kernel::time::SimTime;
use crate::kernel::{Kernel, NodeId};
use crate::random::choice::{Chance, ChoiceFamily, Choices};

/// The reason why a simulated disk failed an operation. It is the source of the [`std::io::Error`] that the operation
/// returns.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DiskFault {
    /// The device failed to read.
    #[error("input/output error: simulated read of {bytes} bytes at {offset} failed")]
    Read {
        /// The offset of the read in the file.
        offset: u64,
        /// The number of bytes to read.
        bytes: u64,
    },
    /// The device failed to write. Any part of the bytes may have been written.
    #[error("input/output error: simulated write of {bytes} bytes at {offset} failed")]
    Write {
        /// The offset of the write in the file.
        offset: u64,
        /// The number of bytes to write.
        bytes: u64,
    },
    /// The device failed to make bytes durable. The bytes are lost.
    #[error("input/output error: simulated sync failed, and the unsynced data is lost")]
    Sync,
    /// An earlier sync of this open file failed, so it is unknown which bytes are durable. All later syncs of this open
    /// file fail too.
    #[error("an earlier sync of this open file failed, so it is unknown which of its bytes are durable")]
    Poisoned,
}

/// The faults of one disk.
#[derive(Debug)]
pub(super) struct Faults {
    node: NodeId,
    pub(super) read_error: Kind,
    pub(super) write_error: Kind,
    pub(super) sync_failure: Kind,
    pub(super) short_read: Kind,
    pub(super) short_write: Kind,
    pub(super) misdirected_read: Kind,
    pub(super) misdirected_write: Kind,
    pub(super) phantom_write: Kind,
    /// Flips a bit in any durable data, at a rate.
    pub(super) bit_rot: Kind,
    pub(super) latent_error: Kind,
    /// Flips a bit in the data that is being read or written, with a probability.
    pub(super) read_flip: Chance,
    pub(super) write_flip: Chance,
    full: Kind,
    full_nanos: Range<u64>,
    full_until: SimTime,
    pub(super) crash: CrashChances,
}

/// One kind of fault.
#[derive(Debug)]
pub(super) struct Kind {
    site: ChoiceSite,
    arrivals: Arrivals,
    chance: Chance,
}

/// The probabilities of [`CrashConfiguration`](super::CrashConfiguration).
#[derive(Debug)]
pub(super) struct CrashChances {
    pub(super) loses: Chance,
    pub(super) mixes: Chance,
    pub(super) noise: Chance,
    pub(super) latent_error: Chance,
    pub(super) atomic_bytes: usize,
}

impl Faults {
    pub(super) fn new<E>(configuration: &StorageConfiguration, kernel: &mut Kernel<E>, node: NodeId) -> Self {
        let rates = &configuration.rates;
        let (now, choices) = (kernel.now, &mut kernel.choices);
        let mut kind = |site: ChoiceSite, per_second, probability| {
            let arrivals = Arrivals::new(per_second, now, choices, ChoiceFamily::Disk, site.of(node));
            Kind { site, arrivals, chance: Chance::from_probability(probability) }
        };
        Self {
            node,
            read_error: kind(ChoiceSite::ReadError, rates.read_errors_per_second, 0.0),
            write_error: kind(ChoiceSite::WriteError, rates.write_errors_per_second, 0.0),
            sync_failure: kind(
                ChoiceSite::SyncFailure,
                rates.sync_failures_per_second,
                configuration.sync_failure_probability,
            ),
            short_read: kind(ChoiceSite::ShortRead, rates.short_reads_per_second, 0.0),
            short_write: kind(ChoiceSite::ShortWrite, rates.short_writes_per_second, 0.0),
            misdirected_read: kind(
                ChoiceSite::MisdirectedRead,
                rates.misdirected_reads_per_second,
                configuration.misdirect_read_probability,
            ),
            misdirected_write: kind(
                ChoiceSite::MisdirectedWrite,
                rates.misdirected_writes_per_second,
                configuration.misdirect_write_probability,
            ),
            phantom_write: kind(
                ChoiceSite::PhantomWrite,
                rates.phantom_writes_per_second,
                configuration.phantom_write_probability,
            ),
            bit_rot: kind(ChoiceSite::BitRot, rates.bit_rots_per_second, 0.0),
            latent_error: kind(ChoiceSite::LatentError, rates.latent_errors_per_second, 0.0),
            read_flip: Chance::from_probability(configuration.read_fault_probability),
            write_flip: Chance::from_probability(configuration.write_fault_probability),
            full: kind(ChoiceSite::Full, rates.full_disks_per_second, 0.0),
            full_nanos: range_nanos(&configuration.full_duration),
            full_until: SimTime::ZERO,
            crash: CrashChances {
                loses: Chance::from_probability(1.0 - configuration.crash.clean_probability),
                mixes: Chance::from_probability(1.0 - configuration.crash.lose_all_probability),
                noise: Chance::from_probability(configuration.crash_fault_probability),
                latent_error: Chance::from_probability(configuration.crash.latent_error_probability),
                atomic_bytes: configuration.atomic_bytes.max(1).next_power_of_two(),
            },
        }
    }

    /// Whether a fault makes the disk full now, regardless of its free space.
    pub(super) fn is_full<E>(&mut self, kernel: &mut Kernel<E>) -> bool {
        if self.full.acts(self.node, kernel.now, &mut kernel.choices) {
            let site = ChoiceSite::Full.of(self.node);
            let nanos = kernel.choices.within(ChoiceFamily::Disk, site, self.full_nanos.clone());
            self.full_until = kernel.now.after_nanos(nanos.max(1));
        }
        kernel.now < self.full_until
    }
}

impl Kind {
    /// Whether this fault acts on an operation now.
    pub(super) fn acts(&mut self, node: NodeId, now: SimTime, choices: &mut Choices) -> bool {
        let site = self.site.of(node);
        self.arrivals.take(now, choices, ChoiceFamily::Disk, site)
            || choices.happens(ChoiceFamily::Disk, site, self.chance)
    }
}
