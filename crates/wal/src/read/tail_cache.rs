//! The newest groups of a log, in memory. A direct write leaves nothing in the page cache, so a follower would otherwise
//! read each group back from the disk.

use std::collections::VecDeque;
use std::fmt;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::{Bytes, BytesMut};

use crate::format::to_u64;
use crate::id::SegmentId;
use crate::read::chunk::Chunk;

/// Durable groups, with at most [`BYTES_MAX`] of memory. Clones belong to the same log.
#[derive(Clone, Default)]
pub(crate) struct TailCache(Arc<Mutex<Groups>>);

#[derive(Default)]
struct Groups {
    /// Oldest first.
    queue: VecDeque<Group>,
    /// The sum of their costs.
    bytes: usize,
    /// The unused rest of the allocation that holds the copies of the newest small groups.
    slab: BytesMut,
}

struct Group {
    /// The segment and the offset of the first frame.
    start: (SegmentId, u64),
    frames: Bytes,
    /// The write buffer, if `frames` is a slice of it.
    buffer: Option<Chunk>,
    /// Its memory, in bytes.
    cost: usize,
}

impl TailCache {
    /// Adds the durable group `buf[frames]`, which begins at `start`. A large group keeps its buffer, and a small one is
    /// copied. Returns a buffer that is free again, if any.
    pub(crate) fn push(
        &self,
        start: (SegmentId, u64),
        buf: Vec<u8>,
        frames: Range<usize>,
    ) -> Option<Vec<u8>> {
        let len = frames.len();
        if len > BYTES_MAX / 2 {
            return Some(buf);
        }
        let mut all = self.lock();
        let (group, mut free) = if len > COPY_BYTES_MAX && len >= buf.capacity() / 8 {
            // The pages after the frames may be untouched.
            let (cost, chunk) = (buf.capacity().min(2 * len), Chunk::from(buf));
            (Group { start, frames: chunk.share(frames), buffer: Some(chunk), cost }, None)
        } else {
            if all.slab.capacity() < len {
                all.slab = BytesMut::with_capacity(len.max(SLAB_BYTES));
            }
            all.slab.extend_from_slice(&buf[frames]);
            let frames = all.slab.split().freeze();
            (Group { start, frames, buffer: None, cost: len + size_of::<Group>() }, Some(buf))
        };
        all.bytes += group.cost;
        all.queue.push_back(group);
        while all.bytes > BYTES_MAX
            && all.queue.len() > 1
            && let Some(Group { frames, buffer, cost, .. }) = all.queue.pop_front()
        {
            all.bytes -= cost;
            drop(frames);
            free = free.or_else(|| buffer?.into_buf());
        }
        free
    }

    /// The frames of the group that has the byte at `offset`, and the offset of the first of them.
    pub(crate) fn get(&self, segment: SegmentId, offset: u64) -> Option<(Bytes, u64)> {
        let all = self.lock();
        let after = all.queue.partition_point(|group| group.start <= (segment, offset));
        let Group { start: (id, start), frames, .. } = all.queue.get(after.checked_sub(1)?)?;
        (*id == segment && offset - start < to_u64(frames.len())).then(|| (frames.clone(), *start))
    }

    fn lock(&self) -> MutexGuard<'_, Groups> {
        // Each group is valid alone, so a panic leaves nothing inconsistent.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for TailCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TailCache").finish_non_exhaustive()
    }
}

/// Two caches are equal if they belong to the same log.
impl PartialEq for TailCache {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for TailCache {}

const BYTES_MAX: usize = 4 << 20;
/// The largest group that is always copied.
const COPY_BYTES_MAX: usize = 16 << 10;
const SLAB_BYTES: usize = COPY_BYTES_MAX;
