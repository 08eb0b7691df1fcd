//! `Wal::map_sealed`, which is unsafe because only the caller can ensure that the mapped files do not change.

use crate::blocking::{Wal, verify_whole};
use crate::disk::Disk;
use crate::disk::mmap::map;
use crate::error::ReadError;
use crate::format::to_usize;
use crate::op::{FileName, Op};

impl Wal {
    /// Maps the files of all segments except the newest into memory, so that entries are read without system calls.
    /// Returns the number of segments that were not mapped before.
    ///
    /// Readers, followers and [`Self::read`] then use the maps. Payloads from `next_entry_owned`, `entries` and `read`
    /// are slices of a map and keep it alive, even after a prune or after the handle is dropped.
    ///
    /// Before a segment is mapped, its whole file is read and verified, and loses its write permissions. Call
    /// `map_sealed` again after the log has started new segments. Each entry's checksums are still verified whenever
    /// the entry is read.
    ///
    /// # Errors
    ///
    /// See [`ReadError`]. Segments before the failed one are mapped. The failed segment and later ones are still read
    /// from their files.
    ///
    /// # Safety
    ///
    /// These conditions must hold while a map exists, that is, until this handle, its readers and all their payloads
    /// are dropped:
    ///
    /// - No process may write to or truncate the file of a mapped segment. This crate does not change the mapped bytes.
    ///   `LOCK` keeps out other handles of this crate, and the file mode prevents accidents, but neither stops other
    ///   programs.
    /// - The files must stay readable. If the medium fails or a network file system goes away, the next access raises
    ///   `SIGBUS`. That kills the process, whereas a read would return an error.
    pub unsafe fn map_sealed(&self) -> Result<usize, ReadError> {
        self.check_owner()?;
        let (spans, mut disk) = self.sealed_spans();
        let mut count = 0;
        for span in spans {
            let (id, end) = (span.segment.id, to_usize(span.segment.end));
            if disk.in_memory(id).is_some() {
                continue;
            }
            verify_whole(&span, &mut disk.reader())?;
            let name = FileName::Segment(id);
            let map = disk.open_to_map(id).and_then(|file| {
                // SAFETY: the segment is sealed, and the caller guarantees that no other process changes its file.
                unsafe { map(&file, end) }
            });
            let failed = |error| span.explain(&Op::Open { file: name }, error);
            disk.maps().insert(id, map.map_err(failed)?);
            count += 1;
        }
        Ok(count)
    }
}

#[cfg(test)]
mod tests;
