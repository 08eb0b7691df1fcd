//! The status and the listing of the image's files, among them those that the host shares.

use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::time::Duration;

use super::path::Resolved;
use super::{note_file, shared, tmpfs};
use crate::linux::advice::Advice;
use crate::linux::kernel::image::Entry;
use crate::linux::process::{self, with_files, with_kernel};
use crate::linux::root::with_exact_times;
use crate::linux::sys::calls::errno;
use crate::linux::wire::{Errno, FileType, Mount, Owner, Report, Stack, Stat, inode_by_name};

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
        Entry::Symlink(_) => (FileType::Symlink, 0o777, 0),
        // The mode shows the access that the descriptor has.
        Entry::Descriptor(file) => {
            let mode = match with_files(|files| files.status_flags(*file)) & (libc::O_ACCMODE | libc::O_PATH)
            {
                libc::O_RDONLY => 0o500,
                libc::O_WRONLY => 0o300,
                libc::O_RDWR => 0o700,
                _ => 0,
            };
            (FileType::Symlink, mode, 0)
        }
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
    let device = if let Entry::Device(device) = entry { device.number() } else { 0 };
    let stat = Stat {
        mount,
        file_type,
        inode: inode_by_name(path),
        length,
        device,
        mode,
        links: 1,
        ..Stat::default()
    };
    Ok(with_kernel(|kernel| kernel.with_permissions(path, stat)))
}

/// A file of the machine as an executable sees it. Devices, sockets and FIFOs would lead out of the node.
pub(super) fn shared_entry(on_machine: PathBuf, path: &[u8]) -> Result<Entry, Errno> {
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
    let stat = match with_exact_times(stat, &found) {
        _ if SYSTEM.iter().any(|directory| on_machine.starts_with(directory)) => stat,
        // Other processes change the directories of the machine.
        exact if found.is_dir() => Stat { created: exact.created, ..stat },
        exact => exact,
    };
    Ok(Entry::Shared(on_machine, stat))
}

/// Warns if `link` is the machine's, and leads to a file there that the node does not see.
pub(super) fn warn_if_hidden(link: &Resolved) {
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

/// On Debian, most programs try one of these links, and none needs it.
const OPTIONAL_LINKS: [&str; 2] = ["locale.alias", "sitecustomize.py"];
/// Installed files have the same modification time on each machine, and other change and birth times.
const SYSTEM: [&str; 6] = ["/bin", "/etc", "/lib", "/lib64", "/sbin", "/usr"];
