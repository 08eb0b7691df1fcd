//! Branches one run of the command into runs with full disks, so that these need not repeat its start.
//!
//! This happens in a worker process. A process with a snapshot cannot go on, so the rest of the run is a branch too.

use std::sync::OnceLock;
use std::time::{Duration, Instant};

use samestep_guest::snapshots;
use samestep_sim::SimContext;
use samestep_sim::crash::Fill;

use super::node::is_past;

pub(super) struct Sweep {
    /// Each with the time of its call, in order.
    pub(super) fills: Vec<(Duration, Fill)>,
    /// No branch begins after this.
    pub(super) end: Option<Instant>,
    /// The index of the fill that this process has.
    pub(super) chosen: OnceLock<usize>,
}

impl Sweep {
    /// Returns once for each fill, in a process of its own. After any error, the other fills are left out.
    pub(super) async fn branch(&self, context: &SimContext) -> Fill {
        let is_child = || snapshots::branch().unwrap_or_else(|_| snapshots::exit(1));
        let mut now = Duration::ZERO;
        for (index, &(time, fill)) in self.fills.iter().enumerate() {
            if index % self.fills.len().div_ceil(SNAPSHOTS_MAX) == 0 {
                if index > 0 && !is_child() {
                    break;
                }
                let pause = time.saturating_sub(now + LEAD);
                now += pause;
                context.sleep(pause).await;
                if snapshots::save().is_err() {
                    break;
                }
            }
            if is_past(self.end) {
                break;
            }
            if is_child() {
                self.chosen.get_or_init(|| index);
                return fill;
            }
            if !snapshots::restore() {
                break;
            }
        }
        snapshots::exit(0)
    }
}

/// Each keeps the memory that the command has changed since the one before.
pub(super) const SNAPSHOTS_MAX: usize = 16;
/// A call is in flight for longer than this, and gets its blocks at its end.
const LEAD: Duration = Duration::from_nanos(100);
