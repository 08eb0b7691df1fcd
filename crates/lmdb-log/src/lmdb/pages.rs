//! Reads the pages of a data file by number.

use std::sync::Arc;

use crate::lmdb::error::ReadError;
use crate::lmdb::format::{META_BYTES, Meta};
use crate::lmdb::read_at::ReadAt;

/// The pages of one file. Clones share the open file.
#[derive(Debug)]
pub(crate) struct Pages<R: ?Sized> {
    pub(crate) reader: Arc<R>,
    pub(crate) page_bytes: usize,
    /// Number of pages in the file, up to the last one that LMDB ever used.
    pub(crate) count: u64,
    pub(crate) limits: Limits,
    /// The meta page of the state that is read, and its number.
    pub(crate) meta: (Meta, u64),
}

/// Limits for reading data files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Maximum length of a value, in bytes. Default: 1 GiB. A longer value causes [`ReadError::TooLong`].
    ///
    /// The reader allocates memory for the whole value, but never more than the length of the file.
    pub value_bytes_max: u64,
}

impl Default for Limits {
    /// Values up to 1 GiB.
    fn default() -> Self {
        Self { value_bytes_max: 1 << 30 }
    }
}

impl Limits {
    /// Sets the maximum length of a value, in bytes. Default: 1 GiB.
    #[must_use]
    pub fn value_bytes_max(mut self, bytes: u64) -> Self {
        self.value_bytes_max = bytes;
        self
    }
}

impl<R: ReadAt + ?Sized> Pages<R> {
    /// Fills `buf` with the bytes from the start of page `page`, as they were when the file was opened.
    ///
    /// The second transaction after a state overwrites the state's meta page, and only the third may reuse its other
    /// pages (`mdb_page_alloc`). So if the meta page is unchanged after the read, the bytes are right.
    pub(crate) fn read(&self, page: u64, buf: &mut [u8]) -> Result<(), ReadError> {
        let read = |page: u64, buf: &mut [u8]| {
            let offset = page * self.page_bytes as u64;
            self.reader.read_exact_at(buf, offset).map_err(|source| ReadError::Io { page, source })
        };
        read(page, buf)?;
        let ((meta, meta_page), mut bytes) = (&self.meta, [0; META_BYTES]);
        read(*meta_page, &mut bytes)?;
        if Meta::decode(&bytes, *meta_page).as_ref() == Ok(meta) { Ok(()) } else { Err(ReadError::Changed) }
    }
}

impl<R: ?Sized> Clone for Pages<R> {
    fn clone(&self) -> Self {
        Self { reader: Arc::clone(&self.reader), ..*self }
    }
}
