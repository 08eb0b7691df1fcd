//! Operations that add, move and remove directory entries.

use std::ffi::OsString;
use std::io::{self, ErrorKind};
use std::path::Path;

use samestep_provider_traits::{Attributes, NewEntry, simulator};

use super::durability::Move;
use super::node::{Kind, Node, SEARCH, WRITE};
use super::{DIRECTORY_MODE, Name, NodeId, ROOT, Tree};

impl Tree {
    /// Creates an empty file at `path`.
    pub(in crate::storage) fn create(&mut self, path: &Path, mode: u32) -> io::Result<NodeId> {
        let name = self.free_name(path)?;
        Ok(self.add(&name, self.new_file(Kind::Regular, mode)))
    }

    pub(in crate::storage) fn create_entry(&mut self, path: &Path, entry: &NewEntry) -> io::Result<()> {
        let node = match entry {
            NewEntry::Directory { mode } => Node::directory(*mode, self.now),
            NewEntry::HardLink { original } => self.new_file(Kind::Alias(self.find(original)?), 0),
            NewEntry::Symlink { target } => self.new_file(Kind::Symlink(target.clone()), 0o777),
            NewEntry::Fifo { mode } => self.new_file(Kind::Fifo, *mode),
            NewEntry::Socket { mode } => self.new_file(Kind::Socket, *mode),
            _ => return Err(ErrorKind::Unsupported.into()),
        };
        let name = self.free_name(path)?;
        if node.original().is_some_and(|original| self.is_directory(original)) {
            return Err(ErrorKind::PermissionDenied.into());
        }
        self.add(&name, node);
        Ok(())
    }

    pub(in crate::storage) fn create_dir_all(&mut self, path: &Path) -> io::Result<()> {
        let mut directory = ROOT;
        for name in path {
            directory = if let Some(node) = self.look_up(directory, name)? {
                node
            } else {
                self.permit(directory, WRITE)?;
                self.add(&(directory, name.to_owned()), Node::directory(DIRECTORY_MODE, self.now))
            };
        }
        self.entries(directory).map(|_| ())
    }

    /// Adds a durable entry, as if it had been there before the first boot.
    pub(in crate::storage) fn preload(
        &mut self,
        path: &Path,
        contents: simulator::Contents<'_>,
        attributes: Attributes,
    ) -> io::Result<()> {
        if self.preloaded.contains(path) {
            return Ok(());
        }
        let (mut directory, mut names) = (ROOT, path.iter().peekable());
        while let Some(name) = names.next() {
            if let Some(node) = self.entries(directory)?.get(name) {
                directory = *node;
                continue;
            }
            let name = (directory, name.to_owned());
            // The program has removed or renamed an entry of this name, which would have been the preloaded one.
            if self.durable_mut(directory).contains_key(&name.1) {
                break;
            }
            let is_last = names.peek().is_none();
            let id = self.allocate(match contents {
                simulator::Contents::File(bytes) if is_last => {
                    Node::file(Kind::Regular, bytes.to_vec(), FILE_MODE, self.now)
                }
                simulator::Contents::Symlink(target) if is_last => {
                    self.new_file(Kind::Symlink(target.into()), 0o777)
                }
                simulator::Contents::HardLink(original) if is_last => {
                    self.new_file(Kind::Alias(self.find(original)?), 0)
                }
                _ => Node::directory(DIRECTORY_MODE, self.now),
            });
            if is_last {
                self.set_attributes(id, attributes);
            }
            self.durable_mut(directory).insert(name.1.clone(), id);
            self.entries_mut(directory).insert(name.1, id);
            self.count_link(directory, id, 1);
            directory = id;
        }
        self.preloaded.insert(path.to_owned());
        Ok(())
    }

    pub(in crate::storage) fn rename(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        let node = self.find_entry(from)?;
        let (from_name, to_name) = (self.split(from)?, self.split(to)?);
        if to.starts_with(from) && to != from {
            let message =
                format!("directory {} cannot be moved into itself, to {}", from.display(), to.display());
            return Err(io::Error::new(ErrorKind::InvalidInput, message));
        }
        let replaced = self.look_up(to_name.0, &to_name.1)?;
        if replaced.is_some_and(|replaced| self.resolve(replaced) == self.resolve(node)) {
            return Ok(());
        }
        self.permit_move(node, &from_name, &to_name)?;
        match replaced.map(|replaced| (self.is_directory(node), self.is_directory(replaced))) {
            Some((false, true)) => return Err(ErrorKind::IsADirectory.into()),
            Some((true, false)) => return Err(ErrorKind::NotADirectory.into()),
            Some((true, true)) => self.remove_dir(to)?,
            Some((false, false)) | None => {}
        }
        self.set_entry(&from_name, None);
        let replaced = self.set_entry(&to_name, Some(node));
        if from_name.0 != to_name.0 {
            self.moves.push(Move { from: from_name.0, to: to_name.0, node, partner: None });
        }
        if let Some(replaced) = replaced {
            self.forget_if_unused(replaced);
        }
        Ok(())
    }

