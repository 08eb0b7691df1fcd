//! Converts `x-samestep.checker` and `x-samestep.checkers`.

use std::collections::BTreeMap;

use samestep_workloads::Checker;

use crate::file::Checkers;
use crate::file::context::Context;
use crate::file::error::{Result, quote};
use crate::file::node::{Node, Value};

/// Returns a description for reports, and the checkers.
pub(super) fn read(context: &Context, settings: &Node) -> Result<Option<(String, Checkers)>> {
    match (settings.get("checker"), settings.get("checkers")) {
        (None, None) => Ok(None),
        (Some(node), None) => {
            if matches!(node.value, Value::List(_)) {
                return Err(node
                    .at
                    .error("`checker` is one checker; put several under `checkers`, as `PART: CHECKER`"));
            }
            let (description, checker) = read_one(context, node)?;
            Ok(Some((description, Checkers::Whole(checker))))
        }
        (None, Some(node)) => read_parts(context, node).map(Some),
        (Some(node), Some(_)) => Err(node.at.error(
            "`checker` judges the whole history, and `checkers` its parts; move this one to `checkers`",
        )),
    }
}

fn read_parts(context: &Context, node: &Node) -> Result<(String, Checkers)> {
    let entries = node.map().ok().filter(|entries| !entries.is_empty());
    let entries = entries.ok_or_else(|| node.expected("a mapping with a part, such as `{orders: queue}`"))?;
    let mut descriptions = Vec::new();
    let mut parts = BTreeMap::new();
    for (part, node) in entries {
        if let Some((description, checker)) = context.recover(read_one(context, node))? {
            descriptions.push(format!("{description} for {}", part.escape_debug()));
            parts.insert(part.clone(), checker);
        }
    }
    Ok((descriptions.join(", "), Checkers::Parts(parts)))
}

/// A name alone is short for a mapping with only `type`.
fn read_one(context: &Context, node: &Node) -> Result<(String, Checker)> {
    let name = if node.is_map() { node.get(TYPE) } else { Some(node) };
    let name = name.ok_or_else(|| {
        node.at.error(format!(
            "the key `{TYPE}` is missing; add it with the name of a checker, such as `{TYPE}: set`"
        ))
    })?;
    let mut description = name.text()?.to_owned();
    let mut checker = description.parse::<Checker>().map_err(|error| name.at.error(error.to_string()))?;
    let mut separator = "with";
    for (key, value) in
        node.map().into_iter().flatten().filter(|(key, _)| *key != TYPE && !key.starts_with("x-"))
    {
        if context.is_of_failure && key == "require_durability" {
            context.warn(&value.at, "`require_durability` is the default: remove it");
            continue;
        }
        let changed = checker.clone().with_option(key).map_err(|error| value.at.error(error.to_string()));
        let Some(changed) = context.recover(changed)? else { continue };
        let is_on =
            value.boolean().map_err(|_| value.expected(&format!("`true` or `false` for {}", quote(key))));
        if context.or_default(is_on)? {
            checker = changed;
            description = format!("{description} {separator} {key}");
            separator = "and";
        }
    }
    Ok((description, checker))
}

const TYPE: &str = "type";
