//! The restarts of a server: their delays, and the time that a start must last after one.

use std::time::Duration;

use samestep_guest::RunError;
use samestep_provider_traits::{Providers, TimeProvider};
use samestep_sim::SimContext;

use super::container::Container;
use super::{RESTART_DELAY, exit, until};

/// An end of a server's program, which a restart has followed.
pub(super) struct Exit {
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
        let proof = error.map_or(Duration::ZERO, |_| PROOF_MAX.min((at - state.started_at.get()) * 2));
        let earlier = state.exit.take().filter(|earlier| {
            let restarted_at = earlier.at + earlier.delay();
            error.is_some() && at <= restarted_at + BACKOFF_RESET_TIME
        });
        let exit = Exit { at, proof, first_at: earlier.map_or(at, |earlier| earlier.first_at), text };
        let delay = context.sleep(exit.delay());
        state.exit.replace(Some(exit));
        if is_ready || error.is_none() {
            self.stay_down(context, error, delay).await;
        } else {
            self.stay_down(context, error, until(self.system.ready.requested(), delay)).await;
        }
    }

    /// Whether the program has run for `time_min`, and for twice as long as its last start that failed.
    pub(super) fn has_lasted(&self, time_min: Duration) -> bool {
        let state = self.state();
        let proof = state.exit.borrow().as_ref().map_or(Duration::ZERO, |exit| exit.proof);
        let uptime = self.system.conductor().time().now() - state.started_at.get();
        state.is_running.get() && uptime >= time_min.max(proof)
    }

    /// The description of the last exit that a restart has followed, if that was after `time`.
    pub(super) fn exit_after(&self, time: Duration) -> Option<String> {
        self.state().exit.borrow().as_ref().filter(|exit| exit.at > time).map(|exit| exit.text.clone())
    }
}

impl Exit {
    /// Grows more slowly than Docker's delay, so that a server is back soon after a fault, while clients still work.
    fn delay(&self) -> Duration {
        ((self.at - self.first_at) / 4).clamp(RESTART_DELAY, DELAY_MAX)
    }
}

/// Docker's longest delay of a restart.
pub(super) const DELAY_MAX: Duration = Duration::from_secs(60);
/// The longest time that a start must last.
pub(super) const PROOF_MAX: Duration = Duration::from_secs(60);
/// As in Docker, a start of this length resets the delay.
const BACKOFF_RESET_TIME: Duration = Duration::from_secs(10);
