//! Reads a root directory of the machine. The test's process and the program's both do.
//!
//! Paths have the form of the disk's. The caller has checked that each parent is a directory of the root, so the
//! machine follows no link.

use std::ffi::OsStr;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use crate::linux::kernel::image::{MOUNTS, NETWORK_FILES};
use crate::linux::wire::{FileType, Owner, RootDirectory, Stat, inode_by_name};

pub(crate) fn on_machine(root: &RootDirectory, path: &[u8]) -> PathBuf {
    Path::new(OsStr::from_bytes(&root.path)).join(OsStr::from_bytes(path))
}

/// The status of an entry. Devices, sockets and FIFOs would lead out of the node, so they are absent.
pub(crate) fn look_up(root: &RootDirectory, path: &[u8]) -> io::Result<Option<Stat>> {
    let own = |file_type, mode| {
        // Disks have lower numbers, and pipes and files in memory have higher ones.
        let inode = inode_by_name(path) >> 17 | 1 << 47;
        Stat { file_type, inode, mode, links: 1, owner: Some(Owner::ROOT), ..Stat::default() }
    };
    if MOUNTS.iter().any(|mount| mount.as_bytes() == path) {
        return Ok(None);
    }
    if is_network_file(path) {
        return Ok(Some(own(FileType::Regular, 0o644)));
    }
    let found = match fs::symlink_metadata(on_machine(root, path)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return Ok((path == b"etc").then(|| own(FileType::Directory, 0o755)));
        }
        found => found?,
    };
    let (file_type, length) = match found.file_type() {
        kind if kind.is_dir() => (FileType::Directory, 0),
        kind if kind.is_symlink() => (FileType::Symlink, found.len()),
        kind if kind.is_file() => (FileType::Regular, found.len()),
        _ => return Ok(None),
    };
    // An ordinary user who unpacks an image owns all of its files.
    let mapped = |id: u32, top: u32| if id == top { 0 } else { id };
    let owner =
        Owner { user: mapped(found.uid(), root.owner.user), group: mapped(found.gid(), root.owner.group) };
    let modified = Duration::from_secs(found.mtime().try_into().unwrap_or(0));
    Ok(Some(Stat { length, modified, owner: Some(owner), ..own(file_type, found.mode() & 0o7777) }))
}

/// The names in a directory, unsorted. Some may be absent for [`look_up`], or repeated.
pub(crate) fn names(root: &RootDirectory, path: &[u8]) -> io::Result<Vec<Vec<u8>>> {
    let mut names = match fs::read_dir(on_machine(root, path)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        entries => entries?.map(|entry| Ok(entry?.file_name().into_vec())).collect::<io::Result<_>>()?,
    };
    match path {
        b"" => names.push(b"etc".into()),
        b"etc" => names.extend(NETWORK_FILES.map(Vec::from)),
        _ => {}
    }
    Ok(names)
}

/// Whether the node has its own version of this file, as a container has.
pub(crate) fn is_network_file(path: &[u8]) -> bool {
    path.strip_prefix(b"etc/").is_some_and(|name| NETWORK_FILES.iter().any(|it| it.as_bytes() == name))
}

pub(crate) fn join(directory: &[u8], name: &[u8]) -> Vec<u8> {
    if directory.is_empty() { name.to_vec() } else { [directory, b"/", name].concat() }
}
