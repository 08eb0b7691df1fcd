//! The notes about the calls that the simulator has refused, and that a program has done without.

use samestep_guest::service::REFUSED_CALL;
use samestep_sim::command::{Note, NoteKind};

/// One line that names the refused calls which would have changed files. `keys` are those of all warnings.
pub(crate) fn note_of_refused_changes<'a>(keys: impl Iterator<Item = &'a String>) -> Option<Note> {
    let calls = keys.filter_map(|key| key.strip_prefix(REFUSED_CALL));
    let mut calls: Vec<&str> = calls.filter(|call| CHANGES.iter().any(|it| call.starts_with(it))).collect();
    calls.sort_unstable();
    calls.dedup();
    let text =
        format!("the changes of files by these calls, which the simulator refuses: {}", calls.join(", "));
    (!calls.is_empty()).then(|| NoteKind::NotTried.note(text))
}

/// The beginnings of guest's names for those calls.
const CHANGES: [&str; 6] =
    ["setxattr", "mknod", "open with O_TMPFILE", "fallocate", "MADV_REMOVE", "io_setup"];
