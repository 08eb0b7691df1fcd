//! The bytes of a [`Change`], format version 1.

use crate::change::{Change, Origin, OverflowPolicy, Target};
use crate::ids::client::{CLIENT_BYTES_MAX, Token, is_client_name};
use crate::ids::fingerprint::Fingerprint;
use crate::ids::number::{NodeId, ProducerId, Seq, SubscriptionId, Term};
use crate::limits::{Limits, PAYLOAD_BYTES_LIMIT};
use crate::wire::{WireError, WireReader, put_bytes, put_number};

impl<'a> Change<'a> {
    /// Appends the bytes of this record to `out`.
    ///
    /// A record is `version: u8 = 1 | kind: u8`, then its fields in the order of their declaration:
    ///
    /// - **Numbers** are LEB128 in the shortest form.
    /// - **Fingerprints** take 8 bytes, little-endian. **Tokens** take 16 bytes.
    /// - **Names and payloads** are encoded as their length, which is a number, followed by their bytes.
    /// - **A target** is a subscription id or a fingerprint, depending on the kind of the record.
    /// - **A missing origin** is producer 0 and number 0.
    /// - **An overflow policy** is one byte: 0 for `Suspend`, 1 for `Coalesce`, 2 for `Evict`.
    ///
    /// docs/emission-contract.md lists the kinds, with examples.
    ///
    /// # Errors
    ///
    /// [`EncodeError`] if a name is empty or too long, if a payload is too long, or if the number of an
    /// origin is 0. On an error, nothing is appended.
    pub fn encode(&self, out: &mut Vec<u8>) -> Result<(), EncodeError> {
        self.check()?;
        out.push(VERSION);
        match *self {
            Self::StartEpoch { term, node } => {
                out.push(KIND_START_EPOCH);
                put_number(out, term.get());
                put_number(out, node.get());
            }
            Self::Configure(limits) => {
                out.push(KIND_CONFIGURE);
                put_limits(out, &limits);
            }
            Self::Subscribe { client, fingerprint, token, stall } => {
                out.push(KIND_SUBSCRIBE);
                put_bytes(out, client);
                out.extend_from_slice(&fingerprint.get().to_le_bytes());
                out.extend_from_slice(&token.to_bytes());
                out.push(stall_number(stall));
            }
            Self::Unsubscribe { subscription, token } => {
                out.push(KIND_UNSUBSCRIBE);
                put_number(out, subscription.get());
                out.extend_from_slice(&token.to_bytes());
            }
            Self::Emit { target, origin, payload } => put_emit(out, target, origin, payload),
            Self::Acknowledge { subscription, through } => {
                out.push(KIND_ACKNOWLEDGE);
                put_number(out, subscription.get());
                put_number(out, through.get());
            }
            Self::Rebind { subscription, from, token, to, next_token } => {
                out.push(KIND_REBIND);
                put_number(out, subscription.get());
                put_bytes(out, from);
                out.extend_from_slice(&token.to_bytes());
                put_bytes(out, to);
                out.extend_from_slice(&next_token.to_bytes());
            }
            Self::Compact { subscription, through, snapshot } => {
                out.push(KIND_COMPACT);
                put_number(out, subscription.get());
                put_number(out, through.get());
                put_bytes(out, snapshot);
            }
            Self::Evict { subscription, through } => {
                out.push(KIND_EVICT);
                put_number(out, subscription.get());
                put_number(out, through.get());
            }
            Self::Retire { producer } => {
                out.push(KIND_RETIRE);
                put_number(out, producer.get());
            }
        }
        Ok(())
    }

