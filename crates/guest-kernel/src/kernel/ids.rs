//! The ids of processes and threads.

/// A thread of a node. The first one is 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ThreadId(pub(super) u32);

impl ThreadId {
    /// The number that `gettid` returns. That of a process's first thread is also the id of the process.
    pub fn number(self) -> u32 {
        PROCESS_ID + self.0
    }
}

/// The id of the first process. High, so that programs do not treat it specially, like id 1.
pub(super) const PROCESS_ID: u32 = 1000;
