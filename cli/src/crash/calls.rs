//! Describes recorded calls.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::{Path, PathBuf};

use samestep_sim::crash::{Action, Step};

use crate::subject::Subject;
use crate::terminal::counted;

/// A number for the kind of call. Saved failures have a hash of these numbers.
pub(super) const fn kind(step: &Step) -> u8 {
    match step.action {
        Action::Start => 0,
        Action::Create => 1,
        Action::Truncate => 2,
        Action::PartOfWrite { .. } => 3,
        Action::Write { is_mapped: false, .. } => 4,
        Action::Write { is_mapped: true, .. } => 5,
        Action::Resize(_) => 6,
        Action::Allocate { .. } => 7,
        Action::Sync { is_data_only: false, .. } => 8,
        Action::Sync { is_data_only: true, .. } => 9,
        Action::SyncDirectory => 10,
        Action::Rename { .. } => 11,
        Action::Exchange { .. } => 12,
        Action::Link { .. } => 13,
        Action::Symlink => 14,
        Action::MakeDirectory => 15,
        Action::Unlink => 16,
        Action::RemoveDirectory => 17,
        Action::SetPermissions => 18,
        Action::SetTime => 19,
        Action::Output => 20,
        Action::End => 21,
    }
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

pub(super) fn source(step: &Step) -> Option<&Path> {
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

/// The index of the step that removes or empties the file that begins at `path`, and the names of that file until then.
pub(super) fn discard(steps: &[Step], path: &Path) -> Option<(usize, Vec<PathBuf>)> {
    let mut names = vec![path.to_owned()];
    for (index, step) in steps.iter().enumerate() {
        let name = names.last()?;
        match &step.action {
            Action::Rename { from } if name.starts_with(from) => {
                names.push(step.path.iter().chain(name.iter().skip(from.iter().count())).collect());
            }
            Action::Unlink | Action::Truncate | Action::Resize(0) | Action::Rename { .. }
                if step.path.as_os_str() == name.as_os_str() =>
            {
                return Some((index, names));
            }
            _ => {}
        }
    }
    None
}

/// Whether a file gets another name after a failed write that the command has neither completed nor discarded.
pub(super) fn renames_incomplete_file(history: &[&Step]) -> bool {
    let mut missing_ends = BTreeMap::new();
    history.iter().any(|step| {
        match step.action {
            Action::Write { offset, length, .. } => {
                let end = offset + length as u64;
                if has_failed(step) {
                    missing_ends.insert(step.file, end);
                } else if missing_ends.get(&step.file) == Some(&end) {
                    missing_ends.remove(&step.file);
                }
            }
            Action::Truncate | Action::Resize(0) => _ = missing_ends.remove(&step.file),
            _ => {}
        }
        source(step).is_some() && missing_ends.contains_key(&step.file)
    })
}

/// The existing files that only grow at their end. A cut of the added bytes is allowed.
pub(super) fn appended_files(steps: &[Step]) -> BTreeSet<PathBuf> {
    let (mut old_lengths, mut others) = (BTreeMap::new(), BTreeSet::new());
    for step in steps {
        match step.action {
            Action::Write { is_overwrite: false, .. } => {
                old_lengths.entry(&*step.path).or_insert(step.earlier_len);
            }
            Action::Resize(length) if old_lengths.get(&*step.path).is_some_and(|old| length >= *old) => {}
            Action::Write { .. }
            | Action::Resize(_)
            | Action::Create
            | Action::Truncate
            | Action::Unlink
            | Action::Link { .. }
            | Action::Rename { .. }
            | Action::Exchange { .. } => others.extend(paths(step)),
            _ => {}
        }
    }
    let is_only_appended = |path: &&Path| !path.ancestors().any(|it| others.contains(it));
    old_lengths.into_keys().filter(is_only_appended).map(Path::to_owned).collect()
}

/// The `new` files that get their names only by a rename or a link, which promises that they are whole. A file that is synced
/// and then written on is a store, of which that promises only the beginning.
pub(super) fn published_files<'a>(steps: &[Step], new: impl Iterator<Item = &'a Path>) -> Vec<PathBuf> {
    let (mut targets, mut others, mut synced) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
    // The files that were synced when they got a name.
    let mut stores = BTreeSet::new();
    for step in steps {
        match step.action {
            Action::Rename { .. } | Action::Exchange { .. } | Action::Link { .. } => {
                targets.insert(&*step.path);
                stores.extend(step.file.filter(|file| synced.contains(file)));
            }
            Action::Create | Action::Truncate | Action::Symlink => _ = others.insert(&*step.path),
            Action::Sync { .. } => synced.extend(step.file),
            Action::Write { .. } | Action::Resize(_) if step.file.is_some_and(|it| stores.contains(&it)) => {
                others.insert(&*step.path);
            }
            _ => {}
        }
    }
    new.filter(|path| !others.contains(path) && path.ancestors().any(|it| targets.contains(it)))
        .map(Path::to_owned)
        .collect()
}

/// The updates of a file in place, each from the index of its first write to that of its sync.
pub(super) fn commits(steps: &[Step], path: &Path) -> Vec<Range<usize>> {
    let (mut commits, mut start) = (Vec::new(), None);
    for (index, step) in
        steps.iter().enumerate().filter(|(_, step)| step.path.as_os_str() == path.as_os_str())
    {
        match step.action {
            Action::Write { .. } => _ = start.get_or_insert(index),
            Action::Sync { .. } => commits.extend(start.take().map(|start| start..index)),
            _ => {}
        }
    }
    commits
}

/// Saved failures of format 1 have a hash of these texts.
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
        Action::SetTime => format!("utimensat({path})"),
    }
}
