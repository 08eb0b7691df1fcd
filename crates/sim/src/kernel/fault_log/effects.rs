//! The kinds of faults that each node has met.

use serde::{Deserialize, Serialize};

use super::{FaultFamily, FaultLog};
use crate::kernel::NodeId;

/// A kind of fault, as the result of a search of a Compose file counts it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the guide's page on faults describes them")]
pub enum Effect {
    Crash,
    PowerCut,
    ChildKill,
    Restart,
    Pause,
    Stall,
    Partition,
    Network,
    Send,
    Clock,
    Disk,
    FailedSync,
    FullDisk,
    FlippedBit,
    LostDisk,
    NewAddress,
    OldDisk,
    WrongClock,
    SlowDns,
}

impl Effect {
    /// The effects that a Compose file need not ask for.
    pub const OF_PRESETS: &[Self] = &[
        Self::Crash,
        Self::PowerCut,
        Self::ChildKill,
        Self::Restart,
        Self::Pause,
        Self::Stall,
        Self::Partition,
        Self::Network,
        Self::Send,
        Self::Clock,
        Self::Disk,
    ];

    /// The effects that a Compose file can ask for, beside the failures of disks.
    pub const ON_REQUEST: [Self; 3] = [Self::NewAddress, Self::WrongClock, Self::SlowDns];

    pub(crate) fn all() -> impl Iterator<Item = Self> {
        let others = [
            Self::FailedSync,
            Self::FullDisk,
            Self::FlippedBit,
            Self::LostDisk,
            Self::NewAddress,
            Self::OldDisk,
            Self::WrongClock,
            Self::SlowDns,
        ];
        Self::OF_PRESETS.iter().copied().chain(others)
    }

    /// Its name in reports, and in a Compose file.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Crash => "crash",
            Self::PowerCut => "power_cut",
            Self::ChildKill => "child_kill",
            Self::Restart => "restart",
            Self::Pause => "pause",
            Self::Stall => "stall",
            Self::Partition => "partition",
            Self::Network => "network",
            Self::Send => "send",
            Self::Clock => "clock",
            Self::Disk => "disk",
            Self::FailedSync => "failed_fsync",
            Self::FullDisk => "full_disk",
            Self::FlippedBit => "flipped_bit",
            Self::LostDisk => "lost_disk",
            Self::NewAddress => "new_address",
            Self::OldDisk => "old_disk",
            Self::WrongClock => "wrong_clock",
            Self::SlowDns => "slow_dns",
        }
    }

    /// `None` for a family that a Compose file cannot have, or that can follow from a crash.
    pub(crate) const fn of(family: FaultFamily) -> Option<Self> {
        use FaultFamily as F;
        Some(match family {
            F::Crash => Self::Crash,
            F::GracefulReboot => Self::Restart,
            F::Pause => Self::Pause,
            F::Partition => Self::Partition,
            F::RandomClose
            | F::ConnectRefused
            | F::ConnectHang
            | F::PartialWrite
            | F::PartialRead
            | F::Clog
            | F::DatagramLoss
            | F::DatagramDuplicate
            | F::DatagramReorder
            | F::SlowLink
            | F::LookupFailure => Self::Network,
            F::BuggifiedDelay | F::ClockDrift | F::ClockStep => Self::Clock,
            F::ShortIo | F::DiskStall | F::DiskThrottle => Self::Disk,
            F::SyncFailure => Self::FailedSync,
            F::NoSpace => Self::FullDisk,
            F::BitRot => Self::FlippedBit,
            F::CrashAndWipe => Self::LostDisk,
            F::WrongClock => Self::WrongClock,
            F::SlowDns => Self::SlowDns,
            _ => return None,
        })
    }
}

impl FaultLog {
    pub(crate) fn note_effect(&mut self, node: NodeId, effect: Effect) {
        let index = node.0 as usize;
        if index >= self.effects.len() {
            self.effects.resize(index + 1, 0);
        }
        self.effects[index] |= 1 << effect as u32;
    }

    pub(crate) fn has_effect(&self, node: NodeId, effect: Effect) -> bool {
        self.effects.get(node.0 as usize).is_some_and(|bits| bits & 1 << effect as u32 != 0)
    }
}
