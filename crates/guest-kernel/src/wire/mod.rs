//! The messages between a program's process and the node that answers it.
//!
//! They alternate. The process runs its threads until none can continue, and sends a [`Turn`]. The node performs the
//! turn's operations, waits until its deadline or event, and sends a [`Reply`]. Both sides are the same binary, so the
//! encoding has no version.

mod conditions;
mod debugger;
mod decision;
mod identity;
mod message;
mod network;
mod personality;
mod question;
mod sdk;
mod sites;
mod storage;
mod strategy;
mod users;

pub use conditions::Conditions;
pub use debugger::{DebuggerCommand, Pace, Stop, StopCause, Watch};
pub use decision::Decision;
pub use identity::Identity;
pub use message::{
    Answer, BlockedThread, Clocks, Code, Event, ExitReason, MappedCode, NodeConfig, ProgramId, Reply, Report,
    Sites, SnapshotRequest, Stack, StackCopy, Start, Step, Stream, Turn,
};
pub use network::{Ends, Handle, Operation, Outcome};
pub use personality::Personality;
pub use question::{Action, Argument, Call, Moment, Prompt, Question, Roll, Told};
pub use sdk::{Channel, SdkReport, SdkVariable};
pub use sites::{
    Access, AccessKind, Base, Goroutine, Hit, HitKind, ProcessStep, SharedSite, SiteFault, SiteMode,
    SiteReport,
};
pub use storage::{
    Attributes, Bind, DirectoryEntry, DiskReply, DiskRequest, FileRequest, FileType, HeldLock, Mount,
    NewEntry, OpenFlags, RootDirectory, SeekFrom, Stat, WriteBack, inode_by_name,
};
pub use strategy::{Odds, Strategy};
pub use users::{Owner, User};

/// An error number of Linux.
pub type Errno = i32;
