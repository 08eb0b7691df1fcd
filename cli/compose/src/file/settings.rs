//! Converts the top-level `x-samestep`.

use std::collections::BTreeSet;
use std::time::Duration;

use samestep_sim::command::Date;

use super::context::Context;
use super::error::{Location, Result, quote};
use super::node::Node;
use super::{Disk, Faults, Ready, Settings, keys};

pub(super) fn read(context: &Context, root: &Node) -> Result<Settings> {
    let Some(node) = root.get(keys::EXTENSION) else { return Ok(Settings::default()) };
    if let Some((key, value)) = node.map()?.iter().find(|(_, value)| value.is_null()) {
        return Err(value.at.error(format!("{} has no value; give it one, or remove it", quote(key))));
    }
    let images = node
        .entries_of("images")?
        .map(|(name, path)| Ok((name.clone(), context.path(path.text()?, &path.at)?)));
    let share =
        distinct(node.list_of("share")?)?.into_iter().map(|(path, at)| context.existing_path(path, at));
    Ok(Settings {
        clients: node
            .get("clients")
            .and(Some(clients(root)?.into_iter().map(|(name, _)| name.to_owned()).collect())),
        faults: node.optional("faults", |node| node.choice(&FAULTS))?.unwrap_or_default(),
        duration: node.optional("duration", |node| duration(node, 1))?,
        date: node.optional("date", date)?,
        disk: node.optional("disk", |node| node.choice(&DISKS))?.unwrap_or_default(),
        ready: node.optional("ready", |node| node.choice(&READY))?,
        timeout: node.optional("timeout", |node| duration(node, 24))?,
        checker: node.optional("checker", |node| Ok((node.text()?.to_owned(), node.at.to_string())))?,
        images: images.collect::<Result<_>>()?,
        share: share.collect::<Result<_>>()?,
        crash_templates: node.boolean_of("crash_templates", false)?,
    })
}

pub(super) fn clients(root: &Node) -> Result<Vec<(&str, &Location)>> {
    let Some(node) = root.get(keys::EXTENSION) else { return Ok(Vec::new()) };
    keys::SETTINGS.check_spelling(node)?;
    distinct(node.list_of("clients")?)
}

/// Drops repeated items, which arise when the lists of two files are merged.
fn distinct(items: &[Node]) -> Result<Vec<(&str, &Location)>> {
    let mut texts = items.iter().map(|item| Ok((item.text()?, &item.at))).collect::<Result<Vec<_>>>()?;
    let mut seen = BTreeSet::new();
    texts.retain(|&(text, _)| seen.insert(text));
    Ok(texts)
}

fn duration(node: &Node, hours_max: u64) -> Result<Duration> {
    let range = Duration::from_secs(1)..=Duration::from_secs(hours_max * 3600);
    let duration = node.duration().ok().filter(|duration| range.contains(duration));
    duration.ok_or_else(|| node.expected(&format!("a duration from `1s` to `{hours_max}h`")))
}

fn date(node: &Node) -> Result<Date> {
    Date::parse(node.text()?).ok_or_else(|| node.expected("a date from `1970-01-01` to `2199-12-31`"))
}

const FAULTS: [(&str, Faults); 3] =
    [("datacenter", Faults::Datacenter), ("swarm", Faults::Swarm), ("none", Faults::None)];
const DISKS: [(&str, Disk); 2] = [("ext4", Disk::Ext4), ("posix", Disk::Posix)];
const READY: [(&str, Ready); 2] = [("healthy", Ready::Healthy), ("setup_complete", Ready::SetupComplete)];
