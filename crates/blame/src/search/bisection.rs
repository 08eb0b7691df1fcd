//! Finds the sites of one recording that change the output, and confirms each.

use std::collections::BTreeSet;

use crate::plan::{Call, Mode, Plan, Site, Trace};
use crate::search::{Program, Settings};

/// The result of a bisection.
#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "these facts are independent of each other")]
pub(super) struct Outcome {
    /// The confirmed minimal sets of sites.
    pub(super) causes: Vec<Vec<Site>>,
    pub(super) depends_on_addresses: bool,
    /// Whether two runs with the same plan differed.
    pub(super) is_noisy: bool,
    pub(super) starts_threads: bool,
    pub(super) is_cut_short: bool,
}

/// A bisection in progress. It refers to a site by its index.
pub(super) struct Bisection<'a> {
    program: &'a mut dyn Program,
    settings: Settings<'a>,
    /// The plan with all sites fixed.
    plan: Plan,
    sites: &'a [Site],
    /// The output of that plan.
    base: Output,
    /// The lines that no comparison includes, because they change by chance or with addresses.
    ignored: Lines,
    /// Number of comparable lines: those of the base, and one that represents all further lines.
    line_count: usize,
    outcome: Outcome,
    run_count: &'a mut u32,
}

/// The output of a run, or `None` if the run failed.
type Output = Option<String>;
/// Indices of output lines.
type Lines = BTreeSet<usize>;

/// The search has used up its time.
struct OutOfTime;

/// The result of comparing runs of two plans.
enum Comparison {
    /// The runs of one plan agree, and each run of the other differs from them. The last one differs in these lines.
    Differs(Lines),
    /// The runs agree, or one failed.
    Refuted,
    /// Runs of the same plan differ. The affected lines are now ignored.
    Noisy,
}

impl<'a> Bisection<'a> {
    /// Runs a bisection, and counts its runs. Fails if the program fails with all sites fixed.
    pub(super) fn run(
        program: &'a mut dyn Program,
        settings: Settings<'a>,
        plan: Plan,
        trace: &'a Trace,
        run_count: &'a mut u32,
    ) -> Result<Outcome, String> {
        *run_count += 1;
        let base = program.run(&plan)?;
        let mut bisection = Self {
            program,
            settings,
            plan,
            sites: &trace.sites,
            line_count: base.lines().count() + 1,
            base: Some(base),
            ignored: Lines::new(),
            outcome: Outcome { starts_threads: trace.starts_threads, ..Outcome::default() },
            run_count,
        };
        bisection.outcome.is_cut_short |= bisection.explore().is_err();
        Ok(bisection.outcome)
    }

    fn explore(&mut self) -> Result<(), OutOfTime> {
        for _ in 0..CONFIRMATIONS {
            let output = self.make(&self.plan.clone())?;
            self.handle_noise(self.difference(&self.base, &output));
        }
        self.vary_addresses()?;
        let mut suspects: Vec<usize> = (0..self.sites.len()).collect();
        let mut refutations = vec![0; self.sites.len()];
        for variant in (1..).take(self.settings.environments.len()) {
            let is_slow =
                variant > VARIANTS_MIN && self.program.elapsed() > self.settings.time_max / SLOW_SHARE;
            if is_slow || self.ignored.len() + 1 >= self.line_count.max(2) {
                break;
            }
            let refuted = self.try_variant(variant, &mut suspects)?;
            if self.outcome.is_cut_short {
                break;
            }
            for site in refuted {
                refutations[site] += 1;
            }
            suspects.retain(|site| refutations[*site] < REFUTATIONS_MAX);
        }
        Ok(())
    }

