//! Ways for a user to look inside a replayed run. None changes the run before its time.

mod docker;
mod exec;
mod export;
mod view;

use std::error::Error;
use std::fs::File;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use samestep_guest::Debugger;
use samestep_guest::service::Tracer;
use samestep_sim::command::{Listener, LogLine, Original, RunEnd};

use super::container::Observers;
use super::define;
use crate::plan::{Plan, Variants};
pub use exec::Exec;
pub use export::Exported;

type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// A run that was made once without a look inside, and can be repeated with one.
#[derive(Debug)]
pub struct Replay {
    variants: Arc<Variants>,
    original: Original,
}

impl Replay {
    pub(crate) fn new(variants: &Arc<Variants>, line: &str) -> Result<Self> {
        let original = Original::run(line, &|test| drop(define(variants, test)))?;
        Ok(Self { variants: Arc::clone(variants), original })
    }

    /// The facts of the first run.
    pub fn original(&self) -> &Original {
        &self.original
    }

    /// Writes the files of all containers at `time` to `directory`, which must be empty or missing. Compose resolves
    /// relative paths in `project_directory`.
    pub fn export(&self, time: Duration, directory: &Path, project_directory: &Path) -> Result<Exported> {
        let last_run = Mutex::new(None);
        let disks = self.original.disks_at(time, &|test| {
            let system = define(&self.variants, test);
            let versions: Vec<_> = system.states.iter().map(|state| state.upgrades.clone()).collect();
            *last_run.lock().unwrap_or_else(PoisonError::into_inner) =
                Some((Arc::clone(&system.plan), versions));
        })?;
        let last_run = last_run.into_inner().unwrap_or_else(PoisonError::into_inner);
        let (plan, versions) = last_run.expect("the disks must come from a run");
        let versions: Vec<_> = versions.iter().map(|upgrades| upgrades.get().clone()).collect();
        let written = export::write((&plan, &versions), disks, time, directory, project_directory);
        Ok(written.map_err(|error| format!("cannot export to {}: {error}", directory.display()))?)
    }

    /// Repeats the run, and passes each system call of a service to `on_call`.
    pub fn trace(
        &self,
        service: &str,
        listener: Listener,
        on_call: impl Fn(LogLine<'_>) + Send + Sync + 'static,
    ) -> Result<RunEnd> {
        let plan = self.variants.default_plan();
        let index = find(plan, service)?;
        let name = plan.containers[index].name.clone();
        let tracer = Tracer(Arc::new(move |time, text| on_call(LogLine { time, node: &name, text })));
        Ok(self.observe(index, &Observers { tracer: Some(tracer), debugger: None }, Some(listener)))
    }

    /// Repeats the run as the remote target of a gdb, which writes to `input` and reads `output`. gdb shows the text of
    /// `conclude`, and gets its exit code.
    pub fn debug(
        &self,
        service: &str,
        start: Duration,
        [input, output]: [File; 2],
        conclude: impl FnOnce(&RunEnd) -> (String, u8),
    ) -> Result<()> {
        let debugger = Arc::new(Debugger::new(input, output, start));
        let observers = Observers { tracer: None, debugger: Some(Arc::clone(&debugger)) };
        let (text, code) =
            conclude(&self.observe(find(self.variants.default_plan(), service)?, &observers, None));
        if !debugger.finish(&text, code) {
            return Err(format!(
                "the program of {service} does not run from {start:?} to the end: choose an earlier `--at`, for which \
                 `--strace {service}` has the times"
            )
            .into());
        }
        Ok(())
    }

    fn observe(&self, index: usize, observers: &Observers, listener: Option<Listener>) -> RunEnd {
        self.original.repeat(listener, &|test| {
            define(&self.variants, test).states[index].observers.replace(observers.clone());
        })
    }
}

/// The index of a replica, or of a service's first one.
pub(crate) fn find(plan: &Plan, service: &str) -> Result<usize> {
    let found = plan.containers.iter().position(|it| it.name == service || it.service.name == service);
    Ok(found.ok_or_else(|| {
        let names: Vec<&str> = plan.containers.iter().map(|it| it.name.as_str()).collect();
        let problem = match service {
            "" => "this option needs the name of a service".to_owned(),
            _ => format!("the project has no service {service:?}"),
        };
        format!("{problem}: use one of {}", names.join(", "))
    })?)
}
