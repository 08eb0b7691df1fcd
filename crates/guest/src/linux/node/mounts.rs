//! The parts of a node's files that are read-only, or on the disk of another node.

use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;

use super::Layer;
use crate::error::RunError;
use crate::linux::erased::Storage;
use crate::linux::root::{below, disk_path, join};
use crate::linux::wire::{DiskRequest, NewEntry, Owner};
use crate::service::{Mount, Service};

pub(crate) struct Mounts {
    /// With their paths on the disk. An inner mount comes before the outer one.
    table: Vec<(Vec<u8>, Mount)>,
    pub(super) remote_disks: Vec<Box<dyn Storage>>,
}

/// The disk of a file, and the way in which it is changed.
#[derive(Clone, Copy, Default)]
pub(super) struct Route {
    /// The index of the remote disk, or `None` for the node's own.
    pub(super) remote: Option<u16>,
    pub(super) is_shared: bool,
    /// Whether each change is synced.
    pub(super) syncs: bool,
}

impl Mounts {
    /// Creates the remote files that are missing. `owner` is the node's user.
    pub(crate) fn new(
        service: &Service,
        storage: &dyn Storage,
        layer: Option<&Layer>,
        owner: Owner,
    ) -> Result<Self, RunError> {
        let remote_disks: Vec<_> = remote_disks(service, storage).map(Storage::clone_box).collect();
        let mut table: Vec<_> =
            service.mounts.iter().map(|mount| (disk_path(&mount.target), mount.clone())).collect();
        table.sort_by(|(one, _), (other, _)| other.cmp(one));
        let targets: Vec<&[u8]> = table.iter().map(|(target, _)| &target[..]).collect();
        for (target, mount) in table.iter().rev() {
            let Some((index, remote)) = &mount.remote else { continue };
            let disk = remote_disks.get(usize::from(*index)).and_then(|disk| disk.inodes());
            let (layer, disk) =
                layer.zip(disk).expect("a remote mount must have a root directory and a storage");
            layer
                .export(target, &targets, (&*disk, remote), owner)
                .map_err(|source| RunError::Setup { path: mount.target.clone(), source })?;
        }
        Ok(Self { table, remote_disks })
    }

    /// Checks a request against the mounts of its paths. If they are remote, replaces them with the remote paths.
    pub(super) fn route(&self, request: &mut DiskRequest) -> io::Result<Route> {
        let removes = matches!(
            request,
            DiskRequest::Rename { .. }
                | DiskRequest::Exchange { .. }
                | DiskRequest::Unlink { .. }
                | DiskRequest::RemoveDirectory { .. }
        );
        let mut paths = paths_mut(request);
        let mounts: Vec<_> = paths.iter().map(|path| self.find(path)).collect();
        if removes && paths.iter().any(|path| self.table.iter().any(|(target, _)| target == *path)) {
            return Err(io::Error::from_raw_os_error(libc::EBUSY));
        }
        if mounts.first() != mounts.last() {
            return Err(io::Error::from_raw_os_error(libc::EXDEV));
        }
        let Some(Some((target, Mount { remote: Some((disk, remote)), is_shared, .. }))) = mounts.first()
        else {
            return Ok(Route::default());
        };
        let remote = remote.as_os_str().as_bytes();
        for path in &mut paths {
            **path = below(path, target)
                .filter(|rest| !rest.is_empty())
                .map_or_else(|| remote.to_vec(), |rest| join(remote, rest));
        }
        Ok(Route { remote: Some(*disk), is_shared: *is_shared, syncs: false })
    }

    pub(super) fn is_read_only(&self, path: &[u8]) -> bool {
        self.find(path).is_some_and(|(_, mount)| mount.is_read_only)
    }

    /// The disks and the paths of the node's remote mounts.
    pub(super) fn remote_paths(&self) -> impl Iterator<Item = &(u16, PathBuf)> {
        self.table.iter().filter_map(|(_, mount)| mount.remote.as_ref())
    }

    fn find(&self, path: &[u8]) -> Option<&(Vec<u8>, Mount)> {
        self.table.iter().find(|(target, _)| below(path, target).is_some())
    }
}

impl Route {
    /// The inode number that the node sees for one of the file's disk.
    pub(super) fn inode(self, id: u64) -> u64 {
        self.remote.map_or(id, |disk| REMOTE_INODES + u64::from(disk) * DISK_INODES + id)
    }
}

pub(crate) fn remote_disks<'a>(
    service: &'a Service,
    own: &dyn Storage,
) -> impl Iterator<Item = &'a dyn Storage> {
    service.remote_disks.iter().filter_map(move |disk| own.downcast_peer(&**disk))
}

pub(crate) fn is_remote_inode(inode: u64) -> bool {
    inode / REMOTE_INODES == 1
}

/// The paths of the entries that a request of a program changes.
pub(super) fn changed_paths(request: &mut DiskRequest) -> Vec<&mut Vec<u8>> {
    match request {
        DiskRequest::Open { flags, .. } if !(flags.writes || flags.creates || flags.truncates) => Vec::new(),
        DiskRequest::Stat { .. }
        | DiskRequest::List { .. }
        | DiskRequest::ReadLink { .. }
        | DiskRequest::SyncDirectory { .. } => Vec::new(),
        _ => paths_mut(request),
    }
}

fn paths_mut(request: &mut DiskRequest) -> Vec<&mut Vec<u8>> {
    match request {
        DiskRequest::Create { path: one, entry: NewEntry::HardLink { original: other } }
        | DiskRequest::Rename { from: one, to: other, .. }
        | DiskRequest::Exchange { one, other } => vec![one, other],
        DiskRequest::Open { path, .. }
        | DiskRequest::Stat { path }
        | DiskRequest::List { path }
        | DiskRequest::ReadLink { path }
        | DiskRequest::Create { path, .. }
        | DiskRequest::SetAttributes { path, .. }
        | DiskRequest::Unlink { path }
        | DiskRequest::RemoveDirectory { path }
        | DiskRequest::SyncDirectory { path } => vec![path],
        DiskRequest::Preload { .. }
        | DiskRequest::CopyUp { .. }
        | DiskRequest::SyncAll
        | DiskRequest::Space => Vec::new(),
    }
}

/// The first remote inode number. The node's disk has lower ones, and its root directory has those from twice this.
const REMOTE_INODES: u64 = 1 << 46;
/// The numbers of one remote disk.
const DISK_INODES: u64 = REMOTE_INODES >> u16::BITS;
