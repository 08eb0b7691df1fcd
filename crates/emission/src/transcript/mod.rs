//! Emissions as canonical lines, and a hash over them.

use xxhash_rust::xxh64::{Xxh64, xxh64};

use crate::ids::fingerprint::Fingerprint;
use crate::ids::number::{Epoch, Seq, SubscriptionId};
use crate::relay::{Delivery, DeliveryKind};

mod buffer;
mod escape;
mod head;
mod prefix;

use buffer::LineBuffer;
use escape::{ESCAPED_BYTES, put_escaped};
use head::{put_chunk, put_decimal};
use prefix::{Prefixes, Stream};

/// An event, to be written as one line of a transcript.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Emission<'a> {
    /// The topic of the event.
    pub fingerprint: Fingerprint,
    /// The subscription that got the event. Not part of v1 lines.
    pub subscription: SubscriptionId,
    /// The epoch in which the event was emitted. Not part of v1 lines.
    pub epoch: Epoch,
    /// Position of the event in the subscription.
    pub seq: Seq,
    /// Name of the event.
    pub event: &'a [u8],
    /// Keys and values of the event, in any order. Each key may occur once.
    pub fields: &'a [Field<'a>],
}

/// A key and its value, as bytes.
pub type Field<'a> = (&'a [u8], &'a [u8]);

/// Format of the lines. This enum is exhaustive. docs/transcript-format.md specifies both formats.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LineVersion {
    /// `fingerprint|position|event|key=value|..` with unescaped bytes: byte for byte the format of the
    /// database SevenDB. Two different emissions may produce the same line, and a value may contain a line
    /// break.
    V1,
    /// `v2|fingerprint|subscription|epoch|position|event|key=value|..`, escaped. Different emissions produce
    /// different lines, and every line is printable ASCII. This is the default.
    #[default]
    V2,
}

/// The number that a line shows as its position. This enum is exhaustive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Numbering {
    /// The event's position in its subscription. This is the default. SevenDB calls it commit-index mode.
    #[default]
    Own,
    /// The line number in the transcript, from 1. `FirstPlaces(n)` writes only the first `n` emissions, and omits the
    /// others. SevenDB calls this positional-first-N mode.
    FirstPlaces(u64),
}

/// Writes emissions as lines, and hashes these lines.
///
/// Lines are borrowed from one buffer, so no line allocates memory. The buffer takes a few KiB, or up to
/// eight times the length of the longest line, because each byte of a line may need an escape.
///
/// ```
/// use samestep_emission::{Emission, Epoch, Fingerprint, LineVersion, Numbering, Seq};
/// use samestep_emission::{SubscriptionId, TranscriptWriter};
///
/// let emission = Emission {
///     fingerprint: Fingerprint::new(424242),
///     subscription: SubscriptionId::new(1),
///     epoch: Epoch::new(1),
///     seq: Seq::new(1),
///     event: b"DATA",
///     fields: &[(b"delta", b"payload-1")],
/// };
/// let mut lines = TranscriptWriter::new(LineVersion::V1, Numbering::Own);
/// assert_eq!(lines.line(&emission)?, Some(&b"424242|1|DATA|delta=payload-1"[..]));
/// assert_eq!(lines.digest(), 0x0bec_c155_7e8c_6273);
/// # Ok::<(), samestep_emission::DuplicateKey>(())
/// ```
#[derive(Clone)]
pub struct TranscriptWriter {
    version: LineVersion,
    numbering: Numbering,
    /// Lines that are not hashed yet, and the last line, with their line breaks.
    buffer: LineBuffer,
    prefixes: Prefixes,
    /// Order of the fields of the last line, if they were not sorted.
    order: Vec<u32>,
    /// Hash of the lines before those in the buffer.
    hash: Xxh64,
    count: u64,
}

impl TranscriptWriter {
    /// Creates an empty transcript.
    pub fn new(version: LineVersion, numbering: Numbering) -> Self {
        let (buffer, prefixes, order) = (LineBuffer::default(), Prefixes::new(version), Vec::new());
        Self { version, numbering, buffer, prefixes, order, hash: Xxh64::new(0), count: 0 }
    }

    /// Appends the line of `emission`, and returns that line without its line break. Returns `None` if the numbering
    /// omits the emission.
    ///
    /// # Errors
    ///
    /// [`DuplicateKey`] if two fields have the same key, because their order would not be canonical. The transcript
    /// does not change.
    pub fn line(&mut self, emission: &Emission<'_>) -> Result<Option<&[u8]>, DuplicateKey> {
        let Some(number) = self.number(emission.seq) else { return Ok(None) };
        let is_sorted = emission.fields.is_sorted_by(|(first, _), (second, _)| first < second);
        if !is_sorted {
            self.sort(emission.fields)?;
        }
        self.begin(
            (emission.fingerprint, emission.subscription, emission.epoch),
            number,
            (b"|", 1),
            bytes_max(emission),
        );
        match self.version {
            LineVersion::V1 => self.put_rest(emission, is_sorted, LineBuffer::put),
            LineVersion::V2 => self.put_rest(emission, is_sorted, put_escaped),
        }
        Ok(Some(self.end()))
    }

