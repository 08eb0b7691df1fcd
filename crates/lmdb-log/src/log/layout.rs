//! The directories of epochs. Each has one data file, and is named by the last event before it.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use crate::links;

/// The names of the directories, files and tables of a log.
///
/// By default, epoch 700 is the directory `epoch-700` with the file `data.mdb`, and its events are in the table
/// `events`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Layout {
    /// The prefix of the name of an epoch's directory. The epoch's number follows, in decimal.
    pub epoch_prefix: &'static str,
    /// The name of the data file. [`EpochWriter`](crate::EpochWriter) supports only `data.mdb`.
    pub data_file: &'static str,
    /// The name of the table of events. Its keys are integers without gaps. The empty name means the unnamed table,
    /// which [`EpochWriter`](crate::EpochWriter) does not support.
    pub events_table: &'static str,
    /// Whether the log's program writes only native integers as keys, so that a reader must not guess another form.
    pub(crate) needs_integer_keys: bool,
}

impl Default for Layout {
    fn default() -> Self {
        Self::new("epoch-", "data.mdb", "events")
    }
}

impl Layout {
    /// The layout of Vere, Urbit's runtime: directories `0i<number>`, file `data.mdb`, table `EVENTS`. The crate
    /// samestep-lmdb-replay reads such logs. Their keys must be native integers.
    pub const VERE: Self = Self { needs_integer_keys: true, ..Self::new("0i", "data.mdb", "EVENTS") };

    /// Creates a layout with the given names.
    pub const fn new(
        epoch_prefix: &'static str,
        data_file: &'static str,
        events_table: &'static str,
    ) -> Self {
        Self { epoch_prefix, data_file, events_table, needs_integer_keys: false }
    }

    /// The name of the directory of epoch `number`.
    pub fn epoch_name(&self, number: u64) -> String {
        format!("{}{number}", self.epoch_prefix)
    }

    /// The number in the name of an epoch's directory, or `None` if `name` does not match the layout. Leading
    /// zeros are accepted.
    pub fn parse_epoch_name(&self, name: &str) -> Option<u64> {
        let digits = name.strip_prefix(self.epoch_prefix)?;
        // `parse` accepts a sign, which epochs do not have.
        if digits.bytes().all(|byte| byte.is_ascii_digit()) { digits.parse().ok() } else { None }
    }

    /// The epochs in `dir`, sorted by number and then by name.
    ///
    /// An epoch is a directory, or a symbolic link to one. A file is ignored, even if it is named like an
    /// epoch.
    ///
    /// # Errors
    ///
    /// An I/O error if `dir` cannot be read, or if the type of an entry with an epoch's name is unknown. An example is
    /// a link to a disk that is not mounted.
    pub fn epochs_in(&self, dir: &Path) -> io::Result<Vec<EpochDir>> {
        let mut epochs = Vec::new();
        for entry in fs::read_dir(dir)? {
            let path = entry?.path();
            let name = path.file_name().and_then(|name| name.to_str());
            if let Some(number) = name.and_then(|name| self.parse_epoch_name(name))
                && links::follow(&path)?.is_some_and(|found| found.is_dir())
            {
                epochs.push(EpochDir { number, path });
            }
        }
        epochs.sort();
        Ok(epochs)
    }

    /// Fails if `epoch` is the directory of an epoch, and a later epoch beside it is out of reach.
    pub(crate) fn check_later_epochs(&self, epoch: &Path) -> io::Result<()> {
        let number_of = |path: &Path| self.parse_epoch_name(path.file_name()?.to_str()?);
        let Some(number) = number_of(epoch) else { return Ok(()) };
        let dir = epoch.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
        let entries = match fs::read_dir(dir) {
            // A writer needs only the right to search the directory.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => return Ok(()),
            entries => entries?,
        };
        for entry in entries {
            let path = entry?.path();
            if number_of(&path) > Some(number) {
                links::follow(&path)?;
            }
        }
        Ok(())
    }

    /// A data file in `dir` or in any of its directories.
    pub(crate) fn data_file_elsewhere(&self, dir: &Path) -> io::Result<Option<PathBuf>> {
        let mut dirs = vec![dir.to_owned()];
        for entry in fs::read_dir(dir)? {
            dirs.push(entry?.path());
        }
        dirs.sort();
        Ok(dirs.into_iter().map(|dir| dir.join(self.data_file)).find(|path| path.is_file()))
    }
}

/// The directory of one epoch.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct EpochDir {
    /// The number of the epoch, which is the number of the last event before it. So epoch 700 begins with event 701.
    pub number: u64,
    /// The path of the directory.
    pub path: PathBuf,
}
