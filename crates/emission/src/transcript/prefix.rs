//! Prefixes of lines: everything before the number. Lines of one subscription differ only after it.

use super::LineVersion;
use super::head::{DIGITS_MAX, HEAD_BYTES, Head, put_chunk, put_decimal};
use crate::ids::fingerprint::Fingerprint;
use crate::ids::number::{Epoch, SubscriptionId};

/// Lines of one stream have the same prefix.
pub(super) type Stream = (Fingerprint, SubscriptionId, Epoch);

/// Cached prefixes of a few subscriptions.
#[derive(Clone, Debug)]
pub(super) struct Prefixes {
    version: LineVersion,
    slots: Vec<Prefix>,
}

#[derive(Clone, Debug)]
struct Prefix {
    of: Stream,
    bytes: [u8; CAPACITY_BYTES],
    /// 0 if the slot is empty.
    len: usize,
}

impl Prefixes {
    pub(super) fn new(version: LineVersion) -> Self {
        let of = (Fingerprint::default(), SubscriptionId::new(0), Epoch::new(0));
        let empty = Prefix { of, bytes: [0; CAPACITY_BYTES], len: 0 };
        Self { version, slots: (0..SLOTS).map(|_| empty.clone()).collect() }
    }

    /// Writes the prefix of a line of `stream`, including its last `|`. Returns its end.
    #[inline]
    pub(super) fn put(&mut self, head: &mut Head, stream: Stream) -> usize {
        let slot = usize::try_from(stream.1.get() % SLOTS).expect("a slot's index must fit into a usize");
        let prefix = &mut self.slots[slot];
        if prefix.of != stream || prefix.len == 0 {
            *prefix = make(self.version, stream);
        }
        let (chunks, _) = prefix.bytes.as_chunks::<CHUNK_BYTES>();
        put_chunk(head, 0, &chunks[0]);
        if prefix.len > CHUNK_BYTES {
            put_chunk(head, CHUNK_BYTES, &chunks[1]);
            put_chunk(head, 2 * CHUNK_BYTES, &chunks[2]);
        }
        prefix.len
    }
}

#[cold]
fn make(version: LineVersion, stream: Stream) -> Prefix {
    let (fingerprint, subscription, epoch) = stream;
    let mut head = [0; HEAD_BYTES];
    let numbers = [fingerprint.get(), subscription.get(), epoch.get()];
    let (mut len, numbers) = match version {
        LineVersion::V1 => (0, &numbers[..1]),
        LineVersion::V2 => {
            put_chunk(&mut head, 0, b"v2|");
            (3, &numbers[..])
        }
    };
    for &number in numbers {
        len = put_decimal(&mut head, len, number);
        put_chunk(&mut head, len, b"|");
        len += 1;
    }
    let mut bytes = [0; CAPACITY_BYTES];
    bytes.copy_from_slice(&head[..CAPACITY_BYTES]);
    Prefix { of: stream, bytes, len }
}

/// Maximum length of a prefix.
const BYTES_MAX: usize = 3 + 3 * (DIGITS_MAX + 1);
const CAPACITY_BYTES: usize = 3 * CHUNK_BYTES;
const _: () = assert!(BYTES_MAX <= CAPACITY_BYTES);
/// Most prefixes fit into one chunk.
const CHUNK_BYTES: usize = 32;
/// Number of cached prefixes.
const SLOTS: u64 = 16;
