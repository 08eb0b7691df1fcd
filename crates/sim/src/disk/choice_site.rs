//! Numbers the sites at which a disk makes decisions.

use std::ops::Range;
use std::time::Duration;

use crate::kernel::NodeId;

/// One aspect of a node's disk. Each aspect counts its decisions separately, so removing one decision shifts few
/// others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum ChoiceSite {
    Latency,
    Stall,
    Throttle,
    Full,
    Read,
    ReadError,
    ShortRead,
    MisdirectedRead,
    Write,
    WriteError,
    ShortWrite,
    MisdirectedWrite,
    PhantomWrite,
    SyncFailure,
    BitRot,
    LatentError,
    CrashKind,
    CrashNames,
    CrashLengths,
    CrashSectors,
    CrashInFlight,
    FreeBlocks,
    LateWrite,
}

impl ChoiceSite {
    /// The number of this aspect for `node`.
    pub(super) fn of(self, node: NodeId) -> u32 {
        (node.0 << SITE_BITS) | u32::from(self as u8)
    }
}

/// The range in nanoseconds. An empty or reversed range yields its start.
pub(super) fn range_nanos(range: &Range<Duration>) -> Range<u64> {
    let nanos = |duration: Duration| u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX);
    nanos(range.start)..nanos(range.end)
}

const SITE_BITS: u32 = 5;
