//! Divides the total of delays of a run among sites.
//!
//! A race needs a short delay at one of many sites, so some runs have many short ones. A test that sleeps for another
//! thread needs one long delay. Sites that were tried least come first.

use std::collections::BTreeSet;

use samestep_provider_traits::simulator::CodeSite;

use super::{Site, SiteCorpus};
use crate::campaign::search::branches::index;
use crate::random::choice::{Tape, code_key};
use crate::random::setup_sites::{DELAY_PARTS, PLAIN_ORDER, VARIANT, key};
use crate::world::nodes::delays::is_clock;

/// The wishes for the delays of one run. Times are microseconds.
#[derive(Clone, Copy)]
pub(in crate::campaign::search) struct DelayAim {
    pub(in crate::campaign::search) total: u64,
    /// The length of each delay. If `None`, it is drawn.
    pub(in crate::campaign::search) length: Option<u64>,
    /// Whether the sites are thread starts and system calls, or else instructions.
    pub(in crate::campaign::search) at_calls: bool,
    /// If set, the sites are those whose numbers are closest to this one.
    pub(in crate::campaign::search) near: Option<u32>,
}

/// The total of a search's run with delays, from 0. Small totals come first, so that a tight timeout hides no race.
pub(in crate::campaign::search) fn total_of_turn(turn: usize, limit: u64) -> u64 {
    let later = if turn % 5 == 3 { (limit / 16).max(FIRST_TOTALS[0]) } else { limit };
    FIRST_TOTALS.get(turn / 4).map_or(later, |total| *total).min(limit)
}

impl SiteCorpus {
    /// The entries that add delays to a run. `None` if no site can have one.
    pub(in crate::campaign::search) fn choose_delays(&mut self, aim: DelayAim) -> Option<Tape> {
        // A runtime creates its threads before the test creates its own.
        let newest = self.sites.values().filter_map(|site| site.thread).max().unwrap_or(0);
        // Go moves goroutines between its threads, but its binaries show which code is tested.
        let has_tested = self.sites.values().any(|site| site.is_tested);
        let variant = index(&mut self.random, 6);
        let wants_clocks = aim.near.map_or(aim.at_calls && variant == 5 && !has_tested, is_clock);
        if let Some(tape) = wants_clocks.then(|| self.delay_clock_reads(aim)).flatten() {
            return Some(tape);
        }
        let is_preferred = |site: &Site| match (aim.at_calls, variant) {
            (true, 0) => site.is_start,
            (true, 1) if !has_tested => site.thread.is_some_and(|thread| thread + NEW_THREADS > newest),
            (true, 2) if !has_tested => site.thread == Some(newest),
            (true, 1..=4) | (false, 2..=4) => site.is_tested,
            (false, 0) => site.races > 0,
            (false, 1) => site.is_store,
            _ => false,
        };
        let pools: [&dyn Fn(&Site) -> bool; 3] =
            [&is_preferred, &|it| it.thread.is_some() == aim.at_calls, &|_| true];
        let size = |pool: &dyn Fn(&Site) -> bool| {
            self.sites.values().filter(|it| pool(it) && !it.is_blocking).count()
        };
        let (pool, size) = pools.into_iter().map(|pool| (pool, size(pool))).find(|(_, size)| *size > 0)?;

        // In a small program, delays at all sites would cancel each other.
        let count_max = if aim.near.is_some() { NEAR_MAX } else { size.div_ceil(2) };
        // One site has all clock reads of a thread, which can be at as many lines.
        let reads =
            self.sites.iter().filter(|(number, it)| is_clock(**number) && pool(it)).map(|(_, it)| it.hits);
        let places = (4 * count_max as u64).max(reads.max().filter(|_| size <= FEW_SITES).unwrap_or(0));
        let parts_max = (aim.total / aim.length.unwrap_or(LENGTH_MIN).max(1)).clamp(1, PARTS_MAX.min(places));
        let parts = match aim.length {
            Some(_) => parts_max,
            None => 1 << index(&mut self.random, 1 + parts_max.ilog2() as usize),
        };
        let count = (1 + index(&mut self.random, count_max)).min(usize::try_from(parts).ok()?);
        let entry = |(number, site): (u32, &mut Site)| {
            site.explorations += 1;
            (code_key(number), (site.hits * count as u64).div_ceil(parts + 1).max(1))
        };
        let mut tape: Tape = if let Some(center) = aim.near {
            let mut sites: Vec<_> =
                self.sites.iter_mut().filter(|(_, it)| !it.is_blocking).map(|(at, it)| (*at, it)).collect();
            sites.sort_by_key(|(number, _)| number.abs_diff(center));
            sites.into_iter().take(count).map(entry).collect()
        } else {
            self.lowest(count, |site| pool(site).then_some(site.explorations)).map(entry).collect()
        };
        if !has_tested {
            self.add_neighbours(&mut tape);
        }
        tape.insert(
            key(VARIANT),
            aim.length.map_or(aim.total, |length| aim.total.min(length.saturating_mul(parts))),
        );
        // A delay of the whole total is exact, so it outlasts each shorter sleep.
        tape.extend(aim.length.is_none_or(|it| it < aim.total).then_some((key(DELAY_PARTS), parts)));
        tape.extend((index(&mut self.random, 3) > 0).then_some((key(PLAIN_ORDER), 1)));
        Some(tape)
    }

