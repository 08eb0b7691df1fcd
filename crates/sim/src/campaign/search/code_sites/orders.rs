//! Chooses the stalls of runs that decide the order of threads.
//!
//! Computation takes no simulated time, so a short stall already lets all other threads run until they wait. These runs
//! therefore have many short stalls, and their breakpoints stay, so that any thread can stall in any round of a loop.
//!
//! - A *hold* stops each thread that reaches a site. The sites take turns.
//! - A *shuffle* stalls at many sites, with lengths that differ widely, so that they act as random priorities.

use std::collections::BTreeSet;

use super::{Site, SiteCorpus};
use crate::campaign::search::branches::index;
use crate::random::choice::{Tape, code_key};
use crate::random::setup_sites::{DELAY_PARTS, DELAY_SPREAD, PLAIN_ORDER, VARIANT, key};
use crate::world::nodes::delays::Spread;

/// The stalls of one run. Times are microseconds.
struct Stalls {
    /// The number of each site, and its hits in a run.
    sites: Vec<(u32, u64)>,
    /// At most one in this many hits of an instruction has a stall.
    one_in: u64,
    /// About the longest stall.
    length: u64,
    spread: Spread,
}

impl SiteCorpus {
    /// The entries for run number `turn` of this kind, whose stalls add up to at most `limit` µs. `None` without a site.
    pub(in crate::campaign::search) fn choose_order(&mut self, turn: usize, limit: u64) -> Option<Tape> {
        let spread = CYCLE[turn % CYCLE.len()];
        let held = if spread == Spread::None { self.hold(turn) } else { None };
        let stalls = held.unwrap_or_else(|| self.shuffle(spread, turn));
        self.entries(stalls, limit)
    }

    /// A hold at the `count` sites that are closest to `center`, with stalls of `length` µs.
    pub(in crate::campaign::search) fn hold_near(
        &mut self,
        center: u32,
        count: usize,
        length: u64,
        limit: u64,
    ) -> Option<Tape> {
        let sites = self.closest(center, count);
        self.entries(Stalls { sites, one_in: 1, length, spread: Spread::None }, limit)
    }

    /// A hold at the sites that may be the `saved` ones, with the longest stalls that `limit` allows. A rebuild moves most
    /// sites by the same distance, so this draws from the distances that fit best.
    pub(in crate::campaign::search) fn hold_near_each(&mut self, saved: &[u32], limit: u64) -> Option<Tape> {
        let first = *saved.first()?;
        let moved_to = |(anchor, _): (u32, u64)| {
            let wanted = saved.iter().map(|site| site.wrapping_add(anchor).wrapping_sub(first));
            let found: Vec<_> = wanted.filter_map(|site| Some((site, self.nearest(site)?))).collect();
            let misfit: u64 = found.iter().map(|(site, (number, _))| u64::from(number.abs_diff(*site))).sum();
            (misfit, found.into_iter().map(|(_, site)| site).collect::<BTreeSet<_>>())
        };
        let mut layouts: Vec<_> = self.closest(first, ANCHORS).into_iter().map(moved_to).collect();
        layouts.sort_by_key(|(misfit, _)| *misfit);
        let (_, sites) = layouts.get(index(&mut self.random, layouts.len().clamp(1, LAYOUTS)))?;
        let sites = sites.iter().copied().collect();
        self.entries(Stalls { sites, one_in: 1, length: limit, spread: Spread::None }, limit)
    }

    /// The number and the hits of the site that is closest to `center`.
    fn nearest(&self, center: u32) -> Option<(u32, u64)> {
        let is_usable = |(_, site): &(&u32, &Site)| !site.is_blocking;
        let sides = [self.sites.range(..center).rfind(is_usable), self.sites.range(center..).find(is_usable)];
        sides.into_iter().flatten().map(|(at, it)| (*at, it.hits)).min_by_key(|(at, _)| at.abs_diff(center))
    }

    /// The numbers and the hits of the `count` sites that are closest to `center`.
    fn closest(&self, center: u32, count: usize) -> Vec<(u32, u64)> {
        let mut sites: Vec<_> =
            self.sites.iter().filter(|(_, it)| !it.is_blocking).map(|(at, it)| (*at, it.hits)).collect();
        sites.sort_by_key(|(number, _)| number.abs_diff(center));
        sites.truncate(count);
        sites
    }

