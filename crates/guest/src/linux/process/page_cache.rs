//! The contents of mapped files.
//!
//! Each mapped file has a copy in a memfd, which the program's mappings really map. At the end of each turn, the pages
//! that the program changed go to the node's disk as writes without a sync. So they survive the end of the process,
//! and after a power cut the disk's crash model decides which of them it had stored.
//!
//! If the disk knows the holes of a file, only the windows that have data and are mapped are read.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::mem::take;
use std::ops::Range;
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::fs::FileExt;

use rustix::fs::{MemfdFlags, SeekFrom, memfd_create, seek};

use super::dirty::{PAGE_BYTES, Protection, Tracker, View, WINDOW_BYTES};
use crate::linux::kernel::{FileId, Files, Kernel};
use crate::linux::wire::{Handle, WriteBack};

/// The mapped files by inode number.
#[derive(Debug, Default)]
pub(crate) struct PageCaches {
    files: BTreeMap<u64, PageCache>,
    /// Changes of files that are no longer mapped.
    last_changes: Vec<WriteBack>,
    tracker: Tracker,
    /// Reused by each comparison.
    buffer: Vec<u8>,
}

#[derive(Debug)]
pub(crate) struct PageCache {
    memory: File,
    /// The length of `memory`, once it is loaded.
    length: u64,
    /// The open files that are mapped, or are being mapped.
    users: BTreeSet<FileId>,
    /// The open files through which a call is filling the cache. A file appears once for each call.
    pinned: Vec<FileId>,
    /// While the file is being read from the disk: the changes that happened since that began.
    loading: Option<Vec<Change>>,
    /// The windows whose data is only on the disk, by offset. They are holes in `memory`, and no mapping shows them. Once a
    /// read of one has begun, it has the writes since then.
    missing: BTreeMap<u64, Option<Vec<Write>>>,
    /// Set by the first shared mapping that can be written.
    writer: Option<Writer>,
}

#[derive(Debug)]
struct Writer {
    /// The cache holds a reference to this open file.
    file: FileId,
    handle: Handle,
    /// The pages as the disk has them, by offset. Pages of zeros may be missing. An empty page equals no other.
    clean: BTreeMap<u64, Vec<u8>>,
    /// Number of turns that had changes.
    write_backs: u64,
    /// The length to which a call in flight truncates the file.
    limit: Option<u64>,
    /// The length up to which the last comparison went.
    compared_length: u64,
    protection: Protection,
}

/// Bytes, with their offset in a window.
type Write = (usize, Vec<u8>);

#[derive(Debug)]
enum Change {
    Write(u64, Vec<u8>),
    Resize(u64),
    Extend(u64),
}

impl PageCaches {
    pub(crate) fn get(&mut self, inode: u64) -> Option<&mut PageCache> {
        self.files.get_mut(&inode)
    }

    /// The cache of a file that is about to be mapped. A new one [must be loaded](PageCache::is_loading). It stays
    /// at least until [`PageCache::unpin`].
    pub(crate) fn open(&mut self, inode: u64, user: FileId) -> io::Result<&mut PageCache> {
        let cache = match self.files.entry(inode) {
            Entry::Occupied(cache) => cache.into_mut(),
            Entry::Vacant(free) => free.insert(PageCache::new()?),
        };
        cache.users.insert(user);
        cache.pinned.push(user);
        Ok(cache)
    }

    /// Notes that an open file is no longer mapped, and drops its cache after the last one.
    pub(crate) fn close(&mut self, user: FileId, files: &mut Files) {
        let inode = files.stat(user).inode;
        let Some(cache) = self.files.get_mut(&inode).filter(|cache| !cache.pinned.contains(&user)) else {
            return;
        };
        cache.users.remove(&user);
        if cache.users.is_empty() {
            cache.reset_protection();
            cache.collect_changes(&mut self.tracker, &mut self.buffer, &mut self.last_changes);
            if let Some(PageCache { writer: Some(writer), .. }) = self.files.remove(&inode) {
                files.release(writer.file);
            }
        }
    }

    /// Ends the write protection in a process, which is about to move a mapping or to lose its memory.
    pub(crate) fn unprotect(&mut self, process: u32) {
        if self.tracker.remove(process) {
            self.files.values_mut().for_each(PageCache::reset_protection);
        }
    }

    /// Ends the write protection in all processes, because their copies would lack it.
    pub(super) fn unprotect_all(&mut self) {
        self.tracker.remove_all();
        self.files.values_mut().for_each(PageCache::reset_protection);
    }

