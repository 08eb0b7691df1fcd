//! The disk and its files.

use std::any::{Any, TypeId};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use samestep_provider_traits::simulator::{Inodes, Layout, User};
use samestep_provider_traits::{
    self as traits, Attributes, BufResult, DirEntry, Metadata, NewEntry, OpenOptions, Slice, Space,
};

use super::BoxFuture;

pub(crate) trait Storage {
    fn concrete_type(&self) -> TypeId;
    /// Returns `other` if it has the type of this storage.
    fn downcast_peer<'a>(&self, other: &'a dyn Any) -> Option<&'a dyn Storage>;
    fn clone_box(&self) -> Box<dyn Storage>;
    fn as_user(&self, user: &User) -> Box<dyn Storage>;
    fn inodes(&self) -> Option<Rc<dyn Inodes>>;
    fn open(&self, path: &Path, options: OpenOptions) -> BoxFuture<io::Result<Rc<dyn File>>>;
    fn open_unnamed(&self, label: &Path, options: OpenOptions) -> BoxFuture<io::Result<Rc<dyn File>>>;
    fn rename(&self, from: &Path, to: &Path) -> BoxFuture<io::Result<()>>;
    fn exchange(&self, one: &Path, other: &Path) -> BoxFuture<io::Result<()>>;
    fn remove(&self, path: &Path) -> BoxFuture<io::Result<()>>;
    fn remove_dir(&self, path: &Path) -> BoxFuture<io::Result<()>>;
    fn list(&self, path: &Path) -> BoxFuture<io::Result<Vec<DirEntry>>>;
    fn metadata(&self, path: &Path) -> BoxFuture<io::Result<Metadata>>;
    fn sync_dir(&self, path: &Path) -> BoxFuture<io::Result<()>>;
    fn space(&self) -> BoxFuture<io::Result<Space>>;
    fn create_entry(&self, path: &Path, entry: NewEntry) -> BoxFuture<io::Result<()>>;
    fn read_link(&self, path: &Path) -> BoxFuture<io::Result<PathBuf>>;
    fn set_attributes(&self, path: &Path, attributes: Attributes) -> BoxFuture<io::Result<()>>;
    fn preload(&self, path: &Path, contents: Option<Vec<u8>>, mode: u32) -> BoxFuture<io::Result<()>>;
}

pub(crate) trait File {
    fn read_at(&self, buffer: Slice<Vec<u8>>, offset: u64) -> BoxFuture<BufResult<usize, Slice<Vec<u8>>>>;
    fn write_at(&self, bytes: Vec<u8>, offset: u64) -> BoxFuture<BufResult<usize, Vec<u8>>>;
    fn write_all_at(&self, bytes: Vec<u8>, offset: u64) -> BoxFuture<BufResult<(), Vec<u8>>>;
    fn sync_data(&self) -> BoxFuture<io::Result<()>>;
    /// Syncs the data of at least this range.
    fn sync_range(&self, range: Range<u64>) -> BoxFuture<io::Result<()>>;
    fn sync_all(&self) -> BoxFuture<io::Result<()>>;
    fn allocate(&self, length: u64) -> BoxFuture<io::Result<()>>;
    /// Allocates space and keeps the length, if the provider can.
    fn reserve(&self, length: u64) -> BoxFuture<io::Result<()>>;
    fn set_len(&self, length: u64) -> BoxFuture<io::Result<()>>;
    fn metadata(&self) -> BoxFuture<io::Result<Metadata>>;
    fn set_attributes(&self, attributes: Attributes) -> BoxFuture<io::Result<()>>;
    fn simulated_layout(&self, window_bytes: u64) -> Option<Layout>;
    fn simulated_extent(&self, offset: u64) -> Option<Range<u64>>;
    fn stop_appending(&self) -> bool;
    fn is_exclusive(&self) -> bool;
    fn note_hole(&self, range: Range<u64>);
    fn note_mapped_writes(&self, are_in_flight: bool);
}

impl<T: traits::StorageProvider> Storage for T {
    fn concrete_type(&self) -> TypeId {
        TypeId::of::<T>()
    }

