//! A file descriptor that stays open while an operation names it.
//!
//! A ring looks a descriptor up by its number when it starts an operation, which can be long after the call. If the
//! descriptor were closed by then, the operation would hit the file that has reused the number.

use std::ops::Deref;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd, RawFd};
use std::rc::Rc;
use std::sync::Arc;

/// The descriptor of a file, socket or pipe. It is closed when this value and each [`KeptOpen`] are dropped.
///
/// Each submission that names a descriptor takes this type, and keeps a [`KeptOpen`] of it.
#[derive(Debug)]
pub(crate) struct Descriptor(Rc<Fd>);

/// Keeps a descriptor open for an operation, or for a slot in a ring's table of files.
#[derive(Debug)]
pub(in crate::sys) struct KeptOpen(#[expect(dead_code, reason = "only its drop matters")] Rc<Fd>);

#[derive(Debug)]
enum Fd {
    Local(OwnedFd),
    Shared(Arc<OwnedFd>),
}

impl Descriptor {
    pub(crate) fn new(fd: OwnedFd) -> Self {
        Self(Rc::new(Fd::Local(fd)))
    }

    /// Wraps a descriptor that other threads may use too.
    pub(crate) fn shared(fd: Arc<OwnedFd>) -> Self {
        Self(Rc::new(Fd::Shared(fd)))
    }

    /// Returns a handle for another thread, which also keeps the descriptor open.
    ///
    /// # Panics
    ///
    /// If the descriptor is not [shared](Self::shared).
    pub(crate) fn for_thread(&self) -> Arc<OwnedFd> {
        match &*self.0 {
            Fd::Shared(fd) => Arc::clone(fd),
            Fd::Local(_) => unreachable!("only a shared descriptor may leave its thread"),
        }
    }

    /// The number of operations and slots that keep the descriptor open.
    pub(crate) fn users(&self) -> usize {
        Rc::strong_count(&self.0) - 1
    }

    /// Returns the descriptor, unless an operation or a thread still uses it. The last of those then closes it.
    pub(crate) fn into_owned(self) -> Option<OwnedFd> {
        match Rc::into_inner(self.0)? {
            Fd::Local(fd) => Some(fd),
            Fd::Shared(fd) => Arc::into_inner(fd),
        }
    }

    #[inline]
    pub(in crate::sys) fn keep_open(&self) -> KeptOpen {
        KeptOpen(Rc::clone(&self.0))
    }
}

impl Deref for Descriptor {
    type Target = OwnedFd;

    #[inline]
    fn deref(&self) -> &OwnedFd {
        match &*self.0 {
            Fd::Local(fd) => fd,
            Fd::Shared(fd) => fd,
        }
    }
}

impl AsFd for Descriptor {
    #[inline]
    fn as_fd(&self) -> BorrowedFd<'_> {
        (**self).as_fd()
    }
}

impl AsRawFd for Descriptor {
    #[inline]
    fn as_raw_fd(&self) -> RawFd {
        (**self).as_raw_fd()
    }
}
