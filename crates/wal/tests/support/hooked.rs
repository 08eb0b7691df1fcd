//! A disk that passes each operation to a closure, which can perform, delay, change or fail it.

use std::sync::Arc;
use std::{fmt, io};

use samestep_wal::{Disk, Op, Options, Wal};

use super::disk::SimDisk;

/// A disk and its closure. Each clone and each reader gets a copy of the closure, so a captured counter counts per
/// handle. To count for all handles, capture an `Arc`.
pub(crate) struct Hooked<D = SimDisk> {
    pub(crate) disk: D,
    hook: Box<dyn Hook<D>>,
    /// The closure gets the block operations. By default it does not, like a disk that a user has written.
    pub(crate) has_block_ops: bool,
}

pub(crate) trait Hook<D>: FnMut(&mut D, &mut Op) -> io::Result<u64> + Send + Sync {
    fn clone_box(&self) -> Box<dyn Hook<D>>;
}

impl<D, F> Hook<D> for F
where
    F: FnMut(&mut D, &mut Op) -> io::Result<u64> + Clone + Send + Sync + 'static,
{
    fn clone_box(&self) -> Box<dyn Hook<D>> {
        Box::new(self.clone())
    }
}

impl<D> Hooked<D> {
    /// Calls `hook` instead of [`Disk::perform`] of `disk`.
    pub(crate) fn wrap(
        disk: D,
        hook: impl FnMut(&mut D, &mut Op) -> io::Result<u64> + Clone + Send + Sync + 'static,
    ) -> Self {
        Self { disk, hook: Box::new(hook), has_block_ops: false }
    }
}

impl Hooked {
    /// A new disk in memory that records no trace. It calls `check` before each operation, and fails if `check` does.
    pub(crate) fn new(check: impl Fn(&Op) -> io::Result<()> + Send + Sync + 'static) -> Self {
        let check = Arc::new(check);
        Self::wrap(SimDisk::default(), move |disk, op| {
            check(op)?;
            disk.apply(op)
        })
    }

    pub(crate) fn open(&self, options: Options) -> Wal<Self> {
        Wal::open_on(self.clone(), options).unwrap().0
    }
}

impl<D: Disk> Disk for Hooked<D> {
    fn perform(&mut self, op: &mut Op) -> io::Result<u64> {
        (self.hook)(&mut self.disk, op)
    }

    fn total_bytes(&mut self) -> Option<u64> {
        self.disk.total_bytes()
    }

    fn has_block_ops(&self) -> bool {
        self.has_block_ops
    }

    fn reader(&self) -> Self {
        Self { disk: self.disk.reader(), hook: (*self.hook).clone_box(), ..*self }
    }
}

impl<D: Clone> Clone for Hooked<D> {
    fn clone(&self) -> Self {
        Self { disk: self.disk.clone(), hook: (*self.hook).clone_box(), ..*self }
    }
}

impl<D> fmt::Debug for Hooked<D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Hooked").finish_non_exhaustive()
    }
}
