//! Runs workloads on real sockets and files.

mod members;
mod report;

use std::fmt;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use samestep_provider_traits::workload::{Shutdown, Topology, Workload, WorkloadContext};
use samestep_provider_traits::{Providers, TimeProvider};
use tokio::net::TcpSocket;

use crate::{TokioProviders, TokioRuntime};
use members::{AnyWorkload, Run, Running};
pub use report::{MemberOutcome, MemberReport, Phase, TokioReport};

/// Runs the [workloads](samestep_provider_traits::workload) of a simulation on loopback sockets and real files.
///
/// ```
/// use samestep_provider_traits::workload::{Workload, WorkloadContext, WorkloadResult};
/// use samestep_provider_traits::{NetworkProvider, Providers, TcpListener, TcpStream};
/// use samestep_tokio_providers::TokioRunner;
///
/// struct Greeter;
///
/// impl<P: Providers> Workload<P> for Greeter {
///     async fn run(&mut self, context: &WorkloadContext<P>) -> WorkloadResult {
///         let listener = context.providers().network().bind(context.me().address()).await?;
///         let (stream, _) = listener.accept().await?;
///         stream.write_all("hello").await.0?;
///         Ok(())
///     }
/// }
///
/// struct Caller;
///
/// impl<P: Providers> Workload<P> for Caller {
///     async fn run(&mut self, context: &WorkloadContext<P>) -> WorkloadResult {
///         let server = context.topology().servers().next().unwrap();
///         let stream = context.providers().network().connect(server.address()).await?;
///         let (outcome, greeting) = stream.read_exact(vec![0; 5]).await;
///         outcome?;
///         assert_eq!(greeting, b"hello");
///         Ok(())
///     }
/// }
///
/// # fn main() -> std::io::Result<()> {
/// # let dir = tempfile::tempdir()?;
/// # let root = dir.path();
/// let report = TokioRunner::new(root, 7).servers(1, |_number| Greeter).clients(1, |_number| Caller).run()?;
/// assert!(report.is_ok(), "{report}");
/// # Ok(())
/// # }
/// ```
pub struct TokioRunner {
    root: PathBuf,
    seed: u64,
    servers: Vec<Box<dyn AnyWorkload>>,
    clients: Vec<Box<dyn AnyWorkload>>,
    grace: Duration,
    time_limit: Duration,
}

impl TokioRunner {
    /// Creates a runner without members. Each member gets a directory for its files below `root`, such as
    /// `root/server-0`, and its own random stream, which depends on `seed` and the member's name.
    ///
    /// Missing directories are created. The run does not delete any directory or file.
    pub fn new(root: impl Into<PathBuf>, seed: u64) -> Self {
        Self {
            root: root.into(),
            seed,
            servers: Vec::new(),
            clients: Vec::new(),
            grace: Duration::from_secs(5),
            time_limit: Duration::from_secs(60),
        }
    }

    /// Adds `count` servers. `make` creates each server from its number among all servers, counted from 0.
    pub fn servers<W: Workload<TokioProviders>>(
        mut self,
        count: usize,
        make: impl FnMut(usize) -> W,
    ) -> Self {
        add(&mut self.servers, count, make);
        self
    }

    /// Adds `count` clients. `make` creates each client from its number among all clients, counted from 0.
    pub fn clients<W: Workload<TokioProviders>>(
        mut self,
        count: usize,
        make: impl FnMut(usize) -> W,
    ) -> Self {
        add(&mut self.clients, count, make);
        self
    }

    /// Sets how long servers may take to end after the shutdown request. Servers that still run are then dropped.
    /// Default: 5 s. Servers get at most half of the time that is left before the [time limit](Self::time_limit). The
    /// other half is for the checks.
    pub fn grace(mut self, grace: Duration) -> Self {
        self.grace = grace;
        self
    }

    /// Sets the time limit of the whole run. Default: 60 s. Members that still run after this time are dropped. A
    /// client then [times out](MemberOutcome::TimedOut), which is a failure. A server does not fail, as it may run
    /// without end. A member that blocks its thread cannot be dropped.
    pub fn time_limit(mut self, time_limit: Duration) -> Self {
        self.time_limit = time_limit;
        self
    }

    /// Runs all members on this thread, and returns how each member ended.
    ///
    /// 1. The members are set up in order. If one fails, none runs.
    /// 2. All members run concurrently. When every client has ended, with or without an error, the servers are asked
    ///    to end.
    /// 3. The members that did not fail are checked in order.
    ///
    /// Each member has its own port on 127.0.0.1. Tasks that members spawned and did not join are dropped at the end.
    ///
    /// # Errors
    ///
    /// If a runtime, a directory or a free port is not available. Failures of members are in the report.
    ///
    /// # Panics
    ///
    /// If this thread already runs a runtime.
    pub fn run(self) -> io::Result<TokioReport> {
        TokioRuntime::new()?.block_on(self.run_on_runtime())
    }

    async fn run_on_runtime(self) -> io::Result<TokioReport> {
        let (servers, clients) = (self.servers.len(), self.clients.len());
        let ports = (0..servers + clients).map(|_| ReservedPort::take()).collect::<io::Result<Vec<_>>>()?;
        let topology = Topology::client_server(servers, clients, |index| ports[index].address);
        let world = TokioProviders::new(&self.root, self.seed);
        let shutdown = Shutdown::new();
        let mut members = Vec::with_capacity(ports.len());
        for (index, workload) in self.servers.into_iter().chain(self.clients).enumerate() {
            let name = topology.members()[index].name();
            let root = self.root.join(name);
            std::fs::create_dir_all(&root)?;
            let providers = world.for_member(root, name);
            let context = WorkloadContext::new(providers, topology.clone(), index, shutdown.clone());
            members.push(Running::new(workload, context));
        }
        let run = Run {
            members,
            time: world.time().clone(),
            shutdown,
            grace: self.grace,
            deadline: world.time().now().saturating_add(self.time_limit),
        };
        let members = run.drive().await;
        Ok(TokioReport { seed: self.seed, members, elapsed: world.time().now() })
    }
}

impl fmt::Debug for TokioRunner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TokioRunner")
            .field("root", &self.root)
            .field("seed", &self.seed)
            .field("servers", &self.servers.len())
            .field("clients", &self.clients.len())
            .field("grace", &self.grace)
            .field("time_limit", &self.time_limit)
            .finish()
    }
}

fn add<W: Workload<TokioProviders>>(
    members: &mut Vec<Box<dyn AnyWorkload>>,
    count: usize,
    mut make: impl FnMut(usize) -> W,
) {
    let numbers = members.len()..members.len() + count;
    members.extend(numbers.map(|number| Box::new(make(number)) as Box<dyn AnyWorkload>));
}

/// A loopback address that no other socket gets during a run.
///
/// A bound socket that does not listen keeps the port from sockets that ask for any free port. On Linux a listener
/// can still bind to it, because both allow address reuse. On other platforms the port must be released first, and
/// another process may take it.
struct ReservedPort {
    address: SocketAddr,
    _holder: Option<TcpSocket>,
}

impl ReservedPort {
    fn take() -> io::Result<Self> {
        let holder = TcpSocket::new_v4()?;
        holder.set_reuseaddr(true)?;
        holder.bind((Ipv4Addr::LOCALHOST, 0).into())?;
        let address = holder.local_addr()?;
        Ok(Self { address, _holder: cfg!(target_os = "linux").then_some(holder) })
    }
}
