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
mod selection;
mod service;
mod settings;
#[cfg(test)]
mod tests;
mod yaml;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use context::Context;
pub(crate) use error::FileError;
use error::{Location, Result, quote};
pub(crate) use model::{
    Checkers, Condition, Disk, FaultKind, Faults, File, Healthcheck, Hook, Mount, Preset, Ready, Service,
    Settings, Source, Varied, Version, Written,
};
use node::Node;
pub(crate) use scalars::parse_signal;
pub use selection::Selection;

/// The errors of a file.
#[derive(Debug)]
pub(crate) struct Refusal {
    /// At least one.
    pub(crate) errors: Vec<FileError>,
    /// The parts that could be read, unless an error has ended the load. Only its images are of use.
    pub(crate) rest: Option<Box<File>>,
}

/// Loads a [complete](Selection::complete_with) selection.
///
/// `variables` is the caller's environment. It overrides the files with variables, and `x-samestep.vary`. `choice` has
/// the index of each varied variable's value. If it is empty, they have their defaults.
pub(crate) fn load(
    selection: &Selection,
    variables: &BTreeMap<String, String>,
    choice: &[usize],
) -> Result<File, Refusal> {
    let mut context = Context::new(variables.clone());
    match read(&mut context, selection, choice) {
        Ok(file) if context.error_count() == 0 => Ok(file),
        Ok(file) => Err(Refusal { errors: context.take_errors(None), rest: Some(Box::new(file)) }),
        Err(error) => Err(Refusal { errors: context.take_errors(Some(error)), rest: None }),
    }
}

fn read(context: &mut Context, selection: &Selection, choice: &[usize]) -> Result<File> {
    context.is_of_failure = selection.is_of_failure;
    let of_caller: BTreeSet<String> = context.variables.keys().cloned().collect();
    let first = selection.files.first().expect("a complete selection must have a Compose file");
    let start = Location::start(first, Path::new("/"));
    let absolute =
        std::path::absolute(first).map_err(|error| start.error(format!("invalid path: {error}")))?;
    let directory = scalars::clean_path(&absolute.join(".."));

    let env_files = selection::env_files(context, &selection.env_files, &first.with_file_name(""));
    let locations: Vec<Location> = env_files.iter().map(|path| Location::start(path, &directory)).collect();
    context.add_defaults(dotenv::read_defaults(context, &locations)?);
    if !selection.profiles.is_empty() {
        context.variables.insert("COMPOSE_PROFILES".to_owned(), selection.profiles.join(","));
    }

    let mut documents = Vec::new();
    for path in &selection.files {
        let file = Location::start(path, &directory);
        documents.extend(yaml::read(context, &file, &file)?);
    }
    let (pinned, varied): (Vec<_>, Vec<_>) = settings::vary::read(context, &documents)?
        .into_iter()
        .partition(|(it, _)| of_caller.contains(&it.name));
    for (index, (Varied { name, values, .. }, _)) in varied.iter().enumerate() {
        context.variables.insert(name.clone(), values[choice.get(index).copied().unwrap_or(0)].clone());
    }
    let name = project_name(context, &documents, &directory, &start)?;
    context.variables.insert(PROJECT_NAME.to_owned(), name.clone());

    let root = merge::documents(context, documents, &start)?;
    keys::ROOT.check(context, &root)?;
    let mut settings = settings::read(context, &root)?;
    let mut services = project::services(context, &root, &name)?;
    settings::upgrade::apply(context, &root, &mut services)?;
    let separator = service::separator(context);
    // A service can mount the project, and load `.env` itself.
    let of_process = samestep_secrets::certain_values(&samestep_secrets::variables(&directory));
    let outside_values = || {
        let mut values = context.outside_values.borrow().clone();
        for (name, value) in services.iter().flat_map(|service| &service.environment) {
            samestep_secrets::add_literal(&mut values, name, value.as_deref().unwrap_or_default());
        }
        for (value, name) in &of_process {
            values.entry(value.clone()).or_insert_with(|| name.clone());
        }
        // Reports need the names of the project, its files, its services and their users.
        let spelled_out = varied.iter().chain(&pinned).flat_map(|(it, _)| &it.written);
        for value in spelled_out.chain(services.iter().map(|service| &service.name)).chain([&name]) {
            values.remove(value);
        }
        for service in &services {
            let variables =
                service.environment.iter().filter_map(|(name, value)| Some((name, value.as_ref()?)));
            let users = variables
                .filter(|(name, value)| samestep_secrets::names_user(name, value))
                .map(|(_, value)| value);
            for user in users.chain(&service.user) {
                values.remove(user);
            }
        }
        values.retain(|_, name| !SELECTORS.contains(&name.as_str()));
        values
    };
    settings.known = context.or_default(settings::known::read(context, &root, &outside_values()))?;
    let mut variables = context.used_variables();
    for (Varied { name, .. }, at) in varied.iter().filter(|(it, _)| !variables.contains_key(&it.name)) {
        let name = quote(name);
        context.report(
            at.error(format!("the file never uses the variable {name}; use it in a service, or remove it")),
        )?;
    }
    // The caller has not set these, and a replay warns if it does.
    variables.extend(varied.iter().map(|(it, _)| (it.name.clone(), None)));
    // Its default is the name of the directory, which a checkout may change.
    variables.remove(PROJECT_NAME);
    let outside_values = outside_values();
    let pinned = pinned.into_iter().map(|(it, _)| it.name).collect();
    let varied = varied.into_iter().map(|(it, _)| it).collect();
    let warnings = context.take_warnings();
    Ok(File {
        name,
        directory,
        separator,
        services,
        settings,
        variables,
        outside_values,
        varied,
        pinned,
        warnings,
    })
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
const SELECTORS: [&str; 3] = ["COMPOSE_FILE", "COMPOSE_PROFILES", "COMPOSE_ENV_FILES"];
