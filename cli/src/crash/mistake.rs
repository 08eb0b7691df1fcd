//! Recognizes the usual mistakes in the calls on a file. If none of them fits, a story has no remedy.

use std::collections::BTreeSet;
use std::path::Path;

use samestep_sim::crash::{Action, FileState, Step};
use serde::{Deserialize, Serialize};

use super::baseline::Baseline;
use super::calls::{self, has_failed};
use super::node::Run;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Mistake {
    RewriteInPlace,
    CreationInPlace,
    TornAppend,
    PartialWrites,
    UnsyncedData,
    RenameWithoutSync,
    RemovalFirst,
    IgnoredError,
    UnsyncedDirectory,
    UncoveredWrite,
    UnsyncedJournal,
}

/// The facts about one file after a crash.
pub(super) struct Evidence<'a> {
    pub(super) baseline: &'a Baseline,
    pub(super) run: &'a Run,
    /// The index of the last step before the crash.
    pub(super) step: usize,
    pub(super) path: &'a Path,
    pub(super) state: FileState,
    /// Whether the command saw other contents.
    pub(super) is_lost: bool,
    pub(super) loses_metadata: bool,
    /// Whether the check reads the output of the command.
    pub(super) output_confirms: bool,
}

impl Mistake {
    /// Whether it is about writes under the file's final name. One such bug looks different after each fault: an unsynced
    /// append, for example, can be lost or torn.
    pub(super) const fn is_in_place(self) -> bool {
        matches!(
            self,
            Self::RewriteInPlace
                | Self::CreationInPlace
                | Self::TornAppend
                | Self::PartialWrites
                | Self::UnsyncedData
                | Self::UncoveredWrite
        )
    }

    pub(super) const fn remedy(self) -> &'static str {
        match self {
            Self::RewriteInPlace => {
                "the file is rewritten in place. Write a temporary file beside it, fsync that, and rename it over the file"
            }
            Self::CreationInPlace => {
                "the new file has its name before it is complete. Write it under another name, fsync it and rename it, or let readers accept an incomplete file"
            }
            Self::RenameWithoutSync => {
                "the file gets its name before its data is durable. Flush its buffer, then fsync it, and then rename it"
            }
            Self::RemovalFirst => {
                "the file is removed before its replacement is ready. Write a temporary file, fsync that, and rename it over the file"
            }
            Self::IgnoredError => {
                "the command goes on after a short or failed write. Check the count and the error of each write, flush and close, and discard the partial data"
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
            Self::UncoveredWrite => {
                "a sync covers only the writes that ended before it began, and that are in its range. Wait for the write first, or set IOSQE_IO_LINK on it"
            }
            Self::UnsyncedJournal => {
                "the recovery needs another file, which is not durable yet. Fsync that journal and its directory before the first write to the file"
            }
            Self::UnsyncedData => {
                "the data is not synced. Call fsync on the file before anything depends on it"
            }
        }
    }
}

