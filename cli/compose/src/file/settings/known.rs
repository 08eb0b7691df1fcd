//! Reads `x-samestep.known`. A message has `${NAME}` in place of a masked value, and so has the entry that a search proposes.
//! Such a variable stays in a pasted entry, so the entries are interpolated after the services have read their variables.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use samestep_secrets::{Mask, is_secret, names_paths};

use crate::file::context::Context;
use crate::file::error::Result;
use crate::file::node::Node;
use crate::file::{interpolation, keys};

/// `names` has the name of each value from outside of the file.
pub(in crate::file) fn read(
    context: &Context,
    root: &Node,
    names: &BTreeMap<String, String>,
) -> Result<Vec<String>> {
    let items = root.get(keys::EXTENSION).map_or(Ok(&[][..]), |node| node.list_of(KEY))?;
    if let Some(item) = items.iter().find(|item| item.is_map()) {
        return Err(item.at.error("YAML reads a text with `: ` as a mapping; put it in quotes"));
    }
    if let Some(item) = items.get(KNOWN_MAX) {
        return Err(item
            .at
            .error(format!("`known` exceeds the limit of {KNOWN_MAX} texts; use shorter ones")));
    }
    // By name, its text in an entry, and the path that a message has instead on this machine.
    let mut kept = BTreeMap::<&str, (String, Option<&str>)>::new();
    for (value, name) in names.iter().filter(|(value, name)| is_secret(name, value)) {
        let (_, path) = kept.entry(name).or_insert((format!("${{{name}}}"), Some(value)));
        *path = path.filter(|_| names_paths(value));
    }
    let (mut entries, mut seen) = (Vec::new(), BTreeSet::new());
    let mask = LazyCell::new(|| Mask::new(names));
    for item in items {
        let lookup = |name: &str| match (context.variable_at(name, &item.at), kept.get(name)) {
            (value, Some((text, _))) if !value.is_some_and(is_pattern) => Some(text.as_str()),
            (value, _) => value,
        };
        let mut entry = interpolation::expand(context, item.text()?, &item.at, &lookup)?;
        for (text, path) in kept.values().filter_map(|(text, path)| Some((text, (*path)?))) {
            context.charge(entry.matches(text).count().saturating_mul(path.len()), &item.at)?;
            entry = entry.replace(text, path);
        }
        // An entry with a name matches only the masked message, so it needs the names of its other values too.
        if kept.values().any(|(text, _)| entry.contains(text)) {
            entry = mask.apply(&entry);
        }
        if entry.trim().trim_matches(['.', ' ']).is_empty() {
            return Err(item.at.error("each cause contains a blank text; remove it"));
        }
        // The lists of two files can repeat an entry.
        entries.extend(seen.insert(entry.clone()).then_some(entry));
    }
    Ok(entries)
}

/// Whether a value has the syntax of entries. No message has such a value, so the variable supplies the entry.
fn is_pattern(value: &str) -> bool {
    value.starts_with("= ") || value.contains("..") || value.contains("**")
}

pub(in crate::file) const KEY: &str = "known";
const KNOWN_MAX: usize = 1_000;
