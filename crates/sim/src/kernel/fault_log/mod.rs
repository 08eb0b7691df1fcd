//! Fault families, and the log of faults that took effect.
//!
//! A fault is logged, with its effect, when it changes what a program observes. Faults that were only enabled,
//! rolled or scheduled are not logged. An enabled family with a count of 0 therefore tested nothing, and is
//! reported.

pub(crate) mod effects;
pub(crate) mod incident;
pub(crate) mod major;
mod output;

use std::fmt;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::kernel::NodeId;
use crate::kernel::fault_log::incident::Incident;
use crate::kernel::time::SimTime;

/// A family of faults. Reports count each family separately, and a test can turn each family off.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[non_exhaustive]
#[repr(u8)]
pub enum FaultFamily {
    /// The network closed one or both directions of a connection, with or without notifying the program.
    RandomClose,
    /// Bits in the bytes of a stream were flipped.
    BitFlip,
    /// A connection attempt was refused.
    ConnectRefused,
    /// A connection attempt was not answered, so it ended with a timeout.
    ConnectHang,
    /// A write accepted fewer bytes than it was given.
    PartialWrite,
    /// A read returned fewer bytes than were available.
    PartialRead,
    /// A connection stalled for a while.
    Clog,
    /// A partition delayed or dropped bytes, connection attempts or datagrams.
    Partition,
    /// A peer disappeared silently and left a half-open connection.
    HalfOpen,
    /// A datagram was lost.
    DatagramLoss,
    /// A datagram arrived twice.
    DatagramDuplicate,
    /// A datagram overtook another one.
    DatagramReorder,
    /// A slow link delayed a message.
    SlowLink,
    /// A name lookup failed.
    LookupFailure,
    /// A sleep took longer than requested.
    BuggifiedDelay,
    /// A wall clock or a monotonic clock ran too fast or too slow, or had a constant offset.
    ClockDrift,
    /// A wall clock jumped.
    ClockStep,
    /// A node crashed.
    Crash,
    /// A node crashed and its disk was wiped.
    CrashAndWipe,
    /// A node was shut down gracefully.
    GracefulReboot,
    /// A node was paused for a while.
    Pause,
    /// A crash lost unsynced bytes, or left a mix of old and new bytes.
    TornWrite,
    /// A crash undid unsynced changes of names: a file or directory disappeared, came back, or has its old name again.
    LostName,
    /// A crash filled a sector with random bytes.
    CrashGarbage,
    /// A sector of a disk became unreadable, by itself or in a crash.
    LatentError,
    /// A disk failed to read, and returned an error.
    ReadError,
    /// A disk failed to write, and returned an error.
    WriteError,
    /// A sync failed, and its bytes were lost.
    SyncFailure,
    /// A disk was full.
    NoSpace,
    /// A read or write moved fewer bytes than requested.
    ShortIo,
    /// A read returned bytes from the wrong offset on the disk.
    MisdirectedRead,
    /// A write changed the wrong offset in its file.
    MisdirectedWrite,
    /// A write was acknowledged but never reached the disk.
    PhantomWrite,
    /// Bits of data that was already durable were flipped.
    BitRot,
    /// A disk stalled for a while.
    DiskStall,
    /// A disk was slow for a while.
    DiskThrottle,
    /// The monotonic clock of a server restarted at a boot.
    ClockReset,
    /// The wall clock of a server was wrong by hours or years.
    WrongClock,
    /// A name lookup took seconds or failed, in an outage of the name server.
    SlowDns,
}

impl FaultFamily {
    /// All families, in the order of their declaration.
    pub const ALL: [Self; 39] = [
        Self::RandomClose,
        Self::BitFlip,
        Self::ConnectRefused,
        Self::ConnectHang,
        Self::PartialWrite,
        Self::PartialRead,
        Self::Clog,
        Self::Partition,
        Self::HalfOpen,
        Self::DatagramLoss,
        Self::DatagramDuplicate,
        Self::DatagramReorder,
        Self::SlowLink,
        Self::LookupFailure,
        Self::BuggifiedDelay,
        Self::ClockDrift,
        Self::ClockStep,
        Self::Crash,
        Self::CrashAndWipe,
        Self::GracefulReboot,
        Self::Pause,
        Self::TornWrite,
        Self::LostName,
        Self::CrashGarbage,
        Self::LatentError,
        Self::ReadError,
        Self::WriteError,
        Self::SyncFailure,
        Self::NoSpace,
        Self::ShortIo,
        Self::MisdirectedRead,
        Self::MisdirectedWrite,
        Self::PhantomWrite,
        Self::BitRot,
        Self::DiskStall,
        Self::DiskThrottle,
        Self::ClockReset,
        Self::WrongClock,
        Self::SlowDns,
    ];

