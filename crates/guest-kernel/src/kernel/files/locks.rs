//! Locks on files of the disk: those of flock(2) on whole files, and those of fcntl(2) on ranges of bytes.

use std::collections::BTreeMap;
use std::mem::take;
use std::ops::Range;

use super::event::EventCounter;
use super::{FileId, Files, Kind};
use crate::wire::{Errno, HeldLock};

/// The holder of a lock on a range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockOwner {
    /// A process, for `F_SETLK`.
    Process(u32),
    /// An open file, for `F_OFD_SETLK` and flock(2).
    File(FileId),
    /// A program in another kernel of the node.
    Foreign,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lock {
    pub owner: LockOwner,
    /// Bytes. `u64::MAX` is the end of every file.
    pub range: Range<u64>,
    pub is_exclusive: bool,
}

/// Locks by inode number.
#[derive(Debug, Default)]
pub(super) struct LockTable {
    files: BTreeMap<u64, Vec<Lock>>,
    /// Whether a lock was taken or released since [`Files::take_changed_locks`].
    has_changed: bool,
}

impl Files {
    /// Takes or changes the lock of flock(2), which belongs to the open file. `None` releases it.
    pub fn flock(&mut self, id: FileId, is_exclusive: Option<bool>) -> Result<(), Errno> {
        let (inode, owner) = (self.stat(id).inode, LockOwner::File(id));
        // Like Linux, releases the old lock before it takes the new one.
        if self.whole_locks.release(inode, owner, &ALL_BYTES) {
            self.wake_sleepers();
        }
        let lock = is_exclusive.map(|is_exclusive| Lock { owner, range: ALL_BYTES, is_exclusive });
        lock.map_or(Ok(()), |lock| self.whole_locks.take(inode, lock))
    }

    /// Takes a lock on a range, or changes one there. `EAGAIN` if another owner has one that forbids it.
    pub fn lock_range(&mut self, id: FileId, lock: Lock) -> Result<(), Errno> {
        self.range_locks.take(self.stat(id).inode, lock)?;
        // An exclusive lock may have become a shared one.
        self.wake_sleepers();
        Ok(())
    }

    pub fn release_range(&mut self, id: FileId, owner: LockOwner, range: &Range<u64>) {
        if self.range_locks.release(self.stat(id).inode, owner, range) {
            self.wake_sleepers();
        }
    }

    /// The first lock that forbids this one.
    pub fn conflicting_lock(&self, id: FileId, lock: &Lock) -> Option<Lock> {
        self.range_locks.conflict(self.stat(id).inode, lock).cloned()
    }

    /// A file without a descriptor, which is ready when a lock is released or a FIFO is opened. The caller releases it.
    pub fn add_sleeper(&mut self) -> FileId {
        let sleeper = self.add(Kind::Event(EventCounter::default()));
        self.sleepers.push(sleeper);
        sleeper
    }

    /// Releases the locks that end with an open file.
    pub(super) fn release_locks_of(&mut self, inode: u64, id: FileId) {
        self.whole_locks.release(inode, LockOwner::File(id), &ALL_BYTES);
        self.range_locks.release(inode, LockOwner::File(id), &ALL_BYTES);
        self.wake_sleepers();
    }

    /// The same for a file that seldom has a lock, such as a pipe or a device.
    pub(super) fn release_rare_locks(&mut self, id: FileId) {
        let inode = self.stat(id).inode;
        if self.whole_locks.files.contains_key(&inode) || self.range_locks.files.contains_key(&inode) {
            self.release_locks_of(inode, id);
        }
    }

    /// Releases a process's locks on a file. Linux does so when the process closes any of its descriptors.
    pub fn release_locks_of_process(&mut self, id: FileId, process: u32) {
        if !self.is_path_only(id) {
            self.release_range(id, LockOwner::Process(process), &ALL_BYTES);
        }
    }

    /// All locks of this kernel on files that others can open, if they may have changed since the last call.
    pub fn take_changed_locks(&mut self) -> Option<Vec<HeldLock>> {
        if !(take(&mut self.whole_locks.has_changed) | take(&mut self.range_locks.has_changed)) {
            return None;
        }
        let mut held = Vec::new();
        for (table, has_ranges) in [(&self.whole_locks, false), (&self.range_locks, true)] {
            for (&inode, locks) in table.files.iter().filter(|(inode, _)| !is_in_memory(**inode)) {
                held.extend(locks.iter().filter(|lock| lock.owner != LockOwner::Foreign).map(|lock| {
                    HeldLock {
                        inode,
                        range: has_ranges.then(|| lock.range.clone()),
                        is_exclusive: lock.is_exclusive,
                    }
                }));
            }
        }
        Some(held)
    }

    /// Replaces the locks of the node's other kernels.
    pub(in crate::kernel) fn set_foreign_locks(&mut self, locks: &[HeldLock]) {
        for table in [&mut self.whole_locks, &mut self.range_locks] {
            table.files.retain(|_, held| {
                held.retain(|lock| lock.owner != LockOwner::Foreign);
                !held.is_empty()
            });
        }
        for HeldLock { inode, range, is_exclusive } in locks.iter().cloned() {
            let table = if range.is_some() { &mut self.range_locks } else { &mut self.whole_locks };
            let lock = Lock { owner: LockOwner::Foreign, range: range.unwrap_or(ALL_BYTES), is_exclusive };
            table.files.entry(inode).or_default().push(lock);
        }
        self.wake_sleepers();
    }