    /// Notes that the running process creates, moves or copies shared mappings. In the memory that the child of a vfork(2)
    /// has borrowed, the kernel loses track of them. Then any page may change.
    pub(crate) fn note_new_mappings(&mut self, kernel: &Kernel) {
        if kernel.process.lender.is_some() {
            self.tracker.disable();
        }
    }

    /// The bytes that the program has changed in memory since the last call.
    pub(super) fn take_changes(&mut self, kernel: &Kernel) -> Vec<WriteBack> {
        let mut changes = take(&mut self.last_changes);
        let mut all_views = None;
        for cache in self.files.values_mut() {
            match &mut cache.writer {
                Some(writer) if cache.length > COMPARED_BYTES_MAX => {
                    let all_views = all_views.get_or_insert_with(|| views_by_file(kernel));
                    let mut views: Vec<_> =
                        cache.users.iter().filter_map(|user| all_views.remove(user)).flatten().collect();
                    views.sort_unstable_by_key(|view| (view.process, view.memory.start));
                    self.tracker.update(&mut writer.protection, views, kernel.process.id);
                }
                _ => cache.reset_protection(),
            }
            cache.collect_changes(&mut self.tracker, &mut self.buffer, &mut changes);
        }
        changes
    }
}

impl PageCache {
    fn new() -> io::Result<Self> {
        Ok(Self {
            memory: memfd_create("page cache", MemfdFlags::CLOEXEC)?.into(),
            length: 0,
            users: BTreeSet::new(),
            pinned: Vec::new(),
            loading: Some(Vec::new()),
            missing: BTreeMap::new(),
            writer: None,
        })
    }

    pub(crate) fn unpin(&mut self, user: FileId) {
        let index = self.pinned.iter().position(|pinned| *pinned == user);
        self.pinned.swap_remove(index.expect("each unpin must follow an open"));
    }

    pub(crate) fn descriptor(&self) -> RawFd {
        self.memory.as_raw_fd()
    }

    pub(crate) fn is_loading(&self) -> bool {
        self.loading.is_some()
    }

    /// Takes bytes that were read from the disk. The file ends after them if `is_last`.
    pub(crate) fn load(&mut self, offset: u64, bytes: &[u8], is_last: bool) -> io::Result<()> {
        if !self.is_loading() {
            return Ok(());
        }
        self.store_data(offset, bytes)?;
        if is_last { self.end_loading(offset + bytes.len() as u64, BTreeSet::new()) } else { Ok(()) }
    }

    /// Takes the length of the file, and the offsets of the windows that have data and were not read.
    pub(crate) fn end_loading(&mut self, length: u64, missing: BTreeSet<u64>) -> io::Result<()> {
        let Some(changes) = self.loading.take() else { return Ok(()) };
        self.missing = missing.into_iter().map(|window| (window, None)).collect();
        if self.missing.contains_key(&0) {
            // Another thread may have read the file while it was shorter.
            self.set_length(0)?;
        }
        self.set_length(length)?;
        changes.into_iter().try_for_each(|change| match change {
            Change::Write(offset, bytes) => self.written(offset, &bytes, None),
            Change::Resize(length) => self.resized(length),
            Change::Extend(length) => self.extended(length),
        })
    }

    /// The offset of a window that the caller must read before it maps this range.
    pub(crate) fn begin_window(&mut self, range: &Range<u64>) -> Option<u64> {
        let (window, writes) =
            self.missing.range_mut(range.start - range.start % WINDOW_BYTES..range.end).next()?;
        writes.get_or_insert_default();
        Some(*window)
    }

    /// Takes the bytes of such a window, unless another thread was faster.
    pub(crate) fn end_window(&mut self, window: u64, mut bytes: Vec<u8>) -> io::Result<()> {
        let Some(writes) = self.missing.remove(&window) else { return Ok(()) };
        bytes.resize(index(WINDOW_BYTES), 0);
        for (start, written) in writes.expect("the read of a window must have begun") {
            bytes[start..][..written.len()].copy_from_slice(&written);
        }
        bytes.truncate(index(self.length - window));
        self.store_data(window, &bytes)
    }

    /// Stores the pages that are not all zeros.
    fn store_data(&mut self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let mut pages = (offset..).step_by(PAGE).zip(bytes.chunks(PAGE)).filter(|(_, page)| !is_zero(page));
        pages.try_for_each(|(offset, page)| self.store(offset, page, false))
    }

