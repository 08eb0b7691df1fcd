//! Detects that a node's directory is a copy, and so perhaps an older state of that node.
//!
//! No copy preserves the time at which a file was created. So a node stores the creation times of its empty file
//! `anchor` and of its directory `raft`. It replaces the file at each start and stop, and while its log grows. That also
//! reveals a copy over the existing files.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::time::UNIX_EPOCH;

use super::{Store, sync_directory};
use crate::error::Error;

impl Store {
    /// Whether the directory was copied since [`Self::renew_anchor`]. `None` if it has no anchor.
    pub(crate) fn is_copy(&self) -> Result<Option<bool>, Error> {
        // The slot has two stamps during a renewal. It is absent in files that precede the first anchor.
        let stored = self.node_state(ANCHOR_SLOT);
        match stamp(&self.directory, NAME) {
            Ok(found) => {
                Ok(Some(stored.is_none_or(|stored| stored.chunks(found.len()).all(|stamp| stamp != found))))
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(Error::io("read its file `anchor`", error)),
        }
    }

    /// Makes the directory the original, and syncs the log.
    pub(crate) fn renew_anchor(&mut self) -> Result<(), Error> {
        let (directory, failed) = (&self.directory, |error| Error::io("write its file `anchor`", error));
        let _may_be_missing = fs::remove_file(directory.join(PARTIAL));
        // The sync keeps the metadata of the empty file. Our disk models keep it with the directory entry.
        File::create(directory.join(PARTIAL)).and_then(|file| file.sync_all()).map_err(failed)?;
        let (old, new) =
            (stamp(directory, NAME).unwrap_or_default(), stamp(directory, PARTIAL).map_err(failed)?);
        self.set_node_state(ANCHOR_SLOT, [old, new.clone()].concat())?;
        fs::rename(directory.join(PARTIAL), directory.join(NAME)).map_err(failed)?;
        sync_directory(directory).map_err(failed)?;
        self.set_node_state(ANCHOR_SLOT, new)?;
        self.anchored_at = self.wal.next_index();
        Ok(())
    }

    /// Renews the anchor if the log has grown, so that a copy of the running node becomes recognizable.
    pub(crate) fn follow_log_with_anchor(&mut self) {
        if self.anchored_at != self.wal.next_index()
            && let Err(error) = self.renew_anchor()
        {
            tracing::warn!(error = error.chain(), "node cannot renew its anchor");
        }
    }
}

fn stamp(directory: &Path, anchor: &str) -> io::Result<Vec<u8>> {
    let [anchor, raft] = [anchor, "raft"].map(|name| fs::metadata(directory.join(name)));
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
const PARTIAL: &str = "anchor.partial";
const ANCHOR_SLOT: u16 = 3;
