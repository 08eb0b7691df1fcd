//! Ranges of files that fallocate(2) turns into zeros. They keep their space.

use rustix::fs::FallocateFlags;

use crate::linux::kernel::{Contents, FileId};
use crate::linux::sys::calls::arguments::Data;
use crate::linux::sys::calls::fs::ask_file;
use crate::linux::sys::calls::fs::contents::{read_disk, snapshot, stat, write};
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
        Contents::Disk(_) if named.flags & libc::O_APPEND != 0 => {
            return Err(unsupported("fallocate of a hole in a file with O_APPEND".into(), libc::EOPNOTSUPP));
        }
        Contents::Disk(handle) => handle,
        _ => return Err(libc::ENODEV),
    };
    let end = end.min(stat(file)?.length);
    for window in windows_with_data(handle, start, end)? {
        let offset = start.max(window);
        let mut bytes = read_disk(handle, Some(offset), (end.min(window + WINDOW_BYTES) - offset) as usize)?;
        if bytes.iter().any(|byte| *byte != 0) {
            bytes.fill(0);
            write(file, Data::Kernel(&bytes), Some(offset), 0)?;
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

const WINDOW_BYTES: u64 = 1 << 20;
