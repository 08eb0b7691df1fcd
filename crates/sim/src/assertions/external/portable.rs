//! The results of a run's checks, for another fork of this process.

use serde::{Deserialize, Serialize};

use super::catalog::{Key, intern};
use super::own::KINDS;
use crate::assertions::checks::Checks;
use crate::assertions::tally::{AssertionStats, Tally};
use crate::assertions::{Site, sites};

/// The statistics of each site. The failures are left out, because only the report of a repeated run shows them.
#[derive(Serialize, Deserialize)]
pub(crate) struct PortableChecks(Vec<(PortableSite, Counts)>);

#[derive(Serialize, Deserialize)]
enum PortableSite {
    /// An index into [`sites`].
    Own(usize),
    /// `kind` is an index into [`KINDS`].
    External { id: u64, kind: usize, name: String, file: String, line: u32, is_of_dependency: bool },
}

#[derive(Serialize, Deserialize)]
struct Counts {
    total_checks: u64,
    successes: u64,
    margins: Option<(i64, i64)>,
    frontier: u32,
    buckets: Vec<(Vec<i64>, u64)>,
    active_runs: u64,
}

impl PortableChecks {
    pub(crate) fn of(checks: &Checks) -> Self {
        let entry = |(site, tally): (&'static Site, Option<&Tally>)| {
            let Tally { stats, active_runs, .. } = tally?.clone();
            let AssertionStats { total_checks, successes, margins, frontier, buckets } = stats;
            let buckets = buckets.into_iter().collect();
            Some((
                PortableSite::of(site),
                Counts { total_checks, successes, margins, frontier, buckets, active_runs },
            ))
        };
        Self(checks.seen().filter_map(entry).collect())
    }

    pub(crate) fn into_checks(self) -> Checks {
        let mut checks = Checks::default();
        for (site, Counts { total_checks, successes, margins, frontier, buckets, active_runs }) in self.0 {
            let tally = checks.tally(site.find());
            let buckets = buckets.into_iter().collect();
            tally.stats = AssertionStats { total_checks, successes, margins, frontier, buckets };
            tally.active_runs = active_runs;
        }
        checks
    }
}

impl PortableSite {
    fn of(site: &'static Site) -> Self {
        let Some(id) = site.external_id() else { return Self::Own(site.index()) };
        let kind = KINDS
            .iter()
            .position(|kind| *kind == site.kind())
            .expect("an executable must have a known kind of check");
        Self::External {
            id,
            kind,
            name: site.name().to_owned(),
            file: site.file().to_owned(),
            line: site.line(),
            is_of_dependency: site.is_of_dependency(),
        }
    }

    fn find(self) -> &'static Site {
        match self {
            Self::Own(index) => sites()[index],
            Self::External { id, kind, name, file, line, is_of_dependency } => {
                intern(Key { id, kind: KINDS[kind], name, file, line, is_of_dependency })
            }
        }
    }
}
