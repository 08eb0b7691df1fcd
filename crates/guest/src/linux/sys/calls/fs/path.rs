//! Path resolution, see path_resolution(7).
//!
//! Most paths have no symbolic link, so a call first takes its path as written. The disk refuses a path with a link,
//! and only then is each component looked up.

use std::collections::VecDeque;
use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::time::Duration;

use super::{ask, into_stat, note_file, shared, tmpfs};
use crate::linux::advice::Advice;
use crate::linux::kernel::FileId;
use crate::linux::kernel::image::Entry;
use crate::linux::process::{self, with_files, with_kernel};
use crate::linux::sys::calls::arguments::{Fd, Text};
use crate::linux::sys::calls::errno;
use crate::linux::sys::calls::waiting::holding;
use crate::linux::sys::machine::personality;
use crate::linux::wire::{
    DiskReply, DiskRequest, Errno, FileType, Mount, Owner, Report, Stack, Stat, inode_by_name,
};

/// A path as the program wrote it, and the directory at which it begins.
pub(crate) struct Path {
    start: Vec<u8>,
    /// The directory of chroot(2).
    root: Vec<u8>,
    pub(super) text: Vec<u8>,
}

/// A path without `.`, `..` and links inside. One of the image begins with a slash, and one of the disk does not.
#[derive(Clone)]
pub(crate) struct Resolved {
    pub(crate) path: Vec<u8>,
    /// In a function, only absolute paths reach the image. The working directory is the root, and they keep their own
    /// `etc` or `sys` there.
    is_absolute: bool,
}

/// Whether a link in the last component is followed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Follow {
    Yes,
    No,
}

impl Follow {
    pub(crate) fn unless(stays: bool) -> Self {
        if stays { Self::No } else { Self::Yes }
    }
}

impl Path {
    pub(crate) fn at(directory: Fd, text: Text<'_>) -> Result<Self, Errno> {
        Self::new(directory, text.read()?)
    }

    pub(crate) fn new(directory: Fd, text: Vec<u8>) -> Result<Self, Errno> {
        if text.is_empty() {
            return Err(libc::ENOENT);
        }
        if text.len() >= libc::PATH_MAX as usize || components(&text).any(|name| name.len() > NAME_BYTES_MAX)
        {
            return Err(libc::ENAMETOOLONG);
        }
        let root = with_kernel(|kernel| kernel.process.root.clone());
        let (start, is_removed) = with_kernel(|kernel| match directory {
            _ if text[0] == b'/' => Ok((root.clone(), false)),
            Fd::CWD => Ok((kernel.process.directory.clone(), kernel.process.is_directory_removed)),
            _ => match kernel.node.files.named(directory.file_in(kernel)?) {
                Ok(file) if file.stat.file_type == FileType::Directory => {
                    Ok((file.path.clone(), file.is_removed_directory()))
                }
                _ => Err(libc::ENOTDIR),
            },
        })?;
        if is_removed && components(&text).next() != Some(b"..") {
            return Err(libc::ENOENT);
        }
        Ok(Self { start, root, text: super::sdk::redirect(text) })
    }

    /// The path of a file that was found before, whatever the root of the process is.
    pub(crate) fn of_resolved(path: &Resolved) -> Self {
        Self { start: Vec::new(), root: Vec::new(), text: path.absolute() }
    }

    /// The absolute path without `.` and `..`, as if it had no link.
    pub(super) fn normalized(&self) -> Vec<u8> {
        let mut names = Vec::new();
        for name in components(&self.start).chain(components(&self.text)) {
            if name == b".." {
                names.pop();
            } else {
                names.push(name);
            }
        }
        [b"/", &names.join(&b'/')[..]].concat()
    }

    /// Calls `call` with the resolved path, perhaps twice. If it meets a link that it should follow, it must fail with
    /// `ELOOP`.
    pub(super) fn resolve<T>(
        &self,
        follow: Follow,
        mut call: impl FnMut(&Resolved) -> Result<T, Errno>,
    ) -> Result<T, Errno> {
        resolve_all([(self, follow)], |[path]| call(path))
    }

    /// The status of the file, and its resolved path.
    pub(crate) fn stat(&self, follow: Follow) -> Result<(Stat, Resolved), Errno> {
        let follow = if self.names_directory() { Follow::Yes } else { follow };
        self.resolve(follow, |path| {
            let (stat, path) = path.lstat()?;
            match stat.file_type {
                FileType::Symlink if follow == Follow::Yes => {
                    path.stat_of_descriptor().map(|stat| (stat, path))
                }
                FileType::Directory => Ok((stat, path)),
                _ if self.names_directory() => Err(libc::ENOTDIR),
                _ => Ok((stat, path)),
            }
        })
    }

