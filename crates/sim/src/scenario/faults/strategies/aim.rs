//! Aims the steps of a [chain](super::chain) at the [changes](crate::kernel::changes) of a replicated log.
//!
//! The moments mostly follow each other in the order of their declaration. That leaves two leaders with competing
//! entries, and a follower with a part of them, as in figure 8 of the Raft paper (Ongaro and Ousterhout, 2014).

use std::time::Duration;

use crate::kernel::NodeId;
use crate::kernel::changes::Aim;
use crate::kernel::triggers::Arming;
use crate::scenario::faults::decider::Decider;
use crate::scenario::faults::driver::{Driver, Site};

/// The moment at which a step takes out the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Moment {
    /// Like [`Self::Work`], for the first step.
    Start,
    /// The cluster has worked for a while.
    Work,
    /// A server is the first to write after a silence, and has not sent that entry yet.
    FirstEntry,
    /// A second server writes after the silence. It crashes in the middle of its catch-up.
    CatchUp,
}

/// The servers that a step should hit. It draws the others.
#[derive(Clone, Copy, Default)]
pub(super) struct Targets {
    /// The one that goes out.
    pub(super) next: Option<NodeId>,
    pub(super) crashing: Option<NodeId>,
}

impl Moment {
    pub(super) fn next(self, schedule: &Decider<'_>) -> Option<Self> {
        let usual = match self {
            Self::Start | Self::Work => Self::FirstEntry,
            Self::FirstEntry => Self::CatchUp,
            Self::CatchUp => Self::Work,
        };
        let others = [Self::Work, Self::FirstEntry, Self::CatchUp];
        Some(others.get(schedule.seeded_index(3 * others.len())?).copied().unwrap_or(usual))
    }
}

impl Driver {
    /// Waits for `span`, or up to `span_max` if the servers that are `present` have stopped replicating. Their `moment` can
    /// end the wait early.
    pub(super) async fn wait_for_moment(
        &self,
        moment: Moment,
        present: &[usize],
        span: Duration,
        span_max: Duration,
    ) -> Option<Targets> {
        let (began_at, is_catch_up) = (self.now()?, moment == Moment::CatchUp);
        let writes = if is_catch_up { WRITES[self.decider(Site::Burst).index(WRITES.len())?] } else { 0 };
        self.with_state(|core| {
            let changes = &mut core.kernel.triggers.changes;
            changes.watched = present.iter().map(|index| self.cluster.node(*index)).collect();
            changes.aim = Some(Aim::new(moment != Moment::FirstEntry, writes));
        })?;
        let mut fired = self.next_event(Arming::Reported, began_at.saturating_add(span)).await;
        let silence = self.with_state(|core| {
            let last = core.kernel.triggers.changes.last_replication;
            core.kernel.now.since_start() - last.map_or(Duration::ZERO, |(_, time)| time)
        })?;
        if fired.is_none() && moment != Moment::Start && silence >= span / 2 {
            fired = self.next_event(Arming::Reported, began_at.saturating_add(span_max)).await;
        }
        match (fired, moment) {
            (None, _) => {}
            (Some(_), Moment::Start | Moment::Work) => {
                self.sleep_until(self.now()?.saturating_add(span).min(began_at.saturating_add(span_max)))
                    .await?;
            }
            (Some(fired), Moment::FirstEntry | Moment::CatchUp) => {
                return Some(Targets { next: fired.peer, crashing: is_catch_up.then_some(fired.node) });
            }
        }
        let last = self.with_state(|core| core.kernel.triggers.changes.last_replication)?;
        Some(Targets { next: last.map(|(leader, _)| leader), crashing: None })
    }
}

/// The numbers of writes that a catch-up completes before its crash.
const WRITES: [usize; 6] = [0, 1, 1, 2, 2, 4];
