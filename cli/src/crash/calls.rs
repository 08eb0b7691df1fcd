//! Describes recorded calls, and recognizes the usual mistakes in them.

use std::collections::BTreeSet;
use std::path::Path;

use samestep_sim::crash::{Action, Step};

use super::subject::Subject;
use crate::terminal::counted;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Mistake {
    RewriteInPlace,
    RenameWithoutSync,
    RemovalFirst,
    IgnoredError,
    UnsyncedDirectory,
    UnsyncedData,
    TornAppend,
    PartialWrites,
}

impl Mistake {
    /// In the order of their numbers.
    pub(super) const ALL: [Self; 8] = [
        Self::RewriteInPlace,
        Self::RenameWithoutSync,
        Self::RemovalFirst,
        Self::IgnoredError,
        Self::UnsyncedDirectory,
        Self::UnsyncedData,
        Self::TornAppend,
        Self::PartialWrites,
    ];

    /// The mistake by which the file at `path` is in a bad state after `steps`.
    pub(super) fn find(steps: &[Step], path: &Path, has_lost_data: bool) -> Option<Self> {
        let history = history(steps, path);
        let changes_entry = |step: &&Step| {
            let is_entry = source(step).is_some()
                || matches!(step.action, Action::Create | Action::Symlink | Action::Unlink);
            is_entry
                && paths(step).any(|it| {
                    path.starts_with(it) && (it == step.path || !matches!(step.action, Action::Link { .. }))
                })
        };
        let is_write = |step: &&Step| matches!(step.action, Action::Write { .. });
        let rewrites = |step: &&Step| {
            matches!(
                step.action,
                Action::Truncate | Action::Resize(_) | Action::Write { is_overwrite: true, .. }
            )
        };
        let Some(index) = history.iter().rposition(changes_entry) else {
            return if history.iter().any(rewrites) {
                Some(Self::RewriteInPlace)
            } else {
                history.iter().any(is_write).then_some(Self::TornAppend)
            };
        };
        let (earlier, last, later) = (&history[..index], history[index], &history[index..]);
        if last.action == Action::Unlink || !path.starts_with(&last.path) {
            Some(Self::RemovalFirst)
        } else if later.iter().any(|step| step.action == Action::Truncate) {
            Some(Self::RewriteInPlace)
        } else if source(last).is_none() {
            if earlier.iter().any(changes_entry) {
                Some(Self::RemovalFirst)
            } else {
                has_lost_data.then_some(Self::UnsyncedData)
            }
        } else if earlier.iter().any(|step| has_failed(step)) {
            Some(Self::IgnoredError)
        } else {
            let is_unwritten =
                earlier.iter().any(|step| step.action == Action::Create) && !earlier.iter().any(is_write);
            (has_lost_data || is_unwritten || later.iter().any(is_write)).then_some(Self::RenameWithoutSync)
        }
    }

    pub(super) const fn remedy(self) -> &'static str {
        match self {
            Self::RewriteInPlace => {
                "the file is rewritten in place. Write a temporary file beside it, fsync that, and rename it over the file"
            }
            Self::RenameWithoutSync => {
                "the file gets its name before its data is durable. Flush and fsync it before the rename"
            }
            Self::RemovalFirst => {
                "the file is removed before its replacement is ready. Write a temporary file, fsync that, and rename it over the file"
            }
            Self::IgnoredError => {
                "the file is renamed after a short or failed write. Check the count and the error of each write, flush and close"
            }
            Self::UnsyncedDirectory => {
                "the directory is not synced. Open it and fsync it after a rename, a creation or a removal"
            }
            Self::TornAppend => {
                "an append can be cut short or leave zeros. Call fsync before anything depends on it, and let readers drop a broken end"
            }
            Self::PartialWrites => {
                "only some writes since the last sync survive. Sync between writes that depend on each other, and let recovery ignore incomplete ones"
            }
            Self::UnsyncedData => {
                "the data is not synced. Call fsync on the file before anything depends on it"
            }
        }
    }
}

/// The steps up to `last`, and the rest of its write.
pub(super) fn whole_calls(steps: &[Step], last: usize) -> &[Step] {
    &steps[..=last + usize::from(matches!(steps[last].action, Action::PartOfWrite { .. }))]
}

