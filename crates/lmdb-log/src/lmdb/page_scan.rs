//! Salvages entries with integer keys: reads every page of a file, including free pages and pages under corrupt ones.
//!
//! Freed pages keep their content until they are reused. The value of an event never changes, so a copy on a freed page
//! is as good as the current one.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use xxhash_rust::xxh3::xxh3_128;

use crate::lmdb::error::ReadError;
use crate::lmdb::format::{
    BIG_DATA, Node, PAGE_BYTES_MAX, PAGE_BYTES_MIN, PAGE_HEADER_BYTES, PageHeader, PageKind, check_header,
    check_slots, u64_at,
};
use crate::lmdb::read_at::ReadAt;

/// The entries that [`scan`] found. Only their offsets are in memory: the values stay in the file.
#[derive(Clone, Debug)]
pub struct Found {
    page_bytes: usize,
    entries: BTreeMap<u64, Entry>,
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    page: u64,
    at: usize,
    digest: u128,
    /// Whether pages have different values for the same number.
    is_ambiguous: bool,
}

impl Found {
    /// The numbers of the entries that were found, in ascending order. Excludes those in [`Self::ambiguous`].
    pub fn numbers(&self) -> impl Iterator<Item = u64> {
        self.entries.iter().filter(|(_, entry)| !entry.is_ambiguous).map(|(number, _)| *number)
    }

    /// The numbers of entries that have different values on different pages, in ascending order. None of these values
    /// is reliable.
    pub fn ambiguous(&self) -> impl Iterator<Item = u64> {
        self.entries.iter().filter(|(_, entry)| entry.is_ambiguous).map(|(number, _)| *number)
    }

    /// Reads the value of entry `number` from `reader`, which must read the file that was scanned. Returns
    /// `None` if the entry was not found, is ambiguous, or changed since the scan.
    pub fn value<R: ReadAt + ?Sized>(&self, reader: &R, number: u64) -> Option<Vec<u8>> {
        let entry = self.entries.get(&number).filter(|entry| !entry.is_ambiguous)?;
        let mut page = vec![0; self.page_bytes];
        reader.read_exact_at(&mut page, entry.page * self.page_bytes as u64).ok()?;
        let node = Node::decode(&page, entry.at, PageKind::Leaf).ok()?;
        let value = value_of(reader, &page, &node, pages_in(reader, self.page_bytes).ok()?)?;
        (xxh3_128(&value) == entry.digest).then_some(value)
    }
}

/// Reads every page of a file, and finds the entries whose number is in one of the `wanted` ranges and whose value
/// `is_plausible` accepts.
///
/// The ranges must be in ascending order. `page_bytes` is the page size of the file: see [`page_bytes()`] if
/// no meta page is valid.
///
/// Memory: one value, and the offset of each entry found.
///
/// # Errors
///
/// [`ReadError::Io`] if the length of the file cannot be read. Pages that cannot be read are skipped.
pub fn scan<R: ReadAt + ?Sized>(
    reader: &R,
    page_bytes: usize,
    wanted: &[RangeInclusive<u64>],
    is_plausible: impl Fn(&[u8]) -> bool,
) -> Result<Found, ReadError> {
    let page_count = pages_in(reader, page_bytes)?;
    let mut found = Found { page_bytes, entries: BTreeMap::new() };
    let mut page = vec![0; page_bytes];
    for number in 2..page_count {
        if reader.read_exact_at(&mut page, number * page_bytes as u64).is_err() {
            continue;
        }
        let Ok(count) = check_slots(&page, PageKind::Leaf, number) else { continue };
        for at in 0..count {
            let Ok(node) = Node::decode(&page, at, PageKind::Leaf) else { continue };
            let Ok(key) = <[u8; 8]>::try_from(&page[node.key()]) else { continue };
            let key = u64::from_le_bytes(key);
            // The ranges are in ascending order.
            let range = wanted.partition_point(|range| *range.end() < key);
            if !wanted.get(range).is_some_and(|range| range.contains(&key)) {
                continue;
            }
            let Some(value) = value_of(reader, &page, &node, page_count) else { continue };
            let digest = xxh3_128(&value);
            match found.entries.get_mut(&key) {
                Some(known) if known.digest == digest => {}
                _ if !is_plausible(&value) => {}
                Some(known) => known.is_ambiguous = true,
                None => {
                    found.entries.insert(key, Entry { page: number, at, digest, is_ambiguous: false });
                }
            }
        }
    }
    Ok(found)
}

/// Infers the page size of a file without a valid meta page, in bytes.
///
/// Each page begins with its own page number. The result is the page size for which the largest part of the
/// file matches this pattern, or `None` if no size yields any page.
///
/// # Errors
///
/// [`ReadError::Io`] if the length of the file cannot be read.
pub fn page_bytes<R: ReadAt + ?Sized>(reader: &R) -> Result<Option<usize>, ReadError> {
    let mut best = (0, None);
    let mut page_bytes = PAGE_BYTES_MIN as usize;
    while page_bytes <= PAGE_BYTES_MAX as usize {
        let mut header = [0; PAGE_HEADER_BYTES];
        let is_page = |number: &u64| {
            let read = reader.read_exact_at(&mut header, number * page_bytes as u64);
            let decoded = PageHeader::decode(&header);
            read.is_ok() && decoded.number == *number && decoded.kind().is_some()
        };
        let bytes = (2..pages_in(reader, page_bytes)?.min(SAMPLE_PAGES)).filter(is_page).count() * page_bytes;
        if bytes > best.0 {
            best = (bytes, Some(page_bytes));
        }
        page_bytes *= 2;
    }
    Ok(best.1)
}

fn pages_in<R: ReadAt + ?Sized>(reader: &R, page_bytes: usize) -> Result<u64, ReadError> {
    let byte_len = reader.byte_len().map_err(|source| ReadError::Io { page: 0, source })?;
    Ok(byte_len / page_bytes as u64)
}

/// The value of a leaf's entry. `None` if it is an overflow value whose pages have been reused.
fn value_of<R: ReadAt + ?Sized>(reader: &R, page: &[u8], node: &Node, page_count: u64) -> Option<Vec<u8>> {
    let inline = &page[node.inline()];
    if node.flags & BIG_DATA == 0 {
        return Some(inline.to_vec());
    }
    let (number, page_bytes) = (u64_at(inline, 0), page.len());
    let needed_bytes = PAGE_HEADER_BYTES + usize::try_from(node.value_bytes).ok()?;
    let count = needed_bytes.div_ceil(page_bytes) as u64;
    if number < 2 || number.checked_add(count)? > page_count {
        return None;
    }
    let mut bytes = vec![0; needed_bytes];
    reader.read_exact_at(&mut bytes, number * page_bytes as u64).ok()?;
    let header = check_header(&bytes, PageKind::Overflow, number).ok()?;
    (u64::from(header.overflow_pages) == count).then(|| bytes.split_off(PAGE_HEADER_BYTES))
}

/// Number of pages to check for the page size.
const SAMPLE_PAGES: u64 = 4096;
