//! The tasks that follow the clock: the ticks with their warnings, and the mark of the directory.

use std::rc::Rc;

use samestep_provider_traits::Providers;

use super::Node;
use crate::consensus::recovery::Promises;
use crate::error::Error;
use crate::machine::Machine;
use crate::mechanisms::peers::Health;
use crate::mechanisms::recovery::RecoveryState;
use crate::options::ELECTION_TICKS;

impl<M: Machine, P: Providers> Node<M, P> {
    pub(super) async fn tick(self: Rc<Self>) -> Result<(), Error> {
        loop {
            self.update_links();
            // Missed ticks are not made up: a paused process has not waited for messages in that time.
            self.sleep_a_tick().await;
            self.update(|core| {
                self.set_clock(core);
                core.handle_tick();
                core.sweep();
                core.check_founders()
            })?;
            self.store_addresses();
            self.report_health();
            if std::sync::Arc::strong_count(&self.notices) > 1 {
                self.publish_metrics();
            }
        }
    }

    pub(crate) fn publish_metrics(&self) {
        self.notices.publish(self.core.borrow().metrics(), None);
    }

    /// Stores the node's recovery at once. Renews the mark after a burst of entries, and every few seconds during one.
    pub(super) async fn keep_mark(self: Rc<Self>) -> Result<(), Error> {
        let (log, mut stored) = (self.core.borrow().log(), self.core.borrow().recovery_state());
        let (mut marked, mut last, mut ticks) = (self.core.borrow().promises(), Promises::default(), 0);
        loop {
            self.sleep_a_tick().await;
            let compared = self.core.borrow_mut().compare_digests();
            let (recovery, promises) = (self.core.borrow().recovery_state(), self.core.borrow().promises());
            if let Err(error) = &compared {
                // The node must not answer while its disk takes the verdict.
                self.core.borrow_mut().stop();
                self.directory.store_recovery(&log, recovery).await?;
                return Err(error.clone());
            } else if let Ok(Some(peer)) = compared {
                let does = format!(
                    "has another state than node {peer}: start all voters, so that a majority can decide"
                );
                self.warn("two nodes have different states", "states", &does);
            }
            if std::mem::replace(&mut stored, recovery) != recovery {
                self.directory.store_recovery(&log, recovery).await?;
            }
            ticks += 1;
            let is_quiet = std::mem::replace(&mut last, promises) == promises;
            if promises != marked && ticks >= u64::from(ELECTION_TICKS) * if is_quiet { 2 } else { 6 } {
                self.directory.write_mark(promises).await?;
                marked = promises;
                ticks = 0;
            }
        }
    }

    /// Warns once for each stall, each recovery, and each stuck member.
    fn report_health(&self) {
        let core = self.core.borrow();
        let report = |cause: &str, does: Option<&str>| match does {
            Some(does) => self.warn(cause, cause, does),
            None => drop(self.warned.borrow_mut().remove(cause)),
        };
        let stalled = "waits for its disk, and serves no call meanwhile: check the device";
        report("a node's disk has stalled", core.is_disk_stalled().then_some(stalled));
        let recovers = "may have lost entries, because its directory is a copy or its log is damaged: it continues once \
                      the other voters have answered";
        report(
            "a node may have lost entries",
            (core.recovery_state() == RecoveryState::Recovering).then_some(recovers),
        );
        let stuck = core.state.members.current.keys().find(|id| core.health(**id) == Health::Stuck);
        let stuck = stuck
            .map(|id| format!("has long waited for node {id} to take its entries: check that node's disk"));
        report("a member does not advance", stuck.as_deref());
    }
}
