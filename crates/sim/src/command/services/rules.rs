//! Judges one run of a Compose file. This is a state machine without access to the world.
//!
//! 1. Clients, jobs and commands must end with 0.
//! 2. A server must not end, unless a fault, a request to stop or its restart policy covers that. Once the system is
//!    ready, the policy covers an error only after a fault or a refused connection. It never covers a signal such as SIGSEGV.
//! 3. After the faults, each server must be up and healthy for 30 s in a row. They must begin within the timeout.
//!    A short run waits that long only if a server has exited.
//!
//! The fourth rule is about a whole search: see [`Evidence`](crate::scenario::supervisor::evidence::Evidence).

use std::time::Duration;

use super::process::{Process, Role, State};
use super::violation::{Obstacle, Violation};
use crate::scenario::supervisor::SETTLE_TIME;

/// A part of a run. Each but the one with faults must be complete within the timeout.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Stage {
    /// Complete when the system is ready.
    #[default]
    Start,
    /// Complete at once. Faults act until the next stage begins.
    Faults,
    /// Complete when clients and commands have ended, and servers are healthy.
    Recovery,
    /// As [`Self::Recovery`], and the servers have stayed up.
    Stability,
}

#[derive(Debug, Default)]
pub(super) struct Rules {
    /// The services, and then the commands so far.
    pub(super) processes: Vec<Process>,
    pub(super) timeout: Duration,
    /// `Some` if a call of `setup_complete` replaces the health checks of the start. It says whether the call has come.
    pub(super) has_setup: Option<bool>,
    pub(super) stage: Stage,
    pub(super) stage_began_at: Duration,
    pub(super) healed_at: Duration,
    /// The last time at which a service had its first start, or first became healthy, or a process had its last exit.
    pub(super) progressed_at: Duration,
    /// The beginning of the workload, if the run is short.
    pub(super) short_since: Option<Duration>,
}

/// The state of one process with regard to a stage.
enum Progress {
    Done,
    /// It has been well since this time, but not for long enough.
    Settling(Duration),
    Blocked(Obstacle),
}

impl Rules {
    /// Returns whether the current stage is complete. A violation of the first two rules has the index of its process.
    #[expect(clippy::result_large_err, reason = "a violation ends its run")]
    pub(super) fn judge(&self, now: Duration) -> Result<bool, (Violation, Option<usize>)> {
        for (index, process) in self.processes.iter().enumerate() {
            if let Some(violation) = self.violation_of(process) {
                return Err((violation, Some(index)));
            }
        }
        let deadline = self.stage_began_at + self.timeout;
        let ends_early = self.ends_early();
        let mut obstacles = Vec::new();
        for process in &self.processes {
            let obstacle = match self.progress_of(process, now, ends_early) {
                Progress::Done => continue,
                // Its next exit can explain why the others are late.
                Progress::Settling(since) if since <= deadline => return Ok(false),
                Progress::Settling(_) => trouble(process, now),
                Progress::Blocked(obstacle) => obstacle,
            };
            obstacles.push((process.policy.name.clone(), obstacle));
        }
        if obstacles.is_empty() && self.has_setup != Some(false) {
            return Ok(true);
        }
        if now < deadline {
            return Ok(false);
        }
        obstacles.sort_by_key(|(_, obstacle)| obstacle.rank());
        let timeout = self.timeout;
        if self.stage == Stage::Start {
            return Err((Violation::NotReady { obstacles, timeout }, None));
        }
        let (name, obstacle) = obstacles.swap_remove(0);
        Err((Violation::Late { name, obstacle, timeout }, None))
    }

    /// Whether the run is short, and nothing suggests that a server would fail later. It then ends as soon as the servers
    /// have recovered, and without their shutdown.
    pub(super) fn ends_early(&self) -> bool {
        let Some(since) = self.short_since else { return false };
        let is_suspect = |process: &Process| {
            let end = process.last_end.as_ref().filter(|end| end.at >= since);
            matches!(process.policy.role, Role::Server | Role::Job)
                && end.is_some_and(|end| !(end.exit.is_success() && process.is_job()))
        };
        !self.processes.iter().any(is_suspect)
    }

