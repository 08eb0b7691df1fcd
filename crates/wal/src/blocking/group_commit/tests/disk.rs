//! The test disk with injected faults, and a thread switch before and after each operation.

use std::io;
use std::sync::{Arc, Mutex};

use crate::blocking::sync::scheduled;
use crate::disk::test_support::disk::{Image, SimDisk};
use crate::disk::test_support::hooked::Hooked;
use crate::op::Op;

/// Controls a disk in memory. All clones and handles share the files and the faults.
#[derive(Clone, Debug, Default)]
pub(super) struct ScheduledDisk {
    disk: SimDisk,
    state: Arc<Mutex<State>>,
}

/// The operations that fail.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Faults {
    /// Number of writes that succeed before the disk is full.
    pub(super) writes_before_full: Option<u64>,
    /// Number of writes that then fail, until there is space again.
    pub(super) full_for: u64,
    /// Number of syncs that succeed. All later ones fail.
    pub(super) syncs_before_error: Option<u64>,
    /// The system refuses to remove files.
    pub(super) refuses_removals: bool,
}

#[derive(Debug, Default)]
struct State {
    faults: Faults,
    opened: usize,
}

impl ScheduledDisk {
    /// A handle on which to open a log.
    pub(super) fn handle(&self) -> Hooked {
        let state = Arc::clone(&self.state);
        Hooked::wrap(self.disk.clone(), move |disk, op| {
            scheduled::step();
            let outcome = state.lock().unwrap().perform(disk, op);
            scheduled::step();
            outcome
        })
    }

    pub(super) fn set_faults(&self, faults: Faults) {
        self.state.lock().unwrap().faults = faults;
    }

    /// Number of times that an existing file was opened.
    pub(super) fn opened(&self) -> usize {
        self.state.lock().unwrap().opened
    }

    pub(super) fn files(&self) -> Image {
        self.disk.image()
    }

    /// Writes the buffer of `wal`, and ends its process.
    pub(super) fn kill(&self, wal: Arc<crate::Wal<Hooked>>) {
        let _may_fail = wal.flush();
        self.disk.kill(wal);
    }

    /// Releases the lock, as the system does when a process ends.
    pub(super) fn unlock(&self) {
        self.disk.unlock();
    }
}

impl State {
    fn perform(&mut self, disk: &SimDisk, op: &mut Op) -> io::Result<u64> {
        self.fail(op)?;
        let outcome = disk.apply(op)?;
        self.opened += usize::from(matches!(op, Op::Open { .. }));
        Ok(outcome)
    }

    fn fail(&mut self, op: &Op) -> io::Result<()> {
        let faults = &mut self.faults;
        match op {
            Op::WriteAt { .. } | Op::WriteZeros { .. } | Op::Create { .. } => {
                match &mut faults.writes_before_full {
                    Some(0) if faults.full_for > 0 => {
                        faults.full_for -= 1;
                        Err(io::ErrorKind::StorageFull.into())
                    }
                    Some(left) => {
                        *left = left.saturating_sub(1);
                        Ok(())
                    }
                    None => Ok(()),
                }
            }
            Op::SyncData { .. } | Op::SyncDir => match &mut faults.syncs_before_error {
                Some(0) => Err(io::ErrorKind::Other.into()),
                Some(left) => {
                    *left -= 1;
                    Ok(())
                }
                None => Ok(()),
            },
            Op::Remove { .. } if faults.refuses_removals => Err(io::ErrorKind::PermissionDenied.into()),
            _ => Ok(()),
        }
    }
}
