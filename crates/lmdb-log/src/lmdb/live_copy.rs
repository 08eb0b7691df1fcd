//! Copies a data file while another process writes it. The copy is the state after one transaction.
//!
//! # How it works
//!
//! LMDB never changes a page that is in use: a transaction writes to free pages. The copy reads all pages once. Between
//! reads, it looks for new transactions, and copies again the pages that they changed. It ends when it has all pages of
//! one state.
//!
//! The changed pages are those that were free before and are in use now, so the short lists of free pages are enough to
//! find them. This needs a look at least every two transactions, because LMDB reuses a page two transactions after it
//! was freed (`mdb_page_alloc`). After more transactions, all pages are read again and compared with the copy.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use crate::lmdb::data_file::{DataFile, MetaChoice};
use crate::lmdb::error::{OpenError, ReadError};
use crate::lmdb::free_list;
use crate::lmdb::page_set::PageSet;
use crate::lmdb::read_at::ReadAt;

/// The result of [`copy`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct LiveCopy {
    /// The id of the last transaction that the copy includes.
    pub transaction: u64,
    /// Number of pages that were copied again, because a transaction had changed them.
    pub pages_again: u64,
}

/// Why a data file could not be copied.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LiveCopyError {
    /// The data file cannot be opened, for example because it is corrupt.
    #[error("the data file cannot be opened")]
    Open(#[from] OpenError),
    /// The data file cannot be read.
    #[error("the data file cannot be read")]
    Read(#[from] ReadError),
    /// The copy cannot be written.
    #[error("the copy cannot be written")]
    Write(#[source] io::Error),
    /// During the copy, transactions changed pages faster than the pages could be copied.
    #[error("transactions change the file faster than it can be copied: try again when fewer are committed")]
    TooFast,
}

/// Copies a data file to `to`, which must be empty, even while another process writes to the data file. `reader` gives
/// access to the data file. The copy is not durable until the caller syncs `to`.
///
/// Memory: two bits per page, and a buffer of 128 KiB or one page.
///
/// # Errors
///
/// [`LiveCopyError`]. After an error, the content of `to` is incomplete: delete the file.
pub fn copy<R: ReadAt + ?Sized>(reader: &Arc<R>, to: &File) -> Result<LiveCopy, LiveCopyError> {
    let mut state = State::read(reader)?;
    let mut copy =
        Copy { reader: &**reader, to, page_bytes: state.page_bytes, buffer: Vec::new(), was: Vec::new() };
    // Free pages are copied too: a salvage can use them, and without a writer the copy is identical to the file.
    let mut pending = PageSet::all_from(2, state.page_count);
    let mut copied = LiveCopy::default();
    let (mut next, mut losses) = (0, 0);
    loop {
        match pending.take_run(next, RUN_BYTES.div_ceil(copy.page_bytes) as u64) {
            Some((first, count)) => {
                copy.pages(first, count, losses > 0)?;
                next = first + count;
            }
            None => next = 0,
        }
        let newest = newest_transaction(reader)?;
        if pending.len() == 0 && newest <= state.transaction + 1 {
            copy.finish(&state)?;
            return Ok(LiveCopy { transaction: state.transaction, ..copied });
        }
        if newest == state.transaction {
            continue;
        }
        let now = State::read(reader)?;
        let changed = if now.transaction <= state.transaction + 2 {
            state.in_use.combine(&now.in_use, |before, after| after & !before)
        } else {
            // It is unknown which pages changed, so all are compared. That is faster than writing them all.
            losses += 1;
            if losses > LOSSES_MAX {
                return Err(LiveCopyError::TooFast);
            }
            now.in_use.clone()
        };
        copied.pages_again += changed.len();
        let wanted = pending.combine(&changed, |pending, changed| pending | changed);
        pending = wanted.combine(&now.in_use, |wanted, in_use| wanted & in_use);
        state = now;
    }
}

/// The state after a transaction, and its pages in use.
struct State {
    transaction: u64,
    page_bytes: usize,
    /// The greatest page number in the file, plus one.
    page_count: u64,
    in_use: PageSet,
    /// Both meta pages: that of this state, and that of the transaction before.
    metas: [Vec<u8>; 2],
    byte_len: u64,
}

impl State {
    /// Reads the newest state. If a transaction interferes, tries again.
    fn read<R: ReadAt + ?Sized>(reader: &Arc<R>) -> Result<Self, LiveCopyError> {
        let mut attempt = 1;
        loop {
            match Self::try_read(reader) {
                Ok(Some(state)) => return Ok(state),
                Ok(None) if attempt == ATTEMPTS => return Err(LiveCopyError::TooFast),
                // A page that is being overwritten looks corrupt.
                Err(error) if attempt == ATTEMPTS => return Err(error),
                _ => attempt += 1,
            }
        }
    }

    fn try_read<R: ReadAt + ?Sized>(reader: &Arc<R>) -> Result<Option<Self>, LiveCopyError> {
        let file = DataFile::with_reader(Arc::clone(reader), MetaChoice::Newest)?;
        let (transaction, page_bytes) = (file.meta().transaction, file.page_bytes());
        let mut metas = [vec![0; page_bytes], vec![0; page_bytes]];
        for (page, bytes) in (0..).zip(&mut metas) {
            file.pages().read(page, bytes)?;
        }
        let page_count = file.page_count();
        let mut in_use = PageSet::all_from(2, page_count);
        let mut lists = file.free_lists();
        while let Some(list) = lists.next_entry()? {
            free_list::pages(list.value).for_each(|page| in_use.remove(page));
        }
        // Both meta pages were read after the file was opened, so check that no transaction was committed in between.
        let is_still_newest = newest_transaction(reader)? == transaction;
        let byte_len = file.byte_len();
        Ok(is_still_newest.then_some(Self { transaction, page_bytes, page_count, in_use, metas, byte_len }))
    }
}

fn newest_transaction<R: ReadAt + ?Sized>(reader: &Arc<R>) -> Result<u64, LiveCopyError> {
    Ok(DataFile::with_reader(Arc::clone(reader), MetaChoice::Surviving)?.meta().transaction)
}

struct Copy<'a, R: ?Sized> {
    reader: &'a R,
    to: &'a File,
    page_bytes: usize,
    buffer: Vec<u8>,
    /// The current content of the copy at the offset of the buffer.
    was: Vec<u8>,
}

impl<R: ReadAt + ?Sized> Copy<'_, R> {
    /// Copies `count` pages from page `first` on. If `is_compared`, writes them only if they differ.
    fn pages(&mut self, first: u64, count: u64, is_compared: bool) -> Result<(), LiveCopyError> {
        let offset = first * self.page_bytes as u64;
        self.buffer.resize(usize::try_from(count).expect("pages must fit into memory") * self.page_bytes, 0);
        let read = self.reader.read_exact_at(&mut self.buffer, offset);
        read.map_err(|source| ReadError::Io { page: first, source })?;
        if is_compared {
            self.was.resize(self.buffer.len(), 0);
            if ReadAt::read_exact_at(self.to, &mut self.was, offset).is_ok() && self.was == self.buffer {
                return Ok(());
            }
        }
        self.to.write_all_at(&self.buffer, offset).map_err(LiveCopyError::Write)
    }

    /// Sets the length of the copy, and writes its meta pages.
    fn finish(&self, state: &State) -> Result<(), LiveCopyError> {
        let finish = || {
            self.to.set_len(state.byte_len)?;
            self.to.write_all_at(&state.metas.concat(), 0)
        };
        finish().map_err(LiveCopyError::Write)
    }
}

/// Bytes to copy between two checks for transactions. A buffer of a megabyte does not fit in the processor's cache, and
/// makes copying three times slower.
const RUN_BYTES: usize = 128 << 10;
/// Maximum number of attempts to read one state.
const ATTEMPTS: u32 = 100;
/// Maximum number of times that more than two transactions may be committed between two checks.
const LOSSES_MAX: u32 = 100;
