//! The result of a salvage.

use std::path::PathBuf;

/// The result of a salvage.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Salvaged {
    /// The results for each data file.
    pub epochs: Vec<SalvagedEpoch>,
    /// Files that could not be copied.
    pub lost_files: Vec<PathBuf>,
    /// Events of the log that were not found in any file, as inclusive ranges of event numbers.
    pub missing: Vec<(u64, u64)>,
    /// Events that were copied with a corrupt value, because there was no better copy, as ranges.
    pub damaged: Vec<(u64, u64)>,
    /// Events with different values in two files, as ranges. The value of the first file was copied.
    pub differing: Vec<(u64, u64)>,
    /// Whether the end of the log is unknown, because the pages that could reference later events are
    /// corrupt.
    pub end_is_unknown: bool,
    /// Whether the new log cannot be replayed, because it contains neither event 1 nor a snapshot or rock.
    pub has_no_start: bool,
}

impl Salvaged {
    /// Whether everything was copied, and no file of the pier is corrupt.
    pub fn is_complete(&self) -> bool {
        let is_whole = |epoch: &SalvagedEpoch| epoch.conflicts.is_empty() && epoch.problem.is_none();
        self.epochs.iter().all(is_whole)
            && [&self.missing, &self.damaged, &self.differing].iter().all(|ranges| ranges.is_empty())
            && self.lost_files.is_empty()
            && !self.end_is_unknown
            && !self.has_no_start
    }
}

/// The result for one data file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SalvagedEpoch {
    /// The data file.
    pub path: PathBuf,
    /// The number of the data file's epoch.
    pub number: u64,
    /// Number of events that were copied from the data file's B-tree, where LMDB itself finds them.
    pub copied: u64,
    /// Number of events that were found only outside the B-tree, on old or disconnected pages of the file, and copied.
    pub recovered: u64,
    /// Events that the file should contain and that were not found in any file, as inclusive ranges of event
    /// numbers.
    pub missing: Vec<(u64, u64)>,
    /// Events that were found only outside the B-tree, and with different values. None of the values was copied.
    pub conflicts: Vec<u64>,
    /// Why the data file cannot be opened normally, or `None` if it can.
    pub problem: Option<String>,
}
