//! Finds the files of a project, as `docker compose` does.

use std::collections::BTreeMap;
use std::error::Error;
use std::path::{Path, PathBuf};

use super::context::Context;
use super::dotenv;
use super::error::Location;

/// The options of `docker compose` that select a project.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Selection {
    /// Later ones override earlier ones.
    pub files: Vec<PathBuf>,
    /// They replace the `.env` beside the first file. Later ones override earlier ones.
    pub env_files: Vec<PathBuf>,
    /// They replace those of `COMPOSE_PROFILES`.
    pub profiles: Vec<String>,
    /// Whether a saved failure names the files. A key that has become the default is then a warning, so that it replays.
    pub is_of_failure: bool,
}

impl Selection {
    /// Adds the choices of `COMPOSE_*` variables, and the default files. A single directory in place of the files
    /// replaces the working directory. The result has at least one file.
    pub(crate) fn complete_with(
        mut self,
        variables: &BTreeMap<String, String>,
    ) -> Result<Self, Box<dyn Error + Send + Sync>> {
        let mut context = Context::new(variables.clone());
        if self.env_files.is_empty() {
            self.env_files = split(context.variable("COMPOSE_ENV_FILES").unwrap_or_default(), ",").collect();
        }
        let directory = match &self.files[..] {
            [] => PathBuf::new(),
            [only] if only.is_dir() => only.clone(),
            _ => return Ok(self),
        };
        let own_env_files = env_files(&context, &self.env_files, &directory);
        let locations: Vec<Location> =
            own_env_files.iter().map(|path| Location::start(path, &directory)).collect();
        context.add_defaults(dotenv::read_defaults(&context, &locations)?);

        let separator = context.variable("COMPOSE_PATH_SEPARATOR").filter(|it| !it.is_empty()).unwrap_or(":");
        let named = split(context.variable("COMPOSE_FILE").unwrap_or_default(), separator);
        self.files = named.map(|path| directory.join(path)).collect();
        if self.files.is_empty() {
            self.files = default_files(&directory).ok_or(NO_FILE)?;
        }
        // The `.env` of the working directory overrides that of the project.
        let project = self.files[0].with_file_name("");
        if self.env_files.is_empty() && !own_env_files.is_empty() && project != directory {
            self.env_files = [env_files(&context, &[], &project), own_env_files].concat();
        }
        Ok(self)
    }
}

/// The files with the variables of a project in `directory`.
pub(super) fn env_files(context: &Context, given: &[PathBuf], directory: &Path) -> Vec<PathBuf> {
    let default = directory.join(".env");
    // A directory of this name is usually a virtual environment of Python.
    if !given.is_empty() || context.is_on("COMPOSE_DISABLE_ENV_FILE") || !default.exists() || default.is_dir()
    {
        return given.to_vec();
    }
    vec![default]
}

/// Searches the parents of the working directory too, but not those of a directory that the user has named.
fn default_files(directory: &Path) -> Option<Vec<PathBuf>> {
    let is_named = !directory.as_os_str().is_empty();
    let parents = if is_named { 0 } else { std::env::current_dir().ok()?.ancestors().count() - 1 };
    let directories = std::iter::successors(Some(directory.to_owned()), |inner| Some(inner.join("..")));
    directories.take(parents + 1).find_map(|directory| {
        let find =
            |names: [&str; 4]| names.map(|name| directory.join(name)).into_iter().find(|path| path.exists());
        Some([find(NAMES)?].into_iter().chain(find(OVERRIDE_NAMES)).collect())
    })
}

fn split<'a>(text: &'a str, separator: &'a str) -> impl Iterator<Item = PathBuf> {
    text.split(separator).filter(|path| !path.is_empty()).map(PathBuf::from)
}

/// In the order in which Docker Compose looks for them.
const NAMES: [&str; 4] = ["compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"];
const OVERRIDE_NAMES: [&str; 4] = [
    "compose.override.yml",
    "compose.override.yaml",
    "docker-compose.override.yml",
    "docker-compose.override.yaml",
];
const NO_FILE: &str =
    "the directory has no compose.yaml: name the file with -f, or see `samestep test --help` for a first one";
