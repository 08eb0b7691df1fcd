//! The exits of servers. A crash loop is one entry, which lasts until its program stays up.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Entry, Kind};
use crate::failure::cause::key_of_text;
use crate::kernel::fault_log::incident::{Happened, Incident};
use crate::report::words::seconds;

pub(super) fn entries(incidents: &[Incident]) -> Vec<Entry> {
    // For each node, its entries with their numbers of exits.
    let mut all = BTreeMap::<_, Vec<(Entry, usize)>>::new();
    for incident in incidents {
        let Some(node) = incident.node else { continue };
        let own = all.entry(node).or_default();
        let is_recent =
            |entry: &Entry| entry.until.is_some_and(|start| incident.time < start.after(UPTIME_MIN));
        match (&incident.what, own.last_mut()) {
            (Happened::ProgramStarted, Some((entry, _))) => _ = entry.until.get_or_insert(incident.time),
            (Happened::Exited(text), Some((entry, count)))
                if is_recent(entry) && key_of_text(text) == key_of_text(&entry.text) =>
            {
                *count += 1;
                entry.until = None;
                entry.details = vec![format!("{count} times until {}", seconds(incident.time))];
            }
            (Happened::Exited(text), _) => {
                own.push((Entry::new(incident, Kind::Exit, vec![node], text.clone()), 1));
            }
            _ => {}
        }
    }
    let end = incidents.last().map(|incident| incident.time);
    all.into_values().flatten().map(|(entry, _)| Entry { until: entry.until.or(end), ..entry }).collect()
}

const UPTIME_MIN: Duration = Duration::from_secs(10);
