//! The ids of processes and threads.

/// A thread of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ThreadId(pub(super) u32);

impl ThreadId {
    /// The number that `gettid` returns. That of a process's first thread is also the id of the process.
    pub fn number(self) -> u32 {
        self.0
    }
}

/// The id of the process that adopts orphans, and that no signal ends by default.
pub(super) const INIT: u32 = 1;
