//! The end of a run, after its last check: suspects of a crash loop boot again, and then the servers shut down.
//!
//! No task drives these stages. So a run in which no server needs them has no further event.

use std::time::Duration;

use samestep_provider_traits::workload::Role;

use super::{Cluster, Stage};
use crate::failure::Failure;
use crate::failure::record::Record;
use crate::kernel::time::SimTime;
use crate::world::{SimWorld, Span, enter};

/// The stages that follow the main task of a run.
#[derive(Debug)]
pub(crate) struct Ending {
    cluster: Cluster,
}

impl Cluster {
    /// Ends the test, and returns the remaining stages. If no server is suspect, requests the shutdown at once.
    pub(crate) fn end_test(&self) -> Ending {
        if self.world().is_some_and(|world| self.suspects(&world).next().is_some()) {
            self.shared.stage.set(Stage::Probation);
        } else {
            self.begin_shutdown();
        }
        Ending { cluster: self.clone() }
    }

    fn begin_shutdown(&self) {
        if self.shared.judges_servers {
            self.shared.stage.set(Stage::Shutdown);
        }
        self.request_shutdown();
    }

    /// The servers that may be in a crash loop.
    fn suspects(&self, world: &SimWorld) -> impl Iterator<Item = usize> {
        let now = world.now();
        (0..self.len()).filter(move |index| self.shared.members[*index].boots.borrow().is_suspect(now))
    }

    /// The time that the server has for its shutdown. `None` if it has ended, or does not listen to the request.
    fn shutdown_time(&self, world: &SimWorld, index: usize) -> Option<Duration> {
        let running = self.shared.members[index].running.borrow();
        let listens = running.as_ref().is_some_and(|running| running.context.has_read_shutdown());
        if !listens || !self.is_judged(index) {
            return None;
        }
        match enter(world.shared.id, |core| core.programs.grace(self.node(index))) {
            Some(grace) => Some(grace.min(GRACE_MAX) + SHUTDOWN_TIME),
            None => self.is_unfinished(index).then_some(SHUTDOWN_TIME),
        }
    }
}

impl Ending {
    /// Runs the stages. `events_max` limits the number of events of the whole run.
    pub(crate) fn finish(self, world: &SimWorld, events_max: u64) {
        let stages = Stages { cluster: &self.cluster, world, events_max };
        if self.cluster.shared.stage.get() == Stage::Probation {
            stages.probation();
            if stages.must_stop() {
                return;
            }
            self.cluster.begin_shutdown();
            // An error in the instant of the request fails the run, as it does without a probation.
            world.shared.run_span(Span { limit: world.time(), events: events_max });
        }
        // Each server that looped during the start has recovered.
        let restarts = |index: &usize| self.cluster.shared.members[*index].plan.restart_delay().is_some();
        (0..self.cluster.len())
            .filter(restarts)
            .for_each(|index| self.cluster.forget_crash_loop(world, index));
        stages.shutdown();
    }
}

struct Stages<'a> {
    cluster: &'a Cluster,
    world: &'a SimWorld,
    events_max: u64,
}

