//! The life of a container: its start order, its program, and the next step after each exit.

use std::any::Any;
use std::cell::{Cell, RefCell};
use std::future::pending;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use samestep_guest::service::{Service, Tracer};
use samestep_guest::{Debugger, Program};
use samestep_provider_traits::TimeProvider;
use samestep_sim::SimContext;
use samestep_sim::command::{Exit, Role};

use super::exit::Running;
use super::upgrade::Upgrades;
use super::{Latch, System, until};
use crate::file::Condition;
use crate::plan::{ContainerPlan, User};

#[derive(Clone)]
pub(super) struct Container {
    pub(super) system: Rc<System>,
    pub(super) index: usize,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) handle: samestep_guest::Container,
    /// The context of the latest boot.
    pub(super) context: RefCell<Option<SimContext>>,
    /// Its program has started, and the hooks of that start have run.
    pub(super) started: Latch,
    pub(super) healthy: Latch,
    /// Its program has exited with 0.
    pub(super) succeeded: Latch,
    /// Its program has exited, and does not start again.
    pub(super) ended: Latch,
    pub(super) is_running: Cell<bool>,
    /// Number of times that its program has ended or was killed.
    pub(super) end_count: Cell<u32>,
    pub(super) observers: RefCell<Observers>,
    pub(super) upgrades: Upgrades,
}

/// The observers of the main program of a container.
#[derive(Clone, Default)]
pub(super) struct Observers {
    pub(super) tracer: Option<Tracer>,
    pub(super) debugger: Option<Arc<Debugger>>,
}

/// Marks a container as running, until its program ends or a crash drops its task.
struct RunningMark<'a>(&'a State);

impl Container {
    /// The plan of the container's current version.
    pub(super) fn plan(&self) -> &ContainerPlan {
        self.system.plan.containers[self.index].at_version(self.state().upgrades.get().version)
    }

    pub(super) fn state(&self) -> &State {
        &self.system.states[self.index]
    }

    /// Runs the container for one boot of its node, until that is asked to shut down.
    pub(super) async fn boot(self, context: SimContext) {
        let (state, supervisor) = (self.state(), &self.system.supervisor);
        let is_stopped = || self.plan().role == Role::Server && context.shutdown().is_requested();
        state.context.replace(Some(context.clone()));
        supervisor.handle_boot(self.index);
        self.upgrade_if_due(&context).await;
        self.wait_for_turn().await;
        while !state.ended.is_requested() {
            let exit = self.run_main(&context).await;
            if self.is_held() {
                break;
            }
            if is_stopped() {
                return supervisor.handle_stop(self.index, &exit);
            }
            if exit.is_success() {
                state.succeeded.request();
            }
            match supervisor.handle_exit(self.index, exit) {
                Some(time) => {
                    _ = until(context.shutdown().requested(), context.time().sleep_until(time)).await;
                }
                None => state.ended.request(),
            }
            // An inspection or a shutdown may have begun during the delay of a restart.
            if self.is_held() || is_stopped() {
                break;
            }
        }
        context.shutdown().requested().await;
    }

    /// The first program of the container, with all its settings. With `has_init`, it is not process 1.
    pub(super) fn program(&self, words: &[String], has_init: bool) -> Program {
        let plan = self.plan();
        let mut mounts = plan.mounts.clone();
        for (_, tmpfs) in
            mounts.iter_mut().filter(|mount| !mount.is_shared).filter_map(|mount| mount.remote.as_mut())
        {
            tmpfs.push(self.state().end_count.get().to_string());
        }
        let conductor = self.system.conductor();
        let volumes = (0..self.system.plan.volumes.len()).map(|index| conductor.volume(index));
        let disks = [*conductor.storage()].into_iter().chain(volumes);
        let Observers { tracer, debugger } = self.state().observers.borrow().clone();
        let mut binds = plan.root.binds.clone();
        binds.extend(self.state().upgrades.get().binds.clone());
        let service = Service {
            tracer,
            debugger: debugger.map(|it| it as _),
            binds: binds.into_iter().collect(),
            hard_links: Arc::clone(&self.system.plan.hard_links),
            mounts,
            remote_disks: disks.map(|disk| Rc::new(disk) as Rc<dyn Any>).collect(),
            stop_signal: plan.stop_signal,
            memory_limit: plan.service.memory_limit,
            has_init,
            is_server: plan.role == Role::Server,
            counts_delays: self.system.plan.delay_max.is_some(),
            domain_name: plan.service.domainname.clone(),
            ..self.service_of(&plan.user)
        };
        let host_name = plan.service.hostname.as_ref().unwrap_or(&plan.name);
        let mut program = Program::executable(&words[0])
            .args(&words[1..])
            .service(service)
            .host_name(host_name)
            .env("HOSTNAME", host_name)
            .env("SAMESTEP_FAULT_SECONDS", self.workload_time().as_secs().to_string())
            .current_dir(&plan.directory)
            .user(&plan.user.name, plan.user.id)
            .compute_limit(COMPUTE_LIMIT)
            .container(&self.state().handle);
        if plan.service.allows_rings {
            program = program.io_uring();
        }
        if let Some(image) = &plan.root.image {
            program = program.root(&image.root);
        }
        plan.environment.iter().fold(program, |program, (name, value)| program.env(name, value))
    }

