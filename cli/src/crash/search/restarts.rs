//! Before a pass without a check, gives each distinct state of the first round a next run.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Instant;

use samestep_sim::crash::{Fill, Plan, map_in_order};

use super::results::Results;
use super::{PROGRESS_INTERVAL, gaps};
use crate::crash::baseline::{AREA, Baseline};
use crate::crash::node::{NoVerdict, Node, Space, is_past};
use crate::crash::points::{Pass, Point};
use crate::crash::rule::restart::{Difference, Outcome, Restart};
use crate::crash::scene::Scene;
use crate::terminal::{counted, note};

/// The findings of these runs.
#[derive(Default)]
pub(super) struct Restarts {
    /// The reason why the search cannot pass. No run follows it.
    pub(super) doubt: Option<String>,
    /// The first stale lock on which the next run fails, in words.
    pub(super) blocked: Option<String>,
    /// The new and the appended files that these runs must restore.
    pub(super) outputs: BTreeSet<PathBuf>,
    /// Number of the distinct states.
    state_count: usize,
}

/// Collects states until each job has one.
struct Queue<'a> {
    baseline: &'a Baseline,
    node: &'a Node,
    restart: Restart<'a>,
    checked: Vec<&'a Path>,
    jobs: usize,
    /// No run begins after this.
    end: Option<Instant>,
    waiting: Vec<Source<'a>>,
    last_progress: Instant,
    found: Restarts,
}

/// A state, or the full disk that leads to it.
enum Source<'a> {
    Scene(Scene<'a>),
    FullDisk(Fill),
}

pub(super) fn run(results: &Results<'_>, points: &[Point], jobs: usize, end: Option<Instant>) -> Restarts {
    try_states(results, points, jobs, end)
        .unwrap_or_else(|reason| Restarts { doubt: Some(reason.to_string()), ..Restarts::default() })
}

fn try_states(
    results: &Results<'_>,
    points: &[Point],
    jobs: usize,
    end: Option<Instant>,
) -> Result<Restarts, NoVerdict> {
    let (baseline, node) = (results.baseline, &results.judge.node);
    let is_checked = |it: &&Path| {
        results.comparison.covers(it) && !baseline.appended.contains(*it) && !baseline.is_cache(it)
    };
    let mut queue = Queue {
        baseline,
        node,
        restart: Restart::new(baseline, node)?,
        checked: baseline.compared.iter().map(PathBuf::as_path).filter(is_checked).collect(),
        jobs,
        end,
        waiting: Vec::new(),
        last_progress: Instant::now(),
        found: Restarts::default(),
    };
    queue.found.outputs = queue.restart.outputs.iter().map(PathBuf::from).collect();
    let mut seen = BTreeSet::new();
    for pass in Pass::all(results.disk) {
        let mut walk = pass.walk(baseline);
        for step in pass.steps(baseline, points) {
            for (crash, plan) in pass.crashes(baseline, &mut walk, step) {
                if seen.insert(walk.state_of(AREA, plan).digest) {
                    queue.add(|| {
                        Source::Scene(Scene::of_kill(baseline, &walk, step).with_plan(&walk, crash, plan))
                    })?;
                }
            }
            if queue.found.doubt.is_some() {
                return Ok(queue.found);
            }
        }
    }
    for fill in points.iter().flat_map(|point| &point.fills) {
        queue.add(|| Source::FullDisk(*fill))?;
    }
    queue.run_waiting()?;
    Ok(queue.found)
}

impl<'a> Queue<'a> {
    fn add(&mut self, source: impl FnOnce() -> Source<'a>) -> Result<(), NoVerdict> {
        self.found.state_count += 1;
        if self.found.doubt.is_none() {
            self.waiting.push(source());
        }
        if self.waiting.len() == self.jobs { self.run_waiting() } else { Ok(()) }
    }

    fn run_waiting(&mut self) -> Result<(), NoVerdict> {
        let sources = std::mem::take(&mut self.waiting);
        if !sources.is_empty() && is_past(self.end) {
            self.found.doubt =
                Some("the time ended before each state had got its next run: raise --time".to_owned());
            return Ok(());
        }
        for result in map_in_order(&sources, self.jobs, |source| self.judge(source)) {
            if self.found.doubt.is_none() {
                let (scene, outcome) = result?;
                self.found.take(&scene, outcome);
            }
        }
        if self.last_progress.elapsed() >= PROGRESS_INTERVAL {
            self.last_progress = Instant::now();
            note(&format!("  next runs before a pass: {}", counted(self.found.state_count, "state")));
        }
        Ok(())
    }

    fn judge(&self, source: &Source<'a>) -> Result<(Scene<'a>, Outcome), NoVerdict> {
        let scene = match source {
            Source::Scene(scene) => scene.clone(),
            Source::FullDisk(fill) => {
                let aftermath = self.baseline.run_on_full_disk(self.node, Space::Until(*fill))?;
                Scene::of_full_disk(self.baseline, *fill, aftermath)
            }
        };
        let outcome = self.restart.judge(&scene, &self.checked)?;
        Ok((scene, outcome))
    }
}

impl Restarts {
    fn take(&mut self, scene: &Scene<'_>, Outcome { block, mut difference }: Outcome) {
        let (baseline, event) = (scene.baseline, scene.event());
        if let Some((files, ending)) = block {
            // A lock blocks the run by its presence, so a state without losses, which comes first, has shown it.
            if scene.plan == Plan::KEEPS_ALL || self.blocked.is_some() {
                let files = gaps::names(baseline, files.iter().map(PathBuf::as_path)).unwrap_or_default();
                self.blocked
                    .get_or_insert(format!("if {event}, it leaves {files}, and the next run {ending}"));
            } else {
                difference = Some(Difference::Fails(ending));
            }
        }
        self.doubt = difference.map(|difference| match difference {
            Difference::Fails(ending) => {
                format!("if {event}, the next run {ending}. {}", gaps::advice_on_check(baseline, None))
            }
            Difference::Loses(path) => format!(
                "if {event}, {}, and the next run does not restore it, because the other files show that the work is done. \
                 Write and fsync that file and its directory before the command records its progress. {}",
                scene.describe_file(&path),
                gaps::advice_on_check(baseline, Some(&path))
            ),
            Difference::Leaves(path, ending) => format!(
                "if {event}, the next run leaves {} with other contents than it does without a crash{}. {}",
                baseline.subject().show(&path),
                ending.map_or_default(|it| format!(", and {it}")),
                gaps::advice_on_check(baseline, Some(&path))
            ),
        });
    }
}
