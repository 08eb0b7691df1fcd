//! Detects that a node's directory is a copy, and so perhaps an older state of that node.
//!
//! No copy preserves the time at which a file was created. So a node stores the creation times of its empty file
//! `anchor` and of its directory `raft`. Each start replaces the file, which also reveals a copy over the existing
//! files.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::time::UNIX_EPOCH;

use super::Store;
use crate::error::Error;

impl Store {
    /// Whether the directory was copied since [`Self::renew_anchor`]. `None` if it has no anchor.
    pub(crate) fn is_copy(&self) -> Result<Option<bool>, Error> {
        // The slot is empty during a renewal. It is absent in files that precede the first anchor.
        let stored = self.node_state(ANCHOR_SLOT);
        match stamp(&self.directory) {
            Ok(found) => Ok(Some(stored.is_none_or(|stored| !stored.is_empty() && stored != found))),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(Error::io("read its file `anchor`", error)),
        }
    }

    /// Makes the directory the original.
    pub(crate) fn renew_anchor(&self) -> Result<(), Error> {
        self.set_node_state(ANCHOR_SLOT, Vec::new())?;
        let partial = self.directory.join("anchor.partial");
        let replace = || {
            File::create(&partial)?.sync_all()?;
            fs::rename(&partial, self.directory.join(NAME))?;
            File::open(&self.directory)?.sync_all()?;
            stamp(&self.directory)
        };
        self.set_node_state(
            ANCHOR_SLOT,
            replace().map_err(|error| Error::io("write its file `anchor`", error))?,
        )
    }
}

fn stamp(directory: &Path) -> io::Result<Vec<u8>> {
    let [anchor, raft] = [NAME, "raft"].map(|name| fs::metadata(directory.join(name)));
    Ok([birth(&anchor?), birth(&raft?)].map(u128::to_le_bytes).concat())
}

/// The creation time in nanoseconds, or the inode number if the file system has no such time.
fn birth(metadata: &fs::Metadata) -> u128 {
    #[cfg(unix)]
    let inode = std::os::unix::fs::MetadataExt::ino(metadata);
    #[cfg(not(unix))]
    let inode = 0_u64;
    let created = metadata.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    created.map_or(inode.into(), |since| since.as_nanos())
}

const NAME: &str = "anchor";
const ANCHOR_SLOT: u16 = 3;
