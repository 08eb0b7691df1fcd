//! A hierarchical timer wheel: sets and cancels timers in constant time, and fires them in the order of their
//! deadlines.
//!
//! After G. Varghese and T. Lauck, "Hashed and hierarchical timing wheels" (SOSP 1987), scheme 7: [`LEVELS`] wheels of
//! 64 slots, where a slot is as wide as the whole wheel below. Unlike in the paper, a slot keeps exact deadlines, so
//! that no timer fires early. No timer fires late either, if the caller waits until [`Wheel::next_event`]. Time is in
//! nanoseconds since any start.

use crate::base::slots::{Key, Slots};

/// Timers, each with a value that [`Self::fire`] returns.
#[derive(Debug)]
pub(crate) struct Wheel<T> {
    timers: Slots<Timer<T>>,
    /// The first timer of each slot, which links to the others.
    heads: Box<[[Option<Key>; SLOTS]; LEVELS]>,
    /// One bit per slot, set if the slot has timers.
    occupied: [u64; LEVELS],
    /// All timers before this tick have fired or moved to a lower level.
    tick_now: u64,
    next_sequence: u64,
}

#[derive(Debug)]
struct Timer<T> {
    deadline_ns: u64,
    /// Orders timers with equal deadlines by their creation.
    sequence: u64,
    value: T,
    position: (usize, usize),
    previous: Option<Key>,
    next: Option<Key>,
}

impl<T> Wheel<T> {
    pub(crate) fn new() -> Self {
        Self {
            timers: Slots::new(),
            heads: Box::new([[None; SLOTS]; LEVELS]),
            occupied: [0; LEVELS],
            tick_now: 0,
            next_sequence: 0,
        }
    }

    /// Sets a timer. If its deadline has passed, it fires at the next [`Self::fire`].
    pub(crate) fn set(&mut self, deadline_ns: u64, value: T) -> Key {
        let sequence = self.next_sequence;
        self.next_sequence += 1;
        let key = self.timers.insert(Timer {
            deadline_ns,
            sequence,
            value,
            position: (0, 0),
            previous: None,
            next: None,
        });
        self.link(key);
        key
    }

    /// Cancels a timer and returns its value, unless it has fired.
    pub(crate) fn cancel(&mut self, key: Key) -> Option<T> {
        self.timers.get(key)?;
        self.unlink(key);
        self.timers.remove(key).map(|timer| timer.value)
    }

    pub(crate) fn get_mut(&mut self, key: Key) -> Option<&mut T> {
        self.timers.get_mut(key).map(|timer| &mut timer.value)
    }

