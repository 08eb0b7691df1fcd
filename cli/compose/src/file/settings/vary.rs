//! Reads `x-samestep.vary`. The rest of the file depends on its variables, so this precedes the interpolation.

use std::collections::BTreeMap;

use crate::file::context::Context;
use crate::file::error::{Location, Result, quote};
use crate::file::node::Node;
use crate::file::{Varied, interpolation, keys, settings};

/// The variables by their names, each with its location. A later document replaces the list of an earlier one.
pub(in crate::file) fn read(context: &Context, documents: &[Node]) -> Result<Vec<(Varied, Location)>> {
    let mut lists = BTreeMap::new();
    for settings in documents.iter().filter_map(|document| document.get(keys::EXTENSION)) {
        lists.extend(settings.entries_of("vary")?);
    }
    let (mut all, mut combinations) = (Vec::new(), 1);
    for (name, list) in lists {
        let mut list = list.clone();
        interpolation::expand_tree(context, &mut list)?;
        let values: Vec<String> =
            settings::distinct(list.list()?)?.into_iter().map(|(it, _)| it.to_owned()).collect();
        if values.len() < 2 {
            return Err(list
                .at
                .error(format!("{} needs two or more values; list its default first", quote(name))));
        }
        combinations *= values.len();
        if combinations > COMBINATIONS_MAX {
            return Err(list.at.error(format!(
                "the values of `vary` exceed the limit of {COMBINATIONS_MAX} combinations; list fewer"
            )));
        }
        let items = list.list()?;
        let firsts = values.iter().filter_map(|value| items.iter().find(|item| item.text() == Ok(value)));
        let written = firsts.map(|item| item.written().map(str::to_owned)).collect::<Result<_>>()?;
        all.push((Varied { name: name.clone(), values, written }, list.at));
    }
    Ok(all)
}

/// Each is loaded and checked before the search.
const COMBINATIONS_MAX: usize = 256;
