//! Formats the story for a terminal, and shortens a long one.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use super::{Entry, Kind};
use crate::report::words::{counted, excerpt, list, printable, seconds};

pub(in crate::report) fn story_text(story: &[Entry]) -> String {
    let (minor, major): (Vec<&Entry>, Vec<&Entry>) = story.iter().partition(|entry| entry.is_minor());
    let mut text = String::new();
    if story.iter().all(Entry::is_exit) {
        text.push_str("  faults: none\n");
    } else if !major.is_empty() {
        text.push_str("  faults:\n");
    }
    let shown = shown(&major);
    let mut left_out = Vec::new();
    for (index, entry) in major.into_iter().enumerate() {
        if !shown.contains(&index) {
            left_out.push(entry);
            continue;
        }
        if !left_out.is_empty() {
            let _ = writeln!(text, "  {:>9}  ({} left out)", "..", summary(&left_out));
            left_out.clear();
        }
        write_entry(&mut text, entry, &format!("  [event {}]", entry.event));
    }
    if !minor.is_empty() {
        text.push_str("  minor faults:\n");
    }
    for entry in minor {
        write_entry(&mut text, entry, "");
    }
    text
}

/// Each file that a crash has changed. Unlike the story, this list is never shortened.
pub(in crate::report) fn changed_files_text(story: &[Entry]) -> String {
    let mut text = String::new();
    for entry in story {
        for file in &entry.changed_files {
            let _ = writeln!(text, "  {:>9}  {}", seconds(entry.time), printable(file));
        }
    }
    if text.is_empty() { text } else { format!("  files that crashes have changed:\n{text}") }
}

/// The indexes of the entries to show: the first ones, the last ones, and the most important ones between them.
fn shown(entries: &[&Entry]) -> BTreeSet<usize> {
    if entries.len() <= WHOLE_MAX {
        return (0..entries.len()).collect();
    }
    let middle = FIRST..entries.len() - LAST;
    let mut shown: BTreeSet<usize> = (0..FIRST).chain(middle.end..entries.len()).collect();
    // The number of these entries has a limit of its own.
    shown.extend(middle.clone().filter(|index| matches!(entries[*index].kind, Kind::Fault | Kind::Heal)));
    let of_kinds = |kinds: &[Kind]| -> Vec<usize> {
        middle.clone().rev().filter(|index| kinds.contains(&entries[*index].kind)).collect()
    };
    shown.extend(of_kinds(&[Kind::Exit]).into_iter().take(CRASHES));
    let mut crashes = of_kinds(&[Kind::Crash]);
    crashes.sort_by_key(|index| Reverse((entries[*index].is_severe, entries[*index].nodes.len())));
    for crash in crashes.into_iter().take(CRASHES) {
        let is_its_boot = |index: &usize| {
            entries[*index].kind == Kind::Boot && entries[*index].nodes.contains(&entries[crash].nodes[0])
        };
        shown.insert(crash);
        shown.extend((crash..entries.len()).find(is_its_boot));
    }
    let mut outages = of_kinds(&[Kind::Partition, Kind::Pause]);
    outages.sort_by_key(|index| {
        let Entry { time, until, .. } = entries[*index];
        Reverse(until.map_or(u64::MAX, |until| until.as_nanos() - time.as_nanos()))
    });
    shown.extend(outages.into_iter().take(LONGEST));
    shown
}

fn write_entry(text: &mut String, entry: &Entry, suffix: &str) {
    let _ = writeln!(text, "  {:>9}  {}{suffix}", seconds(entry.time), excerpt(&entry.text));
    let details_max = DETAILS_PER_NODE_MAX * entry.nodes.len().clamp(1, 5);
    for detail in entry.details.iter().take(details_max) {
        let _ = writeln!(text, "  {:9}    {}", "", excerpt(detail));
    }
    if entry.details.len() > details_max {
        let _ = writeln!(text, "  {:9}    and {} more", "", entry.details.len() - details_max);
    }
}

/// Such as "2 crashes and 1 pause".
fn summary(entries: &[&Entry]) -> String {
    let mut counts = BTreeMap::<Kind, usize>::new();
    for entry in entries {
        *counts.entry(entry.kind).or_default() += 1;
    }
    let item = |(kind, count): (Kind, usize)| {
        let ending = if kind == Kind::Crash { "es" } else { "s" };
        counted(count, kind.name(), &format!("{}{ending}", kind.name()))
    };
    list(counts.into_iter().map(item).collect())
}

/// A story with more entries is shortened.
const WHOLE_MAX: usize = 36;
/// Numbers of the first and the last entries that a shortened story keeps.
const FIRST: usize = 6;
const LAST: usize = 14;
/// Numbers of crashes, and of the longest partitions and pauses, that it keeps between them.
const CRASHES: usize = 8;
const LONGEST: usize = 4;
const DETAILS_PER_NODE_MAX: usize = 5;