    /// Decodes one record, which must span all of `bytes`.
    ///
    /// The encoding is canonical: encoding the decoded record gives `bytes` again. This function checks the
    /// format only. [`Outbox::apply`](crate::Outbox::apply) may still reject the change.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if `bytes` are not a valid record. Each length is checked against its limit and against the
    /// remaining bytes before it is used.
    pub fn decode(bytes: &'a [u8]) -> Result<Self, DecodeError> {
        let mut reader = WireReader::new(bytes);
        let version = reader.byte()?;
        if version != VERSION {
            return Err(DecodeError::Version { found: version });
        }
        let kind = reader.byte()?;
        let change = decode_body(kind, &mut reader)?;
        match reader.remaining() {
            0 => Ok(change),
            bytes => Err(DecodeError::Trailing { bytes }),
        }
    }

    fn check(&self) -> Result<(), EncodeError> {
        let name = |name: &[u8]| {
            if is_client_name(name) { Ok(()) } else { Err(EncodeError::Client { bytes: name.len() }) }
        };
        let payload = |payload: &[u8]| {
            if payload.len() <= PAYLOAD_BYTES_LIMIT {
                Ok(())
            } else {
                Err(EncodeError::Payload { bytes: payload.len() })
            }
        };
        match self {
            Self::Subscribe { client, .. } => name(client),
            Self::Rebind { from, to, .. } => name(from).and_then(|()| name(to)),
            Self::Emit { origin: Some(Origin { number: 0, .. }), .. } => Err(EncodeError::Origin),
            Self::Emit { payload: bytes, .. } | Self::Compact { snapshot: bytes, .. } => payload(bytes),
            _ => Ok(()),
        }
    }
}

fn put_emit(out: &mut Vec<u8>, target: Target, origin: Option<Origin>, payload: &[u8]) {
    match target {
        Target::Subscription(subscription) => {
            out.push(KIND_EMIT);
            put_number(out, subscription.get());
        }
        Target::Topic(fingerprint) => {
            out.push(KIND_EMIT_TOPIC);
            out.extend_from_slice(&fingerprint.get().to_le_bytes());
        }
    }
    let (producer, number) = origin.map_or((0, 0), |origin| (origin.producer.get(), origin.number));
    put_number(out, producer);
    put_number(out, number);
    put_bytes(out, payload);
}

fn decode_body<'a>(kind: u8, reader: &mut WireReader<'a>) -> Result<Change<'a>, DecodeError> {
    Ok(match kind {
        KIND_START_EPOCH => {
            Change::StartEpoch { term: Term::new(reader.number()?), node: NodeId::new(reader.number()?) }
        }
        KIND_CONFIGURE => Change::Configure(read_limits(reader)?),
        KIND_SUBSCRIBE => Change::Subscribe {
            client: read_client(reader)?,
            fingerprint: read_fingerprint(reader)?,
            token: Token::new(reader.array()?),
            stall: read_stall(reader)?,
        },
        KIND_UNSUBSCRIBE => Change::Unsubscribe {
            subscription: read_subscription(reader)?,
            token: Token::new(reader.array()?),
        },
        KIND_EMIT => {
            let target = Target::Subscription(read_subscription(reader)?);
            read_emit(target, reader)?
        }
        KIND_EMIT_TOPIC => {
            let target = Target::Topic(read_fingerprint(reader)?);
            read_emit(target, reader)?
        }
        KIND_ACKNOWLEDGE => Change::Acknowledge {
            subscription: read_subscription(reader)?,
            through: Seq::new(reader.number()?),
        },
        KIND_REBIND => Change::Rebind {
            subscription: read_subscription(reader)?,
            from: read_client(reader)?,
            token: Token::new(reader.array()?),
            to: read_client(reader)?,
            next_token: Token::new(reader.array()?),
        },
        KIND_COMPACT => Change::Compact {
            subscription: read_subscription(reader)?,
            through: Seq::new(reader.number()?),
            snapshot: reader.bytes(PAYLOAD_BYTES_LIMIT)?,
        },
        KIND_EVICT => {
            Change::Evict { subscription: read_subscription(reader)?, through: Seq::new(reader.number()?) }
        }
        KIND_RETIRE => Change::Retire { producer: ProducerId::new(reader.number()?) },
        found => return Err(DecodeError::Kind { found }),
    })
}

