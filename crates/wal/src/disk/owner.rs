//! Detects that a value is a forked child's copy.

/// The process that created a value. A forked child shares the files and locks of its parent, but lacks its threads. So
/// a drop in the child must not write, unlock or join.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OwnerProcess(u32);

impl OwnerProcess {
    #[expect(clippy::disallowed_methods, reason = "the id only distinguishes a forked child from its parent")]
    pub(crate) fn current() -> Self {
        Self(std::process::id())
    }

    pub(crate) fn is_current(self) -> bool {
        self == Self::current()
    }
}
