//! Distinguishes a one-shot service, such as a migration, from a server that is gone. Both have exited with 0.

use std::time::Duration;

use samestep_sim::SimContext;

use super::container::Container;
use super::restart::UPTIME_MIN;
use super::{LIFETIME_MIN, MOMENT};
use crate::plan::{EXIT_ADVICE, Role};

impl Container {
    /// If this server has exited and is no one-shot service, the evidence for that and the next step.
    pub(super) fn objection_to_exit(&self) -> Option<String> {
        let state = self.state();
        if !state.has_exited.get() {
            return None;
        }
        let mut servers = self.system.containers().filter(|it| it.plan().role == Role::Server);
        // A server that restarts gets its own verdict, so it is no evidence against one that has completed.
        let is_gone = |other: Self| {
            other.state().completed.is_requested()
                || (other.state().has_exited.get() && !state.completed.is_requested())
        };
        let evidence =
            self.sign_of_use().or_else(|| servers.all(is_gone).then_some("no other server is left"))?;
        Some(format!("{evidence}. {EXIT_ADVICE}"))
    }

    /// Whether this server may be a worker that exits with 0 after each batch.
    pub(super) fn is_worker(&self) -> bool {
        self.state().has_exited.get() && self.sign_of_use().is_none()
    }

    /// The evidence that others expect this service to be up.
    fn sign_of_use(&self) -> Option<&'static str> {
        let (plan, state) = (self.plan(), self.state());
        // A migration can inherit a health check from the image of its application.
        let has_own_check = plan.health.is_some() && plan.service.healthcheck.test.is_some();
        if has_own_check || state.healthy.is_requested() {
            return Some("it has a health check");
        }
        let has_callers = state.context.borrow().as_ref().is_some_and(SimContext::has_callers);
        has_callers.then_some("other services connect to it")
    }

    /// Waits until one start of the program has lasted.
    pub(super) async fn stays_up(&self) {
        let state = self.state();
        loop {
            let (was_running, end_count) = (state.is_running.get(), state.end_count.get());
            self.system.conductor().sleep(LIFETIME_MIN).await;
            if was_running && state.end_count.get() == end_count {
                return;
            }
        }
    }

    /// If the program has failed, waits until one of its starts has lasted or has exited with 0.
    pub(super) async fn stops_failing(&self) {
        let has_failed = || self.state().end_count.get() > 0 && !self.state().has_exited.get();
        while has_failed() && !self.has_lasted(LIFETIME_MIN) {
            self.system.conductor().sleep(LIFETIME_MIN / 4).await;
        }
    }

    /// Ignores a start that was longer than the run without faults, which could not have seen its end.
    pub(super) fn record_completion(&self, lifetime: Duration) {
        if lifetime < self.system.plan.duration() {
            self.plan().has_completed.get_or_init(|| ());
        }
    }

    /// Records whether the server outlasts the run without faults, which ends after the project's duration.
    pub(super) async fn watch_baseline(self) {
        self.system.conductor().sleep(self.system.plan.duration() - MOMENT).await;
        if !self.state().completed.is_requested() && self.state().batch_time.get().is_none() {
            self.plan().has_lasted.get_or_init(|| ());
        }
    }

    /// At the end of a run, counts a worker that still exits after each batch as completed.
    pub(super) fn record_batches(&self) {
        if let Some(lifetime) = self.state().batch_time.get().filter(|_| !self.has_lasted(UPTIME_MIN)) {
            self.record_completion(lifetime);
        }
    }
}
