//! An open file of a [`HostDisk`](super::disk::HostDisk). No power cut tests it, so a sync does nothing.

use std::future::ready;
use std::os::unix::fs::{FileExt as _, PermissionsExt as _};
use std::rc::Rc;
use std::{fs, io};

use samestep_provider_traits::{Alignment, Attributes, BufResult, File, IoBuf, IoBufMut, Metadata};

use crate::node::inodes::Inodes;

#[derive(Clone)]
pub(super) struct HostFile {
    pub(super) file: Rc<fs::File>,
    pub(super) inodes: Rc<Inodes>,
    /// Whether the node may change the file, with any access mode.
    pub(super) is_writable: bool,
}

impl HostFile {
    fn change<T>(&self, change: impl FnOnce(&fs::File) -> io::Result<T>) -> io::Result<T> {
        let result = change(&self.file)?;
        self.inodes.handle_change(&self.file.metadata()?, None);
        Ok(result)
    }

    fn apply(&self, attributes: Attributes) -> io::Result<()> {
        if !self.is_writable {
            return Err(io::ErrorKind::ReadOnlyFilesystem.into());
        }
        if let Some(mode) = attributes.mode {
            self.file.set_permissions(fs::Permissions::from_mode(mode))?;
        }
        if let Some(time) = attributes.modified {
            self.file.set_modified(time)?;
            self.inodes.handle_change(&self.file.metadata()?, Some(time));
        }
        Ok(())
    }
}

impl File for HostFile {
    fn read_at<B: IoBufMut>(
        &self,
        mut buf: B,
        offset: u64,
    ) -> impl Future<Output = BufResult<usize, B>> + use<B> {
        ready((buf.fill_with(|bytes| self.file.read_at(bytes, offset)), buf))
    }

    fn write_at<B: IoBuf>(&self, buf: B, offset: u64) -> impl Future<Output = BufResult<usize, B>> + use<B> {
        ready((self.change(|file| file.write_at(buf.as_bytes(), offset)), buf))
    }

    fn sync_data(&self) -> impl Future<Output = io::Result<()>> + use<> {
        ready(Ok(()))
    }

    fn sync_all(&self) -> impl Future<Output = io::Result<()>> + use<> {
        ready(Ok(()))
    }

    fn allocate(&self, length: u64) -> impl Future<Output = io::Result<()>> + use<> {
        ready(self.change(|file| file.set_len(length.max(file.metadata()?.len()))))
    }

    fn set_len(&self, length: u64) -> impl Future<Output = io::Result<()>> + use<> {
        ready(self.change(|file| file.set_len(length)))
    }

    fn metadata(&self) -> impl Future<Output = io::Result<Metadata>> + use<> {
        ready(self.file.metadata().map(|real| self.inodes.describe(&real, self.is_writable)))
    }

    fn set_attributes(&self, attributes: Attributes) -> impl Future<Output = io::Result<()>> + use<> {
        ready(self.apply(attributes))
    }

    fn close(self) -> impl Future<Output = io::Result<()>> + use<> {
        ready(Ok(()))
    }

    fn alignment(&self) -> Alignment {
        Alignment::NONE
    }

    fn is_direct(&self) -> bool {
        false
    }
}
