//! Runs lanes with new seeds until the time is over, and saves the seeds that fail.
#![expect(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    reason = "a command: it runs for a given time, on threads, with random seeds"
)]

use std::collections::BTreeSet;
use std::error::Error;
use std::io::{self, IsTerminal as _};
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use indicatif::{ProgressBar, ProgressStyle};
use samestep_replay_traits::{Lane, Seed, Seeding};

use crate::cli::args::SoakArgs;
use crate::cli::check::{CheckOutcome, command_with_timeout, here, machine_of, required_skips};
use crate::cli::soak_count::Count;
use crate::files::lock_file::workspace_root;
use crate::files::seeds::{SEEDS_FILE_NAME, SeedsFile};
use crate::plan::capabilities::Capabilities;
use crate::plan::variation::Variation;
use crate::record::{LaneRecord, Part};
use crate::report::{Kept, LaneReport, Setting};
use crate::run::machine::capabilities;
use crate::run::process::{Print, Spawner};
use crate::stdout::print;
use crate::suite::Suite;
use crate::verdict::{Finding, Locked, Outcome, Skips, Tally, Verdict};

/// Runs the saved seeds, then new ones until the time is over. Each seed runs twice, with different variations.
pub(crate) fn soak(suite: &Suite<'_>, args: &SoakArgs) -> Result<CheckOutcome, Box<dyn Error>> {
    let mut lanes = suite.select(&args.lanes)?;
    lanes.retain(|lane| lane.seeding() == Seeding::Random);
    if lanes.is_empty() {
        return Err(NoRandomLane.into());
    }
    let here = here()?;
    let path = args.seeds.clone().unwrap_or_else(|| workspace_root(&here).join(SEEDS_FILE_NAME));
    let seeds = SeedsFile::open(path)?;
    let base = args.seed.unwrap_or_else(seed_of_today);
    let job_count = args.jobs.map_or_else(crate::cli::check::available_jobs, usize::from);
    let mut saved = Vec::new();
    for (name, seed) in seeds.seeds() {
        match lanes.iter().find(|lane| lane.name() == name) {
            Some(lane) => saved.push((*lane, *seed)),
            None if args.lanes.is_empty() => {
                print(&format!(
                    "note: the saved seed {seed} of {name} is ignored: no lane of this name uses random seeds\n"
                ));
            }
            None => {}
        }
    }
    print(&format!(
        "{} lanes, {} saved seeds; new seeds derive from --seed {base}\n",
        lanes.len(),
        saved.len()
    ));
    let capabilities = capabilities();
    let soak = Soak {
        draws: Draws { lanes, base, saved, time: args.time, max_seeds: args.max_seeds },
        spawner: Spawner::new(args.timeout, Print::Kept)?,
        capabilities: capabilities.clone(),
        skips: required_skips()?,
        setting: setting(capabilities, job_count, args.timeout),
        started: Instant::now(),
        shared: Mutex::new(Shared {
            next: 0,
            count: Count::default(),
            refused: BTreeSet::new(),
            seeds,
            error: None,
            line: Line::new(),
        }),
    };
    thread::scope(|scope| {
        for _ in 0..job_count {
            scope.spawn(|| soak.work());
        }
    });
    let shared = soak.shared.into_inner().unwrap_or_else(PoisonError::into_inner);
    if let Some(error) = shared.error {
        return Err(error);
    }
    shared.line.finish();
    print(&format!("{}\n", shared.count.render(soak.started.elapsed(), None)));
    if let Some(why) = shared.count.why_no_seed_ran() {
        print(&format!("nothing was tested: {why}\n"));
    }
    Ok(if shared.count.has_passed() { CheckOutcome::Passed } else { CheckOutcome::Failed })
}

/// The seeds to run, in order.
struct Draws<'a> {
    lanes: Vec<&'a dyn Lane>,
    base: Seed,
    saved: Vec<(&'a dyn Lane, Seed)>,
    time: Duration,
    /// Maximum number of new seeds.
    max_seeds: Option<usize>,
}

impl<'a> Draws<'a> {
    /// The seed with this number, or `None` if the time is over or all new seeds have been drawn.
    fn draw(&self, number: usize, elapsed: Duration) -> Option<(&'a dyn Lane, Seed)> {
        if let Some(saved) = self.saved.get(number) {
            return Some(*saved);
        }
        let lane = self.lanes[number % self.lanes.len()];
        let fork = format!("{} {number}", lane.name());
        let is_wanted = self.max_seeds.is_none_or(|max| number - self.saved.len() < max);
        (is_wanted && elapsed < self.time).then(|| (lane, self.base.fork(&fork)))
    }
}

struct Soak<'a> {
    draws: Draws<'a>,
    spawner: Spawner,
    capabilities: Capabilities,
    skips: Skips,
    setting: Setting,
    started: Instant,
    shared: Mutex<Shared>,
}

