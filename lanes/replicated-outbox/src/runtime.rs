//! The runtimes for programs that are generic over `Providers`, without the simulator.

use std::fmt;
use std::future::{Future, poll_fn};
use std::net::SocketAddr;
use std::path::Path;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::time::Duration;

use clap::ValueEnum;
use samestep_provider_traits::{Providers, TimeProvider};
use samestep_tokio_providers::{TokioProviders, TokioRuntime};

use crate::service::Result;
use crate::service::script::{self, Script, ScriptOutput, Stage};
use crate::service::server::{self, Settings};

/// A runtime.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum RuntimeName {
    /// tokio, on one thread
    Tokio,
    /// uring-rt on io_uring; if that is blocked, on threads, with a message
    Uring,
    /// uring-rt on a few threads that make system calls
    UringThreads,
}

impl fmt::Display for RuntimeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Tokio => "tokio",
            Self::Uring => "uring",
            Self::UringThreads => "uring-threads",
        })
    }
}

/// A node of the service.
pub struct Server<'a> {
    /// Number of the node, from 1.
    pub id: u64,
    /// Addresses of all nodes, in the order of their numbers.
    pub nodes: Vec<SocketAddr>,
    /// Settings of the node.
    pub settings: Settings,
    /// When this flag is set, the node stops between two of its steps and drops its state.
    pub kill: Option<&'a AtomicBool>,
}

impl Server<'_> {
    /// Serves on `runtime`, with the files below `root`, until the node is killed or its disk fails.
    pub fn serve(self, runtime: RuntimeName, root: &Path) -> Result<()> {
        run(runtime, root, self.id, self)?
    }
}

impl Program for Server<'_> {
    type Output = Result<()>;

    async fn run<P: Providers>(self, world: P) -> Result<()> {
        let time = world.time().clone();
        let mut killed = pin!(async {
            let Some(kill) = self.kill else { return std::future::pending().await };
            while !kill.load(Ordering::Relaxed) {
                time.sleep(KILL_POLL_INTERVAL).await;
            }
        });
        let mut serving = pin!(server::serve(world, self.id, self.nodes, self.settings));
        poll_fn(|cx| match killed.as_mut().poll(cx) {
            Poll::Ready(()) => Poll::Ready(Ok(())),
            Poll::Pending => serving.as_mut().poll(cx),
        })
        .await
    }
}

/// Runs [`script::perform`] on `runtime`, with the client's files below `root`.
pub fn perform(
    runtime: RuntimeName,
    root: &Path,
    stage: &mut dyn Stage,
    script: &Script,
) -> Result<ScriptOutput> {
    struct Client<'a>(&'a mut dyn Stage, &'a Script);

    impl Program for Client<'_> {
        type Output = Result<ScriptOutput>;

        async fn run<P: Providers>(self, world: P) -> Result<ScriptOutput> {
            script::perform(&world, self.0, self.1).await
        }
    }

    run(runtime, root, 0, Client(stage, script))?
}

/// A program that runs on any providers.
pub trait Program {
    /// The result of the program.
    type Output;
    /// Runs the program to its end.
    fn run<P: Providers>(self, world: P) -> impl Future<Output = Self::Output>;
}

/// Runs `program` on `runtime`, with its files below `root` and its random numbers from `seed`.
///
/// # Errors
///
/// If the runtime cannot be created.
pub fn run<T: Program>(runtime: RuntimeName, root: &Path, seed: u64, program: T) -> Result<T::Output> {
    std::fs::create_dir_all(root)?;
    match runtime {
        RuntimeName::Tokio => {
            let world = TokioProviders::new(root, seed);
            Ok(TokioRuntime::new()?.block_on(program.run(world)))
        }
        RuntimeName::Uring | RuntimeName::UringThreads => run_on_uring(runtime, root, seed, program),
    }
}

#[cfg(target_os = "linux")]
fn run_on_uring<T: Program>(runtime: RuntimeName, root: &Path, seed: u64, program: T) -> Result<T::Output> {
    use samestep_uring_rt::{DriverChoice, Runtime};

    let start = |driver| Runtime::builder().driver(driver).build();
    let driver = if runtime == RuntimeName::Uring { DriverChoice::Ring } else { DriverChoice::Threads };
    let runtime = match start(driver) {
        Err(error) if is_ring_unavailable(&error) => start(DriverChoice::Threads)?,
        started => started?,
    };
    let world = runtime.providers(root, seed)?;
    let output = runtime.block_on(program.run(world));
    runtime.shutdown()?;
    Ok(output)
}

#[cfg(not(target_os = "linux"))]
fn run_on_uring<T: Program>(runtime: RuntimeName, _: &Path, _: u64, _: T) -> Result<T::Output> {
    Err(format!("the runtime {runtime} needs Linux; use `--runtime tokio`").into())
}

/// The runtime that this machine can use in place of `runtime`, and the reason if it is another one.
#[cfg(target_os = "linux")]
pub fn available(runtime: RuntimeName) -> (RuntimeName, Option<String>) {
    use samestep_uring_rt::{DriverChoice, Runtime};

    if runtime != RuntimeName::Uring {
        return (runtime, None);
    }
    match Runtime::builder().driver(DriverChoice::Ring).build() {
        Err(error) if is_ring_unavailable(&error) => (RuntimeName::UringThreads, Some(error.to_string())),
        // The caller gets any other error when it starts the runtime.
        _ => (runtime, None),
    }
}

/// The runtime that this machine can use in place of `runtime`, and the reason if it is another one.
#[cfg(not(target_os = "linux"))]
pub fn available(runtime: RuntimeName) -> (RuntimeName, Option<String>) {
    (runtime, None)
}

/// Whether io_uring is denied or absent on this machine. Any other error, such as `EINVAL`, is a defect.
#[cfg(target_os = "linux")]
fn is_ring_unavailable(error: &samestep_uring_rt::StartError) -> bool {
    use samestep_uring_rt::StartError;

    match error {
        StartError::DeniedBySeccomp { .. }
        | StartError::DisabledBySysctl { .. }
        | StartError::TooOld { .. } => true,
        // A security module denies it.
        StartError::Refused { source, .. } => source.kind() == std::io::ErrorKind::PermissionDenied,
        _ => false,
    }
}

const KILL_POLL_INTERVAL: Duration = Duration::from_millis(20);
