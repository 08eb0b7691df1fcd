//! Finds the pages of a mapped file that the program may have changed.
//!
//! A page is clean only if it was write-protected in each shared mapping, and Linux shows that it still is. In any other
//! case it counts as dirty, and the page cache compares its bytes. So the machine decides only the cost of a turn.

mod sys;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;

use sys::Protector;

/// The write protection of a node's processes.
#[derive(Debug, Default)]
pub(super) struct Tracker {
    protectors: BTreeMap<u32, Protector>,
    is_disabled: bool,
}

/// A shared mapping of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct View {
    pub(super) process: u32,
    pub(super) memory: Range<u64>,
    /// The file offset of the first byte.
    pub(super) offset: u64,
}

/// The write protection of one file.
#[derive(Debug, Default)]
pub(super) struct Protection {
    /// All shared mappings of the file. `None` unless each is registered with a protector.
    views: Option<Vec<View>>,
    /// The offsets of the windows that were protected in these views.
    windows: BTreeSet<u64>,
}

impl Tracker {
    /// Treats all pages as dirty from now on.
    pub(super) fn disable(&mut self) {
        *self = Self { protectors: BTreeMap::new(), is_disabled: true };
    }

    /// Ends the protection in a process. If this returns `true`, the caller must reset each [`Protection`].
    pub(super) fn remove(&mut self, process: u32) -> bool {
        self.protectors.remove(&process).is_some()
    }

    /// Like [`Self::remove`], for all processes.
    pub(super) fn remove_all(&mut self) {
        self.protectors.clear();
    }

    /// Sets the views of a file. Only the `running` process can get a protector.
    pub(super) fn update(&mut self, protection: &mut Protection, views: Vec<View>, running: u32) {
        if self.is_disabled || protection.views.as_ref() != Some(&views) {
            *protection = Protection::default();
            match self.register(&views, running) {
                Ok(is_complete) => protection.views = is_complete.then_some(views),
                Err(_) => self.disable(),
            }
        }
    }

    /// The ranges of a window that may have changed since the last call, in ascending order.
    pub(super) fn take_dirty(&mut self, protection: &mut Protection, window: u64) -> Vec<Range<u64>> {
        let whole = window..window + WINDOW_BYTES;
        let Some(views) = protection.views.as_ref().filter(|_| !self.is_disabled) else { return vec![whole] };
        let is_new = protection.windows.insert(window);
        match self.protect(views, &whole, is_new).inspect_err(|_| self.disable()) {
            Ok(pages) if !is_new => pages
                .chunk_by(|page, next| next - page <= PAGE_BYTES)
                .map(|run| run[0]..run[run.len() - 1] + PAGE_BYTES)
                .collect(),
            _ => vec![whole],
        }
    }

    /// Returns whether all views are registered.
    fn register(&mut self, views: &[View], running: u32) -> io::Result<bool> {
        let is_needed =
            views.iter().any(|view| view.process == running) && !self.protectors.contains_key(&running);
        if is_needed && !self.is_disabled && self.protectors.len() < PROCESSES_MAX {
            self.protectors.insert(running, Protector::new()?);
        }
        if self.is_disabled || views.iter().any(|view| !self.protectors.contains_key(&view.process)) {
            return Ok(false);
        }
        views.iter().try_for_each(|view| self.protectors[&view.process].register(&view.memory))?;
        Ok(true)
    }

    /// Protects a window in all views. Unless it is new, returns the sorted offsets of the pages that had no protection.
    fn protect(&self, views: &[View], window: &Range<u64>, is_new: bool) -> io::Result<Vec<u64>> {
        let mut pages = Vec::new();
        for view in views {
            let address =
                |offset: u64| (view.memory.start + offset.saturating_sub(view.offset)).min(view.memory.end);
            let memory = address(window.start)..address(window.end);
            if memory.is_empty() {
                continue;
            }
            let protector = &self.protectors[&view.process];
            // Some versions of Linux leave the marks of an earlier protector, which no longer protect.
            let dirty = if is_new { Vec::new() } else { protector.unprotected(&memory)? };
            if is_new || !dirty.is_empty() {
                protector.protect(&memory)?;
            }
            pages.extend(dirty.iter().map(|address| address - view.memory.start + view.offset));
        }
        pages.sort_unstable();
        Ok(pages)
    }
}

impl Protection {
    /// Treats the windows with these bytes of the file as dirty.
    pub(super) fn mark_dirty(&mut self, bytes: &Range<u64>) {
        self.windows.retain(|window| window + WINDOW_BYTES <= bytes.start || bytes.end <= *window);
    }
}

/// Whether this host can show the changed pages of a mapped file.
pub fn tracks_dirty_pages() -> bool {
    Protector::new().is_ok()
}

pub(crate) const PAGE_BYTES: u64 = 4096;
/// Files are read and protected in aligned parts of this size, so that holes need no page tables.
pub(crate) const WINDOW_BYTES: u64 = 1 << 20;
/// Each protector takes two descriptors of the machine.
const PROCESSES_MAX: usize = 16;

#[cfg(test)]
mod tests {
    use memmap2::MmapMut;

    use super::{Protection, Protector, Tracker, View, WINDOW_BYTES};

    #[test]
    fn only_pages_with_a_store_are_dirty_where_linux_can_tell() {
        let mut memory = MmapMut::map_anon(0x8000).unwrap();
        memory.fill(1);
        let start = memory.as_ptr().addr() as u64;
        let own = View { process: 1, memory: start..start + 0x8000, offset: 0x1_0000 };
        let (mut tracker, mut protection) = (Tracker::default(), Protection::default());
        let mut dirty = |views: &[&View]| -> Vec<_> {
            tracker.update(&mut protection, views.iter().copied().cloned().collect(), 1);
            tracker.take_dirty(&mut protection, 0).iter().map(|range| (range.start, range.end)).collect()
        };
        let whole = [(0, WINDOW_BYTES)];
        let expect = |exact: &[_]| if Protector::new().is_ok() { exact.to_vec() } else { whole.to_vec() };
        assert_eq!(dirty(&[&own]), whole);
        for offset in [0x1FFF, 0x2000, 0x7000] {
            memory[offset] = 2;
        }
        assert_eq!(dirty(&[&own]), expect(&[(0x1_1000, 0x1_3000), (0x1_7000, 0x1_8000)]));
        assert_eq!(dirty(&[&own]), expect(&[]));
        for _ in 0..2 {
            assert_eq!(dirty(&[&own, &View { process: 2, ..own.clone() }]), whole);
        }
    }
}
