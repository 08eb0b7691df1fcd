//! The bytes of deliveries and answers, for the connection to a client.

use super::output::{Delivery, DeliveryKind};
use super::reconnect::{Answer, Restart};
use crate::change::{DecodeError, read_fingerprint};
use crate::ids::number::{Epoch, Seq, SubscriptionId, Term};
use crate::limits::PAYLOAD_BYTES_LIMIT;
use crate::wire::{WireReader, put_bytes, put_number};

impl<'a> Delivery<'a> {
    /// Appends the encoded delivery to `out`. In this layout, fields without a type are LEB128.
    ///
    /// ```text
    /// version: u8 = 1 | kind: u8 (0 event, 1 snapshot) | subscription | term | epoch | seq | fingerprint: u64 LE |
    /// length | payload
    /// ```
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.extend([VERSION, u8::from(self.kind == DeliveryKind::Snapshot)]);
        for number in [self.subscription.get(), self.term.get(), self.epoch.get(), self.seq.get()] {
            put_number(out, number);
        }
        out.extend(self.fingerprint.get().to_le_bytes());
        put_bytes(out, self.payload);
    }

    /// Decodes exactly the bytes of one call of [`Self::encode`].
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if `bytes` are truncated, malformed, or from a later version.
    pub fn decode(bytes: &'a [u8]) -> Result<Self, DecodeError> {
        let mut reader = after_version(bytes)?;
        let delivery = Self {
            kind: match reader.byte()? {
                0 => DeliveryKind::Event,
                1 => DeliveryKind::Snapshot,
                found => return Err(DecodeError::Kind { found }),
            },
            subscription: SubscriptionId::new(reader.number()?),
            term: Term::new(reader.number()?),
            epoch: Epoch::new(reader.number()?),
            seq: Seq::new(reader.number()?),
            fingerprint: read_fingerprint(&mut reader)?,
            payload: reader.bytes(PAYLOAD_BYTES_LIMIT)?,
        };
        DecodeError::check_end(&reader).map(|()| delivery)
    }
}

impl Answer {
    /// Appends the encoded response to `out`. In this layout, fields without a type are LEB128.
    ///
    /// ```text
    /// version: u8 = 1 | kind: u8 (0 NotFound, 1 Ok, 2 Stale, 3 Invalid) | next, from kind 1 on |
    /// restart: u8 (0 Snapshot, 1 Beginning, 2 Wanted), from kind 2 on | epoch, for Wanted
    /// ```
    pub fn encode(&self, out: &mut Vec<u8>) {
        let (kind, next, restart) = match *self {
            Self::NotFound => return out.extend([VERSION, 0]),
            Self::Ok { next } => (1, next, None),
            Self::Stale { next, restart } => (2, next, Some(restart)),
            Self::Invalid { next, restart } => (3, next, Some(restart)),
        };
        out.extend([VERSION, kind]);
        put_number(out, next.get());
        match restart {
            None => {}
            Some(Restart::Snapshot) => out.push(0),
            Some(Restart::Beginning) => out.push(1),
            Some(Restart::Wanted { epoch }) => {
                out.push(2);
                put_number(out, epoch.get());
            }
        }
    }

    /// Decodes exactly the bytes of one call of [`Self::encode`].
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if `bytes` are truncated, malformed, or from a later version.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let reader = &mut after_version(bytes)?;
        let answer = match reader.byte()? {
            0 => Self::NotFound,
            1 => Self::Ok { next: Seq::new(reader.number()?) },
            2 => Self::Stale { next: Seq::new(reader.number()?), restart: read_restart(reader)? },
            3 => Self::Invalid { next: Seq::new(reader.number()?), restart: read_restart(reader)? },
            found => return Err(DecodeError::Kind { found }),
        };
        DecodeError::check_end(reader).map(|()| answer)
    }
}

fn after_version(bytes: &[u8]) -> Result<WireReader<'_>, DecodeError> {
    let mut reader = WireReader::new(bytes);
    match reader.byte()? {
        VERSION => Ok(reader),
        found => Err(DecodeError::Version { found }),
    }
}

fn read_restart(reader: &mut WireReader<'_>) -> Result<Restart, DecodeError> {
    match reader.byte()? {
        0 => Ok(Restart::Snapshot),
        1 => Ok(Restart::Beginning),
        2 => Ok(Restart::Wanted { epoch: Epoch::new(reader.number()?) }),
        _ => Err(DecodeError::Field { name: "restart" }),
    }
}

const VERSION: u8 = 1;
