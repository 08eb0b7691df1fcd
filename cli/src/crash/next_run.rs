//! Runs the command again on the files that a crash has left. States that look equal to the command share one run.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use samestep_guest::service::MARKS;
use samestep_sim::crash::{Action, Area, FileState, Footprint, Recording, Snapshot};

use super::calls;
use super::node::{NoVerdict, Node, Run, Symptom};

/// The recent footprints, each with its runs. Threads that try full disks share them.
#[derive(Default)]
pub(super) struct NextRuns(Mutex<Vec<Group>>);

pub(super) struct NextRun {
    pub(super) footprint: Arc<Footprint>,
    /// `None` if it exits with 0.
    pub(super) symptom: Option<Symptom>,
    /// The files of the machine that were not on its disk, and whose earlier contents it changes or removes.
    pub(super) overwritten: BTreeSet<PathBuf>,
    /// The existing files to which it only appends.
    pub(super) appended: BTreeSet<PathBuf>,
    /// For those and for its new files, a hash of the bytes of each write.
    pub(super) additions: BTreeMap<PathBuf, Vec<u32>>,
    /// The entries that it has looked at, as it leaves them.
    files: BTreeMap<PathBuf, FileState>,
    /// The files that it changes through a mapping. A node reads all pages of those, so their reads prove nothing.
    mapped: BTreeSet<PathBuf>,
}

struct Group {
    footprint: Arc<Footprint>,
    /// The files of the machine that the disk had copies of. The reads of all others leave no footprint.
    copies: Vec<PathBuf>,
    /// By the digest of the entries in the footprint.
    runs: BTreeMap<u64, Arc<NextRun>>,
}

impl NextRuns {
    /// `first` is the run without faults.
    pub(super) fn on(
        &self,
        node: &Node,
        first: &Run,
        disk: &Arc<Snapshot>,
    ) -> Result<Arc<NextRun>, NoVerdict> {
        let copies: Vec<PathBuf> = disk.paths(&Area::below(MARKS.as_ref())).collect();
        if let Some(known) = self.recall(disk, &copies) {
            return Ok(known);
        }
        let run = node.run_again(disk, first)?;
        let symptom = Symptom::of(&run, first.streams());
        let recording = run.recording;
        let mut files = recording.after.files(&node.machine.area);
        files.retain(|path, _| recording.footprint.may_show(path));
        let stores =
            recording.steps.iter().filter(|it| matches!(it.action, Action::Write { is_mapped: true, .. }));
        let mapped = stores.map(|step| step.path.clone()).collect();
        let appended = calls::appended_files(&recording.steps);
        let is_overwritten = |path: &PathBuf| {
            !disk.contains(path)
                && !appended.contains(path)
                && ![FileState::Directory, recording.after.file(path)].contains(&recording.before.file(path))
        };
        let overwritten = recording.before.paths(&node.machine.area).filter(is_overwritten).collect();
        let mut writes: BTreeMap<&Path, Vec<Range<u64>>> = BTreeMap::new();
        for step in &recording.steps {
            if let Action::Write { offset, length, .. } = step.action {
                writes.entry(&step.path).or_default().push(offset..offset + length as u64);
            }
        }
        let addition = |path: &PathBuf| {
            let contents = recording.after.bytes(path, Recording::BYTES_MAX);
            let hash = |range: Range<u64>| {
                let [start, end] =
                    [range.start, range.end].map(|it| usize::try_from(it).unwrap_or(usize::MAX));
                crc32fast::hash(contents.get(start..end).unwrap_or_default())
            };
            (path.clone(), writes.get(&**path).into_iter().flatten().cloned().map(hash).collect())
        };
        let has_grown = |path: &&PathBuf| appended.contains(*path) || !recording.before.contains(path);
        let additions = files.keys().filter(has_grown).map(addition).collect();
        let digest = disk.digests([&recording.footprint])[0];

        let mut groups = self.lock();
        let known = groups.iter().position(|it| *it.footprint == recording.footprint && it.copies == copies);
        let new = || Group { footprint: Arc::new(recording.footprint), copies, runs: BTreeMap::new() };
        let mut group = known.map_or_else(new, |index| groups.remove(index));
        let next = Arc::new(NextRun {
            footprint: Arc::clone(&group.footprint),
            symptom,
            overwritten,
            appended,
            additions,
            files,
            mapped,
        });
        if group.runs.len() >= RUNS_MAX {
            group.runs.clear();
        }
        group.runs.insert(digest, Arc::clone(&next));
        groups.insert(0, group);
        groups.truncate(GROUPS_MAX);
        drop(groups);
        Ok(next)
    }

    fn recall(&self, disk: &Snapshot, copies: &[PathBuf]) -> Option<Arc<NextRun>> {
        let mut groups = self.lock();
        let digests = disk.digests(groups.iter().map(|it| &*it.footprint));
        let (index, run) = groups.iter().zip(digests).enumerate().find_map(|(index, (group, digest))| {
            group.runs.get(&digest).filter(|_| group.copies == copies).map(|run| (index, Arc::clone(run)))
        })?;
        groups[..=index].rotate_right(1);
        drop(groups);
        Some(run)
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Group>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl NextRun {
    /// A file after this run has begun on `disk`.
    pub(super) fn file(&self, disk: &Snapshot, path: &Path) -> FileState {
        self.touched_file(path).unwrap_or_else(|| disk.file(path))
    }

    /// A file after this run, or `None` if the run has not looked at it.
    pub(super) fn touched_file(&self, path: &Path) -> Option<FileState> {
        (self.footprint.contains(path) || self.footprint.moves(path))
            .then(|| self.files.get(path).copied().unwrap_or(FileState::Missing))
    }

    /// Whether it reads the file before it changes it.
    pub(super) fn reads_first(&self, path: &Path) -> bool {
        self.footprint.reads_contents(path) && !self.is_blind_to(path)
    }

    /// Whether it changes the file without having read it.
    pub(super) fn is_blind_to(&self, path: &Path) -> bool {
        self.footprint.writes_first(path) || self.mapped.contains(path)
    }
}

const GROUPS_MAX: usize = 32;
const RUNS_MAX: usize = 256;
