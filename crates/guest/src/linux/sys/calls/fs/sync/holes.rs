//! Ranges of files that fallocate(2) turns into zeros. They keep their space.

use rustix::fs::FallocateFlags;

use crate::linux::kernel::{Contents, FileId};
use crate::linux::sys::calls::fs::ask_file;
use crate::linux::sys::calls::fs::contents::{allow_offsets, read_disk, snapshot, stat, write_in_place};
use crate::linux::sys::calls::unsupported;
use crate::linux::wire::{DiskReply, Errno, FileRequest, Handle};

/// The length of the file stays the same.
pub(super) fn punch(file: FileId, start: u64, end: u64) -> Result<(), Errno> {
    let named = snapshot(file)?;
    let handle = match named.contents {
        Contents::Memory(memory) => {
            let mode = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
            return rustix::fs::fallocate(&memory.file, mode, start, end - start)
                .map_err(rustix::io::Errno::raw_os_error);
        }
        Contents::Disk(_) if !allow_offsets(file) => {
            return Err(unsupported("fallocate of a hole in a file with O_APPEND".into(), libc::EOPNOTSUPP));
        }
        Contents::Disk(handle) => handle,
        _ => return Err(libc::ENODEV),
    };
    let end = end.min(stat(file)?.length);
    for window in windows_with_data(handle, start, end)? {
        let mut offset = start.max(window);
        let bytes = read_disk(handle, Some(offset), (end.min(window + WINDOW_BYTES) - offset) as usize)?;
        // A page of zeros may be a hole already, and a write to it would fail on a full disk.
        let (first, rest) = bytes.split_at(bytes.len().min(PAGE_BYTES - offset as usize % PAGE_BYTES));
        let pages: Vec<&[u8]> = [first].into_iter().chain(rest.chunks(PAGE_BYTES)).collect();
        let has_data = |page: &[u8]| page.iter().any(|byte| *byte != 0);
        for run in pages.chunk_by(|one, next| has_data(one) == has_data(next)) {
            let length = run.iter().map(|page| page.len()).sum();
            if has_data(run[0]) {
                write_in_place(file, &vec![0; length], offset)?;
            }
            offset += length as u64;
        }
    }
    Ok(())
}

/// The offsets of the windows that overlap a range. A provider that knows the holes of the file leaves them out.
fn windows_with_data(handle: Handle, start: u64, end: u64) -> Result<Vec<u64>, Errno> {
    let all = start - start % WINDOW_BYTES..end;
    if start >= end {
        return Ok(Vec::new());
    }
    let request = FileRequest::ReadWindow { offset: 0, length: WINDOW_BYTES as usize, accepts_layout: true };
    Ok(match (end - start > WINDOW_BYTES).then(|| ask_file(handle, request)).transpose()? {
        Some(DiskReply::Layout { windows, .. }) => windows.range(all).copied().collect(),
        _ => all.step_by(WINDOW_BYTES as usize).collect(),
    })
}

const PAGE_BYTES: usize = 4096;
const WINDOW_BYTES: u64 = 1 << 20;
