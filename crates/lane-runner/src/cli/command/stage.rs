//! The directory from which the workers of `samestep-check` get their job, their input and the project.
//!
//! All runs copy one snapshot of the project, so edits during the check do not make them differ.

use std::error::Error;
use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use samestep_replay_traits::{Lane, LaneContext, LaneError, Transcript};
use serde::{Deserialize, Serialize};

use crate::command::copy::Node;
use crate::command::guard::Guard;
use crate::command::job::Job;
use crate::command::project::Project;
use crate::command::run::Run;
use crate::command::scan::{Listing, scan_copy};
use crate::plan::variation::FileOrder;
use crate::run::environment::create_private;

/// The lane of `samestep-check`.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct StagedLane {
    name: String,
    about: String,
    job: Job,
    root: OsString,
    start: OsString,
    uncopied: Vec<OsString>,
    guard: Guard,
    /// The directory with the snapshot and the input.
    stage: OsString,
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
        let (root, start) = (project.root.clone().into(), project.start.clone().into());
        let uncopied = listing.uncopied.iter().map(Into::into).collect();
        let guard = Guard::strongest(&project.root);
        Self { name, about, job, root, start, uncopied, guard, stage: directory.join("stage").into() }
    }

    /// Writes the lane, the snapshot `tree` and the input, and returns the path for [`Self::read`].
    pub(super) fn write(&self, tree: &Node, input: Option<&[u8]>) -> Result<PathBuf, Box<dyn Error>> {
        let stage = Path::new(&self.stage);
        create_private(stage)?;
        tree.create(&stage.join(SNAPSHOT), FileOrder::Ascending, Duration::ZERO)?;
        if let Some(input) = input {
            fs::write(stage.join(INPUT), input)?;
        }
        let path = stage.join("lane.json");
        fs::write(&path, serde_json::to_vec(self)?)?;
        Ok(path)
    }

    pub(super) fn read(path: &Path) -> Result<Self, Box<dyn Error>> {
        Ok(serde_json::from_slice(&fs::read(path)?)?)
    }

    pub(super) fn job(&self) -> &Job {
        &self.job
    }

    pub(super) fn guard(&self) -> Guard {
        self.guard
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
        let stage = Path::new(&self.stage);
        let project = Project { root: self.root.clone().into(), start: self.start.clone().into() };
        let input = Some(stage.join(INPUT)).filter(|path| path.exists());
        let tree = scan_copy(&stage.join(SNAPSHOT))?;
        let uncopied: Vec<PathBuf> = self.uncopied.iter().map(Into::into).collect();
        Run {
            job: &self.job,
            project: &project,
            tree: &tree,
            uncopied: &uncopied,
            guard: self.guard,
            input: input.as_deref(),
        }
        .make(transcript)
    }
}

const SNAPSHOT: &str = "project";
const INPUT: &str = "input";