    /// A program that runs beside the first one. If `syncs_changes`, no power cut loses its changes.
    pub(super) fn command(&self, path: impl Into<PathBuf>, syncs_changes: bool) -> Program {
        self.command_of(&self.plan().user, path, syncs_changes)
    }

    /// As [`Self::command`], with the groups of `user`.
    pub(super) fn command_of(&self, user: &User, path: impl Into<PathBuf>, syncs_changes: bool) -> Program {
        let service = Service { syncs_changes, ..self.service_of(user) };
        Program::executable(path).service(service).compute_limit(COMPUTE_LIMIT)
    }

    /// A program that starts before readiness cannot know whether its run is short, so it gets at least the full length.
    fn workload_time(&self) -> Duration {
        let (length, full) = (self.system.supervisor.short_length(), self.system.plan.duration());
        length.filter(|length| self.plan().starts_when_ready || *length > full).unwrap_or(full)
    }

    fn service_of(&self, user: &User) -> Service {
        let added_groups = self.plan().added_groups.clone();
        Service { is_compose: true, group: user.group, added_groups, ..Service::default() }
    }

    /// Whether an inspection keeps the program down once it has ended. Other servers than the inspected one restart.
    fn is_held(&self) -> bool {
        self.system
            .inspected
            .get()
            .is_some_and(|index| index == self.index || !self.plan().is_restarting_server())
    }

    /// As in Docker, the order matters only for the first start.
    async fn wait_for_turn(&self) {
        self.system.begun.requested().await;
        if self.plan().starts_when_ready {
            self.system.ready.requested().await;
        }
        for other in self.system.containers() {
            match self.plan().service.depends_on.get(&other.plan().service.name) {
                Some(Condition::Started) if !self.state().started.is_requested() => {
                    other.state().started.requested().await;
                    self.system.conductor().sleep(START_TIME).await;
                }
                Some(Condition::Healthy) => other.state().healthy.requested().await,
                Some(Condition::Completed) => other.state().succeeded.requested().await,
                _ => {}
            }
        }
    }

    async fn run_main(&self, context: &SimContext) -> Exit {
        let (plan, state) = (self.plan(), self.state());
        let mut program = self
            .program(&plan.words, plan.service.has_init)
            .stop_when(self.clone().stop_turn(context.shutdown().requested()));
        if let Some(grace) = plan.service.stop_grace_period {
            program = program.grace(grace);
        }
        let mut running = Running::start(&self.system.supervisor, self.index, plan.role == Role::Server);
        if self.system.plan.delay_max.is_some() {
            running.judge_tests();
        }
        state.is_running.set(true);
        let _mark = RunningMark(state);
        let hooks = async {
            Box::pin(self.run_hooks()).await;
            state.started.request();
            pending::<()>().await;
        };
        let result = until(hooks, running.watch(program).run(context.providers())).await;
        state.started.request();
        running.exit(result.expect("the hooks must not end the program"))
    }
}

impl Drop for RunningMark<'_> {
    fn drop(&mut self) {
        self.0.is_running.set(false);
        self.0.end_count.update(|count| count + 1);
    }
}

/// Roughly the time that Docker needs to start the next container.
const START_TIME: Duration = Duration::from_millis(250);
const COMPUTE_LIMIT: Duration = Duration::from_secs(60);
