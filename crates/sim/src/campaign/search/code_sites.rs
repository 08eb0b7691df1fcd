//! Learns between runs at which instructions a stall can expose a race.
//!
//! A *survey* repeats a run with breakpoints at all memory accesses, and finds the sites that touch shared data. Later
//! runs stall threads at some of them. If the operand changes during a stall, the site has had a *race* (Erickson and
//! others, "Effective data-race detection for the kernel", 2010). Programs handle their frequent races, so some of these
//! runs focus on sites with rare ones. The others explore the sites that were tried least, or only the plain stores
//! among them, which end most lost updates.
//!
//! A run first draws a service, mostly a server, because the interpreter of a client can have nearly all sites.
//!
//! If servers sync, some runs have stalls that end in a crash. These prefer the servers' locks.

mod delays;
mod orders;
pub(super) mod sweep;

use std::collections::BTreeMap;

use samestep_provider_traits::simulator::{CodeSite, ThreadPoint};

use crate::campaign::replay_line::Replay;
use crate::campaign::search::branches::index;
use crate::failure::note::{Note, NoteKind};
use crate::kernel::NodeId;
use crate::random::choice::{Tape, code_key, last_branch};
use crate::random::stream::Stream;
use crate::run::RunReport;
use crate::run::request::{Outcome, Request, Scenario};
use crate::world::nodes::code_sites::{SitesSeen, StallCrashes, node_bit};
use crate::world::nodes::wakes::Wakes;
pub(super) use delays::{DelayAim, total_of_turn};

#[derive(Clone)]
pub(super) struct SiteCorpus {
    sites: BTreeMap<u32, Site>,
    random: Stream,
    /// The best run for the next survey.
    sample: Option<Sample>,
    /// The number of runs after which the next survey is due.
    next_survey: usize,
    has_executables: bool,
    /// Whether a server has synced while faults acted.
    pub(super) has_syncs: bool,
    /// Whether breakpoints alone have changed a run. No later run has any.
    pub(super) is_noticed: bool,
    /// The [bits](node_bit) of the nodes that have had a fault at a site.
    stalled_nodes: u64,
    /// The goroutines of the first survey, until their sweep is planned.
    pub(super) wakes: Wakes,
    /// The warnings of the surveys, by their causes.
    pub(super) warnings: BTreeMap<String, String>,
}

#[derive(Clone, Default)]
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent of each other")]
struct Site {
    /// The most hits that one run had.
    hits: u64,
    is_store: bool,
    /// Set if it is the start or a system call of this thread.
    thread: Option<u32>,
    is_start: bool,
    is_exit: bool,
    is_tested: bool,
    /// The [bits](node_bit) of the servers that have it.
    servers: u64,
    is_atomic: bool,
    /// Whether a stall here has made a run invalid. It is not chosen again.
    is_blocking: bool,
    has_had_fault: bool,
    races: u64,
    explorations: u64,
    focused_runs: u64,
    holds: u64,
    runs_with_crashes: u64,
}

#[derive(Clone)]
struct Sample {
    request: Request,
    hash: u64,
    /// Whether it is a short run for the first survey, which a brief search pays for too. Then its events per boot,
    /// because each boot pays for all its breakpoints again.
    rank: (bool, u64),
}

impl SiteCorpus {
    pub(super) fn new(master_seed: u64) -> Self {
        let random = Stream::from_seed(master_seed).fork("sites");
        Self {
            sites: BTreeMap::new(),
            random,
            sample: None,
            next_survey: 0,
            has_executables: false,
            has_syncs: false,
            is_noticed: false,
            stalled_nodes: 0,
            wakes: Wakes::default(),
            warnings: BTreeMap::new(),
        }
    }

    pub(super) fn learn(&mut self, replay: &Replay, report: &RunReport) {
        let Some(events_per_boot) = report.events.checked_div(report.code_sites.boots) else { return };
        self.has_executables = true;
        self.has_syncs |= report.work.as_ref().is_some_and(|work| work.syncs > 0);
        // Only a survey knows the kinds of the sites of a sweep.
        if self.is_surveyed() {
            self.add_counts(&report.code_sites);
        }
        let request = replay.request();
        let rank = (self.next_survey == 0 && request.outline.length.is_some(), events_per_boot);
        let is_best = self.sample.as_ref().is_none_or(|best| rank > best.rank);
        let is_branch = request.tape.as_ref().and_then(last_branch).is_some_and(|since| since > 0);
        if is_best && !is_branch && !request.has_code_sites() && report.failures.is_empty() {
            self.sample = Some(Sample { request, hash: report.hash, rank });
        }
    }

