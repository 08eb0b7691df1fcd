//! The write buffer, and the encoding of frames into it.

use crate::format::frame::{FRAME_HEADER_BYTES, FrameHeader, FrameKey, Kind};
use crate::format::{ALIGN, to_u64, to_usize};
use crate::log::Active;

/// A double buffer: one group of frames fills while the one before it is written.
#[derive(Debug)]
pub(super) struct WriteBuffer {
    /// The open group: staged frames that no write has taken yet.
    open: Vec<u8>,
    /// The allocation of the last written group, for reuse.
    recycled: Vec<u8>,
    /// Size in bytes above which the open group is full.
    bytes_max: usize,
}

impl WriteBuffer {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self { open: Vec::new(), recycled: Vec::new(), bytes_max }
    }

    /// Size in bytes of the open group.
    pub(super) fn len(&self) -> usize {
        self.open.len()
    }

    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    #[inline]
    pub(super) fn is_full(&self) -> bool {
        self.open.len() > self.bytes_max
    }

    /// The offset in `active` beyond which the open group is full.
    pub(super) fn offset_max(&self, active: &Active) -> u64 {
        active.end - to_u64(self.open.len()) + to_u64(self.bytes_max)
    }

    /// Adds a frame to the open group, and advances the end of `active` past it.
    #[inline]
    pub(super) fn push(&mut self, active: &mut Active, body: Body, payload: &[u8], payload_crc: u32) {
        let header = FrameHeader {
            payload_bytes: u32::try_from(payload.len()).expect("a payload must have at most 1 GiB"),
            index: body.index,
            aux: body.aux,
            payload_crc,
            prev: active.chain,
            durable_distance: distance(active.end - active.durable),
            kind: body.kind,
            flags: body.flags,
            slot: body.slot,
        };
        active.chain = append_frame(&mut self.open, &active.key, active.end, &header, payload);
        active.end += header.frame_bytes();
        active.ends_with_mark = false;
    }

    /// Takes the open group for a write, and opens an empty one.
    pub(super) fn take(&mut self) -> Vec<u8> {
        std::mem::replace(&mut self.open, std::mem::take(&mut self.recycled))
    }

    /// Keeps the allocation of a written group for a later one, so that appending allocates nothing.
    pub(super) fn recycle(&mut self, mut written: Vec<u8>) {
        written.clear();
        self.recycled = written;
    }

    /// Puts a group whose write failed back, before the open group.
    pub(super) fn restore(&mut self, mut failed: Vec<u8>) {
        failed.append(&mut self.open);
        self.recycled = std::mem::replace(&mut self.open, failed);
    }

    /// The frames of the open group.
    pub(super) fn bytes(&self) -> &[u8] {
        &self.open
    }

    /// Shortens the open group to `len` bytes.
    pub(super) fn truncate(&mut self, len: usize) {
        self.open.truncate(len);
    }
}

/// The fields of a frame's header that depend neither on its payload nor on its position.
#[derive(Clone, Copy)]
pub(super) struct Body {
    pub(super) kind: Kind,
    pub(super) index: u64,
    pub(super) aux: u64,
    pub(super) slot: u16,
    pub(super) flags: u8,
}

/// Appends a frame for `offset` to `out`, including padding, and returns its header checksum.
#[inline]
pub(crate) fn append_frame(
    out: &mut Vec<u8>,
    key: &FrameKey,
    offset: u64,
    header: &FrameHeader,
    payload: &[u8],
) -> u32 {
    let padding = payload.len().wrapping_neg() % to_usize(ALIGN);
    out.reserve(FRAME_HEADER_BYTES + payload.len() + padding);
    let checksum = key.append(out, offset, header);
    out.extend_from_slice(payload);
    if padding > 0 {
        out.extend_from_slice(&PADDING[..padding]);
    }
    checksum
}

/// Converts the distance to the durable position from bytes to units of 8 bytes.
pub(super) fn distance(bytes: u64) -> u32 {
    u32::try_from(bytes / ALIGN).expect("a segment must be shorter than 32 GiB")
}

/// Zeros up to the next multiple of 8.
const PADDING: [u8; 7] = [0; 7];