    fn downcast_peer<'a>(&self, other: &'a dyn Any) -> Option<&'a dyn Storage> {
        Some(other.downcast_ref::<T>()?)
    }

    fn clone_box(&self) -> Box<dyn Storage> {
        Box::new(self.clone())
    }

    fn as_user(&self, user: &User) -> Box<dyn Storage> {
        Box::new(self.as_user(user))
    }

    fn inodes(&self) -> Option<Rc<dyn Inodes>> {
        self.inodes()
    }

    fn open(&self, path: &Path, options: OpenOptions) -> BoxFuture<io::Result<Rc<dyn File>>> {
        let opening = self.open(path, options);
        Box::pin(async move { Ok(Rc::new(opening.await?) as _) })
    }

    fn open_unnamed(&self, label: &Path, options: OpenOptions) -> BoxFuture<io::Result<Rc<dyn File>>> {
        let opening = self
            .simulated_open_unnamed(label, options)
            .ok_or_else(|| io::Error::from_raw_os_error(libc::EOPNOTSUPP));
        Box::pin(async move { Ok(Rc::new(opening?.await?) as _) })
    }

    fn rename(&self, from: &Path, to: &Path) -> BoxFuture<io::Result<()>> {
        Box::pin(self.rename(from, to))
    }

    fn exchange(&self, one: &Path, other: &Path) -> BoxFuture<io::Result<()>> {
        Box::pin(self.exchange(one, other))
    }

    fn remove(&self, path: &Path) -> BoxFuture<io::Result<()>> {
        Box::pin(self.remove(path))
    }

    fn remove_dir(&self, path: &Path) -> BoxFuture<io::Result<()>> {
        Box::pin(self.remove_dir(path))
    }

    fn list(&self, path: &Path) -> BoxFuture<io::Result<Vec<DirEntry>>> {
        Box::pin(self.list(path))
    }

    fn metadata(&self, path: &Path) -> BoxFuture<io::Result<Metadata>> {
        Box::pin(self.metadata(path))
    }

    fn sync_dir(&self, path: &Path) -> BoxFuture<io::Result<()>> {
        Box::pin(self.sync_dir(path))
    }

    fn space(&self) -> BoxFuture<io::Result<Space>> {
        Box::pin(self.space())
    }

    fn create_entry(&self, path: &Path, entry: NewEntry) -> BoxFuture<io::Result<()>> {
        Box::pin(self.create_entry(path, entry))
    }

    fn read_link(&self, path: &Path) -> BoxFuture<io::Result<PathBuf>> {
        Box::pin(self.read_link(path))
    }

    fn set_attributes(&self, path: &Path, attributes: Attributes) -> BoxFuture<io::Result<()>> {
        Box::pin(self.set_attributes(path, attributes))
    }

    fn preload(&self, path: &Path, contents: Option<Vec<u8>>, mode: u32) -> BoxFuture<io::Result<()>> {
        Box::pin(self.preload(path, contents, mode))
    }
}

impl<T: traits::File> File for T {
    fn read_at(&self, buffer: Slice<Vec<u8>>, offset: u64) -> BoxFuture<BufResult<usize, Slice<Vec<u8>>>> {
        Box::pin(self.read_at(buffer, offset))
    }

    fn write_at(&self, bytes: Vec<u8>, offset: u64) -> BoxFuture<BufResult<usize, Vec<u8>>> {
        Box::pin(self.write_at(bytes, offset))
    }

    fn write_all_at(&self, bytes: Vec<u8>, offset: u64) -> BoxFuture<BufResult<(), Vec<u8>>> {
        Box::pin(self.write_all_at(bytes, offset))
    }

    fn sync_data(&self) -> BoxFuture<io::Result<()>> {
        Box::pin(self.sync_data())
    }

    fn sync_range(&self, range: Range<u64>) -> BoxFuture<io::Result<()>> {
        self.simulated_range_sync(range).unwrap_or_else(|| Box::pin(self.sync_data()))
    }

    fn sync_all(&self) -> BoxFuture<io::Result<()>> {
        Box::pin(self.sync_all())
    }

    fn allocate(&self, length: u64) -> BoxFuture<io::Result<()>> {
        Box::pin(self.allocate(length))
    }

    fn reserve(&self, length: u64) -> BoxFuture<io::Result<()>> {
        self.simulated_reserve(length).unwrap_or_else(|| Box::pin(async { Ok(()) }))
    }

    fn set_len(&self, length: u64) -> BoxFuture<io::Result<()>> {
        Box::pin(self.set_len(length))
    }

    fn metadata(&self) -> BoxFuture<io::Result<Metadata>> {
        Box::pin(self.metadata())
    }

    fn set_attributes(&self, attributes: Attributes) -> BoxFuture<io::Result<()>> {
        Box::pin(self.set_attributes(attributes))
    }

    fn simulated_layout(&self, window_bytes: u64) -> Option<Layout> {
        self.simulated_layout(window_bytes)
    }

    fn simulated_extent(&self, offset: u64) -> Option<Range<u64>> {
        self.simulated_extent(offset)
    }

    fn stop_appending(&self) -> bool {
        self.stop_appending()
    }

    fn is_exclusive(&self) -> bool {
        self.is_exclusive()
    }

    fn note_hole(&self, range: Range<u64>) {
        self.note_hole(range);
    }

    fn note_mapped_writes(&self, are_in_flight: bool) {
        self.note_mapped_writes(are_in_flight);
    }
}
