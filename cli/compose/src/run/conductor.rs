//! The phases of a run: the start, the time with faults, and the final checks.

use std::error::Error;
use std::future::pending;
use std::rc::Rc;
use std::time::Duration;

use samestep_provider_traits::{Providers, TaskProvider, TimeProvider};
use samestep_sim::{SimContext, setup_complete};

use super::commands::Commands;
use super::container::Container;
use super::restart::{DELAY_MAX, UPTIME_MAX, UPTIME_MIN};
use super::schedule::Schedule;
use super::{LIFETIME_MIN, MOMENT, System, until};
use crate::file::Ready;
use crate::plan::{Plan, Role};

#[derive(Clone)]
pub(super) struct Conductor {
    pub(super) system: Rc<System>,
    pub(super) schedule: Option<Rc<Schedule>>,
    /// Whether this is the search's run without faults.
    pub(super) is_baseline: bool,
}

impl Conductor {
    /// Returns when the system is ready.
    pub(super) async fn set_up(self, context: SimContext) -> Result<(), Box<dyn Error>> {
        let system = &self.system;
        context.share_disk();
        system.conductor.set(context.clone()).expect("no fault may restart the conductor");
        system.begun.request();
        for container in system.containers() {
            drop(context.task().spawn("health check", container.check_first_start()));
        }
        self.limit(self.ready(), || format!("the system is not ready: {}", self.obstacle())).await;
        let unchecked = || self.with_role(Role::Server).filter(|server| server.plan().health.is_none());
        if system.plan.ready() == Ready::Healthy && unchecked().next().is_some() {
            context.sleep(SETTLE_TIME).await;
            for server in unchecked() {
                let complaint = || format!("the system is not ready: {}", failing(&server));
                self.limit(server.stops_failing(), complaint).await;
            }
        }
        self.check_exits().await;
        if let Some(schedule) = &self.schedule {
            let mut commands = Commands::new(system, schedule);
            schedule.first.inspect(|index| commands.start(*index));
            self.wait_for_commands(&commands).await;
        }
        context.providers().print_line("the system is ready, and faults begin");
        system.ready.request();
        Ok(())
    }

    /// Runs the workload and the final checks.
    pub(super) async fn test(self) -> Result<(), Box<dyn Error>> {
        let system = &self.system;
        let context = system.conductor();
        self.warn_of_late_setup().await;
        for server in self.with_role(Role::Server).filter(|_| self.is_baseline) {
            drop(context.task().spawn("baseline", server.watch_baseline()));
        }
        let duration = context.chaos_time().unwrap_or_default();
        let healed = context.time().sleep_until(context.time().now() + duration + MOMENT);
        if let Some(schedule) = &self.schedule {
            let mut commands = Commands::new(system, schedule);
            until(healed, commands.drive()).await;
            if commands.ends_by_kill() {
                commands.kill_all().await;
            }
            self.wait_for_commands(&commands).await;
            self.wait_for_services().await;
            if commands.has_restarting_host() {
                self.watch_last_starts().await;
            }
            commands.start_last();
            self.wait_for_commands(&commands).await;
        } else {
            self.watch_clients(duration).await;
            healed.await;
            self.wait_for_services().await;
            if self.with_role(Role::Client).next().is_none() {
                context.sleep(RECOVERY_TIME).await;
            }
        }
        self.watch_last_starts().await;
        self.wait_for_health().await;
        self.with_role(Role::Server).for_each(|server| server.record_batches());
        system.finished.request();
        self.check_exits().await;
        Ok(())
    }

    async fn ready(&self) {
        if self.system.plan.ready() == Ready::SetupComplete {
            setup_complete().await;
        }
        for container in self.system.containers() {
            if let Some(latch) = self.awaited(&container) {
                until(container.state().completed.requested(), latch.requested()).await;
            }
        }
    }

