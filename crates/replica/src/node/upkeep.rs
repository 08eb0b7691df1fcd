//! The tasks that follow the clock: the ticks with their warnings, and the node's own records in its directory.

use std::rc::Rc;

use samestep_provider_traits::Providers;

use super::Node;
use crate::consensus::Warning;
use crate::consensus::recovery::{LocalState, Promises};
use crate::error::{DECLARATION, Error};
use crate::machine::Machine;
use crate::mechanisms::hashes::{Difference, Verdict};
use crate::mechanisms::peers::Health;
use crate::mechanisms::recovery::RecoveryState;
use crate::options::TIMEOUT;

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
            self.report_health();
            self.report_clocks();
            self.report_machine();
            if std::sync::Arc::strong_count(&self.notices) > 1 {
                self.publish_metrics();
            }
        }
    }

    pub(crate) fn publish_metrics(&self) {
        self.notices.publish(self.core.borrow().metrics(), None);
    }

    /// Stores each change of the node's local state, and stops the node after a verdict against it. Renews the mark after
    /// a burst of entries, and every few seconds during one.
    pub(super) async fn keep_records(
        self: Rc<Self>,
        mut stored: (RecoveryState, LocalState),
    ) -> Result<(), Error> {
        let log = self.core.borrow().log();
        let mut marked = self.core.borrow().promises();
        let mut last = Promises::default();
        let mut ticks = 0;
        loop {
            self.sleep_a_tick().await;
            let judged = self.judge();
            let current = (self.core.borrow().recovery_state(), self.core.borrow().local_state());
            let promises = self.core.borrow().promises();
            if current != stored {
                self.directory.store_local_state(&log, current.0, &current.1).await?;
                self.update(|core| core.handle_stored(current.1.clone()));
                stored = current;
            }
            judged?;
            ticks += 1;
            let is_quiet = std::mem::replace(&mut last, promises) == promises;
            if promises != marked && ticks >= TIMEOUT * if is_quiet { 2 } else { 6 } {
                self.directory.write_mark(promises).await?;
                marked = promises;
                ticks = 0;
            }
        }
    }

    pub(super) async fn watch_snapshot(self: Rc<Self>) -> Result<(), Error> {
        loop {
            self.sleep_timeouts(10).await;
            self.check_snapshot().await;
        }
    }

    /// Replaces a snapshot file that has vanished, because the node could not restart without it. Returns once the new
    /// file is durable.
    pub(super) async fn check_snapshot(&self) {
        let index = self.core.borrow().snapshot_index();
        if index > 0 && self.directory.is_snapshot_missing(index).await {
            self.replace_snapshot(index, "the file is missing");
            self.poll_for(u64::MAX, |core| !core.is_snapshot_pending()).await;
        }
    }

    /// Makes a new snapshot from memory, if the unreadable one at `index` is still the newest.
    pub(super) fn replace_snapshot(&self, index: u64, problem: &str) {
        if self.update(|core| core.handle_unreadable_snapshot(index)) {
            let path = self.directory.snapshot_path(index);
            let does = format!("writes a new snapshot, because it cannot read {}: {problem}", path.display());
            self.warn("a snapshot is unreadable", "snapshot", &does);
        }
    }

    /// Returns the error with which the node must stop, once its verdict is durable.
    fn judge(&self) -> Result<(), Error> {
        if self.core.borrow().recovery_state() == RecoveryState::Forked {
            return Err(Error::forked(&self.options.dir));
        }
        let verdict = self.core.borrow_mut().compare_states();
        let reordered = |others: &str| {
            let does = format!(
                "has the same snapshot bytes as {others}, but in another order: if `apply` depends on the order of a \
                 `HashMap`, fix it; if only `snapshot` does, add `{DECLARATION}` to the machine, and restart the nodes"
            );
            self.warn("two nodes have different states", "states", &does);
        };
        match verdict {
            Verdict::Consistent => {}
            Verdict::Undecided(peer, Difference::Order) => reordered(&format!("node {peer}")),
            Verdict::Undecided(peer, Difference::Bytes) => {
                let does = format!(
                    "has another state than node {peer}: start all voters, so that a majority can decide"
                );
                self.warn("two nodes have different states", "states", &does);
            }
            Verdict::Diverged { index, difference, .. } => {
                // The node must not respond while its disk takes the verdict.
                self.core.borrow_mut().stop();
                if difference == Difference::Order {
                    reordered("its peers");
                }
                return Err(Error::Diverged { id: self.options.id, index });
            }
        }
        Ok(())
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
        let recovers = "may have lost entries, because its directory is a copy or its log is corrupt: it continues once \
                        the other voters have responded";
        report(
            "a node may have lost entries",
            (core.recovery_state() == RecoveryState::Recovering).then_some(recovers),
        );
        let stuck = core.state.members.current.keys().find(|id| core.health(**id) == Health::Stuck);
        let stuck = stuck
            .map(|id| format!("has long waited for node {id} to accept its entries: check that node's disk"));
        report("a member does not advance", stuck.as_deref());
    }

    /// Warns once for each time that a clock becomes wrong.
    fn report_clocks(&self) {
        let skewed = self.core.borrow_mut().poll_skewed_clocks();
        let before = self.skewed.replace(skewed.iter().map(|(id, _)| *id).collect());
        for (id, seconds) in skewed.into_iter().filter(|(id, _)| !before.contains(id)) {
            let message = format!(
                "node {} finds the clock of node {id} {} s {} the time that a majority has reached: synchronize the clocks",
                self.options.id,
                seconds.unsigned_abs(),
                if seconds > 0 { "ahead of" } else { "behind" },
            );
            self.world.warn("a member's clock is wrong", &message);
        }
    }

    fn report_machine(&self) {
        let warnings = self.core.borrow_mut().poll_warnings();
        for warning in warnings {
            match warning {
                Warning::UnorderedBytes => {
                    let does = format!(
                        "finds no fixed order in the bytes of its snapshot, and may not start again: add \
                         `{DECLARATION}` to the machine"
                    );
                    self.warn("a machine has unordered bytes", "order", &does);
                }
                Warning::StalledExpiry => {
                    let does = "finds that `expire` changes nothing while `deadline` is due: let it handle each deadline \
                                up to and including `Events::time`";
                    self.warn("`expire` makes no progress", "expire", does);
                }
                Warning::LongExpiry => {
                    let does = "has called `expire` a million times for one time: let it do more in each call, and handle \
                                each deadline up to and including `Events::time`";
                    self.warn("`expire` has reached its limit", "expire", does);
                }
            }
        }
    }
}
