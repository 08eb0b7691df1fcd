//! Converts `x-samestep.upgrade`.

use crate::file::context::Context;
use crate::file::error::{Result, quote};
use crate::file::node::Node;
use crate::file::{Service, Version, Written, keys, service};

/// Gives the listed services their versions, and sets them to the first.
pub(in crate::file) fn apply(context: &Context, root: &Node, services: &mut [Service]) -> Result<()> {
    let Some(settings) = root.get(keys::EXTENSION) else { return Ok(()) };
    for (name, list) in settings.entries_of("upgrade")? {
        context.recover(root.declared("services", name, &list.at))?;
        // Its profile may be off.
        let Some(service) = services.iter_mut().find(|service| service.name == *name) else { continue };
        service.versions = context.or_default(versions(context, list, service))?;
        service.select_version(0);
    }
    Ok(())
}

fn versions(context: &Context, list: &Node, service: &Service) -> Result<Vec<Version>> {
    let items = list.list()?;
    let noun = if service.image.is_some() { "images" } else { "commands" };
    if !(2..=VERSIONS_MAX).contains(&items.len()) {
        let name = quote(&service.name);
        return Err(list.at.error(format!("{name} needs 2 to {VERSIONS_MAX} {noun}; list the oldest first")));
    }
    let version = |item: &Node| {
        if service.image.is_some() {
            let name = Some(item.text()?).filter(|name| !name.is_empty());
            return Ok(Version::Image(name.ok_or_else(|| item.expected("the name of an image"))?.to_owned()));
        }
        let words = Some(service::arguments(context, item)?).filter(|words| !words.is_empty());
        let written = match (item.list(), &item.template) {
            (Ok(words), _) => {
                Written::Words(words.iter().map(|it| it.written().map(str::to_owned)).collect::<Result<_>>()?)
            }
            (_, Some(line)) => Written::Line(line.to_string()),
            (_, None) => Written::Same,
        };
        Ok(Version::Command(words.ok_or_else(|| item.expected("a command"))?, written))
    };
    items.iter().map(version).collect()
}

const VERSIONS_MAX: usize = 8;
