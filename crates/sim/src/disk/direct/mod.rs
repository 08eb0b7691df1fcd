//! Access to the tree of a disk without an operation, and the users of operations.

pub(super) mod image;

use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use samestep_provider_traits::simulator::{Contents, Layout, User};
use samestep_provider_traits::{Attributes, DirEntry, FileKind, Metadata};

use super::tree::Tree;
use super::{Disks, FileId, is_gone};
use crate::kernel::NodeId;

/// An index into the users of a disk.
#[derive(Clone, Copy, Debug)]
pub(crate) struct UserId(pub(super) u32);

impl Disks {
    /// Returns the same id for equal users.
    pub(crate) fn user_id(&mut self, node: NodeId, user: &User) -> UserId {
        let users = &mut self.nodes[node.0 as usize].users;
        let index = users.iter().position(|known| **known == *user).unwrap_or_else(|| {
            users.push(Arc::new(user.clone()));
            users.len() - 1
        });
        UserId(u32::try_from(index).expect("a disk must have fewer than 2^32 users"))
    }

    pub(crate) fn metadata(&mut self, node: NodeId, path: &Path) -> Option<Metadata> {
        self.as_root(node, |tree| tree.find(path).ok().map(|inode| tree.metadata(inode)))
    }

    pub(crate) fn list(&mut self, node: NodeId, path: &Path) -> Vec<DirEntry> {
        self.as_root(node, |tree| tree.list(path).unwrap_or_default())
    }

    pub(crate) fn has_bytes(&mut self, node: NodeId, path: &Path, bytes: &[u8]) -> bool {
        self.as_root(node, |tree| {
            let is_candidate =
                |found: Metadata| found.kind == FileKind::File && found.len == bytes.len() as u64;
            tree.find(path).ok().filter(|inode| is_candidate(tree.metadata(*inode))).is_some_and(|inode| {
                let mut found = vec![0; bytes.len()];
                tree.file(inode).contents.read(0, &mut found);
                found == bytes
            })
        })
    }

    /// `None` if the file's node has gone down.
    pub(crate) fn layout(&mut self, file: FileId, window_bytes: u64) -> Option<Layout> {
        let disk = &mut self.nodes[file.node.0 as usize];
        let inode = disk.handle_mut(file)?.inode;
        let contents = &disk.tree.file(inode).contents;
        Some(Layout { length: contents.len(), windows: contents.used_windows(window_bytes) })
    }

    /// The first bytes from `offset` on that are not in a hole.
    pub(crate) fn extent(&mut self, file: FileId, offset: u64) -> Option<Range<u64>> {
        let disk = &mut self.nodes[file.node.0 as usize];
        let inode = disk.handle_mut(file)?.inode;
        let extent = disk.tree.file(inode).contents.extents().iter().find(|it| it.end > offset)?;
        Some(extent.start.max(offset)..extent.end)
    }

    pub(crate) fn punch(&mut self, file: FileId, range: &Range<u64>) {
        let disk = &mut self.nodes[file.node.0 as usize];
        if let Some(inode) = disk.handle_mut(file).map(|handle| handle.inode) {
            disk.tree.file_mut(inode).contents.punch(range);
        }
    }

    pub(crate) fn link_count(&mut self, file: FileId) -> Option<u64> {
        let disk = &mut self.nodes[file.node.0 as usize];
        let inode = disk.handle_mut(file)?.inode;
        disk.tree.metadata(inode).links
    }

    pub(crate) fn is_exclusive(&mut self, file: FileId) -> bool {
        let disk = &mut self.nodes[file.node.0 as usize];
        let Some(inode) = disk.handle_mut(file).map(|handle| handle.inode) else { return false };
        disk.handles.iter().flatten().filter(|handle| handle.inode == inode && !handle.is_closed).count() == 1
    }

    pub(crate) fn was_preloaded(&self, node: NodeId, path: &Path) -> bool {
        self.nodes[node.0 as usize].tree.preloaded.contains(path)
    }

    /// Adds a durable entry at the wall-clock time `now`.
    pub(crate) fn preload(
        &mut self,
        (node, boot): (NodeId, u32),
        now: SystemTime,
        path: &Path,
        contents: Contents<'_>,
        attributes: Attributes,
    ) -> io::Result<()> {
        let disk = &mut self.nodes[node.0 as usize];
        if !disk.is_up || disk.boot != boot {
            return Err(is_gone());
        }
        (disk.tree.now, disk.free_bytes_min) = (now, 0);
        let next_inode = disk.tree.next_inode;
        disk.tree.preload(path, contents, attributes)?;
        disk.record_preload(next_inode, path, contents, attributes)
    }

    fn as_root<R>(&mut self, node: NodeId, read: impl FnOnce(&Tree) -> R) -> R {
        let tree = &mut self.nodes[node.0 as usize].tree;
        tree.user = Some(Arc::new(User::root()));
        let result = read(tree);
        tree.user = None;
        result
    }
}
