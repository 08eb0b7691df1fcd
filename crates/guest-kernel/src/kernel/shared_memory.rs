//! Memory that processes share by a name: the files of `/dev/shm`, and the segments of System V.

use std::collections::BTreeMap;
use std::fs::File;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::wire::{Errno, Stat};

/// A file that exists in memory alone.
#[derive(Debug)]
pub struct MemoryFile {
    /// A memfd of the machine.
    pub file: File,
    /// Its length is not current.
    pub status: Mutex<Stat>,
}

/// A segment of shmget(2).
#[derive(Clone, Debug)]
pub struct Segment {
    /// `IPC_PRIVATE` after `IPC_RMID`.
    pub key: i32,
    pub length: u64,
    pub memory: Arc<MemoryFile>,
    pub is_removed: bool,
}

#[derive(Debug, Default)]
pub struct SharedMemory {
    /// The entries below `/dev/shm`, by their paths. The bytes of a symbolic link are its target.
    pub files: BTreeMap<Vec<u8>, Arc<MemoryFile>>,
    segments: BTreeMap<i32, Segment>,
    /// Number of objects that were ever created.
    created: u32,
}

impl MemoryFile {
    pub fn status(&self) -> MutexGuard<'_, Stat> {
        self.status.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Segment {
    pub fn attachments(&self) -> usize {
        Arc::strong_count(&self.memory) - 1
    }
}

impl SharedMemory {
    /// An inode number that no other file has.
    pub fn new_inode(&mut self) -> u64 {
        self.created += 1;
        u64::from(self.created) | 1 << 49
    }

    /// Removes an entry below `/dev/shm`.
    pub fn remove(&mut self, path: &[u8]) -> Result<(), Errno> {
        if self.below(path).next().is_some() {
            return Err(libc::ENOTEMPTY);
        }
        self.files.remove(path).ok_or(libc::ENOENT)?.status().links -= 1;
        Ok(())
    }

    /// Swaps two entries, with everything below them. One may be absent.
    pub fn exchange(&mut self, one: &[u8], other: &[u8]) {
        let mut moved = Vec::new();
        for (from, to) in [(one, other), (other, one)] {
            let paths: Vec<_> = self.below(from).chain([from]).map(<[u8]>::to_vec).collect();
            for path in paths {
                moved.extend(self.files.remove(&path).map(|file| ([to, &path[from.len()..]].concat(), file)));
            }
        }
        self.files.extend(moved);
    }

    /// The sorted names in `/dev/shm`, or in a directory below it.
    pub fn names(&self, directory: &[u8]) -> Vec<Vec<u8>> {
        let rests = self.below(directory).map(|path| &path[directory.len() + 1..]);
        rests.filter(|rest| !rest.contains(&b'/')).map(<[u8]>::to_vec).collect()
    }

    fn below<'a>(&'a self, directory: &[u8]) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        // In ASCII, the digit follows the slash.
        self.files.range([directory, b"/"].concat()..[directory, b"0"].concat()).map(|(path, _)| &path[..])
    }

    /// Returns the id of the new segment.
    pub fn add_segment(&mut self, segment: Segment) -> i32 {
        let id = self.created.cast_signed();
        self.segments.insert(id, segment);
        id
    }

    /// The segments by their ids. A removed one is gone after its last attachment.
    pub fn segments(&mut self) -> &mut BTreeMap<i32, Segment> {
        self.segments.retain(|_, segment| !segment.is_removed || segment.attachments() > 0);
        &mut self.segments
    }
}
