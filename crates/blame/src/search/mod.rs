//! Chooses how much control the experiments need, and runs a bisection for each choice. It does no I/O.

mod bisection;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use crate::findings::{Findings, Kind, Source};
use crate::plan::{Environment, Mode, Plan, Site, Trace};
use crate::search::bisection::{Bisection, Outcome};

/// The settings of a search.
#[derive(Clone, Copy, Debug)]
pub struct Settings<'a> {
    /// The directory of the user's code.
    pub root: &'a Path,
    /// One environment for each variant, which is one choice of values for the varied sites. More variants find rarer
    /// differences.
    pub environments: &'a [Environment],
    /// No experiment starts after this time.
    pub time_max: Duration,
}

/// The program under test.
pub(crate) trait Program {
    /// Makes a recording. Later runs replay its clock readings.
    fn record(&mut self, plan: &Plan) -> Result<Trace, String>;
    /// Makes a run, and returns its output or the reason why it has none.
    fn run(&mut self, plan: &Plan) -> Result<String, String>;
    /// The real time since the search began.
    fn elapsed(&self) -> Duration;
}

pub(crate) fn find(program: &mut dyn Program, settings: Settings<'_>) -> Result<Findings, String> {
    let plan = Plan {
        root: settings.root.to_string_lossy().into_owned(),
        variable_names: settings.environments.iter().flat_map(|it| it.keys().cloned()).collect(),
        ..Plan::default()
    };
    let mut search = Search { program, settings, plan, private: BTreeSet::new(), run_count: 0 };
    let mut outcome = search.refine()?;
    if outcome.is_noisy && outcome.starts_threads {
        // The noise may come from a pool whose threads get different values.
        search.plan.is_uniform = true;
        if let Ok(uniform) = search.refine()
            && !uniform.is_noisy
            && uniform.causes.len() > outcome.causes.len()
        {
            outcome = uniform;
        }
    }
    let sources = |sites: Vec<Site>| sites.into_iter().map(|site| site.source).collect();
    let mut causes: Vec<Vec<Source>> = outcome.causes.into_iter().map(sources).collect();
    if outcome.depends_on_addresses {
        causes.push(vec![Source::class(Kind::Addresses)]);
    }
    if outcome.is_noisy {
        let kind = if outcome.starts_threads { Kind::ThreadRace } else { Kind::Unknown };
        causes.push(vec![Source::class(kind)]);
    }
    Ok(Findings { causes, run_count: search.run_count, is_cut_short: outcome.is_cut_short })
}

struct Search<'a> {
    program: &'a mut dyn Program,
    settings: Settings<'a>,
    plan: Plan,
    /// The names of the generators of which sites get private instances.
    private: BTreeSet<String>,
    run_count: u32,
}

impl Search<'_> {
    /// Runs a bisection. Whenever that blames the seed of a shared generator, it begins again with private instances of that
    /// generator.
    ///
    /// A generator stays shared until its seed is blamed. If the program sets the seed itself, private instances would
    /// lose it, and cause differences of their own.
    fn refine(&mut self) -> Result<Outcome, String> {
        let mut coarse: Option<Outcome> = None;
        loop {
            let outcome = match (self.bisect(), coarse) {
                (Ok(finer), Some(coarse)) if finer.causes.is_empty() => return Ok(coarse),
                (Err(_), Some(coarse)) => return Ok(coarse),
                (result, _) => result?,
            };
            let known_count = self.private.len();
            let blamed = outcome.causes.iter().flatten().filter_map(|site| site.generator.as_ref());
            self.private.extend(blamed.map(|(_, name)| name.clone()));
            if self.private.len() == known_count {
                return Ok(outcome);
            }
            coarse = Some(outcome);
        }
    }

    fn bisect(&mut self) -> Result<Outcome, String> {
        let mut trace = self.record()?;
        // The bisection stops at the first generator that it blames, so that it wastes few runs if these come first.
        trace.sites.sort_by_key(|site| site.generator.is_none());
        let modes = trace.sites.iter().map(|site| (site.key, Mode::Fixed)).collect();
        let plan = Plan { modes, ..self.plan.clone() };
        Bisection::run(self.program, self.settings, plan, &trace, &mut self.run_count)
    }

    /// Records the program until no site uses the shared instance of a generator that should be private. A recording shows
    /// only the first copy of the generator's functions that each thread calls.
    fn record(&mut self) -> Result<Trace, String> {
        loop {
            self.run_count += 1;
            let trace = match self.program.record(&Plan { is_recording: true, ..self.plan.clone() }) {
                Err(_) if !self.plan.keeps_process_id && self.run_count == 1 => {
                    self.plan.keeps_process_id = true;
                    continue;
                }
                result => result?,
            };
            let known_count = self.plan.generators.len();
            for site in &trace.sites {
                let Some((generator, name)) = &site.generator else { continue };
                // A program cannot set the seed of its hash maps.
                if site.source.kind == Kind::HashSeed || self.plan.is_uniform || self.private.contains(name) {
                    self.plan.generators.insert(*generator);
                }
            }
            if self.plan.generators.len() == known_count || self.program.elapsed() > self.settings.time_max {
                return Ok(trace);
            }
        }
    }
}
