//! An operator who follows docs/outbox-operations.md, but at any time and in an unlucky order, and makes
//! [mistakes](outsiders).
//!
//! At most one node of a cluster lacks its data at a time, unless all are restored. The operator makes none of the
//! rollbacks that a node cannot detect.

use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use samestep_provider_traits::{RandomProvider, StorageProvider, TimeProvider};
use samestep_sim::{SimContext, assert_reachable};

use super::clients::subscription;
use super::http::Request;
use super::ledger::Mark;
use super::machine::{COPY, Chore, DIRECTORY, executable, succeeds};
use super::{Outcome, SECRET, Shared, archive, pause, wait_until};

mod outsiders;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    /// Backs up a running node. Later empties all machines, and restores the file on one.
    RestoreBackup,
    /// Empties all machines but one, and restores from the directory of that one.
    RestoreSurvivor,
    /// Copies each node while it is stopped, one after the other. Later puts all copies back.
    RestoreAllCopies,
    /// Copies one node while it is stopped, and later puts the copy back.
    RestoreOneCopy,
    /// Restarts a node with an empty directory and its old id.
    Empty,
    /// Replaces a node by an empty one with a new id.
    Replace,
    HandOver,
    /// Starts a copy of a node on the spare machine.
    StartCopy,
    /// Starts a node of an earlier cluster with the same ids on the spare machine.
    StartOldNode,
    /// Founds a second cluster on the spare machine, and names the nodes of both as the members of one.
    MixClusters,
}

impl Action {
    pub(super) fn possible(size: usize) -> &'static [Self] {
        let all = &[
            Self::RestoreBackup,
            Self::RestoreSurvivor,
            Self::RestoreAllCopies,
            Self::StartCopy,
            Self::StartOldNode,
            Self::RestoreOneCopy,
            Self::Empty,
            Self::Replace,
            Self::MixClusters,
            Self::HandOver,
        ];
        if size == 1 { &all[..3] } else { all }
    }
}

pub(super) struct Operator {
    node: SimContext,
    shared: Rc<Shared>,
}

impl Operator {
    pub(super) fn new(node: SimContext, shared: Rc<Shared>) -> Self {
        Self { node, shared }
    }

    /// Forms the cluster, and subscribes all consumers before the first event.
    pub(super) async fn set_up(self) -> Outcome {
        if self.shared.plan.agenda.contains(&Action::StartOldNode) {
            self.grow().await?;
            self.retire_cluster().await;
        }
        self.grow().await?;
        for machine in self.all() {
            let name = format!("subscriber=\"reader-{machine}\"");
            while !self.get("/metrics", machine).await.contains(&name) {
                let line = format!("GET {}", subscription(machine));
                drop(Request::new(&line).send(&self.node, &self.shared, machine).await);
                pause(&self.node, 300).await;
            }
            self.await_service(machine).await;
        }
        self.shared.is_set_up.set(true);
        Ok(())
    }

    pub(super) async fn work(self) -> Outcome {
        let end = self.node.chaos_time().map(|time| self.node.time().now() + time);
        for (step, action) in (0..).zip(&self.shared.plan.agenda) {
            pause(&self.node, 4000).await;
            if end.is_some_and(|end| self.node.time().now() > end) {
                break;
            }
            let machine = self.draw(self.shared.plan.size);
            self.node.note("action", format!("{action:?} on outbox-{machine}"));
            match action {
                Action::RestoreBackup => self.restore_backup(machine).await?,
                Action::RestoreSurvivor => self.restore_survivor(machine).await?,
                Action::RestoreAllCopies => self.restore_all_copies().await?,
                Action::RestoreOneCopy => self.restore_one_copy(machine).await?,
                Action::Empty => {
                    self.lose_data(machine, Chore::Remove(DIRECTORY)).await?;
                    assert_reachable!("the operator empties a node");
                }
                Action::Replace => self.replace(machine).await?,
                Action::StartCopy => self.start_copy(machine).await?,
                Action::StartOldNode => self.start_old_node().await,
                Action::MixClusters => self.mix_clusters(machine, SECOND_CLUSTER_ID + step).await?,
                Action::HandOver => {
                    if self.command(machine, &["hand-over"]).await? {
                        assert_reachable!("the operator asks for a handover");
                    }
                }
            }
        }
        wait_until(&self.node, || end.is_none_or(|end| self.node.time().now() > end)).await;
        self.shared.is_operator_done.set(true);
        Ok(())
    }

    /// Adds the other machines to a sole founder.
    async fn grow(&self) -> Outcome {
        if self.shared.plan.is_grown {
            self.set_members(0).await?;
            // Once it is emptied, a sole founder would found a second cluster.
            self.shared.machines[0].borrow_mut().founders = None;
        }
        Ok(())
    }

