//! Calls on the file system: the node's disk, with the kernel's image of a container above it.

#![forbid(unsafe_code)]

pub(super) mod attributes;
pub(super) mod contents;
pub(super) mod entries;
pub(super) mod locks;
pub(super) mod open;
pub(super) mod path;
pub(super) mod shared;
pub(super) mod sync;
pub(super) mod watch;

use super::waiting::ask_node;
use crate::linux::wire::{DiskReply, DiskRequest, Errno, FileRequest, Handle, Operation, Outcome, Stat};

/// Asks the disk, and waits for the reply. A file that the request opens has the returned handle.
fn ask_with_handle(request: DiskRequest) -> Result<(DiskReply, Handle), Errno> {
    match ask_node(|call| (Handle::DISK, Operation::Disk { call, request }))? {
        (Outcome::Disk(reply), handle) => Ok((reply?, handle)),
        _ => Err(libc::EIO),
    }
}

fn ask(request: DiskRequest) -> Result<DiskReply, Errno> {
    ask_with_handle(request).map(|(reply, _)| reply)
}

/// Asks an open file, and waits for the reply.
fn ask_file(file: Handle, request: FileRequest) -> Result<DiskReply, Errno> {
    match ask_node(|call| (file, Operation::File { call, request }))? {
        (Outcome::Disk(reply), _) => reply,
        _ => Err(libc::EIO),
    }
}

#[expect(clippy::needless_pass_by_value, reason = "for `and_then`")]
fn into_stat(reply: DiskReply) -> Result<Stat, Errno> {
    if let DiskReply::Stat(stat) = reply { Ok(stat) } else { Err(libc::EIO) }
}
