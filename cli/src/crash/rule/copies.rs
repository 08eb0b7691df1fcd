//! Finds the files whose data the command moves into other files.
//!
//! A copy has the bytes that have vanished from its source. If no file has them, the command has compressed or converted
//! them, and only the kinds and lengths of the other files can tell.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use samestep_sim::crash::{Action, FileState, Recording, Scope, Snapshot, Step, Walk};

use super::len_of;
use super::losses::next_run;
use super::pieces::{Pieces, Set};
use crate::crash::baseline::Baseline;
use crate::crash::calls;
use crate::crash::node::{NoVerdict, Node};
use crate::crash::scene::Scene;

/// A file that the command reads, and then removes, replaces or cuts. A lock or an expired log is none, because it is not read.
pub(in crate::crash) struct Source {
    pub(super) path: PathBuf,
    /// The index of the step that discards it.
    pub(in crate::crash) step: usize,
    pub(super) copies: Vec<Holder>,
}

/// A file that may have got the data of a source.
pub(super) struct Holder {
    pub(super) path: PathBuf,
    /// For a file that existed before, its contents when the source is discarded.
    earlier: Option<FileState>,
}

/// A file with new contents.
struct Written<'a> {
    path: &'a PathBuf,
    first_write: Duration,
    /// Whether the command changes it in place. Such a store has its own recovery, which the rule tests.
    is_store: bool,
    /// Whether the new bytes begin with the magic number of a compressed format.
    is_compressed: bool,
    pieces: Set,
    /// The part of `pieces` that it lacked before.
    gained: Set,
}

/// The sources of the run without faults that have any copy, in the order of their steps.
pub(in crate::crash) fn sources(baseline: &Baseline, node: &Node) -> Result<Vec<Source>, NoVerdict> {
    let Baseline { old, new, .. } = baseline;
    let (steps, recording) = (baseline.steps(), &baseline.end.run.recording);
    let is_changed = |path: &&PathBuf| old.get(*path) != new.get(*path) && !baseline.is_cache(path);
    let changed = old.keys().filter(|path| len_of(old[*path]) > 0).filter(is_changed);
    let mut discarded: Vec<_> = changed.filter_map(|path| Some((discard(steps, path)?, path))).collect();
    discarded.sort_unstable();
    if discarded.is_empty() {
        return Ok(Vec::new());
    }
    let pieces = Pieces::of(discarded.iter().map(|(_, path)| bytes_of(&recording.before, path)));
    let written = new.keys().filter(is_changed).filter_map(|path| Written::of(baseline, path, &pieces));
    let written: BTreeMap<_, _> = written.map(|it| (it.path, it)).collect();
    let (mut walk, mut sources) = (Walk::new(recording, Scope::Paths(Vec::new())), Vec::new());
    for (((step, names), path), sample) in discarded.into_iter().zip(&pieces.samples) {
        let (earlier, later): (Vec<_>, Vec<_>) = copies_of(baseline, path, sample, &written)
            .into_iter()
            .partition(|it| it.first_write <= steps[step].time);
        if earlier.is_empty() && later.is_empty() {
            continue;
        }
        // The first run reads these files from the machine, which leaves no footprint.
        let repeated = next_run(baseline, node, &Arc::new(recording.before.clone()))?;
        if !names.iter().any(|name| repeated.footprint.reads_at(name)) {
            continue;
        }
        walk.advance(step);
        let holder = |it: &Written<'_>| {
            let earlier = old.get(it.path).map(|old| (*old, walk.file(it.path)));
            Holder {
                path: it.path.clone(),
                earlier: earlier.filter(|(old, now)| old != now).map(|(_, now)| now),
            }
        };
        // Without an earlier write, the data is only in memory at this step.
        let copies = if earlier.is_empty() { later } else { earlier };
        sources.push(Source { path: path.clone(), step, copies: copies.into_iter().map(holder).collect() });
    }
    Ok(sources)
}