impl Evidence<'_> {
    pub(super) fn mistake(&self) -> Option<Mistake> {
        let history = calls::history(self.steps(), self.path);
        let index = history.iter().rposition(|step| self.changes_entry(step));
        let (earlier, later) = history.split_at(index.unwrap_or(0));
        let entry = index.map(|index| history[index]);
        let is_created = entry.is_some_and(|step| matches!(step.action, Action::Create | Action::Symlink));
        let has_existed = self.baseline.old.contains_key(self.path);
        let is_whole = self.baseline.is_version(self.path, self.state);

        if self.state == FileState::Missing && (has_existed || !self.is_lost) {
            return (entry.is_some() && self.baseline.new.contains_key(self.path))
                .then_some(Mistake::RemovalFirst);
        }
        if self.is_lost && self.loses_metadata && entry.is_some() && (is_whole || is_synced(&history)) {
            // The sync of a new file also commits its directory entry.
            return Some(if is_created && !is_synced(later) {
                Mistake::UnsyncedData
            } else {
                Mistake::UnsyncedDirectory
            });
        }
        if self.is_lost
            && !self.loses_metadata
            && is_synced(&history)
            && a_sync_ends_after_each_write(&history)
        {
            return Some(Mistake::UncoveredWrite);
        }
        if is_whole {
            return self.is_lost.then_some(Mistake::UnsyncedData);
        }
        let is_complete = self.has_check() && !self.is_lost && !self.is_unfinished(&history);
        if is_complete {
            return None;
        }
        let has_sync = later.iter().any(|step| is_file_sync(step));
        let truncation = later.iter().rposition(|step| is_truncation(step));
        // A log that was emptied and synced earlier is no longer being rewritten.
        let is_rewrite =
            |index: usize| !later[index..].iter().take_while(|it| !has_failed(it)).any(|it| is_file_sync(it));
        if truncation.is_some_and(is_rewrite) {
            return Some(Mistake::RewriteInPlace);
        }
        if is_created && has_existed {
            return Some(Mistake::RemovalFirst);
        }
        if let Some(rename) = entry.filter(|step| calls::source(step).is_some()) {
            let own = &earlier[earlier.iter().rposition(|step| step.action == Action::Create).unwrap_or(0)..];
            // The data can also come from an earlier version, or from another file.
            let has_bad_source = if self.has_check() {
                calls::renames_incomplete_file(earlier)
            } else {
                !later.iter().any(|step| is_write(step))
                    && self.steps().iter().any(|step| has_failed(step) && step.time < rename.time)
            };
            if has_bad_source || own.iter().any(|step| has_failed(step)) {
                return Some(Mistake::IgnoredError);
            }
            let is_early = own.iter().any(|step| step.action == Action::Create)
                && !own.iter().any(|step| is_file_sync(step))
                || !is_synced(own);
            if is_early && (self.is_lost && !has_sync || self.is_unfinished(later)) {
                return Some(Mistake::RenameWithoutSync);
            }
        }
        if self.has_check() {
            self.mistake_of_store(later, is_created && !has_sync)
        } else if self.overwrites(later.iter().copied()) {
            Some(Mistake::RewriteInPlace)
        } else {
            later.iter().any(|step| is_write(step)).then_some(Mistake::TornAppend)
        }
    }

    /// A program with a check may update its files in place on purpose. `calls` are those since the file got its name.
    fn mistake_of_store(&self, calls: &[&Step], is_new: bool) -> Option<Mistake> {
        if let Some(failed) = calls.iter().position(|step| has_failed(step))
            && (self.run.exit_code == Some(0)
                || calls[failed..].iter().any(|step| is_write(step) && !has_failed(step)))
        {
            return Some(Mistake::IgnoredError);
        }
        let mut since_write =
            self.steps().iter().rev().take_while(|step| !(step.path == self.path && is_write(step)));
        let depends_on_write = |step: &Step| match step.action {
            Action::End => true,
            Action::Output => self.output_confirms,
            _ => calls::is_change(step) && step.path != self.path,
        };
        let mut unsynced = calls.iter().rev().take_while(|step| !is_file_sync(step));
        if self.is_lost && !is_synced(calls) && since_write.any(depends_on_write) {
            Some(Mistake::UnsyncedData)
        } else if is_new {
            // A lock or a journal is never meant to be complete.
            self.baseline.new.contains_key(self.path).then_some(Mistake::CreationInPlace)
        } else if self.overwrites(unsynced.clone().copied()) {
            self.is_lost.then_some(Mistake::PartialWrites)
        } else {
            unsynced.any(|step| is_write(step)).then_some(Mistake::TornAppend)
        }
    }

    /// Whether one of the file's `calls` overwrites it, or the run without faults does so after the crash. Such a file is no log.
    fn overwrites<'b>(&self, mut calls: impl Iterator<Item = &'b Step>) -> bool {
        let fault = self.steps().iter().position(has_failed).unwrap_or(self.step);
        let later = self.baseline.steps().iter().skip(fault).filter(|step| step.path == self.path);
        let mut same_file = later.take_while(|step| !self.changes_entry(step) && !is_truncation(step));
        calls.any(is_overwrite) || same_file.any(|step| is_write(step) && is_overwrite(step))
    }

    /// The steps until the crash, and the rest of an interrupted write.
    fn steps(&self) -> &[Step] {
        let steps = &self.run.recording.steps;
        &steps[..=self.step + usize::from(matches!(steps[self.step].action, Action::PartOfWrite { .. }))]
    }

    /// Whether one of the file's `calls` has failed, or the crash comes while the command fills the file.
    fn is_unfinished(&self, calls: &[&Step]) -> bool {
        let mut writes = self.run.recording.steps[self.step + 1..].iter().filter(|step| is_write(step));
        matches!(self.state, FileState::File { len: 0, .. })
            && self.baseline.new.get(self.path).is_some_and(|new| *new != self.state)
            || calls.iter().any(|step| has_failed(step))
            || writes.next().is_some_and(|step| step.path == self.path)
    }

    fn changes_entry(&self, step: &Step) -> bool {
        match step.action {
            Action::Rename { .. } | Action::Exchange { .. } => {
                calls::paths(step).any(|it| self.path.starts_with(it))
            }
            Action::Create | Action::Symlink | Action::Link { .. } | Action::Unlink => {
                self.path.starts_with(&step.path)
            }
            _ => false,
        }
    }

    fn has_check(&self) -> bool {
        self.baseline.subject().check.is_some()
    }
}

/// Whether no change of the data follows the last sync.
fn is_synced(calls: &[&Step]) -> bool {
    !calls
        .iter()
        .rev()
        .take_while(|step| !is_file_sync(step))
        .any(|step| is_write(step) || is_overwrite(step))
}

/// `false` without a write. The calls can be those of several files that have had one name.
fn a_sync_ends_after_each_write(calls: &[&Step]) -> bool {
    let mut unsynced = BTreeSet::new();
    for step in calls {
        if is_file_sync(step) {
            unsynced.remove(&step.file);
        } else if is_write(step) {
            unsynced.insert(step.file);
        }
    }
    unsynced.is_empty() && calls.iter().any(|step| is_write(step))
}

const fn is_file_sync(step: &Step) -> bool {
    matches!(step.action, Action::Sync { .. })
}

const fn is_write(step: &Step) -> bool {
    matches!(step.action, Action::Write { .. })
}

const fn is_truncation(step: &Step) -> bool {
    matches!(step.action, Action::Truncate | Action::Resize(0))
}

const fn is_overwrite(step: &Step) -> bool {
    matches!(step.action, Action::Truncate | Action::Resize(_) | Action::Write { is_overwrite: true, .. })
}
