//! Operations that add, move and remove directory entries.

use std::ffi::OsString;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use samestep_provider_traits::{Attributes, NewEntry, simulator};

use super::change::Change;
use super::inode::{Inode, Kind, SEARCH, WRITE};
use super::{DIRECTORY_MODE, InodeId, Name, ROOT, Tree};
use crate::disk::contents::Contents;

impl Tree {
    /// Creates an empty file at `path`.
    pub(in crate::disk) fn create(&mut self, path: &Path, mode: u32) -> io::Result<InodeId> {
        let name = self.free_name(path)?;
        let inode = self.add(name, self.new_file(Kind::Regular, mode));
        self.numbers.assign(inode);
        Ok(inode)
    }

    /// Creates an empty file without an entry, as `O_TMPFILE` does in the directory of `label`.
    pub(in crate::disk) fn create_unnamed(&mut self, label: &Path, mode: u32) -> io::Result<InodeId> {
        let (directory, _) = self.split(label)?;
        self.permit(directory, WRITE | SEARCH)?;
        let inode = self.allocate_in(directory, self.new_file(Kind::Regular, mode));
        self.numbers.assign(inode);
        Ok(inode)
    }

    pub(in crate::disk) fn create_entry(&mut self, path: &Path, entry: &NewEntry) -> io::Result<()> {
        let inode = match entry {
            NewEntry::Directory { mode } => Inode::directory(*mode, self.now),
            NewEntry::HardLink { original } => self.new_file(Kind::Alias(self.find(original)?), 0),
            NewEntry::OpenFile { id } => {
                let open =
                    self.files().find(|(inode, file)| file.user_count > 0 && self.numbers.of(*inode) == *id);
                self.new_file(Kind::Alias(open.ok_or(ErrorKind::NotFound)?.0), 0)
            }
            NewEntry::Symlink { target } => self.new_file(Kind::Symlink(target.clone()), 0o777),
            NewEntry::Fifo { mode } => self.new_file(Kind::Fifo, *mode),
            NewEntry::Socket { mode } => self.new_file(Kind::Socket, *mode),
            _ => return Err(ErrorKind::Unsupported.into()),
        };
        let name = self.free_name(path)?;
        if matches!(&inode, Inode::File(file) if file.original().is_some_and(|id| self.is_directory(id))) {
            return Err(ErrorKind::PermissionDenied.into());
        }
        self.add(name, inode);
        Ok(())
    }

    pub(in crate::disk) fn create_dir_all(&mut self, path: &Path) -> io::Result<()> {
        let mut directory = ROOT;
        for name in path {
            directory = if let Some(inode) = self.look_up(directory, name)? {
                inode
            } else {
                self.permit(directory, WRITE)?;
                self.add((directory, name.to_owned()), Inode::directory(DIRECTORY_MODE, self.now))
            };
        }
        self.entries(directory).map(|_| ())
    }

