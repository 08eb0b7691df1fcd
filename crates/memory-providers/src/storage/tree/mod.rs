//! Directories and files, each with its current state and its state after a power cut.

mod durability;
mod entries;
mod holes;
mod node;

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::SystemTime;

use samestep_provider_traits::simulator::User;
use samestep_provider_traits::{Access, Attributes, Creation, DirEntry, Metadata, OpenOptions, Space};

use crate::time::WALL_CLOCK_START;
use durability::Move;
use node::{Entries, FileNode, Kind, Node, READ, SEARCH, Stat, WRITE};

/// Identifies a directory or file, independently of its name.
pub(super) type NodeId = u64;

/// A directory, and a name in it.
type Name = (NodeId, OsString);

pub(super) struct Tree {
    nodes: BTreeMap<NodeId, Node>,
    next_node: NodeId,
    capacity_bytes: u64,
    /// Renames between two directories, neither of which was synced since.
    moves: Vec<Move>,
    pub(super) preloaded: BTreeSet<PathBuf>,
    /// The wall clock, for time stamps.
    pub(super) now: SystemTime,
    /// The user of the current operation.
    pub(super) user: Option<Rc<User>>,
}

impl Tree {
    pub(super) fn new() -> Self {
        let now = SystemTime::UNIX_EPOCH + WALL_CLOCK_START;
        let mut root = Node::directory(DIRECTORY_MODE, now);
        // The `..` of the root is the root.
        root.stat_mut().links += 1;
        Self {
            nodes: [(ROOT, root)].into(),
            next_node: ROOT + 1,
            capacity_bytes: u64::MAX,
            moves: Vec::new(),
            preloaded: BTreeSet::new(),
            now,
            user: None,
        }
    }

    pub(super) fn set_capacity(&mut self, bytes: u64) {
        self.capacity_bytes = bytes;
    }

    /// The node at `path`. All hard links to a file have the same one.
    pub(super) fn find(&self, path: &Path) -> io::Result<NodeId> {
        self.find_entry(path).map(|node| self.resolve(node))
    }

    /// Returns the file at `path`, which must be writable, and creates an empty one if there is none.
    pub(super) fn find_or_create(&mut self, path: &Path) -> io::Result<NodeId> {
        let options = OpenOptions::read_write();
        match self.find(path) {
            Ok(node) => self.permit_open(node, options).map(|()| node),
            Err(error) if error.kind() == ErrorKind::NotFound => self.create(path, options.mode_bits()),
            Err(error) => Err(error),
        }
    }

    /// Checks that an existing node can be opened with `options`.
    pub(super) fn permit_open(&self, node: NodeId, options: OpenOptions) -> io::Result<()> {
        let Node::File(file) = &self.nodes[&node] else { return Err(ErrorKind::IsADirectory.into()) };
        if !matches!(file.kind, Kind::Regular) {
            return Err(io::Error::new(ErrorKind::InvalidInput, "a link, FIFO or socket cannot be opened"));
        }
        let truncates = if options.creation() == Creation::Empty { WRITE } else { 0 };
        self.permit(node, truncates | if options.access() == Access::Read { READ } else { WRITE })
    }

    pub(super) fn read_link(&self, path: &Path) -> io::Result<PathBuf> {
        match &self.nodes[&self.find(path)?] {
            Node::File(FileNode { kind: Kind::Symlink(target), .. }) => Ok(target.clone()),
            _ => Err(io::Error::new(ErrorKind::InvalidInput, "the entry is not a symbolic link")),
        }
    }

    pub(super) fn set_attributes(&mut self, node: NodeId, attributes: Attributes) {
        self.stat_mut(node).set(attributes);
        self.stat_mut(node).changed = attributes.changed.unwrap_or(self.now);
    }

    pub(super) fn write(&mut self, node: NodeId, bytes: &[u8], offset: u64) -> io::Result<usize> {
        if bytes.is_empty() {
            return Ok(0);
        }
        let offset = usize::try_from(offset).map_err(|_| ErrorKind::FileTooLarge)?;
        let end = offset.checked_add(bytes.len()).ok_or(ErrorKind::FileTooLarge)?;
        let end = end.min(self.len_max(node));
        let Some(fits) = end.checked_sub(offset).filter(|fits| *fits > 0) else {
            return Err(ErrorKind::StorageFull.into());
        };
        let file = self.file_mut(node);
        if file.bytes.len() < end {
            file.grow(end)?;
        }
        file.bytes[offset..end].copy_from_slice(&bytes[..fits]);
        file.holes.fill(offset as u64..end as u64);
        self.touch(node);
        Ok(fits)
    }

    pub(super) fn set_len(&mut self, node: NodeId, len: u64) -> io::Result<()> {
        let len = usize::try_from(len).map_err(|_| ErrorKind::FileTooLarge)?;
        if len > self.len_max(node) {
            return Err(ErrorKind::StorageFull.into());
        }
        let file = self.file_mut(node);
        if file.bytes.len() < len {
            file.grow(len)?;
        }
        file.bytes.truncate(len);
        file.holes.truncate(len as u64);
        self.touch(node);
        Ok(())
    }

