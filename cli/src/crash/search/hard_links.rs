//! Finds the changed files that have hard links on this machine. On a node, each of their names is a separate file.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use samestep_sim::crash::{Action, Step};

use crate::crash::baseline::Baseline;
use crate::crash::calls;
use crate::subject::machine::{Inode, shared_inode};

/// The changed paths in the directory whose files have further names.
pub(super) fn changed(baseline: &Baseline) -> BTreeSet<&Path> {
    let mut paths = baseline.changed_paths(true);
    paths.retain(|path| baseline.old.contains_key(*path) && inode_at(path).is_some());
    paths
}

/// The reason why a search cannot pass, if a write of the command would also change another path in the directory.
pub(super) fn doubt(baseline: &Baseline) -> Option<String> {
    let (subject, links) = (baseline.subject(), &baseline.node.machine.hard_links);
    if links.is_empty() {
        return None;
    }
    written_in_place(baseline).iter().find_map(|path| {
        let mut names = links.get(&inode_at(path)?)?.iter().filter_map(|it| it.strip_prefix("/").ok());
        let other = subject.show(names.find(|it| it != path)?);
        let path = subject.show(path);
        Some(format!(
            "the command writes to {path}, but its hard link {other} is a separate file in the simulation. \
             Remove {other}, and let the command create that link first"
        ))
    })
}

/// The existing files whose data the command changes, by the paths that they had before it.
fn written_in_place(baseline: &Baseline) -> Vec<PathBuf> {
    let (steps, mut first_steps, mut written) = (baseline.steps(), BTreeMap::new(), BTreeSet::new());
    for (index, step) in steps.iter().enumerate() {
        let first = *first_steps.entry(step.file).or_insert(index);
        let changes_data = matches!(
            step.action,
            Action::Write { .. } | Action::Truncate | Action::Resize(_) | Action::Allocate { .. }
        );
        if changes_data && steps[first].action != Action::Create {
            written.insert(first);
        }
    }
    let undo = |path: PathBuf, step: &Step| {
        let earlier = |from: &Path| Some(from.iter().chain(path.strip_prefix(&step.path).ok()?).collect());
        calls::source(step).and_then(earlier).unwrap_or(path)
    };
    let original = |index: usize| {
        let path = calls::source(&steps[index]).unwrap_or(&steps[index].path).to_owned();
        if baseline.end.run.recording.before.contains(&path) {
            return path;
        }
        // A directory above the file was renamed.
        steps[..index].iter().rfold(path, undo)
    };
    written.into_iter().map(original).collect()
}

fn inode_at(path: &Path) -> Option<Inode> {
    shared_inode(&Path::new("/").join(path).symlink_metadata().ok()?)
}