pub(super) const fn is_sync(step: &Step) -> bool {
    matches!(step.action, Action::Sync { .. } | Action::SyncDirectory)
}

pub(super) const fn is_change(step: &Step) -> bool {
    !is_sync(step) && !matches!(step.action, Action::Start | Action::Output | Action::End)
}

pub(super) const fn has_failed(step: &Step) -> bool {
    matches!(step.action, Action::Write { length, count, .. } if count < length)
        || matches!(step.action, Action::Allocate { has_failed: true, .. })
}

pub(super) fn paths(step: &Step) -> impl Iterator<Item = &Path> {
    [&*step.path].into_iter().chain(source(step))
}

fn source(step: &Step) -> Option<&Path> {
    match &step.action {
        Action::Rename { from } | Action::Exchange { from } | Action::Link { from } => Some(from),
        _ => None,
    }
}

/// The calls on the file at `path`, also under its earlier names, and the syncs of its directory.
pub(super) fn history<'a>(steps: &'a [Step], path: &Path) -> Vec<&'a Step> {
    let (mut files, mut found) = (BTreeSet::new(), Vec::new());
    let mut earlier_name = path.to_owned();
    for (age, step) in steps.iter().rev().enumerate() {
        // Bytes compare much faster than components.
        let is_named = [path, &earlier_name].iter().any(|it| it.as_os_str() == step.path.as_os_str());
        let is_related = match &step.action {
            Action::PartOfWrite { .. } if age > 0 => false,
            Action::SyncDirectory => path.parent() == Some(&step.path),
            Action::Rename { from } | Action::Exchange { from } if earlier_name.starts_with(&step.path) => {
                earlier_name =
                    from.iter().chain(earlier_name.iter().skip(step.path.iter().count())).collect();
                true
            }
            Action::Rename { from } if path.starts_with(from) => true,
            _ => is_named || step.file.is_some_and(|file| files.contains(&file)),
        };
        if is_related {
            files.extend(step.file.filter(|_| is_named));
            found.push(step);
        }
    }
    found.reverse();
    found
}

pub(super) fn describe(step: &Step, subject: &Subject) -> String {
    let path = subject.show(&step.path);
    match &step.action {
        Action::Start => "the start".to_owned(),
        Action::Output => "some output".to_owned(),
        Action::End => "the exit".to_owned(),
        Action::Create => format!("open({path}, O_CREAT)"),
        Action::Truncate => format!("open({path}, O_TRUNC)"),
        Action::PartOfWrite { count } => {
            format!("the first {} of a write to {path}", counted(*count, "byte"))
        }
        Action::Write { offset, length, is_mapped: true, .. } => {
            format!("stores to a mapping of {path}, within {} at offset {offset}", counted(*length, "byte"))
        }
        Action::Write { offset, length, count, .. } => {
            let result = match count {
                0 => " = ENOSPC".to_owned(),
                _ if count < length => format!(" = {count}"),
                _ => String::new(),
            };
            format!("write({path}, {} at offset {offset}){result}", counted(*length, "byte"))
        }
        Action::Resize(length) => format!("ftruncate({path}, {length})"),
        Action::Allocate { length, has_failed } => {
            format!("fallocate({path}, {length}){}", if *has_failed { " = ENOSPC" } else { "" })
        }
        Action::Sync { range: Some(range), .. } => {
            format!("a sync of {path}, from offset {} to {}", range.start, range.end)
        }
        Action::Sync { is_data_only: true, .. } => format!("fdatasync({path})"),
        Action::Sync { .. } | Action::SyncDirectory => format!("fsync({path})"),
        Action::Rename { from } => format!("rename({}, {path})", subject.show(from)),
        Action::Exchange { from } => format!("renameat2({}, {path}, RENAME_EXCHANGE)", subject.show(from)),
        Action::Link { from } => format!("link({}, {path})", subject.show(from)),
        Action::Symlink => format!("symlink({path})"),
        Action::MakeDirectory => format!("mkdir({path})"),
        Action::Unlink => format!("unlink({path})"),
        Action::RemoveDirectory => format!("rmdir({path})"),
        Action::SetPermissions => format!("chmod or chown({path})"),
    }
}