    /// Finds the lines that depend on addresses. Nearly any source can move a block, so no site is blamed for those.
    fn vary_addresses(&mut self) -> Result<(), OutOfTime> {
        let mut lines = Lines::new();
        let mut differing = None;
        for variant in 1..=CONFIRMATIONS {
            let plan = Plan { variant, varies_addresses: true, ..self.plan.clone() };
            let output = self.make(&plan)?;
            let changed = self.difference(&self.base, &output);
            if output.is_some() && !changed.is_empty() {
                lines.extend(changed);
                differing = Some(plan);
            }
        }
        let Some(plan) = differing else { return Ok(()) };
        // The kernel chooses some addresses at random, so not each run of the plan must differ.
        let mut differing_count = 0;
        for _ in 0..2 * CONFIRMATIONS {
            let fixed = self.make(&self.plan.clone())?;
            self.handle_noise(self.difference(&self.base, &fixed));
            let varied = self.make(&plan)?;
            differing_count += u32::from(!self.difference(&self.base, &varied).is_empty());
        }
        let lines: Lines = &lines - &self.ignored;
        // Another heap also changes the timing of threads, which can make a race show in some of these runs only.
        let differing_count_min =
            if self.outcome.starts_threads { 2 * CONFIRMATIONS } else { CONFIRMATIONS / 2 };
        if differing_count < differing_count_min {
            self.handle_noise(lines);
        } else if !lines.is_empty() {
            self.outcome.depends_on_addresses = true;
            self.ignored.extend(lines);
        }
        Ok(())
    }

    /// Finds the causes that show with the values of `variant`, and removes their sites from `suspects`. Returns the sites
    /// that seemed to be causes, but were refuted.
    fn try_variant(&mut self, variant: u32, suspects: &mut Vec<usize>) -> Result<Vec<usize>, OutOfTime> {
        let mut refuted = Vec::new();
        while !self.outcome.is_cut_short {
            let varied: Vec<usize> =
                suspects.iter().copied().filter(|site| !refuted.contains(site)).collect();
            if varied.is_empty() {
                break;
            }
            let plan = self.varying(variant, &varied);
            let output = self.make(&plan)?;
            if self.difference(&self.base, &output).is_empty() {
                break;
            }
            let again = self.make(&plan)?;
            if self.handle_noise(self.difference(&output, &again)) {
                continue;
            }
            let cause = self.minimize(variant, &varied)?;
            match self.confirm(variant, &cause)? {
                Comparison::Differs(_) => {
                    let cause: Vec<Site> = cause.into_iter().map(|site| self.sites[site].clone()).collect();
                    let is_found = |site: &Site| cause.iter().any(|it| it.source.is_same_call(&site.source));
                    suspects.retain(|site| !is_found(&self.sites[*site]));
                    // The caller begins again if a generator can become private.
                    let has_generator = cause.iter().any(|site| site.generator.is_some());
                    self.outcome.causes.push(cause);
                    self.outcome.is_cut_short = has_generator || self.outcome.causes.len() == CAUSES_MAX;
                }
                Comparison::Refuted => refuted.extend(cause),
                Comparison::Noisy => {}
            }
        }
        Ok(refuted)
    }

    /// Returns a minimal set of `sites` that changes the output, given that all of them together change it. The set is
    /// not empty.
    fn minimize(&mut self, variant: u32, mut sites: &[usize]) -> Result<Vec<usize>, OutOfTime> {
        let mut needed = Vec::new();
        while !sites.is_empty() && (needed.is_empty() || !self.changes(variant, &needed)?) {
            // The last site of the shortest sufficient prefix is needed.
            let (mut too_short, mut sufficient) = (0, sites.len());
            while sufficient - too_short > 1 {
                let middle = too_short.midpoint(sufficient);
                if self.changes(variant, &[&needed, &sites[..middle]].concat())? {
                    sufficient = middle;
                } else {
                    too_short = middle;
                }
            }
            needed.insert(0, sites[too_short]);
            sites = &sites[..too_short];
        }
        // The effects of two sites can cancel, so a site that seemed needed may not be.
        for site in needed.clone() {
            let fewer: Vec<usize> = needed.iter().copied().filter(|other| *other != site).collect();
            if !fewer.is_empty() && self.changes(variant, &fewer)? {
                needed = fewer;
            }
        }
        Ok(needed)
    }