    pub(in crate::storage) fn exchange(&mut self, a: &Path, b: &Path) -> io::Result<()> {
        let (a_node, b_node) = (self.find_entry(a)?, self.find_entry(b)?);
        if self.resolve(a_node) == self.resolve(b_node) {
            return Ok(());
        }
        if a.starts_with(b) || b.starts_with(a) {
            return Err(io::Error::new(ErrorKind::InvalidInput, "a directory cannot be moved into itself"));
        }
        let (a, b) = (self.split(a)?, self.split(b)?);
        self.permit_move(a_node, &a, &b)?;
        self.permit_move(b_node, &b, &a)?;
        self.set_entry(&a, Some(b_node));
        self.set_entry(&b, Some(a_node));
        self.moves.push(Move { from: a.0, to: b.0, node: a_node, partner: Some(b_node) });
        self.moves.push(Move { from: b.0, to: a.0, node: b_node, partner: Some(a_node) });
        Ok(())
    }

    pub(in crate::storage) fn remove(&mut self, path: &Path) -> io::Result<()> {
        let (node, name) = (self.find_entry(path)?, self.split(path)?);
        self.permit(name.0, WRITE)?;
        if self.is_directory(node) {
            return Err(ErrorKind::IsADirectory.into());
        }
        self.set_entry(&name, None);
        self.forget_if_unused(node);
        Ok(())
    }

    pub(in crate::storage) fn remove_dir(&mut self, path: &Path) -> io::Result<()> {
        let node = self.find_entry(path)?;
        if node != ROOT {
            self.permit(self.split(path)?.0, WRITE)?;
        }
        if !self.entries(node)?.is_empty() {
            return Err(ErrorKind::DirectoryNotEmpty.into());
        }
        if node == ROOT {
            return Err(ErrorKind::ResourceBusy.into());
        }
        let name = self.split(path)?;
        self.set_entry(&name, None);
        Ok(())
    }

    /// Changes the link counts for an entry of `directory`. The `..` of a subdirectory is a link, too.
    pub(super) fn count_link(&mut self, directory: NodeId, node: NodeId, change: i64) {
        for id in
            [Some(self.resolve(node)), self.is_directory(node).then_some(directory)].into_iter().flatten()
        {
            let links = &mut self.stat_mut(id).links;
            *links = links.checked_add_signed(change).expect("each entry must be counted as a link");
        }
    }

    fn permit_move(&self, node: NodeId, from: &Name, to: &Name) -> io::Result<()> {
        self.permit(from.0, WRITE)?;
        self.permit(to.0, WRITE)?;
        // A move to another parent rewrites `..`.
        if self.is_directory(node) && from.0 != to.0 { self.permit(node, WRITE) } else { Ok(()) }
    }

    /// Checks that an entry may be added at `path`.
    fn free_name(&self, path: &Path) -> io::Result<Name> {
        if self.find_entry(path).is_ok() {
            return Err(ErrorKind::AlreadyExists.into());
        }
        let name = self.split(path)?;
        self.permit(name.0, WRITE | SEARCH)?;
        Ok(name)
    }

    /// The parent directory of `path`, and the name in that directory.
    fn split(&self, path: &Path) -> io::Result<Name> {
        let name = path.file_name().map(OsString::from).ok_or(ErrorKind::IsADirectory)?;
        let directory = self.find_entry(path.parent().unwrap_or(Path::new("")))?;
        self.entries(directory)?;
        Ok((directory, name))
    }

    fn new_file(&self, kind: Kind, mode: u32) -> Node {
        Node::file(kind, Vec::new(), mode, self.now)
    }

    fn allocate(&mut self, node: Node) -> NodeId {
        let id = self.next_node;
        self.next_node += 1;
        self.nodes.insert(id, node);
        id
    }

    fn add(&mut self, name: &Name, node: Node) -> NodeId {
        let id = self.allocate(node);
        if let Some(user) = &self.user {
            self.set_attributes(id, user.new_entry(&self.metadata(id), &self.metadata(name.0)));
        }
        self.set_entry(name, Some(id));
        id
    }

    /// Sets or removes a current entry, and returns the node that it named before.
    fn set_entry(&mut self, (directory, name): &Name, node: Option<NodeId>) -> Option<NodeId> {
        self.touch(*directory);
        let before = if let Some(node) = node {
            self.count_link(*directory, node, 1);
            self.entries_mut(*directory).insert(name.clone(), node)
        } else {
            self.entries_mut(*directory).remove(name)
        };
        for changed in [node, before].into_iter().flatten() {
            self.stat_mut(self.resolve(changed)).changed = self.now;
        }
        before.inspect(|before| self.count_link(*directory, *before, -1))
    }
}

const FILE_MODE: u32 = 0o644;
