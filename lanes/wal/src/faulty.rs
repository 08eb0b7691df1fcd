//! A disk that fails at a chosen operation. It wraps an image or real files.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use samestep_wal::{Disk, Op};

/// The operations that are counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Counted {
    /// Syncs of files and directories.
    Syncs,
    /// Operations that need disk space: writes, zeros, new files.
    Writes,
    /// All operations that change the disk.
    Changes,
}

/// The effect of the fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    /// The operation fails once and has no effect.
    Fails(io::ErrorKind),
    /// This operation and all later ones have no effect, as if the process had died.
    Dies,
}

/// A disk with a fault at the counted operation `at`, from 0.
#[derive(Debug)]
pub(super) struct Faulty<D> {
    inner: D,
    plan: Arc<Mutex<Plan>>,
}

#[derive(Debug)]
struct Plan {
    counted: Counted,
    fault: Fault,
    left: u64,
    has_struck: bool,
}

impl<D: Disk> Faulty<D> {
    pub(super) fn new(inner: D, counted: Counted, at: u64, fault: Fault) -> Self {
        Self { inner, plan: Arc::new(Mutex::new(Plan { counted, fault, left: at, has_struck: false })) }
    }

    /// Returns a function that reports whether the fault has struck.
    pub(super) fn watch(&self) -> impl Fn() -> bool + use<D> {
        let plan = Arc::clone(&self.plan);
        move || lock(&plan).has_struck
    }

    /// Returns a function that lets the fault strike at once. A log on a dead disk is dropped without being closed.
    pub(super) fn trigger(&self) -> impl Fn() + use<D> {
        let plan = Arc::clone(&self.plan);
        move || lock(&plan).has_struck = true
    }
}

impl<D: Disk> Disk for Faulty<D> {
    fn perform(&mut self, op: &mut Op) -> io::Result<u64> {
        match lock(&self.plan).strike(op) {
            Some(kind) => Err(kind.into()),
            None => self.inner.perform(op),
        }
    }

    fn reader(&self) -> Self {
        Self { inner: self.inner.reader(), plan: Arc::clone(&self.plan) }
    }
}

impl Plan {
    /// The error of `op`, if the fault prevents it.
    fn strike(&mut self, op: &Op) -> Option<io::ErrorKind> {
        if self.has_struck {
            return (self.fault == Fault::Dies).then_some(io::ErrorKind::BrokenPipe);
        }
        if !self.counts(op) {
            return None;
        }
        let Some(left) = self.left.checked_sub(1) else {
            self.has_struck = true;
            return Some(match self.fault {
                Fault::Fails(kind) => kind,
                Fault::Dies => io::ErrorKind::BrokenPipe,
            });
        };
        self.left = left;
        None
    }

    fn counts(&self, op: &Op) -> bool {
        let is_sync = matches!(op, Op::SyncData { .. } | Op::SyncDir | Op::SyncParent);
        let is_write = matches!(op, Op::WriteAt { .. } | Op::WriteZeros { .. } | Op::Create { .. });
        match self.counted {
            Counted::Syncs => is_sync,
            Counted::Writes => is_write,
            Counted::Changes => {
                is_sync || is_write || matches!(op, Op::SetLen { .. } | Op::Remove { .. } | Op::CreateDir)
            }
        }
    }
}

fn lock(plan: &Mutex<Plan>) -> MutexGuard<'_, Plan> {
    plan.lock().unwrap_or_else(PoisonError::into_inner)
}
