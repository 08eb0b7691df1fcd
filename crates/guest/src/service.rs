//! The settings of a program that a Compose file describes. Only samestep-compose uses this interface, and it pins this
//! crate's version.

use std::any::Any;
use std::path::PathBuf;
use std::rc::Rc;

pub use crate::platform::snapshots;

/// The settings that [`Program`](crate::Program) has no method for. Paths of the node are absolute and have no links.
#[derive(Clone, Debug, Default)]
pub struct Service {
    /// `false` for a program that a Rust test describes.
    pub is_compose: bool,
    /// Entries that replace those of the root directory. Without such a directory, the root has only these.
    pub binds: Vec<(PathBuf, Bind)>,
    /// The innermost mount decides about a path.
    pub mounts: Vec<Mount>,
    /// The storage providers of the disks with [remote](Mount::remote) files. All nodes must have the same list.
    pub remote_disks: Vec<Rc<dyn Any>>,
    /// The primary group, in place of the user's.
    pub group: Option<u32>,
    /// Further supplementary groups.
    pub added_groups: Vec<u32>,
    /// The signal that asks the program to stop, in place of SIGTERM.
    pub stop_signal: Option<u8>,
    /// Whether each change of a file is synced before its call returns.
    pub syncs_changes: bool,
    /// Whether the container has an init process, so that the program is not process 1.
    pub has_init: bool,
    /// Qualifies the host name in `/etc/hosts`.
    pub domain_name: Option<String>,
}

/// A replacement for an entry of the root directory. As there, a change goes to the node's disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Bind {
    /// Installed files of the machine. They belong to root.
    System(PathBuf),
    /// Files of a checkout. They belong to the node's user, and have a constant time.
    Project(PathBuf),
    /// An empty directory of the node's user, with this mode.
    Empty(u32),
    /// No entry.
    Absent,
}

/// A part of the node's files with rules of its own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mount {
    /// Its path on the node. The root directory must have an entry there.
    pub target: PathBuf,
    /// The index of its remote disk and its relative path there, unless it is on the node's disk. It begins as a copy of
    /// the root's entry.
    pub remote: Option<(u16, PathBuf)>,
    /// Whether other nodes use the same remote files.
    pub is_shared: bool,
    /// Whether changes fail with `EROFS`.
    pub is_read_only: bool,
}
