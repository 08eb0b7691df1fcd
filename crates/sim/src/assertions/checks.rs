//! Results of the checks in one run or many: statistics per site, and the checks that failed.

use std::collections::BTreeMap;
use std::fmt;

use samestep_oracle::ReplicaHashes;

use crate::assertions::buggify::Buggify;
use crate::assertions::tally::{AssertionStats, Tally};
use crate::assertions::{Site, SiteKind, sites};
use crate::kernel::NodeId;
use crate::kernel::time::SimTime;

/// A check that failed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CheckFailure {
    /// The name of the check.
    pub name: String,
    /// Details of the failure. Empty if the check has no message.
    pub detail: String,
    /// The source location of the check. `None` for an invariant.
    pub site: Option<&'static Site>,
    /// The simulated time of the failure. `None` if the check ran outside of a simulated world.
    pub time: Option<SimTime>,
    /// The node on which the check ran. `None` if it ran on no node. Invariants run on no node.
    pub node: Option<NodeId>,
}

impl fmt::Display for CheckFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} failed", self.name)?;
        if let Some(time) = self.time {
            write!(f, " at {time}")?;
        }
        if let Some(node) = self.node {
            write!(f, " on {node}")?;
        }
        if let Some(site) = self.site {
            write!(f, " ({}:{})", site.file(), site.line())?;
        }
        if self.detail.is_empty() { Ok(()) } else { write!(f, ": {}", self.detail) }
    }
}

/// Statistics of all sites in one run, or in the runs of a campaign.
#[derive(Debug, Default)]
pub(crate) struct Checks {
    /// Tallies by site index, up to the highest index that was executed.
    tallies: Vec<Tally>,
    /// The checks that executables have declared, by id and kind.
    external: BTreeMap<(u64, SiteKind), (&'static Site, Tally)>,
    failures: Vec<CheckFailure>,
    failure_count: u64,
    pub(crate) buggify: Buggify,
    /// The settings that libraries have asked for in this run, each with its drawn value if it has one.
    pub(crate) settings: BTreeMap<String, Option<u64>>,
    /// The hashes of `assert_same_state!` in this run, by the name of the check.
    pub(super) states: BTreeMap<&'static str, ReplicaHashes>,
}

impl Checks {
    /// An empty table with these `buggify` settings.
    pub(crate) fn new(buggify: Buggify) -> Self {
        Self { buggify, ..Self::default() }
    }

    pub(crate) fn tally(&mut self, site: &'static Site) -> &mut Tally {
        if let Some(id) = site.external_id() {
            let (shown, tally) =
                self.external.entry((id, site.kind())).or_insert_with(|| (site, Tally::default()));
            // The location in a report must not depend on the order of the runs.
            *shown = site.min(shown);
            return tally;
        }
        let index = site.index();
        if index >= self.tallies.len() {
            self.tallies.resize_with(index + 1, Tally::default);
        }
        &mut self.tallies[index]
    }

    pub(super) fn external_count(&self) -> usize {
        self.external.len()
    }

    /// Records a failure. After the first hundred, failures are only counted.
    pub(crate) fn fail(&mut self, failure: CheckFailure) {
        self.failure_count += 1;
        if self.failures.len() < FAILURES_KEPT_MAX {
            self.failures.push(failure);
        }
    }

    /// Adds the results of another run.
    pub(crate) fn absorb(&mut self, other: &Self) {
        if other.tallies.len() > self.tallies.len() {
            self.tallies.resize_with(other.tallies.len(), Tally::default);
        }
        for (mine, other) in self.tallies.iter_mut().zip(&other.tallies) {
            mine.absorb(other);
        }
        for (site, tally) in other.external.values() {
            self.tally(site).absorb(tally);
        }
        self.failure_count += other.failure_count;
        let capacity = FAILURES_KEPT_MAX.saturating_sub(self.failures.len());
        self.failures.extend(other.failures.iter().take(capacity).cloned());
    }

