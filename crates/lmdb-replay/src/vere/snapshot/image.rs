//! Checks `image.bin`, the snapshot of Vere 4.x, against the size of the heap that it records.
//!
//! The file contains the memory from its start to the end of the heap, in whole pages. It starts with the memory version.
//! In a 32-bit image, the end of the heap is the u32 at byte 48, in words of 4 bytes. Bit 0 of byte 8 marks a 64-bit image,
//! in which it is the u64 at byte 72, in words of 8 bytes. Later pages may be holes, so their zeros are no defect.

use std::io;
use std::path::Path;

use super::event::{IMAGE_VERSION, PAGE_BYTES};
use super::heap::len_and_first_page;

/// Why Vere cannot use `image.bin` in `dir`. `None` if no defect was found.
pub(in crate::vere) fn defect(dir: &Path) -> io::Result<Option<String>> {
    let (bytes, page) = len_and_first_page(&dir.join("image.bin"))?;
    let needed = heap_bytes(&page).unwrap_or(0).max(PAGE_BYTES);
    Ok(if bytes < needed {
        Some(format!("image.bin has {bytes} bytes, but the snapshot's heap needs {needed}"))
    } else if !bytes.is_multiple_of(PAGE_BYTES) {
        Some(format!("image.bin has {bytes} bytes, which is not a multiple of {PAGE_BYTES}"))
    } else {
        page.iter().all(|byte| *byte == 0).then(|| "image.bin starts with a page of zeros".to_owned())
    })
}

/// The size of the heap, or `None` if the layout is unknown.
fn heap_bytes(page: &[u8]) -> Option<u64> {
    let words = page.as_chunks().0;
    let word_at = |offset: usize| words.get(offset / 8).copied().map(u64::from_le_bytes);
    if word_at(0)? != IMAGE_VERSION {
        return None;
    }
    let is_64_bit = word_at(8)? & 1 == 1;
    Some(if is_64_bit { word_at(72)?.saturating_mul(8) } else { (word_at(48)? & 0xFFFF_FFFF) * 4 })
}