    async fn restore_backup(&self, machine: usize) -> Outcome {
        // A file from before a restore is not replaced.
        let _may_be_missing = self.node.storage().remove(Path::new("backup")).await;
        let mark = self.shared.ledger.borrow_mut().begin_backup();
        while !self.command(self.draw(self.shared.plan.size), &["backup", "backup"]).await? {
            pause(&self.node, 2000).await;
        }
        self.shared.ledger.borrow_mut().end_backup();
        let bytes = archive::read(self.node.storage(), Path::new("backup")).await?;
        pause(&self.node, 3000).await;
        self.found_again(machine, mark, vec![Chore::RestoreFile(bytes)]).await?;
        assert_reachable!("the operator restores a backup of a running node");
        Ok(())
    }

    async fn restore_survivor(&self, machine: usize) -> Outcome {
        let mark = self.shared.ledger.borrow_mut().begin_backup();
        self.await_service(machine).await;
        let chores = vec![Chore::Copy { from: DIRECTORY, to: COPY }, Chore::RestoreDirectory(COPY)];
        self.found_again(machine, mark, chores).await?;
        assert_reachable!("the operator restores the directory of a survivor");
        Ok(())
    }

    /// Stops all nodes, lets `chores` restore the outbox on `founder`, and adds the other machines as empty nodes.
    async fn found_again(&self, founder: usize, mark: Mark, chores: Vec<Chore>) -> Outcome {
        self.roll_back(mark).await;
        for machine in self.all() {
            self.renew(machine);
            self.order(machine, if machine == founder { &chores } else { &[Chore::Remove(DIRECTORY)] });
            self.start(machine);
        }
        if self.shared.plan.size > 1 {
            self.set_members(founder).await?;
        }
        self.await_all().await;
        Ok(())
    }

    async fn restore_all_copies(&self) -> Outcome {
        let mark = self.shared.ledger.borrow_mut().begin_backup();
        // The events of the mark are on a majority, and so in the newest copy.
        for machine in self.all() {
            self.copy(machine).await;
            pause(&self.node, 2000).await;
        }
        self.roll_back(mark).await;
        let first = self.draw(self.shared.plan.size);
        for machine in self.all().map(|machine| (first + machine) % self.shared.plan.size) {
            self.shared.machines[machine].borrow_mut().has_lost_data = self.shared.plan.size > 1;
            self.order(machine, &[Chore::Copy { from: COPY, to: DIRECTORY }]);
            self.start(machine);
            pause(&self.node, 5000).await;
        }
        // A copy from the middle of a snapshot's transfer has events that no Raft log has. Its node stops at the first
        // new record.
        let name = format!("epoch-{}", self.shared.ledger.borrow().epoch);
        let line = format!("GET /topics/probe/subscribers/{name}");
        loop {
            let machine = self.draw(self.shared.plan.size);
            drop(Request::new(&line).send(&self.node, &self.shared, machine).await);
            if self.get("/metrics", machine).await.contains(&format!("\"{name}\"")) {
                break;
            }
            pause(&self.node, 500).await;
        }
        for machine in self.all() {
            self.await_recovery(machine).await?;
        }
        assert_reachable!("the operator restores the copies of all nodes");
        Ok(())
    }

    async fn restore_one_copy(&self, machine: usize) -> Outcome {
        self.copy(machine).await;
        pause(&self.node, 3000).await;
        self.lose_data(machine, Chore::Copy { from: COPY, to: DIRECTORY }).await?;
        assert_reachable!("the operator restores the copy of one node");
        Ok(())
    }

    /// Lets `chore` take data from a node, and replaces that node if it asks for that.
    async fn lose_data(&self, victim: usize, chore: Chore) -> Outcome {
        let laggard = (victim + 1 + self.draw(2)) % 3;
        let witness = 3 - victim - laggard;
        // In the unlucky order, the only node that still has the newest events is the last to return.
        let is_unlucky = self.draw(3) > 0;
        if is_unlucky {
            self.stop(&[laggard]).await;
            pause(&self.node, 4000).await;
        }
        self.stop(&[victim, witness][..=usize::from(is_unlucky)]).await;
        self.shared.machines[victim].borrow_mut().has_lost_data = true;
        self.order(victim, &[chore]);
        self.start(victim);
        if is_unlucky {
            self.start(laggard);
            pause(&self.node, 8000).await;
            self.start(witness);
        }
        self.await_recovery(victim).await
    }

