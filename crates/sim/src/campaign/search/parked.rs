//! Each branch point has its own code sites, because a site's hits before the point do not count.

use std::collections::BTreeMap;
use std::mem::replace;

use crate::campaign::search::code_sites::SiteCorpus;
use crate::campaign::search::points::Points;
use crate::campaign::search::schedule::Schedule;
use crate::failure::note::{Note, NoteKind};
use crate::run::request::Scenario;

/// The sites that the rows of the table do not use at the moment.
#[derive(Default)]
pub(super) struct Parked {
    /// The point of the sites in use.
    current: Option<u64>,
    sites: BTreeMap<Option<u64>, SiteCorpus>,
    /// For each point, the number of runs after which its next survey is due.
    next_surveys: BTreeMap<Option<u64>, usize>,
}

impl Parked {
    pub(super) fn new(master_seed: u64, points: &Points) -> Self {
        let sites =
            points.all.iter().map(|point| (Some(*point), SiteCorpus::new(master_seed ^ point))).collect();
        let earlier = points.all.iter().rev().skip(1).copied().map(Some).chain([None]);
        Self { current: None, sites, next_surveys: earlier.map(|point| (point, points.late_runs)).collect() }
    }
}

impl Schedule {
    /// Makes the sites of `point` those in use. A point of another search gets those of the start.
    pub(super) fn sites_at(&mut self, point: Option<u64>) -> &mut SiteCorpus {
        let Parked { current, sites, .. } = &mut self.parked;
        let point = point.filter(|_| point == *current || sites.contains_key(&point));
        if let Some(wanted) = sites.remove(&point) {
            sites.insert(replace(current, point), replace(&mut self.corpora.sites, wanted));
        }
        &mut self.corpora.sites
    }

    /// Makes the surveys that are due after `made` runs.
    pub(super) fn survey(&mut self, scenario: &dyn Scenario, made: usize) {
        let points = self.points().to_vec();
        if points.is_empty() {
            return self.sites_at(None).survey(scenario, made);
        }
        for point in points.into_iter().map(Some).chain([None]) {
            if self.parked.next_surveys.get(&point).is_none_or(|due| made >= *due) {
                self.sites_at(point).survey(scenario, made);
                if self.corpora.sites.has_sites() {
                    self.parked.next_surveys.insert(point, made * SURVEY_FACTOR);
                }
            }
        }
    }

    pub(super) fn all_sites(&mut self) -> impl Iterator<Item = &mut SiteCorpus> {
        [&mut self.corpora.sites].into_iter().chain(self.parked.sites.values_mut())
    }

    /// One line on the depth of a search that has `made` runs, of which `first_runs` precede the first survey.
    pub(super) fn note_of_sites(&mut self, made: usize, first_runs: usize) -> Option<Note> {
        if !self.points().is_empty() && made > first_runs && !self.sites_at(None).is_surveyed() {
            return Some(
                NoteKind::NotTried.note("delays in the start-up of the command, which need more runs"),
            );
        }
        self.sites_at(None).note(made, first_runs)
    }
}

/// The runs of an interpreter differ little in their sites, so its surveys are rare.
const SURVEY_FACTOR: usize = 128;
