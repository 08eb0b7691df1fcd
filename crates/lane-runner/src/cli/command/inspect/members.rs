//! Compares the members of two archives, or the sections of two ELF files.

use std::collections::BTreeMap;

use crate::cli::command::inspect::formats::{Member, members};

/// The first differences between two files, one per line.
pub(super) fn differences(left: &[u8], right: &[u8]) -> Vec<String> {
    let [left, right] = [left, right].map(members);
    if left.is_empty() || right.is_empty() {
        return Vec::new();
    }
    let mut lines = Vec::new();
    // A name can occur several times. The last of the list is the first in the file.
    let mut unmatched: BTreeMap<&str, Vec<&Member>> = BTreeMap::new();
    for member in right.iter().rev() {
        unmatched.entry(&member.title).or_default().push(member);
    }
    let mut changes = Vec::new();
    for Member { title, facts } in &left {
        let Some(other) = unmatched.get_mut(title.as_str()).and_then(Vec::pop) else {
            lines.push(format!("{title}: present / missing"));
            continue;
        };
        let different = facts.iter().zip(&other.facts).filter(|(left, right)| left != right);
        changes
            .extend(different.map(|((name, left), (_, right))| format!("{title}: {name} {left} / {right}")));
    }
    lines.extend(unmatched.values().flatten().map(|member| format!("{}: missing / present", member.title)));
    if lines.is_empty()
        && let Some((left, right)) = left.iter().zip(&right).find(|(left, right)| left.title != right.title)
    {
        lines.push(format!("order: {} / {}", left.title, right.title));
    }
    lines.extend(changes);
    if lines.len() > LINES_MAX {
        let rest = lines.split_off(LINES_MAX).len();
        lines.push(format!("and {rest} more differences"));
    }
    lines
}

const LINES_MAX: usize = 10;
