//! The stored form of an event.

/// An event as Vere stores it: the mug in 4 bytes, and then the jam of its noun.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredEvent<'a> {
    /// The 31-bit mug of the whole kernel after this event, or 0 if none was recorded. This is not the mug of the event
    /// itself.
    pub mug: u32,
    /// The event's noun as a jam. The last byte is not 0.
    pub jam: &'a [u8],
}

impl<'a> StoredEvent<'a> {
    /// Splits the value of an event: `mug u32 little-endian | jam`.
    ///
    /// # Errors
    ///
    /// [`EventError::Short`] if the jam is empty, [`EventError::Mug`] if the mug exceeds 31 bits.
    pub fn decode(value: &'a [u8]) -> Result<Self, EventError> {
        let Some((mug, jam)) = value.split_first_chunk::<4>().filter(|(_, jam)| !jam.is_empty()) else {
            return Err(EventError::Short { bytes: value.len() });
        };
        let mug = u32::from_le_bytes(*mug);
        if mug >> 31 == 0 { Ok(Self { mug, jam }) } else { Err(EventError::Mug { found: mug }) }
    }

    /// Encodes the event as a value of the log.
    pub fn encode(&self) -> Vec<u8> {
        [&self.mug.to_le_bytes(), self.jam].concat()
    }
}

/// The number of pages of an overflow value that are zero, probably because they never reached the disk.
///
/// A noun can contain a page of zeros too, but these zeros rarely begin and end at the edges of pages. `page_bytes` is
/// the page size of the data file.
pub(crate) fn zero_pages(value: &[u8], page_bytes: usize) -> usize {
    let zeros = |bytes: &mut dyn Iterator<Item = &u8>| bytes.take_while(|byte| **byte == 0).count();
    let mut found = 0;
    // The first page is skipped: its header shows whether it was written.
    let mut page = page_bytes - VALUE_HEADER_BYTES;
    while page < value.len() {
        let (before, rest) = value.split_at(page);
        let zeros_before = zeros(&mut before.iter().rev().take(EDGE_BYTES + 1));
        let zeros_here = zeros(&mut rest.iter());
        let (pages, zeros_after) = if zeros_here == rest.len() {
            (zeros_here.div_ceil(page_bytes), 0)
        } else {
            (zeros_here / page_bytes, zeros_here % page_bytes)
        };
        if zeros_before.max(zeros_after) <= EDGE_BYTES {
            found += pages;
        }
        page += page_bytes * pages.max(1);
    }
    found
}

/// Header bytes before an overflow value on its first page.
const VALUE_HEADER_BYTES: usize = 16;
/// Maximum number of zero bytes of the noun next to a lost page.
const EDGE_BYTES: usize = 2;

/// Why a value is not an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum EventError {
    /// The value is too short to contain a jam.
    #[error("the value has {bytes} bytes, but an event has 4 bytes of mug and at least 1 byte of jam")]
    Short {
        /// The length of the value, in bytes.
        bytes: usize,
    },
    /// The mug exceeds 31 bits.
    #[error("mug {found:#010x} has more than 31 bits")]
    Mug {
        /// The mug.
        found: u32,
    },
}

#[cfg(test)]
mod tests {
    use super::zero_pages;

    /// A value of 5 pages without zeros, but for `zeros`.
    fn value(zeros: std::ops::Range<usize>) -> Vec<u8> {
        let mut value = vec![7; 5 * 4096 - 100];
        value[zeros].fill(0);
        value
    }

    #[test]
    fn page_aligned_zeros_count_as_lost_pages() {
        let edge = |page: usize| page * 4096 - 16;
        let end = value(0..0).len();
        for (zeros, pages) in [
            (0..0, 0),
            (edge(1)..edge(2), 1),
            (edge(2)..edge(4), 2),
            (edge(4)..end, 1),
            // A few zeros of the noun lie beside the page.
            (edge(1) - 2..edge(2) + 2, 1),
            // These are the noun's own.
            (edge(1) - 3..edge(2), 0),
            (edge(1)..edge(2) + 3, 0),
            (edge(1) + 1..edge(2), 0),
            (edge(1) - 1000..edge(3) + 1000, 0),
        ] {
            assert_eq!(zero_pages(&value(zeros.clone()), 4096), pages, "{zeros:?}");
        }
        assert_eq!(zero_pages(&[0; 100], 4096), 0);
    }
}
