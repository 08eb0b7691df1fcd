//! The directory from which the workers of `samestep-check` get their job, their input and the project.
//!
//! All runs copy one snapshot of the project, so edits during the check do not make them differ.

use std::error::Error;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::{fs, io};

use samestep_replay_traits::{Lane, LaneContext, LaneError, Seed, Transcript};
use serde::{Deserialize, Serialize};

use crate::cli::check::Inspector;
use crate::cli::command::coverage::{self, Scope};
use crate::cli::command::inspect::{self, samples};
use crate::command::copy::{Checkout, Node};
use crate::command::guard::{CHANGED_ORIGINAL, Guard};
use crate::command::job::Job;
use crate::command::project::Project;
use crate::command::run::Run;
use crate::command::scan::{Listing, scan_copy};
use crate::plan::capabilities::Capabilities;
use crate::plan::variation::Variation;
use crate::record::Coverage;
use crate::run::environment::create_private;
use crate::run::process::Spawner;
use crate::run::simulator::NodeRequest;
use crate::verdict::simulation::Simulation;
use crate::verdict::{Divergence, Outcome};

/// The lane of `samestep-check`.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct StagedLane {
    name: String,
    about: String,
    job: Job,
    root: OsString,
    start: OsString,
    uncopied: Vec<OsString>,
    /// The directories that are empty in the snapshot, because overlays show them.
    installed: Vec<OsString>,
    /// The build products that the snapshot has and the runs do not get.
    products: Vec<OsString>,
    /// Whether the run only finds out which of `products` the command creates, or whether it works with `installed`.
    is_trial: bool,
    guard: Guard,
    /// The directory with the snapshot and the input.
    stage: OsString,
}

/// The result of a run that prepares the check.
#[derive(Serialize, Deserialize)]
struct Trial {
    /// The products that exist after it.
    created: Vec<OsString>,
    removes_installed: bool,
}

impl StagedLane {
    /// Creates the lane. Its files will be below `directory`.
    pub(super) fn new(
        name: String,
        about: String,
        job: Job,
        project: &Project,
        listing: &Listing,
        directory: &Path,
    ) -> Self {
        let guard = Guard::strongest(&project.root);
        Self {
            name,
            about,
            job,
            root: project.root.clone().into(),
            start: project.start.clone().into(),
            uncopied: listing.uncopied.iter().map(Into::into).collect(),
            installed: listing.installed.iter().filter(|_| guard.shows_copy()).map(Into::into).collect(),
            products: Vec::new(),
            is_trial: false,
            guard,
            stage: directory.join("stage").into(),
        }
    }

    /// Writes the lane, the snapshot `tree` and the input, and returns the path for [`Self::read`].
    pub(super) fn write(&self, tree: &Node, input: Option<&[u8]>) -> Result<PathBuf, Box<dyn Error>> {
        create_private(self.stage.as_ref())?;
        let mut tree = tree.clone();
        self.installed.iter().for_each(|name| tree.clear(name.as_ref()));
        tree.create(&self.snapshot(), Checkout::EXACT)?;
        if let Some(input) = input {
            fs::write(self.path(INPUT), input)?;
        }
        self.save()?;
        Ok(self.path(LANE))
    }

    pub(super) fn read(path: &Path) -> Result<Self, Box<dyn Error>> {
        Ok(serde_json::from_slice(&fs::read(path)?)?)
    }

    /// Makes one run with the overlays. If the command fails in it, or removes an installed directory, later runs get copies
    /// from `tree`. A mount point cannot be removed, and a rename into an overlay fails.
    pub(super) fn try_overlays(&mut self, tree: &Node, spawner: &Spawner) -> Result<(), Box<dyn Error>> {
        if !self.installed.is_empty() && self.make_trial(spawner)?.is_none_or(|it| it.removes_installed) {
            self.installed.clear();
            tree.create(&self.snapshot(), Checkout::EXACT)?;
        }
        Ok(self.save()?)
    }