    /// The family's name in reports: lower-case words joined by hyphens.
    pub const fn name(self) -> &'static str {
        match self {
            Self::RandomClose => "random-close",
            Self::BitFlip => "bit-flip",
            Self::ConnectRefused => "connect-refused",
            Self::ConnectHang => "connect-hang",
            Self::PartialWrite => "partial-write",
            Self::PartialRead => "partial-read",
            Self::Clog => "clog",
            Self::Partition => "partition",
            Self::HalfOpen => "half-open",
            Self::DatagramLoss => "datagram-loss",
            Self::DatagramDuplicate => "datagram-duplicate",
            Self::DatagramReorder => "datagram-reorder",
            Self::SlowLink => "slow-link",
            Self::LookupFailure => "lookup-failure",
            Self::BuggifiedDelay => "buggified-delay",
            Self::ClockDrift => "clock-drift",
            Self::ClockStep => "clock-step",
            Self::Crash => "crash",
            Self::CrashAndWipe => "crash-and-wipe",
            Self::GracefulReboot => "graceful-reboot",
            Self::Pause => "pause",
            Self::TornWrite => "torn-write",
            Self::LostName => "lost-name",
            Self::CrashGarbage => "crash-garbage",
            Self::LatentError => "latent-error",
            Self::ReadError => "read-error",
            Self::WriteError => "write-error",
            Self::SyncFailure => "sync-failure",
            Self::NoSpace => "no-space",
            Self::ShortIo => "short-io",
            Self::MisdirectedRead => "misdirected-read",
            Self::MisdirectedWrite => "misdirected-write",
            Self::PhantomWrite => "phantom-write",
            Self::BitRot => "bit-rot",
            Self::DiskStall => "disk-stall",
            Self::DiskThrottle => "disk-throttle",
            Self::ClockReset => "clock-reset",
            Self::WrongClock => "wrong-clock",
            Self::SlowDns => "slow-dns",
        }
    }
}

impl fmt::Display for FaultFamily {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// One fault that took effect.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FaultEvent {
    /// The simulated time at which the fault took effect.
    pub time: SimTime,
    /// The family of the fault.
    pub family: FaultFamily,
    /// The affected node, if there is one.
    pub node: Option<NodeId>,
    /// Details of the fault as text, such as the file, the offset and the number of bytes. Can be empty.
    pub detail: String,
}

impl FaultEvent {
    /// The detail of a fault that acted on bytes of a file.
    pub(crate) fn file_detail(path: &Path, range: &Range<u64>) -> String {
        format!("{}, offset {}, {} bytes", path.display(), range.start, range.end - range.start)
    }

    /// The arguments of [`Self::file_detail`], if it made the detail.
    pub(crate) fn file_range(&self) -> Option<(&str, Range<u64>)> {
        let (path, extent) = self.detail.strip_suffix(" bytes")?.rsplit_once(", offset ")?;
        let (offset, bytes) = extent.split_once(", ")?;
        let offset: u64 = offset.parse().ok()?;
        Some((path, offset..offset.checked_add(bytes.parse().ok()?)?))
    }
}

/// The faults that took effect in a run: the number per family and, with
/// [`WorldConfig::keep_trace`](crate::WorldConfig::keep_trace), each fault.
#[derive(Clone, Debug)]
pub struct FaultLog {
    counts: [u64; FaultFamily::ALL.len()],
    events: Option<Vec<FaultEvent>>,
    /// For each node, one bit per [`Effect`](effects::Effect).
    effects: Vec<u32>,
    outages: major::Outages,
    incidents: Vec<Incident>,
    /// The memory of the lines of output among them.
    output_bytes: usize,
    /// The paths of disk events, with the numbers of those. Empty unless faults are kept.
    pub(crate) disk_paths: Vec<(u64, Arc<str>)>,
}

impl FaultLog {
    /// A log that only counts.
    pub(crate) fn counting() -> Self {
        Self {
            counts: [0; FaultFamily::ALL.len()],
            events: None,
            effects: Vec::new(),
            outages: major::Outages::default(),
            incidents: Vec::new(),
            output_bytes: 0,
            disk_paths: Vec::new(),
        }
    }

    /// A log that only counts, and has these numbers of faults, in the order of [`FaultFamily::ALL`].
    pub(crate) fn with_counts(counts: &[u64]) -> Self {
        Self { counts: counts.try_into().expect("each family must have a count"), ..Self::counting() }
    }

    /// A log that counts faults and keeps each of them.
    pub(crate) fn keeping() -> Self {
        Self { events: Some(Vec::new()), ..Self::counting() }
    }

    /// Logs a fault of `family`. Calls `detail` only if events are kept.
    pub(crate) fn acted(
        &mut self,
        time: SimTime,
        family: FaultFamily,
        node: Option<NodeId>,
        detail: impl FnOnce() -> String,
    ) {
        self.counts[family as usize] += 1;
        if let Some(events) = &mut self.events {
            events.push(FaultEvent { time, family, node, detail: detail() });
        }
    }

    /// Whether each fault is kept.
    pub(crate) const fn is_keeping(&self) -> bool {
        self.events.is_some()
    }

    /// Number of faults of `family` that took effect.
    pub fn count(&self, family: FaultFamily) -> u64 {
        self.counts[family as usize]
    }

    /// Number of faults that can explain an error. The reset of a clock only follows a restart, which needs its own cause.
    pub(crate) fn cause_count(&self) -> u64 {
        self.counts.iter().sum::<u64>() - self.count(FaultFamily::ClockReset)
    }

    /// The faults in the order in which they took effect. Empty unless the world was configured with
    /// [`WorldConfig::keep_trace`](crate::WorldConfig::keep_trace).
    pub fn events(&self) -> &[FaultEvent] {
        self.events.as_deref().unwrap_or_default()
    }

    /// The incidents in order. Empty unless faults are kept.
    pub(crate) fn incidents(&self) -> &[Incident] {
        &self.incidents
    }
}

#[cfg(test)]
mod tests {
    use super::FaultFamily;

    #[test]
    fn families_are_in_order_and_have_distinct_names() {
        for (index, family) in FaultFamily::ALL.into_iter().enumerate() {
            assert_eq!(family as usize, index, "{family}");
        }
        let mut names: Vec<_> = FaultFamily::ALL.iter().map(|family| family.name()).collect();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), FaultFamily::ALL.len());
    }
}