    /// Checks that varying `cause` alone changes the output, and that a real run could show that change.
    fn confirm(&mut self, variant: u32, cause: &[usize]) -> Result<Comparison, OutOfTime> {
        let mut control = self.varying(variant, &[]);
        let mut treatment = self.varying(variant, cause);
        // A single late reading would make the clock run backwards afterwards. Two delays that differ only in this reading
        // are both possible.
        for site in cause.iter().filter(|site| self.sites[**site].call == Call::Clock) {
            control.modes[*site].1 = Mode::DelayAfter;
            treatment.modes[*site].1 = Mode::DelayBefore;
        }
        let comparison = self.compare(&control, &treatment)?;
        let Comparison::Differs(lines) = &comparison else { return Ok(comparison) };
        // In a real run, all reads of a variable agree. A program may rely on that, and on the like for other calls.
        let agrees_with_cause = |site: &Site| {
            !matches!(site.call, Call::Random | Call::Clock)
                && cause.iter().any(|other| self.sites[*other].source.kind == site.source.kind)
        };
        let mut consistent = treatment.clone();
        for (site, (_, mode)) in self.sites.iter().zip(&mut consistent.modes) {
            if agrees_with_cause(site) {
                *mode = Mode::Varied;
            }
        }
        if consistent.modes != treatment.modes {
            let (left, right) = (self.make(&control)?, self.make(&consistent)?);
            if self.difference(&left, &right).is_disjoint(lines) {
                return Ok(Comparison::Refuted);
            }
        }
        Ok(comparison)
    }

    /// Makes [`CONFIRMATIONS`] runs of each plan. Their order is the Thue-Morse sequence, which has no period. So state that
    /// survives a run, such as a counter in a file, cannot imitate a source.
    fn compare(&mut self, control: &Plan, treatment: &Plan) -> Result<Comparison, OutOfTime> {
        let first = self.make(control)?;
        let mut lines = Lines::new();
        for index in 1..2 * CONFIRMATIONS {
            let is_control = index.count_ones() % 2 == 0;
            let output = self.make(if is_control { control } else { treatment })?;
            if first.is_none() || output.is_none() {
                return Ok(Comparison::Refuted);
            }
            let changed = self.difference(&first, &output);
            if is_control {
                if self.handle_noise(changed) {
                    return Ok(Comparison::Noisy);
                }
            } else if changed.is_empty() {
                return Ok(if self.handle_noise(lines) { Comparison::Noisy } else { Comparison::Refuted });
            } else {
                lines = changed;
            }
        }
        Ok(Comparison::Differs(lines))
    }

    /// Ignores `lines`, in which two runs of one plan differ. Returns whether there is such a line.
    fn handle_noise(&mut self, lines: Lines) -> bool {
        let is_noisy = !lines.is_empty();
        self.outcome.is_noisy |= is_noisy;
        self.ignored.extend(lines);
        is_noisy
    }

    fn changes(&mut self, variant: u32, sites: &[usize]) -> Result<bool, OutOfTime> {
        let output = self.make(&self.varying(variant, sites))?;
        Ok(!self.difference(&self.base, &output).is_empty())
    }

    fn varying(&self, variant: u32, sites: &[usize]) -> Plan {
        let environment = self.settings.environments[variant as usize - 1].clone();
        let mut plan = Plan { variant, environment, ..self.plan.clone() };
        for site in sites {
            plan.modes[*site].1 = Mode::Varied;
        }
        plan
    }

    fn make(&mut self, plan: &Plan) -> Result<Output, OutOfTime> {
        if self.program.elapsed() > self.settings.time_max {
            return Err(OutOfTime);
        }
        *self.run_count += 1;
        Ok(self.program.run(plan).ok())
    }

    /// The lines in which two outputs differ, without the ignored ones. A failed run has no lines.
    fn difference(&self, left: &Output, right: &Output) -> Lines {
        if left == right {
            return Lines::new();
        }
        let [left, right] =
            [left, right].map(|it| it.as_deref().unwrap_or_default().lines().collect::<Vec<_>>());
        let changed = (0..left.len().max(right.len())).filter(|index| left.get(*index) != right.get(*index));
        changed
            .map(|index| index.min(self.line_count - 1))
            .filter(|line| !self.ignored.contains(line))
            .collect()
    }
}

/// If the output is random and independent of a site, this many runs of both plans confirm it with a probability below
/// 4^-8.
const CONFIRMATIONS: u32 = 8;
/// A slow search tries no further variants after this many, once it has used one in [`SLOW_SHARE`] parts of its time.
const VARIANTS_MIN: u32 = 12;
const SLOW_SHARE: u32 = 10;
const CAUSES_MAX: usize = 16;
/// A site is no longer varied after this many variants have refuted it.
const REFUTATIONS_MAX: u32 = 3;
