//! The queue of pending events, ordered by time. Each event can be cancelled.

mod near;
mod wheel;

use std::mem;

use crate::kernel::time::SimTime;
use near::Near;
use wheel::{Bucket, Position, Wheel};

/// Events ordered by due time; events due at the same time keep their insertion order.
///
/// Each event is stored in a slot and never moves. The keys of events due before the `horizon` are in `near`, a
/// sorted array. While there are few events, all keys are there. Later keys are in time buckets in the `wheel`. When
/// `near` is empty, the first bucket moves into it, or is split into finer buckets if it has many keys. An event
/// therefore costs a few steps, however many there are. A cancelled event leaves nothing in the queue.
#[derive(Debug)]
pub(crate) struct Queue<E> {
    near: Near,
    /// No key in the wheel is due before this, and no key in `near` is due later.
    horizon: SimTime,
    /// The due time of the last event that was taken. Programs add no event that is due earlier.
    now: SimTime,
    wheel: Wheel,
    slots: Vec<Slot<E>>,
    /// The first free slot.
    free: u32,
    len: usize,
    next_order: u64,
    background: usize,
    /// Whether events moved to `near` from a queue larger than the caches since the last [`Self::take_promoted`].
    has_promoted: bool,
}

/// Identifies an event in a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct EventId {
    slot: u32,
    order: u64,
}

/// A point in the insertion order.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Fence(u64);

/// The due time in the upper 64 bits, then the insertion order, then the slot. Keys compare as one integer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Key(u128);

/// Fits one cache line if an event has at most 40 bytes.
#[derive(Debug)]
#[repr(align(64))]
struct Slot<E> {
    time: SimTime,
    /// The insertion order of the event in this slot, or [`VACANT`].
    order: u64,
    /// The bucket and position of the key in the wheel; `Bucket::NONE` while the key is in `near`. In a free slot,
    /// `position` holds the next free slot.
    bucket: Bucket,
    position: Position,
    is_background: bool,
    event: Option<E>,
}

impl<E> Queue<E> {
    /// An empty queue.
    pub(crate) const fn new() -> Self {
        Self {
            near: Near::new(),
            horizon: SimTime::MAX,
            now: SimTime::ZERO,
            wheel: Wheel::new(),
            slots: Vec::new(),
            free: NONE,
            len: 0,
            next_order: 0,
            background: 0,
            has_promoted: false,
        }
    }

    /// Adds an event that is due at `time`.
    ///
    /// # Panics
    ///
    /// If the queue holds 2^24 events, or 2^40 events were added in all.
    #[inline]
    pub(crate) fn put(&mut self, time: SimTime, event: E) -> EventId {
        self.put_as(time, event, false)
    }

    /// Like [`Self::put`], for an event that occurs whatever the program does: see [`Self::is_idle`].
    pub(crate) fn put_background(&mut self, time: SimTime, event: E) -> EventId {
        self.background += 1;
        self.put_as(time, event, true)
    }

    /// Cancels an event and returns it, unless it was already taken.
    pub(crate) fn cancel(&mut self, id: EventId) -> Option<E> {
        let slot = self.slots.get(id.slot as usize).filter(|slot| slot.order == id.order)?;
        if slot.bucket == Bucket::NONE {
            self.near.remove(Key::new(slot.time, id.order, id.slot));
        } else {
            self.wheel.remove_key(&mut self.slots, id.slot);
            if self.wheel.is_empty() {
                self.horizon = SimTime::MAX;
            }
        }
        self.vacate(id.slot)?.take()
    }

    /// Removes the next event if it is due at or before `time` and was added before `fence`. The caller must take
    /// the event out of the returned slot at once.
    #[expect(clippy::inline_always, reason = "short, and called for every message")]
    #[inline(always)]
    pub(crate) fn next_due(&mut self, time: SimTime, fence: Fence) -> Option<(SimTime, &mut Option<E>)> {
        let key = match self.near.first() {
            Some(key) => key,
            None => self.promote(time)?,
        };
        if key.time() > time || key.order() >= fence.0 {
            return None;
        }
        self.near.pop();
        self.now = key.time();
        Some((key.time(), self.vacate(key.slot())?))
    }

    /// Separates the events added so far from later ones.
    pub(crate) const fn fence(&self) -> Fence {
        Fence(self.next_order)
    }

    /// A pending event.
    pub(crate) fn get_mut(&mut self, id: EventId) -> Option<&mut E> {
        let slot = self.slots.get_mut(id.slot as usize)?;
        if slot.order == id.order { slot.event.as_mut() } else { None }
    }

    /// The due time of a pending event.
    pub(crate) fn due_time(&self, id: EventId) -> Option<SimTime> {
        self.slots.get(id.slot as usize).filter(|slot| slot.order == id.order).map(|slot| slot.time)
    }

    /// The next few events, if they have just moved to `near` and the queue is too large for the CPU caches.
    #[inline]
    pub(crate) fn take_promoted(&mut self) -> Option<impl Iterator<Item = &E>> {
        if !mem::take(&mut self.has_promoted) {
            return None;
        }
        let slots = self.near.as_slice().iter().take(NEAR_MAX).map(|key| &self.slots[key.slot() as usize]);
        Some(slots.filter_map(|slot| slot.event.as_ref()))
    }

    /// Whether only background events are left: a program that waits now would never wake.
    pub(crate) const fn is_idle(&self) -> bool {
        self.len == self.background
    }

