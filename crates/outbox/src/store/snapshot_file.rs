//! The file `snapshot`. docs/outbox-format.md has its layout.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

use samestep_emission::backlog::Backlog;
use samestep_wal::LogId;

use super::sync_directory;
use crate::error::Error;

/// Replaces the file atomically and durably.
pub(super) fn write(directory: &Path, log: LogId, metadata: &[u8], state: &[u8]) -> Result<(), Error> {
    let length = u32::try_from(metadata.len()).expect("the metadata must be small").to_le_bytes();
    let mut bytes = [MAGIC, &[VERSION], log.as_bytes(), &length, metadata, state].concat();
    bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
    let (partial, path) = (directory.join("snapshot.partial"), directory.join(NAME));
    let replace = || {
        let mut file = File::create(&partial)?;
        file.write_all(&bytes)?;
        file.sync_all()?;
        fs::rename(&partial, &path)?;
        sync_directory(directory)
    };
    replace().map_err(|error| Error::file("write", &path, error))
}

/// Returns the metadata, the backlog and the file's size. The file is durable on return.
pub(super) fn read(directory: &Path, log: LogId) -> Result<Option<(Vec<u8>, Backlog, usize)>, Error> {
    let path = directory.join(NAME);
    // A killed process may have left a rename that is not durable. A prune must not rely on it. Opening the log syncs
    // this directory too, but a reload after a failed write opens no log.
    let bytes = match fs::read(&path).and_then(|bytes| sync_directory(directory).map(|()| bytes)) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(Error::file("read", &path, error)),
    };
    decode(&path, log, &bytes).map(|(metadata, backlog)| Some((metadata, backlog, bytes.len())))
}

/// Returns the metadata and the backlog. `path` is for errors.
pub(super) fn decode(path: &Path, log: LogId, bytes: &[u8]) -> Result<(Vec<u8>, Backlog), Error> {
    let corrupt =
        || Error::corrupt(path, "the file is corrupt (a restore from its directory corrects one wrong byte)");
    let (content, checksum) = bytes.split_last_chunk().ok_or_else(corrupt)?;
    let rest =
        content.strip_prefix(MAGIC).filter(|_| u32::from_le_bytes(*checksum) == crc32fast::hash(content));
    let (&version, rest) = rest.and_then(<[u8]>::split_first).ok_or_else(corrupt)?;
    if version != VERSION {
        let problem = format!("it has format version {version}; use a newer release");
        return Err(Error::Unusable { path: path.into(), problem });
    }
    let rest =
        rest.strip_prefix(log.as_bytes()).ok_or_else(|| Error::corrupt(path, "it belongs to another log"))?;
    let (length, rest) = rest.split_first_chunk().ok_or_else(corrupt)?;
    let (metadata, state) =
        rest.split_at_checked(u32::from_le_bytes(*length) as usize).ok_or_else(corrupt)?;
    let backlog = Backlog::restore(state).map_err(|error| Error::corrupt(path, error))?;
    Ok((metadata.to_vec(), backlog))
}

/// A dangling link counts, because its volume may not be mounted.
pub(super) fn exists(directory: &Path) -> bool {
    directory.join(NAME).symlink_metadata().is_ok()
}

pub(super) const NAME: &str = "snapshot";
const MAGIC: &[u8] = b"samestep store";
const VERSION: u8 = 1;