    /// Makes one run without `candidates`. If it succeeds, later runs lack the ones that it has created. Returns those.
    pub(super) fn omit_products(
        &mut self,
        candidates: &[PathBuf],
        spawner: &Spawner,
    ) -> Result<Vec<PathBuf>, Box<dyn Error>> {
        if candidates.is_empty() {
            return Ok(Vec::new());
        }
        self.products = candidates.iter().map(Into::into).collect();
        self.products = self.make_trial(spawner)?.map_or_default(|it| it.created);
        self.save()?;
        Ok(self.products.iter().map(Into::into).collect())
    }

    /// `None` if the command fails. The caller must save the lane afterwards.
    fn make_trial(&mut self, spawner: &Spawner) -> Result<Option<Trial>, Box<dyn Error>> {
        self.is_trial = true;
        self.save()?;
        self.is_trial = false;
        match spawner.run(&self.name, Seed::new(0), &Variation::draw(0, &Capabilities::new(1)))? {
            Outcome::Transcript(_) => Ok(Some(serde_json::from_slice(&fs::read(self.path(TRIAL))?)?)),
            Outcome::Failed(failure) if failure.what.starts_with(CHANGED_ORIGINAL) => {
                Err(format!("the command {}", failure.what).into())
            }
            _ => Ok(None),
        }
    }

    pub(super) fn job(&self) -> &Job {
        &self.job
    }

    pub(super) fn guard(&self) -> Guard {
        self.guard
    }

    fn save(&self) -> io::Result<()> {
        fs::write(self.path(LANE), serde_json::to_vec(self)?)
    }

    fn snapshot(&self) -> PathBuf {
        self.path(if self.installed.is_empty() { SNAPSHOT } else { SMALL_SNAPSHOT })
    }

    fn path(&self, name: &str) -> PathBuf {
        Path::new(&self.stage).join(name)
    }
}

impl Lane for StagedLane {
    fn name(&self) -> &str {
        &self.name
    }

    fn about(&self) -> &str {
        &self.about
    }

    fn run(&self, _: &LaneContext, transcript: &mut Transcript) -> Result<(), LaneError> {
        let project = Project { root: self.root.clone().into(), start: self.start.clone().into() };
        let input = Some(self.path(INPUT)).filter(|path| path.exists());
        let mut tree = scan_copy(&self.snapshot())?;
        self.products.iter().for_each(|name| tree.remove(name.as_ref()));
        let uncopied: Vec<PathBuf> = self.uncopied.iter().map(Into::into).collect();
        let installed: Vec<PathBuf> = self.installed.iter().map(Into::into).collect();
        let node = NodeRequest::of_worker();
        let run = Run {
            job: &self.job,
            project: &project,
            tree: &tree,
            uncopied: &uncopied,
            installed: &installed,
            guard: self.guard,
            stage: Some(self.stage.as_ref()),
            input: input.as_deref(),
            node: node.as_ref(),
        };
        let made = run.make(transcript)?;
        if self.is_trial {
            let root = run.root()?;
            let created = self.products.iter().filter(|name| root.join(name).exists()).cloned().collect();
            let trial = Trial { created, removes_installed: made.removes_installed };
            fs::write(self.path(TRIAL), serde_json::to_vec(&trial)?)?;
        } else {
            coverage::record(&self.path(JOURNAL), &made.written, made.misses_all_output && node.is_none())?;
            // Without a sample, a report only lacks some details.
            let _ = samples::keep(&self.path(SAMPLES), transcript.text(), &made.contents, node.is_some());
        }
        made.result()
    }
}

/// Reads the files that the runs of a lane have left in its stage.
pub(super) struct StageInspector<'a> {
    pub(super) lane: &'a StagedLane,
    pub(super) scope: Scope<'a>,
}

impl Inspector for StageInspector<'_> {
    fn explain(&self, divergence: &Divergence) -> Option<String> {
        inspect::explain(&self.lane.path(SAMPLES), divergence)
    }

    fn coverage(&self, simulation: Option<&Simulation>) -> Coverage {
        self.scope.coverage(&self.lane.path(JOURNAL), simulation)
    }
}

const LANE: &str = "lane.json";
const SNAPSHOT: &str = "project";
/// The snapshot without the installed directories.
const SMALL_SNAPSHOT: &str = "sources";
const INPUT: &str = "input";
/// The names of the files that the runs have written.
const JOURNAL: &str = "written.jsonl";
const SAMPLES: &str = "samples";
const TRIAL: &str = "trial.json";
