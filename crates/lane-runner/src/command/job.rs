//! The commands to check, and the part of the project that they need.

use std::env;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

use crate::command::products;
use crate::command::project::{Project, ProjectError, resolve};
use crate::command::scan::{Listing, Rules, installed, scan};
use crate::run::simulator::NodeRequest;

/// The commands of a run, and the things to compare. Paths are as the user gave them.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Job {
    /// One command, or one per test binary. They run in order, in one copy.
    pub(crate) steps: Vec<Step>,
    pub(crate) outputs: Vec<OsString>,
    pub(crate) compare: Compare,
    pub(crate) masks: Vec<String>,
    pub(crate) masks_paths: bool,
    pub(crate) excluded: Vec<OsString>,
    pub(crate) included: Vec<OsString>,
    /// The files that the check itself writes. They are not copied, so that one check is no input of the next.
    pub(crate) results: Vec<OsString>,
    /// Whether the steps are Cargo's test binaries.
    pub(crate) is_test: bool,
}

/// The results that must be equal. The names are part of the command line.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ValueEnum)]
pub(crate) enum Compare {
    /// The exit code, standard output, standard error and the files
    #[default]
    All,
    /// The exit code and the files
    Files,
    /// Only the exit code
    ExitCode,
}

/// One command.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Step {
    /// The program and its arguments.
    pub(crate) words: Vec<OsString>,
    /// Its current directory in the original project. Empty for the start.
    pub(crate) directory: OsString,
    /// Variables in addition to the inherited ones.
    pub(crate) environment: Vec<(OsString, OsString)>,
}

impl Job {
    /// Checks the paths of the job, and lists the entries of `project` that its runs need.
    pub(crate) fn scan(&self, project: &Project) -> Result<Listing, ProjectError> {
        let inside = |paths: &[OsString]| -> Result<Vec<_>, _> {
            paths.iter().map(|path| project.inside(path.as_ref())).collect()
        };
        let mut rules = Rules {
            excluded: project.entries(&self.excluded),
            results: project.entries(&self.results),
            included: inside(&self.included)?,
            outputs: inside(&self.outputs)?,
        };
        let kept = [&rules.included[..], &rules.outputs].concat();
        let arguments =
            || self.steps.iter().flat_map(|step| step.words.iter().skip(1)).flat_map(|word| paths_in(word));
        // An argument may name an input in a build directory.
        let inputs = arguments().filter(|path| path.is_relative()).filter_map(|path| project.relative(path));
        let is_free = |path: &PathBuf| {
            !rules
                .outputs
                .iter()
                .chain(&rules.excluded)
                .chain(&rules.results)
                .any(|other| path.starts_with(other))
        };
        let inputs: Vec<PathBuf> =
            inputs.filter(|path| project.root.join(path).is_file() && is_free(path)).collect();
        rules.included.extend_from_slice(&inputs);
        for step in &self.steps {
            rules.included.push(project.inside(step.directory.as_ref())?);
        }
        let mut listing = scan(&project.root, &rules)?;
        listing.products = products::backdate(&project.root, &mut listing.root, &kept);
        let special = [&kept[..], &rules.results, &listing.uncopied].concat();
        listing.installed = installed::find(&project.root, &listing.root, &special);
        // A program may create an empty database for an argument that is missing.
        listing.products.retain(|name| !inputs.contains(name));
        let is_copied = |path: PathBuf| {
            !rules
                .excluded
                .iter()
                .chain(&rules.results)
                .chain(&listing.omitted)
                .any(|other| path.starts_with(other))
        };
        match arguments().find(|path| path.is_absolute() && project.relative(path).is_some_and(is_copied)) {
            Some(path) => Err(ProjectError::AbsoluteArgument { path: path.to_owned() }),
            None => Ok(listing),
        }
    }

    /// The target directories of the test binaries.
    pub(super) fn target_directories(&self) -> Vec<PathBuf> {
        let programs = self.steps.iter().filter(|_| self.is_test).filter_map(|step| step.words.first());
        // A test is below `TARGET/PROFILE` or `TARGET/TRIPLE/PROFILE`, at a depth that depends on the version of cargo.
        let target = |program: &OsString| {
            let program = resolve(program.as_ref());
            let mut candidates =
                program.ancestors().skip_while(|it| !it.join(".cargo-lock").exists()).skip(1).take(2);
            let tagged = candidates.clone().filter(|path| path.join("CACHEDIR.TAG").exists()).last();
            tagged.or(candidates.next()).map(Path::to_owned)
        };
        programs.filter_map(target).collect()
    }

    /// The masks of a run whose copy is at `root`.
    pub(super) fn patterns(&self, root: &Path, node: Option<&NodeRequest>) -> Vec<String> {
        let mut patterns = Vec::new();
        if self.masks_paths {
            let paths = [Some(root.into()), env::var_os("HOME"), env::var_os("TMPDIR")].into_iter().flatten();
            let paths = paths
                .flat_map(|path: OsString| node.map(|node| node.on_node(&path)).into_iter().chain([path]));
            patterns.extend(paths.map(|path| regex_lite::escape(&path.to_string_lossy())));
        }
        patterns.extend_from_slice(&self.masks);
        patterns
    }
}

/// The paths that an argument may name: itself, and the value in `--option=value`.
fn paths_in(word: &OsStr) -> impl Iterator<Item = &Path> {
    let value = word.as_bytes().splitn(2, |byte| *byte == b'=').nth(1).map(OsStr::from_bytes);
    [Some(word), value].into_iter().flatten().map(Path::new)
}

/// The variable with the directory that `samestep-check` has prepared for its workers.
pub(crate) const STAGE_KEY: &str = "SAMESTEP_STAGE";