    fn hold(&mut self, turn: usize) -> Option<Stalls> {
        let is_wanted = self.instructions();
        let wanted = || self.sites.values().filter(|it| is_wanted(it) && !it.is_blocking);
        let (size, is_first_round) = (wanted().count(), wanted().map(|it| it.holds).min()? == 0);
        let count = match size {
            LARGE_SITES_MIN.. => LARGE_HELD_MIN << index(&mut self.random, 3),
            _ if is_first_round => size.div_ceil(HOLDS_PER_ROUND),
            _ => size.div_ceil(HOLDS_PER_ROUND) + index(&mut self.random, 3),
        };
        let entry = |(number, site): (u32, &mut Site)| {
            site.holds += 1;
            (number, site.hits)
        };
        // A large program has too many sites for a round. Its hot ones would stall far from any particular window.
        let heat = |site: &Site| if size >= LARGE_SITES_MIN { site.hits.max(2).ilog2().into() } else { 0 };
        let rank = |site: &Site| is_wanted(site).then(|| site.holds + heat(site));
        let sites = self.lowest(count, rank).map(entry).collect();
        let one_in = if is_first_round { 1 } else { 1 + index(&mut self.random, 2) as u64 };
        let lengths = if size >= LARGE_SITES_MIN { LARGE_HOLDS } else { HOLDS };
        Some(Stalls { sites, one_in, length: lengths[turn / 2 % lengths.len()], spread: Spread::None })
    }

    fn shuffle(&mut self, spread: Spread, turn: usize) -> Stalls {
        let is_wanted = self.instructions();
        let size = self.sites.values().filter(|it| is_wanted(it)).count();
        let (count, one_in) = match spread {
            Spread::BySite => (size.div_ceil(2), 1),
            _ => (size, 1 + index(&mut self.random, 3) as u64),
        };
        let hits = |(number, site): (u32, &mut Site)| (number, site.hits);
        // A hot site is often in a container or an allocator, whose callers have sites of their own.
        let rank = |site: &Site| is_wanted(site).then_some(site.hits / HOT_HITS);
        let mut sites: Vec<_> = self.lowest(count.min(SHUFFLED_MAX), rank).map(hits).collect();
        // Processes share files instead of memory. Go moves goroutines between its threads.
        let has_calls = turn % 4 == 2 || sites.is_empty();
        let has_threads = sites.is_empty() || !self.sites.values().any(|site| site.is_tested);
        let is_call = |site: &Site| {
            site.thread.is_some() && !site.is_exit && has_threads && (site.is_start || has_calls)
        };
        sites.extend(
            self.lowest(CALLS_MAX, |site| is_call(site).then_some((!site.is_start).into())).map(hits),
        );
        let spread = if spread == Spread::None { Spread::ByHit } else { spread };
        Stalls { sites, one_in, length: SHUFFLE_LENGTH, spread }
    }

    /// Go's binaries show which code is tested.
    fn instructions(&self) -> impl Fn(&Site) -> bool + use<> {
        let has_tested = self.sites.values().any(|site| site.is_tested);
        move |site| site.thread.is_none() && (site.is_tested || !has_tested)
    }

    fn entries(&mut self, Stalls { sites, one_in, length, spread }: Stalls, limit: u64) -> Option<Tape> {
        // A hot site gets only its share, so that the stalls last until the end of the run.
        let budget = if sites.len() > 4 && spread == Spread::None { HELD_STALLS } else { STALLS };
        let share = budget.checked_div(sites.len() as u64)?.max(1);
        let rarity = |&(number, hits): &(u32, u64)| {
            hits.div_ceil(share).max(if self.sites[&number].is_start { 1 } else { one_in })
        };
        let mut tape: Tape = sites.iter().map(|site| (code_key(site.0), rarity(site))).collect();
        let stalls: u64 = sites.iter().map(|site| site.1.div_ceil(rarity(site))).sum();
        // A process that exits ends its other threads, whose order would then remain untried.
        if index(&mut self.random, 4) > 0 {
            let exits = self.lowest(EXITS_MAX, |site| site.is_exit.then_some(0));
            tape.extend(exits.map(|(number, _)| (code_key(number), 1)));
        }
        let affordable = limit / (stalls + 1) * spread.longest_per_mean();
        tape.insert(key(VARIANT), length.min(affordable).max(LENGTH_MIN) * PARTS);
        tape.insert(key(DELAY_PARTS), PARTS);
        tape.extend((spread != Spread::None).then_some((key(DELAY_SPREAD), spread as u64)));
        tape.extend((index(&mut self.random, 2) > 0).then_some((key(PLAIN_ORDER), 1)));
        Some(tape)
    }
}

