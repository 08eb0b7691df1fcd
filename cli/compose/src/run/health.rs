//! Health checks. They run at the start and after the faults. In between, their result would have no effect.

use std::time::Duration;

use samestep_guest::RunError;
use samestep_provider_traits::{Providers, TimeProvider};

use super::container::Container;
use super::{exit, until};
use crate::file::Condition;
use crate::plan::Health;

impl Container {
    /// Checks at Docker's times, until the container is healthy. If it becomes unhealthy while another service waits for
    /// it, fails the run, as `docker compose up` does.
    pub(super) async fn check_first_start(self) {
        let Some(health) = &self.plan().health else { return };
        let conductor = self.system.conductor();
        self.state().started.requested().await;
        let period_end = conductor.time().now().saturating_add(health.start_period);
        let is_starting = || conductor.time().now() < period_end;
        let mut failures = 0;
        loop {
            conductor.sleep(if is_starting() { health.start_interval } else { health.interval }).await;
            let counts = !is_starting();
            if self.probe(health).await.is_ok() {
                return self.state().healthy.request();
            }
            failures += u32::from(counts);
            if failures == health.retries
                && self.system.plan.conditions_on(self.plan()).contains(&Condition::Healthy)
            {
                let attempts = if failures == 1 { "attempt" } else { "attempts" };
                return conductor.fail(format!(
                    "{} is unhealthy after {failures} {attempts}: {}",
                    self.plan().name,
                    self.symptom()
                ));
            }
        }
    }

    /// Waits until the health check passes, or the container has completed.
    pub(super) async fn recovered(&self) {
        let Some(health) = &self.plan().health else { return };
        until(self.state().completed.requested(), async {
            let mut pause = PAUSE_MIN;
            while self.probe(health).await.is_err() {
                self.system.conductor().sleep(pause).await;
                pause = PAUSE_MAX.min(pause * 2);
            }
        })
        .await;
    }

    /// The reason why the container is not healthy.
    pub(super) fn symptom(&self) -> String {
        let state = self.state();
        let symptom = state.error.borrow().clone().or_else(|| state.symptom.borrow().clone());
        symptom.unwrap_or_else(|| "its health check has no result yet".to_owned())
    }

    async fn probe(&self, health: &Health) -> Result<(), String> {
        let run = self.state().handle.exec(self.command(&health.test[0], false).args(&health.test[1..]));
        let result = match until(self.system.conductor().sleep(health.timeout), Box::pin(run)).await {
            Some(result) => {
                // guest has failed the run, and its error names only the container and the command.
                if matches!(result, Err(RunError::Executable { .. })) {
                    let text = format!("the `healthcheck` of {} cannot be run", self.plan().name);
                    self.system.conductor().providers().warn(&text, &text);
                }
                exit::of_command("its health check", result)
            }
            None if self.state().is_running.get() => {
                Err(format!("its health check took more than {:?}", health.timeout))
            }
            None => Err("its program has ended".to_owned()),
        };
        self.state().symptom.replace(result.clone().err());
        result
    }
}

const PAUSE_MIN: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(8);