    /// Adds a durable entry, as if it had been there before the first boot.
    pub(in crate::disk) fn preload(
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
            if let Some(inode) = self.entries(directory)?.get(name) {
                directory = *inode;
                continue;
            }
            let name = (directory, name.to_owned());
            // The program has removed or renamed an entry of this name, which would have been the preloaded one.
            if self.may_reappear(&name) {
                break;
            }
            let is_last = names.peek().is_none();
            let id = self.allocate(match contents {
                simulator::Contents::File(bytes) if is_last => Inode::file(
                    Kind::Regular,
                    Contents::durable(self.sector_bytes, bytes),
                    FILE_MODE,
                    self.now,
                ),
                simulator::Contents::Symlink(target) if is_last => {
                    self.new_file(Kind::Symlink(target.into()), 0o777)
                }
                simulator::Contents::HardLink(original) if is_last => {
                    self.new_file(Kind::Alias(self.peek(original).ok_or(ErrorKind::NotFound)?), 0)
                }
                _ => Inode::directory(DIRECTORY_MODE, self.now),
            });
            if is_last {
                self.set_attributes(id, attributes);
            }
            self.durable_entries.remove(&name);
            self.stat_mut(id).durable_name = Some(name.clone());
            self.entries_mut(directory).insert(name.1, id);
            self.count_link(directory, id, 1);
            directory = id;
        }
        self.preloaded.insert(path.to_owned());
        Ok(())
    }

    /// Gives `path` the file that `other` has there, or removes it if `other` has none.
    pub(in crate::disk) fn copy_file_from(&mut self, other: &Self, path: &Path) -> io::Result<()> {
        if self.peek(path).is_some() {
            self.remove(path)?;
        }
        if let Some(source) = other.peek(path).filter(|inode| other.has_file(*inode)) {
            self.create_dir_all(path.parent().unwrap_or(path))?;
            let mut copy = other.inodes[&source].clone();
            copy.clear_names();
            self.add(self.free_name(path)?, copy);
        }
        Ok(())
    }

    pub(in crate::disk) fn rename(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        let inode = self.find_entry(from)?;
        let (from_name, to_name) = (self.split(from)?, self.split(to)?);
        if to.starts_with(from) && to != from {
            return Err(io::Error::new(ErrorKind::InvalidInput, "a directory cannot be moved into itself"));
        }
        let replaced = self.look_up(to_name.0, &to_name.1)?;
        if replaced.is_some_and(|replaced| self.resolve(replaced) == self.resolve(inode)) {
            return Ok(());
        }
        self.permit_move(inode, &from_name, &to_name)?;
        match replaced.map(|replaced| (self.is_directory(inode), self.is_directory(replaced))) {
            Some((false, true)) => return Err(ErrorKind::IsADirectory.into()),
            Some((true, false)) => return Err(ErrorKind::NotADirectory.into()),
            Some((true, true)) => self.remove_dir(to)?,
            Some((false, false)) | None => {}
        }
        self.set_entry(&from_name, None);
        let replaced = self.set_entry(&to_name, Some(inode));
        self.add_change(Change::new(inode, Some(from_name), Some(to_name)));
        self.forget_if_unused(replaced);
        Ok(())
    }

    pub(in crate::disk) fn exchange(&mut self, a: &Path, b: &Path) -> io::Result<()> {
        let (a_inode, b_inode) = (self.find_entry(a)?, self.find_entry(b)?);
        if self.resolve(a_inode) == self.resolve(b_inode) {
            return Ok(());
        }
        if a.starts_with(b) || b.starts_with(a) {
            return Err(io::Error::new(ErrorKind::InvalidInput, "a directory cannot be moved into itself"));
        }
        let (a, b) = (self.split(a)?, self.split(b)?);
        self.permit_move(a_inode, &a, &b)?;
        self.permit_move(b_inode, &b, &a)?;
        self.set_entry(&a, Some(b_inode));
        self.set_entry(&b, Some(a_inode));
        self.exchange_count += 1;
        self.add_change(Change::half(a_inode, a.clone(), b.clone(), self.exchange_count));
        self.add_change(Change::half(b_inode, b, a, self.exchange_count));
        Ok(())
    }

    pub(in crate::disk) fn remove(&mut self, path: &Path) -> io::Result<()> {
        let (inode, name) = (self.find_entry(path)?, self.split(path)?);
        self.permit(name.0, WRITE)?;
        if self.is_directory(inode) {
            return Err(ErrorKind::IsADirectory.into());
        }
        self.set_entry(&name, None);
        self.add_change(Change::new(inode, Some(name), None));
        self.forget_if_unused(Some(inode));
        Ok(())
    }

    pub(in crate::disk) fn remove_dir(&mut self, path: &Path) -> io::Result<()> {
        let inode = self.find_entry(path)?;
        if inode != ROOT {
            self.permit(self.split(path)?.0, WRITE)?;
        }
        if !self.entries(inode)?.is_empty() {
            return Err(ErrorKind::DirectoryNotEmpty.into());
        }
        if inode == ROOT {
            return Err(ErrorKind::ResourceBusy.into());
        }
        let name = self.split(path)?;
        self.set_entry(&name, None);
        self.add_change(Change::new(inode, Some(name), None));
        Ok(())
    }

    /// Removes all but the trees at `tops` and the directories above them.
    pub(in crate::disk) fn keep_only(&mut self, tops: &[PathBuf]) {
        self.user = Some(Arc::new(simulator::User::root()));
        for (path, inode) in self.paths().into_iter().rev() {
            let is_above = self.is_directory(inode) && tops.iter().any(|top| top.starts_with(&path));
            if !is_above && !tops.iter().any(|top| path.starts_with(top)) {
                let removed =
                    if self.is_directory(inode) { self.remove_dir(&path) } else { self.remove(&path) };
                removed.expect("the entries of a directory must be removed before it");
            }
        }
        self.user = None;
        self.preloaded.retain(|path| tops.iter().any(|top| path.starts_with(top)));
    }

    fn permit_move(&self, inode: InodeId, from: &Name, to: &Name) -> io::Result<()> {
        self.permit(from.0, WRITE)?;
        self.permit(to.0, WRITE)?;
        // A move to another parent rewrites `..`.
        if self.is_directory(inode) && from.0 != to.0 { self.permit(inode, WRITE) } else { Ok(()) }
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

    fn new_file(&self, kind: Kind, mode: u32) -> Inode {
        Inode::file(kind, Contents::new(self.sector_bytes), mode, self.now)
    }

    fn allocate(&mut self, inode: Inode) -> InodeId {
        let id = self.next_inode;
        self.next_inode += 1;
        if let Inode::File(file) = &inode
            && let Some(original) = file.original()
        {
            self.count_reference(original, 1);
        }
        self.inodes.insert(id, inode);
        self.unreferenced.insert(id);
        id
    }

    /// Allocates an inode with the owner that a new entry of `directory` gets.
    fn allocate_in(&mut self, directory: InodeId, inode: Inode) -> InodeId {
        let id = self.allocate(inode);
        if let Some(user) = &self.user {
            self.set_attributes(id, user.new_entry(&self.metadata(id), &self.metadata(directory)));
        }
        id
    }

    fn add(&mut self, name: Name, inode: Inode) -> InodeId {
        let id = self.allocate_in(name.0, inode);
        self.set_entry(&name, Some(id));
        self.add_change(Change::new(id, None, Some(name)));
        id
    }

    /// Sets or removes a current entry, and returns the inode that it named before.
    fn set_entry(&mut self, (directory, name): &Name, inode: Option<InodeId>) -> Option<InodeId> {
        self.touch(*directory);
        let before = if let Some(inode) = inode {
            self.count_link(*directory, inode, 1);
            self.entries_mut(*directory).insert(name.clone(), inode)
        } else {
            self.entries_mut(*directory).remove(name)
        };
        self.durable_entries.entry((*directory, name.clone())).or_insert(before);
        for changed in [inode, before].into_iter().flatten() {
            self.stat_mut(self.resolve(changed)).changed = self.now;
        }
        before.inspect(|before| self.count_link(*directory, *before, -1))
    }
}

const FILE_MODE: u32 = 0o644;
