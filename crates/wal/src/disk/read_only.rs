//! A driver that reads a directory and never changes it.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use crate::disk::Disk;
use crate::disk::directory::LazyDirectory;
use crate::op::{FileName, Op};

/// A [`Disk`] that reads one directory and never changes it.
///
/// Operations that sync or lock do nothing and succeed, so a log can be opened for reading. Operations that write,
/// create or remove fail with [`io::ErrorKind::ReadOnlyFilesystem`].
#[derive(Debug)]
pub struct ReadOnlyDisk {
    directory: LazyDirectory,
    files: BTreeMap<FileName, File>,
}

impl ReadOnlyDisk {
    /// Uses the directory `dir`. The directory is not accessed before the first operation.
    pub fn new(dir: impl Into<PathBuf>) -> Self {
        Self { directory: LazyDirectory::new(dir.into()), files: BTreeMap::new() }
    }

    /// The directory.
    pub(crate) fn dir(&self) -> &Path {
        self.directory.path()
    }

    fn open(&mut self, file: FileName) -> io::Result<u64> {
        let handle = self.directory.get()?.open_file(&file.to_string(), false)?;
        let len = handle.metadata()?.len();
        self.files.insert(file, handle);
        Ok(len)
    }
}

impl Disk for ReadOnlyDisk {
    fn perform(&mut self, op: &mut Op) -> io::Result<u64> {
        match op {
            Op::SyncParent | Op::SyncDir | Op::SyncData { .. } => Ok(0),
            Op::Lock => self.directory.get().map(|_| 0),
            Op::List { names } => {
                *names = self.directory.get()?.names()?;
                Ok(0)
            }
            Op::Open { file } => self.open(*file),
            Op::ReadAt { file, offset, buf } => {
                let handle = self.files.get(file).ok_or_else(|| io::Error::other("the file is not open"))?;
                let read = read_at(handle, buf, *offset)?;
                // Another process may have pruned the segment, and then overwritten its file.
                if matches!(file, FileName::Segment(_)) {
                    self.directory.get()?.check_exists(&file.to_string())?;
                }
                Ok(read)
            }
            Op::Close { file } => {
                self.files.remove(file);
                Ok(0)
            }
            _ => Err(io::ErrorKind::ReadOnlyFilesystem.into()),
        }
    }

    fn reader(&self) -> Self {
        Self { directory: self.directory.clone(), files: BTreeMap::new() }
    }
}

fn read_at(file: &File, buf: &mut [u8], offset: u64) -> io::Result<u64> {
    let mut read = 0;
    while read < buf.len() {
        match file.read_at(&mut buf[read..], offset + read as u64) {
            Ok(0) => break,
            Ok(bytes) => read += bytes,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(read as u64)
}
