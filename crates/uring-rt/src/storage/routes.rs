//! Finds the [`Route`] of an operation on a path, without a call that a remote file system would have to answer.

use std::ffi::{CStr, OsStr};
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, FileType, StatxFlags, statx};

use super::{UringStorage, mounts};
use crate::sys::Route;

impl UringStorage {
    /// The route for an operation on the ring. Start the operation before the task yields.
    ///
    /// While few operations are in flight, their paths are not examined. If these hang, all later paths are.
    pub(super) async fn route(&self, paths: &[&CStr]) -> Route {
        if self.mount.is_local() && self.core.driver.borrow().accepts_unknown_route() {
            return Route::Unknown;
        }
        for path in paths {
            let route = self.find_route(path).await;
            if route != self.mount.route() {
                return route;
            }
        }
        self.mount.route()
    }

    /// The route of the first mount or symbolic link on `path`, or else that of the root.
    pub(super) async fn find_route(&self, path: &CStr) -> Route {
        let home = self.mount.route();
        // The walk stays on the root's mount, so it may block only if that is remote.
        let Some(root_mount) =
            self.mount.id().filter(|_| self.mount.is_local() && self.core.has_direct_calls())
        else {
            return home;
        };
        if mounts::is_cached_on_root_mount(&self.root, path) {
            return home;
        }
        let path = PathBuf::from(OsStr::from_bytes(path.to_bytes()));
        let exit = self.on_thread(home, move |root| Ok(first_exit(root, root_mount, &path))).await;
        exit.ok().flatten().unwrap_or(home)
    }
}

/// The route by which `path` may leave `root_mount`. Returns `None` if it stays there, or ends at a missing entry.
fn first_exit(root: &OwnedFd, root_mount: u64, path: &Path) -> Option<Route> {
    let flags = AtFlags::SYMLINK_NOFOLLOW | AtFlags::STATX_DONT_SYNC | AtFlags::NO_AUTOMOUNT;
    let mut prefix = PathBuf::new();
    for component in path.components() {
        prefix.push(component);
        let stat =
            statx(root, &prefix, flags, StatxFlags::TYPE | StatxFlags::INO | StatxFlags::MNT_ID).ok()?;
        if stat.stx_mnt_id != root_mount {
            return Some(Route::of_mount(stat.stx_mnt_id));
        }
        if FileType::from_raw_mode(stat.stx_mode.into()) == FileType::Symlink {
            return Some(Route::of_link(stat.stx_ino));
        }
    }
    None
}
