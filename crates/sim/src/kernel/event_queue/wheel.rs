//! The keys of later events, in time buckets. The first bucket is opened only when no earlier event is left.

use super::{Key, NONE, Slot};
use crate::kernel::time::SimTime;

/// A timing wheel: keys in buckets by due time.
///
/// This is a hierarchical timing wheel (Varghese and Lauck, "Hashed and hierarchical timing wheels", 1987). It has
/// 11 levels, numbered from the finest. A bucket of level n is 64^n nanoseconds wide. The level of a key is the
/// highest base-64 digit in which its time differs from the wheel's own time. All keys of a level are therefore due
/// before those of the levels above it.
///
/// Buckets are lists of chunks, and free chunks are reused, so a wheel that has grown does not allocate. Splitting a
/// bucket reads memory in sequence. It only writes to the slots, and no later step waits for those writes.
#[derive(Debug)]
pub(super) struct Wheel {
    /// No key is due before this.
    now: u64,
    /// The first chunk of each bucket. Empty until the first key is filed.
    heads: Vec<u32>,
    chunks: Vec<Chunk>,
    /// The first free chunk.
    free: u32,
    /// One bit per level that has keys. `occupied` has one bit per bucket that has keys.
    levels: u16,
    occupied: [u64; LEVELS],
}

/// Some keys of a bucket. Only the first chunk of a bucket may have free entries.
#[derive(Clone, Copy, Debug)]
pub(super) struct Chunk {
    keys: [Key; CHUNK_KEYS],
    len: u32,
    /// The next chunk of the bucket or of the free list.
    next: u32,
}

/// The position of a key in the wheel: its chunk and the index there. In a free slot, the number of the next free slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Position(u32);

/// A bucket of a wheel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Bucket(u16);

#[expect(clippy::cast_possible_truncation, reason = "11 levels of 64 buckets fit into 16 bits")]
impl Bucket {
    /// The bucket of keys that are not in the wheel.
    pub(super) const NONE: Self = Self(u16::MAX);

    const fn new(level: u32, digit: u32) -> Self {
        Self(((level << DIGIT_BITS) | digit) as u16)
    }

    const fn level(self) -> u32 {
        (self.0 >> DIGIT_BITS) as u32
    }

    const fn digit(self) -> u32 {
        self.0 as u32 & DIGIT_MASK
    }

    /// Whether all keys in this bucket are due at the same time.
    pub(super) const fn is_one_instant(self) -> bool {
        self.level() == 0
    }
}

impl Wheel {
    pub(super) const fn new() -> Self {
        Self { now: 0, heads: Vec::new(), chunks: Vec::new(), free: NONE, levels: 0, occupied: [0; LEVELS] }
    }

    /// Sets the wheel's own time. The wheel must be empty; otherwise its time advances by itself.
    pub(super) fn begin_at(&mut self, now: SimTime) {
        debug_assert!(self.is_empty(), "the wheel must be empty when its time is set");
        self.now = now.as_nanos();
    }

    /// Files `key`, which must be due at or after the wheel's own time.
    #[expect(clippy::inline_always, reason = "called for every timer")]
    #[inline(always)]
    pub(super) fn file<E>(&mut self, slots: &mut [Slot<E>], key: Key) {
        if self.heads.is_empty() {
            self.heads = vec![NONE; LEVELS << DIGIT_BITS];
        }
        let time = key.time().as_nanos();
        debug_assert!(time >= self.now, "a key must not be due before the wheel's own time");
        let level = (u64::BITS - 1 - ((time ^ self.now) | 1).leading_zeros()) / DIGIT_BITS;
        let digit = digit_of(time, level);
        let bucket = Bucket::new(level, digit);
        let mut head = self.heads[bucket.0 as usize];
        if self.chunks.get(head as usize).is_none_or(|chunk| chunk.len as usize == CHUNK_KEYS) {
            head = self.add_chunk(head);
            self.heads[bucket.0 as usize] = head;
        }
        let chunk = &mut self.chunks[head as usize];
        chunk.keys[chunk.len as usize] = key;
        let slot = &mut slots[key.slot() as usize];
        slot.bucket = bucket;
        slot.position = Position::new(head, chunk.len);
        chunk.len += 1;
        self.occupied[level as usize] |= 1 << digit;
        self.levels |= 1 << level;
    }

    /// Adds an empty chunk before `next`.
    #[inline(never)]
    fn add_chunk(&mut self, next: u32) -> u32 {
        let number = self.free;
        if let Some(chunk) = self.chunks.get_mut(number as usize) {
            self.free = chunk.next;
            (chunk.len, chunk.next) = (0, next);
            return number;
        }
        self.chunks.push(Chunk { keys: [Key::ZERO; CHUNK_KEYS], len: 0, next });
        u32::try_from(self.chunks.len() - 1).expect("the wheel must have fewer than 2^32 chunks")
    }