    fn violation_of(&self, process: &Process) -> Option<Violation> {
        let name = || process.policy.name.clone();
        if let Some(error) = process.detected_error.clone() {
            return Some(Violation::Detected { name: name(), error });
        }
        if let Some(attempts) = process.health.given_up.filter(|_| self.stage == Stage::Start) {
            return Some(Violation::GivenUp {
                name: name(),
                attempts,
                symptom: process.health.symptom.clone(),
            });
        }
        let end = process.last_end.as_ref().filter(|end| process.state == State::Ended && !end.is_excused)?;
        if !end.exit.is_success() {
            return Some(Violation::Exit { name: name(), exit: end.exit.clone() });
        }
        let need = process.need().filter(|_| process.policy.role == Role::Server)?;
        Some(Violation::Gone { name: name(), need })
    }

    fn progress_of(&self, process: &Process, now: Duration, ends_early: bool) -> Progress {
        match (self.stage, process.policy.role, process.state) {
            (Stage::Faults, ..)
            | (_, _, State::Ended)
            | (_, Role::Command, State::Down)
            | (Stage::Start, Role::Client, _) => Progress::Done,
            (_, Role::Client | Role::Command, _) => Progress::Blocked(trouble(process, now)),
            (Stage::Start, ..) => self.progress_in_start(process, now),
            (_, Role::TemplateHost, _) => Progress::Done,
            (Stage::Stability, ..) if !ends_early => self.progress_after_healing(process, now, UPTIME_MIN),
            // A server that cannot read its files exits soon after its start.
            (Stage::Stability, Role::Server, State::Running)
                if !process.is_job() && now < process.started_at + SETTLE_TIME =>
            {
                Progress::Settling(process.started_at)
            }
            (Stage::Recovery | Stage::Stability, ..) => {
                self.progress_after_healing(process, now, Duration::ZERO)
            }
        }
    }

    fn progress_in_start(&self, process: &Process, now: Duration) -> Progress {
        let is_done = if process.is_job() {
            process.has_succeeded
        } else if let Some(has_setup) = self.has_setup {
            // A service that fails can be the reason why the call does not come.
            process.state != State::New && (has_setup || recent_failure(process, now).is_none())
        } else if process.policy.health_check.is_some() {
            process.health.has_passed
        } else if process.policy.role == Role::Server && process.state == State::Running {
            return settling(process.started_at.max(self.progressed_at), SETTLE_TIME, now);
        } else {
            process.policy.role == Role::TemplateHost && process.state != State::New
        };
        if is_done { Progress::Done } else { Progress::Blocked(trouble(process, now)) }
    }

    /// The process must be well for `time`.
    fn progress_after_healing(&self, process: &Process, now: Duration, time: Duration) -> Progress {
        let blocked = || Progress::Blocked(trouble(process, now));
        if process.is_job() {
            // It starts again after each success, so only an error interrupts it.
            return process
                .calm_since
                .map_or_else(blocked, |since| settling(since.max(self.healed_at), time, now));
        }
        match (process.state, process.policy.health_check, process.health.passing) {
            (State::Running, None, _) => settling(process.started_at.max(self.healed_at), time, now),
            // The last check must also follow the work of the clients.
            (State::Running, Some(_), Some((first, last)))
                if !time.is_zero() && last < self.progressed_at =>
            {
                Progress::Settling(first)
            }
            (State::Running, Some(_), Some((first, last))) => settling(first, time, last),
            _ => blocked(),
        }
    }
}

fn settling(since: Duration, time: Duration, now: Duration) -> Progress {
    if now >= since + time { Progress::Done } else { Progress::Settling(since) }
}

/// The reason why a process is not done.
fn trouble(process: &Process, now: Duration) -> Obstacle {
    if process.state == State::New {
        return Obstacle::Unstarted;
    }
    if let Some(failure) = recent_failure(process, now) {
        return failure;
    }
    let role = process.policy.role;
    if matches!(role, Role::Server | Role::TemplateHost) && process.policy.health_check.is_some() {
        return Obstacle::Unhealthy(process.health.symptom.clone());
    }
    Obstacle::Unended { is_client: role == Role::Client, last_words: process.last_words() }
}

/// Its last exit, unless it has stayed up since.
fn recent_failure(process: &Process, now: Duration) -> Option<Obstacle> {
    let end = process.last_end.as_ref().filter(|end| !(end.exit.is_success() && process.is_job()))?;
    let has_stayed_up = process.state == State::Running && now >= process.started_at + UPTIME_MIN;
    (!has_stayed_up).then(|| Obstacle::Failing(end.exit.clone()))
}

const UPTIME_MIN: Duration = Duration::from_secs(30);
