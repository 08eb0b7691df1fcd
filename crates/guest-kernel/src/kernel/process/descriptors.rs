//! Descriptors: numbers for open files. A new one is the lowest that is free, as POSIX asks.

use std::collections::{BTreeMap, BTreeSet};

use crate::kernel::FileId;
use crate::wire::Errno;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Descriptor {
    pub file: FileId,
    pub closes_on_exec: bool,
}

#[derive(Clone, Debug)]
pub struct Descriptors {
    used: BTreeMap<i32, Descriptor>,
    /// Free numbers below `end`. From there on all are free.
    holes: BTreeSet<i32>,
    end: i32,
    /// The soft limit `RLIMIT_NOFILE`: all new numbers are below it.
    pub(super) limit: i32,
}

impl Default for Descriptors {
    fn default() -> Self {
        Self { used: BTreeMap::new(), holes: BTreeSet::new(), end: 0, limit: DESCRIPTORS_MAX }
    }
}

impl Descriptors {
    pub fn numbers(&self) -> impl Iterator<Item = i32> {
        self.used.keys().copied()
    }

    pub(super) fn files(&self) -> impl Iterator<Item = FileId> {
        self.used.values().map(|descriptor| descriptor.file)
    }

    pub(super) fn closing_on_exec(&self) -> Vec<i32> {
        self.used.iter().filter(|(_, it)| it.closes_on_exec).map(|(number, _)| *number).collect()
    }

    pub fn get(&self, number: i32) -> Result<Descriptor, Errno> {
        self.used.get(&number).copied().ok_or(libc::EBADF)
    }

    pub fn get_mut(&mut self, number: i32) -> Result<&mut Descriptor, Errno> {
        self.used.get_mut(&number).ok_or(libc::EBADF)
    }

    /// Fails with `EMFILE` if there is no space for `count` more.
    pub fn check_capacity(&self, count: usize) -> Result<(), Errno> {
        let free = self.holes.range(..self.limit).copied().chain(self.end..self.limit);
        if free.take(count).count() < count { Err(libc::EMFILE) } else { Ok(()) }
    }

    /// Gives the descriptor the lowest free number from `at_least`.
    pub fn add(&mut self, descriptor: Descriptor, at_least: i32) -> Result<i32, Errno> {
        if !(0..self.limit).contains(&at_least) {
            return Err(libc::EINVAL);
        }
        let hole = self.holes.range(at_least..).next().copied();
        let number = hole.unwrap_or_else(|| self.end.max(at_least));
        self.put(descriptor, number).map_err(|_| libc::EMFILE)?;
        Ok(number)
    }

    /// Gives the descriptor this number, which is free.
    pub fn put(&mut self, descriptor: Descriptor, number: i32) -> Result<(), Errno> {
        if !(0..self.limit).contains(&number) {
            return Err(libc::EBADF);
        }
        if number >= self.end {
            self.holes.extend(self.end..number);
            self.end = number + 1;
        }
        self.holes.remove(&number);
        self.used.insert(number, descriptor);
        Ok(())
    }

    pub fn remove(&mut self, number: i32) -> Result<Descriptor, Errno> {
        let removed = self.used.remove(&number).ok_or(libc::EBADF)?;
        self.holes.insert(number);
        Ok(removed)
    }
}

/// The hard limit `RLIMIT_NOFILE`.
pub(super) const DESCRIPTORS_MAX: i32 = 65_536;

#[cfg(test)]
mod tests {
    use super::{DESCRIPTORS_MAX, Descriptor, Descriptors, FileId};

    const FILE: Descriptor = Descriptor { file: FileId(7), closes_on_exec: false };

    #[test]
    fn the_lowest_free_number_is_next() {
        let mut descriptors = Descriptors::default();
        assert_eq!([0; 4].map(|_| descriptors.add(FILE, 0)), [Ok(0), Ok(1), Ok(2), Ok(3)]);
        assert_eq!(descriptors.remove(1), Ok(FILE));
        assert_eq!(descriptors.remove(1), Err(libc::EBADF));
        assert_eq!(descriptors.add(FILE, 2), Ok(4));
        assert_eq!(descriptors.put(FILE, 9), Ok(()));
        assert_eq!([0; 3].map(|_| descriptors.add(FILE, 0)), [Ok(1), Ok(5), Ok(6)]);
        assert_eq!(descriptors.add(FILE, 20), Ok(20));
    }

    #[test]
    fn the_limit_is_exact() {
        let mut descriptors = Descriptors::default();
        assert_eq!(descriptors.add(FILE, DESCRIPTORS_MAX), Err(libc::EINVAL));
        assert_eq!(descriptors.put(FILE, DESCRIPTORS_MAX), Err(libc::EBADF));
        assert_eq!(descriptors.add(FILE, DESCRIPTORS_MAX - 1), Ok(DESCRIPTORS_MAX - 1));
        assert_eq!(descriptors.add(FILE, DESCRIPTORS_MAX - 1), Err(libc::EMFILE));
        for number in 0..DESCRIPTORS_MAX - 1 {
            assert_eq!(descriptors.add(FILE, 0), Ok(number));
        }
        assert_eq!(descriptors.check_capacity(1), Err(libc::EMFILE));
        assert_eq!(descriptors.add(FILE, 0), Err(libc::EMFILE));
    }
}