    /// Makes a survey each time that the number of runs has doubled.
    pub(super) fn survey(&mut self, scenario: &dyn Scenario, runs: usize) {
        let is_due = self.is_survey_due(runs);
        let Some(sample) = self.sample.take_if(|_| is_due) else { return };
        let report = scenario.run(&Request { is_survey: true, ..sample.request }).report;
        // A survey that was cut short has another hash, and says nothing about the program.
        if report.diagnostics.abandoned.is_some() {
            self.next_survey = 2 * runs;
            return;
        }
        self.is_noticed = report.hash != sample.hash;
        self.add_counts(&report.code_sites);
        if !self.is_surveyed() && !self.is_noticed {
            self.wakes = report.code_sites.wakes;
        }
        self.next_survey = 2 * runs;
        if !self.is_noticed {
            self.warnings.extend(report.diagnostics.warnings);
        }
    }

    /// If the method and not the program has caused the failure of `outcome`, returns the same run without sites. `is_new`
    /// says whether no earlier run had that failure.
    pub(super) fn excuse(
        &mut self,
        scenario: &dyn Scenario,
        replay: &Replay,
        outcome: &Outcome,
        is_new: bool,
    ) -> Option<(Replay, Outcome)> {
        let mut tape = replay.tape.clone()?;
        let sites = Some(tape.split_off(&code_key(0))).filter(|sites| !sites.is_empty())?;
        let plain = Replay { tape: Some(tape.clone()), ..replay.clone() };
        let blocking = &outcome.report.code_sites.blocking;
        for number in blocking {
            self.sites.entry(*number).or_default().is_blocking = true;
        }
        if !blocking.is_empty() {
            let outcome = scenario.run(&plain.request());
            return Some((plain, outcome));
        }
        // A site with the value 0 has its breakpoint, but no fault.
        tape.extend(sites.into_keys().map(|key| (key, 0)));
        let unstalled = Replay { tape: Some(tape), ..replay.clone() };
        if !is_new || scenario.run(&unstalled.request()).cause() != outcome.cause() {
            return None;
        }
        let is_other = |other: &Outcome| other.abandoned().is_none() && other.cause() != outcome.cause();
        let outcome = Some(scenario.run(&plain.request())).filter(is_other)?;
        self.is_noticed = true;
        Some((plain, outcome))
    }

    /// One line on the depth of this search, if it has sites or has ended before its first survey.
    pub(super) fn note(&self, made: usize, first_runs: usize) -> Option<Note> {
        if self.has_executables && self.next_survey == 0 {
            let text =
                format!("races inside executables, which need more than {} runs", first_runs.max(made));
            return Some(NoteKind::NotTried.note(text));
        }
        let (hit, all) = (self.sites.values().filter(|site| site.has_had_fault).count(), self.sites.len());
        let text =
            format!("threads were stopped at {hit} of the {all} instructions that touched shared data");
        self.has_sites().then(|| NoteKind::Detail.note(text))
    }

    /// Names the `services` that are servers with sites, and that no run has stalled.
    pub(super) fn note_of_servers(&self, services: &[String]) -> Option<Note> {
        let unstalled = self.servers() & !self.stalled_nodes;
        let services = (0..).zip(services).filter(|(node, _)| node_bit(NodeId(*node)) & unstalled != 0);
        let names: Vec<&str> = services.map(|(_, name)| name.as_str()).collect();
        let text = format!("races between the threads of {}, which need more runs", names.join(", "));
        (self.has_sites() && !names.is_empty()).then(|| NoteKind::NotTried.note(text))
    }

    fn servers(&self) -> u64 {
        self.sites.values().fold(0, |all, site| all | site.servers)
    }

    pub(super) const fn is_survey_due(&self, runs: usize) -> bool {
        runs >= self.next_survey && !self.is_noticed
    }

    pub(super) const fn is_surveyed(&self) -> bool {
        self.next_survey > 0
    }