    pub(super) fn names_directory(&self) -> bool {
        self.text.ends_with(b"/") || self.text.ends_with(b"/.")
    }

    fn begin(&self) -> Resolved {
        Resolved { path: self.start.clone(), is_absolute: self.text[0] == b'/' || personality().sees_machine }
    }

    /// The path on the disk if it has no link. `None` if it needs a walk in any case.
    fn as_written(&self) -> Option<Resolved> {
        let mut path = self.begin();
        for name in components(&self.text) {
            if name == b".." {
                return None;
            }
            path.push(name);
        }
        (!path.is_in_image()).then_some(path)
    }

    fn walk(&self, follow: Follow) -> Result<Resolved, Errno> {
        let mut path = self.begin();
        let mut names: VecDeque<Vec<u8>> = components(&self.text).map(<[u8]>::to_vec).collect();
        let mut links = 0;
        let mut last_link = None;
        while let Some(name) = names.pop_front() {
            if name == b".." {
                if path.path != self.root {
                    path.pop();
                }
                continue;
            }
            path.push(&name);
            let is_last = names.is_empty();
            if is_last && follow == Follow::No {
                break;
            }
            if !is_last && path.is_above_share() {
                continue;
            }
            let found = path.lstat().map(|(stat, _)| stat.file_type);
            if let (Err(libc::ENOENT), Some(link)) = (found, &last_link) {
                warn_if_hidden(link);
            }
            match found {
                Ok(FileType::Symlink) if !is_last || path.descriptor().is_none() => {
                    links += 1;
                    if links > LINKS_MAX {
                        return Err(libc::ELOOP);
                    }
                    let text = path.read_link()?;
                    let target = with_kernel(|kernel| kernel.target_of_removed(&path.path)).unwrap_or(text);
                    last_link = Some(path.clone());
                    path.pop();
                    if target.starts_with(b"/") {
                        path = Resolved { path: self.root.clone(), is_absolute: true };
                    }
                    components(&target).rev().for_each(|name| names.push_front(name.to_vec()));
                }
                Ok(FileType::Directory) => {}
                Ok(_) | Err(libc::ENOENT) if is_last => {}
                Ok(_) => return Err(libc::ENOTDIR),
                Err(errno) => return Err(errno),
            }
        }
        Ok(path)
    }
}

/// Like [`Path::resolve`], for a call with several paths.
pub(super) fn resolve_all<T, const N: usize>(
    paths: [(&Path, Follow); N],
    mut call: impl FnMut(&[Resolved; N]) -> Result<T, Errno>,
) -> Result<T, Errno> {
    let array = |all: Vec<Resolved>| <[Resolved; N]>::try_from(all).map_err(|_| libc::EIO);
    if let Some(written) = paths.iter().map(|(path, _)| path.as_written()).collect() {
        match call(&array(written)?) {
            Err(libc::ENOTDIR | libc::ELOOP) => {}
            result => return result,
        }
    }
    call(&array(paths.iter().map(|(path, follow)| path.walk(*follow)).collect::<Result<_, _>>()?)?)
}

impl Resolved {
    /// The path that an open file remembers.
    pub(crate) fn of_open_file(path: Vec<u8>) -> Self {
        Self { path, is_absolute: false }
    }

    /// The path for a request that changes the disk.
    pub(super) fn on_disk(&self) -> Result<Vec<u8>, Errno> {
        if self.is_in_image() { Err(libc::EROFS) } else { Ok(self.path.clone()) }
    }

    /// The path for a request that changes an entry of the disk or of `/dev/shm`.
    pub(super) fn changeable(&self) -> Result<Vec<u8>, Errno> {
        if tmpfs::has(&self.path) { Ok(self.path.clone()) } else { self.on_disk() }
    }

    pub(super) fn is_in_image(&self) -> bool {
        self.path.starts_with(b"/")
    }

    /// The path as the program sees it.
    pub(crate) fn absolute(&self) -> Vec<u8> {
        [b"/", self.path.strip_prefix(b"/").unwrap_or(&self.path)].concat()
    }

    /// The entry of the image at this path, and its path there. The caller has found none on the disk.
    pub(super) fn image_entry(&self) -> Result<(Entry, Self), Errno> {
        if !self.is_absolute && !self.is_in_image() {
            return Err(libc::ENOENT);
        }
        let path = self.absolute();
        tmpfs::check_search(&path)?;
        if let Some(entry) = super::sdk::entry(&path) {
            return Ok((entry?, Self { path, is_absolute: true }));
        }
        let entry = with_kernel(|kernel| kernel.image_entry(&path)).ok_or(libc::ENOENT)?;
        let entry = match entry {
            Entry::Machine(on_machine) if personality().sees_machine => shared_entry(on_machine, &path)?,
            entry => entry,
        };
        Ok((entry, Self { path, is_absolute: true }))
    }

