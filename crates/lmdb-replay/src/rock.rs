//! Rocks: saved kernels in a format that every release of Vere can load, in files `.urb/roc/<event>.jam`.
//! Needs the default feature `vere`.
//!
//! A rock is the jam of `[%arvo kernel %hashboard cold]`. `cold` is the cold state of the jets: the parts of the kernel
//! that are registered for native code.
//!
//! A rock has no checksum, and only its file name contains the number of its last event. So a corrupt or renamed rock
//! may be noticed only after a later event, when the mug (31-bit hash) of the state differs from the one in the log.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use samestep_noun::{CueError, CueLimits, Noun};

use crate::{durable, links};

/// A saved kernel, in a format that every release of Vere can load. It includes a list of the kernel's jets, the
/// functions that Vere replaces by native code.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rock {
    /// The kernel.
    pub kernel: Noun,
    /// The tag before the cold state of the jets: `%hashboard`.
    pub hashboard: Noun,
    /// The cold state of the jets: the parts of the kernel that are registered for native code. `~` means none, and is
    /// valid for any kernel.
    pub cold: Noun,
}

impl Rock {
    /// Creates a rock of `kernel` with an empty list of jets, which is valid for any kernel.
    pub fn new(kernel: Noun) -> Self {
        Self { kernel, hashboard: Noun::from("hashboard"), cold: Noun::ZERO }
    }

    /// Encodes the rock as a jam.
    pub fn encode(&self) -> Vec<u8> {
        Noun::from(("arvo", &self.kernel, &self.hashboard, &self.cold)).jam()
    }

    /// Decodes a rock from a jam.
    ///
    /// # Errors
    ///
    /// [`RockError::Cue`] if `jam` is corrupt or exceeds `limits`, [`RockError::NotARock`] if it is the jam of another
    /// noun.
    pub fn decode(jam: &[u8], limits: &CueLimits) -> Result<Self, RockError> {
        let noun = Noun::cue_within(jam, limits)?;
        match noun.as_tuple() {
            Some([tag, kernel, hashboard, cold]) if tag.is_cord("arvo") && kernel.is_cell() => {
                Ok(Self { kernel: kernel.clone(), hashboard: hashboard.clone(), cold: cold.clone() })
            }
            _ => Err(RockError::NotARock),
        }
    }

    /// The tag and the cold state of the jets.
    pub(crate) fn jets(&self) -> (Noun, Noun) {
        (self.hashboard.clone(), self.cold.clone())
    }
}

/// The rocks of the pier at `root`: for each, the last event that it includes, and its path. Sorted by event.
///
/// Files that are not named `<decimal number>.jam` are ignored. If the directory does not exist, the result is empty.
/// A link that cannot be followed is listed, and [`read`] returns its error.
///
/// # Errors
///
/// An error of the operating system, if the directory cannot be listed.
pub fn list(root: &Path) -> io::Result<Vec<(u64, PathBuf)>> {
    let dir = root.join(ROCK_DIR);
    if links::follow(&dir)?.is_none() {
        return Ok(Vec::new());
    }
    let mut rocks = Vec::new();
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        let number =
            path.file_name().and_then(|name| name.to_str()).and_then(|name| name.strip_suffix(".jam"));
        let number = number.filter(|digits| digits.bytes().all(|byte| byte.is_ascii_digit()));
        if let Some(number) = number.and_then(|digits| digits.parse().ok())
            && links::follow(&path).map_or(true, |found| found.is_some_and(|found| found.is_file()))
        {
            rocks.push((number, path));
        }
    }
    rocks.sort();
    Ok(rocks)
}

/// The path of the rock of event `number` in the pier at `root`.
pub fn path(root: &Path, number: u64) -> PathBuf {
    root.join(ROCK_DIR).join(format!("{number}.jam"))
}

/// Reads the rock of event `number` in the pier at `root`. The result is a jam, for [`Rock::decode`].
///
/// # Errors
///
/// [`RockError::Io`].
pub fn read(root: &Path, number: u64) -> Result<Vec<u8>, RockError> {
    let path = path(root, number);
    links::follow(&path).and_then(|_| fs::read(&path)).map_err(|source| RockError::Io { path, source })
}

/// Writes `jam` as the rock of event `number` in the pier at `root`, and returns its path. The file gets mode
/// 600, and is durable on return. After a crash during the call, the file is either the old one or the new
/// one.
///
/// # Errors
///
/// [`RockError::Io`].
pub fn write(root: &Path, number: u64, jam: &[u8]) -> Result<PathBuf, RockError> {
    let path = path(root, number);
    let dir = root.join(ROCK_DIR);
    let write = || {
        links::follow(&path)?;
        fs::create_dir_all(&dir)?;
        durable::sync_dir(&root.join(URB_DIR))?;
        durable::replace(&dir, format!("{number}.jam"), jam, MODE)
    };
    let is_new = !dir.exists();
    if let Err(source) = write() {
        if is_new {
            let _removed = fs::remove_dir(&dir);
        }
        return Err(RockError::Io { path, source });
    }
    Ok(path)
}

/// Writes a rock atomically and durably to a file of any name.
#[cfg(feature = "cli")]
pub(crate) fn write_file(path: &Path, jam: &[u8]) -> io::Result<()> {
    let name = path.file_name().ok_or(io::ErrorKind::InvalidInput)?;
    durable::replace(dir_of(path), name, jam, MODE)
}

/// Fails if [`write_file`] could not create the file, because it has no name or no directory, or is a directory itself.
/// Also fails for a dangling link, which the file would replace.
#[cfg(feature = "cli")]
pub(crate) fn check_file(path: &Path) -> io::Result<()> {
    if path.file_name().is_none() || path.is_dir() {
        return Err(io::ErrorKind::IsADirectory.into());
    }
    links::follow(path)?;
    fs::metadata(dir_of(path)).map(drop)
}

/// The directory of a file. For a bare name, the current one.
#[cfg(feature = "cli")]
fn dir_of(path: &Path) -> &Path {
    path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Why a rock cannot be read or written.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RockError {
    /// The file cannot be read or written.
    #[error("the rock {} cannot be read or written", path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
    /// The file is not a jam: it is corrupt or was not written completely.
    #[error("the rock's file is not a valid jam; use another rock")]
    Cue(#[from] CueError),
    /// The file is a valid jam, but not of a rock.
    #[error("the file is not a rock: a rock has the form [%arvo kernel %hashboard cold]")]
    NotARock,
}

const URB_DIR: &str = ".urb";
pub(crate) const ROCK_DIR: &str = ".urb/roc";

/// A rock has the private keys of its ship.
const MODE: u32 = 0o600;