    /// Waits until a node that has lost data serves again, or replaces it if it asks for that.
    async fn await_recovery(&self, victim: usize) -> Outcome {
        while !self.shared.machines[victim].borrow().asks_for_replacement {
            if self.serves(victim).await {
                assert_reachable!("a node that has lost data catches up");
                self.shared.machines[victim].borrow_mut().has_lost_data = false;
                return Ok(());
            }
            pause(&self.node, 500).await;
        }
        assert_reachable!("a node that has lost data asks for its replacement");
        self.replace(victim).await
    }

    async fn replace(&self, machine: usize) -> Outcome {
        self.stop(&[machine]).await;
        self.renew(machine);
        self.order(machine, &[Chore::Remove(DIRECTORY)]);
        self.start(machine);
        self.set_members((machine + 1 + self.draw(2)) % 3).await?;
        self.await_all().await;
        assert_reachable!("the operator replaces a node");
        Ok(())
    }

    async fn copy(&self, machine: usize) {
        self.stop(&[machine]).await;
        self.order(machine, &[Chore::Copy { from: DIRECTORY, to: COPY }]);
        wait_until(&self.node, || self.shared.machines[machine].borrow().chores.is_empty()).await;
        self.start(machine);
    }

    /// Stops all nodes, and lets the clients go back to `mark`.
    async fn roll_back(&self, mark: Mark) {
        self.stop(&self.all().collect::<Vec<_>>()).await;
        let mut ledger = self.shared.ledger.borrow_mut();
        ledger.restore(mark);
        ledger.end_backup();
    }

    /// Gives a stopped node an unused id, and no founders.
    fn renew(&self, machine: usize) {
        let unused = self.all().filter_map(|it| Some(self.shared.machines[it].borrow().id? + 1)).max();
        let mut machine = self.shared.machines[machine].borrow_mut();
        machine.id = unused;
        machine.founders = None;
        machine.has_lost_data = false;
        machine.asks_for_replacement = false;
    }

    /// Makes the nodes of all machines the members, through the node on `machine`.
    async fn set_members(&self, machine: usize) -> Outcome {
        let members = self.members();
        while !self.command(machine, &["set-members", &members]).await? {
            pause(&self.node, 2000).await;
        }
        Ok(())
    }

    fn members(&self) -> String {
        let member = |it: usize| self.shared.member(self.shared.machines[it].borrow().id.unwrap(), it);
        self.all().map(member).collect::<Vec<_>>().join(",")
    }

    /// Runs a subcommand against `machine`, and interrupts it if it takes long.
    async fn command(&self, machine: usize, arguments: &[&str]) -> Outcome<bool> {
        let program = executable(&self.shared).args(arguments).arg("--admin-token-file=/etc/secret");
        let run = succeeds(&self.node, program.arg(format!("--server={}:80", self.shared.host(machine))));
        self.node.time().timeout(Duration::from_secs(20), run).await.unwrap_or(Ok(false))
    }

    /// Sends SIGTERM or SIGKILL to each server, and waits until all have ended.
    async fn stop(&self, machines: &[usize]) {
        let machines = machines.iter().map(|machine| &self.shared.machines[*machine]);
        for machine in machines.clone() {
            machine.borrow_mut().is_enabled = false;
            let signals = machine.borrow().signals.clone().unwrap_or_default();
            if self.draw(2) == 0 { signals.terminate } else { signals.kill }.request();
        }
        wait_until(&self.node, || machines.clone().all(|machine| machine.borrow().signals.is_none())).await;
    }

    fn order(&self, machine: usize, chores: &[Chore]) {
        self.shared.machines[machine].borrow_mut().chores.extend(chores.iter().cloned());
    }

    fn start(&self, machine: usize) {
        self.shared.machines[machine].borrow_mut().is_enabled = true;
    }

    async fn await_all(&self) {
        for machine in self.all() {
            self.await_service(machine).await;
        }
    }

    async fn await_service(&self, machine: usize) {
        while !self.serves(machine).await {
            pause(&self.node, 500).await;
        }
    }

    /// Whether a change passes through the node. Then it has applied all that was confirmed before.
    async fn serves(&self, machine: usize) -> bool {
        let headers = &format!("Authorization: Bearer {SECRET}\r\n");
        let request = Request { headers, ..Request::new("DELETE /producers/99") };
        let response = request.send(&self.node, &self.shared, machine).await;
        response.is_some_and(|response| response.status == 204)
    }

    async fn get(&self, path: &str, machine: usize) -> String {
        match Request::new(&format!("GET {path}")).send(&self.node, &self.shared, machine).await {
            Some(response) => response.text().await,
            None => String::new(),
        }
    }

    fn all(&self) -> std::ops::Range<usize> {
        0..self.shared.plan.size
    }

    fn draw(&self, count: usize) -> usize {
        self.node.random().random_range(0..count)
    }
}

/// Above the ids of the first cluster.
const SECOND_CLUSTER_ID: u64 = 1000;