    /// The status without following a link, and the path at which the file was found.
    pub(super) fn lstat(&self) -> Result<(Stat, Self), Errno> {
        match self.on_disk().and_then(|path| ask(DiskRequest::Stat { path })).and_then(into_stat) {
            Ok(mut stat) => {
                // On a disk without socket files, a regular file is used instead.
                if with_files(|files| files.is_socket_file(stat.inode)) {
                    stat.file_type = FileType::Socket;
                }
                Ok((stat, self.clone()))
            }
            Err(libc::ENOENT | libc::EROFS) => {
                let (entry, path) = self.image_entry()?;
                Ok((stat_of_entry(&entry, &path.path)?, path))
            }
            Err(errno) => Err(errno),
        }
    }

    pub(super) fn read_link(&self) -> Result<Vec<u8>, Errno> {
        match self.on_disk().and_then(|path| ask(DiskRequest::ReadLink { path })) {
            Ok(DiskReply::Bytes(target)) => Ok(target.into_vec()),
            Ok(_) => Err(libc::EIO),
            Err(libc::ENOENT | libc::EROFS) => match self.image_entry()? {
                (Entry::Symlink(target), path) => {
                    with_kernel(|kernel| kernel.check_inspection(&path.path)).map(|()| target)
                }
                (Entry::Descriptor(file), path) => with_kernel(|kernel| kernel.check_inspection(&path.path))
                    .and_then(|()| holding(file, || describe(file))),
                (entry, path) => stat_of_entry(&entry, &path.path).and(Err(libc::EINVAL)),
            },
            Err(errno) => Err(errno),
        }
    }

    /// Whether this is a file of the machine, whose mode does not show that it is read-only here.
    pub(super) fn is_shared(&self) -> bool {
        self.is_in_image() && matches!(self.image_entry(), Ok((Entry::Shared(..), _)))
    }

    /// The open file that this path in `/proc` names.
    pub(super) fn descriptor(&self) -> Option<FileId> {
        match self.is_in_image().then(|| self.image_entry())? {
            Ok((Entry::Descriptor(file), _)) => Some(file),
            _ => None,
        }
    }

    /// The status of the target of a link in `/proc/self/fd`. `ELOOP` for any other link.
    fn stat_of_descriptor(&self) -> Result<Stat, Errno> {
        super::contents::stat(self.descriptor().ok_or(libc::ELOOP)?)
    }

    /// Whether the machine's files begin somewhere below this path. It is then a directory, whatever the disk has. A
    /// root directory may have a link there.
    fn is_above_share(&self) -> bool {
        personality().sees_machine
            && with_kernel(|kernel| {
                kernel.node.root.is_none() && kernel.node.shares_below(&self.absolute()).next().is_some()
            })
    }

    pub(super) fn push(&mut self, name: &[u8]) {
        if !self.path.is_empty() {
            self.path.push(b'/');
        }
        self.path.extend_from_slice(name);
        if self.is_absolute && !self.is_in_image() && with_kernel(|kernel| kernel.node.is_mount(&self.path)) {
            self.path.insert(0, b'/');
        }
    }

    pub(super) fn pop(&mut self) {
        if self.is_in_image() && with_kernel(|kernel| kernel.node.is_mount(&self.path[1..])) {
            self.path.remove(0);
        }
        self.path.truncate(self.path.iter().rposition(|byte| *byte == b'/').unwrap_or(0));
    }
}

/// The status of an entry of the image. Links of the machine are followed, and its times stay hidden.
pub(super) fn stat_of_entry(entry: &Entry, path: &[u8]) -> Result<Stat, Errno> {
    if let Ok(memory) = tmpfs::find(path) {
        return shared::stat(&memory);
    }
    let (file_type, mode, length) = match entry {
        Entry::Directory(_) if path == b"/dev/shm" => (FileType::Directory, 0o1777, 0),
        Entry::Directory(_) => (FileType::Directory, 0o555, 0),
        Entry::File(bytes) => (FileType::Regular, 0o444, bytes.len() as u64),
        Entry::Device(_) => (FileType::Device, 0o666, 0),
        Entry::Symlink(_) | Entry::Descriptor(_) => (FileType::Symlink, 0o777, 0),
        Entry::Shared(_, stat) => return Ok(*stat),
        Entry::Memory(memory) => return shared::stat(memory),
        Entry::Machine(path) => match fs::metadata(path).map_err(errno)? {
            found if found.is_dir() => (FileType::Directory, 0o555, 0),
            found => (FileType::Regular, 0o444, found.len()),
        },
    };
    let mount = match path.split(|byte| *byte == b'/').nth(1) {
        _ if path == b"/dev/shm" => Mount::Memory,
        Some(b"dev" | b"proc" | b"sys") => Mount::Kernel,
        _ => Mount::Disk,
    };
    let stat =
        Stat { mount, file_type, inode: inode_by_name(path), length, mode, links: 1, ..Stat::default() };
    Ok(with_kernel(|kernel| kernel.with_permissions(path, stat)))
}

