//! Decides which calls on paths a shard may make itself.
//!
//! Such a call must not wait for a disk or a server. `RESOLVE_CACHED` refuses a path that the kernel would have to look up.
//! But a remote file system also asks its server at each open, and for current metadata. So those two calls are made only
//! on the mount of the storage's root, if its type is known to be local. The root's descriptor keeps that mount in place.
//! That is still no proof, so the shard also [times](crate::shard::direct::slow_calls) these calls.

use std::cell::OnceCell;
use std::ffi::CStr;
use std::io;
use std::os::fd::OwnedFd;

use rustix::fs::{Mode, OFlags, ResolveFlags, fcntl_setfl, openat2};
use rustix::io::Errno;
use samestep_provider_traits::OpenOptions;

use crate::sys::{Route, Stat};

/// The mount of a storage's root directory.
#[derive(Debug)]
pub(super) struct RootMount {
    id: Option<u64>,
    kind: OnceCell<Kind>,
}

/// The type of a file system, by the calls that it answers from memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Local,
    /// overlayfs. An open for writing may copy the file up.
    Overlay,
    /// Any other type, such as NFS and FUSE.
    Remote,
}

impl RootMount {
    pub(super) fn new(root: &OwnedFd) -> Self {
        Self { id: Stat::cached(root, false).and_then(|stat| stat.mount()), kind: OnceCell::new() }
    }

    pub(super) fn id(&self) -> Option<u64> {
        self.id
    }

    /// Whether the kernel's cached metadata are current.
    pub(super) fn is_local(&self) -> bool {
        self.kind() != Kind::Remote
    }

    /// The route of the operations on this mount. overlayfs has its own, because a layer below it may be remote.
    pub(super) fn route(&self) -> Route {
        self.id.filter(|_| self.kind() != Kind::Local).map_or(Route::Local, Route::of_mount)
    }

    /// Whether an open of a cached path with these flags should not block.
    pub(super) fn may_open(&self, flags: OFlags) -> bool {
        let is_change = flags.intersects(OFlags::CREATE | OFlags::TRUNC) || flags.contains(OFlags::TMPFILE);
        !is_change && self.is_local() && (self.kind() == Kind::Local || !flags.contains(OFlags::RDWR))
    }

    /// Returns the cached metadata of a cached path on any mount, without the times.
    pub(super) fn look_up(&self, root: &OwnedFd, path: &CStr) -> Option<io::Result<Stat>> {
        // A kernel without the ids of mounts lacks `RESOLVE_CACHED` too.
        self.id?;
        resolve(root, path, OFlags::PATH, ResolveFlags::CACHED)?
            .map(|fd| Stat::cached(&fd, false))
            .transpose()
    }

    fn kind(&self) -> Kind {
        *self.kind.get_or_init(|| self.id.map_or(Kind::Remote, Kind::of))
    }
}

impl Kind {
    /// Looks a mount up in `/proc/self/mountinfo`, because `statfs` would ask the server of a remote file system.
    pub(super) fn of(mount: u64) -> Self {
        let table = std::fs::read("/proc/self/mountinfo").unwrap_or_default();
        Self::in_table(&String::from_utf8_lossy(&table), mount)
    }

    fn in_table(table: &str, mount: u64) -> Self {
        let start = format!("{mount} ");
        let line = table.lines().find(|line| line.starts_with(&start));
        match line.and_then(|line| line.split(" - ").nth(1)?.split(' ').next()) {
            Some(
                "bcachefs" | "btrfs" | "ext2" | "ext3" | "ext4" | "f2fs" | "ramfs" | "tmpfs" | "xfs" | "zfs",
            ) => Self::Local,
            Some("overlay") => Self::Overlay,
            _ => Self::Remote,
        }
    }
}

/// Whether a regular file on another mount than a local root's may be on a server. Such files have no block device. The
/// table of mounts is slow to read, so only direct and synchronous files get an exact answer, because they gain from it.
pub(super) fn may_be_remote(stat: &Stat, options: OpenOptions) -> bool {
    let is_exact = options.is_direct() || options.is_synchronous();
    stat.file_type() == libc::S_IFREG
        && stat.device().0 == 0
        && stat.mount().is_some_and(|mount| !is_exact || Kind::of(mount) == Kind::Remote)
}

/// Opens a cached path on the root's mount. Returns `None` if the open has to go through the ring.
pub(super) fn open_cached(root: &OwnedFd, path: &CStr, flags: OFlags) -> Option<io::Result<OwnedFd>> {
    // Without `NONBLOCK`, the open would wait for the other end of a pipe, or for the holder of a lease.
    let opened = resolve(root, path, flags | OFlags::NONBLOCK, ON_ROOT_MOUNT)?;
    Some(opened.and_then(|fd| Ok(set_flags(&fd, flags).map(|()| fd)?)))
}

/// Sets the status flags of a file, with `O_NOATIME` if this user owns it. Otherwise a read may update the access time, and
/// so wait for the journal, even with `RWF_NOWAIT`.
pub(super) fn set_flags(fd: &OwnedFd, flags: OFlags) -> rustix::io::Result<()> {
    fcntl_setfl(fd, flags | OFlags::NOATIME).or_else(|_| fcntl_setfl(fd, flags))
}

/// Whether the kernel's cache shows that `path` does not leave the root's mount.
pub(super) fn is_cached_on_root_mount(root: &OwnedFd, path: &CStr) -> bool {
    resolve(root, path, OFlags::PATH, ON_ROOT_MOUNT).is_some()
}

/// Like [`open_cached`], for the metadata of the path.
pub(super) fn stat_cached(root: &OwnedFd, path: &CStr) -> Option<io::Result<Stat>> {
    resolve(root, path, OFlags::PATH, ON_ROOT_MOUNT)?.map(|fd| Stat::cached(&fd, true)).transpose()
}

/// The kernel also caches that a name is missing. Any other error may come from the flags or from a seccomp filter.
fn resolve(root: &OwnedFd, path: &CStr, flags: OFlags, how: ResolveFlags) -> Option<io::Result<OwnedFd>> {
    match openat2(root, path, flags | OFlags::CLOEXEC, Mode::empty(), how) {
        Ok(fd) => Some(Ok(fd)),
        Err(Errno::NOENT) => Some(Err(Errno::NOENT.into())),
        Err(_) => None,
    }
}

const ON_ROOT_MOUNT: ResolveFlags = ResolveFlags::CACHED.union(ResolveFlags::NO_XDEV);

#[cfg(test)]
mod tests {
    use super::Kind;

    #[test]
    fn only_known_types_are_local() {
        let table = "2 1 8:1 / / rw shared:1 - ext4 /dev/sda1 rw\n\
                     21 2 0:30 / /a\\040-\\040ext4 rw - nfs4 ext4 rw\n\
                     22 2 8:2 / /b rw - fuseblk /dev/sda2 rw\n\
                     23 2 0:31 / /c rw - overlay overlay rw\n";
        let kinds = [2, 21, 22, 23, 1].map(|mount| Kind::in_table(table, mount));
        assert_eq!(kinds, [Kind::Local, Kind::Remote, Kind::Remote, Kind::Overlay, Kind::Remote]);
    }
}
