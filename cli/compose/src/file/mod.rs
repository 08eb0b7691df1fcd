//! Loads Compose files, by the rules of the Compose Specification.
//!
//! Each file is parsed into a tree whose nodes know their lines. The trees are interpolated and merged, and the result
//! is converted into a [`File`]. All steps draw on one budget, so no input can expand without bound.

mod context;
mod dotenv;
mod error;
mod interpolation;
mod keys;
mod merge;
mod model;
mod mounts;
mod networks;
mod node;
mod project;
mod scalars;
mod service;
mod settings;
#[cfg(test)]
mod tests;
mod yaml;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use context::Context;
pub(crate) use error::FileError;
use error::{Location, Result, quote};
pub(crate) use model::{
    Condition, Disk, Faults, File, Healthcheck, Mount, Ready, Restart, Service, Settings, Source,
};
use node::Node;
pub(crate) use scalars::parse_signal;

/// Loads the files at `paths`, of which later ones override earlier ones.
///
/// `variables` is the caller's environment. It overrides the file `.env` beside the first path.
pub(crate) fn load(paths: &[PathBuf], variables: &BTreeMap<String, String>) -> Result<File, FileError> {
    let first = paths.first().expect("the caller names at least one Compose file");
    let start = Location::start(first, Path::new("/"));
    let absolute =
        std::path::absolute(first).map_err(|error| start.error(format!("invalid path: {error}")))?;
    let directory = scalars::clean_path(&absolute.join(".."));

    let mut context = Context::new(variables.clone());
    let dotenv = first.with_file_name(".env");
    // A directory of this name is usually a virtual environment of Python.
    if dotenv.exists() && !dotenv.is_dir() {
        let defaults = dotenv::read_defaults(&context, &Location::start(&dotenv, &directory))?;
        for (name, value) in defaults {
            context.variables.entry(name).or_insert(value);
        }
    }

    let mut documents = Vec::new();
    for path in paths {
        let file = Location::start(path, &directory);
        documents.extend(yaml::read(&context, &file, &file)?);
    }
    let name = project_name(&context, &documents, &directory, &start)?;
    context.variables.insert(PROJECT_NAME.to_owned(), name.clone());

    let root = merge::documents(&context, documents, &start)?;
    keys::ROOT.check(&context, &root)?;
    let services = project::services(&context, &root, &name)?;
    let settings = settings::read(&context, &root)?;
    let mut variables = context.used_variables();
    // Its default is the name of the directory, which a checkout may change.
    variables.remove(PROJECT_NAME);
    Ok(File { name, directory, services, settings, variables, warnings: context.into_warnings() })
}

fn project_name(context: &Context, documents: &[Node], directory: &Path, start: &Location) -> Result<String> {
    if let Some(name) = context.variable(PROJECT_NAME).filter(|name| !name.is_empty()) {
        if normalize_name(name) != name {
            return Err(start.error(format!(
                "{PROJECT_NAME} is {}; use lower-case letters and digits, with `-` or `_` between them",
                quote(name)
            )));
        }
        return Ok(name.to_owned());
    }
    let mut name = String::new();
    if let Some(mut node) = documents.iter().rev().find_map(|document| document.get("name")).cloned() {
        interpolation::expand_tree(context, &mut node)?;
        name = normalize_name(node.text()?);
    }
    if name.is_empty() {
        name = normalize_name(&directory.file_name().unwrap_or_default().to_string_lossy());
    }
    Ok(if name.is_empty() { "default".to_owned() } else { name })
}

fn normalize_name(name: &str) -> String {
    let mut name = name.to_ascii_lowercase();
    name.retain(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_'));
    name.trim_start_matches(['-', '_']).to_owned()
}

const PROJECT_NAME: &str = "COMPOSE_PROJECT_NAME";