    /// Begins to write changes of the memory back, through this open file.
    pub(crate) fn make_writable(&mut self, file: FileId, handle: Handle, files: &mut Files) {
        if self.writer.is_none() {
            files.retain(file);
            let mut clean = BTreeMap::new();
            for_each_page(&self.memory, 0..self.length, &mut Vec::new(), |offset, page| {
                clean.insert(offset, page.to_vec());
            });
            self.writer = Some(Writer {
                file,
                handle,
                clean,
                write_backs: 0,
                limit: None,
                compared_length: 0,
                protection: Protection::default(),
            });
        }
    }

    /// A number to pass to [`Self::written`] for a write(2) that begins now.
    pub(crate) fn version(&self) -> Option<u64> {
        self.writer.as_ref().map(|writer| writer.write_backs)
    }

    /// Shows the bytes of a write(2) that the disk has taken.
    pub(crate) fn written(&mut self, offset: u64, bytes: &[u8], version: Option<u64>) -> io::Result<()> {
        if let Some(changes) = &mut self.loading {
            changes.push(Change::Write(offset, bytes.to_vec()));
            return Ok(());
        }
        let (mut offset, mut rest) = (offset, bytes);
        while !rest.is_empty() {
            let within = offset % WINDOW_BYTES;
            let part = &rest[..rest.len().min(index(WINDOW_BYTES - within))];
            let end = offset + part.len() as u64;
            if let Some(writes) = self.missing.get_mut(&(offset - within)) {
                if let Some(writes) = writes {
                    writes.push((index(within), part.to_vec()));
                }
                self.extended(end)?;
            } else {
                self.store(offset, part, self.version() != version)?;
            }
            offset = end;
            rest = &rest[part.len()..];
        }
        Ok(())
    }

    /// Puts bytes of the disk into the memory.
    fn store(&mut self, offset: u64, bytes: &[u8], is_overtaken: bool) -> io::Result<()> {
        self.memory.write_all_at(bytes, offset)?;
        let end = offset + bytes.len() as u64;
        self.length = self.length.max(end);
        let Some(writer) = &mut self.writer else { return Ok(()) };
        if is_overtaken {
            writer.protection.mark_dirty(&(offset..end));
        }
        for start in (offset - offset % PAGE_BYTES..end).step_by(PAGE) {
            let page = writer.clean.entry(start).or_insert_with(|| vec![0; PAGE]);
            // A write-back without these bytes may have reached the disk after them. Then the page goes again.
            if is_overtaken || page.is_empty() {
                page.clear();
                continue;
            }
            let (from, to) = (start.max(offset), end.min(start + PAGE_BYTES));
            page[index(from - start)..index(to - start)]
                .copy_from_slice(&bytes[index(from - offset)..index(to - offset)]);
        }
        Ok(())
    }

    /// Keeps write-backs below `length` while a truncation is in flight, so that they do not undo it.
    pub(crate) fn set_limit(&mut self, length: Option<u64>) {
        if let Some(writer) = &mut self.writer {
            writer.limit = length;
        }
    }

    /// Shows that the file has at least this length.
    pub(crate) fn extended(&mut self, length: u64) -> io::Result<()> {
        match &mut self.loading {
            Some(changes) => changes.push(Change::Extend(length)),
            None => self.set_length(length.max(self.length))?,
        }
        Ok(())
    }

    /// Shows a new length that the disk has taken.
    pub(crate) fn resized(&mut self, length: u64) -> io::Result<()> {
        if let Some(changes) = &mut self.loading {
            changes.push(Change::Resize(length));
            return Ok(());
        }
        self.missing.split_off(&length);
        let within = length % WINDOW_BYTES;
        if let Some(Some(writes)) = self.missing.get_mut(&(length - within)) {
            writes.push((index(within), vec![0; index(WINDOW_BYTES - within)]));
        }
        if let Some(writer) = &mut self.writer {
            writer.clean.split_off(&length);
            let last = writer.clean.get_mut(&(length - length % PAGE_BYTES));
            if let Some(rest) = last.and_then(|page| page.get_mut(index(length % PAGE_BYTES)..)) {
                rest.fill(0);
            }
        }
        self.set_length(length)
    }

    /// Treats all pages as dirty. A mapping that is removed takes the record of its stores along.
    pub(crate) fn reset_protection(&mut self) {
        if let Some(writer) = &mut self.writer {
            writer.protection = Protection::default();
        }
    }

    fn set_length(&mut self, length: u64) -> io::Result<()> {
        self.memory.set_len(length)?;
        self.length = length;
        Ok(())
    }