    /// The sites as a survey would find them, for a sample of runs that needs no survey of its own.
    pub(super) fn untried(&self, seed: u64) -> Option<Self> {
        let untried = |site: &Site| Site {
            races: 0,
            explorations: 0,
            focused_runs: 0,
            holds: 0,
            runs_with_crashes: 0,
            ..*site
        };
        let sites = self.sites.iter().map(|(number, site)| (*number, untried(site))).collect();
        let random = Self::new(seed).random;
        (self.is_surveyed() && self.has_sites()).then(|| Self {
            sites,
            random,
            next_survey: usize::MAX,
            ..self.clone()
        })
    }

    pub(super) fn has_site(&self, number: u32) -> bool {
        self.sites.contains_key(&number)
    }

    pub(super) fn has_sites(&self) -> bool {
        !self.sites.is_empty() && !self.is_noticed
    }

    /// The entries that add stalls to a run. `None` if no site can have one.
    pub(super) fn choose(&mut self) -> Option<Tape> {
        let server = self.draw_server();
        let is_drawn = |site: &Site| server.is_none_or(|bit| site.servers & bit != 0);
        let mut tape = match index(&mut self.random, 8) {
            0..3 => self.focus(is_drawn),
            3..5 => self.explore(|site| is_drawn(site) && site.is_store),
            _ => Tape::new(),
        };
        if tape.is_empty() {
            tape = self.explore(is_drawn);
        }
        (!tape.is_empty()).then_some(tape)
    }

    /// The bit of the server whose sites the next run stalls at. `None` stands for all sites.
    fn draw_server(&mut self) -> Option<u64> {
        let servers = self.servers();
        if self.sites.values().all(|site| site.servers == servers) {
            return None;
        }
        let unstalled = Some(servers & !self.stalled_nodes).filter(|it| *it != 0);
        if unstalled.is_none() && index(&mut self.random, 4) == 0 {
            return None;
        }
        let bits = (0..u64::BITS).map(|shift| 1 << shift);
        let bits: Vec<u64> = bits.filter(|bit| bit & unstalled.unwrap_or(servers) != 0).collect();
        Some(bits[index(&mut self.random, bits.len())])
    }

    /// The entries for stalls that can end in a crash. `None` if no such crash could leave a bad state.
    pub(super) fn choose_with_crashes(&mut self) -> Option<(StallCrashes, Tape)> {
        if !self.has_syncs {
            return None;
        }
        let mut pools: [fn(&Site) -> bool; 3] = [|site| site.is_atomic, |site| site.races > 0, |_| true];
        pools.rotate_left([0, 0, 1, 2][index(&mut self.random, 4)]);
        let is_wanted =
            |site: &Site, pool: &fn(&Site) -> bool| site.servers != 0 && !site.is_blocking && pool(site);
        let pool = pools.iter().find(|pool| self.sites.values().any(|site| is_wanted(site, pool)))?;
        let entry = |(number, site): (u32, &mut Site)| {
            site.runs_with_crashes += 1;
            (code_key(number), HITS_PER_CRASH_STALL)
        };
        let rank = |site: &Site| is_wanted(site, pool).then_some(site.runs_with_crashes);
        // A thread that only reads leaves no trace of a race. A small program can afford a crash at each site.
        let is_small = self.sites.values().filter(|site| site.servers != 0).count() <= SMALL_SITES_MAX;
        let is_always = is_small || index(&mut self.random, 5) == 0;
        let crashes = if is_always { StallCrashes::Always } else { StallCrashes::AfterRaces };
        Some((crashes, self.lowest(CRASH_SITES, rank).map(entry).collect()))
    }

    /// The entries for stalls at the `count` sites that are closest to those of a `saved` tape. The number of a site
    /// follows its offset, which a small change of the program moves only a little.
    pub(super) fn near(&self, saved: &Tape, count: usize) -> Option<Tape> {
        let mut sites: Vec<_> = self.sites.iter().filter(|(_, site)| !site.is_blocking).collect();
        sites.sort_by_cached_key(|(number, _)| {
            saved.range(code_key(0)..).map(|(key, _)| key.place.abs_diff(**number)).min()
        });
        let entry = |(number, site): (&u32, &Site)| (code_key(*number), site.hits.div_ceil(STALLS).max(1));
        self.has_sites().then(|| sites.into_iter().take(count).map(entry).collect())
    }

    fn focus(&mut self, is_wanted: impl Fn(&Site) -> bool) -> Tape {
        let count = 1 + index(&mut self.random, FOCUSED_MAX);
        let rank = |site: &Site| (is_wanted(site) && site.races > 0).then(|| site.races + site.focused_runs);
        let entry = |(number, site): (u32, &mut Site)| {
            site.focused_runs += 1;
            (code_key(number), site.hits.div_ceil(STALLS))
        };
        self.lowest(count, rank).map(entry).collect()
    }

