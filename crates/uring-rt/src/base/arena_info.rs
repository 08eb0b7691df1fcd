//! The buffer arena of a shard: the builder's settings, and the result that the kernel allowed.

use std::fmt;

/// The kind of memory pages of a shard's buffer arena, set with
/// [`RuntimeBuilder::dma_arena`](crate::RuntimeBuilder::dma_arena). This enum is exhaustive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum HugePages {
    /// Normal pages, of 4 KiB on most machines.
    #[default]
    None,
    /// Transparent huge pages: the kernel uses huge pages if any are free, and normal pages otherwise.
    WherePossible,
    /// Huge pages that the administrator has reserved (`/proc/sys/vm/nr_hugepages`). If too few are free, the arena is
    /// created as with [`Self::WherePossible`].
    Reserved,
}

/// The size and state of a shard's arena, from which buffers for file I/O are allocated. Returned by
/// [`RuntimeInfo::arena`](crate::RuntimeInfo::arena).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ArenaInfo {
    /// The size that was set with [`RuntimeBuilder::dma_arena`](crate::RuntimeBuilder::dma_arena), in bytes.
    pub wanted_bytes: usize,
    /// The actual size of the arena in bytes, or 0 if there is no arena. The size can differ from `wanted_bytes`: it is
    /// rounded up to whole pages, and is reduced if the user may not lock that much memory.
    pub bytes: usize,
    /// Whether the arena is registered with the kernel, or the reason why not.
    pub registration: Registration,
    /// The kind of pages that back the arena. [`WherePossible`](HugePages::WherePossible) does not guarantee
    /// huge pages: the kernel does not report which it used.
    pub huge_pages: HugePages,
    /// The limit on locked memory (`RLIMIT_MEMLOCK`) when the arena was created, in bytes. It applies only to users
    /// without `CAP_IPC_LOCK`. `None` if there is no limit, or no arena yet.
    pub memlock_bytes: Option<u64>,
}

/// Whether a shard's buffer arena is registered with the kernel, or the reason why not. An unregistered arena still
/// works, but the kernel has to look up and pin its memory for each direct read and write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Registration {
    /// There is no arena yet. The first allocated buffer creates it.
    NotAsked,
    /// The builder disabled the arena with a size of 0. Buffers come from the heap.
    SwitchedOff,
    /// The arena is registered once, and all rings of the shard share the registration (Linux 6.12 or later).
    Shared,
    /// The arena is registered with each ring separately, because the kernel is older than 6.12. Each registration
    /// counts against the limit on locked memory.
    Each,
    /// The arena is not registered, because the shard runs on the threads driver, without io_uring.
    NoRing,
    /// The arena is not registered, because the limit on locked memory is too low even for 64 KiB.
    NoLockedMemory,
    /// The arena is not registered, because the kernel rejected the registration for a reason other than the
    /// limit on locked memory.
    Refused,
    /// There is no arena, because the system has no memory for it. Buffers come from the heap.
    NoMemory,
}

impl Registration {
    pub(crate) fn is_used(self) -> bool {
        matches!(self, Self::Shared | Self::Each)
    }
}

impl fmt::Display for Registration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NotAsked => "no buffer was taken from the arena yet",
            Self::SwitchedOff => "`dma_arena` is off in the builder",
            Self::Shared => "registered once for all rings",
            Self::Each => "registered with each ring",
            Self::NoRing => "there is no io_uring to register the arena with",
            Self::NoLockedMemory => "the limit on locked memory is too low",
            Self::Refused => "the kernel refused to register the arena",
            Self::NoMemory => "no memory is available for the arena",
        })
    }
}

impl fmt::Display for ArenaInfo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let used = if self.registration.is_used() { "yes" } else { "no" };
        write!(f, "{:<24}{used:<5}{}", "arena", self.registration)?;
        let is_truncated = self.bytes < self.wanted_bytes;
        match self.bytes / 1024 {
            0 => {}
            kib if is_truncated => write!(f, ", {kib} KiB of {} KiB", self.wanted_bytes / 1024)?,
            kib => write!(f, ", {kib} KiB")?,
        }
        let is_limited = self.bytes > 0 && is_truncated || self.registration == Registration::NoLockedMemory;
        let Some(limit) = self.memlock_bytes.filter(|_| is_limited) else { return Ok(()) };
        write!(
            f,
            ": RLIMIT_MEMLOCK is {} KiB; raise that limit with `ulimit -l`, or with LimitMEMLOCK= in a systemd unit",
            limit / 1024
        )
    }
}
