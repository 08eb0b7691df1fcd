//! The write buffer, and the encoding of frames into it.

use crate::format::frame::{FRAME_HEADER_BYTES, FrameHeader, FrameKey, Kind, TRAILER_BYTES};
use crate::format::{ALIGN, BLOCK_BYTES, BLOCK_END, HUGE_PAGE_BYTES, to_u64, to_usize};
use crate::log::Active;

/// A double buffer: one group of frames fills while the one before it is written.
///
/// For direct writes, the frames are encoded where the disk can take them. The buffer then has unused bytes up to an
/// aligned address, the *lead*, and the frames. The lead is a copy of the bytes before the group in its first block.
#[derive(Debug)]
pub(super) struct WriteBuffer {
    /// The open group: staged frames that no write has taken yet. They begin at `start`.
    open: Vec<u8>,
    start: usize,
    /// The length of the lead. 0 if its bytes are unknown, as after an open.
    lead: usize,
    /// The allocation of a written group, for reuse.
    recycled: Vec<u8>,
    /// Size in bytes above which the open group is full.
    bytes_max: usize,
    /// Set if groups are aligned for direct writes.
    advise: Option<AdviseHugePages>,
}

/// Asks the kernel to back this untouched memory with huge pages. A disk limits the number of pages in one request.
pub(crate) type AdviseHugePages = fn(&mut [u8]);

