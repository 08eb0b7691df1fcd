//! Missing lanes: those that the lock file has, and this program lacks.

use samestep_replay_traits::Expectation;

use crate::cli::args::RunArgs;
use crate::files::lock::Lock;
use crate::record::LaneRecord;
use crate::suite::{Suite, is_selected};
use crate::verdict::{Locked, Skips, Tally};

/// The missing lanes that `args` would select.
pub(super) fn find(lock: Option<&Lock>, suite: &Suite<'_>, args: &RunArgs) -> Vec<LaneRecord> {
    let Some(lock) = lock else { return Vec::new() };
    if args.partial || args.failed || !args.variations.is_empty() {
        return Vec::new();
    }
    let record = |name: &str| {
        let entry = lock.entry(name)?;
        Some(LaneRecord {
            name: name.to_owned(),
            about: String::new(),
            seed: entry.seed,
            locked: Locked::Entry(entry),
            missing: Some(Skips::Refused),
            tally: Tally::new(Expectation::Same),
        })
    };
    let is_missing = |name: &&str| is_selected(&args.lanes, name) && suite.find(name).is_err();
    lock.names().filter(is_missing).filter_map(record).collect()
}
