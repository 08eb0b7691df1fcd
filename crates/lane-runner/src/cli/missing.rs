//! Missing lanes: those that the lock file has, and this program lacks.

use samestep_replay_traits::Expectation;

use crate::cli::args::RunArgs;
use crate::files::lock::Lock;
use crate::record::LaneRecord;
use crate::suite::{Suite, is_selected};
use crate::verdict::{Locked, Skips, Tally};

/// The missing lanes that `args` would select.
pub(super) fn find(lock: Option<&Lock>, suite: &Suite<'_>, args: &RunArgs, skips: Skips) -> Vec<LaneRecord> {
    let Some(lock) = lock else { return Vec::new() };
    if args.series.partial || args.failed || !args.variations.is_empty() {
        return Vec::new();
    }
    let record = |name: &str| {
        let entry = lock.entry(name)?;
        Some(LaneRecord {
            name: name.to_owned(),
            about: String::new(),
            seed: entry.seed,
            locked: Locked::Entry(entry),
            missing: Some(policy(skips)),
            tally: Tally::new(Expectation::Same),
        })
    };
    let is_missing = |name: &&str| is_selected(&args.lanes, name) && suite.find(name).is_err();
    lock.names().filter(is_missing).filter_map(record).collect()
}

/// Whether a lane may be missing. `skips` applies to all other skips.
#[expect(clippy::disallowed_methods, reason = "a command: it reads its environment")]
pub(super) fn policy(skips: Skips) -> Skips {
    if std::env::var_os(REQUIRE_LOCKED_KEY).is_some() { Skips::Refused } else { skips }
}

/// Refuses missing lanes, but no other skip. The variable is private to the xtask of Samestep.
const REQUIRE_LOCKED_KEY: &str = "SAMESTEP_REQUIRE_LOCKED";
