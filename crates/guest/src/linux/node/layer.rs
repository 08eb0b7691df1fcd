//! The node's disk as the writable layer over a root directory.
//!
//! An entry of the root is *copied up* before its first change. The copy is durable and takes no time, as if the disk
//! had always had it, so a crash treats the change like any other. A durable *mark* then hides the root's
//! entry permanently. The mark of a directory leaves the root's entries in it visible, until each has its own.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ffi::OsStr;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::{fs, io};

use samestep_provider_traits::simulator::{Contents, Inodes};
use samestep_provider_traits::{Attributes, FileKind};

use super::Date;
use super::disk::{as_path, attributes};
use super::setup::FILE_BYTES_MAX;
use crate::linux::root::{self, join};
use crate::linux::wire::{self, FileType, Owner, RootDirectory, Stat};
use crate::service::MARKS;

/// Paths of the root, each with its status.
type Entries = Vec<(Vec<u8>, Stat)>;

pub(crate) struct Layer {
    pub(crate) root: RootDirectory,
    disk: Rc<dyn Inodes>,
    date: Date,
    /// The inode numbers that copies had in the root, by those on the disk.
    inodes: RefCell<BTreeMap<u64, u64>>,
    /// The paths that [`Self::scan`] has returned, or that were copied since.
    known: RefCell<BTreeSet<Vec<u8>>>,
}

impl Layer {
    pub(crate) fn new(root: RootDirectory, disk: Rc<dyn Inodes>, date: Date) -> Self {
        Self { root, disk, date, inodes: RefCell::default(), known: RefCell::default() }
    }

    /// Records the root's fingerprint on the disk. Returns whether the disk has so far been the layer of other roots only.
    ///
    /// A service has no prepared disk. Its root has directories of the machine, in which unrelated files can change
    /// between two boots. So its record is a constant.
    pub(crate) fn adopt_disk(&self, is_service: bool) -> io::Result<bool> {
        // The root's `proc` is hidden, so it needs no mark.
        let roots = mark_of(b"proc");
        let own = roots.join(format!("{:016x}", if is_service { 0 } else { self.fingerprint() }));
        let is_foreign = self.disk.metadata(&roots).is_some() && self.disk.metadata(&own).is_none();
        self.disk.preload(&own, Contents::File(&[]), Attributes::default())?;
        Ok(is_foreign)
    }

    /// Marks the entries of the root that the disk hides. Returns the marks that the kernel does not know yet, each
    /// with whether it is that of a directory.
    pub(crate) fn scan(&self) -> io::Result<Vec<(Vec<u8>, bool)>> {
        let (mut marks, mut directories) = (Vec::new(), vec![Vec::new()]);
        while let Some(directory) = directories.pop() {
            let entries =
                [self.disk.list(as_path(&directory)), self.disk.list(&mark_of(&directory))].concat();
            let names: BTreeSet<_> = entries.into_iter().map(|entry| entry.name.into_vec()).collect();
            for path in names.iter().map(|name| join(&directory, name)) {
                let Ok(Some(stat)) = root::look_up(&self.root, &path) else { continue };
                let found =
                    self.disk.metadata(&mark_of(&path)).or_else(|| self.disk.metadata(as_path(&path)));
                let is_directory = stat.file_type == FileType::Directory
                    && found.is_some_and(|it| it.kind == FileKind::Directory);
                if self.mark(&path, stat, is_directory)? {
                    marks.push((path.clone(), is_directory));
                }
                directories.extend(is_directory.then_some(path));
            }
        }
        Ok(marks)
    }

    /// Copies up an entry whose parent is on the disk, and marks it. `bytes` replaces the contents of a file.
    ///
    /// All other names of a file are linked to its copy at once, before any call can move that. Each needs its own mark.
    pub(super) fn copy_up(&self, path: &[u8], stat: Stat, bytes: Option<Vec<u8>>) -> io::Result<()> {
        if !self.disk.was_preloaded(as_path(path)) {
            self.copy(path, stat, bytes)?;
            for name in root::hard_links(&self.root, path) {
                let name = self.prepare(as_path(name), false)?;
                self.disk.preload(&name, Contents::HardLink(as_path(path)), Attributes::default())?;
            }
        }
        self.mark(path, stat, stat.file_type == FileType::Directory).map(drop)
    }

