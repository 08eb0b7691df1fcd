//! Sites where a test can make a program misbehave, like `BUGGIFY` of FoundationDB. Each run activates some of the
//! sites, and an active site fires now and then. So a run has few kinds of misbehaviour, but sees each of them often.

use std::fmt;
use std::ops::Range;

use samestep_provider_traits::assertions::{Draw, Site, SiteKind};

use crate::assertions::checks::Checks;
use crate::assertions::current::{self, NoWorld};
use crate::random::choice::{Chance, ChoiceFamily, Choices};

/// Enables [`buggify!`](crate::buggify). Each site is active in a run with probability `activation_probability`,
/// and an active site returns `true` with probability `firing_probability`. Both range from 0.0 to 1.0.
///
/// Called within a run of a runner such as [`check`](crate::check), this applies to the rest of that run, and the
/// active sites are drawn again. Otherwise, it applies to each [`SimWorld`](crate::SimWorld) that this thread steps
/// directly.
pub fn buggify_init(activation_probability: f64, firing_probability: f64) {
    let buggify = Buggify::on(
        Chance::from_probability(activation_probability),
        Chance::from_probability(firing_probability),
    );
    current::begin_recording();
    current::with(|checks| checks.reset_buggify(buggify));
}

/// Disables [`buggify!`](crate::buggify). Called within a run of a runner such as [`check`](crate::check), this applies
/// to the rest of that run. Otherwise, it applies to each [`SimWorld`](crate::SimWorld) that this thread steps directly.
pub fn buggify_reset() {
    current::with(|checks| checks.reset_buggify(Buggify::default()));
}

/// Turns `buggify` off for the rest of the run, and keeps its statistics.
pub(crate) fn disable_buggify() {
    current::with(|checks| checks.buggify = Buggify::default());
}

/// The [`buggify!`](crate::buggify) sites that were executed, with their statistics. Called within a run, this covers that run. Called
/// outside of a run, it covers the tests and [`SimWorld`](crate::SimWorld)s that this thread has run since
/// [`reset_assertion_results`](crate::reset_assertion_results), without single runs: see
/// [`get_assertion_results`](crate::get_assertion_results).
pub fn buggify_sites() -> Vec<BuggifySite> {
    current::with(|checks| listing(checks))
}

/// Statistics of one [`buggify!`](crate::buggify) site.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct BuggifySite {
    /// The location in the source.
    pub site: &'static Site,
    /// Number of runs in which the site was active. It can fire only in these runs.
    pub active_runs: u64,
    /// Number of times the site was executed.
    pub calls: u64,
    /// Number of times the site fired, that is, returned `true`.
    pub fired: u64,
}

impl fmt::Display for BuggifySite {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { site, active_runs, calls, fired } = self;
        write!(f, "buggify {site}: active in {active_runs} runs, fired {fired} of {calls} times")
    }
}

pub(crate) fn listing(checks: &Checks) -> Vec<BuggifySite> {
    let seen = checks.seen().filter(|(site, _)| site.kind() == SiteKind::Buggify);
    seen.filter_map(|(site, tally)| {
        let tally = tally.filter(|tally| tally.stats.total_checks > 0)?;
        let (calls, fired) = (tally.stats.total_checks, tally.stats.successes);
        Some(BuggifySite { site, active_runs: tally.active_runs, calls, fired })
    })
    .collect()
}

/// Whether `buggify` is on, and its probabilities.
#[derive(Debug, Default)]
pub(crate) struct Buggify {
    chances: Option<Chances>,
    /// Draws the decisions outside of a world.
    own: Option<Choices>,
}

#[derive(Clone, Copy, Debug)]
struct Chances {
    activation: Chance,
    firing: Chance,
}

impl Buggify {
    /// Turned on with these probabilities.
    pub(crate) fn on(activation: Chance, firing: Chance) -> Self {
        Self { chances: Some(Chances { activation, firing }), own: None }
    }

    /// Draws the decisions outside of a world from `choices`.
    #[cfg(test)]
    pub(crate) fn decide_by(&mut self, choices: Choices) {
        self.own = Some(choices);
    }

    fn decide<R>(&mut self, mut decide: impl FnMut(&mut Choices) -> R) -> R {
        match current::with_world_choices(&mut decide) {
            Ok(decided) => decided,
            Err(NoWorld) => decide(self.own.get_or_insert_with(|| Choices::drawn(current::thread_seed()))),
        }
    }
}

/// Makes the decision of a site. `None` is the ordinary behaviour.
pub(super) fn decide(site: &'static Site, draw: Draw) -> Option<u64> {
    current::with(|checks| match draw {
        Draw::Firing(probability) => fires(checks, site, probability).then_some(0),
        Draw::Knob(span) => knob(checks, site, span),
    })
}

fn fires(checks: &mut Checks, site: &'static Site, probability: Option<f64>) -> bool {
    let Some(chances) = checks.buggify.chances else { return false };
    let fires = is_active(checks, site, chances) && {
        let chance = probability.map_or(chances.firing, Chance::from_probability);
        checks.buggify.decide(|choices| choices.happens(ChoiceFamily::Buggify, choice_site(site), chance))
    };
    checks.tally(site).stats.add(fires);
    fires
}

/// The offset of a knob's value, below `span`.
fn knob(checks: &mut Checks, site: &'static Site, span: u64) -> Option<u64> {
    let is_turned = if let Some(chances) = checks.buggify.chances {
        let is_active = is_active(checks, site, chances);
        checks.tally(site).stats.add(is_active);
        is_active
    } else {
        // When faults are healed, a setting that the program has already read keeps its value.
        checks.tally(site).knob.is_some()
    };
    if !is_turned || span == 0 {
        return None;
    }
    let offset = match checks.tally(site).knob {
        Some(offset) => offset,
        None => checks.buggify.decide(|choices| choices.pick(ChoiceFamily::Buggify, choice_site(site), span)),
    };
    checks.tally(site).knob = Some(offset);
    Some(offset.min(span - 1))
}

/// Implements [`Providers::setting`](samestep_provider_traits::Providers::setting).
pub(crate) fn setting(name: &str, range: Range<u64>) -> Option<u64> {
    current::with(|checks| {
        if let Some(value) = checks.settings.get(name) {
            return *value;
        }
        let site = hashed_site(xxhash_rust::xxh3::xxh3_64(name.as_bytes()));
        let chance = checks.buggify.chances.filter(|_| !range.is_empty())?.activation;
        let value = checks.buggify.decide(|choices| {
            let is_active = choices.happens(ChoiceFamily::Buggify, site, chance);
            is_active.then(|| choices.within(ChoiceFamily::Buggify, site, range.clone()))
        });
        checks.settings.insert(name.to_owned(), value);
        value
    })
}

fn is_active(checks: &mut Checks, site: &'static Site, chances: Chances) -> bool {
    if let Some(is_active) = checks.tally(site).active {
        return is_active;
    }
    let decide =
        |choices: &mut Choices| choices.happens(ChoiceFamily::Buggify, choice_site(site), chances.activation);
    let is_active = checks.buggify.decide(decide);
    let tally = checks.tally(site);
    tally.active = Some(is_active);
    tally.active_runs += u64::from(is_active);
    is_active
}

fn choice_site(site: &'static Site) -> u32 {
    let own = || u32::try_from(site.index()).expect("a program must have fewer than 2^32 checks");
    site.external_id().map_or_else(own, hashed_site)
}

/// The sites of this binary have the low numbers.
const fn hashed_site(hash: u64) -> u32 {
    (hash >> 33) as u32 | 1 << 31
}
