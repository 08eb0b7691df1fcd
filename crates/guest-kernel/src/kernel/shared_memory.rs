//! Memory that processes share by a name: the files of `/dev/shm`, and the segments of System V.

use std::collections::BTreeMap;
use std::fs::File;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::wire::Stat;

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
    /// The files of `/dev/shm`, by their paths.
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
