//! The sites at which the threads or goroutines of a lone command start or wake, and the sleeps that overlap those events.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::delays::{micros, rounded_up};

#[derive(Clone, Debug, Default, serde::Serialize, serde::Deserialize)]
pub(crate) struct Wakes {
    /// The periods of each site are in the order of time.
    pub(crate) sites: BTreeMap<u32, Vec<Period>>,
    count: u64,
}

/// The events of one site between two [marks](super::marks).
#[derive(Clone, Debug, Default, serde::Serialize, serde::Deserialize)]
pub(crate) struct Period {
    /// The position of the earlier mark, or 0.
    pub(crate) position: u64,
    /// The number of the first event, among those of all sites.
    pub(crate) serial: u64,
    pub(crate) hits: u64,
    /// The lengths of the overlapping sleeps, in microseconds.
    pub(crate) sleeps: BTreeSet<u64>,
}

impl Wakes {
    pub(crate) fn add(&mut self, site: u32, position: u64) {
        self.count += 1;
        let periods = self.sites.entry(site).or_default();
        match periods.last_mut().filter(|it| it.position == position) {
            Some(period) => period.hits += 1,
            None => periods.push(Period { position, serial: self.count, hits: 1, sleeps: BTreeSet::new() }),
        }
    }

    /// A `sleep` overlaps the last event of `site`.
    pub(crate) fn add_sleep(&mut self, site: u32, sleep: Duration) {
        if let Some(period) = self.sites.get_mut(&site).and_then(|it| it.last_mut()) {
            period.sleeps.insert(rounded_up(micros(sleep)));
        }
    }
}
