//! Maps the paths of the node to those of this machine.
//!
//! | On the node | On this machine | Writable |
//! |---|---|---|
//! | the run's directory, at a constant path | the run's directory | yes |
//! | the original project, if a mount namespace shows a copy there | the same path | yes |
//! | `/tmp`, except for the entries that this machine has there | a directory of the run | yes |
//! | the files of `/etc` that name the host and its users | none: the node has its own | no |
//! | all other paths | the same path | no |
//!
//! Nothing else is writable, because the node's date, process ids and locks are not real. A tool could take a cache for
//! expired, or a lock for stale.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use samestep_lane_runner::NodeRequest;

pub(super) struct Mounts {
    run: PathBuf,
    run_on_node: PathBuf,
    copy: Option<PathBuf>,
    temporary: PathBuf,
    /// The node opens the files below these directories itself. That is much faster than a request to its disk.
    shares: Vec<PathBuf>,
}

/// A path of this machine. No directory above it is a symbolic link.
pub(super) struct HostPath {
    pub(super) path: PathBuf,
    pub(super) is_writable: bool,
}

impl Mounts {
    pub(super) fn new(request: &NodeRequest) -> io::Result<Self> {
        let run = PathBuf::from(&request.directory);
        let temporary = run.join("node-tmp");
        fs::create_dir_all(&temporary)?;
        let copy = request.writable.as_ref().map(PathBuf::from);
        let shares = shares_around(copy.as_deref());
        Ok(Self { run_on_node: request.on_node(run.as_ref()).into(), run, copy, temporary, shares })
    }

    pub(super) fn shares(&self) -> &[PathBuf] {
        &self.shares
    }

    /// Whether the node never reads the directory at this path from its disk.
    pub(super) fn is_covered(&self, path: &Path) -> bool {
        self.shares.iter().any(|share| share == path)
            || KERNEL_DIRECTORIES.iter().any(|own| path == Path::new(own))
    }

    /// Resolves a path of the node's disk, which is relative to its root.
    pub(super) fn resolve(&self, path: &Path) -> io::Result<HostPath> {
        let absolute = Path::new("/").join(path);
        if OWN_FILES.iter().any(|own| absolute == Path::new(own)) {
            return Err(ErrorKind::NotFound.into());
        }
        let is_on_host = |name: &Path| {
            name.iter()
                .next()
                .is_some_and(|first| Path::new(TEMPORARY).join(first).symlink_metadata().is_ok())
        };
        let (top, below) = match (absolute.strip_prefix(&self.run_on_node), absolute.strip_prefix(TEMPORARY))
        {
            (Ok(below), _) => (self.run.as_path(), below),
            (_, Ok(below)) if !is_on_host(below) => (self.temporary.as_path(), below),
            _ => (Path::new("/"), path),
        };
        let mut path = top.to_owned();
        for name in below {
            // The node follows links itself.
            if path != top && !path.symlink_metadata()?.is_dir() {
                return Err(ErrorKind::NotADirectory.into());
            }
            path.push(name);
        }
        let is_writable = self.copy.iter().chain([&self.run]).any(|directory| path.starts_with(directory));
        Ok(HostPath { path, is_writable })
    }

    /// Resolves a path whose entry is about to change.
    pub(super) fn writable(&self, path: &Path) -> io::Result<PathBuf> {
        let HostPath { path, is_writable } = self.resolve(path)?;
        if is_writable { Ok(path) } else { Err(ErrorKind::ReadOnlyFilesystem.into()) }
    }
}

/// The largest directories that contain neither `copy` nor anything that the node has itself.
fn shares_around(copy: Option<&Path>) -> Vec<PathBuf> {
    let is_own =
        |path: &Path| KERNEL_DIRECTORIES.iter().chain(&[TEMPORARY, "/etc"]).any(|own| path.starts_with(own));
    let parents: Vec<&Path> = copy.map_or(vec![Path::new("/")], |copy| copy.ancestors().skip(1).collect());
    let listings =
        parents.into_iter().filter(|parent| !is_own(parent)).filter_map(|parent| parent.read_dir().ok());
    let directories =
        listings.flatten().flatten().filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
    let is_shared = |path: &PathBuf| {
        !is_own(path) && !copy.is_some_and(|copy| copy.starts_with(path)) && path.canonicalize().is_ok()
    };
    directories.map(|entry| entry.path()).filter(is_shared).collect()
}

const TEMPORARY: &str = "/tmp";
const KERNEL_DIRECTORIES: [&str; 3] = ["/dev", "/proc", "/sys"];
const OWN_FILES: [&str; 7] = [
    "/etc/group",
    "/etc/hostname",
    "/etc/hosts",
    "/etc/machine-id",
    "/etc/nsswitch.conf",
    "/etc/passwd",
    "/etc/resolv.conf",
];
