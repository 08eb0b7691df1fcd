//! Keeps a run from changing the original project through its absolute path.
//!
//! A guard prevents accidents. It is no sandbox for a hostile command.

#[cfg(target_os = "linux")]
mod landlock;
#[cfg(target_os = "linux")]
mod mounts;
mod watch;

use std::fs::DirEntry;
use std::io;
use std::os::unix::fs::FileTypeExt as _;
use std::path::{Path, PathBuf};

use samestep_replay_traits::LaneError;
use serde::{Deserialize, Serialize};

use crate::command::guard::watch::Watch;

/// The hidden subcommand that runs [`probe_mounts`].
pub(crate) const PROBE_COMMAND: &str = "probe-mounts";
/// The start of the failure of a run that has changed the original.
pub(crate) const CHANGED_ORIGINAL: &str = "changed the original";

/// The protection of the original, from the strongest to the weakest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Guard {
    /// A mount namespace shows a copy at the path of the original.
    #[cfg(target_os = "linux")]
    Mounts,
    /// Landlock denies writes to the original. A change of modes or times fails the run.
    #[cfg(target_os = "linux")]
    Landlock,
    /// Any change of the original fails the run.
    Watch,
}

/// The paths of one run. All are absolute, except for `uncopied`, `installed` and `results`.
#[derive(Debug)]
#[cfg_attr(not(target_os = "linux"), expect(dead_code, reason = "only Linux has mount namespaces"))]
pub(super) struct Paths<'a> {
    pub(super) original: &'a Path,
    /// The copy to show at the path of the original.
    pub(super) view: &'a Path,
    /// The entries of the original that no copy has, and that must stay readable.
    pub(super) uncopied: &'a [PathBuf],
    /// The command's own copy.
    pub(super) copy: &'a Path,
    /// The directories of the original that are empty in the copies, and that overlays show there.
    pub(super) installed: &'a [PathBuf],
    /// The files that the check itself writes.
    pub(super) results: &'a [PathBuf],
    /// The directory of the run. It may be inside the original.
    pub(super) run: &'a Path,
    /// The directory in which the worker leaves results for `samestep-check`. It may be inside the original too.
    pub(super) stage: Option<&'a Path>,
    /// Cargo's target directories. Tests may write there, unless an overlay takes the writes.
    pub(super) targets: &'a [PathBuf],
}

impl Paths<'_> {
    /// The uncopied and installed entries to which the command has written through an overlay.
    pub(super) fn discarded(&self) -> Vec<PathBuf> {
        let names = self.uncopied.iter().chain(self.installed).enumerate();
        names
            .filter(|(index, _)| self.writes(*index).next().is_some())
            .map(|(_, name)| name.clone())
            .collect()
    }

    /// Whether the command has removed an entry at the top of an installed directory. Overlayfs marks that with a device.
    pub(super) fn removes_installed(&self) -> bool {
        let mut entries =
            (self.uncopied.len()..).take(self.installed.len()).flat_map(|index| self.writes(index));
        entries.any(|entry| entry.file_type().is_ok_and(|kind| kind.is_char_device()))
    }

    fn writes(&self, index: usize) -> impl Iterator<Item = DirEntry> + use<> {
        self.run.join(layers_name(index)).join("upper").read_dir().into_iter().flatten().flatten()
    }
}

impl Guard {
    /// The strongest guard that this machine allows for the project at `root`.
    #[cfg_attr(not(target_os = "linux"), expect(unused_variables, reason = "there is only one guard"))]
    pub(crate) fn strongest(root: &Path) -> Self {
        #[cfg(target_os = "linux")]
        if mounts::is_available(root) {
            return Self::Mounts;
        } else if landlock::is_available() {
            return Self::Landlock;
        }
        Self::Watch
    }

    /// Whether the path of the original leads to a copy.
    #[cfg_attr(not(target_os = "linux"), expect(clippy::unused_self, reason = "there is only one guard"))]
    pub(crate) fn shows_copy(self) -> bool {
        cfg_select! {
            target_os = "linux" => self == Self::Mounts,
            _ => false,
        }
    }

    /// Shows the installed directories in the copies. There are none unless [`Self::shows_copy`].
    #[cfg_attr(
        not(target_os = "linux"),
        expect(clippy::unnecessary_wraps, reason = "only Linux has overlays")
    )]
    pub(super) fn show_installed(self, paths: &Paths<'_>) -> Result<(), LaneError> {
        assert!(paths.installed.is_empty() || self.shows_copy(), "only a mount namespace has overlays");
        #[cfg(target_os = "linux")]
        if !paths.installed.is_empty() {
            mounts::show_installed(paths)?;
        }
        Ok(())
    }

    /// Calls `run` under this guard. Only a worker with one thread may call this function, and only once.
    pub(super) fn protect<T>(
        self,
        paths: &Paths<'_>,
        run: impl FnOnce() -> Result<T, LaneError>,
    ) -> Result<T, LaneError> {
        let watch = match self {
            #[cfg(target_os = "linux")]
            Self::Mounts => {
                mounts::cover(paths)?;
                let result = run();
                mounts::uncover(paths.original)?;
                return result;
            }
            #[cfg(target_os = "linux")]
            Self::Landlock => {
                landlock::deny_writes(paths)?;
                Watch::metadata(paths)
            }
            Self::Watch => Watch::everything(paths),
        };
        let result = run();
        watch.check()?;
        result
    }
}

/// Fails unless this process can mount over its current directory, in a new namespace.
pub(crate) fn probe_mounts() -> io::Result<()> {
    #[cfg(target_os = "linux")]
    return mounts::probe();
    #[cfg(not(target_os = "linux"))]
    Err(io::ErrorKind::Unsupported.into())
}

/// The directory in the run's own for the layers of the overlay on an uncopied entry. The installed ones follow those.
fn layers_name(index: usize) -> String {
    format!("overlay{index}")
}
