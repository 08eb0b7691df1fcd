//! The files that stay open after a read, so that the next read need not open them.

use std::collections::VecDeque;
use std::io;

use crate::op::{FileName, Op, is_out_of_descriptors};

/// At most [`FILES_MAX`] files. The methods return the files that they evict, so that a caller can close them outside of
/// its lock.
#[derive(Debug)]
pub(super) struct RecentFiles<F> {
    /// The least recently used file comes first.
    files: VecDeque<(FileName, F)>,
    /// Only the process that has locked the log learns of each prune, so no other one keeps files.
    is_enabled: bool,
    /// Number of calls that have evicted by name. A file that was opened before the last one may be outdated.
    generation: u64,
}

impl<F> Default for RecentFiles<F> {
    fn default() -> Self {
        Self { files: VecDeque::new(), is_enabled: false, generation: 0 }
    }
}

impl<F: Clone> RecentFiles<F> {
    /// Starts or stops keeping files.
    pub(super) fn set_enabled(&mut self, is_enabled: bool) -> Vec<F> {
        self.is_enabled = is_enabled;
        self.clear()
    }

    pub(super) fn get(&mut self, name: FileName) -> Option<F> {
        let position = self.files.iter().rposition(|(other, _)| *other == name)?;
        let (name, file) = self.files.remove(position)?;
        self.files.push_back((name, file.clone()));
        Some(file)
    }

    /// The value to pass to [`Self::insert`] for a file that is opened after this call.
    pub(super) fn generation(&self) -> u64 {
        self.generation
    }

    pub(super) fn insert(&mut self, name: FileName, file: F, generation: u64) -> Option<F> {
        let is_known = self.files.iter().any(|(other, _)| *other == name);
        if !self.is_enabled || generation != self.generation || is_known || !is_kept(name) {
            return Some(file);
        }
        self.files.push_back((name, file));
        (self.files.len() > FILES_MAX).then(|| self.files.pop_front()).flatten().map(|(_, file)| file)
    }

    pub(super) fn evict(&mut self, name: FileName) -> Option<F> {
        self.generation += 1;
        let position = self.files.iter().position(|(other, _)| *other == name)?;
        self.files.remove(position).map(|(_, file)| file)
    }

    pub(super) fn clear(&mut self) -> Vec<F> {
        self.files.drain(..).map(|(_, file)| file).collect()
    }
}

/// The file that must not stay open for readers after `op`: an open file keeps its space, and a sidecar's length is final
/// only when its writer closes it.
pub(super) fn outdated_by(op: &Op, is_reader: bool) -> Option<FileName> {
    match op {
        Op::Remove { .. } | Op::Recycle { .. } => op.file(),
        Op::Close { file: file @ FileName::Sidecar(_) } if !is_reader => Some(*file),
        _ => None,
    }
}

/// Whether `op` is worth repeating after the recent files are closed.
pub(super) fn lacks_descriptor(op: &Op, outcome: &io::Result<u64>) -> bool {
    matches!(op, Op::Open { .. } | Op::Create { .. } | Op::SyncDir)
        && outcome.as_ref().is_err_and(is_out_of_descriptors)
}

pub(super) fn is_kept(name: FileName) -> bool {
    matches!(name, FileName::Segment(_) | FileName::Sidecar(_))
}

const FILES_MAX: usize = 64;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::SegmentId;

    fn segment(id: usize) -> FileName {
        FileName::Segment(SegmentId::new(id as u64))
    }

    #[test]
    fn the_least_recently_used_file_is_evicted() {
        let mut recent = RecentFiles::default();
        recent.set_enabled(true);
        assert!((0..FILES_MAX).all(|id| recent.insert(segment(id), id, 0).is_none()));
        assert_eq!(recent.get(segment(0)), Some(0));
        assert_eq!(recent.insert(segment(FILES_MAX), FILES_MAX, 0), Some(1));
    }

    #[test]
    fn a_file_that_was_opened_during_its_removal_is_not_kept() {
        let mut recent = RecentFiles::default();
        recent.set_enabled(true);
        let generation = recent.generation();
        recent.evict(segment(1));
        assert_eq!(recent.insert(segment(1), 1, generation), Some(1));
        assert_eq!(recent.get(segment(1)), None);
    }
}
