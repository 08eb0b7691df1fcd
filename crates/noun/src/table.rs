//! A hash table with given hashes. Its behaviour depends on neither addresses nor random seeds.

/// Maps hashes to numbers. The caller decides whether a number with the right hash is the right one.
#[derive(Debug)]
pub(crate) struct Table {
    /// `hash << 32 | number + 1`, or 0 for a free slot. The length is 0 or a power of two, and at most half of the
    /// slots are used.
    slots: Vec<u64>,
    count: usize,
}

impl Table {
    pub(crate) fn new() -> Self {
        Self { slots: Vec::new(), count: 0 }
    }

    /// Adds a number below `u32::MAX`, which must not be in the table.
    pub(crate) fn insert(&mut self, hash: u32, number: u32) {
        if (self.count + 1) * 2 > self.slots.len() {
            let full = std::mem::take(&mut self.slots);
            self.slots = vec![0; (full.len() * 2).max(16)];
            full.into_iter().filter(|slot| *slot != 0).for_each(|slot| self.put(slot));
        }
        self.put((u64::from(hash) << 32) | (u64::from(number) + 1));
        self.count += 1;
    }

    /// Finds the number with this hash for which `is_it` returns `true`.
    pub(crate) fn find(&self, hash: u32, is_it: impl Fn(u32) -> bool) -> Option<u32> {
        if self.slots.is_empty() {
            return None;
        }
        let mut at = self.home(hash);
        while self.slots[at] != 0 {
            let (found, number) = parts(self.slots[at]);
            if found == hash && is_it(number - 1) {
                return Some(number - 1);
            }
            at = (at + 1) & (self.slots.len() - 1);
        }
        None
    }

    fn put(&mut self, slot: u64) {
        let mut at = self.home(parts(slot).0);
        while self.slots[at] != 0 {
            at = (at + 1) & (self.slots.len() - 1);
        }
        self.slots[at] = slot;
    }

    /// The first slot for a hash. Mugs and the results of [`spread`] differ in their low bits.
    fn home(&self, hash: u32) -> usize {
        hash as usize & (self.slots.len() - 1)
    }
}

/// Splits a number into its high and low halves.
fn parts(slot: u64) -> (u32, u32) {
    let [a, b, c, d, high @ ..] = slot.to_le_bytes();
    (u32::from_le_bytes(high), u32::from_le_bytes([a, b, c, d]))
}

/// Hashes a number with the 64-bit finalizer of MurmurHash3, in which every bit depends on all others.
pub(crate) fn spread(number: u64) -> u32 {
    let mixed = (number ^ (number >> 33)).wrapping_mul(0xff51_afd7_ed55_8ccd);
    let mixed = (mixed ^ (mixed >> 33)).wrapping_mul(0xc4ce_b9fe_1a85_ec53);
    parts(mixed ^ (mixed >> 33)).0
}
