//! Runs a user's command in a container, at a chosen time of a replayed run.

use std::error::Error;
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use samestep_guest::RunError;
use samestep_provider_traits::TaskProvider;
use samestep_sim::SimWorld;
use samestep_sim::command::{Inspection, inspect};

use super::find;
use crate::plan::Variants;
use crate::run::container::Container;
use crate::run::{MOMENT, SIGKILL, define, until};

/// A command whose output goes to that of this process.
#[derive(Clone, Debug)]
pub struct Exec {
    /// The time since the start of the run. By default, the command runs at the failure.
    pub at: Option<Duration>,
    /// A service, or one of its replicas.
    pub service: String,
    /// The program, and its arguments.
    pub words: Vec<String>,
}

impl Exec {
    pub(crate) fn run(&self, variants: &Variants, line: &str, print: fn(&str)) -> Result<u8, Box<dyn Error>> {
        let plan = variants.default_plan();
        let index = find(plan, &self.service)?;
        let result = Arc::new(OnceLock::new());
        inspect(line, &|test| {
            let container = define(variants, test).container(index);
            let (exec, result) = (self.clone(), Arc::clone(&result));
            Inspection {
                at: self.at,
                member: container.plan().name.clone(),
                limit: RECOVERY_TIME_MAX + plan.timeout(),
                task: Box::new(move |world| {
                    let task = exec.start(container, world, print);
                    Box::pin(async move { drop(result.set(task.await)) })
                }),
            }
        })?;
        let late = || {
            format!(
                "the command did not end within {:?} of simulated time, which `x-samestep.timeout` sets",
                plan.timeout()
            )
        };
        Ok(result.get().cloned().ok_or_else(late)??)
    }

    /// Looks at the container before faults are healed, and returns the rest of the work.
    fn start(
        self,
        container: Container,
        world: &SimWorld,
        print: fn(&str),
    ) -> impl Future<Output = Result<u8, String>> + use<> {
        let now = world.now();
        let seconds = now.as_secs_f64();
        if self.at.is_some_and(|at| at > now) {
            print(&format!("note: the run ends at {seconds:.3}s, so the command runs then"));
        }
        container.system.inspected.set(Some(container.index));
        let was_running = container.state().is_running.get();
        let end_count = container.state().end_count.get();
        let booted = world.sleep(MOMENT);
        async move {
            let (name, state) = (&container.plan().name, container.state());
            if !was_running || state.end_count.get() != end_count {
                booted.await;
                if state.is_running.get() {
                    print(&format!("note: {name} is down at {seconds:.3}s, so it starts first"));
                    let conductor = container.system.conductor();
                    conductor.sleep(START_TIME).await;
                    let recovered = until(state.ended.requested(), container.recovered());
                    until(conductor.sleep(RECOVERY_TIME_MAX), recovered).await;
                }
            }
            if state.is_running.get() {
                return self.run_beside(&container, print).await;
            }
            print(&format!(
                "note: the program of {name} does not run at {seconds:.3}s, so the command sees only its files"
            ));
            self.run_alone(&container).await
        }
    }

    async fn run_beside(&self, container: &Container, print: fn(&str)) -> Result<u8, String> {
        let command = container
            .command(&self.words[0], false)
            .args(&self.words[1..])
            .output_to(io::stdout(), io::stderr());
        let status = container.state().handle.exec(command).await.map_err(|error| describe(&error))?.status;
        if status.signal() == Some(SIGKILL) {
            container.system.conductor().sleep(MOMENT).await;
            if !container.state().is_running.get() {
                let name = &container.plan().name;
                print(&format!(
                    "note: the command was killed, because the program of {name} ended: choose another `--at`"
                ));
            }
        }
        Ok(status.code().unwrap_or_else(|| SIGNAL_CODES + status.signal().unwrap_or(0)).to_le_bytes()[0])
    }

    async fn run_alone(&self, container: &Container) -> Result<u8, String> {
        let context = container.state().context.borrow().clone().expect("each node must boot at time 0");
        let run = container
            .program(&self.words, true)
            .output_to(io::stdout(), io::stderr())
            .run(context.providers());
        match context.task().spawn("inspection", run).await.map_err(|error| error.to_string())? {
            Ok(()) => Ok(0),
            Err(RunError::Exited { code, .. }) => Ok(code),
            Err(RunError::Signal { signal, .. }) => Ok((SIGNAL_CODES + signal).to_le_bytes()[0]),
            Err(error) => Err(describe(&error)),
        }
    }
}

fn describe(error: &RunError) -> String {
    match error {
        RunError::Process(cause) => format!("cannot run the command, or pass on its output: {cause}"),
        other => other.to_string(),
    }
}

/// The time that a service without a health check gets for its start.
const START_TIME: Duration = Duration::from_secs(1);
const RECOVERY_TIME_MAX: Duration = Duration::from_secs(60);
/// A shell reports an end by a signal as this number plus that of the signal.
const SIGNAL_CODES: i32 = 128;
