//! The input of all algorithms for linearizability.

use crate::specification::{Access, Specification};

/// A call that was not refused. The algorithms take a slice of entries that is sorted by invocation, and identify a
/// call by its index. No two events have the same moment.
pub(crate) struct Entry<'a, S: Specification> {
    pub(crate) operation: &'a S::Operation,
    pub(crate) invoked: u64,
    /// The moment of the return, and the outcome. With `None`, the call is *pending*: it may take effect at any time
    /// after its invocation, or not at all.
    pub(crate) returned: Option<(u64, &'a S::Outcome)>,
}

impl<'a, S: Specification> Entry<'a, S> {
    pub(super) fn outcome(&self) -> Option<&'a S::Outcome> {
        self.returned.map(|(_, outcome)| outcome)
    }

    /// The moment of the return, or `u64::MAX` for a pending call.
    pub(super) fn deadline(&self) -> u64 {
        self.returned.map_or(u64::MAX, |(moment, _)| moment)
    }

    pub(super) fn is_read(&self, specification: &S) -> bool {
        specification.is_read(self.operation, self.outcome())
    }

    pub(super) fn access(&self, specification: &S) -> Option<Access<&'a S::State>> {
        specification.access(self.operation, self.outcome())
    }
}

impl<S: Specification> Clone for Entry<'_, S> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<S: Specification> Copy for Entry<'_, S> {}
