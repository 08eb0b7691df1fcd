//! The versions of formats that this crate may change, copy or judge.

use std::io;
use std::path::{Path, PathBuf};

use samestep_lmdb_log::{DataFile, Layout, OpenError};

use crate::links;
use crate::vere::meta::{DISK_VERSION_MAX, TABLE};
use crate::vere::survey::{EPOC_BYTES_MAX, EPOC_FILE, EPOCH_VERSION_MAX};
use crate::vere::text::TextFile;

/// A version that is newer than this crate knows. The fields are those of `Refusal::UnknownVersion`.
pub(super) struct Newer {
    pub(super) path: PathBuf,
    pub(super) what: &'static str,
    pub(super) found: u64,
    pub(super) known: u8,
}

/// Whether [`newer_in`] or [`other_platform`] finds a format that this crate cannot judge.
pub(crate) fn has_unknown_format(dir: &Path) -> bool {
    matches!(newer_in(dir), Ok(Some(_))) || other_platform(dir).is_some()
}

/// The kind of host that wrote the data file in `dir`, if this crate cannot read its format.
pub(crate) fn other_platform(dir: &Path) -> Option<&'static str> {
    match DataFile::open(dir.join(Layout::VERE.data_file)) {
        Err(OpenError::OtherPlatform { platform }) => Some(platform),
        _ => None,
    }
}

/// The disk version of the data file in `dir`, if it is newer than this crate knows.
pub(crate) fn newer_disk_version(dir: &Path) -> Option<u64> {
    disk_version(&dir.join(Layout::VERE.data_file)).filter(|found| *found > u64::from(DISK_VERSION_MAX))
}

/// LMDB's data version of the data file in `dir`, if it is newer than this crate knows.
pub(super) fn newer_lmdb_version(dir: &Path) -> Option<u32> {
    match DataFile::open(dir.join(Layout::VERE.data_file)) {
        Err(OpenError::NewerVersion { found }) => Some(found),
        _ => None,
    }
}

/// The version in the `text` of an `epoc.txt`, if it is newer than this crate knows.
pub(super) fn newer_epoch_version(text: &str) -> Option<u64> {
    leading_number(text).filter(|found| *found > u64::from(EPOCH_VERSION_MAX))
}

/// Checks the files directly in `dir`, which is a log or an epoch. A corrupt version is ignored. A dangling link is an
/// error, because it hides a version.
pub(super) fn newer_in(dir: &Path) -> io::Result<Option<Newer>> {
    let path = dir.join(Layout::VERE.data_file);
    links::follow(&path)?;
    if let Some(found) = newer_lmdb_version(dir) {
        return Ok(Some(Newer { path, what: "LMDB data", found: found.into(), known: 1 }));
    }
    if let Some(found) = newer_disk_version(dir) {
        return Ok(Some(Newer { path, what: "disk", found, known: DISK_VERSION_MAX }));
    }
    let path = dir.join(EPOC_FILE);
    let found = read_epoc(&path)?.text().and_then(newer_epoch_version);
    Ok(found.map(|found| Newer { path, what: "epoch", found, known: EPOCH_VERSION_MAX }))
}

/// Reads an `epoc.txt`. Only a newer version may be longer than the known releases of Vere accept.
pub(super) fn read_epoc(path: &Path) -> io::Result<TextFile> {
    let file = TextFile::read(path, NEWER_EPOC_BYTES_MAX)?;
    if file.text().and_then(newer_epoch_version).is_some() {
        return Ok(file);
    }
    TextFile::read(path, EPOC_BYTES_MAX)
}

/// Formats a version that was found. A version that does not fit is read as `u64::MAX`.
pub(super) fn version_text(found: u64) -> String {
    format!("{found}{}", if found == u64::MAX { " or higher" } else { "" })
}

/// The number at the start of a version: 3 for `3.1`. `u64::MAX` if it does not fit.
fn leading_number(text: &str) -> Option<u64> {
    let digits = text.split(|char: char| !char.is_ascii_digit()).next()?;
    (!digits.is_empty()).then(|| digits.parse().unwrap_or(u64::MAX))
}

/// The disk version in META, even if it is unknown.
fn disk_version(path: &Path) -> Option<u64> {
    let file = DataFile::open(path).ok()?;
    let pairs = file.pairs(file.table(TABLE.as_bytes()).ok()??).ok()?;
    let (_, value) = pairs.into_iter().find(|(key, _)| key == b"version")?;
    let mut bytes = [0; 8];
    // No known version is longer than 8 bytes.
    let Some(start) = bytes.get_mut(..value.len()) else { return Some(u64::MAX) };
    start.copy_from_slice(&value);
    Some(u64::from_le_bytes(bytes))
}

/// Maximum length of an `epoc.txt` with a newer version. A longer file counts as corrupt.
const NEWER_EPOC_BYTES_MAX: u64 = 4096;
