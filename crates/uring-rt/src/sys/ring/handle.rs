//! Owns a ring of any kind. The kernel's ring is called directly, as each turn of a shard calls it several times.

use std::io;
use std::ops::{Deref, DerefMut};

use crate::sys::ring::kernel::KernelRing;
use crate::sys::ring::sqe::Sqe;
use crate::sys::ring::{Cqe, Full, Ring, Wait};

/// Owns a ring. Has direct versions of the methods that each turn calls. The others use dynamic dispatch.
pub(crate) enum RingHandle {
    Kernel(Box<KernelRing>),
    Other(Box<dyn Ring>),
}

/// Makes the same call on either kind of ring.
macro_rules! either {
    ($self:ident, $ring:ident => $call:expr) => {
        match $self {
            Self::Kernel($ring) => $call,
            Self::Other($ring) => $call,
        }
    };
}

impl RingHandle {
    /// See [`Ring::push`].
    ///
    /// # Safety
    ///
    /// The requirements of [`Ring::push`] apply.
    #[inline]
    pub(crate) unsafe fn push(&mut self, sqe: Sqe) -> Result<(), Full> {
        // SAFETY: guaranteed by the caller.
        either!(self, ring => unsafe { ring.push(sqe) })
    }

    /// Whether this is the kernel's io_uring rather than a replacement.
    pub(crate) fn is_kernel(&self) -> bool {
        matches!(self, Self::Kernel(_))
    }

    #[inline]
    pub(crate) fn free_entries(&self) -> usize {
        either!(self, ring => ring.free_entries())
    }

    #[inline]
    pub(crate) fn pending(&self) -> usize {
        either!(self, ring => ring.pending())
    }

    #[inline]
    pub(crate) fn enter(&mut self, wait: Wait) -> io::Result<()> {
        either!(self, ring => ring.enter(wait))
    }

    /// See [`Ring::reap`].
    #[inline]
    pub(crate) fn reap(&mut self, into: &mut Vec<Cqe>) {
        either!(self, ring => ring.reap(into));
    }

    /// Returns the next completion, if this is the kernel's ring and has one. Other rings are [reaped](Self::reap) as a
    /// whole.
    #[inline]
    pub(crate) fn next_completion(&mut self) -> Option<Cqe> {
        match self {
            Self::Kernel(ring) => ring.next_completion(),
            Self::Other(_) => None,
        }
    }

    #[inline]
    pub(crate) fn has_events(&self) -> bool {
        either!(self, ring => ring.has_events())
    }
}

impl From<KernelRing> for RingHandle {
    fn from(ring: KernelRing) -> Self {
        Self::Kernel(Box::new(ring))
    }
}

impl From<Box<dyn Ring>> for RingHandle {
    fn from(ring: Box<dyn Ring>) -> Self {
        Self::Other(ring)
    }
}

impl Deref for RingHandle {
    type Target = dyn Ring;

    fn deref(&self) -> &Self::Target {
        match self {
            Self::Kernel(ring) => &**ring,
            Self::Other(ring) => &**ring,
        }
    }
}

impl DerefMut for RingHandle {
    fn deref_mut(&mut self) -> &mut Self::Target {
        match self {
            Self::Kernel(ring) => &mut **ring,
            Self::Other(ring) => &mut **ring,
        }
    }
}