    /// Appends the line of `delivery`, and returns it like [`Self::line`]. The event's name in the line is
    /// `DATA`. In v2 lines, a snapshot is named `SNAPSHOT`. The payload is in the field `delta`.
    pub fn delivery(&mut self, delivery: &Delivery<'_>) -> Option<&[u8]> {
        let number = self.number(delivery.seq)?;
        let Delivery { fingerprint, subscription, epoch, payload, .. } = *delivery;
        // SevenDB has only this event.
        let names = match (self.version, delivery.kind) {
            (LineVersion::V2, DeliveryKind::Snapshot) => (b"|SNAPSHOT|delta=", 16),
            _ => (b"|DATA|delta=    ", 12),
        };
        self.begin((fingerprint, subscription, epoch), number, names, 1 + ESCAPED_BYTES * payload.len());
        match self.version {
            LineVersion::V1 => self.buffer.put(payload),
            LineVersion::V2 => put_escaped(&mut self.buffer, payload),
        }
        Some(self.end())
    }

    /// The last line, without its line break; `None` if there is no line yet.
    pub fn last_line(&self) -> Option<&[u8]> {
        self.buffer.last().split_last().map(|(_, line)| line)
    }

    /// XXH64 (seed 0) of the last line, without its line break.
    pub fn line_digest(&self) -> Option<u64> {
        self.last_line().map(|line| xxh64(line, 0))
    }

    /// XXH64 (seed 0) over all lines so far, including their line breaks. You can call it at any time.
    pub fn digest(&self) -> u64 {
        let mut hash = self.hash.clone();
        hash.update(self.buffer.as_bytes());
        hash.digest()
    }

    /// Number of lines so far.
    pub fn line_count(&self) -> u64 {
        self.count
    }

    /// The number of the next line; `None` if the numbering omits it.
    #[inline]
    fn number(&self, seq: Seq) -> Option<u64> {
        match self.numbering {
            Numbering::Own => Some(seq.get()),
            Numbering::FirstPlaces(places) if self.count >= places => None,
            Numbering::FirstPlaces(_) => Some(self.count + 1),
        }
    }

    /// Begins a line of `stream` and writes it up to the first `names.1` bytes of `names.0`. At most `bytes_max` bytes
    /// may follow.
    #[inline]
    fn begin<const N: usize>(
        &mut self,
        stream: Stream,
        number: u64,
        names: (&[u8; N], usize),
        bytes_max: usize,
    ) {
        if self.buffer.as_bytes().len() >= HASHED_BYTES {
            self.hash.update(self.buffer.as_bytes());
            self.buffer.clear();
        }
        self.buffer.begin(bytes_max);
        let prefixes = &mut self.prefixes;
        self.buffer.put_head(|head| {
            let at = prefixes.put(head, stream);
            let at = put_decimal(head, at, number);
            put_chunk(head, at, names.0);
            at + names.1
        });
    }

    #[inline]
    fn put_rest(&mut self, emission: &Emission<'_>, is_sorted: bool, put: impl Fn(&mut LineBuffer, &[u8])) {
        put(&mut self.buffer, emission.event);
        for place in 0..emission.fields.len() {
            let (key, value) = emission.fields[self.field_index(place, is_sorted)];
            self.buffer.put_byte(b'|');
            put(&mut self.buffer, key);
            self.buffer.put_byte(b'=');
            put(&mut self.buffer, value);
        }
    }

    #[inline]
    fn end(&mut self) -> &[u8] {
        self.buffer.put_byte(b'\n');
        self.count += 1;
        let line = self.buffer.last();
        &line[..line.len() - 1]
    }

    #[inline]
    fn field_index(&self, place: usize, is_sorted: bool) -> usize {
        if is_sorted { place } else { self.order[place] as usize }
    }

    fn sort(&mut self, fields: &[Field<'_>]) -> Result<(), DuplicateKey> {
        self.order.clear();
        self.order.extend((0_u32..).take(fields.len()));
        self.order.sort_unstable_by_key(|&place| fields[place as usize].0);
        let is_twice = |pair: &[u32]| fields[pair[0] as usize].0 == fields[pair[1] as usize].0;
        match self.order.windows(2).find(|pair| is_twice(pair)) {
            Some(pair) => Err(DuplicateKey { place: pair[0].max(pair[1]) as usize }),
            None => Ok(()),
        }
    }
}

impl std::fmt::Debug for TranscriptWriter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TranscriptWriter")
            .field("version", &self.version)
            .field("numbering", &self.numbering)
            .field("count", &self.count)
            .finish_non_exhaustive()
    }
}

/// Maximum length of event, fields and line break, in either version.
#[inline]
fn bytes_max(emission: &Emission<'_>) -> usize {
    let fields = emission.fields.iter().map(|(key, value)| key.len() + value.len());
    ESCAPED_BYTES * (emission.event.len() + fields.sum::<usize>()) + 2 * emission.fields.len() + 1
}

/// Two fields of an emission have the same key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the field at index {place} has the same key as an earlier field: give each field its own key")]
pub struct DuplicateKey {
    /// Index of the second field with the key, from 0.
    pub place: usize,
}

/// Number of buffered bytes from which lines are hashed.
const HASHED_BYTES: usize = 8 << 10;

#[cfg(test)]
mod tests;