struct Shared {
    next: usize,
    count: Count,
    /// Lanes that cannot run here, although `SAMESTEP_REQUIRE` requires it. Each is reported once.
    refused: BTreeSet<String>,
    seeds: SeedsFile,
    error: Option<Box<dyn Error + Send + Sync>>,
    line: Line,
}

impl Soak<'_> {
    fn work(&self) {
        loop {
            let (number, drawn) = {
                let mut shared = self.lock();
                let number = shared.next;
                shared.next += 1;
                let drawn = self.draws.draw(number, self.started.elapsed());
                (number, drawn.filter(|_| shared.error.is_none()))
            };
            let Some((lane, seed)) = drawn else { return };
            if let Err(error) = self.run(lane, seed, number) {
                self.lock().error.get_or_insert(error);
            }
        }
    }

    fn run(&self, lane: &dyn Lane, seed: Seed, number: usize) -> Result<(), Box<dyn Error + Send + Sync>> {
        let mut tally = Tally::new(lane.expectation());
        let mut text = String::new();
        let first = u32::try_from(number % VARIATIONS).expect("a variation below 100 must fit a u32");
        for variation in [first, first + 1] {
            let started = Instant::now();
            let outcome =
                self.spawner.run(lane.name(), seed, &Variation::draw(variation, &self.capabilities))?;
            if let Outcome::Transcript(written) = &outcome {
                text.clone_from(written);
            }
            tally.handle_run(variation, outcome, started.elapsed());
            if tally.is_settled() {
                break;
            }
        }
        let about = lane.about().to_owned();
        let record = LaneRecord {
            name: lane.name().to_owned(),
            about,
            seed,
            locked: Locked::Blessing,
            missing: None,
            tally,
        };
        let verdict = record.judge(self.skips);
        let mut shared = self.lock();
        let shared = &mut *shared;
        shared.count.handle_seed(lane.name(), &verdict, &text);
        if let Verdict::Failed(finding) = &verdict {
            // The machine cannot run the lane, whatever the seed is.
            let is_refused = matches!(finding, Finding::SkipRefused { .. });
            if !is_refused || shared.refused.insert(lane.name().to_owned()) {
                let report = LaneReport::new(&record, verdict, Kept::default());
                shared.line.print(&report.render(&self.setting));
            }
            if !is_refused && shared.seeds.save(lane.name(), seed)? {
                shared.line.print(&format!(
                    "  saved:  {} {seed} in {}\n",
                    lane.name(),
                    shared.seeds.path().display()
                ));
            }
        }
        let elapsed = self.started.elapsed();
        shared.line.show(|| shared.count.render(elapsed, Some(self.draws.time.saturating_sub(elapsed))));
        Ok(())
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Shared> {
        self.shared.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A status line that is updated in place. Without a terminal, a new line every ten seconds.
enum Line {
    Terminal(ProgressBar),
    Plain { last: Instant },
}

impl Line {
    fn new() -> Self {
        if !io::stderr().is_terminal() || std::env::var_os("CI").is_some() {
            return Self::Plain { last: Instant::now() };
        }
        let style = ProgressStyle::with_template("{spinner} {wide_msg}")
            .expect("the template of the status line must be valid");
        Self::Terminal(ProgressBar::new_spinner().with_style(style))
    }

    fn show(&mut self, text: impl FnOnce() -> String) {
        match self {
            Self::Terminal(bar) => {
                bar.set_message(text());
                bar.tick();
            }
            Self::Plain { last } if last.elapsed() >= LINE_EVERY => {
                *last = Instant::now();
                eprintln!("{}", text());
            }
            Self::Plain { .. } => {}
        }
    }

    fn print(&self, text: &str) {
        match self {
            Self::Terminal(bar) => bar.suspend(|| print(text)),
            Self::Plain { .. } => print(text),
        }
    }

    fn finish(&self) {
        if let Self::Terminal(bar) = self {
            bar.finish_and_clear();
        }
    }
}

fn setting(capabilities: Capabilities, job_count: usize, timeout: Duration) -> Setting {
    Setting::new(&[Part {
        machine: machine_of(capabilities, job_count),
        command: command_with_timeout(timeout),
        subject: None,
        coverage: None,
        lock_path: PathBuf::new(),
        first: 0,
        end: 0,
        wall_ns: 0,
    }])
}

fn seed_of_today() -> Seed {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Seed::new(now.as_secs())
}

/// No chosen lane uses random seeds.
#[derive(Debug, thiserror::Error)]
#[error("no chosen lane uses random seeds: choose others, or see `Lane::seeding`")]
struct NoRandomLane;

const LINE_EVERY: Duration = Duration::from_secs(10);
/// As many as in a whole check, so that the printed command to reproduce a run is short.
const VARIATIONS: usize = 100;
