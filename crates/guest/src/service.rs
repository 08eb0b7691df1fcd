//! The settings of a program that a Compose file describes. Only samestep-compose uses this interface, and it pins this
//! crate's version.

use std::any::Any;
use std::fmt;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// The settings that [`Program`](crate::Program) has no method for. Paths of the node are absolute and have no links.
#[derive(Clone, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "the settings are independent of each other")]
pub struct Service {
    /// `false` for a program that a Rust test describes.
    pub is_compose: bool,
    /// Whether it is the main program of a server. Any other program of the command has its exit code as its verdict.
    pub is_server: bool,
    /// Entries that replace those of the root directory. Without such a directory, the root has only these.
    pub binds: Vec<(PathBuf, Bind)>,
    /// The paths of each file of the binds that has several names. Other names of the machine's files are separate files.
    pub hard_links: Arc<[Vec<PathBuf>]>,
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
    /// Whether sync(2) does nothing, because no crash tests the disk, and a walk over all its files would take too long.
    pub ignores_global_sync: bool,
    /// Whether threads stall only if the simulator decides that, so that it can limit the total of their delays.
    pub counts_delays: bool,
    /// Whether the container has an init process, so that the program is not process 1.
    pub has_init: bool,
    /// Whether the program has only one run, which is recorded. io_uring then delays each write, and no other operation.
    pub is_recorded: bool,
    /// Is added to the id of the first process, so that it differs from those of an earlier boot.
    pub process_id_offset: u32,
    /// Qualifies the host name in `/etc/hosts`.
    pub domain_name: Option<String>,
    /// The limit on the memory of all its processes. The run is abandoned beyond it.
    pub memory_limit: Option<MemoryLimit>,
    /// Gets the lines of [`Program::strace`](crate::Program::strace) in place of the output, which is part of the run.
    pub tracer: Option<Tracer>,
    /// A [`Debugger`](crate::Debugger). The program must be the first of its node.
    pub debugger: Option<Arc<dyn Any + Send + Sync>>,
}

/// The memory that a container may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemoryLimit {
    /// The limit without swap.
    pub bytes: u64,
    /// At least `bytes`.
    pub with_swap: u64,
}

/// Gets each system call as a line, with the simulation's time at its turn.
#[derive(Clone)]
pub struct Tracer(pub Arc<OnCall>);

type OnCall = dyn Fn(Duration, &str) + Send + Sync;

impl fmt::Debug for Tracer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Tracer")
    }
}

/// A replacement for an entry of the root directory. As there, a change goes to the node's disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Bind {
    /// Installed files of the machine. They belong to root.
    System(PathBuf),
    /// Files of a checkout. They belong to the node's user, and have a constant time.
    Project(PathBuf),
    /// Files that belong to the node's user, and keep their exact modification, change and birth times.
    Own(PathBuf),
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

/// An entry of [`RootFiles`](crate::RootFiles).
#[derive(Clone, Debug)]
pub struct RootEntry {
    /// Its type and contents.
    pub kind: RootKind,
    /// Its permission bits.
    pub mode: u32,
    /// Its user and group. `None` if it belongs to the node's user.
    pub owner: Option<(u32, u32)>,
}

/// The type of a [`RootEntry`].
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "these are the types of inode(7)")]
pub enum RootKind {
    Directory,
    /// `source` is a path of the machine.
    File {
        source: PathBuf,
        length: u64,
    },
    Symlink(PathBuf),
}

/// The directory of a node's disk that has a *mark* for each entry of the root that the disk replaces. A mark that is a
/// directory leaves the root's entries in it visible. Executables cannot reach the disk's `proc`.
pub const MARKS: &str = "proc/copied-up";

/// The beginning of the key of each warning about a call that most programs do without.
pub const REFUSED_CALL: &str = "refused-call:";

/// The beginning of the key of each warning about something that a run with [`Service::is_recorded`] leaves out.
pub const UNRECORDED: &str = "unrecorded:";

/// Follows [`UNRECORDED`] in the key of a warning about a process that outlives the program.
pub const SURVIVOR: &str = "the later work of";

/// A part of the error of a program that has ThreadSanitizer or MemorySanitizer.
pub const UNSUPPORTED_SANITIZER: &str = "which cannot run on the simulated machine";
