//! Reads a root directory of the machine. The test's process and the program's both do.
//!
//! Paths have the form of the disk's. The caller has checked that each parent is a directory of the root, so the
//! machine follows no link.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};
use std::{fs, io};

use crate::linux::kernel::image::{MOUNTS, NETWORK_FILES};
use crate::linux::wire::{Bind, FileType, Owner, RootDirectory, Stat, inode_by_name};
use crate::service;

/// Describes the root that consists of `directory` and `binds`.
pub(crate) fn describe(
    directory: Option<&Path>,
    binds: &[(PathBuf, service::Bind)],
    hard_links: &[Vec<PathBuf>],
) -> io::Result<RootDirectory> {
    let bytes = |path: &Path| path.as_os_str().as_bytes().to_vec();
    let convert = |(target, bind): &(PathBuf, service::Bind)| {
        let bind = match bind {
            service::Bind::System(path) => Bind::System(bytes(path)),
            service::Bind::Project(path) => Bind::Project(bytes(path)),
            service::Bind::Own(path) => Bind::Own(bytes(path)),
            service::Bind::Empty(mode) => Bind::Empty(*mode),
            service::Bind::Absent => Bind::Absent,
        };
        (disk_path(target), bind)
    };
    let binds: BTreeMap<_, _> = binds.iter().map(convert).collect();
    let unbound = |names: &Vec<PathBuf>| {
        names.iter().map(|it| disk_path(it)).filter(|it| !binds.contains_key(it)).collect()
    };
    let hard_links: Vec<Vec<_>> = hard_links.iter().map(unbound).collect();
    let indexed = hard_links
        .iter()
        .enumerate()
        .flat_map(|(index, names)| names.iter().map(move |it| (it.clone(), index)));
    let mut root = RootDirectory {
        path: Vec::new(),
        owner: Owner::ROOT,
        permissions: BTreeMap::new(),
        binds,
        hard_link_indices: indexed.collect(),
        hard_links,
    };
    if let Some(directory) = directory {
        let path = fs::canonicalize(directory)?;
        fs::read_dir(&path)?;
        let top = path.metadata()?;
        root.owner = Owner { user: top.uid(), group: top.gid() };
        root.permissions = read_permissions(&path)?;
        root.path = bytes(&path);
    }
    Ok(root)
}

/// All names of the file at `path`, if it has several.
pub(crate) fn hard_links<'a>(root: &'a RootDirectory, path: &[u8]) -> &'a [Vec<u8>] {
    root.hard_link_indices.get(path).map_or(&[], |index| &root.hard_links[*index])
}

/// An absolute path of the node in the form of the disk's.
pub(crate) fn disk_path(path: &Path) -> Vec<u8> {
    path.strip_prefix("/").unwrap_or(path).as_os_str().as_bytes().to_vec()
}

/// The machine's path of an entry. It is empty if the entry has none.
pub(crate) fn on_machine(root: &RootDirectory, path: &[u8]) -> PathBuf {
    let (top, rest) = match bind_of(root, path) {
        Some((Bind::System(top) | Bind::Project(top) | Bind::Own(top), rest)) => (top, rest),
        None if !root.path.is_empty() => (&root.path, path),
        _ => return PathBuf::new(),
    };
    if rest.is_empty() { OsStr::from_bytes(top).into() } else { OsStr::from_bytes(&join(top, rest)).into() }
}

/// The status of an entry. Devices, sockets and FIFOs would lead out of the node, so they are absent.
pub(crate) fn look_up(root: &RootDirectory, path: &[u8]) -> io::Result<Option<Stat>> {
    let own = |file_type, mode| {
        // Disks have lower numbers, and pipes and files in memory have higher ones.
        let names = hard_links(root, path);
        let inode = inode_by_name(names.first().map_or(path, |it| it)) >> 17 | 1 << 47;
        let links = names.len().max(1) as u64;
        Stat { file_type, inode, mode, links, owner: Some(Owner::ROOT), ..Stat::default() }
    };
    if MOUNTS.iter().any(|mount| mount.as_bytes() == path) {
        return Ok(None);
    }
    if is_node_file(root, path) {
        return Ok(Some(own(FileType::Regular, 0o644)));
    }
    let bind = bind_of(root, path);
    if let Some((Bind::Empty(mode), [])) = bind {
        return Ok(Some(Stat { owner: None, ..own(FileType::Directory, *mode) }));
    }
    let found = match fs::symlink_metadata(on_machine(root, path)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            let is_implied = path == b"etc" || binds_below(root, path).next().is_some();
            return Ok(is_implied.then(|| own(FileType::Directory, 0o755)));
        }
        found => found?,
    };
    let (file_type, length) = match found.file_type() {
        kind if kind.is_dir() => (FileType::Directory, 0),
        kind if kind.is_symlink() => (FileType::Symlink, found.len()),
        kind if kind.is_file() => (FileType::Regular, found.len()),
        _ => return Ok(None),
    };
    let modified = Duration::from_secs(found.mtime().try_into().unwrap_or(0));
    let stat = Stat { length, modified, ..own(file_type, found.mode() & 0o7777) };
    Ok(Some(match (bind, root.permissions.get(path)) {
        (Some((Bind::Project(_), _)), _) => Stat { owner: None, modified: PROJECT_TIME, ..stat },
        (Some((Bind::Own(_), _)), _) => with_exact_times(Stat { owner: None, ..stat }, &found),
        (Some(_), _) => stat,
        (None, Some(&(owner, mode))) => Stat { owner: Some(owner), mode, ..stat },
        (None, None) => {
            // An ordinary user who unpacks an image owns all of its files.
            let mapped = |id: u32, top: u32| if id == top { 0 } else { id };
            let owner = Owner {
                user: mapped(found.uid(), root.owner.user),
                group: mapped(found.gid(), root.owner.group),
            };
            Stat { owner: Some(owner), ..stat }
        }
    }))
}