fn read_emit<'a>(target: Target, reader: &mut WireReader<'a>) -> Result<Change<'a>, DecodeError> {
    let origin = Origin { producer: ProducerId::new(reader.number()?), number: reader.number()? };
    let origin = match origin.number {
        // "No origin" has one encoding only.
        0 if origin.producer.get() != 0 => return Err(DecodeError::Field { name: "origin" }),
        0 => None,
        _ => Some(origin),
    };
    Ok(Change::Emit { target, origin, payload: reader.bytes(PAYLOAD_BYTES_LIMIT)? })
}

fn read_subscription(reader: &mut WireReader<'_>) -> Result<SubscriptionId, DecodeError> {
    Ok(SubscriptionId::new(reader.number()?))
}

pub(crate) fn read_fingerprint(reader: &mut WireReader<'_>) -> Result<Fingerprint, DecodeError> {
    Ok(Fingerprint::new(u64::from_le_bytes(reader.array()?)))
}

pub(crate) fn read_client<'a>(reader: &mut WireReader<'a>) -> Result<&'a [u8], DecodeError> {
    let client = reader.bytes(CLIENT_BYTES_MAX)?;
    if is_client_name(client) { Ok(client) } else { Err(DecodeError::Field { name: "client" }) }
}

pub(crate) fn read_stall(reader: &mut WireReader<'_>) -> Result<OverflowPolicy, DecodeError> {
    match reader.byte()? {
        0 => Ok(OverflowPolicy::Suspend),
        1 => Ok(OverflowPolicy::Coalesce),
        2 => Ok(OverflowPolicy::Evict),
        _ => Err(DecodeError::Field { name: "stall" }),
    }
}

pub(crate) fn stall_number(stall: OverflowPolicy) -> u8 {
    match stall {
        OverflowPolicy::Suspend => 0,
        OverflowPolicy::Coalesce => 1,
        OverflowPolicy::Evict => 2,
    }
}

pub(crate) fn put_limits(out: &mut Vec<u8>, limits: &Limits) {
    put_number(out, u64::from(limits.subscriptions_max));
    put_number(out, u64::from(limits.producers_max));
    put_number(out, limits.entries_max);
    put_number(out, limits.bytes_max);
    put_number(out, limits.subscription_entries_max);
    put_number(out, limits.subscription_bytes_max);
    put_number(out, limits.payload_bytes_max);
}

pub(crate) fn read_limits(reader: &mut WireReader<'_>) -> Result<Limits, DecodeError> {
    Ok(Limits {
        subscriptions_max: reader.number_u32()?,
        producers_max: reader.number_u32()?,
        entries_max: reader.number()?,
        bytes_max: reader.number()?,
        subscription_entries_max: reader.number()?,
        subscription_bytes_max: reader.number()?,
        payload_bytes_max: reader.number()?,
    })
}

/// A [`Change`] cannot be encoded. Correct the change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum EncodeError {
    /// A client's name is empty or too long.
    #[error("the client's name has {bytes} bytes, but must have 1 to {CLIENT_BYTES_MAX}")]
    Client {
        /// Length of the name, in bytes.
        bytes: usize,
    },
    /// A payload or snapshot is too long.
    #[error("the payload or snapshot has {bytes} bytes: shorten it to at most {PAYLOAD_BYTES_LIMIT}")]
    Payload {
        /// Length of the payload or snapshot, in bytes.
        bytes: usize,
    },
    /// The number of an origin is 0. Event numbers start at 1.
    #[error("the event has number 0 in its origin: a producer must number its events from 1")]
    Origin,
}

