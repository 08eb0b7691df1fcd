//! Keeps a run of pages in memory, so that one read serves many pages of an ordered walk.

use crate::lmdb::error::ReadError;
use crate::lmdb::pages::Pages;
use crate::lmdb::read_at::ReadAt;

/// The last run of pages that was read. It has at most [`RUN_BYTES_MAX`] bytes, or one page or value if that is larger.
#[derive(Debug)]
pub(crate) struct Window {
    /// Has the run at `start`. It never shrinks, as a larger one is filled with zeros first.
    bytes: Vec<u8>,
    start: usize,
    first: u64,
    count: u64,
    /// The length of the next run, if it is near this one.
    run: u64,
}

impl Window {
    pub(crate) fn new() -> Self {
        Self { bytes: Vec::new(), start: 0, first: 0, count: 0, run: 1 }
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        &self.bytes[self.start..]
    }

    /// Loads page `page`, which must be in the file, and returns its offset in [`Self::bytes`].
    ///
    /// After an error the run is empty.
    pub(crate) fn load<R: ReadAt + ?Sized>(
        &mut self,
        pages: &Pages<R>,
        page: u64,
    ) -> Result<usize, ReadError> {
        let page_bytes = pages.page_bytes;
        if !(self.first..self.first + self.count).contains(&page) {
            let run_max = (RUN_BYTES_MAX / page_bytes).max(1) as u64;
            let is_near = page.abs_diff(self.first + self.count) <= 2 * run_max;
            self.run = if is_near { (self.run * 4).min(run_max) } else { 1 };
            // Writers store consecutive pages slightly out of order, so start a little before `page`. Skip the pages of
            // the last run.
            let end = self.first + self.count;
            let lookback = (page & !(LOOKBACK_PAGES - 1)).max(if page >= end { end } else { 0 });
            let first = if self.run == 1 { page } else { lookback };
            // The meta pages are not part of any tree.
            let first = first.max(2).min(page);
            let count = (page - first + self.run).min(pages.count - first);
            self.read(pages, first, count)?;
        }
        Ok(usize::try_from(page - self.first).expect("pages must fit into memory") * page_bytes)
    }

    /// Loads the `count` pages of a value from `page` on, which must be in the file. If the values follow each other, this
    /// reads ahead.
    pub(crate) fn load_value<R: ReadAt + ?Sized>(
        &mut self,
        pages: &Pages<R>,
        page: u64,
        count: u64,
    ) -> Result<(), ReadError> {
        if self.get(pages, page, count).is_some() {
            return Ok(());
        }
        let run_max = (RUN_BYTES_MAX / pages.page_bytes).max(1) as u64;
        let is_near = (self.first..self.first + self.count + LOOKBACK_PAGES).contains(&page);
        self.run = if is_near { (self.run * 4).min(run_max) } else { 1 };
        // A whole number of such values, so that none is read twice.
        let ahead = (self.run / count * count).min(pages.count - page);
        if ahead > count && self.read(pages, page, ahead).is_ok() {
            return Ok(());
        }
        // A bad sector of a later value must not make this one unreadable.
        self.read(pages, page, count)
    }

    fn read<R: ReadAt + ?Sized>(
        &mut self,
        pages: &Pages<R>,
        first: u64,
        count: u64,
    ) -> Result<(), ReadError> {
        self.count = 0;
        let run_bytes = usize::try_from(count).expect("pages must fit into memory") * pages.page_bytes;
        if self.bytes().len() < run_bytes {
            // The old bytes are freed first, because a value can be large.
            self.bytes = Vec::new();
            self.bytes = vec![0; run_bytes + ALIGN_BYTES];
            self.start = self.bytes.as_ptr().addr().wrapping_neg() % ALIGN_BYTES;
        }
        pages.read(first, &mut self.bytes[self.start..][..run_bytes])?;
        (self.first, self.count) = (first, count);
        Ok(())
    }

    /// The `count` pages from `page` on, if all of them are in the run.
    pub(crate) fn get<R: ReadAt + ?Sized>(&self, pages: &Pages<R>, page: u64, count: u64) -> Option<&[u8]> {
        let skipped = page.checked_sub(self.first)?;
        if skipped.checked_add(count)? > self.count {
            return None;
        }
        let start = usize::try_from(skipped).ok()? * pages.page_bytes;
        self.bytes().get(start..)?.get(..usize::try_from(count).ok()? * pages.page_bytes)
    }
}

const RUN_BYTES_MAX: usize = 256 * 1024;
/// glibc puts a large allocation 16 bytes into a page. On AMD's Zen 3, the kernel copies five times slower to that address.
const ALIGN_BYTES: usize = 64;
const LOOKBACK_PAGES: u64 = 16;
