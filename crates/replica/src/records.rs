//! A sequence of records, each after its length in four little-endian bytes. Frames and snapshot blocks contain one.

use bytes::{Buf, Bytes};
use serde::Serialize;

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

pub(crate) const HEADER_BYTES: usize = 4;
/// Maximum length of a frame's body, and of a snapshot's block.
pub(crate) const SEQUENCE_BYTES_MAX: usize = 16 << 20;
