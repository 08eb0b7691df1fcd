//! Maps the paths of the node to those of this machine.
//!
//! | On the node | On this machine | Writable |
//! |---|---|---|
//! | the run's directory, at a constant path | the run's directory | yes |
//! | the original project, if a mount namespace shows a copy there | the same path | yes |
//! | `/tmp`, except for the entries that this machine has there | a directory of the run | yes |
//! | the files of `/etc` that name the host and its users | none: the node has its own | no |
//! | the directories of installed programs | the same path | no |
//! | all other paths | the same path, or its [private copy](super::overlay) | as for a native run |
//!
//! No write reaches the machine's own files, because the node's date, process ids and locks are not real. A tool could take
//! a cache for expired, or a lock for stale.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::{env, fs};

use rustix::fs::{Access, access};
use rustix::io::Errno;
use samestep_lane_runner::NodeRequest;

use crate::node::inodes::Inodes;
use crate::node::overlay::{copy_up, original_of};

pub(super) struct Mounts {
    run: PathBuf,
    run_on_node: PathBuf,
    copy: Option<PathBuf>,
    temporary: PathBuf,
    /// The private copy of the root directory. It exists after the first change outside of the run.
    overlay: PathBuf,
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
        let (overlay, shares) =
            (run.join("node-root"), installations(&copy.iter().chain([&run]).collect::<Vec<_>>()));
        Ok(Self { run_on_node: request.on_node(run.as_ref()).into(), run, copy, temporary, overlay, shares })
    }

    pub(super) fn shares(&self) -> &[PathBuf] {
        &self.shares
    }

    /// Resolves a path of the node's disk, which is relative to its root.
    pub(super) fn resolve(&self, path: &Path) -> io::Result<HostPath> {
        let (top, below) = self.split(path)?;
        let top = if top == self.overlay && !top.exists() { Path::new("/") } else { top };
        let mut path = top.to_owned();
        for name in &below {
            // The node follows links itself.
            if path != top && !path.symlink_metadata()?.is_dir() {
                return Err(ErrorKind::NotADirectory.into());
            }
            path.push(name);
            path = self.behind(path);
        }
        Ok(HostPath { is_writable: self.is_private(&path), path })
    }

    /// The machine's entry if `path` is a placeholder, and otherwise `path`.
    pub(super) fn behind(&self, path: PathBuf) -> PathBuf {
        if self.is_in_overlay(&path) { original_of(&path).unwrap_or(path) } else { path }
    }

    pub(super) fn is_in_overlay(&self, real: &Path) -> bool {
        real.starts_with(&self.overlay)
    }

    /// Resolves a path whose file is about to change. That file and the directories above it get private copies.
    pub(super) fn writable(&self, path: &Path, inodes: &Inodes) -> io::Result<PathBuf> {
        if let HostPath { path, is_writable: true } = self.resolve(path)?
            && !self.is_in_overlay(&path)
        {
            return Ok(path);
        }
        // A write that fails in a native run must fail here too.
        if let Err(error @ (Errno::ACCESS | Errno::ROFS)) =
            access(Path::new("/").join(path), Access::WRITE_OK)
        {
            return Err(error.into());
        }
        self.private_copy(path, inodes)
    }

    /// Resolves a path whose directory entry is about to change.
    pub(super) fn writable_entry(&self, path: &Path, inodes: &Inodes) -> io::Result<PathBuf> {
        let (Some(parent), Some(name)) = (path.parent(), path.file_name()) else {
            return Err(ErrorKind::InvalidInput.into());
        };
        match self.resolve(path)? {
            HostPath { path, is_writable: true } if !self.is_in_overlay(&path) => Ok(path),
            // A placeholder is no directory, so rmdir(2) and rename(2) would misjudge it.
            HostPath { path: real, .. } if real.symlink_metadata().is_ok_and(|it| it.is_dir()) => {
                self.writable(parent, inodes).and_then(|_| self.private_copy(path, inodes))
            }
            _ if parent == Path::new(&TEMPORARY[1..]) => self.private_copy(path, inodes),
            _ => Ok(self.writable(parent, inodes)?.join(name)),
        }
    }

    /// Copies up each entry on the way to `path`.
    fn private_copy(&self, path: &Path, inodes: &Inodes) -> io::Result<PathBuf> {
        let replace = |original: &Path, real: &Path| {
            copy_up(original, real)?;
            inodes.handle_copy(&original.symlink_metadata()?, &real.symlink_metadata()?);
            io::Result::Ok(())
        };
        let mut real = self.overlay.clone();
        if !real.exists() {
            replace(Path::new("/"), &real)?;
        }
        for name in path {
            real.push(name);
            original_of(&real).map_or(Ok(()), |original| replace(&original, &real))?;
        }
        Ok(real)
    }

    /// The machine's directory in which a path of the node begins, and the rest of the path.
    fn split(&self, path: &Path) -> io::Result<(&Path, PathBuf)> {
        let absolute = Path::new("/").join(path);
        if OWN_FILES.iter().any(|own| absolute == Path::new(own)) {
            return Err(ErrorKind::NotFound.into());
        }
        let is_on_host = |name: &Path| {
            name.iter()
                .next()
                .is_some_and(|first| Path::new(TEMPORARY).join(first).symlink_metadata().is_ok())
        };
        Ok(match (absolute.strip_prefix(&self.run_on_node), absolute.strip_prefix(TEMPORARY)) {
            (Ok(below), _) => (&self.run, below.to_owned()),
            (_, Ok(below)) if !is_on_host(below) => (&self.temporary, below.to_owned()),
            _ => (&self.overlay, path.to_owned()),
        })
    }

    fn is_private(&self, real: &Path) -> bool {
        self.copy.iter().chain([&self.run]).any(|directory| real.starts_with(directory))
    }
}

/// The directories of the system, and those of the programs in `PATH` with their libraries. None contains a `private` one.
#[expect(clippy::disallowed_methods, reason = "the command gets the programs of its user")]
fn installations(private: &[&PathBuf]) -> Vec<PathBuf> {
    let searched: Vec<PathBuf> = env::split_paths(&env::var_os("PATH").unwrap_or_default()).collect();
    let programs = searched.iter().filter(|it| it.is_absolute() && it.ends_with("bin"));
    let toolchains = env::var_os("RUSTUP_HOME").map(|it| Path::new(&it).join("toolchains"));
    let all = programs.flat_map(|it| [it.clone(), it.with_file_name("lib")]).chain(toolchains);
    let mut all: Vec<PathBuf> = all.chain(SYSTEM.map(PathBuf::from)).flat_map(fs::canonicalize).collect();
    all.retain(|share| {
        share.is_dir() && !private.iter().any(|it| it.starts_with(share) || share.starts_with(it))
    });
    all.sort_unstable();
    all.dedup_by(|inner, outer| inner.starts_with(outer));
    all
}

const TEMPORARY: &str = "/tmp";
const SYSTEM: [&str; 8] = ["/bin", "/lib", "/lib64", "/nix", "/opt", "/sbin", "/snap", "/usr"];
const OWN_FILES: [&str; 7] = [
    "/etc/group",
    "/etc/hostname",
    "/etc/hosts",
    "/etc/machine-id",
    "/etc/nsswitch.conf",
    "/etc/passwd",
    "/etc/resolv.conf",
];
