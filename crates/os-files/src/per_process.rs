//! A global value that a forked child does not inherit.

use std::sync::OnceLock;

/// One `T` per process, for a `static`. A forked child gets a new value. The parent's value describes threads that the
/// child lacks, and one of them may have held a mutex in it.
#[derive(Debug, Default)]
pub struct PerProcess<T>(OnceLock<Box<Entry<T>>>);

#[derive(Debug)]
struct Entry<T> {
    pid: u32,
    value: T,
    /// The values of the descendants of that process.
    next: PerProcess<T>,
}

impl<T: Default> PerProcess<T> {
    /// Creates no value yet.
    pub const fn new() -> Self {
        Self(OnceLock::new())
    }

    /// Returns the value of this process, and creates it at the first call. Costs a system call.
    pub fn get(&self) -> &T {
        let pid = own_pid();
        let entry = self.0.get_or_init(|| Box::new(Entry { pid, value: T::default(), next: Self::new() }));
        if entry.pid == pid { &entry.value } else { entry.next.get() }
    }
}

#[expect(clippy::disallowed_methods, reason = "the id only distinguishes a forked child from its parent")]
pub(crate) fn own_pid() -> u32 {
    std::process::id()
}