    /// The number of pending events.
    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    #[expect(clippy::inline_always, reason = "short, and called for every message")]
    #[inline(always)]
    fn put_as(&mut self, time: SimTime, event: E, is_background: bool) -> EventId {
        let order = self.next_order;
        assert!(order < ORDERS_MAX, "the simulated world has reached its limit of 2^40 events");
        self.next_order = order + 1;
        self.len += 1;
        if self.free == NONE {
            self.add_slot();
        }
        let number = self.free;
        let slot = &mut self.slots[number as usize];
        self.free = slot.position.next_free();
        slot.time = time;
        slot.order = order;
        slot.is_background = is_background;
        debug_assert!(slot.event.is_none(), "a free slot must be empty");
        // The slot was empty, so there is no old value to drop.
        mem::forget(slot.event.replace(event));
        let key = Key::new(time, order, number);
        // If the wheel is empty, the key can go to `near` whatever its time.
        if time < self.horizon || self.wheel.is_empty() {
            self.near.insert(key);
            if self.near.len() > NEAR_MAX {
                self.demote();
            }
        } else {
            self.wheel.file(&mut self.slots, key);
        }
        EventId { slot: number, order }
    }

    /// Adds a free slot, when there is none.
    #[cold]
    fn add_slot(&mut self) {
        let number = u32::try_from(self.slots.len()).unwrap_or(NONE);
        assert!(number < SLOTS_MAX, "the simulated world has reached its limit of 2^24 pending events");
        self.slots.push(Slot {
            time: SimTime::ZERO,
            order: VACANT,
            bucket: Bucket::NONE,
            position: Position::of_free(NONE),
            is_background: false,
            event: None,
        });
        self.free = number;
    }

    #[inline]
    fn vacate(&mut self, number: u32) -> Option<&mut Option<E>> {
        let slot = self.slots.get_mut(number as usize)?;
        slot.order = VACANT;
        slot.position = Position::of_free(self.free);
        self.free = number;
        self.len -= 1;
        self.background -= usize::from(slot.is_background);
        Some(&mut slot.event)
    }

    /// Moves the later half of `near` to the wheel. Events due at the same time stay together, so there may be
    /// nothing to move.
    #[cold]
    fn demote(&mut self) {
        let keys = self.near.as_slice();
        let (Some(first), Some(last)) = (self.near.first(), self.near.last()) else { return };
        if first.time() == last.time() {
            return;
        }
        let middle = keys[keys.len() / 2].time();
        let mut horizon =
            if middle > first.time() { middle } else { SimTime::from_nanos(middle.as_nanos() + 1) };
        if self.wheel.is_empty() {
            // Not at the horizon: an event added before the horizon later must still find a bucket when `near` is
            // full.
            self.wheel.begin_at(self.now.min(first.time()));
        }
        horizon = horizon.max(self.wheel.now());
        let index = keys.partition_point(|key| key.time() < horizon);
        for key in &keys[index..] {
            self.wheel.file(&mut self.slots, *key);
        }
        if index < keys.len() {
            self.horizon = horizon;
            self.near.truncate(index);
        }
    }

    /// Moves the earliest events to `near`, unless their bucket starts after `time`, and returns their first key.
    #[cold]
    #[inline(never)]
    fn promote(&mut self, time: SimTime) -> Option<Key> {
        loop {
            let (bucket, start) = self.wheel.first()?;
            if start > time {
                return None;
            }
            let mut rest = self.wheel.take(bucket, start);
            if bucket.is_one_instant() || self.wheel.has_at_most(NEAR_MAX, rest) {
                while let Some(chunk) = self.wheel.take_chunk(&mut rest) {
                    for key in chunk.keys() {
                        self.slots[key.slot() as usize].bucket = Bucket::NONE;
                        self.near.push_unsorted(*key);
                    }
                }
                self.near.sort();
                self.has_promoted = self.len > CACHED;
                self.horizon = if self.wheel.is_empty() { SimTime::MAX } else { Wheel::end(bucket, start) };
                return self.near.first();
            }
            // Too many keys: split them into finer buckets.
            while let Some(chunk) = self.wheel.take_chunk(&mut rest) {
                for key in chunk.keys() {
                    self.wheel.file(&mut self.slots, *key);
                }
            }
        }
    }
}

#[expect(clippy::cast_possible_truncation, reason = "each part of the key is masked to its own bits")]
impl Key {
    /// Fills unused entries.
    const ZERO: Self = Self(0);

    const fn new(time: SimTime, order: u64, slot: u32) -> Self {
        Self(((time.as_nanos() as u128) << 64) | ((order as u128) << SLOT_BITS) | slot as u128)
    }

    const fn time(self) -> SimTime {
        SimTime::from_nanos((self.0 >> 64) as u64)
    }

    const fn order(self) -> u64 {
        (self.0 as u64) >> SLOT_BITS
    }

    const fn slot(self) -> u32 {
        self.0 as u32 & (SLOTS_MAX - 1)
    }
}

/// Maximum number of keys in `near`, unless more are due at the same time.
const NEAR_MAX: usize = 64;
/// Up to this number of events, the CPU caches hold the whole queue.
const CACHED: usize = 4096;
/// Marks the absence of a slot or chunk.
const NONE: u32 = u32::MAX;
const SLOT_BITS: u32 = 24;
const SLOTS_MAX: u32 = 1 << SLOT_BITS;
const ORDERS_MAX: u64 = 1 << (64 - SLOT_BITS);
const VACANT: u64 = u64::MAX;

#[cfg(test)]
mod tests;
