//! Health checks. They run at the start and after the faults. In between, their result would have no effect.

use std::time::Duration;

use samestep_guest::RunError;
use samestep_provider_traits::{Providers, TimeProvider};
use samestep_sim::command::{Exit, Role, Status};

use super::container::Container;
use super::{exit, until};
use crate::file::Condition;
use crate::plan::Health;

impl Container {
    /// Passes the results of the health check to the supervisor, until the container has had its last exit.
    pub(super) async fn watch_health(self) {
        let Some(health) = &self.plan().health else { return };
        let checks = async {
            until(self.system.healed.requested(), self.check_first_start(health)).await;
            self.system.healed.requested().await;
            while self.plan().role == Role::Server || !self.state().healthy.is_requested() {
                self.recovered().await;
                self.system.conductor().sleep(WATCH_PAUSE).await;
            }
        };
        until(self.system.finished.requested(), until(self.state().ended.requested(), checks)).await;
    }

    /// Checks at Docker's times, until the container is healthy. `docker compose up` gives up on a container that becomes
    /// unhealthy while another waits for it.
    async fn check_first_start(&self, health: &Health) {
        let conductor = self.system.conductor();
        self.state().started.requested().await;
        let period_end = conductor.time().now().saturating_add(health.start_period);
        let is_starting = || conductor.time().now() < period_end;
        let is_awaited = self.system.plan.conditions_on(self.plan()).contains(&Condition::Healthy);
        let mut attempts = 0;
        loop {
            conductor.sleep(if is_starting() { health.start_interval } else { health.interval }).await;
            attempts += u32::from(!is_starting());
            if self.probe(health, (is_awaited && attempts == health.retries).then_some(attempts)).await {
                return;
            }
        }
    }

    /// Waits until the health check passes.
    pub(super) async fn recovered(&self) {
        let mut pause = PAUSE_MIN;
        while let Some(health) = &self.plan().health
            && !self.probe(health, None).await
        {
            self.system.conductor().sleep(pause).await;
            pause = PAUSE_MAX.min(pause * 2);
        }
    }

    /// Returns whether the check passes. `last_attempt` is its number, if Docker would make no more.
    async fn probe(&self, health: &Health, last_attempt: Option<u32>) -> bool {
        let run = self.state().handle.exec(self.command(&health.test[0], false).args(&health.test[1..]));
        let result = until(self.system.conductor().sleep(health.timeout), Box::pin(run)).await;
        // guest has failed the run, and its error names only the container and the command.
        if matches!(result, Some(Err(RunError::Executable { .. }))) {
            let text = format!("the `healthcheck` of {} cannot be run", self.plan().name);
            self.system.conductor().providers().warn(&text, &text);
        }
        let result =
            result.map_or_else(|| Exit::new(Status::TimedOut(health.timeout), None), exit::of_command);
        let is_healthy = result.is_success();
        self.system.supervisor.handle_health(self.index, result, last_attempt.filter(|_| !is_healthy));
        if is_healthy {
            self.state().healthy.request();
        }
        is_healthy
    }
}

const PAUSE_MIN: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(8);
/// The time between checks that pass. Each costs a process, and an `interval` is often one second.
const WATCH_PAUSE: Duration = Duration::from_secs(10);