/// The bytes are not a valid [`Change`]: they are corrupt, or a later version of this crate wrote them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DecodeError {
    /// The input is truncated.
    #[error("the encoded data ends too early: bytes are missing at its end")]
    Short,
    /// The format version is unknown.
    #[error(
        "format version {found} is unknown: the data is corrupt, or a later version of samestep-emission \
         wrote it"
    )]
    Version {
        /// The format version that the record states.
        found: u8,
    },
    /// Format version 1 defines no record of this kind.
    #[error(
        "record kind {found} is unknown: the record is corrupt, or a later version of samestep-emission \
         wrote it"
    )]
    Kind {
        /// The kind that the record states.
        found: u8,
    },
    /// A name or payload is longer than its field allows.
    #[error("the encoded data is corrupt: a field has {bytes} bytes, but may have at most {bytes_max}")]
    Long {
        /// The field's length in bytes, as the record states it.
        bytes: u64,
        /// Maximum length of the field, in bytes.
        bytes_max: usize,
    },
    /// A number is not in its shortest form, or too large for its field.
    #[error("the encoded data is corrupt: a number is too large for its field, or encoded in too many bytes")]
    Number,
    /// A field contains an invalid value.
    #[error("the encoded data is corrupt: field {name:?} has an invalid value")]
    Field {
        /// Name of the field.
        name: &'static str,
    },
    /// More bytes follow after the end of the record.
    #[error(
        "{bytes} unexpected bytes follow the encoded data: pass exactly the bytes of one record or snapshot"
    )]
    Trailing {
        /// Number of bytes after the record.
        bytes: usize,
    },
}

/// Decodes at most `bytes_max` bytes from lower-case hexadecimal.
pub(crate) fn decode_hex(text: &str, bytes_max: usize) -> Result<Vec<u8>, DecodeError> {
    if text.len() > 2 * bytes_max {
        return Err(DecodeError::Long { bytes: text.len() as u64, bytes_max: 2 * bytes_max });
    }
    let digit = |digit: u8| match digit {
        b'0'..=b'9' => Ok(digit - b'0'),
        b'a'..=b'f' => Ok(digit - b'a' + 10),
        _ => Err(DecodeError::Field { name: "hexadecimal digit" }),
    };
    let byte = |pair: &[u8]| match *pair {
        [high, low] => Ok(digit(high)? << 4 | digit(low)?),
        _ => Err(DecodeError::Short),
    };
    text.as_bytes().chunks(2).map(byte).collect()
}

impl DecodeError {
    /// Fails unless the field `name` is valid.
    pub(crate) fn check(name: &'static str, is_valid: bool) -> Result<(), Self> {
        if is_valid { Ok(()) } else { Err(Self::Field { name }) }
    }

    /// Fails unless `reader` has read all bytes.
    pub(crate) fn check_end(reader: &WireReader<'_>) -> Result<(), Self> {
        match reader.remaining() {
            0 => Ok(()),
            bytes => Err(Self::Trailing { bytes }),
        }
    }
}

impl From<WireError> for DecodeError {
    fn from(error: WireError) -> Self {
        match error {
            WireError::Short => Self::Short,
            WireError::Number => Self::Number,
            WireError::Long { bytes, bytes_max } => Self::Long { bytes, bytes_max },
        }
    }
}

const VERSION: u8 = 1;

// Kind numbers are never reused. The upgrade record has kind 12.
const KIND_START_EPOCH: u8 = 1;
const KIND_CONFIGURE: u8 = 2;
const KIND_SUBSCRIBE: u8 = 3;
const KIND_UNSUBSCRIBE: u8 = 4;
const KIND_EMIT: u8 = 5;
const KIND_EMIT_TOPIC: u8 = 6;
const KIND_ACKNOWLEDGE: u8 = 7;
const KIND_REBIND: u8 = 8;
const KIND_COMPACT: u8 = 9;
const KIND_EVICT: u8 = 10;
const KIND_RETIRE: u8 = 11;

#[cfg(test)]
mod tests;
