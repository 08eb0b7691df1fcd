//! The phases of a run: the start, the time with faults, and the final checks.

use std::cell::RefCell;
use std::error::Error;
use std::rc::Rc;
use std::time::Duration;

use samestep_provider_traits::{Providers, TaskProvider, TimeProvider};
use samestep_sim::command::Stage;
use samestep_sim::{SimContext, setup_complete};

use super::commands::Commands;
use super::schedule::Schedule;
use super::{MOMENT, System, until};
use crate::plan::Plan;

#[derive(Clone)]
pub(super) struct Conductor {
    pub(super) system: Rc<System>,
    /// Replaced at the end of a shared start.
    pub(super) schedule: Rc<RefCell<Option<Schedule>>>,
}

impl Conductor {
    /// Returns when the system is ready.
    pub(super) async fn set_up(self, context: SimContext) -> Result<(), Box<dyn Error>> {
        let system = &self.system;
        system.conductor.set(context.clone()).expect("no fault may restart the conductor");
        system.begun.request();
        for container in system.containers() {
            drop(context.task().spawn("health check", container.watch_health()));
        }
        self.complete(Stage::Start).await;
        system.supervisor.end_shared_start();
        if let Some(schedule) = &self.schedule()
            && let Some(first) = schedule.first
        {
            Commands::new(system, schedule).start(first);
            self.complete(Stage::Start).await;
        }
        system.supervisor.begin_faults(context.chaos_time().unwrap_or_default());
        system.ready.request();
        Ok(())
    }

    /// Runs the workload and the final checks.
    pub(super) async fn test(self) -> Result<(), Box<dyn Error>> {
        let system = &self.system;
        let context = system.conductor();
        self.warn_of_late_setup().await;
        let duration = context.chaos_time().unwrap_or_default();
        let healed = context.time().sleep_until(context.time().now() + duration + MOMENT);
        let schedule = self.schedule();
        let mut commands = schedule.as_ref().map(|schedule| Commands::new(system, schedule));
        match &mut commands {
            Some(commands) => _ = until(healed, commands.drive()).await,
            None => healed.await,
        }
        while context.has_late_restart() {
            context.sleep(RESTART_POLL_TIME).await;
        }
        system.supervisor.end_faults();
        system.healed.request();
        if let Some(commands) = &mut commands {
            if commands.ends_by_kill() {
                commands.kill_all().await;
            }
            self.complete(Stage::Recovery).await;
            if commands.has_restarting_host() {
                self.complete(Stage::Stability).await;
            }
            commands.start_last();
        }
        self.complete(Stage::Stability).await;
        system.supervisor.finish();
        system.finished.request();
        Ok(())
    }

    fn schedule(&self) -> Option<Schedule> {
        self.schedule.borrow().clone()
    }

    async fn complete(&self, stage: Stage) {
        self.system.supervisor.complete(stage, self.system.conductor()).await;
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
}

/// The limit of the simulator for the start, and for the end. It is far above the limits of all stages together, whose
/// errors name the service. Replay lines have a hash of it, so it must not change.
pub(super) fn time_max(plan: &Plan) -> Duration {
    plan.timeout() * 11 + Duration::from_secs(314)
}

const RESTART_POLL_TIME: Duration = Duration::from_millis(100);
const LATE_SETUP: &str =
    "a program called `setup_complete` after faults had begun: set `x-samestep.ready` to `setup_complete`";