    /// Delays as many reads of clocks as the total allows. A runtime reads its clocks thousands of times, and a test can need
    /// two particular reads to be in the same millisecond. `None` if the program reads no clock.
    fn delay_clock_reads(&self, aim: DelayAim) -> Option<Tape> {
        let sites = || self.sites.iter().filter(|(number, site)| is_clock(**number) && !site.is_blocking);
        let reads = Some(sites().map(|(_, site)| site.hits).sum::<u64>()).filter(|reads| *reads > 0)?;
        let length = aim.length.unwrap_or(aim.total / reads).max(OVER_A_MILLISECOND);
        let parts = (aim.total / length).clamp(1, reads.min(CLOCK_PARTS_MAX));
        let mut tape: Tape = sites().map(|(number, _)| (code_key(*number), reads.div_ceil(parts))).collect();
        tape.insert(key(VARIANT), aim.total.min(length.saturating_mul(parts)));
        tape.extend([(key(DELAY_PARTS), parts), (key(PLAIN_ORDER), 1)]);
        Some(tape)
    }

    /// Extends each system call on `tape` to the neighbouring threads that no survey has seen make it. In another order of
    /// threads, another worker of a pool gets the job. In all other cases, these entries have no hit.
    fn add_neighbours(&self, tape: &mut Tape) {
        let thread_of = |number| self.sites.get(&number).and_then(|site: &Site| site.thread);
        let threads: BTreeSet<u32> = self.sites.values().filter_map(|site| site.thread).collect();
        for (key, one_in) in tape.clone() {
            let CodeSite::Thread(point, own) = CodeSite::decode(key.place) else { continue };
            if thread_of(key.place).is_none() {
                continue;
            }
            let neighbours = threads.range(own.saturating_sub(NEIGHBOURS)..=own + NEIGHBOURS);
            let unseen = neighbours
                .map(|thread| CodeSite::Thread(point, *thread).encode())
                .filter(|it| thread_of(*it).is_none());
            for site in unseen {
                tape.entry(code_key(site)).or_insert(one_in);
            }
        }
    }
}

/// On each side. The workers of a pool are created one after the other.
const NEIGHBOURS: u32 = 4;
const FEW_SITES: usize = 8;
const LENGTH_MIN: u64 = 100;
/// Each is the total of four runs.
const FIRST_TOTALS: [u64; 4] = [4_000, 15_625, 62_500, 250_000];
const PARTS_MAX: u64 = 128;
const CLOCK_PARTS_MAX: u64 = 1_024;
/// A drawn delay can be a quarter shorter than its part.
const OVER_A_MILLISECOND: u64 = 1_400;
const NEAR_MAX: usize = 8;
const NEW_THREADS: u32 = 3;

#[cfg(test)]
mod tests {
    use samestep_provider_traits::simulator::{CodeSite, ThreadPoint};

    use super::{DELAY_PARTS, DelayAim, SiteCorpus, VARIANT, code_key, key};
    use crate::world::nodes::code_sites::SitesSeen;

    #[test]
    fn a_default_search_delays_each_of_many_clock_reads_by_a_millisecond() {
        let clock = CodeSite::Thread(ThreadPoint::ClockRead, 7).encode();
        let mut seen = SitesSeen::default();
        seen.hits.extend(
            (0..300)
                .map(|number| (CodeSite::Thread(ThreadPoint::Start, number).encode(), 4))
                .chain([(clock, 2_000)]),
        );
        seen.calls.extend(seen.hits.keys());
        let mut corpus = SiteCorpus::new(0);
        corpus.add_counts(&seen);
        let aim = DelayAim { total: 1_000_000, length: None, at_calls: true, near: None };
        let runs = (0..100).filter_map(|_| corpus.choose_delays(aim));
        let long = runs.filter(|tape| tape[&key(VARIANT)] / tape[&key(DELAY_PARTS)] > 1_000);
        let per_thousand: u64 = long.filter_map(|tape| Some(1_000 / tape.get(&code_key(clock))?)).sum();
        assert!(per_thousand > 3_000, "each read has {per_thousand} delays in 1,000 searches");
    }
}