    /// Deletes all results, and keeps the `buggify` settings.
    pub(crate) fn reset(&mut self) {
        self.tallies.clear();
        self.external.clear();
        self.states.clear();
        self.failures.clear();
        self.failure_count = 0;
    }

    /// Sets `buggify`, and forgets which of its sites are active.
    pub(crate) fn reset_buggify(&mut self, buggify: Buggify) {
        self.buggify = buggify;
        self.settings.clear();
        for tally in self.tallies.iter_mut().chain(self.external.values_mut().map(|(_, tally)| tally)) {
            (tally.active, tally.knob) = (None, None);
        }
    }

    /// The first hundred failures.
    pub(crate) fn failures(&self) -> &[CheckFailure] {
        &self.failures
    }

    /// Number of failures.
    #[cfg(test)]
    pub(crate) fn failure_count(&self) -> u64 {
        self.failure_count
    }

    /// All sites with their tallies, if they have any.
    pub(crate) fn seen(&self) -> impl Iterator<Item = (&'static Site, Option<&Tally>)> {
        let mut external: Vec<_> = self.external.values().map(|(site, tally)| (*site, Some(tally))).collect();
        external.sort_by_key(|(site, _)| *site);
        sites().iter().map(|&site| (site, self.tallies.get(site.index()))).chain(external)
    }

    /// `buggify!` injects the faults of the program itself.
    pub(crate) fn has_buggify_fired(&self) -> bool {
        self.seen().any(|(site, tally)| {
            site.kind() == SiteKind::Buggify && tally.is_some_and(|it| it.stats.successes > 0)
        })
    }

    /// Like [`Self::seen`], for a verdict. The checks of dependencies count only if they have failed.
    pub(crate) fn judged(&self) -> impl Iterator<Item = (&'static Site, Option<&Tally>)> {
        self.seen().filter(|(site, tally)| {
            let has_failed = tally.is_some_and(|it| it.stats.successes < it.stats.total_checks);
            !site.is_of_dependency() || (site.kind().is_strict() && has_failed)
        })
    }

    /// Number of sites at which a check passed or `buggify` fired, plus the number of value combinations that were
    /// seen.
    pub(crate) fn reached(&self) -> usize {
        let tallies = self.tallies.iter().chain(self.external.values().map(|(_, tally)| tally));
        tallies.map(|tally| usize::from(tally.stats.successes > 0) + tally.stats.buckets.len()).sum()
    }

    /// Statistics by name. Checks with the same name are added up. Checks that were never executed are left out,
    /// unless an executable has declared that a run should reach them.
    pub(crate) fn results(&self) -> BTreeMap<String, AssertionStats> {
        let mut results = BTreeMap::<String, AssertionStats>::new();
        for (site, tally) in self.judged() {
            let is_expected = site.external_id().is_some()
                && !matches!(site.kind(), SiteKind::AlwaysOrUnreachable | SiteKind::Unreachable);
            let Some(tally) = tally.filter(|tally| tally.stats.total_checks > 0 || is_expected) else {
                continue;
            };
            if site.kind() != SiteKind::Buggify {
                results.entry(site.name().to_owned()).or_default().absorb(&tally.stats);
            }
        }
        results
    }

    /// Statistics by name, of all checks in one crate of this binary.
    pub(crate) fn results_of(&self, crate_name: &str) -> BTreeMap<String, AssertionStats> {
        let crate_name = crate_name.replace('-', "_");
        let mut results = BTreeMap::<String, AssertionStats>::new();
        for (site, tally) in self.seen().filter(|(site, _)| site.kind() != SiteKind::Buggify) {
            if site.module().split("::").next() == Some(&crate_name) {
                let stats = results.entry(site.name().to_owned()).or_default();
                tally.inspect(|tally| stats.absorb(&tally.stats));
            }
        }
        results
    }
}

const FAILURES_KEPT_MAX: usize = 100;