/// Build tools compare the times of the user's own files with those that they have saved on the machine.
pub(crate) fn with_exact_times(stat: Stat, found: &fs::Metadata) -> Stat {
    let since_1970 = |time: io::Result<SystemTime>| time.ok()?.duration_since(SystemTime::UNIX_EPOCH).ok();
    let changed = u64::try_from(found.ctime()).ok().zip(u32::try_from(found.ctime_nsec()).ok());
    Stat {
        modified: since_1970(found.modified()).unwrap_or_default(),
        changed: changed.map_or_default(|(seconds, nanos)| Duration::new(seconds, nanos)),
        created: since_1970(found.created()).unwrap_or_default(),
        ..stat
    }
}

/// The names in a directory, unsorted. Some may be absent for [`look_up`], or repeated.
pub(crate) fn names(root: &RootDirectory, path: &[u8]) -> io::Result<Vec<Vec<u8>>> {
    let mut names = match fs::read_dir(on_machine(root, path)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        entries => entries?.map(|entry| Ok(entry?.file_name().into_vec())).collect::<io::Result<_>>()?,
    };
    // A search creates its hidden results while runs go on, and that must not change the root's fingerprint.
    names.retain(|name| !matches!(root.binds.get(&join(path, name)), Some(Bind::Absent)));
    match path {
        b"" => names.push(b"etc".into()),
        b"etc" => names.extend(node_files(root).map(Vec::from)),
        _ => {}
    }
    names.extend(binds_below(root, path).map(<[u8]>::to_vec));
    Ok(names)
}

/// Whether the node has its own version of this file, as a container has.
pub(crate) fn is_node_file(root: &RootDirectory, path: &[u8]) -> bool {
    path.strip_prefix(b"etc/").is_some_and(|name| node_files(root).any(|it| it.as_bytes() == name))
        && !root.binds.contains_key(path)
}

pub(crate) fn join(directory: &[u8], name: &[u8]) -> Vec<u8> {
    if directory.is_empty() { name.to_vec() } else { [directory, b"/", name].concat() }
}

/// The part of `path` below `top`, if it is `top` or below it.
pub(crate) fn below<'a>(path: &'a [u8], top: &[u8]) -> Option<&'a [u8]> {
    let rest = path.strip_prefix(top)?;
    if rest.is_empty() || top.is_empty() { Some(rest) } else { rest.strip_prefix(b"/") }
}

/// Whether the entry is in a directory of the project that is mounted.
pub(crate) fn is_of_project(root: &RootDirectory, path: &[u8]) -> bool {
    matches!(bind_of(root, path), Some((Bind::Project(_), _)))
}

/// The innermost bind that has `path`, and the rest of the path.
fn bind_of<'a>(root: &'a RootDirectory, path: &'a [u8]) -> Option<(&'a Bind, &'a [u8])> {
    root.binds.iter().rev().find_map(|(target, bind)| Some((bind, below(path, target)?)))
}

/// The names in a directory that lead to a bind.
fn binds_below<'a>(root: &'a RootDirectory, path: &'a [u8]) -> impl Iterator<Item = &'a [u8]> {
    let targets = root.binds.iter().filter(|(_, bind)| !matches!(bind, Bind::Absent));
    let names =
        targets.filter_map(move |(target, _)| below(target, path)?.split(|byte| *byte == b'/').next());
    names.filter(|name| !name.is_empty())
}

fn node_files(root: &RootDirectory) -> impl Iterator<Item = &'static str> {
    NETWORK_FILES.into_iter().chain(BASIC_FILES.into_iter().filter(|_| root.path.is_empty()))
}

/// Reads the records `UID GID MODE PATH`, each ended by a zero byte, with which an unpacked image keeps its owners.
fn read_permissions(directory: &Path) -> io::Result<BTreeMap<Vec<u8>, (Owner, u32)>> {
    let path = directory.join("proc/owners");
    let bytes = if path.is_file() { fs::read(&path)? } else { Vec::new() };
    let parse = |record: &[u8]| {
        let mut fields = record.splitn(4, |byte| *byte == b' ');
        let mut number = |radix| u32::from_str_radix(str::from_utf8(fields.next()?).ok()?, radix).ok();
        let permissions = (Owner { user: number(10)?, group: number(10)? }, number(8)? & 0o7777);
        Some((fields.next()?.to_vec(), permissions))
    };
    let records = bytes.split(|byte| *byte == 0).filter(|record| !record.is_empty());
    records
        .map(parse)
        .collect::<Option<_>>()
        .ok_or_else(|| io::Error::other(format!("{} is corrupt", path.display())))
}

/// The further files of `/etc` that the node has if its root has only binds.
const BASIC_FILES: [&str; 6] = ["group", "localtime", "machine-id", "nsswitch.conf", "os-release", "passwd"];
/// 1 January 2024, which is before each run.
const PROJECT_TIME: Duration = Duration::from_secs(1_704_067_200);