    /// The state that a container must reach before faults begin.
    fn awaited<'a>(&self, container: &'a Container) -> Option<&'a super::Latch> {
        let (plan, state) = (container.plan(), container.state());
        match plan.role {
            Role::Client => None,
            Role::Job => Some(&state.completed),
            _ if plan.health.is_some() && self.system.plan.ready() == Ready::Healthy => Some(&state.healthy),
            _ => Some(&state.started),
        }
    }

    /// The reason why the system is not ready.
    fn obstacle(&self) -> String {
        let has_error = |container: &Container| container.state().error.borrow().is_some();
        let is_late =
            |container: &Container| self.awaited(container).is_some_and(|latch| !latch.is_requested());
        let describe = |container: Container| {
            let name = &container.plan().name;
            match container.plan().role {
                _ if !container.state().started.is_requested() => {
                    format!("{name} waits for its `depends_on`")
                }
                _ if has_error(&container) => failing(&container),
                Role::Job => format!("{name} has not completed"),
                _ => format!("{name} is not healthy: {}", container.symptom()),
            }
        };
        let obstacles = self.system.containers().filter(|it| is_late(it) || has_error(it));
        let reasons: Vec<String> = obstacles.map(describe).collect();
        if reasons.is_empty() { NO_SETUP.to_owned() } else { reasons.join("; ") }
    }

    async fn warn_of_late_setup(&self) {
        let is_sent = until(async {}, setup_complete()).await.is_some();
        if !is_sent && self.system.plan.settings.ready.is_none() {
            let providers = self.system.conductor().providers();
            drop(self.system.conductor().task().spawn("late setup", async move {
                setup_complete().await;
                providers.warn(LATE_SETUP, LATE_SETUP);
            }));
        }
    }

    /// A client that has ended cannot notice the effects of later faults.
    async fn watch_clients(&self, duration: Duration) {
        let (context, plan) = (self.system.conductor(), &self.system.plan);
        context.sleep(duration / 10).await;
        if self.unfinished_client().is_some() {
            plan.has_lasting_client.get_or_init(|| ());
        }
        context.sleep(duration / 2 - duration / 10).await;
        if self.unfinished_client().is_none() && plan.needs_lasting_client() {
            context.providers().warn(EARLY_END, EARLY_END);
        }
    }

    fn unfinished_client(&self) -> Option<Container> {
        self.with_role(Role::Client).find(|client| !client.state().completed.is_requested())
    }

    /// Waits until the clients have ended, and the servers are healthy again.
    async fn wait_for_services(&self) {
        let clients = async {
            while let Some(client) = self.unfinished_client() {
                client.state().completed.requested().await;
            }
        };
        let name = || self.unfinished_client().map(|client| client.plan().name.clone()).unwrap_or_default();
        self.limit(clients, || {
            format!("the client {} has not ended, although all faults are healed", name())
        })
        .await;
        self.wait_for_health().await;
    }

    async fn wait_for_health(&self) {
        for server in self.with_role(Role::Server) {
            let complaint = || {
                format!(
                    "{} is not healthy, although all faults are healed: {}",
                    server.plan().name,
                    server.symptom()
                )
            };
            self.limit(server.recovered(), complaint).await;
        }
    }

    /// Gives a server that fails late in its start, such as after a replay of its log, the time to do so.
    async fn watch_last_starts(&self) {
        let context = self.system.conductor();
        context.sleep(SETTLE_TIME).await;
        let servers =
            || self.with_role(Role::Server).filter(|server| !server.state().completed.is_requested());
        let Some(last_start) = servers().map(|server| server.state().started_at.get()).max() else { return };
        context.time().sleep_until(last_start + UPTIME_MIN).await;
        let deadline = context.time().now() + self.system.plan.timeout();
        let mut suspects: Vec<Container> = servers().collect();
        loop {
            suspects.retain(Container::is_suspect);
            if suspects.is_empty() {
                return;
            }
            if let Some(complaint) = suspects.iter().find_map(|server| crash_loop(server, deadline)) {
                return self.fail_at_timeout(&complaint).await;
            }
            context.sleep(LIFETIME_MIN).await;
        }
    }

    /// Fails the run if a server is gone, or ends right after each restart.
    async fn check_exits(&self) {
        for server in self.with_role(Role::Server) {
            let Some(objection) = server.objection_to_exit() else { continue };
            let name = &server.plan().name;
            if server.state().completed.is_requested() {
                return self.fail(format!("{name} exited with code 0, although {objection}")).await;
            }
            self.limit(server.stays_up(), || {
                format!("{name} keeps exiting with code 0, although {objection}")
            })
            .await;
        }
    }

    async fn wait_for_commands(&self, commands: &Commands<'_>) {
        self.limit(commands.ended(), || {
            format!("{} has not ended, although no fault acts", commands.oldest())
        })
        .await;
    }

    /// Fails the run if `work` exceeds the project's timeout.
    async fn limit(&self, work: impl Future<Output = ()>, complaint: impl FnOnce() -> String) {
        let context = self.system.conductor();
        let began_at = context.time().now();
        if until(context.sleep(self.system.plan.timeout()), work).await.is_none() {
            // A crash loop is the likely reason why anything else is late.
            let mut servers = self.with_role(Role::Server).filter(|_| self.system.ready.is_requested());
            let cause = servers.find_map(|server| crash_loop(&server, began_at));
            self.fail_at_timeout(&cause.unwrap_or_else(complaint)).await;
        }
    }

    async fn fail_at_timeout(&self, complaint: &str) {
        self.fail(format!("{complaint} (`x-samestep.timeout` is {:?})", self.system.plan.timeout())).await;
    }

    /// Never returns.
    async fn fail(&self, message: String) {
        self.system.conductor().fail(message);
        pending::<()>().await;
    }

    fn with_role(&self, role: Role) -> impl Iterator<Item = Container> {
        self.system.containers().filter(move |container| container.plan().role == role)
    }
}

/// The complaint about a server that has failed after `time`, and has not stayed up since.
fn crash_loop(server: &Container, time: Duration) -> Option<String> {
    let failure = server.failure_after(time).filter(|_| server.is_suspect())?;
    Some(format!("{} is in a crash loop, although no fault acts: {failure}", server.plan().name))
}

fn failing(container: &Container) -> String {
    let error = container.state().error.borrow().as_ref().map(|error| format!(": {error}"));
    format!("{} keeps failing{}", container.plan().name, error.unwrap_or_default())
}

/// The limit of the simulator for the start, and for the steps after the faults.
pub(super) fn time_max(plan: &Plan) -> Duration {
    let last_starts = SETTLE_TIME + UPTIME_MIN + DELAY_MAX + UPTIME_MAX;
    plan.timeout() * STEPS_MAX + RECOVERY_TIME + last_starts * 2
}

/// More than the number of steps after the faults, each of which has the project's timeout.
const STEPS_MAX: u32 = 11;
/// The time for the start of a server that has no health check.
const SETTLE_TIME: Duration = Duration::from_secs(2);
/// The time in which a system without clients can check itself after the faults.
const RECOVERY_TIME: Duration = Duration::from_secs(10);
const NO_SETUP: &str =
    "no program has called `setup_complete`. If none is meant to, set `x-samestep.ready` to `healthy`";
const LATE_SETUP: &str =
    "a program called `setup_complete` after faults had begun: set `x-samestep.ready` to `setup_complete`";
const EARLY_END: &str = "in some runs, the clients ended in the first half of the faults: let them work for $SAMESTEP_FAULT_SECONDS, \
    or lower `x-samestep.duration`";
