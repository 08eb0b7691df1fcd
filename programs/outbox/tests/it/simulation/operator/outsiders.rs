//! The operator starts processes on the spare machine that have the cluster's secret, and must have no effect on it.

use std::time::Duration;

use samestep_provider_traits::TimeProvider;
use samestep_sim::assert_reachable;

use super::Operator;
use crate::simulation::archive::Archive;
use crate::simulation::http::Request;
use crate::simulation::machine::{Chore, DIRECTORY, Machine};
use crate::simulation::{Outcome, pause, wait_until};

impl Operator {
    /// Keeps the directory of one node of the present cluster, and makes all machines new.
    pub(super) async fn retire_cluster(&self) {
        let kept = self.draw(self.shared.plan.size);
        self.await_all().await;
        self.stop(&self.all().collect::<Vec<_>>()).await;
        *self.shared.old_node.borrow_mut() = Some((kept as u64, self.pack(kept).await));
        for machine in self.all() {
            *self.shared.machines[machine].borrow_mut() = Machine::new(machine, &self.shared.plan);
            self.order(machine, &[Chore::Remove(DIRECTORY)]);
        }
    }

    /// The node keeps running, also during later actions.
    pub(super) async fn start_old_node(&self) {
        let (id, archive) = self.shared.old_node.borrow().clone().unwrap();
        self.start_spare(id, Some(archive)).await;
        pause(&self.node, 6000).await;
        self.await_all().await;
        assert_reachable!("the operator starts a node of an earlier cluster");
    }

    /// Only a copy with the whole log can win an election, so the clients pause. The copy keeps running.
    pub(super) async fn start_copy(&self, machine: usize) -> Outcome {
        self.shared.is_quiet.set(true);
        pause(&self.node, 3000).await;
        self.stop(&[machine]).await;
        let (archive, id) = (self.pack(machine).await, self.shared.machines[machine].borrow().id.unwrap());
        let has_original = self.draw(4) > 0;
        if has_original {
            self.start(machine);
        }
        self.start_spare(id, Some(archive)).await;
        let end = self.node.time().now() + Duration::from_secs(8);
        while self.node.time().now() < end {
            // These reasons show that the voters have answered the copy, so that it may start elections.
            let reason = self.get("/ready", self.shared.plan.size).await;
            if reason.contains("no leader with a majority") || reason.contains("leads, but") {
                return Err(format!("the voters take a copy for node {id}: {reason}").into());
            }
            if self.publish_on_spare().await {
                return Err(format!("a copy of node {id} has confirmed an event").into());
            }
            pause(&self.node, 1000).await;
        }
        self.start(machine);
        self.shared.is_quiet.set(false);
        self.await_all().await;
        assert_reachable!("the operator starts a copy of a node");
        Ok(())
    }

    /// Founds a second cluster, and asks one of the two to add the nodes of the other.
    pub(super) async fn mix_clusters(&self, machine: usize, id: u64) -> Outcome {
        let spare = self.shared.plan.size;
        self.start_spare(id, None).await;
        while !self.publish_on_spare().await {
            pause(&self.node, 1000).await;
        }
        let members = format!("{},{}", self.members(), self.shared.member(id, spare));
        let arguments = ["set-members", &members];
        let change = self.command([machine, spare][self.draw(2)], &arguments);
        if self.node.time().timeout(Duration::from_secs(5), change).await.unwrap_or(Ok(false))? {
            return Err("a cluster has taken a node of another".into());
        }
        for machine in 0..=spare {
            let foreign_topic = if machine == spare { "\"orders\"" } else { "\"drill\"" };
            if self.get("/metrics", machine).await.contains(foreign_topic) {
                return Err(
                    format!("machine {machine} has the topic {foreign_topic} of another cluster").into()
                );
            }
        }
        // It may have learners, and would take an emptied node.
        self.stop(&[spare]).await;
        assert_reachable!("the operator mixes the members of two clusters");
        Ok(())
    }

    /// Starts node `id` from `archive`, or else as the founder of a cluster.
    async fn start_spare(&self, id: u64, archive: Option<Archive>) {
        let spare = self.shared.plan.size;
        self.stop(&[spare]).await;
        wait_until(&self.node, || self.shared.machines[spare].borrow().chores.is_empty()).await;
        {
            let mut machine = self.shared.machines[spare].borrow_mut();
            machine.id = Some(id);
            machine.founders = archive.is_none().then(|| self.shared.member(id, spare));
            machine.has_lost_data = archive.is_some();
        }
        self.order(spare, &[archive.map_or(Chore::Remove(DIRECTORY), Chore::Unpack)]);
        self.start(spare);
    }

    /// Returns whether the event is confirmed.
    async fn publish_on_spare(&self) -> bool {
        let request = Request { body: "drill", ..Request::new("POST /topics/drill") };
        let response = request.send(&self.node, &self.shared, self.shared.plan.size).await;
        response.is_some_and(|response| response.status == 201)
    }

    /// The directory of a stopped node.
    async fn pack(&self, machine: usize) -> Archive {
        self.order(machine, &[Chore::Pack]);
        wait_until(&self.node, || self.shared.machines[machine].borrow().chores.is_empty()).await;
        self.shared.machines[machine].borrow_mut().archive.take().unwrap()
    }
}