/// The files that may have got the old contents of `source`, of which `sample` has the pieces.
fn copies_of<'a, 'b>(
    baseline: &Baseline,
    source: &PathBuf,
    sample: &Set,
    written: &'a BTreeMap<&'b PathBuf, Written<'b>>,
) -> Vec<&'a Written<'b>> {
    let Baseline { old, new, appended, .. } = baseline;
    let is_gone = new.get(source).is_none_or(|it| len_of(*it) == 0);
    let kept: Set = written.get(source).map_or_default(|it| &it.pieces & sample);
    let vanished = sample - &kept;
    let is_largely_gone = is_gone || vanished.len() > kept.len();
    let others = || written.values().filter(|it| it.path != source);
    let has_part_of = |file: &Set, all: &Set| file.intersection(all).count() * PARTS_MAX >= all.len().max(1);
    // The backup of an edited file also has the lines that stay. An archive of old lines does not.
    let has_bytes = |it: &&Written<'_>| {
        has_part_of(&it.gained, &vanished)
            && (is_largely_gone || it.pieces.intersection(&kept).count() * 2 < kept.len())
    };
    let holders: Vec<_> = others().filter(has_bytes).collect();
    if !holders.is_empty() {
        return if holders.iter().any(|it| it.is_store) { Vec::new() } else { holders };
    }
    // A log that grows by one line, or by less than the source, only mentions it.
    let has_room = |path: &PathBuf, earlier: FileState| {
        let len = len_of(old[source]);
        appended.contains(path) && len > LINE_BYTES && len_of(new[path]) >= len_of(earlier) + len
    };
    let may_be_converted = |it: &&Written<'_>| {
        it.is_compressed
            && !vanished.is_empty()
            && (is_largely_gone || len_of(new[source]) < len_of(old[source]))
            || is_gone && old.get(it.path).is_none_or(|earlier| has_room(it.path, *earlier))
    };
    others().filter(may_be_converted).collect()
}

impl<'a> Written<'a> {
    /// `None` if the command writes no data to it.
    fn of(baseline: &Baseline, path: &'a PathBuf, pieces: &Pieces) -> Option<Self> {
        let history = calls::history(baseline.steps(), path);
        let first_write = history.iter().find(|it| matches!(it.action, Action::Write { .. }))?.time;
        let (before, bytes) =
            (bytes_of(&baseline.end.run.recording.before, path), bytes_of(&baseline.end.disk, path));
        let added = bytes.strip_prefix(&before[..]).unwrap_or(&bytes);
        let found = pieces.find(&bytes);
        (!bytes.is_empty()).then(|| Self {
            path,
            first_write,
            is_store: baseline.old.contains_key(path)
                && history.iter().any(|it| matches!(it.action, Action::Write { is_overwrite: true, .. })),
            is_compressed: MAGIC_NUMBERS.iter().any(|magic| added.starts_with(magic)),
            gained: &found - &pieces.find(&before),
            pieces: found,
        })
    }
}

impl Holder {
    /// Whether it has all data of its source. A later state of a log or a later version of a file still has that.
    pub(super) fn is_whole(&self, scene: &Scene<'_>) -> bool {
        let (baseline, state) = (scene.baseline, scene.state_of(&self.path));
        let is_later = |earlier: FileState| {
            if baseline.appended.contains(&self.path) {
                return len_of(state) > len_of(earlier);
            }
            // The first two are the old and the new contents.
            let versions =
                baseline.compared.binary_search(&self.path).map(|index| &baseline.allowed[index][2..]);
            versions.is_ok_and(|all| all.iter().skip_while(|it| **it != earlier).any(|it| *it == state))
        };
        state == baseline.new[&self.path] || self.earlier.is_some_and(|it| state == it || is_later(it))
    }
}

/// The index of the step that discards the old contents of `path`, and the names of that file until then.
fn discard(steps: &[Step], path: &Path) -> Option<(usize, Vec<PathBuf>)> {
    calls::discard(steps, path).or_else(|| {
        // A command can also move the lines that stay to the front, and then cut the file.
        let is_own = |step: &Step| step.path.as_os_str() == path.as_os_str();
        let cuts = |it: &Step| is_own(it) && matches!(it.action, Action::Resize(len) if len < it.earlier_len);
        let overwrites =
            |it: &Step| is_own(it) && matches!(it.action, Action::Write { is_overwrite: true, .. });
        let cut = steps.iter().position(cuts)?;
        Some((steps[..cut].iter().position(overwrites).unwrap_or(cut), vec![path.to_owned()]))
    })
}

/// A sparse file can be longer than all memory.
fn bytes_of(disk: &Snapshot, path: &Path) -> Vec<u8> {
    disk.bytes(path, Recording::BYTES_MAX)
}

/// A command can divide a source among this many copies.
const PARTS_MAX: usize = 16;
const LINE_BYTES: u64 = 64;
/// Of gzip, Zstandard, xz, bzip2, LZ4 and zip.
const MAGIC_NUMBERS: [&[u8]; 6] =
    [b"\x1f\x8b", b"\x28\xb5\x2f\xfd", b"\xfd7zXZ", b"BZh", b"\x04\x22\x4d\x18", b"PK\x03\x04"];