/// A file of the machine as an executable sees it. Devices, sockets and FIFOs would lead out of the node.
fn shared_entry(on_machine: PathBuf, path: &[u8]) -> Result<Entry, Errno> {
    note_file(&on_machine);
    let found = fs::symlink_metadata(&on_machine).map_err(errno)?;
    let (file_type, mode, length) = match found.file_type() {
        kind if kind.is_symlink() => {
            return Ok(Entry::Symlink(fs::read_link(on_machine).map_err(errno)?.into_os_string().into_vec()));
        }
        kind if kind.is_dir() => (FileType::Directory, 0o755, 0),
        kind if kind.is_file() => {
            (FileType::Regular, if found.mode() & 0o111 == 0 { 0o644 } else { 0o755 }, found.len())
        }
        _ => return Err(libc::ENOENT),
    };
    // Python compiles a module again if its source has another time than its cache states.
    let modified =
        Duration::from_secs(if found.is_file() { found.mtime().try_into().unwrap_or(0) } else { 0 });
    let inode = inode_by_name(path);
    let owner = with_kernel(|kernel| kernel.node.identity.root_owns_shares).then_some(Owner::ROOT);
    let stat = Stat { file_type, inode, length, mode, links: 1, modified, owner, ..Stat::default() };
    Ok(Entry::Shared(on_machine, stat))
}

/// Warns if `link` is the machine's, and leads to a file there that the node does not see.
fn warn_if_hidden(link: &Resolved) {
    let is_shared = |path: &[u8]| with_kernel(|kernel| kernel.node.is_shared(path));
    let on_machine = std::path::Path::new(OsStr::from_bytes(&link.path));
    if is_shared(&link.path)
        && !OPTIONAL_LINKS.iter().any(|name| on_machine.ends_with(name))
        && let Ok(target) = fs::canonicalize(on_machine)
        && !is_shared(target.as_os_str().as_bytes())
        && !["/dev", "/proc", "/sys"].iter().any(|own| target.starts_with(own))
    {
        let message = format!(
            "the link {} leads to {}, which the node sees only with {}",
            on_machine.display(),
            target.display(),
            Advice::ShareTarget.text(with_kernel(|kernel| kernel.node.identity.is_service))
        );
        process::report(Report::Warning { message, stack: Stack::Unknown });
    }
}

/// The sorted names in a directory of the image.
pub(super) fn names_of_entry(entry: Entry, path: &[u8]) -> Result<Vec<Vec<u8>>, Errno> {
    let mut names: Vec<Vec<u8>> = match entry {
        Entry::Directory(names) => names.into_iter().map(String::into_bytes).collect(),
        Entry::Machine(path) | Entry::Shared(path, _) => {
            let entries = fs::read_dir(path).map_err(errno)?;
            entries
                .map(|entry| Ok(entry.map_err(errno)?.file_name().into_vec()))
                .collect::<Result<_, Errno>>()?
        }
        _ => return Err(libc::ENOTDIR),
    };
    names.extend(with_kernel(|kernel| kernel.node.shared_memory.names(path)));
    names.sort_unstable();
    names.dedup();
    Ok(names)
}

/// The target of a link in `/proc/self/fd`.
fn describe(file: FileId) -> Result<Vec<u8>, Errno> {
    let suffix: &[u8] = if super::contents::stat(file)?.links == 0 { b" (deleted)" } else { b"" };
    Ok(with_files(|files| match (files.stat(file), files.named(file)) {
        (_, Ok(named)) => [&Resolved::of_open_file(named.path.clone()).absolute(), suffix].concat(),
        (Stat { file_type: FileType::Socket, inode, .. }, _) => format!("socket:[{inode}]").into(),
        (Stat { file_type: FileType::Fifo, inode, .. }, _) => format!("pipe:[{inode}]").into(),
        _ => b"anon_inode:[file]".into(),
    }))
}

fn components(path: &[u8]) -> impl DoubleEndedIterator<Item = &[u8]> {
    path.split(|byte| *byte == b'/').filter(|name| !matches!(*name, b"" | b"."))
}

/// On Debian, most programs try one of these links, and none needs it.
const OPTIONAL_LINKS: [&str; 2] = ["locale.alias", "sitecustomize.py"];
/// `NAME_MAX` and `MAXSYMLINKS` of Linux.
const NAME_BYTES_MAX: usize = 255;
const LINKS_MAX: u32 = 40;
