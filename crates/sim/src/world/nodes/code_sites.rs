//! The faults of one run at instructions of executables. The search chooses the sites, and puts them on the tape.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use samestep_provider_traits::simulator::{SiteAction, SiteHit, SiteNote, SitePlan};

use crate::random::choice::{ChoiceKey, Choices};
use crate::random::stream::{Stream, scale};

#[derive(Debug, Default)]
pub(crate) struct CodeSites {
    /// `None` if the chaos of the test has no such faults.
    policy: Option<Policy>,
    is_survey: bool,
    /// Whether the run is in a shared start, after which this is replaced.
    pub(crate) is_undecided: bool,
    /// Whether faults have begun, and are not healed yet.
    pub(crate) are_active: bool,
    pub(crate) seen: SitesSeen,
}

/// The faults that a test allows.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Allowed {
    pub(crate) stalls: bool,
    pub(crate) kills: bool,
}

/// The way in which a seed draws its faults. The tape has their outcomes, so a replay does not depend on it.
#[derive(Debug)]
struct Policy {
    outcomes: Range<u64>,
    /// A race needs the other threads to run, so most seeds stall one thread of a node at a time.
    overlaps: bool,
    faults_max: usize,
}

/// The findings of a run, for the search.
#[derive(Clone, Debug, Default, serde::Serialize, serde::Deserialize)]
pub(crate) struct SitesSeen {
    /// Number of boots with executables that could have had faults.
    pub(crate) boots: u64,
    /// By site. A survey counts only those at which it sees shared data.
    pub(crate) hits: BTreeMap<u32, u64>,
    pub(crate) stores: BTreeSet<u32>,
    /// See [`SiteNote::Blocks`].
    pub(crate) blocking: Vec<u32>,
    /// In the order of their times.
    #[serde(skip)]
    pub(crate) faults: Vec<SiteFault>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct SiteFault {
    pub(crate) key: ChoiceKey,
    pub(crate) outcome: u64,
    /// Whether the operand changed during the stall.
    pub(crate) is_race: bool,
}

impl CodeSites {
    pub(crate) fn new(seed: u64, allowed: Allowed, is_survey: bool) -> Self {
        let policy = (allowed.stalls || allowed.kills).then(|| Policy::draw(seed, allowed));
        Self { policy, is_survey, ..Self::default() }
    }

    pub(crate) fn plan(&mut self, choices: &Choices) -> Option<SitePlan> {
        if self.is_undecided {
            return Some(SitePlan::Undecided);
        }
        self.policy.as_ref()?;
        self.seen.boots += 1;
        if self.is_survey {
            return Some(SitePlan::Survey);
        }
        Some(choices.code_sites()).filter(|sites| !sites.is_empty()).map(SitePlan::Chosen)
    }

    pub(crate) fn decide(&mut self, choices: &mut Choices, hit: SiteHit) -> Option<SiteAction> {
        self.count_hit(hit.site);
        let policy = self.policy.as_ref().filter(|_| self.are_active && !choices.are_faults_stopped())?;
        let may_draw =
            self.seen.faults.len() < policy.faults_max && (policy.overlaps || !hit.is_during_stall);
        let Range { start, end } = policy.outcomes;
        let draw = |random| if may_draw { start + scale(random, end - start) } else { 0 };
        let (key, outcome) = choices.at_code_site(hit.site, draw);
        let action = match outcome {
            stall @ 1..KILL => SiteAction::Stall(STALL_MIN * (1 << (stall - 1))),
            // The crash of a node is the fault for its leaders.
            KILL if !hit.is_leader => SiteAction::Kill,
            _ => return None,
        };
        self.seen.faults.push(SiteFault { key, outcome, is_race: false });
        Some(action)
    }

    fn count_hit(&mut self, site: u32) {
        *self.seen.hits.entry(site).or_default() += 1;
    }

    pub(crate) fn note(&mut self, site: u32, note: SiteNote) {
        match note {
            SiteNote::Shared { is_store } => {
                self.count_hit(site);
                self.seen.stores.extend(is_store.then_some(site));
            }
            SiteNote::Race => {
                let stall = self.seen.faults.iter_mut().rfind(|fault| fault.key.place == site);
                stall.expect("a race must follow a stall").is_race = true;
            }
            SiteNote::Blocks => self.seen.blocking.push(site),
        }
    }
}

impl Policy {
    fn draw(seed: u64, allowed: Allowed) -> Self {
        let mut random = Stream::from_seed(seed).fork("code sites");
        let mut one_of_four = || scale(random.next_u64(), 4);
        if allowed.kills && (!allowed.stalls || one_of_four() == 0) {
            return Self { outcomes: KILL..KILL + 1, overlaps: true, faults_max: 1 << one_of_four() };
        }
        let outcomes = match one_of_four() {
            0 => 1..KILL,
            1 => 4..11,
            2 => 8..KILL,
            _ => 11..KILL,
        };
        Self { outcomes, overlaps: one_of_four() == 0, faults_max: STALLS_MAX }
    }
}

/// The outcome 1. Each further one doubles the time, up to 131 ms.
const STALL_MIN: Duration = Duration::from_micros(16);
const KILL: u64 = 15;
const STALLS_MAX: usize = 256;