    pub(super) fn sync_file(&mut self, node: NodeId) {
        let file = self.file_mut(node);
        file.durable.clone_from(&file.bytes);
    }

    pub(super) fn open(&mut self, node: NodeId) {
        self.file_mut(node).open_count += 1;
    }

    pub(super) fn open_count(&mut self, node: NodeId) -> usize {
        self.file_mut(node).open_count
    }

    pub(super) fn close(&mut self, node: NodeId) {
        self.file_mut(node).open_count -= 1;
        self.forget_if_unused(node);
    }

    pub(super) fn lock(&mut self, node: NodeId) -> io::Result<()> {
        self.open(node);
        if std::mem::replace(&mut self.file_mut(node).is_locked, true) {
            self.close(node);
            return Err(ErrorKind::WouldBlock.into());
        }
        Ok(())
    }

    pub(super) fn unlock(&mut self, node: NodeId) {
        self.file_mut(node).is_locked = false;
        self.close(node);
    }

    pub(super) fn bytes(&self, node: NodeId) -> &[u8] {
        match &self.nodes[&node] {
            Node::File(file) => &file.bytes,
            Node::Dir { .. } => unreachable!("an open node must be a file"),
        }
    }

    pub(super) fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        let directory = self.find(path)?;
        let entries = self.entries(directory)?;
        self.permit(directory, READ)?;
        let entry = |(name, node): (&OsString, &NodeId)| DirEntry {
            name: name.clone(),
            kind: self.metadata(self.resolve(*node)).kind,
        };
        Ok(entries.iter().map(entry).collect())
    }

    pub(super) fn metadata(&self, node: NodeId) -> Metadata {
        let mut metadata = self.nodes[&node].metadata();
        // Inode numbers are never 0.
        metadata.id = Some(node + 1);
        metadata
    }

    pub(super) fn space(&self) -> Space {
        let used: u64 = self.nodes.values().map(Node::stored_bytes).sum();
        Space::new(self.capacity_bytes, self.capacity_bytes.saturating_sub(used))
    }

    /// Maximum length of the file, given the free space.
    fn len_max(&self, node: NodeId) -> usize {
        let len = self.bytes(node).len();
        len.saturating_add(usize::try_from(self.space().available).unwrap_or(usize::MAX))
    }

    /// The node that the entry at `path` names. For a hard link, this is the alias.
    fn find_entry(&self, path: &Path) -> io::Result<NodeId> {
        path.iter().try_fold(ROOT, |directory, name| {
            Ok(self.look_up(directory, name)?.ok_or(ErrorKind::NotFound)?)
        })
    }

    fn look_up(&self, directory: NodeId, name: &OsStr) -> io::Result<Option<NodeId>> {
        let entries = self.entries(directory)?;
        self.permit(directory, SEARCH)?;
        Ok(entries.get(name).copied())
    }

    /// The original of a hard link, or else `node` itself.
    fn resolve(&self, node: NodeId) -> NodeId {
        self.nodes[&node].original().unwrap_or(node)
    }

    fn is_directory(&self, node: NodeId) -> bool {
        matches!(self.nodes[&node], Node::Dir { .. })
    }

    fn permit(&self, node: NodeId, permissions: u32) -> io::Result<()> {
        self.nodes[&node].stat().permit(self.user.as_deref(), permissions)
    }

    fn touch(&mut self, node: NodeId) {
        self.stat_mut(node).modified = self.now;
        self.stat_mut(node).changed = self.now;
    }

    fn stat_mut(&mut self, node: NodeId) -> &mut Stat {
        self.nodes.get_mut(&node).expect("a node must exist while it has a link or is open").stat_mut()
    }

    fn entries(&self, dir: NodeId) -> io::Result<&Entries> {
        match &self.nodes[&dir] {
            Node::Dir { entries, .. } => Ok(entries),
            Node::File(_) => Err(ErrorKind::NotADirectory.into()),
        }
    }

    fn entries_mut(&mut self, directory: NodeId) -> &mut Entries {
        match self.nodes.get_mut(&directory) {
            Some(Node::Dir { entries, .. }) => entries,
            _ => unreachable!("a directory must exist while an entry leads to it"),
        }
    }

    fn durable_mut(&mut self, dir: NodeId) -> &mut Entries {
        match self.nodes.get_mut(&dir) {
            Some(Node::Dir { durable, .. }) => durable,
            _ => unreachable!("a directory must exist while an entry or a move leads to it"),
        }
    }

    fn file_mut(&mut self, node: NodeId) -> &mut FileNode {
        match self.nodes.get_mut(&node) {
            Some(Node::File(file)) => file,
            _ => unreachable!("a file must exist while it is open"),
        }
    }
}

const ROOT: NodeId = 0;
const DIRECTORY_MODE: u32 = 0o755;