/// Holds have no spread.
const CYCLE: [Spread; 5] = [Spread::ByHit, Spread::None, Spread::ByHit, Spread::None, Spread::BySite];
/// The lengths of holds, in turn. A longer one waits for a thread that sleeps.
const HOLDS: [u64; 8] = [1_000, 1_000, 1_000, 8_000, 1_000, 64_000, 8_000, 500_000];
/// A program with many sites can be an interpreter. CPython switches threads only after 5 ms.
const LARGE_HOLDS: [u64; 8] = [1_000, 8_000, 8_000, 8_000, 8_000, 8_000, 8_000, 64_000];
const LARGE_SITES_MIN: usize = 384;
const LARGE_HELD_MIN: usize = 4;
const HOT_HITS: u64 = 16;
/// A smaller program has a hold at each of its sites within this many holds.
const HOLDS_PER_ROUND: usize = 12;
/// The candidates for the first saved site, and the number of the best ones that holds try.
const ANCHORS: usize = 16;
const LAYOUTS: usize = 3;
const SHUFFLE_LENGTH: u64 = 4_000;
const LENGTH_MIN: u64 = 20;
/// Sites per run. Each makes the replay line longer.
const SHUFFLED_MAX: usize = 96;
const CALLS_MAX: usize = 32;
const EXITS_MAX: usize = 2;
/// The stalls that a run should have at most.
const STALLS: u64 = 192;
/// The same for a hold at many sites, whose stalls would cancel each other.
const HELD_STALLS: u64 = 32;
/// The total of such a run only sets the length of its stalls.
const PARTS: u64 = 256;

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::{CYCLE, DELAY_SPREAD, HOLDS_PER_ROUND, PARTS, SiteCorpus, VARIANT, code_key, key};
    use crate::world::nodes::code_sites::SitesSeen;

    #[test]
    fn holds_near_two_saved_sites_meet_both_after_a_rebuild_and_are_long() {
        let mut corpus = SiteCorpus::new(0);
        // The sites 100 and 300 have moved by 16 bytes, so other sites are now closer to those numbers.
        let hits = [89, 93, 104, 116, 126, 288, 298, 306, 316, 343].map(|number| (number, 4)).into();
        corpus.add_counts(&SitesSeen { hits, ..SitesSeen::default() });
        let mut runs = (0..16).filter_map(|_| corpus.hold_near_each(&[100, 300], 1_000_000));
        let both = runs.find(|tape| [116, 316].iter().all(|site| tape.contains_key(&code_key(*site))));
        assert!(both.unwrap()[&key(VARIANT)] / PARTS > 100_000);
    }

    #[test]
    fn the_first_round_of_holds_stops_every_thread_at_each_site() {
        for size in [1, 12, 40] {
            let mut corpus = SiteCorpus::new(size);
            corpus.add_counts(&SitesSeen {
                hits: (0..).zip((0..size).map(|_| 8)).collect(),
                ..SitesSeen::default()
            });
            let runs = (0..HOLDS_PER_ROUND / 2 * CYCLE.len())
                .filter_map(|turn| corpus.choose_order(turn, 1_000_000));
            let holds = runs.filter(|tape| !tape.contains_key(&key(DELAY_SPREAD)));
            let sites = holds.flat_map(|mut tape| tape.split_off(&code_key(0)));
            let held: BTreeSet<_> = sites.filter(|(_, one_in)| *one_in == 1).collect();
            assert_eq!(held.len() as u64, size);
        }
    }
}
