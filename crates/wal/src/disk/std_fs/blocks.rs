//! Direct writes and recycled files.

use std::ffi::CString;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt};

use rustix::fs::{AtFlags, FileType};

use super::{StdDisk, check_no_segment};
use crate::disk::blocks::{
    Direct, ZEROS_BYTES, aligned_zeros, check_space, check_unused, failed_sync, incompressible, is_refusal,
    parts, split,
};
use crate::disk::fcntl::{is_exclusive, is_local};
use crate::disk::links;
use crate::format::to_u64;
use crate::id::SegmentId;
use crate::op::FileName;

impl StdDisk {
    pub(super) fn write_blocks(&mut self, file: FileName, offset: u64, blocks: &[u8]) -> io::Result<()> {
        if let Some(handle) = self.files.get(&file)
            && handle
                .name
                .as_ref()
                .is_some_and(|(_, check)| check.is_hidden_by(offset + to_u64(blocks.len())))
        {
            handle.verify_name(self.directory.get()?).map_err(failed_sync)?;
        }
        if !self.write_directly(file, offset, blocks)? {
            self.file_to_write(file)?.write_all_at(blocks, offset)?;
        }
        if !matches!(self.files[&file].direct, Direct::Open((_, true))) {
            self.file(file)?.sync_data().map_err(failed_sync)?;
        }
        self.files[&file].verify_name(self.directory.get()?).map_err(failed_sync)
    }

    /// Cached pages would slow down the direct writes of records, so whole blocks of zeros are written directly too.
    pub(super) fn fill_zeros(&mut self, file: FileName, range: Range<u64>) -> io::Result<()> {
        let ((zeros, first), [before, blocks, after]) = (aligned_zeros(&range), split(range.clone()));
        self.write_zeros(file, before)?;
        for (offset, len) in parts(blocks.clone(), ZEROS_BYTES) {
            if !self.write_directly(file, offset, &zeros[first..first + len])? {
                self.write_zeros(file, offset..blocks.end)?;
                break;
            }
        }
        self.write_zeros(file, after)?;
        self.raise_len(file, range.end);
        Ok(())
    }

    pub(super) fn allocate(&mut self, file: FileName, len: u64) -> io::Result<()> {
        match reserve(self.file_to_write(file)?, len) {
            // A seccomp filter may deny the call.
            Err(error) if is_refusal(&error) || error.kind() == io::ErrorKind::PermissionDenied => {
                self.fill_zeros(file, links::len(self.file(file)?)?.min(len)..len)
            }
            reserved => reserved.map(|()| self.raise_len(file, len)),
        }?;
        if file == FileName::Reserve { fill_if_sparse(self.file(file)?, len) } else { Ok(()) }
    }

    pub(super) fn recycle(&mut self, id: SegmentId, kept: u64) -> io::Result<u64> {
        let (segment, free) = (FileName::Segment(id), FileName::Free(id).to_string());
        self.files.remove(&segment);
        let directory = self.directory.get()?;
        directory.rename(&segment.to_string(), &free)?;
        self.shared.evict(segment);
        let stat = rustix::fs::statat(directory, &free, AtFlags::SYMLINK_NOFOLLOW)?;
        if FileType::from_raw_mode(stat.st_mode) != FileType::RegularFile {
            return Err(io::ErrorKind::ResourceBusy.into());
        }
        let len = check_space(stat.st_size.unsigned_abs(), kept, directory.space()?)?;
        check_reusable(&directory.open_file(&free, false)?).map(|()| len)
    }

    pub(super) fn rename(&mut self, from: FileName, to: FileName) -> io::Result<()> {
        let (directory, name) = (self.directory.get()?, to.to_string());
        if let Ok(existing) = directory.open_file(&name, false) {
            check_no_segment(&existing)?;
        }
        directory.rename(&from.to_string(), &name)?;
        if let Some(mut handle) = self.files.remove(&from) {
            if let Some((checked, _)) = &mut handle.name {
                *checked = CString::new(name)?;
            }
            self.files.insert(to, handle);
        }
        Ok(())
    }

    /// Writes `blocks` past the page cache. Returns `false` if the file does not accept such writes.
    fn write_directly(&mut self, file: FileName, offset: u64, blocks: &[u8]) -> io::Result<bool> {
        let Some(handle) = self.files.get_mut(&file).filter(|handle| handle.is_writable) else {
            return Ok(false);
        };
        if matches!(handle.direct, Direct::Untried) {
            // Another program may have put another file under the name.
            let id = |file: &File| links::fstat(file).ok().map(|found| found.id);
            let syncs = is_local(&handle.file);
            let opened = self.directory.get()?.open_direct(&file.to_string(), syncs).ok();
            let opened = opened.filter(|direct| id(direct) == id(&handle.file));
            handle.direct = opened.map_or(Direct::Refused, |direct| Direct::Open((direct, syncs)));
        }
        let Direct::Open((direct, _)) = &handle.direct else { return Ok(false) };
        match direct.write_all_at(blocks, offset) {
            Err(error) if is_refusal(&error) => {
                handle.direct = Direct::Refused;
                Ok(false)
            }
            written => written.map(|()| true),
        }
    }

    fn raise_len(&mut self, file: FileName, len: u64) {
        if let Some((_, check)) = self.files.get_mut(&file).and_then(|handle| handle.name.as_mut()) {
            check.len_min = check.len_min.max(len);
        }
    }
}

/// Makes the reserve `file` occupy its `len` bytes, if its allocation has not.
fn fill_if_sparse(file: &File, len: u64) -> io::Result<()> {
    let is_sparse = file.metadata()?.blocks().saturating_mul(512) < len;
    if is_sparse { file.write_all_at(&incompressible(len), 0) } else { Ok(()) }
}

/// Fails unless the pruned `file` may be overwritten.
pub(super) fn check_reusable(file: &File) -> io::Result<()> {
    check_unused(&links::of_stat(&rustix::fs::fstat(file)?), is_exclusive(file))
}

#[cfg(target_os = "linux")]
fn reserve(file: &File, len: u64) -> io::Result<()> {
    Ok(rustix::io::retry_on_intr(|| {
        rustix::fs::fallocate(file, rustix::fs::FallocateFlags::empty(), 0, len)
    })?)
}

#[cfg(not(target_os = "linux"))]
fn reserve(_: &File, _: u64) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a test may panic")]

    #[test]
    fn a_sparse_reserve_gets_bytes_that_do_not_repeat() {
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(1 << 16).unwrap();
        super::fill_if_sparse(file.as_file(), 1 << 16).unwrap();
        let bytes = std::fs::read(file.path()).unwrap();
        assert_eq!(bytes.chunks(8).collect::<std::collections::BTreeSet<_>>().len(), 1 << 13);
    }
}