    /// Deadline and value of each timer, in no particular order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (u64, &T)> {
        self.timers.iter().map(|(_, timer)| (timer.deadline_ns, &timer.value))
    }

    pub(crate) fn len(&self) -> usize {
        self.timers.len()
    }

    /// When to call [`Self::fire`] next. This is the earliest deadline if it is near. Otherwise it is the time at which
    /// distant timers move to a lower level, which is never later than the earliest deadline.
    pub(crate) fn next_event(&self) -> Option<u64> {
        let level = self.occupied.iter().position(|occupied| *occupied != 0)?;
        let from = slot_of(self.tick_now, level);
        let distance = self.occupied[level]
            .rotate_right(u32::try_from(from).expect("a slot number must be below 64"))
            .trailing_zeros();
        let slot = (from + distance as usize) % SLOTS;
        if level > 0 {
            let width = level_bits(level);
            let start = ((self.tick_now >> width) + u64::from(distance)) << width;
            return Some(start.saturating_mul(TICK_NS));
        }
        self.list(level, slot).map(|timer| timer.deadline_ns).min()
    }

    /// Appends the values of all timers with a deadline up to `now_ns` to `fired`, by deadline, then by creation.
    pub(crate) fn fire(&mut self, now_ns: u64, fired: &mut Vec<T>) {
        let tick = now_ns / TICK_NS;
        let mut due: Vec<(u64, u64, Key)> = Vec::new();
        loop {
            let mut early = Vec::new();
            let mut at = self.heads[0][slot_of(self.tick_now, 0)];
            while let Some(key) = at {
                let timer = self.timers.get(key).expect("a slot must link only to existing timers");
                at = timer.next;
                if timer.deadline_ns <= now_ns {
                    due.push((timer.deadline_ns, timer.sequence, key));
                    self.unlink(key);
                } else if self.tick_now < tick {
                    // It was beyond the horizon when it was set, and may still be.
                    early.push(key);
                    self.unlink(key);
                }
            }
            if self.tick_now >= tick {
                break;
            }
            self.advance(tick);
            for key in early {
                self.link(key);
            }
        }
        due.sort_unstable_by_key(|(deadline, sequence, _)| (*deadline, *sequence));
        fired.extend(
            due.into_iter().filter_map(|(_, _, key)| self.timers.remove(key)).map(|timer| timer.value),
        );
    }

    /// Advances to the next tick with an occupied slot, at most to `tick`, and moves timers that are now near to lower
    /// levels.
    fn advance(&mut self, tick: u64) {
        let next = self.next_tick().map_or(tick, |next| next.min(tick));
        self.tick_now = next.max(self.tick_now + 1).min(tick);
        for level in (1..LEVELS).rev() {
            // Time enters this slot, so its timers move to lower levels.
            let slot = slot_of(self.tick_now, level);
            if self.occupied[level] & (1 << slot) == 0 {
                continue;
            }
            self.occupied[level] &= !(1 << slot);
            let mut at = self.heads[level][slot].take();
            while let Some(key) = at {
                let timer = self.timers.get_mut(key).expect("a slot must link only to existing timers");
                at = timer.next;
                (timer.previous, timer.next) = (None, None);
                self.link(key);
            }
        }
    }

    /// The first tick after the current one at which a slot must be handled.
    fn next_tick(&self) -> Option<u64> {
        let after = |level: usize| {
            let width = level_bits(level);
            let from = (self.tick_now >> width) + 1;
            let at = u32::try_from(from % SLOTS as u64).expect("a slot number must be below 64");
            let rotated = self.occupied[level].rotate_right(at);
            (rotated != 0).then(|| (from + u64::from(rotated.trailing_zeros())) << width)
        };
        (0..LEVELS).filter_map(after).min()
    }

    /// Links a timer into the slot of its deadline.
    fn link(&mut self, key: Key) {
        let tick_now = self.tick_now;
        let timer = self.timers.get_mut(key).expect("the caller must pass the key of an existing timer");
        let tick = (timer.deadline_ns / TICK_NS).clamp(tick_now, tick_now | HORIZON_MASK);
        // The highest bit in which both ticks differ determines the level, as in the wheels of Linux and tokio.
        let differing = (tick ^ tick_now) | (SLOTS as u64 - 1);
        let level = (63 - differing.leading_zeros() as usize) / SLOT_BITS;
        let slot = slot_of(tick, level);
        timer.position = (level, slot);
        timer.previous = None;
        timer.next = self.heads[level][slot];
        let next = timer.next;
        self.heads[level][slot] = Some(key);
        self.occupied[level] |= 1 << slot;
        if let Some(next) = next {
            self.timers.get_mut(next).expect("a slot must link only to existing timers").previous = Some(key);
        }
    }

    fn unlink(&mut self, key: Key) {
        let timer = self.timers.get(key).expect("the caller must pass the key of an existing timer");
        let (position, previous, next) = (timer.position, timer.previous, timer.next);
        if let Some(next) = next {
            self.timers.get_mut(next).expect("a slot must link only to existing timers").previous = previous;
        }
        if let Some(previous) = previous {
            self.timers.get_mut(previous).expect("a slot must link only to existing timers").next = next;
            return;
        }
        let (level, slot) = position;
        self.heads[level][slot] = next;
        if next.is_none() {
            self.occupied[level] &= !(1 << slot);
        }
    }

    fn list(&self, level: usize, slot: usize) -> impl Iterator<Item = &Timer<T>> {
        let get = |key| self.timers.get(key).expect("a slot must link only to existing timers");
        std::iter::successors(self.heads[level][slot].map(get), move |timer| timer.next.map(get))
    }
}

/// The slot of `tick` in a level.
fn slot_of(tick: u64, level: usize) -> usize {
    usize::try_from((tick >> level_bits(level)) % SLOTS as u64).expect("a slot number must be below 64")
}

const fn level_bits(level: usize) -> usize {
    level * SLOT_BITS
}

