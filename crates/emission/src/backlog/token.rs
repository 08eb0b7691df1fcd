//! The value that names one event of one log.

use std::fmt;
use std::str::FromStr;

use samestep_replay_traits::Index;
use xxhash_rust::xxh64::xxh64;

use super::topic::Point;
use crate::change::{DecodeError, decode_hex};
use crate::outbox::history::History;
use crate::wire::{WireReader, put_number};

/// Identifies an event. A subscriber stores the token atomically with the effects of the event, and uses it
/// to resume after that event.
///
/// The token contains a hash of its topic's history. So a log that was restored from a backup can detect the
/// token of an event that was lost. The text form is lower-case hexadecimal of at most 94 characters, and
/// remains readable in later versions. A token is not a secret.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Token {
    seq: u64,
    /// The point after the event's record.
    end: Point,
    history: History,
}

impl Token {
    /// Sequence number of the event in its topic: 1, 2, 3 and so on.
    pub fn seq(self) -> u64 {
        self.seq
    }

    /// Index of the event in the log.
    pub fn index(self) -> Index {
        Index::new(self.end.index.saturating_sub(1))
    }

    pub(super) fn history(self) -> u64 {
        self.history.0
    }

    pub(super) fn end(self) -> Point {
        self.end
    }

    /// The token of the topic's next event, whose record has `bytes` and begins at `start`.
    pub(super) fn then(self, start: Point, bytes: u64, nonce: u64, payload: &[u8]) -> Self {
        Self {
            seq: self.seq + 1,
            end: start.after(bytes),
            history: self.history.then([start.index, nonce], payload),
        }
    }

    /// A token with the previous sequence number and no history, at the start of this event's record of `bytes`.
    pub(super) fn before(self, bytes: u64) -> Self {
        let end = Point { index: self.index().get(), offset: self.end.offset.saturating_sub(bytes) };
        Self { seq: self.seq.saturating_sub(1), end, history: History::default() }
    }

    pub(super) fn encode(self, out: &mut Vec<u8>) {
        for number in [self.seq, self.end.index, self.end.offset] {
            put_number(out, number);
        }
        out.extend(self.history.0.to_le_bytes());
    }

    pub(super) fn decode(reader: &mut WireReader<'_>) -> Result<Self, DecodeError> {
        let (seq, end) = (reader.number()?, Point { index: reader.number()?, offset: reader.number()? });
        DecodeError::check("token", seq <= end.index && end.index.max(end.offset) <= NUMBER_MAX)?;
        Ok(Self { seq, end, history: History(u64::from_le_bytes(reader.array()?)) })
    }
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut bytes = Vec::with_capacity(BYTES_MAX);
        bytes.push(VERSION);
        self.encode(&mut bytes);
        bytes.extend(xxh64(&bytes, 0).to_le_bytes());
        bytes.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

/// Parses exactly the texts that [`Display`](fmt::Display) writes.
impl FromStr for Token {
    type Err = DecodeError;

    fn from_str(text: &str) -> Result<Self, DecodeError> {
        let bytes = decode_hex(text, BYTES_MAX)?;
        let (content, checksum) = bytes.split_last_chunk().ok_or(DecodeError::Short)?;
        DecodeError::check("checksum", u64::from_le_bytes(*checksum) == xxh64(content, 0))?;
        let mut reader = WireReader::new(content);
        match reader.byte()? {
            VERSION => {}
            found => return Err(DecodeError::Version { found }),
        }
        let token = Self::decode(&mut reader)?;
        DecodeError::check_end(&reader).map(|()| token)
    }
}

/// No log gets this long, and sums of two such numbers do not overflow.
pub(super) const NUMBER_MAX: u64 = 1 << 62;
const VERSION: u8 = 1;
const BYTES_MAX: usize = 47;
