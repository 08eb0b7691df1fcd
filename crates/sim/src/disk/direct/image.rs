//! Disks that are filled once, and from which many runs start.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use crate::disk::tree::Tree;
use crate::disk::tree::copy::ImageEntry;
use crate::disk::{Disk, Disks, StoredTree};
use crate::kernel::NodeId;

/// The files of a disk, from which the servers of many runs start: see [`Node::disk`](crate::Node::disk).
///
/// An image stores directories, files, links, modes and owners, but no timestamps. All runs share its bytes,
/// and a run copies only the parts that it writes. Clones are cheap.
#[derive(Clone)]
pub struct DiskImage {
    pub(in crate::disk) tree: Arc<Tree>,
    /// Shows in a replay line whether the image has changed.
    digest: u64,
    /// The losses of the run that the image is from, if that run kept its faults.
    pub(crate) losses: Arc<[Loss]>,
}

/// A file or a directory that a power cut has changed.
#[derive(Clone, Debug)]
pub struct Loss {
    /// The time of the power cut.
    pub time: Duration,
    /// The number of the node that lost power.
    pub node: usize,
    /// The path on the disk.
    pub path: PathBuf,
    /// The differences from the state that the program saw, in words.
    pub effects: Vec<String>,
    /// The last sync and the calls that it did not cover, each with the time of its return.
    pub calls: Vec<(Duration, String)>,
    /// Number of calls after the first that are left out.
    pub omitted_count: usize,
}

impl DiskImage {
    /// All directory entries. Each directory comes before its children.
    pub(crate) fn entries(&self) -> impl Iterator<Item = ImageEntry> {
        self.tree.image_entries()
    }

    /// Appends the contents of all files to `bytes`, and returns the rest of the image.
    pub(crate) fn store(&self, bytes: &mut Vec<u8>) -> StoredTree {
        self.tree.store(bytes)
    }

    /// The inverse of [`Self::store`].
    pub(crate) fn load(stored: StoredTree, bytes: &[u8]) -> Self {
        let tree = Tree::load(stored, bytes);
        Self { digest: tree.digest(), tree: Arc::new(tree), losses: Arc::default() }
    }
}

impl Disks {
    /// The files of a node as its programs see them, synced or not.
    pub(crate) fn image(&self, node: NodeId) -> DiskImage {
        let Disk { tree, call_log, .. } = &self.nodes[node.0 as usize];
        DiskImage {
            tree: Arc::new(tree.durable_copy(tree)),
            digest: tree.digest(),
            losses: call_log.losses[..].into(),
        }
    }

    /// Fills the disk of a node that has not run yet.
    pub(crate) fn load(&mut self, node: NodeId, image: &DiskImage) {
        let disk = &mut self.nodes[node.0 as usize];
        disk.image = Some(Arc::clone(&image.tree));
        disk.wipe();
    }
}

impl fmt::Debug for DiskImage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "DiskImage({:016x})", self.digest)
    }
}