impl Stages<'_> {
    /// Boots the suspects until each has stayed up or is in a crash loop.
    fn probation(&self) {
        let Self { cluster, world, .. } = *self;
        let deadline = world.time().after(PROBATION_TIME);
        while cluster.suspects(world).next().is_some() && world.time() < deadline {
            cluster.suspects(world).for_each(|index| self.boot_if_due(index));
            self.advance(world.time().after(PROBATION_STEP));
            if self.must_stop() {
                return;
            }
        }
        for index in cluster.suspects(world) {
            if cluster.shared.members[index].boots.borrow().has_unexplained_failure() {
                cluster.report_crash_loop(world, index);
            }
        }
    }

    fn boot_if_due(&self, index: usize) {
        let member = &self.cluster.shared.members[index];
        let delay = member.plan.restart_delay().unwrap_or_default().clamp(DELAY_MIN, DELAY_MAX);
        let failed_at = member.boots.borrow().failed_at();
        if failed_at.is_some_and(|at| self.world.now() >= at.saturating_add(delay)) {
            self.cluster.bring_up(index);
        }
    }

    /// Waits for the servers that listen to the request to shut down.
    fn shutdown(&self) {
        let Self { cluster, world, .. } = *self;
        let start = world.time();
        // A limit never shrinks, so a server keeps its time after its program has ended.
        let mut limits = vec![Duration::ZERO; cluster.len()];
        let mut is_late = vec![false; cluster.len()];
        while !self.must_stop() {
            let mut deadlines = Vec::new();
            for index in 0..cluster.len() {
                let Some(time) = cluster.shutdown_time(world, index).filter(|_| !is_late[index]) else {
                    continue;
                };
                limits[index] = limits[index].max(time);
                let deadline = start.after(limits[index]);
                if world.time() < deadline {
                    deadlines.push(deadline);
                    continue;
                }
                is_late[index] = true;
                let error = format!("it still ran {:?} after the request to shut down", limits[index]);
                cluster.report_shutdown_error(world, index, &error);
            }
            let Some(deadline) = deadlines.into_iter().min() else { return };
            if !world.has_failed() {
                self.advance(deadline);
            }
        }
    }

    fn must_stop(&self) -> bool {
        self.world.has_failed() || self.world.is_spinning() || self.world.trace_count() >= self.events_max
    }

    /// Runs the world until `limit`, or until a task ends.
    fn advance(&self, limit: SimTime) {
        let world = self.world;
        if !world.shared.run_span(Span { limit, events: self.events_max }) && !self.must_stop() {
            world.run_until(limit);
        }
        self.demote_failures();
        if world.is_spinning() && world.trace_count() < self.events_max {
            self.report_livelock();
        }
    }

    /// Turns errors and panics into verdicts of this stage. Failed checks, and errors of no member, remain failures.
    fn demote_failures(&self) {
        let (panics, errors) = enter(self.world.shared.id, |core| {
            let remains = |it: &Record| matches!(it.failure, Failure::Check { .. }) || it.origin.is_none();
            let (kept, errors): (Vec<_>, Vec<_>) = core.failures.drain(..).partition(remains);
            core.failures = kept;
            (std::mem::take(&mut core.panics), errors)
        });
        for panic in panics {
            match panic.node.and_then(|node| self.cluster.index_of_node(node)) {
                Some(index) => self.report(Some(index), &panic.to_string()),
                None => self.world.fail(Failure::Panic(panic)),
            }
        }
        for (node, error) in errors.into_iter().filter_map(|record| record.origin) {
            self.report(self.cluster.index_of_node(node), &error);
        }
    }

    fn report_livelock(&self) {
        const ERROR: &str = "tasks wake themselves or each other without end";
        let is_shutdown = self.cluster.shared.stage.get() == Stage::Shutdown;
        let is_awaited = |index: &usize| self.cluster.shutdown_time(self.world, *index).is_some();
        let index = (0..self.cluster.len()).find(is_awaited).filter(|_| is_shutdown);
        self.report(index, ERROR);
    }

    fn report(&self, index: Option<usize>, error: &str) {
        let cluster = self.cluster;
        match index {
            // The work of the clients is over. Their remaining tasks fail when the servers leave.
            Some(index) if cluster.peer(index).role == Role::Client => {}
            Some(index) if cluster.shared.stage.get() == Stage::Shutdown => {
                cluster.report_shutdown_error(self.world, index, error);
            }
            Some(index) => {
                cluster.report_late_error(self.world, index, "after the last check of the test", error);
            }
            None => {
                let message = format!("the run failed after the last check of the test: {error}");
                enter(self.world.shared.id, |core| core.diagnostics.warn("late error of the run", &message));
            }
        }
    }
}

/// Time for the shutdown of a plain task. A server with a program has this time in addition to its grace period.
const SHUTDOWN_TIME: Duration = Duration::from_secs(5);
/// Bounds the run if a program ignores SIGTERM and has an endless grace period.
pub(crate) const GRACE_MAX: Duration = Duration::from_secs(3_600);
const PROBATION_TIME: Duration = Duration::from_secs(120);
const PROBATION_STEP: Duration = Duration::from_millis(100);
/// Bounds of the delay of a restart in the probation. They limit its cost, and leave time for several boots.
const DELAY_MIN: Duration = Duration::from_secs(1);
const DELAY_MAX: Duration = Duration::from_secs(20);
