//! Checks the files of a snapshot against the size of the heap that the snapshot records.
//!
//! `north.bin` has the heap. `south.bin` has the highest page, with the allocator's record, which Vere calls the home road.
//! The record starts with these 32-bit word addresses: parent, child, sibling, top of the stack, end of the heap, and bottom
//! of the stack. Its offset depends on the release. It has no parent, and both ends of its empty stack point to itself.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use super::event::PAGE_BYTES;

/// Why Vere cannot use `north.bin` and `south.bin` in `dir`. `None` if no defect was found, or the layout is unknown.
pub(in crate::vere) fn defect(dir: &Path) -> io::Result<Option<String>> {
    let (south_bytes, south) = len_and_first_page(&dir.join("south.bin"))?;
    let Some(heap_end) = heap_end(&south) else { return Ok(None) };
    let (north_bytes, north) = len_and_first_page(&dir.join("north.bin"))?;
    let needed = (heap_end.saturating_sub(1) * WORD_BYTES).next_multiple_of(PAGE_BYTES);
    Ok(if north_bytes < needed {
        Some(format!("north.bin has {north_bytes} bytes, but the snapshot's heap needs {needed}"))
    } else if !north_bytes.is_multiple_of(PAGE_BYTES) {
        Some(format!("north.bin has {north_bytes} bytes, which is not a multiple of {PAGE_BYTES}"))
    } else if south_bytes != PAGE_BYTES {
        Some(format!("south.bin has {south_bytes} bytes, but must have {PAGE_BYTES}"))
    } else {
        // A heap starts with the size of its first allocation.
        north.iter().all(|byte| *byte == 0).then(|| "north.bin starts with a page of zeros".to_owned())
    })
}

pub(super) fn len_and_first_page(path: &Path) -> io::Result<(u64, Vec<u8>)> {
    let file = File::open(path)?;
    let len = file.metadata()?.len();
    let mut page = Vec::new();
    file.take(PAGE_BYTES).read_to_end(&mut page)?;
    Ok((len, page))
}

fn heap_end(page: &[u8]) -> Option<u64> {
    let words: Vec<u64> = page.as_chunks().0.iter().map(|word| u32::from_le_bytes(*word).into()).collect();
    // The rest of the page has old stack frames, so the search starts at the top.
    words.windows(6).enumerate().rev().find_map(|(at, road)| {
        let [0, _, _, top, heap_end, bottom] = *road else { return None };
        (top > 0 && top == bottom && top % (PAGE_BYTES / WORD_BYTES) == at as u64).then_some(heap_end)
    })
}

const WORD_BYTES: u64 = 4;
