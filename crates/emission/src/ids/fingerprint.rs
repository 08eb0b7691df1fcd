//! Topics of subscriptions, as 64 bits.

use std::fmt;
use std::str::FromStr;

use xxhash_rust::xxh64::Xxh64;

/// Identifies a topic: usually a database command whose results clients subscribe to.
///
/// [`Self::of_command`] derives the fingerprint from the command and its arguments, so equal commands have equal
/// fingerprints. Any other 64-bit number works too, if all producers and subscribers agree on it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Fingerprint(u64);

impl Fingerprint {
    /// Creates the fingerprint with the number `value`.
    pub const fn new(value: u64) -> Self {
        Self(value)
    }

    /// The fingerprint as a number.
    pub const fn get(self) -> u64 {
        self.0
    }

    /// Hashes a command and its arguments. The result is XXH64 (seed 0) over the number of words, and then the length
    /// in bytes and the bytes of each word. Numbers are little-endian `u64`s.
    ///
    /// The lengths are hashed too, so `["GET", "a b"]` and `["GET", "a", "b"]` differ.
    ///
    /// ```
    /// use samestep_emission::Fingerprint;
    ///
    /// let two_words = Fingerprint::of_command(&[b"GET", b"a b"]);
    /// assert_ne!(two_words, Fingerprint::of_command(&[b"GET", b"a", b"b"]));
    /// ```
    pub fn of_command(words: &[&[u8]]) -> Self {
        let mut hash = Xxh64::new(0);
        hash.update(&(words.len() as u64).to_le_bytes());
        for word in words {
            hash.update(&(word.len() as u64).to_le_bytes());
            hash.update(word);
        }
        Self(hash.digest())
    }
}

/// Writes the fingerprint as a decimal number, as in transcripts.
impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Parses exactly the texts that [`Display`](fmt::Display) writes: no sign, no leading zero, no space.
impl FromStr for Fingerprint {
    type Err = ParseFingerprintError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let is_canonical =
            text.bytes().all(|byte| byte.is_ascii_digit()) && (text == "0" || !text.starts_with('0'));
        match text.parse() {
            Ok(value) if is_canonical => Ok(Self(value)),
            _ => Err(ParseFingerprintError),
        }
    }
}

/// The text is not a [`Fingerprint`]: a decimal number below 2^64, without sign, leading zero or space.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the text is not a fingerprint: expected a decimal number below 2^64 without sign, leading zero or space"
)]
pub struct ParseFingerprintError;

#[cfg(test)]
mod tests {
    use super::{Fingerprint, ParseFingerprintError};

    /// Computed with an implementation of XXH64 in another language, written from its specification.
    #[test]
    fn vectors() {
        let vectors: [(&[&[u8]], u64); 4] = [
            (&[], 0x34c9_6acd_cadb_1bbb),
            (&[b"GET", b"k"], 0xe8c0_8ad5_7001_d42a),
            (&[b"GET", b"a b"], 0x701d_a0ca_be09_0e17),
            (&[b"GET", b"a", b"b"], 0x8acb_3512_1160_c0c2),
        ];
        for (words, expected) in vectors {
            assert_eq!(Fingerprint::of_command(words), Fingerprint::new(expected), "{words:?}");
        }
    }

    #[test]
    fn non_decimal_text_fails_to_parse() {
        for text in ["", " 1", "+1", "01", "1 ", "0x1", "18446744073709551616", "-0", "c1:77"] {
            assert_eq!(text.parse::<Fingerprint>(), Err(ParseFingerprintError), "{text:?}");
        }
        for value in [0, 1, u64::MAX] {
            assert_eq!(value.to_string().parse(), Ok(Fingerprint::new(value)));
        }
    }
}
