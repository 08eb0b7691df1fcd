//! The table of descriptors that all hosts share, and the contents of its memory files.
//!
//! A fork cannot join another table. So a snapshot keeps a duplicate of each descriptor in the same one.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::mem::ManuallyDrop;
use std::os::fd::{BorrowedFd, FromRawFd, IntoRawFd, RawFd};
use std::os::unix::fs::MetadataExt;

use rustix::fs::{FallocateFlags, SeekFrom, fallocate, seek};
use rustix::io::Errno;
use rustix::process::{Resource, getrlimit};

use super::backup::{Backup, Extent, holes};
use super::mappings::{Part, SITE_TABLE};
use crate::linux::sys::machine::memory::forward_to_host;

pub(super) struct Descriptors {
    /// Each descriptor with its duplicate.
    duplicates: Vec<(RawFd, RawFd)>,
    /// The descriptors that were open, with those of snapshots.
    open: BTreeSet<RawFd>,
    files: Vec<MemoryFile>,
}

/// A page cache, a file of `/dev/shm`, or a segment of System V.
struct MemoryFile {
    descriptor: RawFd,
    length: u64,
    data: Vec<Extent>,
}

impl Descriptors {
    /// Adds the duplicates to `of_snapshots`, and the memory files to `saved`.
    pub(super) fn save(
        backup: &Backup,
        of_snapshots: &mut BTreeSet<RawFd>,
        saved: &mut Vec<Part>,
    ) -> io::Result<Self> {
        let entries = fs::read_dir("/proc/self/fd")?.collect::<io::Result<Vec<_>>>()?;
        let paths: Vec<_> = entries.into_iter().map(|entry| entry.path()).collect();
        // The descriptor of the listing has no link any more.
        let links = paths.iter().filter_map(|path| {
            Some((path.file_name()?.to_str()?.parse::<RawFd>().ok()?, fs::read_link(path).ok()?))
        });
        let own: Vec<_> = links.filter(|(descriptor, _)| !of_snapshots.contains(descriptor)).collect();
        // A copy must not run out of descriptors where a whole run does not.
        let limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        if (of_snapshots.len() + 2 * own.len()) as u64 > limit / 2 {
            return Err(io::Error::other(format!("a node has {} open files, of at most {limit}", own.len())));
        }
        let (mut duplicates, mut files) = (Vec::new(), Vec::new());
        for (descriptor, link) in own {
            // SAFETY: the descriptor is open, and no other process runs.
            let duplicate = unsafe { BorrowedFd::borrow_raw(descriptor) }.try_clone_to_owned()?.into_raw_fd();
            of_snapshots.insert(duplicate);
            duplicates.push((descriptor, duplicate));
            let name = link.to_string_lossy();
            if name.starts_with("/memfd:") && !name.starts_with(SITE_TABLE) {
                files.extend(MemoryFile::save(backup, duplicate, saved)?);
            }
        }
        let open =
            of_snapshots.iter().copied().chain(duplicates.iter().map(|(original, _)| *original)).collect();
        Ok(Self { duplicates, open, files })
    }

    pub(super) fn restore(&self, backup: &Backup) -> io::Result<()> {
        let call = |number, arguments: &[u64]| {
            // SAFETY: the heap is restored, so the owners of descriptors are those at the time of the snapshot.
            unsafe { forward_to_host(number, arguments) }.map_err(io::Error::from_raw_os_error)
        };
        let number = |descriptor: &RawFd| u64::from(descriptor.cast_unsigned());
        let mut first = 0;
        for open in self.open.iter().map(number).chain([u32::MAX.into()]) {
            if first < open {
                call(libc::SYS_close_range, &[first, open - 1])?;
            }
            first = open + 1;
        }
        for (original, duplicate) in &self.duplicates {
            call(libc::SYS_dup2, &[number(duplicate), number(original)])?;
        }
        self.files.iter().try_for_each(|file| file.restore(backup))
    }
}

impl MemoryFile {
    /// Returns `None` if another descriptor has the same file.
    fn save(backup: &Backup, descriptor: RawFd, saved: &mut Vec<Part>) -> io::Result<Option<Self>> {
        let file = borrow(descriptor);
        let status = file.metadata()?;
        let whole = Part { inode: status.ino(), offsets: 0..u64::MAX };
        if saved.contains(&whole) {
            return Ok(None);
        }
        saved.push(whole);
        let (mut data, mut end) = (Vec::new(), 0);
        loop {
            let start = match seek(&*file, SeekFrom::Data(end)) {
                Err(Errno::NXIO) => return Ok(Some(Self { descriptor, length: status.len(), data })),
                start => start?,
            };
            end = seek(&*file, SeekFrom::Hole(start))?;
            data.push(backup.save_file(&file, start..end)?);
        }
    }

    fn restore(&self, backup: &Backup) -> io::Result<()> {
        let file = borrow(self.descriptor);
        file.set_len(self.length)?;
        for hole in holes(0..self.length, &self.data) {
            fallocate(
                &*file,
                FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE,
                hole.start,
                hole.end - hole.start,
            )?;
        }
        self.data.iter().try_for_each(|extent| backup.restore_file(&file, extent))
    }
}

fn borrow(duplicate: RawFd) -> ManuallyDrop<File> {
    // SAFETY: a duplicate stays open as long as its snapshot exists.
    ManuallyDrop::new(unsafe { File::from_raw_fd(duplicate) })
}
