//! The place of an entry in the write-ahead log, in eight bytes.

use std::collections::VecDeque;

/// The low bits of an entry's *position*, which is its index in the write-ahead log, and the size of its payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Location(u64);

impl Location {
    /// The location of an entry that the recovery has not found yet.
    pub(crate) const UNKNOWN: Self = Self::new(0, WORDS_LOST - 1);

    /// `words` is the length of the payload in units of 8 bytes, rounded up.
    pub(crate) const fn new(position: u64, words: u32) -> Self {
        Self(position << WORDS_BITS | words as u64)
    }

    /// The location of a corrupt entry, which has no record. The manifest at `position` lists it.
    pub(crate) fn lost(position: u64) -> Self {
        Self::new(position, WORDS_LOST)
    }

    pub(crate) fn is_lost(self) -> bool {
        self.0 & u64::from(WORDS_LOST) == u64::from(WORDS_LOST)
    }

    /// The position, given that it is at least `oldest`, and less than [`POSITIONS_MAX`] above it.
    pub(crate) fn position(self, oldest: u64) -> u64 {
        oldest + (self.0 >> WORDS_BITS).wrapping_sub(oldest) % POSITIONS_MAX
    }

    /// The length of the payload in bytes, rounded up to a multiple of 8.
    pub(crate) fn padded_bytes(self) -> u64 {
        if self.is_lost() { 0 } else { 8 * (self.0 & u64::from(WORDS_LOST)) }
    }
}

/// The locations of one log, in the order of their indices. The capacity is at most twice the length, plus 8.
#[derive(Debug, Default)]
pub(crate) struct Locations(VecDeque<Location>);

impl Locations {
    pub(crate) fn unknown(count: usize) -> Self {
        Self(vec![Location::UNKNOWN; count].into())
    }

    pub(crate) fn len(&self) -> u64 {
        self.0.len() as u64
    }

    pub(crate) fn get(&self, offset: u64) -> Option<Location> {
        self.0.get(usize::try_from(offset).ok()?).copied()
    }

    pub(crate) fn is_complete(&self) -> bool {
        !self.0.contains(&Location::UNKNOWN)
    }

    /// Replaces the location at `offset` and returns the old one, or adds one at the end.
    pub(crate) fn set(&mut self, offset: u64, location: Location) -> Option<Location> {
        if let Some(old) = self.0.get_mut(to_usize(offset)) {
            return Some(std::mem::replace(old, location));
        }
        assert_eq!(offset, self.len(), "the indices of a log must be consecutive");
        if self.0.len() == self.0.capacity() {
            self.0.reserve_exact(self.0.len() / 2 + 4);
        }
        self.0.push_back(location);
        None
    }

    /// Removes the first `skipped` locations, and all after the next `kept`. Passes each removed one to `release`.
    pub(crate) fn trim(&mut self, skipped: u64, kept: u64, mut release: impl FnMut(Location)) {
        if skipped == 0 && kept >= self.len() {
            return;
        }
        self.0.drain(..to_usize(skipped.min(self.len()))).for_each(&mut release);
        self.0.drain(to_usize(kept.min(self.len()))..).for_each(release);
        if self.0.capacity() > 2 * self.0.len() + 8 {
            self.0.shrink_to(self.0.len() + self.0.len() / 2);
        }
    }
}

pub(crate) fn to_usize(number: u64) -> usize {
    usize::try_from(number).expect("the locations of a log must fit in memory")
}

/// Maximum number of records in the write-ahead log at one time. They would take 10 TiB even without payloads.
pub(crate) const POSITIONS_MAX: u64 = 1 << (u64::BITS - WORDS_BITS);
/// The largest payload of an entry.
pub(crate) const RECORD_BYTES_LIMIT: u32 = 256 << 20;
const WORDS_BITS: u32 = 26;
const WORDS_LOST: u32 = (1 << WORDS_BITS) - 1;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_position_survives_the_wrap_of_its_low_bits() {
        for oldest in [1, POSITIONS_MAX - 2, 5 * POSITIONS_MAX, (1 << 62) - 9] {
            for position in [oldest, oldest + 3, oldest + POSITIONS_MAX - 1] {
                let location = Location::new(position, RECORD_BYTES_LIMIT / 8);
                assert_eq!((location.position(oldest), location.padded_bytes()), (position, 256 << 20));
                assert!(!location.is_lost() && Location::lost(position).is_lost());
            }
        }
    }

    #[test]
    fn an_entry_takes_at_most_sixteen_bytes() {
        let mut locations = Locations::default();
        let check = |locations: &Locations| {
            assert!(locations.0.capacity() * size_of::<Location>() <= 16 * locations.0.len() + 64);
        };
        for offset in 0..5000 {
            locations.set(offset, Location::new(offset, 1));
            check(&locations);
        }
        while locations.len() > 0 {
            locations.trim(3, locations.len().saturating_sub(5), drop);
            check(&locations);
        }
    }
}