    /// Whether a thread may wait for a lock of another kernel.
    pub fn awaits_foreign_locks(&self) -> bool {
        let mut locks = self.whole_locks.files.values().chain(self.range_locks.files.values()).flatten();
        !self.sleepers.is_empty() && locks.any(|lock| lock.owner == LockOwner::Foreign)
    }

    pub(super) fn wake_sleepers(&mut self) {
        for sleeper in take(&mut self.sleepers) {
            if let Some(Kind::Event(event)) = self.open.get_mut(&sleeper).map(|file| &mut file.kind) {
                event.add(1);
            }
            self.touch(sleeper);
        }
    }
}

impl LockTable {
    fn conflict(&self, file: u64, lock: &Lock) -> Option<&Lock> {
        self.files.get(&file)?.iter().find(|held| held.forbids(lock))
    }

    fn take(&mut self, file: u64, mut lock: Lock) -> Result<(), Errno> {
        if self.conflict(file, &lock).is_some() {
            return Err(libc::EAGAIN);
        }
        self.release(file, lock.owner, &lock.range);
        let held = self.files.entry(file).or_default();
        // Adjacent locks of one owner and one kind are one lock.
        held.retain(|other| {
            let is_joined = (other.owner, other.is_exclusive) == (lock.owner, lock.is_exclusive)
                && (other.range.end == lock.range.start || other.range.start == lock.range.end);
            if is_joined {
                lock.range = lock.range.start.min(other.range.start)..lock.range.end.max(other.range.end);
            }
            !is_joined
        });
        held.push(lock);
        self.has_changed = true;
        Ok(())
    }

    /// Releases the parts of an owner's locks that are in the range. Returns whether the owner had any lock.
    fn release(&mut self, file: u64, owner: LockOwner, range: &Range<u64>) -> bool {
        let Some(held) = self.files.remove(&file) else { return false };
        let had_lock = held.iter().any(|lock| lock.owner == owner);
        self.has_changed |= had_lock;
        let mut left = Vec::new();
        for lock in held {
            if lock.owner != owner {
                left.push(lock);
                continue;
            }
            let parts = [
                lock.range.start..lock.range.end.min(range.start),
                lock.range.start.max(range.end)..lock.range.end,
            ];
            let parts = parts.into_iter().filter(|part| !part.is_empty());
            left.extend(parts.map(|range| Lock { range, ..lock }));
        }
        if !left.is_empty() {
            self.files.insert(file, left);
        }
        had_lock
    }
}

impl Lock {
    fn forbids(&self, other: &Self) -> bool {
        self.owner != other.owner
            && (self.is_exclusive || other.is_exclusive)
            && self.range.start < other.range.end
            && other.range.start < self.range.end
    }
}

/// Pipes and files in memory have these numbers, which each kernel gives out by itself.
fn is_in_memory(inode: u64) -> bool {
    matches!(inode >> 32, 0x1_0000 | 0x2_0000)
}

const ALL_BYTES: Range<u64> = 0..u64::MAX;

#[cfg(test)]
mod tests {
    use super::{FileId, Lock, LockOwner, LockTable};

    const ONE: LockOwner = LockOwner::File(FileId(1));
    const TWO: LockOwner = LockOwner::File(FileId(2));

    fn lock(owner: LockOwner, range: std::ops::Range<u64>, is_exclusive: bool) -> Lock {
        Lock { owner, range, is_exclusive }
    }

    #[test]
    fn overlapping_ranges_of_two_owners_conflict() {
        let mut table = LockTable::default();
        assert_eq!(table.take(7, lock(ONE, 10..20, true)), Ok(()));
        assert_eq!(table.take(7, lock(TWO, 19..30, false)), Err(libc::EAGAIN));
        assert_eq!(table.take(7, lock(TWO, 20..30, true)), Ok(()));
        assert_eq!(table.take(8, lock(TWO, 10..20, true)), Ok(()));
        assert_eq!(table.take(7, lock(ONE, 0..u64::MAX, true)), Err(libc::EAGAIN));
    }

    #[test]
    fn a_release_in_the_middle_leaves_both_ends() {
        let mut table = LockTable::default();
        assert_eq!(table.take(7, lock(ONE, 0..30, true)), Ok(()));
        table.release(7, ONE, &(10..20));
        assert_eq!(table.take(7, lock(TWO, 10..20, true)), Ok(()));
        assert_eq!(table.take(7, lock(TWO, 9..10, true)), Err(libc::EAGAIN));
        assert_eq!(table.take(7, lock(TWO, 20..21, true)), Err(libc::EAGAIN));
    }

    #[test]
    fn an_owner_changes_its_lock() {
        let mut table = LockTable::default();
        assert_eq!(table.take(7, lock(ONE, 0..30, true)), Ok(()));
        assert_eq!(table.take(7, lock(ONE, 0..10, false)), Ok(()));
        assert_eq!(table.take(7, lock(TWO, 0..10, false)), Ok(()));
        assert_eq!(table.take(7, lock(TWO, 0..11, false)), Err(libc::EAGAIN));
        assert_eq!(table.take(7, lock(ONE, 0..10, true)), Err(libc::EAGAIN));
    }
}
