//! Detects crash loops in the boots of one restarting server. This is a state machine without access to the world.

use std::time::Duration;

/// The faults of a run at one time.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Conditions {
    /// Time since the start of the run.
    pub(super) now: Duration,
    /// Number of faults that have taken effect.
    pub(super) faults: u64,
    /// Whether a fault keeps any member down or paused, or shuts it down.
    pub(super) has_outage: bool,
    pub(super) healed_at: Option<Duration>,
}

impl Conditions {
    /// Whether faults are healed, and the system has had time to recover from them.
    fn is_settled(&self) -> bool {
        self.healed_at.is_some_and(|at| self.faults == 0 || self.now >= at.saturating_add(SETTLE_TIME))
    }
}

/// The boots of one server.
#[derive(Debug, Default)]
pub(super) struct Boots {
    count: u32,
    failures: u32,
    /// Number of the last boots that all failed while no fault acted.
    unexplained: u32,
    /// The conditions at the start of the last boot.
    started: Conditions,
    /// The start of the last boot before which a new fault had acted.
    disturbed_at: Option<Duration>,
    /// The time at which the last boot failed.
    failed_at: Option<Duration>,
    /// The time that a boot must stay up to show that the server has recovered. `None` without a recent failure.
    proof: Option<Duration>,
    last_error: String,
}

impl Boots {
    pub(super) fn handle_start(&mut self, conditions: Conditions) {
        if self.failed_at.take().is_none() {
            // A fault ended the previous boot.
            self.unexplained = 0;
        }
        if conditions.faults > self.started.faults {
            self.disturbed_at = Some(conditions.now);
        }
        self.count += 1;
        self.started = conditions;
    }

    pub(super) fn handle_success(&mut self) {
        self.unexplained = 0;
        self.proof = None;
    }

    pub(super) fn handle_failure(&mut self, conditions: Conditions, error: String) {
        let is_explained = self.is_explained(conditions);
        let lifetime = conditions.now.saturating_sub(self.started.now);
        let is_under_faults = is_explained && self.started.healed_at.is_none();
        let proof_max = if is_under_faults { PROOF_UNDER_FAULTS_MAX } else { PROOF_MAX };
        self.proof = Some(lifetime.saturating_mul(2).saturating_add(PROOF_MIN).min(proof_max));
        self.unexplained = if is_explained || lifetime > LIFETIME_MAX { 0 } else { self.unexplained + 1 };
        self.failures += 1;
        self.failed_at = Some(conditions.now);
        self.last_error = error;
    }

    /// Whether a fault can be the cause of a failure of the last boot.
    fn is_explained(&self, conditions: Conditions) -> bool {
        if self.started.is_settled() {
            return false;
        }
        let is_recent = |at: Duration| self.started.now < at.saturating_add(SETTLE_TIME);
        let is_recovering = (conditions.healed_at.is_some() && conditions.faults > 0)
            || self.disturbed_at.is_some_and(is_recent);
        let has_outage = self.started.has_outage || conditions.has_outage;
        is_recovering || has_outage || conditions.faults > self.started.faults
    }

    pub(super) const fn is_looping(&self) -> bool {
        self.unexplained >= FAILURES_MIN
    }

    /// Whether the server has failed, and has not stayed up for long enough since.
    pub(super) fn is_suspect(&self, now: Duration) -> bool {
        let uptime = now.saturating_sub(self.started.now);
        self.proof.is_some_and(|proof| self.failed_at.is_some() || uptime < proof)
    }

    /// Whether the last boot that ended has failed while no fault acted.
    pub(super) const fn has_unexplained_failure(&self) -> bool {
        self.unexplained > 0
    }

    /// The time at which the last boot failed. `None` if it has not.
    pub(super) const fn failed_at(&self) -> Option<Duration> {
        self.failed_at
    }

    /// A sentence about the crash loop of the server `name`.
    pub(super) fn describe(&self, name: &str) -> String {
        let Self { count, failures, unexplained, last_error, .. } = self;
        format!(
            "{name} is in a crash loop: {failures} of its {count} boots failed, the last {unexplained} while no \
             fault acted; last error: {last_error}"
        )
    }
}

/// Number of unexplained failures in a row that make a crash loop.
const FAILURES_MIN: u32 = 3;
/// A boot that lasts longer is no part of a crash loop.
const LIFETIME_MAX: Duration = Duration::from_secs(600);
/// Time in which earlier faults still explain a failure. For example, a peer may still be starting.
pub(super) const SETTLE_TIME: Duration = Duration::from_secs(15);
const PROOF_MIN: Duration = Duration::from_secs(1);
const PROOF_MAX: Duration = Duration::from_secs(60);
/// Lower than [`PROOF_MAX`], because many runs with faults have such a failure and would pay for the wait.
const PROOF_UNDER_FAULTS_MAX: Duration = Duration::from_secs(5);
