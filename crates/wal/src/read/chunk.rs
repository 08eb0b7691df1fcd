//! Bytes of a segment in memory, either mapped or in a reusable buffer.

use std::ops::RangeBounds;
use std::sync::Arc;

use bytes::Bytes;

/// Some bytes of a segment. Slices of them may outlive the chunk.
#[derive(Debug, Default)]
pub(crate) struct Chunk {
    bytes: Bytes,
    /// The buffer that holds `bytes`, unless they are mapped. It is reused once no slice of it exists.
    owner: Option<Arc<Vec<u8>>>,
}

impl Chunk {
    /// Wraps mapped memory, which is never used as a read buffer.
    pub(crate) fn mapped(bytes: Bytes) -> Self {
        Self { bytes, owner: None }
    }

    /// Drops the bytes but keeps the buffer for the next read.
    pub(crate) fn cleared(mut self) -> Self {
        self.bytes = Bytes::new();
        self
    }

    #[inline]
    pub(crate) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// A slice of the bytes in `range`, without a copy or an allocation.
    pub(crate) fn share(&self, range: impl RangeBounds<usize>) -> Bytes {
        self.bytes.slice(range)
    }

    /// Returns the chunk's buffer, unless a slice of it exists.
    pub(crate) fn into_buf(self) -> Option<Vec<u8>> {
        drop(self.bytes);
        self.owner.and_then(Arc::into_inner)
    }

    /// Returns a buffer of `len` bytes with arbitrary content. Reuses the chunk's buffer if no slice of it exists.
    pub(crate) fn take_buf(&mut self, len: usize) -> Vec<u8> {
        match std::mem::take(self).into_buf() {
            Some(mut buf) if buf.capacity() >= len => {
                buf.resize(len, 0);
                buf
            }
            // Memory that is allocated as zeros is not touched until the read fills it.
            _ => vec![0; len],
        }
    }
}

impl From<Vec<u8>> for Chunk {
    fn from(buf: Vec<u8>) -> Self {
        let owner = Arc::new(buf);
        Self { bytes: Bytes::from_owner(Shared(Arc::clone(&owner))), owner: Some(owner) }
    }
}

struct Shared(Arc<Vec<u8>>);

impl AsRef<[u8]> for Shared {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}
