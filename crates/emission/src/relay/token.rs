//! The value that a client stores to resume its subscription.

use std::fmt;
use std::str::FromStr;

use xxhash_rust::xxh64::xxh64;

use crate::change::{DecodeError, decode_hex, read_fingerprint};
use crate::ids::fingerprint::Fingerprint;
use crate::ids::number::{Epoch, Seq, SubscriptionId, Term};
use crate::outbox::history::History;
use crate::relay::reconnect::Position;
use crate::wire::{WireReader, put_number};

/// Everything that a client stores to resume after an event: its subscription and position, the leader's term, and a
/// hash of the log's history up to that event.
///
/// Each [delivery](crate::Output::DeliverWithToken) comes with a token. Store it atomically with the effects
/// of the event, as [bytes](Self::to_bytes) or as text. The text is lower-case hexadecimal, so it fits into a
/// URL or an HTTP header. A token is not a secret, and does not authenticate the client.
///
/// A log that was restored from a backup reuses ids, terms and positions, but its history differs. So
/// [`Relay::handle_resume`](crate::Relay::handle_resume) detects that the client processed events that the
/// log no longer contains. The hash covers the index, target, origin and payload of each event, and the
/// index, term and node of each epoch. A restored log that repeats all of these exactly counts as the same
/// log.
///
/// ```
/// use samestep_emission::{Fingerprint, Position, ResumeToken, SubscriptionId};
///
/// let token = ResumeToken::new(SubscriptionId::new(1), Fingerprint::new(7), Position::START);
/// assert_eq!(token.to_string().parse(), Ok(token));
/// assert_eq!(ResumeToken::from_bytes(&token.to_bytes()), Ok(token));
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ResumeToken {
    pub(crate) subscription: SubscriptionId,
    pub(crate) fingerprint: Fingerprint,
    pub(crate) term: Term,
    pub(crate) position: Position,
    pub(crate) history: History,
}

impl ResumeToken {
    /// Creates the first token of a client. `position` is [`Position::START`], or the position that the
    /// client stored before it used tokens. This token contains no term and no history, so only its position
    /// is checked.
    pub fn new(subscription: SubscriptionId, fingerprint: Fingerprint, position: Position) -> Self {
        Self { subscription, fingerprint, term: Term::default(), position, history: History::UNKNOWN }
    }

    /// Returns the hash of the log's history, or 0 if it is unknown. This method is only for
    /// samestep-replica, which defines its own tokens.
    #[doc(hidden)]
    pub fn history_hash(self) -> u64 {
        self.history.0
    }

    /// The client's subscription.
    pub fn subscription(self) -> SubscriptionId {
        self.subscription
    }

    /// The topic of the subscription.
    pub fn fingerprint(self) -> Fingerprint {
        self.fingerprint
    }

    /// The newest event that the client has processed.
    pub fn position(self) -> Position {
        self.position
    }

    /// Encodes the token in at most 65 bytes. Later versions of this crate can read this encoding.
    ///
    /// ```text
    /// version: u8 = 1 | subscription | term | epoch | seq | fingerprint: u64 | history: u64 | checksum: u64
    /// ```
    ///
    /// Fields without a type are LEB128, and the others little-endian. The checksum is XXH64 (seed 0) of the rest.
    pub fn to_bytes(self) -> Vec<u8> {
        let mut out = vec![VERSION];
        let Position { epoch, seq } = self.position;
        for number in [self.subscription.get(), self.term.get(), epoch.get(), seq.get()] {
            put_number(&mut out, number);
        }
        out.extend(self.fingerprint.get().to_le_bytes());
        out.extend(self.history.0.to_le_bytes());
        out.extend(xxh64(&out, 0).to_le_bytes());
        out
    }

    /// Decodes the result of [`Self::to_bytes`].
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if `bytes` are truncated, corrupt, or from a later version.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = WireReader::new(bytes);
        let version = reader.byte()?;
        if version != VERSION {
            return Err(DecodeError::Version { found: version });
        }
        let (subscription, term) = (SubscriptionId::new(reader.number()?), Term::new(reader.number()?));
        let position = Position { epoch: Epoch::new(reader.number()?), seq: Seq::new(reader.number()?) };
        let fingerprint = read_fingerprint(&mut reader)?;
        let history = History(u64::from_le_bytes(reader.array()?));
        let checksum = xxh64(&bytes[..bytes.len() - reader.remaining()], 0);
        if u64::from_le_bytes(reader.array()?) != checksum {
            return Err(DecodeError::Field { name: "checksum" });
        }
        DecodeError::check_end(&reader).map(|()| Self { subscription, fingerprint, term, position, history })
    }
}

/// Writes [`ResumeToken::to_bytes`] in lower-case hexadecimal.
impl fmt::Display for ResumeToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.to_bytes().iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

/// Parses exactly the texts that [`Display`](fmt::Display) writes.
impl FromStr for ResumeToken {
    type Err = DecodeError;

    fn from_str(text: &str) -> Result<Self, DecodeError> {
        Self::from_bytes(&decode_hex(text, BYTES_MAX)?)
    }
}

const VERSION: u8 = 1;
const BYTES_MAX: usize = 65;
