//! Starts the jobs, and stops them on request.

use std::cell::Cell;
use std::error::Error;
use std::ffi::OsString;
use std::io::{self, Write};
use std::os::unix::ffi::OsStringExt;
use std::process::ExitCode;
use std::rc::Rc;

use samestep_provider_traits::{Providers, TaskProvider};
use samestep_uring_rt::sync::{CancelToken, Gate, Semaphore};
use samestep_uring_rt::{DriverChoice, Runtime, Signal, UringProviders};

use crate::job;
use crate::lines::Lines;

/// Runs COMMAND on each file that a line of standard input names, and prints the SHA-256 of its output.
///
/// After Ctrl-C or SIGTERM, no more jobs start, and running jobs finish. A second signal kills them. SIGUSR1 prints
/// how many jobs have ended.
#[derive(Clone, Debug, clap::Parser)]
pub(crate) struct Options {
    /// Maximum number of concurrent jobs
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u16).range(1..))]
    jobs: u16,
    /// The command and its arguments; the file is appended as the last argument
    #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true)]
    command: Vec<OsString>,
}

/// Numbers of ended jobs.
#[derive(Default)]
struct Counts {
    succeeded: Cell<u64>,
    failed: Cell<u64>,
}

/// The effects of signals.
#[derive(Clone)]
struct Stop {
    /// When cancelled, no more jobs start.
    starting: CancelToken,
    /// When cancelled, running jobs are killed.
    running: CancelToken,
}

pub(crate) fn run(options: Options) -> Result<ExitCode, Box<dyn Error>> {
    let runtime = Runtime::builder().driver(DriverChoice::RingOrThreads).build()?;
    let world = runtime.providers(".", 1)?;
    let counts = runtime.block_on(run_all(&world, options))?;
    let is_good = counts.failed.get() == 0;
    runtime.shutdown()?;
    Ok(if is_good { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

async fn run_all(world: &UringProviders, options: Options) -> io::Result<Rc<Counts>> {
    let counts = Rc::new(Counts::default());
    let stop = Stop { starting: CancelToken::new(), running: CancelToken::new() };
    watch_signals(world, Rc::clone(&counts), stop.clone())?;
    let (command, permits, open) =
        (Rc::new(options.command), Semaphore::new(options.jobs.into()), Gate::new());
    let mut lines = Lines::new(world.process().stdin()?);
    let outcome = loop {
        // A permit is taken before the next name is read, so each name that is read starts a job at once.
        let Some(permit) = stop.starting.run(permits.acquire(1)).await else { break Ok(()) };
        let file = match stop.starting.run(lines.next()).await {
            Some(Ok(Some(file))) => OsString::from_vec(file),
            Some(Err(error)) => break Err(error),
            Some(Ok(None)) | None => break Ok(()),
        };
        let (world_of_job, command, counts) = (world.clone(), Rc::clone(&command), Rc::clone(&counts));
        let (running, pass) = (stop.running.clone(), open.enter().expect("it is closed below"));
        drop(world.task().spawn("job", async move {
            // Printed quoted and escaped, because a file name can contain any bytes.
            #[expect(clippy::unnecessary_debug_formatting, reason = "`display` replaces what is not text")]
            let name = format!("{file:?}");
            let printed = match job::run(&world_of_job, &command, file, &running).await {
                Ok(digest) => print(&world_of_job, format!("{digest} {name}\n")).await,
                Err(error) => Err(error),
            };
            let count = if printed.is_ok() { &counts.succeeded } else { &counts.failed };
            count.set(count.get() + 1);
            if let Err(error) = printed {
                let _may_be_closed = writeln!(io::stderr(), "{name}: {error}");
            }
            drop((permit, pass));
        }));
    };
    open.close().await;
    outcome.map(|()| counts)
}

/// Prints a whole line. The shard does not block if the reader is slow.
async fn print(world: &UringProviders, line: String) -> io::Result<()> {
    world.process().stdout()?.write_all(line).await.0
}

fn watch_signals(world: &UringProviders, counts: Rc<Counts>, stop: Stop) -> io::Result<()> {
    let mut signals = world.process().signals(&[Signal::INTERRUPT, Signal::TERMINATE, Signal::USER1])?;
    drop(world.task().spawn("signals", async move {
        loop {
            match signals.recv().await {
                Signal::USER1 => {
                    let _may_be_closed = writeln!(
                        io::stderr(),
                        "{} jobs succeeded, {} failed",
                        counts.succeeded.get(),
                        counts.failed.get()
                    );
                }
                _ if stop.starting.is_cancelled() => stop.running.cancel(),
                _ => {
                    let _may_be_closed = writeln!(
                        io::stderr(),
                        "no more jobs start; send the signal again to kill the running ones"
                    );
                    stop.starting.cancel();
                }
            }
        }
    }));
    Ok(())
}
