//! Simulates the system that a Compose file describes. [`Project`] is the entry point.
//!
#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

// Reads Compose files.
mod file;
// Unpacks images.
mod image;
// Finds the errors of a program in its output.
mod output;
// Combines files and images into containers, once per search.
mod plan;
// Runs the containers, once per seed.
mod run;

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::fmt;
use std::iter::once;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use samestep_guest::snapshots;
use samestep_sim::Test;
use samestep_sim::command::Snapshots;

#[doc(hidden)]
pub use crate::file::Selection;
#[doc(hidden)]
pub use crate::output::{Counts, Tally, error_in};
#[doc(hidden)]
pub use crate::plan::LoneCommand;
use crate::plan::{Plan, Variants};
#[doc(hidden)]
pub use crate::run::inspect::{Exec, Exported, Replay};

/// The services of a Compose file, with their images and test templates.
#[derive(Clone, Debug)]
pub struct Project {
    variants: Arc<Variants>,
}

/// A Compose file cannot be simulated. The message has one line per error, with its location and the next step.
#[derive(Debug)]
pub struct LoadError(Box<dyn Error + Send + Sync>);

impl Project {
    /// Reads a Compose file with the variables of this process, and unpacks the images that are not in the cache yet.
    /// Warnings and progress go to standard error.
    ///
    /// # Errors
    ///
    /// If the file is invalid, an image is missing, or this machine cannot run programs on nodes.
    pub fn load(file: impl AsRef<Path>) -> Result<Self, LoadError> {
        let selection = Selection { files: vec![file.as_ref().to_owned()], ..Selection::default() };
        Self::load_all(&selection.complete()?, &[], &mut |line| {
            eprintln!("{}", line.replace(char::is_control, " "));
        })
    }

    /// Adds the services, the faults and the checks to a test. The test can add clients and checks of its own, and
    /// replace the [faults](Test::chaos). A test can have only one project.
    pub fn define(&self, test: &mut Test) {
        run::define(&self.variants, test);
    }

    fn plan(&self) -> &Plan {
        self.variants.default_plan()
    }
}

// The interface for samestep-cli, which pins this crate's version.
#[doc(hidden)]
impl Project {
    /// The name of the node whose log has the course of a run.
    pub const NARRATOR: &str = run::CONDUCTOR;

    pub const SNAPSHOTS: Snapshots = Snapshots {
        fork_worker: snapshots::fork_worker,
        join_worker: snapshots::join_worker,
        save: snapshots::save,
        restore: snapshots::restore,
        branch: snapshots::branch,
        exit: snapshots::exit,
    };

    /// `selection` must be complete. No service sees the absolute paths `hidden`, or the default paths of results.
    pub fn load_all(
        selection: &Selection,
        hidden: &[PathBuf],
        print: &mut dyn FnMut(&str),
    ) -> Result<Self, LoadError> {
        let variants = Variants::load(selection, &environment(), hidden, print).map_err(LoadError)?;
        Ok(Self { variants: Arc::new(variants) })
    }

    pub fn of_command(command: LoneCommand) -> Self {
        Self { variants: Arc::new(Variants::single(command.into_plan())) }
    }

    pub fn name(&self) -> &str {
        &self.plan().name
    }

    pub fn has_short_runs(&self) -> bool {
        self.plan().settings.short_runs.unwrap_or(true)
    }

    /// The variables that the file uses, from the environment or `.env`. An unset one is `None`.
    pub fn variables(&self) -> &BTreeMap<String, Option<String>> {
        &self.plan().variables
    }

    /// The mounted paths of the machine, each with a name that all checkouts share, such as `db:/app`.
    pub fn mounts(&self) -> BTreeSet<(PathBuf, &Path)> {
        let firsts = self.variants.plans().flat_map(|plan| &plan.containers);
        let mut mounts = BTreeSet::new();
        for container in firsts.flat_map(|first| once(first).chain(&first.upgrades)) {
            for (target, bind) in &container.root.binds {
                if let samestep_guest::service::Bind::Project(source) = bind {
                    mounts.insert((
                        format!("{}:{}", container.name, target.display()).into(),
                        source.as_path(),
                    ));
                }
            }
        }
        mounts
    }

    /// The id of each image and the time of its build, by its name.
    pub fn images(&self) -> BTreeMap<&str, (&str, Option<&str>)> {
        let images = self.variants.plans().flat_map(|plan| plan.images());
        images.map(|(name, image)| (name.as_str(), (image.id.as_str(), image.created.as_deref()))).collect()
    }

    /// Lines with the role of each service.
    pub fn overview(&self) -> Vec<String> {
        self.plan().overview()
    }

    /// Runs a command in the run of a replay line. Returns its exit code.
    pub fn exec(&self, line: &str, exec: &Exec, print: fn(&str)) -> Result<u8, Box<dyn Error>> {
        exec.run(&self.variants, line, print)
    }

    /// Makes the run of a replay line, for a look inside it.
    pub fn replay(&self, line: &str) -> Result<Replay, Box<dyn Error>> {
        Replay::new(&self.variants, line)
    }

    /// The name of a replica or of a service's first one, and the directories of all unpacked images that it can have.
    pub fn container(&self, service: &str) -> Result<(&str, BTreeSet<&Path>), Box<dyn Error>> {
        let index = run::inspect::find(self.plan(), service)?;
        let firsts = self.variants.plans().map(|plan| &plan.containers[index]);
        let versions = firsts.flat_map(|first| once(first).chain(&first.upgrades));
        let images = versions.filter_map(|version| Some(&*version.root.image.as_ref()?.root));
        Ok((&self.plan().containers[index].name, images.collect()))
    }
}

#[doc(hidden)]
impl Selection {
    /// Adds the choices of this process's `COMPOSE_*` variables, and the default files.
    pub fn complete(self) -> Result<Self, LoadError> {
        self.complete_with(&environment()).map_err(LoadError)
    }
}

fn environment() -> BTreeMap<String, String> {
    let variables = std::env::vars_os();
    variables.filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok())).collect()
}

impl fmt::Display for LoadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl Error for LoadError {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        self.0.source()
    }
}
