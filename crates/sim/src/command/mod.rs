//! The upper tier: the code that only the command `samestep` and samestep-compose need. They pin this crate's version,
//! so nothing here is public. No other module imports this one.

pub(crate) mod search;
mod services;

pub use crate::campaign::TYPED_BYTES_MAX;
pub use crate::campaign::environment::new_seed;
pub use crate::campaign::replay_line::rate::Rate;
pub use crate::campaign::replay_line::text::read_text;
pub use crate::campaign::search::outlines::Obstacle;
pub use crate::campaign::search::similar::{Recheck, SavedResult};
pub use crate::campaign::search::tally::{StrategyTally, Tally};
pub use crate::campaign::verdict::{KnownCause, Property, PropertyStatus};
pub use crate::disk::{ImageEntry, ImageKind, Loss};
pub use crate::failure::cause::key_of_text;
pub use crate::failure::limit::stop_when;
pub use crate::failure::note::{Note, NoteKind};
pub use crate::kernel::fault_log::effects::Effect;
pub use crate::report::directory::{subject_of_failure, write_failure};
pub use crate::report::html::{COLOURS, escaped as escape_html};
pub use crate::report::output::detectors::{detector_report, ends_detector_report, has_detector_headline};
pub use crate::report::replace::{create_private, replace_file, with_temporary_file};
pub use crate::report::words::delay_text;
pub use crate::report::{ExportedDisk, Shortfalls, prepare_export, write_entries};
pub use crate::run::inspection::Inspection;
pub use crate::run::listener::{Listener, LogLine};
pub use crate::scenario::date::Date;
pub use crate::scenario::kind::TestKind;
pub use crate::scenario::services::{Defect, Service};
pub use crate::scenario::supervisor::DiskFailure;
pub use crate::scenario::supervisor::evidence::{Doubt, Evidence};
pub use crate::scenario::supervisor::summary::UsualOutput;
pub use samestep_coverage::{Ranking, Summary as CodeCoverage};
pub use search::evidence::{Original, RunEnd};
pub use search::findings::{Cause, Findings};
pub use search::fix::{FixCheck, FixSearch, OtherCause};
pub use search::guard::Abandoned;
pub use search::replay::{inspect, replay, save};
pub use search::worker::Snapshots;
pub use search::{ExplainedRun, Output, Pace, SAVED_FILE, Search, ShrinkBudget, time_without_faults, up};
pub use services::output::{Complaint, OutputReader};
pub use services::process::{HealthCheck, Policy, Restart, Role};
pub use services::rules::Stage;
pub use services::violation::{Exit, Status};
pub use services::{Supervision, Supervisor};
