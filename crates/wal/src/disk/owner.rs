//! Detects that a value is a forked child's copy.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::disk::fork_mark::ForkMark;
use crate::error::Failure;
use crate::op::DiskError;

/// The process that created a value. A forked child shares the files and locks of its parent, but lacks its threads,
/// which may have held any mutex. So the child must not lock, write, unlock or join.
///
/// A process id is not enough: a child in a new PID namespace can have the id of its parent. So each process also has a
/// generation, which counts the forks since the first process.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OwnerProcess {
    /// Holds the generation of the running process, or 0 if that process has created no value yet.
    mark: ForkMark,
    generation: u64,
    /// Equals `generation` if the mark shows every fork. Otherwise no mark has this value, and each check also needs
    /// the process id, which costs a system call.
    sufficient: u64,
    pid: u32,
}

impl OwnerProcess {
    pub(crate) fn current() -> Self {
        /// A child inherits this count, so its generation is above those of its ancestors.
        static GENERATIONS: AtomicU64 = AtomicU64::new(0);
        let mark = ForkMark::get();
        if mark.word.load(Ordering::Relaxed) == 0 {
            let next = GENERATIONS.fetch_add(1, Ordering::Relaxed) + 1;
            let _first = mark.word.compare_exchange(0, next, Ordering::Relaxed, Ordering::Relaxed);
        }
        let generation = mark.word.load(Ordering::Relaxed);
        let sufficient = if mark.is_cleared_by_kernel() { generation } else { u64::MAX };
        Self { mark, generation, sufficient, pid: own_pid() }
    }

    /// Whether this process is the owner, by its generation and its id.
    #[cold]
    pub(crate) fn is_current(&self) -> bool {
        self.mark.word.load(Ordering::Relaxed) == self.generation && self.pid == own_pid()
    }

    /// Fails in a forked child. On Linux this only reads the mark.
    #[inline]
    pub(crate) fn check(&self) -> Result<(), Failure> {
        if self.mark.word.load(Ordering::Relaxed) == self.sufficient || self.is_current() {
            Ok(())
        } else {
            Err(inherited())
        }
    }

    /// Like [`Self::check`], for calls that cannot return an error.
    #[inline]
    #[track_caller]
    pub(crate) fn assert_current(&self) {
        assert!(self.check().is_ok(), "{}", DiskError::INHERITED);
    }
}

#[cold]
fn inherited() -> Failure {
    let source = Arc::new(io::Error::other("the process was forked after it had opened the log"));
    Failure::Poisoned(DiskError { op: DiskError::INHERITED_OP, file: None, source })
}

#[expect(clippy::disallowed_methods, reason = "the id only distinguishes a forked child from its parent")]
pub(crate) fn own_pid() -> u32 {
    std::process::id()
}
