//! The life of a container: its start order, its program, and the next step after each exit.

use std::cell::{Cell, RefCell};
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use samestep_guest::service::Service;
use samestep_guest::{Program, RunError};
use samestep_provider_traits::TimeProvider;
use samestep_sim::SimContext;

use super::restart::Failure;
use super::{Latch, RESTART_DELAY, System, exit, until};
use crate::file::{Condition, Restart};
use crate::plan::{ContainerPlan, Role};

#[derive(Clone)]
pub(super) struct Container {
    pub(super) system: Rc<System>,
    pub(super) index: usize,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) handle: samestep_guest::Container,
    /// That of the latest boot.
    pub(super) context: RefCell<Option<SimContext>>,
    pub(super) started: Latch,
    pub(super) healthy: Latch,
    /// Its program has succeeded, and does not start again.
    pub(super) completed: Latch,
    /// Whether the last exit of its program had the code 0, and was not requested.
    pub(super) has_exited: Cell<bool>,
    pub(super) is_running: Cell<bool>,
    /// The time of the latest start of its program.
    pub(super) started_at: Cell<Duration>,
    /// The error of its program, during [`Container::stay_down`].
    pub(super) error: RefCell<Option<String>>,
    /// The last failure of a server that restarts.
    pub(super) failure: RefCell<Option<Failure>>,
    /// The length of the last start of a worker that exited with 0.
    pub(super) batch_time: Cell<Option<Duration>>,
    /// Number of times that its program has ended or was killed.
    pub(super) end_count: Cell<u32>,
    /// The last failure of its health check.
    pub(super) symptom: RefCell<Option<String>>,
}

/// Marks a container as running, until its program ends or a crash drops its task.
struct Running<'a>(&'a State);

impl Container {
    pub(super) fn plan(&self) -> &ContainerPlan {
        &self.system.plan.containers[self.index]
    }

    pub(super) fn state(&self) -> &State {
        &self.system.states[self.index]
    }

    /// Runs the container for one boot of its node. An error asks the simulator for a restart.
    pub(super) async fn boot(self, context: SimContext) -> Result<(), String> {
        let (plan, state) = (self.plan(), self.state());
        state.context.replace(Some(context.clone()));
        self.wait_for_turn().await;
        let mut failures = 0_u32;
        while !state.completed.is_requested() {
            let result = self.run_main(&context).await;
            let lifetime = context.time().now() - state.started_at.get();
            if self.is_held() {
                break;
            }
            state.has_exited.set(result.is_ok() && !context.shutdown().is_requested());
            failures += u32::from(result.is_err());
            let is_exhausted = plan.service.retries.is_some_and(|retries| failures > retries);
            match (result, plan.role, if is_exhausted { Restart::No } else { plan.service.restart }) {
                (result, Role::Server, _) if context.shutdown().is_requested() => {
                    return self.judge_stop(&context, result);
                }
                (Ok(()), Role::Server, Restart::Always) => self.await_restart(&context, None).await,
                (Ok(()), Role::TemplateHost, Restart::Always) => {
                    self.stay_down(&context, None, context.sleep(RESTART_DELAY)).await;
                }
                (Err(error), Role::Job | Role::TemplateHost, Restart::Always | Restart::OnFailure) => {
                    self.stay_down(&context, Some(&error), context.sleep(RESTART_DELAY)).await;
                }
                // Many servers exit until another service is up, which may take longer than the simulator would wait.
                (
                    Err(error @ (RunError::Exited { .. } | RunError::Signal { .. })),
                    Role::Server,
                    Restart::Always | Restart::OnFailure,
                ) if !self.system.finished.is_requested() => self.await_restart(&context, Some(&error)).await,
                (Ok(()), ..) => {
                    self.record_completion(lifetime);
                    state.completed.request();
                }
                (Err(error), Role::Server, Restart::Always | Restart::OnFailure) => {
                    return Err(exit::of_error(&plan.name, &error));
                }
                (Err(error), Role::Client, _) if exit::is_start_failure(&error, lifetime) => {
                    context.fail_setup(exit::of_error(&plan.name, &error));
                    return std::future::pending().await;
                }
                (Err(error), ..) => {
                    context.fail(exit::of_error(&plan.name, &error));
                    // A server that returns would get a warning.
                    return std::future::pending().await;
                }
            }
            // An inspection or a shutdown may have begun during the delay of a restart.
            if self.is_held() || (plan.role == Role::Server && context.shutdown().is_requested()) {
                break;
            }
        }
        context.count_as_up(false);
        Ok(())
    }

    /// The first program of the container, with all its settings. With `has_init`, it is not process 1.
    pub(super) fn program(&self, words: &[String], has_init: bool) -> Program {
        let plan = self.plan();
        let mut mounts = plan.mounts.clone();
        for tmpfs in
            mounts.iter_mut().filter(|mount| !mount.is_shared).filter_map(|mount| mount.remote.as_mut())
        {
            tmpfs.push(self.state().end_count.get().to_string());
        }
        let service = Service {
            binds: plan.root.binds.clone().into_iter().collect(),
            mounts,
            remote_storage: Some(Rc::new(*self.system.conductor().storage())),
            group: plan.user.group,
            stop_signal: plan.stop_signal,
            syncs_changes: false,
            has_init,
            domain_name: plan.service.domainname.clone(),
        };
        let host_name = plan.service.hostname.as_ref().unwrap_or(&plan.name);
        let mut program = Program::executable(&words[0])
            .args(&words[1..])
            .service(service)
            .host_name(host_name)
            .env("HOSTNAME", host_name)
            .env("SAMESTEP_FAULT_SECONDS", self.system.plan.duration().as_secs().to_string())
            .current_dir(&plan.directory)
            .user(&plan.user.name, plan.user.id)
            .compute_limit(COMPUTE_LIMIT)
            .container(&self.state().handle);
        if let Some(image) = &plan.root.image {
            program = program.root(&image.root);
        }
        plan.environment.iter().fold(program, |program, (name, value)| program.env(name, value))
    }

    /// A program that runs beside the first one. If `syncs_changes`, no power cut loses its changes.
    pub(super) fn command(&self, path: impl Into<PathBuf>, syncs_changes: bool) -> Program {
        let service = Service { group: self.plan().user.group, syncs_changes, ..Service::default() };
        Program::executable(path).service(service).compute_limit(COMPUTE_LIMIT)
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
                Some(Condition::Completed) => other.state().completed.requested().await,
                _ => {}
            }
        }
    }

    async fn run_main(&self, context: &SimContext) -> Result<(), RunError> {
        let (plan, state) = (self.plan(), self.state());
        let mut program = self
            .program(&plan.words, plan.service.has_init)
            .stop_when(self.clone().stop_turn(context.shutdown().requested()));
        if let Some(grace) = plan.service.stop_grace_period {
            program = program.grace(grace);
        }
        state.started.request();
        state.started_at.set(context.time().now());
        state.is_running.set(true);
        let _running = Running(state);
        program.run(context.providers()).await
    }

    pub(super) async fn stay_down(&self, context: &SimContext, error: Option<&RunError>, delay: impl Future) {
        self.state().error.replace(error.map(|error| exit::of_error("its program", error)));
        context.count_as_up(false);
        until(context.shutdown().requested(), delay).await;
        context.count_as_up(true);
        self.state().error.take();
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.0.is_running.set(false);
        self.0.end_count.update(|count| count + 1);
    }
}

/// Roughly the time that Docker needs to start the next container.
const START_TIME: Duration = Duration::from_millis(250);
const COMPUTE_LIMIT: Duration = Duration::from_secs(60);
