//! The restarts of a server: their delays, and the time that a start must last after one.

use std::time::Duration;

use samestep_guest::RunError;
use samestep_provider_traits::{Providers, TimeProvider};
use samestep_sim::SimContext;

use super::container::Container;
use super::{RESTART_DELAY, exit, until};

/// An end of a server's program that can be part of a crash loop: an error, or any exit of a server that is in use.
pub(super) struct Failure {
    at: Duration,
    /// The time that the next start must run, to show that it does not fail in the same way.
    proof: Duration,
    /// The time of the first failure since the delay was reset.
    first_at: Duration,
    text: String,
}

impl Container {
    /// Records the exit of a server, and waits until its next start is due.
    pub(super) async fn await_restart(&self, context: &SimContext, error: Option<&RunError>) {
        let (name, state) = (&self.plan().name, self.state());
        let text = error.map_or_else(|| format!("{name} exited with code 0"), |it| exit::of_error(name, it));
        let is_ready = self.system.ready.is_requested();
        // Restarts are usual in the first start, and guest warns of a signal.
        if is_ready && !matches!(error, Some(RunError::Signal { .. })) {
            context
                .providers()
                .warn(&format!("restart of {name}"), &format!("a restart hid an exit: {text}"));
        }
        let at = context.time().now();
        let lifetime = at - state.started_at.get();
        if self.is_worker() {
            state.batch_time.set(Some(lifetime));
            return self.stay_down(context, None, context.sleep(RESTART_DELAY)).await;
        }
        let proof = error.map_or(Duration::ZERO, |_| UPTIME_MAX.min(lifetime * 2));
        let earlier = state.failure.take().filter(|earlier| at <= earlier.restart_at() + BACKOFF_RESET_TIME);
        let failure = Failure { at, proof, first_at: earlier.map_or(at, |earlier| earlier.first_at), text };
        let delay = context.time().sleep_until(failure.restart_at());
        state.failure.replace(Some(failure));
        if is_ready {
            self.stay_down(context, error, delay).await;
        } else {
            self.stay_down(context, error, until(self.system.ready.requested(), delay)).await;
        }
    }

    /// Whether the program has run for `time_min`, and for twice as long as its last start that failed.
    pub(super) fn has_lasted(&self, time_min: Duration) -> bool {
        self.state().is_running.get() && self.is_proven(self.state().started_at.get(), time_min)
    }

    /// Whether the server has yet to show that it stays up. A worker may exit with 0 in that time.
    pub(super) fn is_suspect(&self) -> bool {
        if self.state().completed.is_requested() {
            return false;
        }
        if !self.is_worker() {
            return !self.has_lasted(UPTIME_MIN);
        }
        let restart_at = self.state().failure.borrow().as_ref().map(Failure::restart_at);
        restart_at.is_some_and(|at| !self.is_proven(at, UPTIME_MIN))
    }

    /// The description of the last failure, if that was after `time`.
    pub(super) fn failure_after(&self, time: Duration) -> Option<String> {
        self.state().failure.borrow().as_ref().filter(|it| it.at > time).map(|it| it.text.clone())
    }

    fn is_proven(&self, since: Duration, time_min: Duration) -> bool {
        let proof = self.state().failure.borrow().as_ref().map_or(Duration::ZERO, |failure| failure.proof);
        self.system.conductor().time().now() >= since + time_min.max(proof)
    }
}

impl Failure {
    /// The delay grows more slowly than Docker's, so that a server is back soon after a fault, while clients still work.
    fn restart_at(&self) -> Duration {
        self.at + ((self.at - self.first_at) / 4).clamp(RESTART_DELAY, DELAY_MAX)
    }
}

/// Docker's longest delay of a restart.
pub(super) const DELAY_MAX: Duration = Duration::from_secs(60);
/// The time that the last start of each server must last.
pub(super) const UPTIME_MIN: Duration = Duration::from_secs(30);
/// The longest time that a start must last after a failure.
pub(super) const UPTIME_MAX: Duration = Duration::from_secs(60);
/// As in Docker, a start of this length resets the delay.
const BACKOFF_RESET_TIME: Duration = Duration::from_secs(10);