    /// Moves the tree at `top` to a path of another disk, unless that has it already. Of the other `mounts`, only the
    /// mount points move. `owner` is the node's user.
    pub(super) fn export(
        &self,
        top: &[u8],
        mounts: &[&[u8]],
        (disk, to): (&dyn Inodes, &Path),
        owner: Owner,
    ) -> io::Result<()> {
        let inner = || {
            mounts.iter().filter_map(|it| Some((*it, root::below(it, top).filter(|rest| !rest.is_empty())?)))
        };
        // Other nodes see the files that the inner mounts cover.
        let mut root = self.root.clone();
        root.binds.retain(|target, _| inner().all(|(path, _)| path != target));
        let uncovered = Self::new(root, Rc::clone(&self.disk), self.date);
        let mut left = vec![(top.to_vec(), to.to_owned())];
        while let Some((path, to)) = left.pop() {
            // As in Docker, a later service can fill a volume that is still empty.
            let is_due = !disk.was_preloaded(&to) || (path == top && disk.list(&to).is_empty());
            let found = root::look_up(&uncovered.root, &path)?.filter(|_| is_due);
            let Some(stat) = found else { continue };
            uncovered.copy_to(disk, &to, &path, Stat { owner: stat.owner.or(Some(owner)), ..stat }, None)?;
            left.extend(
                uncovered.names(&path, stat)?.iter().map(|name| (join(&path, name), to.join(as_path(name)))),
            );
        }
        for (path, rest) in inner() {
            if let Some(stat) = root::look_up(&self.root, path)? {
                self.copy_to(disk, &to.join(as_path(rest)), path, stat, Some(Vec::new()))?;
            }
        }
        self.hide(top, mounts)
    }

    /// Hides the root's tree at `top`. Its mount point, and the `mounts` inside it, are copied to the node's disk first.
    fn hide(&self, top: &[u8], mounts: &[&[u8]]) -> io::Result<()> {
        if as_path(top).ancestors().any(|it| self.is_replaced(it.as_os_str().as_bytes())) {
            return Ok(());
        }
        self.prepare(as_path(top).parent().unwrap_or(Path::new("")), true)?;
        let mut left: Vec<_> =
            mounts.iter().filter(|it| root::below(it, top).is_some()).map(|it| it.to_vec()).collect();
        while let Some(path) = left.pop() {
            let Some(stat) = root::look_up(&self.root, &path)? else { continue };
            self.copy(&path, stat, None)?;
            if path != top {
                left.extend(self.names(&path, stat)?.iter().map(|name| join(&path, name)));
            }
        }
        self.disk.preload(&mark_of(top), Contents::File(&[]), Attributes::default())
    }

    /// The sorted names in an entry of the root. Only a directory has any.
    fn names(&self, path: &[u8], stat: Stat) -> io::Result<BTreeSet<Vec<u8>>> {
        let names = (stat.file_type == FileType::Directory).then(|| root::names(&self.root, path));
        Ok(names.transpose()?.into_iter().flatten().collect())
    }

    fn is_replaced(&self, path: &[u8]) -> bool {
        self.disk.metadata(&mark_of(path)).is_some_and(|it| it.kind != FileKind::Directory)
    }

    /// Resolves the root's links in a path, and copies up its directories. [`Self::scan`] marks them.
    pub(super) fn prepare(&self, path: &Path, is_directory: bool) -> io::Result<PathBuf> {
        let (path, entries) = self.resolve(path, is_directory)?;
        if let Some((last, stat)) = entries.last() {
            match (is_directory || *last != path, stat.file_type == FileType::Directory) {
                (true, false) => return Err(io::Error::from_raw_os_error(libc::ENOTDIR)),
                (false, true) => return Err(io::Error::from_raw_os_error(libc::EISDIR)),
                _ => {}
            }
        }
        for (directory, stat) in entries.iter().filter(|(_, stat)| stat.file_type == FileType::Directory) {
            self.copy(directory, *stat, None)?;
        }
        Ok(as_path(&path).to_owned())
    }

    /// The path without links of a regular file of the root.
    pub(crate) fn find_file(&self, path: &Path) -> Option<Vec<u8>> {
        let (path, mut entries) = self.resolve(path, true).ok()?;
        entries
            .pop()
            .filter(|(found, stat)| *found == path && stat.file_type == FileType::Regular)
            .map(|_| path)
    }

    /// Gives a copy the inode number that it had before, which tools such as `rm -r` check.
    pub(super) fn adjust(&self, stat: &mut Stat) {
        if let Some(inode) = self.inodes.borrow().get(&stat.inode) {
            stat.inode = *inode;
            // As in overlayfs, a directory of both layers does not count its subdirectories.
            if stat.file_type == FileType::Directory {
                stat.links = 1;
            }
        }
    }

