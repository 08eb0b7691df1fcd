//! A sequence of records, each after its length in four little-endian bytes. Frames and snapshot blocks contain one.

use bytes::{Buf, Bytes};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize};

/// Appends the record that `write` appends.
pub(crate) fn push(out: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>)) {
    let start = out.len() + HEADER_BYTES;
    out.resize(start, 0);
    write(out);
    let len = u32::try_from(out.len() - start).expect("a record must be shorter than 4 GiB");
    out[start - HEADER_BYTES..start].copy_from_slice(&len.to_le_bytes());
}

/// Removes the first record from `rest`. Returns `None` if there is no whole one.
pub(crate) fn take<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (len, after) = rest.split_first_chunk()?;
    let (record, after) = after.split_at_checked(u32::from_le_bytes(*len) as usize)?;
    *rest = after;
    Some(record)
}

/// Like [`take`], for a record that shares the buffer of `rest`.
pub(crate) fn take_shared(rest: &mut Bytes) -> Option<Bytes> {
    let len = take(&mut &rest[..])?.len();
    rest.advance(HEADER_BYTES);
    Some(rest.split_to(len))
}

pub(crate) fn encode(value: &impl Serialize) -> Vec<u8> {
    postcard::to_vec(value).expect("a vector must accept all bytes")
}

/// Ignores the bytes after the value, which a later release may have appended.
pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    postcard::take_from_bytes(bytes).ok().map(|(value, _)| value)
}

/// Deserializes a field that release 0.3.0 does not write. postcard has no lengths, so the field must be the last one of
/// the outermost value.
#[expect(clippy::unnecessary_wraps, reason = "serde demands this signature")]
pub(crate) fn appended<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(
    input: D,
) -> Result<T, D::Error> {
    Ok(T::deserialize(input).unwrap_or_default())
}

pub(crate) const HEADER_BYTES: usize = 4;
/// Maximum length of a frame's body, and of a snapshot's block.
pub(crate) const SEQUENCE_BYTES_MAX: usize = 16 << 20;
