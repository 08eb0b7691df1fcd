//! Runs the commands of a schedule by the rules of their kinds.

use std::cell::Cell;
use std::future::pending;
use std::os::unix::process::ExitStatusExt;
use std::rc::Rc;

use samestep_provider_traits::{JoinHandle, Providers, TaskProvider, TimeProvider};
use samestep_sim::SimJoinHandle;

use super::schedule::Schedule;
use super::{Latch, MOMENT, SIGKILL, System, exit, until};
use crate::plan::{Command, ContainerPlan, Kind, Role};

pub(super) struct Commands<'a> {
    system: &'a Rc<System>,
    schedule: &'a Schedule,
    started: Vec<Started<'a>>,
    /// Whether a command has not ended by itself.
    has_kill: Rc<Cell<bool>>,
}

struct Started<'a> {
    command: &'a Command,
    task: SimJoinHandle<()>,
    ended: Latch,
}

impl<'a> Commands<'a> {
    pub(super) fn new(system: &'a Rc<System>, schedule: &'a Schedule) -> Self {
        Self { system, schedule, started: Vec::new(), has_kill: Rc::default() }
    }

    /// Starts the steps, and never returns. A driver that may not run beside the current ones waits for them.
    pub(super) async fn drive(&mut self) {
        let time = self.system.conductor().time();
        let began_at = time.now();
        let mut left = self.schedule.steps.clone();
        while !left.is_empty() {
            let now = time.now() - began_at;
            // Drivers keep their order, so that parallel ones do not starve a serial one.
            let mut has_waiting_driver = false;
            left.retain(|(due, index)| {
                let kind = self.command(*index).kind;
                let waits = *due > now || !self.admits(kind) || (kind.is_driver() && has_waiting_driver);
                has_waiting_driver |= waits && kind.is_driver();
                if !waits {
                    self.start(*index);
                }
                waits
            });
            let next = left.iter().map(|(due, _)| if *due > now { *due } else { now + RETRY_TIME }).min();
            time.sleep_until(began_at + next.unwrap_or(now)).await;
        }
        pending::<()>().await;
    }

    pub(super) fn start(&mut self, index: usize) {
        let ended = Latch::new();
        let task = self.system.conductor().task().spawn("test command", {
            let (system, has_kill, ended) =
                (Rc::clone(self.system), Rc::clone(&self.has_kill), ended.clone());
            let template = self.schedule.template;
            async move {
                match run(&system, &system.plan.templates[template][index]).await {
                    Ok(End::Succeeded) => {}
                    Ok(End::Killed) => has_kill.set(true),
                    Err(message) => return system.conductor().fail(message),
                }
                ended.request();
            }
        });
        self.started.push(Started { command: self.command(index), task, ended });
    }

    /// Whether the run ends with an `eventually_` command.
    pub(super) fn ends_by_kill(&self) -> bool {
        let Schedule { eventually, finally, prefers_eventually, .. } = *self.schedule;
        eventually.is_some() && (prefers_eventually || finally.is_none() || self.has_kill.get())
    }

    pub(super) async fn kill_all(&mut self) {
        self.started.drain(..).for_each(|started| started.task.abort());
        self.system.conductor().sleep(MOMENT).await;
    }

    /// Whether a restart of its container could kill the last command.
    pub(super) fn has_restarting_host(&self) -> bool {
        let host = self.last().map(|index| &self.system.plan.containers[self.command(index).container]);
        host.is_some_and(ContainerPlan::is_restarting_server)
    }

    pub(super) fn start_last(&mut self) {
        match self.last() {
            Some(index) => self.start(index),
            None if self.schedule.finally.is_some() => {
                self.system.conductor().providers().warn(SKIPPED_FINALLY, SKIPPED_FINALLY);
            }
            None => {}
        }
    }

    pub(super) async fn ended(&self) {
        for started in &self.started {
            started.ended.requested().await;
        }
    }

    /// The name of the command that has run for the longest time.
    pub(super) fn oldest(&self) -> &str {
        self.running().next().map_or("a command", |command| &command.name)
    }

    /// The `eventually_` or the `finally_` command, if the rules allow one.
    fn last(&self) -> Option<usize> {
        if self.ends_by_kill() {
            self.schedule.eventually
        } else {
            self.schedule.finally.filter(|_| !self.has_kill.get())
        }
    }

    fn admits(&self, kind: Kind) -> bool {
        let excludes = |other: Kind| {
            kind.is_driver() && other.is_driver() && (kind, other) != (Kind::Parallel, Kind::Parallel)
        };
        let alike = self.running().filter(|other| other.kind == kind).count();
        alike < CONCURRENT_MAX && !self.running().any(|other| excludes(other.kind))
    }

    fn running(&self) -> impl Iterator<Item = &'a Command> {
        self.started.iter().filter(|started| !started.ended.is_requested()).map(|started| started.command)
    }

    fn command(&self, index: usize) -> &'a Command {
        &self.system.plan.templates[self.schedule.template][index]
    }
}

enum End {
    Succeeded,
    /// Its container went down.
    Killed,
}

async fn run(system: &Rc<System>, command: &Command) -> Result<End, String> {
    let container = system.container(command.container);
    let (plan, state) = (container.plan(), container.state());
    let subject = format!("{} in {}", command.name, plan.name);
    let log = |event: &str| system.conductor().providers().print_line(&format!("{subject} {event}"));
    let syncs_changes = plan.role == Role::Server && !system.plan.settings.crash_templates;
    let end_count = state.end_count.get();
    log("starts");
    let result = until(
        state.completed.requested(),
        state.handle.exec(container.command(&command.path, syncs_changes)),
    )
    .await;
    let is_killed = matches!(&result, Some(Ok(output)) if output.status.signal() == Some(SIGKILL));
    if is_killed {
        system.conductor().sleep(MOMENT).await;
    }
    let Some(result) = result.filter(|_| !(is_killed && state.completed.is_requested())) else {
        return Err(format!(
            "the program of {} has ended, so no test command can run there: end it with `sleep infinity`",
            plan.name
        ));
    };
    let meets_faults = command.kind.is_driver() || command.kind == Kind::Anytime;
    if is_killed && state.end_count.get() != end_count {
        if !meets_faults {
            return Err(format!(
                "{subject} was killed, because the program of {} ended: run it in a service that stays up",
                plan.name
            ));
        }
        log("is killed with its container");
        return Ok(End::Killed);
    }
    command.has_ended.get_or_init(|| ());
    exit::of_command(&subject, result)?;
    log("has succeeded");
    Ok(End::Succeeded)
}

const SKIPPED_FINALLY: &str = "in some runs, no `finally_` command ran, because another command was killed with its \
    container: add an `eventually_` command, which checks those runs too";
/// Maximum number of running commands of one kind.
const CONCURRENT_MAX: usize = 8;
const RETRY_TIME: std::time::Duration = std::time::Duration::from_millis(50);
