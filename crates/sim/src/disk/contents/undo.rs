//! The changes of a file that a journal can lose. They take effect at once, and a power cut undoes them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::{BufferPool, Cached, Contents, RangeSet};
use crate::disk::contents::medium::Media;

/// A change of a file, with the state before it.
#[derive(Clone, Debug)]
pub(in crate::disk) enum Undo {
    /// A write extended the file, or was the first to these pages.
    Write { size: Size, pages: Vec<u64> },
    /// A writeback stored a new length.
    Length(u64),
    /// A writeback marked the extents of these pages as written.
    Extents(Vec<u64>),
    /// The program set the length, or preallocated blocks.
    Resize { size: Size, tail: Option<Box<Tail>> },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::disk) struct Size {
    len: u64,
    durable_len: u64,
    allocated: u64,
    preallocated: u64,
}

/// The part of a file that a truncation to `len` removes.
#[derive(Clone, Debug)]
pub(in crate::disk) struct Tail {
    len: u64,
    media: Media,
    cached: BTreeMap<u64, Cached>,
    data_pages: RangeSet,
    unwritten: BTreeSet<u64>,
}

impl Contents {
    /// The record of a resize that leaves at least `len_min` bytes.
    pub(in crate::disk) fn before_resize(&self, len_min: u64) -> Undo {
        let tail = (len_min < self.len).then(|| {
            let cached = self.cached.range(len_min / self.sector_bytes as u64..);
            Box::new(Tail {
                len: len_min,
                media: self.media.tail(len_min),
                cached: cached.map(|(sector, cached)| (*sector, cached.clone())).collect(),
                data_pages: self.data_pages.clone(),
                unwritten: self.pages.unwritten.range(len_min / self.page_bytes()..).copied().collect(),
            })
        });
        Undo::Resize { size: self.size(), tail }
    }

    /// Stores the length after a resize, without the dirty pages. Returns whether the resize has changed the file.
    pub(in crate::disk) fn end_resize(&mut self, before: &Undo) -> bool {
        let Undo::Resize { size, .. } = before else { unreachable!("the record must be that of a resize") };
        if self.len != size.len {
            self.make_length_durable();
            self.media.truncate(self.len);
            self.pages.unwritten.split_off(&self.len.div_ceil(self.page_bytes()));
            self.pages.log.clear();
            if self.len < size.len && self.has_data(self.len / self.page_bytes()) {
                self.make_dirty(&(self.len..self.len.next_multiple_of(self.page_bytes())));
            }
        }
        Size { preallocated: size.preallocated, ..self.size() } != *size
    }

    /// Whether an `fdatasync` has to commit the last change, which has this record.
    pub(in crate::disk) fn needs_commit(&self, record: &Undo) -> bool {
        !matches!(record, Undo::Write { size, .. } if size.durable_len == self.durable_len)
    }

    /// Undoes the last change, and adds the bytes that may differ now to `changed`.
    ///
    /// A truncation fills the rest of its page with zeros, which can reach the disk before the new length.
    /// `stays_zeroed` decides that.
    pub(in crate::disk) fn undo(
        &mut self,
        record: Undo,
        changed: &mut RangeSet,
        stays_zeroed: impl FnOnce() -> bool,
    ) {
        self.punched = RangeSet::default();
        match record {
            Undo::Write { size, pages } => {
                for page in pages {
                    let range = self.page_range(page);
                    self.sectors_in(&range).for_each(|sector| drop(self.cached.remove(&sector)));
                    self.pages.unwritten.remove(&page);
                    self.data_pages.remove(&range);
                    changed.insert(range.start..range.end.min(self.len));
                }
                self.restore_size(size, changed);
            }
            Undo::Length(len) => self.durable_len = len,
            Undo::Extents(pages) => {
                for page in pages {
                    let range = self.page_range(page);
                    self.make_dirty(&range);
                    self.media.write(range.start, &vec![0; range.clone().count()]);
                    self.pages.unwritten.insert(page);
                }
                self.pages.log.clear();
            }
            Undo::Resize { size, tail } => {
                if let Some(tail) = tail {
                    changed.insert(tail.len..size.len);
                    let is_zeroed = !tail.len.is_multiple_of(self.page_bytes()) && stays_zeroed();
                    self.restore_tail(*tail, is_zeroed);
                }
                self.restore_size(size, changed);
            }
        }
    }

    pub(super) fn size(&self) -> Size {
        Size {
            len: self.len,
            durable_len: self.durable_len,
            allocated: self.allocated,
            preallocated: self.preallocated,
        }
    }

    fn restore_size(&mut self, size: Size, changed: &mut RangeSet) {
        changed.insert(size.len..self.len);
        self.len = size.len;
        self.durable_len = size.durable_len;
        self.allocated = size.allocated;
        self.preallocated = size.preallocated;
    }

    fn restore_tail(&mut self, mut tail: Tail, is_zeroed: bool) {
        let start = if is_zeroed { tail.len.next_multiple_of(self.page_bytes()) } else { tail.len };
        let first = start / self.sector_bytes as u64;
        self.cached.split_off(&first);
        self.cached.extend(tail.cached.split_off(&first));
        self.media.restore_tail(tail.len, tail.media);
        self.data_pages = tail.data_pages;
        self.pages.unwritten.extend(tail.unwritten);
        self.pages.log.iter_mut().for_each(|logged| logged.keep_before(first));
    }

    fn make_dirty(&mut self, range: &Range<u64>) {
        for sector in self.sectors_in(range) {
            if !self.cached.contains_key(&sector) {
                self.cache(sector, 0, &mut BufferPool::default());
            }
        }
    }
}
