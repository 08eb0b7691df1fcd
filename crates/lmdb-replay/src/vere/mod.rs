//! The files of Urbit's runtime, Vere: piers with their epochs and META tables. Needs the default feature `vere`.
//!
//! This module supports disk versions 1 (one flat log, Vere 1.x to 2.12), 2 (an interrupted migration) and 3 (epochs,
//! from Vere 3.0 on), and epoch versions 1 and 2. Of Vere's snapshots, which are images of its memory, it reads only
//! the number of the last event, and the size and first page of the heap.

mod directory_lock;
mod event;
mod example;
mod finding;
mod job;
mod loss_record;
pub mod maintain;
mod meta;
mod pier;
mod ranges;
mod snapshot;
pub(crate) mod start_points;
mod survey;
mod text;
mod verify;
pub(crate) mod versions;

pub use event::{EventError, StoredEvent};
pub use finding::{Finding, Problem, Severity};
pub use job::{Job, JobError};
pub use meta::ship_name::ship_name;
pub use meta::{Identity, MetaIssue, MetaIssueKind, MetaRecord};
pub use pier::{Access, DiskVersion, Pier, PierError};
#[cfg(feature = "cli")]
pub(crate) use pier::{LOCK_FILE, LOG_DIR};
pub use survey::{DataError, DataSurvey, EpochSurvey, SnapshotFiles, Survey};
pub use text::TextFile;
pub use verify::{Depth, Verified, verify};