const SLOT_BITS: usize = 6;
const SLOTS: usize = 1 << SLOT_BITS;
/// Seven levels of 64 slots, the lowest 65.5 us wide, cover nine years. Later timers are linked again then.
const LEVELS: usize = 7;
const HORIZON_MASK: u64 = (1 << (SLOT_BITS * LEVELS)) - 1;
/// Width of a slot of the lowest level: about the wake-up latency of an idle machine.
const TICK_NS: u64 = 1 << 16;

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::{TICK_NS, Wheel};

    #[test]
    fn deadlines_are_exact_and_in_order() {
        let mut wheel = Wheel::new();
        for deadline in [500, 100, 100_000_000_000, 100, 65_537, 7_000_000] {
            wheel.set(deadline, deadline);
        }
        let mut fired = Vec::new();
        wheel.fire(99, &mut fired);
        assert_eq!((fired.len(), wheel.next_event()), (0, Some(100)));
        wheel.fire(100, &mut fired);
        assert_eq!(fired, [100, 100]);
        wheel.fire(10_000_000_000, &mut fired);
        assert_eq!(fired, [100, 100, 500, 65_537, 7_000_000]);
        assert!(wheel.next_event().unwrap() <= 100_000_000_000);
        wheel.fire(u64::MAX, &mut fired);
        assert_eq!((fired.last(), wheel.len()), (Some(&100_000_000_000), 0));
    }

    #[test]
    fn a_deadline_beyond_the_horizon_waits() {
        let mut wheel = Wheel::new();
        wheel.set(u64::MAX, ());
        let mut fired = Vec::new();
        wheel.fire(u64::MAX / 2, &mut fired);
        assert!(fired.is_empty());
        wheel.fire(u64::MAX, &mut fired);
        assert_eq!(fired, [()]);
    }

    #[derive(Clone, Debug)]
    enum Step {
        /// Set a timer this long after now.
        Set(u64),
        Cancel(usize),
        /// Advance the clock by this much.
        Pass(u64),
        /// Advance the clock to the wheel's next event.
        PassToNext,
    }

    fn steps() -> impl Strategy<Value = Vec<Step>> {
        let span = prop_oneof![0..10_u64, 0..10 * TICK_NS, 0..100_000_000_u64, 0..1_u64 << 42, Just(1 << 60)];
        let step = prop_oneof![
            4 => span.clone().prop_map(Step::Set),
            1 => any::<usize>().prop_map(Step::Cancel),
            2 => span.prop_map(Step::Pass),
            2 => Just(Step::PassToNext),
        ];
        prop::collection::vec(step, 0..120)
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(samestep_test_support::size(40, 600)))]

        /// Compares the wheel with a sorted map. The same timers fire at the same calls, in the same order. The wheel
        /// never asks to be called later than the earliest deadline.
        #[test]
        fn the_wheel_is_a_sorted_map(steps in steps()) {
            let (mut wheel, mut model, mut keys) = (Wheel::new(), BTreeMap::new(), Vec::new());
            let mut now = 0_u64;
            for step in steps {
                match step {
                    Step::Set(after) => {
                        let number = keys.len();
                        let deadline = now.saturating_add(after);
                        keys.push((wheel.set(deadline, number), deadline));
                        model.insert((deadline, number), number);
                    }
                    Step::Cancel(which) if !keys.is_empty() => {
                        let number = which % keys.len();
                        let (key, deadline) = keys[number];
                        prop_assert_eq!(wheel.cancel(key), model.remove(&(deadline, number)));
                    }
                    Step::Cancel(_) => {}
                    Step::Pass(span) => now = now.saturating_add(span),
                    Step::PassToNext => now = now.max(wheel.next_event().unwrap_or(now)),
                }
                let mut fired = Vec::new();
                wheel.fire(now, &mut fired);
                let later = model.split_off(&(now, usize::MAX));
                let expected: Vec<usize> = std::mem::replace(&mut model, later).into_values().collect();
                prop_assert_eq!(fired, expected);
                prop_assert_eq!(wheel.len(), model.len());
                let earliest = model.keys().next().map(|(deadline, _)| *deadline);
                match (wheel.next_event(), earliest) {
                    (Some(event), Some(earliest)) => prop_assert!(event <= earliest && (event > now || earliest <= now)),
                    (event, earliest) => prop_assert_eq!(event, earliest),
                }
            }
        }
    }
}
