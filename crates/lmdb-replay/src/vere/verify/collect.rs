//! Collects findings in bounded memory, even if one cause corrupts a million events.

use std::mem::{Discriminant, discriminant};
use std::path::{Path, PathBuf};

use crate::vere::finding::{Finding, Problem, Severity};
use crate::vere::ranges::Ranges;

/// The findings in the order in which they were added. If one file has more than [`SHOWN_MAX`] findings of one kind,
/// they are merged into one.
#[derive(Debug, Default)]
pub(super) struct Findings {
    groups: Vec<Group>,
    next: u64,
}

/// A reserved position in the list, for a finding that is added later.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position(u64);

/// Findings of one kind in one file.
#[derive(Debug)]
struct Group {
    path: PathBuf,
    kind: (Discriminant<Problem>, &'static str),
    /// The first findings, with their positions.
    shown: Vec<(Position, Problem)>,
    count: u64,
    events: Ranges,
}

impl Findings {
    pub(super) fn reserve(&mut self) -> Position {
        self.next += 1;
        Position(self.next)
    }

    pub(super) fn add(&mut self, path: &Path, problem: Problem) {
        let position = self.reserve();
        self.add_at(position, path, problem);
    }

    pub(super) fn add_at(&mut self, position: Position, path: &Path, problem: Problem) {
        let kind = (discriminant(&problem), problem.key());
        // Many findings in a row usually belong to one of the last files.
        let known = self.groups.iter().rposition(|found| found.kind == kind && found.path == path);
        let at = known.unwrap_or_else(|| {
            let (path, shown, events) = (path.to_owned(), Vec::new(), Ranges::default());
            self.groups.push(Group { path, kind, shown, count: 0, events });
            self.groups.len() - 1
        });
        let found = &mut self.groups[at];
        found.count += 1;
        if let Some((first, last)) = problem.events().filter(|_| found.events.len() < RANGES_MAX) {
            found.events.insert_range(first, last);
        }
        if found.shown.len() < SHOWN_MAX {
            found.shown.push((position, problem));
        }
    }

    /// Returns the findings, with one path per file.
    pub(super) fn by_file(self) -> Vec<Finding> {
        list(self.groups)
    }

    /// Returns the findings. If more than [`SHOWN_MAX`] files have the same finding, merges them into one at `log_dir`.
    /// Corruption stays separate, unless it is about a key of META.
    pub(super) fn by_cause(self, log_dir: &Path) -> Vec<Finding> {
        let mut merged: Vec<Group> = Vec::new();
        let is_common = |group: &Group| {
            let first = &group.shown[0].1;
            !first.key().is_empty() || first.severity() < Severity::Damage
        };
        let files = |group: &Group| self.groups.iter().filter(|other| other.kind == group.kind).count();
        let counts: Vec<usize> = self.groups.iter().map(files).collect();
        for (mut group, files) in self.groups.into_iter().zip(counts) {
            if files > SHOWN_MAX && is_common(&group) {
                log_dir.clone_into(&mut group.path);
                if let Some(same) = merged.iter_mut().find(|same| same.kind == group.kind) {
                    same.count += group.count;
                    same.events.extend(&group.events);
                    continue;
                }
            }
            merged.push(group);
        }
        list(merged)
    }
}

fn list(groups: Vec<Group>) -> Vec<Finding> {
    let mut findings: Vec<(Position, Finding)> = Vec::new();
    for Group { path, mut shown, count, events, .. } in groups {
        if count > SHOWN_MAX as u64 {
            let (position, first) = shown.swap_remove(0);
            let events = if events.is_empty() { String::new() } else { events.to_string() };
            let problem = Problem::Repeated { first: Box::new(first), more: count - 1, events };
            findings.push((position, Finding { path, problem }));
        } else {
            let found = |(position, problem)| (position, Finding { path: path.clone(), problem });
            findings.extend(shown.into_iter().map(found));
        }
    }
    findings.sort_by_key(|(position, _)| *position);
    findings.into_iter().map(|(_, finding)| finding).collect()
}

/// Maximum number of findings of one kind that are listed separately.
const SHOWN_MAX: usize = 3;
/// Maximum number of ranges of events to store for one kind. The output shows twenty.
const RANGES_MAX: usize = 1000;
