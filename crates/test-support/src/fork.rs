//! Tests of values that a forked child inherits.

use std::ffi::c_int;
use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::child;

unsafe extern "C" {
    fn fork() -> c_int;
    safe fn waitpid(pid: c_int, status: &mut c_int, options: c_int) -> c_int;
    safe fn _exit(status: c_int) -> !;
}

/// Runs `test` in a process of its own, so that a fork copies no locked mutex and no descriptor of another test.
pub fn isolated(test: impl FnOnce()) {
    child::enter(test);
    let output = child::command().output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

/// Forks a child that drops its copy of `value`, as a return from `main` does. Waits for the child, and returns `value`.
/// Call this within [`isolated`].
pub fn drop_in_child<T>(value: T) -> T {
    // SAFETY: the child only runs the drop under test, and the C library keeps its allocator usable across a fork.
    let pid = unsafe { fork() };
    assert!(pid >= 0, "cannot fork");
    if pid == 0 {
        _exit(catch_unwind(AssertUnwindSafe(|| drop(value))).is_err().into());
    }
    let mut status = 0;
    assert_eq!(waitpid(pid, &mut status, 0), pid);
    assert_eq!(status, 0, "the drop failed in the child");
    value
}