    fn collect_changes(&mut self, tracker: &mut Tracker, buffer: &mut Vec<u8>, changes: &mut Vec<WriteBack>) {
        let Some(writer) = &mut self.writer else { return };
        let known = changes.len();
        let length = writer.limit.map_or(self.length, |limit| limit.min(self.length));
        if length != writer.compared_length {
            writer.protection.mark_dirty(&(length.min(writer.compared_length)..u64::MAX));
            writer.compared_length = length;
        }
        let mut compare = |offset: u64, page: &[u8]| {
            if writer.clean.get(&offset).map_or_else(|| is_zero(page), |clean| clean == page) {
                return;
            }
            writer.clean.insert(offset, page.to_vec());
            let bytes = &page[..index(PAGE_BYTES.min(length - offset))];
            match changes[known..].last_mut() {
                Some(last) if last.offset + last.bytes.len() as u64 == offset => {
                    last.bytes.extend_from_slice(bytes);
                }
                _ => changes.push(WriteBack { file: writer.handle, offset, bytes: bytes.to_vec().into() }),
            }
        };
        let mut offset = 0;
        while let Some(start) = find_data(&self.memory, &(offset..length)) {
            let window = start - start % WINDOW_BYTES;
            for dirty in tracker.take_dirty(&mut writer.protection, window) {
                for_each_page(&self.memory, dirty.start..dirty.end.min(length), buffer, &mut compare);
            }
            offset = window + WINDOW_BYTES;
        }
        writer.write_backs += u64::from(changes.len() > known);
    }
}

fn views_by_file(kernel: &Kernel) -> BTreeMap<FileId, Vec<View>> {
    let mut views = BTreeMap::<_, Vec<_>>::new();
    for (process, mapping) in kernel.shared_mappings() {
        let view = View { process, memory: mapping.memory.clone(), offset: mapping.offset };
        views.entry(mapping.file).or_default().push(view);
    }
    views
}

/// Calls `f` with the pages that begin in `range`. It may skip holes. The file's last page is filled up with zeros.
fn for_each_page(memory: &File, mut range: Range<u64>, buffer: &mut Vec<u8>, mut f: impl FnMut(u64, &[u8])) {
    buffer.resize(index(READ_BYTES), 0);
    while let Some(start) = find_data(memory, &range) {
        let pages = &mut buffer[..index(READ_BYTES.min(range.end - start)).next_multiple_of(PAGE)];
        let count = memory.read_at(pages, start).expect("a memfd must be readable");
        pages[count..].fill(0);
        (0..).zip(pages.chunks(PAGE)).for_each(|(index, page)| f(start + index * PAGE_BYTES, page));
        range.start = start + READ_BYTES;
    }
}

/// The first offset in `range` that may have data. A range that fits one read is not searched.
fn find_data(memory: &File, range: &Range<u64>) -> Option<u64> {
    let is_short = range.end <= range.start + READ_BYTES;
    let start = if is_short { range.start } else { seek(memory, SeekFrom::Data(range.start)).ok()? };
    (start < range.end).then_some(start)
}

fn is_zero(page: &[u8]) -> bool {
    *page == [0; PAGE][..page.len()]
}

fn index(offset: u64) -> usize {
    usize::try_from(offset).expect("addresses must have 64 bits")
}

const PAGE: usize = 4096;
const READ_BYTES: u64 = 16 * PAGE_BYTES;
/// Up to this length, comparing a file is cheaper than the page faults of write protection.
const COMPARED_BYTES_MAX: u64 = READ_BYTES;

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt;

    use super::{PageCache, WINDOW_BYTES};

    #[test]
    fn changes_during_the_read_of_a_window_are_kept() {
        let window = WINDOW_BYTES;
        let mut cache = PageCache::new().unwrap();
        cache.end_loading(4 * window, [0, window, 3 * window].into()).unwrap();
        assert_eq!(cache.begin_window(&(window + 1..4 * window)), Some(window));
        cache.written(window - 1, b"ab", None).unwrap();
        cache.resized(window + 2).unwrap();
        cache.written(window + 3, b"c", None).unwrap();
        cache.end_window(window, b"123456".to_vec()).unwrap();
        cache.end_window(window, b"slower".to_vec()).unwrap();
        let mut bytes = [9; 6];
        assert_eq!(cache.memory.read_at(&mut bytes, window).unwrap(), 4);
        assert_eq!(bytes[..4], *b"b2\0c");
        assert_eq!(cache.begin_window(&(window..4 * window)), None);
    }
}
