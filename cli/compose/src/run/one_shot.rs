//! Distinguishes a one-shot service, such as a migration, from a server that is gone. Both have exited with 0.

use std::time::Duration;

use samestep_sim::SimContext;

use super::container::Container;
use super::{LIFETIME_MIN, MOMENT};
use crate::plan::{EXIT_ADVICE, Role};

impl Container {
    /// If this server has exited and is no one-shot service, the evidence for that and the next step.
    pub(super) fn objection_to_exit(&self) -> Option<String> {
        let (plan, state) = (self.plan(), self.state());
        if !state.has_exited.get() {
            return None;
        }
        // A migration can inherit a health check from the image of its application.
        let has_own_check = plan.health.is_some() && plan.service.healthcheck.test.is_some();
        let mut servers = self.system.containers().filter(|it| it.plan().role == Role::Server);
        // A server that restarts gets its own verdict, so it is no evidence against one that has completed.
        let is_gone = |other: Self| {
            other.state().completed.is_requested()
                || (other.state().has_exited.get() && !state.completed.is_requested())
        };
        let evidence = if has_own_check || state.healthy.is_requested() {
            "it has a health check"
        } else if state.context.borrow().as_ref().is_some_and(SimContext::has_callers) {
            "other services connect to it"
        } else if servers.all(is_gone) {
            "no other server is left"
        } else {
            return None;
        };
        Some(format!("{evidence}. {EXIT_ADVICE}"))
    }

    /// Waits until one start of the program has lasted.
    pub(super) async fn stays_up(&self) {
        while !self.lasts().await {}
    }

    /// If the program has failed, waits until one of its starts has lasted or has exited with 0.
    pub(super) async fn stops_failing(&self) {
        let has_failed = || self.state().end_count.get() > 0 && !self.state().has_exited.get();
        while has_failed() && !self.lasts().await {}
    }

    /// Whether the program runs now, and still does after [`LIFETIME_MIN`].
    async fn lasts(&self) -> bool {
        let was_running = self.state().is_running.get();
        let end_count = self.state().end_count.get();
        self.system.conductor().sleep(LIFETIME_MIN).await;
        was_running && self.state().end_count.get() == end_count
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
        if !self.state().completed.is_requested() {
            self.plan().has_lasted.get_or_init(|| ());
        }
    }
}
