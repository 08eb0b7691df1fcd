//! The moments at which the start-up of a lone command can end.
//!
//! A *mark* is the opening of a file of the project's own code, or the creation of a thread after that.

use std::fmt;
use std::rc::Rc;

#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(crate) struct Mark {
    /// [`PER_FILE`] times the number of opened files, plus the threads since the last of them. Replay lines have this
    /// number. A thread that a runtime creates in only some runs thus moves no later file.
    pub(crate) position: u64,
    /// The amount of code, own or installed, that was loaded before it.
    pub(crate) loads: u64,
}

/// Gets the position of a mark, and returns whether the shared start has ended there.
pub(crate) type OnMark = Rc<dyn Fn(u64) -> bool>;

#[derive(Default)]
pub(crate) struct Marks {
    pub(crate) are_wanted: bool,
    /// Set if the run has a branch point. If not, the marks are kept.
    pub(crate) on_mark: Option<OnMark>,
    pub(crate) seen: Vec<Mark>,
    /// Whether the run has reached its branch point.
    pub(crate) has_branched: bool,
    /// The position of the last mark.
    pub(crate) position: u64,
}

impl Mark {
    pub(crate) const fn is_thread(self) -> bool {
        !self.position.is_multiple_of(PER_FILE)
    }
}

impl Marks {
    /// Counts a mark. The caller must pass the returned position to the returned function, outside of the world.
    pub(crate) fn pass(&mut self, is_thread: bool, loads: u64) -> Option<(OnMark, u64)> {
        let next_file = (self.position / PER_FILE + 1) * PER_FILE;
        self.position = if is_thread { (self.position + 1).min(next_file - 1) } else { next_file };
        if self.on_mark.is_none() && self.seen.len() < SEEN_MAX {
            self.seen.push(Mark { position: self.position, loads });
        }
        Some((self.on_mark.clone()?, self.position))
    }
}

impl fmt::Debug for Marks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Marks").field("position", &self.position).finish_non_exhaustive()
    }
}

const PER_FILE: u64 = 1_000;
const SEEN_MAX: usize = 65_536;