    /// Removes the key of slot `number` from its bucket. The last key of the bucket's first chunk fills the gap.
    pub(super) fn remove_key<E>(&mut self, slots: &mut [Slot<E>], number: u32) {
        let Slot { position, bucket, .. } = slots[number as usize];
        slots[number as usize].bucket = Bucket::NONE;
        let head = self.heads[bucket.0 as usize];
        let first = &mut self.chunks[head as usize];
        first.len -= 1;
        let (last, next, is_empty) = (first.keys[first.len as usize], first.next, first.len == 0);
        if last.slot() != number {
            self.chunks[position.chunk()].keys[position.index()] = last;
            slots[last.slot() as usize].position = position;
        }
        if is_empty {
            self.chunks[head as usize].next = self.free;
            self.free = head;
            self.heads[bucket.0 as usize] = next;
            if next == NONE {
                self.note_empty(bucket);
            }
        }
    }

    /// The earliest bucket that has keys, and its start time.
    pub(super) fn first(&self) -> Option<(Bucket, SimTime)> {
        if self.is_empty() {
            return None;
        }
        let level = self.levels.trailing_zeros();
        let digit = self.occupied[level as usize].trailing_zeros();
        let bucket = Bucket::new(level, digit);
        // The higher digits are those of the wheel's own time.
        let above = (level + 1) * DIGIT_BITS;
        let start = if above >= u64::BITS { 0 } else { (self.now >> above) << above };
        Some((bucket, SimTime::from_nanos(start | (u64::from(digit) << (level * DIGIT_BITS)))))
    }

    /// Empties the first bucket and advances the wheel's own time to its start. Returns the first of the chunks with
    /// the keys, which are not sorted.
    pub(super) fn take(&mut self, bucket: Bucket, start: SimTime) -> u32 {
        self.now = start.as_nanos();
        self.note_empty(bucket);
        std::mem::replace(&mut self.heads[bucket.0 as usize], NONE)
    }

    /// Whether the chunks from `chunk` on hold at most `most` keys.
    pub(super) fn has_at_most(&self, most: usize, mut chunk: u32) -> bool {
        let mut count = 0;
        while let Some(found) = self.chunks.get(chunk as usize).filter(|_| count <= most) {
            count += found.len as usize;
            chunk = found.next;
        }
        count <= most
    }

    /// Frees `chunk`, which must come from `take`, and advances it to the next one. Returns its content.
    #[inline]
    pub(super) fn take_chunk(&mut self, chunk: &mut u32) -> Option<Chunk> {
        let number = *chunk;
        let found = self.chunks.get_mut(number as usize)?;
        let taken = *found;
        found.next = self.free;
        self.free = number;
        *chunk = taken.next;
        Some(taken)
    }

    /// The exclusive end of `bucket`, which begins at `start`.
    pub(super) const fn end(bucket: Bucket, start: SimTime) -> SimTime {
        start.after_nanos(1 << (bucket.level() * DIGIT_BITS))
    }

    /// The wheel's own time.
    pub(super) const fn now(&self) -> SimTime {
        SimTime::from_nanos(self.now)
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.levels == 0
    }

    fn note_empty(&mut self, bucket: Bucket) {
        let occupied = &mut self.occupied[bucket.level() as usize];
        *occupied &= !(1 << bucket.digit());
        if *occupied == 0 {
            self.levels &= !(1 << bucket.level());
        }
    }
}

impl Chunk {
    /// The keys, unsorted.
    pub(super) fn keys(&self) -> &[Key] {
        &self.keys[..self.len as usize]
    }
}

impl Position {
    /// The position in a free slot that is followed by slot `next` in the free list.
    pub(super) const fn of_free(next: u32) -> Self {
        Self(next)
    }

    /// The next free slot after the one with this position.
    pub(super) const fn next_free(self) -> u32 {
        self.0
    }

    const fn new(chunk: u32, index: u32) -> Self {
        Self((chunk << CHUNK_BITS) | index)
    }

    const fn chunk(self) -> usize {
        (self.0 >> CHUNK_BITS) as usize
    }

    const fn index(self) -> usize {
        (self.0 & ((1 << CHUNK_BITS) - 1)) as usize
    }
}

/// The digit of `time` that selects its bucket in `level`.
#[expect(clippy::cast_possible_truncation, reason = "masked to its bits")]
const fn digit_of(time: u64, level: u32) -> u32 {
    (time >> (level * DIGIT_BITS)) as u32 & DIGIT_MASK
}

/// Number of bits of a position that hold the index in the chunk. The others hold the chunk's number.
const CHUNK_BITS: u32 = 4;
/// Makes a chunk four cache lines long.
const CHUNK_KEYS: usize = 15;
const _: () = assert!(size_of::<Chunk>() == 256 && CHUNK_KEYS < 1 << CHUNK_BITS);
const DIGIT_BITS: u32 = 6;
const DIGIT_MASK: u32 = (1 << DIGIT_BITS) - 1;
/// Number of base-64 digits in 64 bits.
const LEVELS: usize = 11;
