//! The order in which servers stop.

use std::time::Duration;

use samestep_sim::command::Role;

use super::container::Container;
use super::until;

impl Container {
    /// At the end of a run, the servers that depend on this one stop first, as in `docker compose down`.
    pub(super) async fn stop_turn(self, request: impl Future<Output = ()>) {
        request.await;
        if !self.system.finished.is_requested() {
            return;
        }
        let dependents = self.dependents();
        let conductor = self.system.conductor();
        until(conductor.sleep(STOP_DELAY_MAX), async {
            while dependents.iter().any(|it| it.plan().role == Role::Server && it.state().is_running.get()) {
                conductor.sleep(STOP_DELAY_MAX / 40).await;
            }
        })
        .await;
    }

    /// The containers that depend on this one, also through others.
    fn dependents(&self) -> Vec<Self> {
        let mut others: Vec<Self> = self.system.containers().collect();
        let (mut found, mut pending) = (Vec::new(), vec![self.clone()]);
        while let Some(next) = pending.pop() {
            let name = &next.plan().service.name;
            for other in others.extract_if(.., |other| other.plan().service.depends_on.contains_key(name)) {
                found.push(other.clone());
                pending.push(other);
            }
        }
        found
    }
}

/// Less than the 5 s that the simulator adds to the grace period of a server.
const STOP_DELAY_MAX: Duration = Duration::from_secs(4);
