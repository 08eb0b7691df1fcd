//! Detects whether this process was forked from the one that created the runtime. A ring belongs to the parent, and is
//! not even mapped in the child.

use std::io;

use crate::sys::memory::pages::Pages;

/// A mark that is wiped in a forked child.
#[derive(Debug)]
pub(crate) struct ForkMark(Pages);

impl ForkMark {
    /// # Errors
    ///
    /// The errors of `mmap` and `madvise`.
    pub(crate) fn new() -> io::Result<Self> {
        let page = Pages::wiped_on_fork()?;
        // SAFETY: the page is mapped, and only this value owns it.
        unsafe { page.start().as_ptr().write_volatile(MARK) };
        Ok(Self(page))
    }

    /// Whether this process was forked after the mark was created. Costs one load.
    pub(crate) fn is_forked(&self) -> bool {
        // SAFETY: the page is mapped, here and in a forked child, and nothing writes to it.
        unsafe { self.0.start().as_ptr().read_volatile() != MARK }
    }
}

const MARK: u8 = 1;
