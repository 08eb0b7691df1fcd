//! The entries of a backlog's log. docs/outbox-format.md has their layout.

use samestep_replay_traits::Index;

use super::Token;
use super::refusal::{NAME_BYTES_MAX, check_name};
use crate::change::{DecodeError, Origin};
use crate::ids::number::ProducerId;
use crate::wire::{WireReader, put_bytes, put_number};

/// An event in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Event<'a> {
    /// The topic to which the event was published.
    pub topic: &'a str,
    /// The published bytes.
    pub payload: &'a [u8],
    /// The token with which a subscriber acknowledges the event, or resumes after it.
    pub token: Token,
    /// The origin of the call that published the event. It is set only on the last event of that call.
    pub origin: Option<Origin>,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Record<'a> {
    Event(Event<'a>),
    Subscribe { topic: &'a str, name: &'a str },
    Acknowledge { topic: &'a str, name: &'a str, token: Token },
    Unsubscribe { topic: &'a str, name: &'a str },
    Retire(ProducerId),
}

impl<'a> Event<'a> {
    /// Decodes the log entry at `index`. Returns `None` if it is a record of another kind.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if the entry is corrupt, or from a later version.
    pub fn decode(index: Index, entry: &'a [u8]) -> Result<Option<Self>, DecodeError> {
        Ok(match Record::decode(index, entry)? {
            Record::Event(event) => Some(event),
            _ => None,
        })
    }

    /// Returns a token that [acknowledges](super::Backlog::acknowledge) all earlier events of the topic, but
    /// not this one. It lets a subscriber skip events whose records are unreadable.
    pub fn token_before(&self) -> Token {
        self.token.before(event_bytes(self.topic, self.payload))
    }
}

impl<'a> Record<'a> {
    /// The size with which the record counts in the backlog.
    pub(super) fn bytes(&self) -> u64 {
        match *self {
            Self::Event(event) => event_bytes(event.topic, event.payload),
            Self::Subscribe { topic, name }
            | Self::Acknowledge { topic, name, .. }
            | Self::Unsubscribe { topic, name } => OVERHEAD_BYTES + (topic.len() + name.len()) as u64,
            Self::Retire(_) => OVERHEAD_BYTES,
        }
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out =
            Vec::with_capacity(usize::try_from(self.bytes()).expect("the record must be in memory"));
        let mut begin = |kind, names: &[&str]| {
            out.extend([VERSION, kind]);
            for name in names {
                put_bytes(&mut out, name.as_bytes());
            }
        };
        match *self {
            Self::Event(Event { topic, payload, token, origin }) => {
                begin(EVENT, &[topic]);
                token.encode(&mut out);
                put_number(&mut out, origin.map_or(0, |origin| origin.number));
                origin.inspect(|origin| put_number(&mut out, origin.producer.get()));
                out.extend_from_slice(payload);
            }
            Self::Subscribe { topic, name } => begin(SUBSCRIBE, &[topic, name]),
            Self::Acknowledge { topic, name, token } => {
                begin(ACKNOWLEDGE, &[topic, name]);
                token.encode(&mut out);
            }
            Self::Unsubscribe { topic, name } => begin(UNSUBSCRIBE, &[topic, name]),
            Self::Retire(producer) => {
                begin(RETIRE, &[]);
                put_number(&mut out, producer.get());
            }
        }
        out
    }

    pub(super) fn decode(index: Index, entry: &'a [u8]) -> Result<Self, DecodeError> {
        let reader = &mut WireReader::new(entry);
        let record = match (reader.byte()?, reader.byte()?) {
            (VERSION, EVENT) => {
                let (topic, token) = (read_name(reader)?, Token::decode(reader)?);
                DecodeError::check("index", token.index() == index)?;
                let origin = match reader.number()? {
                    0 => None,
                    number => Some(Origin { producer: ProducerId::new(reader.number()?), number }),
                };
                Self::Event(Event { topic, payload: reader.take(reader.remaining())?, token, origin })
            }
            (VERSION, SUBSCRIBE) => Self::Subscribe { topic: read_name(reader)?, name: read_name(reader)? },
            (VERSION, ACKNOWLEDGE) => Self::Acknowledge {
                topic: read_name(reader)?,
                name: read_name(reader)?,
                token: Token::decode(reader)?,
            },
            (VERSION, UNSUBSCRIBE) => {
                Self::Unsubscribe { topic: read_name(reader)?, name: read_name(reader)? }
            }
            (VERSION, RETIRE) => Self::Retire(ProducerId::new(reader.number()?)),
            (VERSION, found) => return Err(DecodeError::Kind { found }),
            (found, _) => return Err(DecodeError::Version { found }),
        };
        DecodeError::check_end(reader).map(|()| record)
    }
}

pub(super) fn event_bytes(topic: &str, payload: &[u8]) -> u64 {
    OVERHEAD_BYTES + (topic.len() + payload.len()) as u64
}

pub(super) fn read_name<'a>(reader: &mut WireReader<'a>) -> Result<&'a str, DecodeError> {
    let name = str::from_utf8(reader.bytes(NAME_BYTES_MAX)?).ok();
    name.filter(|name| check_name(name).is_ok()).ok_or(DecodeError::Field { name: "name" })
}

const VERSION: u8 = 1;
// The kinds differ from those of `Change`, so neither log replays as the other.
const EVENT: u8 = 64;
const SUBSCRIBE: u8 = 65;
const ACKNOWLEDGE: u8 = 66;
const UNSUBSCRIBE: u8 = 67;
const RETIRE: u8 = 68;
/// About the size of a record's other fields and of a log's frame. Tokens contain sums of it.
pub(super) const OVERHEAD_BYTES: u64 = 96;