impl WriteBuffer {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self { open: Vec::new(), start: 0, lead: 0, recycled: Vec::new(), bytes_max, advise: None }
    }

    /// Aligns the groups from now on. The buffer must be unused.
    pub(super) fn align(&mut self, advise: AdviseHugePages) {
        self.advise = Some(advise);
    }

    /// Size in bytes of the open group.
    #[inline]
    pub(super) fn len(&self) -> usize {
        self.open.len() - self.start
    }

    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.open.len() == self.start
    }

    #[inline]
    pub(super) fn is_full(&self) -> bool {
        self.len() > self.bytes_max
    }

    /// The offset in `active` beyond which the open group is full.
    pub(super) fn offset_max(&self, active: &Active) -> u64 {
        active.end - to_u64(self.len()) + to_u64(self.bytes_max)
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
        self.reserve(to_usize(header.frame_bytes()));
        active.chain = append_frame(&mut self.open, active.key, active.end, &header, payload);
        active.end += header.frame_bytes();
        active.ends_with_mark = false;
    }

    /// Whether the open group, which begins at the written end of `active`, can be written as whole blocks.
    pub(super) fn has_blocks(&self, active: &Active) -> bool {
        let fits = active.stamped(active.end).next_multiple_of(BLOCK_END) <= active.capacity;
        self.advise.is_some() && to_u64(self.lead) == active.written % BLOCK_END && fits
    }

    /// Takes the frames of the open group of `active` with their trailer, and opens an empty group.
    pub(super) fn take(&mut self, active: &Active) -> Vec<u8> {
        let start = self.start;
        let trailer = active.trailer(self.bytes());
        let mut taken = self.swap(active.end);
        taken.drain(..start);
        taken.extend(trailer.iter().flatten());
        taken
    }

    /// Like [`Self::take`], but with the lead, and with zeros up to the end of the last block. Also returns the position
    /// of the first block.
    pub(super) fn take_blocks(&mut self, active: &Active) -> (Vec<u8>, usize) {
        let first = self.start - self.lead;
        let trailer = active.trailer(self.bytes());
        let mut taken = self.swap(active.end);
        taken.extend(trailer.iter().flatten());
        let padding = (taken.len() - first).wrapping_neg() % BLOCK_BYTES;
        taken.extend_from_slice(&[0; BLOCK_BYTES][..padding]);
        (taken, first)
    }

    /// Keeps the allocation of a written group for a later one, so that appending allocates nothing.
    pub(super) fn recycle(&mut self, mut written: Vec<u8>) {
        if self.advise.is_none() {
            written.clear();
        }
        self.recycled = written;
    }

    /// Puts the frames of a group whose write failed back, before the open group.
    pub(super) fn restore(&mut self, failed: &[u8]) {
        let frames = [failed, self.bytes()].concat();
        self.truncate(0);
        self.forget_lead();
        self.reserve(frames.len());
        self.open.extend_from_slice(&frames);
    }

    /// Drops the lead of an empty group, whose position has changed.
    pub(super) fn forget_lead(&mut self) {
        self.start -= std::mem::take(&mut self.lead);
        self.truncate(0);
    }

    /// The frames of the open group.
    pub(super) fn bytes(&self) -> &[u8] {
        &self.open[self.start..]
    }

    /// Shortens the open group to `len` bytes.
    pub(super) fn truncate(&mut self, len: usize) {
        self.open.truncate(self.start + len);
    }

    /// Returns the buffer of the open group, which ends at the offset `end`. The new group gets its lead from it.
    fn swap(&mut self, end: u64) -> Vec<u8> {
        let known = self.lead + self.len();
        let recycled = std::mem::take(&mut self.recycled);
        if self.advise.is_none() {
            return std::mem::replace(&mut self.open, recycled);
        }
        // The next group is probably as large as this one.
        let fresh = if usable_bytes(&recycled) >= known.min(HUGE_PAGE_BYTES) + AFTER_FRAMES_BYTES {
            recycled
        } else {
            self.allocate(known.min(HUGE_PAGE_BYTES))
        };
        let taken = std::mem::replace(&mut self.open, fresh);
        let lead = Some(to_usize(end % BLOCK_END)).filter(|lead| *lead <= known).unwrap_or(0);
        self.begin_with(&taken[taken.len() - lead..], lead);
        taken
    }

    /// Ensures that `bytes` and the zeros after them fit in an aligned buffer. `Vec` would move it to any address.
    #[inline]
    fn reserve(&mut self, bytes: usize) {
        if self.advise.is_some() && self.open.capacity() - self.open.len() < bytes + AFTER_FRAMES_BYTES {
            self.grow(bytes);
        }
    }

    #[cold]
    fn grow(&mut self, bytes: usize) {
        let larger = self.allocate(self.lead + self.len() + bytes);
        let old = std::mem::replace(&mut self.open, larger);
        self.begin_with(&old[self.start - self.lead..], self.lead);
    }

    /// Puts `bytes` at the aligned address of the empty buffer. The first `lead` of them are the lead.
    fn begin_with(&mut self, bytes: &[u8], lead: usize) {
        let first = aligned_position(&self.open);
        // A buffer in huge pages keeps its unused bytes, which may be many.
        if self.open.len() < first {
            self.open.extend_from_slice(&vec![0; first - self.open.len()]);
        }
        self.open.truncate(first);
        self.open.extend_from_slice(bytes);
        self.start = first + lead;
        self.lead = lead;
    }

    /// A buffer for at least `bytes` and the zeros after them.
    fn allocate(&self, bytes: usize) -> Vec<u8> {
        let usable = (bytes + AFTER_FRAMES_BYTES).next_power_of_two().max(4 * BLOCK_BYTES);
        let mut buf = vec![0; usable + alignment(usable)];
        if let Some(advise) = self.advise.filter(|_| usable >= HUGE_PAGE_BYTES) {
            let first = aligned_position(&buf);
            advise(&mut buf[first..first + usable]);
        }
        buf
    }
}

/// The alignment of a buffer with this capacity, or with this number of usable bytes.
fn alignment(bytes: usize) -> usize {
    if bytes >= HUGE_PAGE_BYTES { HUGE_PAGE_BYTES } else { BLOCK_BYTES }
}

fn aligned_position(buf: &Vec<u8>) -> usize {
    buf.as_ptr().addr().wrapping_neg() % alignment(buf.capacity())
}

fn usable_bytes(buf: &Vec<u8>) -> usize {
    buf.capacity().saturating_sub(alignment(buf.capacity()))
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
    key: FrameKey,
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

/// Room for the trailer of a group, and for the zeros up to the end of its block.
const AFTER_FRAMES_BYTES: usize = TRAILER_BYTES + BLOCK_BYTES;
/// Zeros up to the next multiple of 8.
const PADDING: [u8; 7] = [0; 7];
