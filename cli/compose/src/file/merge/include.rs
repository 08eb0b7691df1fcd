//! Reads an item of the top-level `include`. An included project has its own directory and its own `.env`.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::rc::Rc;

use crate::file::context::Context;
use crate::file::error::{Location, Result};
use crate::file::node::{Node, Value};
use crate::file::{dotenv, keys, selection, yaml};

/// Returns the documents of the included files. A project in `seen` has none, because it was included before.
pub(super) fn documents(
    context: &Context,
    item: &Node,
    seen: &mut BTreeSet<Vec<PathBuf>>,
) -> Result<Vec<Node>> {
    let files = paths(context, keys::INCLUDE.short_or_long(context, item, "path")?)?;
    let Some(first) = files.first() else { return Err(item.expected("at least one path")) };
    if !seen.insert(files.clone()) {
        return Ok(Vec::new());
    }
    let directory = item.optional("project_directory", |node| context.path(node.text()?, &node.at))?;
    let directory = directory.unwrap_or_else(|| first.with_file_name(""));
    let given = item.optional("env_file", |node| paths(context, node))?.unwrap_or_default();
    let env_files = selection::env_files(context, &given, &directory);
    let locations: Vec<Location> = env_files.iter().map(|path| item.at.in_file(path, &directory)).collect();
    let mut defaults = dotenv::read_defaults(context, &locations)?;
    // The variables of the including project win.
    for (name, value) in item.at.defaults.iter() {
        context.charge(name.len() + value.len(), &item.at)?;
        defaults.insert(name.clone(), value.clone());
    }
    let defaults = Rc::new(defaults);
    let mut documents = Vec::new();
    for path in &files {
        let file = Location { defaults: Rc::clone(&defaults), ..Location::start(path, &directory) };
        documents.extend(yaml::read(context, &file, &item.at)?);
    }
    Ok(documents)
}

/// One path, or a list.
fn paths(context: &Context, node: &Node) -> Result<Vec<PathBuf>> {
    let items = if let Value::List(items) = &node.value { &items[..] } else { std::slice::from_ref(node) };
    items.iter().map(|item| context.path(item.text()?, &item.at)).collect()
}
