//! One check by several lane binaries, which run one after the other with the same options.
//!
//! Each binary prints the verdicts of its own lanes, and passes all results so far to the next in a file. The last one
//! prints the summary, writes the reports and the lock file, and decides the exit code. The file and its options are
//! private to the xtask of Samestep, whose binaries are built from one commit.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use clap::Args;
use serde::{Deserialize, Serialize};

use crate::record::LaneRecord;

/// The position of this binary among those of a check.
#[derive(Debug, Default, Args)]
pub(crate) struct SeriesArgs {
    /// This binary has only some of the lanes in the lock file: do not fail for the others
    #[arg(long)]
    pub(crate) partial: bool,
    /// Include the results of earlier binaries from this file, and do not run their lanes again
    #[arg(long = "results-from", hide = true)]
    pub(crate) earlier: Option<PathBuf>,
    /// Write the results to this file for the next binary, and exit with 0 even if a lane failed
    #[arg(long = "results-to", hide = true)]
    pub(crate) later: Option<PathBuf>,
}

/// The results of the binaries that have run.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Results {
    pub(crate) lanes: Vec<LaneRecord>,
    /// The sum of their wall times.
    pub(crate) wall_ns: u64,
}

impl SeriesArgs {
    /// The results of the earlier binaries. A missing file is an error, because it may have had a failed lane.
    pub(crate) fn read(&self) -> io::Result<Results> {
        let Some(path) = &self.earlier else { return Ok(Results::default()) };
        let read = || Ok(serde_json::from_slice(&fs::read(path)?)?);
        read().map_err(|error| describe("read", path, &error))
    }
}

impl Results {
    pub(crate) fn has(&self, lane: &str) -> bool {
        self.lanes.iter().any(|record| record.name == lane)
    }

    pub(crate) fn write(&self, path: &Path) -> io::Result<()> {
        fs::write(path, serde_json::to_vec(self)?).map_err(|error| describe("write", path, &error))
    }
}

fn describe(verb: &str, path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("cannot {verb} the results of lanes in {}: {error}", path.display()))
}