    /// A hash of the paths and lengths of the root's uppermost entries. The root's own path or its times would make disk
    /// images, and so replay lines, differ between checkouts.
    fn fingerprint(&self) -> u64 {
        let mut description = Vec::new();
        let mut left = VecDeque::from([Vec::new()]);
        for _ in 0..FINGERPRINT_ENTRIES {
            let Some(path) = left.pop_front() else { break };
            let Ok(Some(stat)) = root::look_up(&self.root, &path) else { continue };
            description.extend(path.iter().chain(&stat.length.to_be_bytes()));
            // Not every user of the machine can list a private directory.
            let is_listed =
                stat.file_type == FileType::Directory && (path.is_empty() || stat.mode & libc::S_IROTH != 0);
            if is_listed && left.len() < FINGERPRINT_ENTRIES {
                let names = BTreeSet::from_iter(root::names(&self.root, &path).unwrap_or_default());
                left.extend(names.iter().map(|name| join(&path, name)));
            }
        }
        wire::inode_by_name(&description)
    }

    /// Returns the resolved path, and those of its prefixes that the root has.
    fn resolve(&self, path: &Path, follows_last: bool) -> io::Result<(Vec<u8>, Entries)> {
        let split = |path: &Path| -> VecDeque<Vec<u8>> {
            path.iter()
                .filter(|name| *name != "/" && *name != ".")
                .map(|name| name.as_bytes().to_vec())
                .collect()
        };
        let (mut left, mut names, mut links) = (split(path), Vec::new(), 0);
        let mut entries: Entries = Vec::new();
        while let Some(name) = left.pop_front() {
            if name == b".." {
                names.pop();
                entries.truncate(names.len());
                continue;
            }
            let is_in_root = entries.len() == names.len()
                && entries.last().is_none_or(|(_, it)| it.file_type == FileType::Directory);
            names.push(name);
            let path = names.join(&b'/');
            match if is_in_root && !self.is_replaced(&path) {
                root::look_up(&self.root, &path)?
            } else {
                None
            } {
                Some(stat) if stat.file_type == FileType::Symlink && (follows_last || !left.is_empty()) => {
                    links += 1;
                    if links > LINKS_MAX {
                        return Err(io::Error::from_raw_os_error(libc::ELOOP));
                    }
                    let target = fs::read_link(root::on_machine(&self.root, &path))?;
                    names.truncate(if target.is_absolute() { 0 } else { names.len() - 1 });
                    entries.truncate(names.len());
                    left = split(&target).into_iter().chain(left).collect();
                }
                found => entries.extend(found.map(|stat| (path, stat))),
            }
        }
        Ok((names.join(&b'/'), entries))
    }

    fn copy(&self, path: &[u8], stat: Stat, bytes: Option<Vec<u8>>) -> io::Result<()> {
        if self.disk.metadata(&mark_of(path)).is_some() {
            return Ok(());
        }
        self.copy_to(&*self.disk, as_path(path), path, stat, bytes)
    }

    fn copy_to(
        &self,
        disk: &dyn Inodes,
        to: &Path,
        path: &[u8],
        stat: Stat,
        bytes: Option<Vec<u8>>,
    ) -> io::Result<()> {
        let new = wire::Attributes {
            mode: Some(stat.mode),
            owner: stat.owner,
            accessed: None,
            modified: Some(stat.modified),
        };
        let mut new = attributes(new, self.date);
        // Only the user's own files have these times.
        [new.changed, new.created] =
            [stat.changed, stat.created].map(|time| self.date.to_node(time).filter(|_| !time.is_zero()));
        let put = |contents: Contents<'_>| disk.preload(to, contents, new);
        let source = root::on_machine(&self.root, path);
        match stat.file_type {
            FileType::Directory => put(Contents::Directory),
            FileType::Symlink => put(Contents::Symlink(&fs::read_link(source)?)),
            _ if stat.length > FILE_BYTES_MAX => Err(io::ErrorKind::FileTooLarge.into()),
            _ => put(Contents::File(&bytes.map_or_else(|| fs::read(source), Ok)?)),
        }
    }

    /// Returns whether the path is new to the kernel.
    fn mark(&self, path: &[u8], stat: Stat, is_directory: bool) -> io::Result<bool> {
        let contents = if is_directory { Contents::Directory } else { Contents::File(&[]) };
        self.disk.preload(&mark_of(path), contents, Attributes::default())?;
        let is_new = self.known.borrow_mut().insert(path.to_vec());
        if is_new && let Some(id) = self.disk.metadata(as_path(path)).and_then(|copy| copy.id) {
            self.inodes.borrow_mut().insert(id, stat.inode);
        }
        Ok(is_new)
    }
}

fn mark_of(path: &[u8]) -> PathBuf {
    Path::new(MARKS).join(OsStr::from_bytes(path))
}

const LINKS_MAX: u32 = 40;
/// Enough for the first two levels of a distribution.
const FINGERPRINT_ENTRIES: usize = 512;
