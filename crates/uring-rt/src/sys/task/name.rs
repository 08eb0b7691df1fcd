//! Task names, stored inline.

/// A name of at most 23 bytes. The last byte holds the length.
#[derive(Clone, Copy)]
pub(super) struct Name([[u8; 8]; 3]);

impl Name {
    /// Stores `name`, truncated at a character boundary if it is too long.
    #[inline]
    pub(super) fn new(name: &str) -> Self {
        let name = name.as_bytes();
        let name = if name.len() <= NAME_BYTES_MAX { name } else { truncate(name) };
        // Names are short: to load words that may overlap is cheaper than to call a copy function.
        let [mut one, mut two, mut three] = [0; 3];
        let len = name.len();
        if let (Some(first), Some(last)) = (name.first_chunk::<8>(), name.last_chunk::<8>()) {
            one = u64::from_le_bytes(*first);
            let last = u64::from_le_bytes(*last);
            if let Some(second) = name[8..].first_chunk() {
                two = u64::from_le_bytes(*second);
                // The name has 16 to 23 bytes. If it has 16, the two shifts leave nothing.
                three = last >> 8 >> (8 * (NAME_BYTES_MAX - len));
            } else {
                two = last >> 8 >> (8 * (15 - len));
            }
        } else if let (Some(first), Some(last)) = (name.first_chunk::<4>(), name.last_chunk::<4>()) {
            one = u64::from(u32::from_le_bytes(*first))
                | u64::from(u32::from_le_bytes(*last)) << (8 * (len - 4));
        } else if let (Some(first), Some(last)) = (name.first(), name.last()) {
            let middle = u64::from(name[len / 2]) << (8 * (len / 2));
            one = u64::from(*first) | middle | u64::from(*last) << (8 * (len - 1));
        }
        three |= (len as u64) << 56;
        Self([one.to_le_bytes(), two.to_le_bytes(), three.to_le_bytes()])
    }

    pub(super) fn as_bytes(&self) -> &[u8] {
        let bytes = self.0.as_flattened();
        bytes.get(..usize::from(bytes[NAME_BYTES_MAX])).unwrap_or_default()
    }

    pub(super) fn as_str(&self) -> &str {
        std::str::from_utf8(self.as_bytes()).expect("a name must be truncated between two characters")
    }
}

/// Truncates a name at the last character boundary that fits.
#[cold]
fn truncate(name: &[u8]) -> &[u8] {
    // Bytes that start with the bits 10 continue a character.
    let len = (0..=NAME_BYTES_MAX).rev().find(|at| name[*at] & 0xC0 != 0x80).unwrap_or(0);
    &name[..len]
}

const NAME_BYTES_MAX: usize = 23;

#[cfg(test)]
mod tests {
    use super::Name;

    #[test]
    fn long_names_are_truncated_at_a_char_boundary() {
        let long = "abcdefghijklmnopqrstuvwxyz";
        for len in 0..=long.len() {
            assert_eq!(Name::new(&long[..len]).as_str(), &long[..len.min(23)]);
        }
        // Each character has two bytes, so the limit of 23 is within one.
        assert_eq!(Name::new("äöüäöüäöüäöü").as_str(), "äöüäöüäöüäö");
        assert_eq!(
            Name::new("a\u{10FFFF}\u{10FFFF}\u{10FFFF}\u{10FFFF}\u{10FFFF}\u{10FFFF}").as_str().len(),
            21
        );
    }
}