    fn explore(&mut self, is_wanted: impl Fn(&Site) -> bool) -> Tape {
        let wanted = self.sites.values().filter(|site| is_wanted(site)).count();
        // In a small program, stalls at all sites would cancel each other.
        let count = (1 + index(&mut self.random, wanted.div_ceil(2))).min(EXPLORED_MAX);
        let entry = |(number, site): (u32, &mut Site)| {
            site.explorations += 1;
            (code_key(number), 1 + site.hits * count as u64 / (2 * STALLS))
        };
        self.lowest(count, |site| is_wanted(site).then_some(site.explorations)).map(entry).collect()
    }

    /// The sites with the lowest ranks. The order of equal ones is random.
    fn lowest(
        &mut self,
        count: usize,
        rank: impl Fn(&Site) -> Option<u64>,
    ) -> impl Iterator<Item = (u32, &mut Site)> {
        let ranked = self
            .sites
            .iter_mut()
            .filter(|(_, site)| !site.is_blocking)
            .filter_map(|(number, site)| Some(((rank(site)?, self.random.next_u64()), *number, site)));
        let mut ranked: Vec<_> = ranked.collect();
        if count < ranked.len() {
            ranked.select_nth_unstable_by_key(count, |(rank, ..)| *rank);
        }
        ranked.into_iter().take(count).map(|(_, number, site)| (number, site))
    }

    pub(super) fn add_counts(&mut self, seen: &SitesSeen) {
        for (number, hits) in &seen.hits {
            let site = self.sites.entry(*number).or_default();
            if seen.calls.contains(number) {
                let decoded = CodeSite::decode(*number);
                site.thread = decoded.thread();
                site.is_start = decoded.point() == Some(ThreadPoint::Start);
                site.is_exit = decoded.point() == Some(ThreadPoint::BEFORE_EXIT);
            }
            site.is_tested |= seen.tested.contains(number);
            site.is_store |= seen.stores.contains(number);
            if let Some(is_atomic) = seen.on_servers.get(number) {
                site.servers |= seen.servers[number];
                site.is_atomic = *is_atomic;
            }
            site.hits = site.hits.max(*hits);
        }
        self.stalled_nodes |= seen.stalled_nodes;
        for fault in &seen.faults {
            let site = self.sites.entry(fault.key.place).or_default();
            site.has_had_fault = true;
            site.races += u64::from(fault.is_race);
        }
    }
}

/// Sites per run. Each makes the replay line longer.
const FOCUSED_MAX: usize = 2;
const EXPLORED_MAX: usize = 48;
const CRASH_SITES: usize = 16;
const SMALL_SITES_MAX: usize = 256;
/// The first hit after a rest would often be the same step of the program.
const HITS_PER_CRASH_STALL: u64 = 2;
/// The stalls that a focused site should have in a run.
const STALLS: u64 = 128;

#[cfg(test)]
mod tests {
    use super::{NodeId, SiteCorpus, SitesSeen, node_bit};

    #[test]
    fn the_sites_of_a_client_hide_no_server() {
        let mut seen = SitesSeen { hits: (0..2_000).map(|site| (site, 1)).collect(), ..SitesSeen::default() };
        seen.on_servers.extend([(0, false), (1, false)]);
        seen.servers.extend([(0, node_bit(NodeId(0))), (1, node_bit(NodeId(1)))]);
        let mut corpus = SiteCorpus::new(0);
        let services = ["db", "api", "client"].map(str::to_owned);
        corpus.add_counts(&SitesSeen { stalled_nodes: node_bit(NodeId(0)), ..seen.clone() });
        assert!(corpus.note_of_servers(&services).unwrap().to_string().contains("threads of api, which"));
        assert_eq!(corpus.choose().unwrap().keys().map(|key| key.place).collect::<Vec<_>>(), [1]);

        corpus.add_counts(&SitesSeen { stalled_nodes: node_bit(NodeId(1)), ..seen });
        assert!(corpus.note_of_servers(&services).is_none());
        let runs = (0..100).filter_map(|_| corpus.choose());
        let of_clients = runs.filter(|tape| tape.keys().any(|key| key.place > 1)).count();
        assert!((10..40).contains(&of_clients), "{of_clients}");
    }
}
