//! Reads the number of the last event from a snapshot of Vere's memory.
//!
//! The files are images of memory, and otherwise opaque. In all layouts of the supported releases, a record at a fixed
//! offset has this number and the version of the layout. If the version is unknown, so is the number.
//!
//! - Memory versions 2 (Vere 2.x), 3 and 4 (3.x): the last 24 bytes of the highest page, which is the first 16 KiB of
//!   `south.bin`: `event u64 | two words | kernel u32 | version u32`.
//! - Memory version 5 (Vere 4.x): the first 24 bytes of `image.bin`: `version u64 | two words | event u64`.
//!
//! Source: snapshots of known events, written by Vere 3.0 and 4.5.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

/// The last event that the snapshot in `dir` includes, or `None` if there is no snapshot or its layout is unknown.
pub(in crate::vere) fn of(dir: &Path) -> io::Result<Option<u64>> {
    if let Some(bytes) = read(&dir.join("image.bin"), 0)? {
        return Ok((word(&bytes, 0) == IMAGE_VERSION).then(|| word(&bytes, 16)));
    }
    let Some(bytes) = read(&dir.join("south.bin"), PAGE_BYTES - RECORD_BYTES as u64)? else {
        return Ok(None);
    };
    let (kernel, version) = (word(&bytes, 16) & 0xFFFF_FFFF, word(&bytes, 16) >> 32);
    // A kernel is a cell, and those have the two highest bits set.
    let is_known = SOUTH_VERSIONS.contains(&version) && kernel >> 30 == 3;
    Ok(is_known.then(|| word(&bytes, 0)))
}

/// Reads the record at `offset` of the file at `path`. Returns `None` if the file does not have it.
fn read(path: &Path, offset: u64) -> io::Result<Option<[u8; RECORD_BYTES]>> {
    let file = match File::open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    let mut bytes = [0; RECORD_BYTES];
    match file.read_exact_at(&mut bytes, offset) {
        Ok(()) => Ok(Some(bytes)),
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(None),
        Err(error) => Err(error),
    }
}

fn word(bytes: &[u8; RECORD_BYTES], at: usize) -> u64 {
    let mut word = [0; 8];
    word.copy_from_slice(&bytes[at..at + 8]);
    u64::from_le_bytes(word)
}

const RECORD_BYTES: usize = 24;
/// The page size in snapshots, on every machine.
pub(super) const PAGE_BYTES: u64 = 16 * 1024;
pub(super) const IMAGE_VERSION: u64 = 5;
const SOUTH_VERSIONS: [u64; 3] = [2, 3, 4];
