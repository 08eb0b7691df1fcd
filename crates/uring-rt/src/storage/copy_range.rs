//! Copies bytes from file to file within the kernel.

use std::future::Future;
use std::io;
use std::ops::Range;
use std::os::fd::OwnedFd;

use rustix::io::{Errno, pread, pwrite, retry_on_intr};

use super::UringFile;
use crate::base::budget::{self, charge_error};

impl UringFile {
    /// Copies a range of this file to `offset` in `target`, within the kernel. Returns the number of bytes copied,
    /// which is smaller than the range if this file ends within it. The range and `offset` need no alignment.
    ///
    /// Some file systems share the blocks instead of copying them. The copy is durable after a sync of `target`. If the
    /// future is dropped, the copy continues, and the next sync of `target` waits for it.
    ///
    /// The copy runs on an extra thread, because io_uring has no operation for it. The [I/O
    /// scheduler](crate::RuntimeBuilder::io_properties) does not limit it.
    ///
    /// # Errors
    ///
    /// [`CrossesDevices`](io::ErrorKind::CrossesDevices) if the file systems cannot copy between each other.
    /// [`InvalidInput`](io::ErrorKind::InvalidInput) if the ranges overlap in one file, or if `target` was opened for
    /// appending. [`StorageFull`](io::ErrorKind::StorageFull) if the disk is full. Some bytes may have been copied
    /// before an error.
    ///
    /// # Panics
    ///
    /// If the range ends before it starts.
    pub fn copy_range(
        &self,
        range: Range<u64>,
        target: &Self,
        offset: u64,
    ) -> impl Future<Output = io::Result<u64>> + use<> {
        assert!(range.start <= range.end, "range {range:?} ends before it starts");
        let (source, target) = (self.clone(), target.clone());
        async move {
            let from = charge_error(source.fd()).await?;
            if target.is_append() {
                budget::charge().await;
                let message = "the target file was opened for appending, so it ignores the offset of a copy: open it \
                               without `OpenOptions::append`";
                return Err(io::Error::new(io::ErrorKind::InvalidInput, message));
            }
            let copied = target.write_on_thread(&source, move |to| {
                let mut range = range;
                // The kernel checks the overlap per call, so a later call could copy the bytes that an earlier one
                // wrote.
                if let Some(len) = len_if_same(&from, to)? {
                    range.end = range.end.min(len).max(range.start);
                    if range.start.abs_diff(offset) < range.end - range.start {
                        let message = "source and target range overlap in the same file: copy the bytes through \
                                       memory or another file";
                        return Err(io::Error::new(io::ErrorKind::InvalidInput, message));
                    }
                }
                let Range { mut start, end } = range;
                let mut at = offset;
                while start < end {
                    let left = usize::try_from(end - start).unwrap_or(usize::MAX).min(STEP_BYTES);
                    let count = match rustix::fs::copy_file_range(&from, Some(&mut start), to, Some(&mut at), left) {
                        Err(Errno::NOSYS | Errno::PERM) => copy_through_memory(&from, &mut start, to, &mut at, left)?,
                        copied => copied?,
                    };
                    if count == 0 {
                        break;
                    }
                }
                Ok(at)
            });
            Ok(copied.await? - offset)
        }
    }
}

/// Like `copy_file_range`, for systems that deny that call. Direct I/O works only with aligned ranges.
fn copy_through_memory(
    from: &OwnedFd,
    start: &mut u64,
    to: &OwnedFd,
    at: &mut u64,
    len: usize,
) -> io::Result<usize> {
    let len = len.min(BUFFER_BYTES);
    let mut memory = vec![0; len + ALIGNMENT];
    let padding = memory.as_ptr().addr().wrapping_neg() % ALIGNMENT;
    let buffer = &mut memory[padding..padding + len];
    let read = retry_on_intr(|| pread(from, &mut *buffer, *start))?;
    let written = retry_on_intr(|| pwrite(to, &buffer[..read], *at))?;
    *start += written as u64;
    *at += written as u64;
    Ok(written)
}

/// Returns the length of the file if both descriptors are of the same one, whatever names they were opened by.
fn len_if_same(one: &OwnedFd, other: &OwnedFd) -> io::Result<Option<u64>> {
    let (one, other) = (rustix::fs::fstat(one)?, rustix::fs::fstat(other)?);
    let is_same = (one.st_dev, one.st_ino) == (other.st_dev, other.st_ino);
    Ok(is_same.then_some(one.st_size.cast_unsigned()))
}

/// The most that one system call copies, so that it ends soon when the runtime does.
const STEP_BYTES: usize = 16 << 20;
const BUFFER_BYTES: usize = 1 << 20;
const ALIGNMENT: usize = 4096;
