//! Snapshots of a whole run, from the test process's side. Only samestep-compose uses this interface.
//!
//! The disks and the network are memory of the test's process, so a fork copies them. Each node [saves](save) its own
//! processes. A process that has a snapshot must not go on with its run: it only makes [branches](branch).

mod sys;

use std::sync::Once;

use rustix::io::retry_on_intr;
use rustix::process::{Pid, WaitOptions, getpid, set_child_subreaper, wait, waitpid};

use crate::linux::{affinity, execution, launcher};

/// Forks a worker, whose nodes are independent of those of this process. Returns its id, or `None` in the worker. The
/// caller must have no other thread, and no running node.
pub fn fork_worker() -> Result<Option<i32>, String> {
    // The results of a branch end with its process, so each would repeat this work.
    static PREPARED: Once = Once::new();
    PREPARED.call_once(|| {
        execution::find_all_functions();
        sys::trim_heap();
    });
    fork_plain_worker()
}

/// As [`fork_worker`], for runs without code sites.
pub fn fork_plain_worker() -> Result<Option<i32>, String> {
    let child = sys::fork().map_err(|error| format!("no worker can be forked: {error}"))?;
    if child.is_none() {
        launcher::forget_server();
        // The processes of nodes outlive their run for a moment.
        let _unless_forbidden = set_child_subreaper(Some(getpid()));
    }
    Ok(child.map(|child| child.as_raw_nonzero().get()))
}

/// Waits until a worker has ended.
pub fn join_worker(id: i32) {
    let _any_status = retry_on_intr(|| waitpid(Pid::from_raw(id), WaitOptions::empty()));
}

/// Takes a snapshot of all nodes of this thread. After an error, the process must [exit].
pub fn save() -> Result<(), String> {
    // All branches share the server of this process.
    launcher::check_support().map_err(|error| error.to_string())?;
    launcher::save_all()
}

/// Returns the nodes to the snapshot of this process, after a branch. Returns `false` if one of them has died.
pub fn restore() -> bool {
    launcher::restore_all(affinity::pin_again())
}

/// Forks a process that goes on with the run, and returns `true` there. Returns `false` after it has ended.
pub fn branch() -> Result<bool, String> {
    let forked = sys::fork().map_err(|error| format!("no branch can be forked: {error}"))?;
    let Some(child) = forked else {
        launcher::disown_all();
        return Ok(true);
    };
    let ended = retry_on_intr(|| waitpid(Some(child), WaitOptions::empty()));
    affinity::unpin();
    if !launcher::has_server() {
        // The child had a server, which now ends with all nodes.
        while retry_on_intr(|| wait(WaitOptions::empty())).is_ok() {}
    }
    match ended {
        Ok(Some((_, status))) if status.exit_status() == Some(0) => Ok(false),
        _ => Err("the process of a branch has died".to_owned()),
    }
}

/// Ends a worker or a branch, with the nodes that it has started. No destructor runs.
pub fn exit(code: u8) -> ! {
    launcher::kill_own();
    sys::exit(code)
}
