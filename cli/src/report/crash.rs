//! The parts of a report that only `samestep crash` has.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::args::{Disk, Fault};
use crate::terminal::counted;

#[derive(Clone, Debug, Serialize)]
pub(crate) struct CrashSummary {
    /// In the syntax of the shell.
    pub(crate) command: String,
    pub(crate) check: Option<String>,
    pub(crate) disk: Disk,
    /// Number of points that have met all their faults.
    pub(crate) points: usize,
    pub(crate) points_left: usize,
    pub(crate) crashes: BTreeMap<Fault, Tally>,
    /// The rule that each state must meet.
    pub(crate) rule: String,
}

#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(crate) struct Tally {
    pub(crate) points: usize,
    pub(crate) states: usize,
    pub(crate) bad_states: usize,
}

/// The file and the message of the story are first in their lists.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct CrashCause {
    /// The fault of the story's crash.
    pub(crate) fault: Fault,
    /// The number of bad states per fault.
    pub(crate) states: BTreeMap<Fault, usize>,
    pub(crate) files: Vec<String>,
    pub(crate) check_messages: Vec<String>,
    pub(crate) calls: Vec<String>,
    pub(crate) remedy: Option<&'static str>,
}

impl CrashSummary {
    /// The numbers of states and points, in words.
    pub(super) fn extent(&self) -> String {
        let mut parts = vec![counted(self.crashes.values().map(|it| it.states).sum(), "state")];
        parts.extend((self.points > 0).then(|| format!(" at {}", counted(self.points, "point"))));
        parts.extend(
            (self.points_left > 0).then(|| format!(", with {} left", counted(self.points_left, "point"))),
        );
        parts.concat()
    }

    /// The disks for which a pass holds, in words.
    pub(super) const fn model(&self) -> &'static str {
        match self.disk {
            Disk::Ext4 => "on ext4",
            Disk::Posix => "on ext4 and on the POSIX disk",
        }
    }

    /// Replaces the table of faults.
    pub(super) fn table(&self) -> Vec<Vec<String>> {
        let head = (!self.crashes.is_empty())
            .then(|| ["fault", "points", "states", "bad"].map(str::to_owned).to_vec());
        let row = |(fault, it): (&Fault, &Tally)| {
            vec![fault.words(), it.points.to_string(), it.states.to_string(), it.bad_states.to_string()]
        };
        head.into_iter().chain(self.crashes.iter().map(row)).collect()
    }
}
