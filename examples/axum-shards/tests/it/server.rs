//! Runs a router on both drivers of uring-rt, and on tokio.

use std::io;
use std::net::SocketAddr;
use std::sync::mpsc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use axum::Router;
use axum::extract::WebSocketUpgrade;
use axum::extract::ws::Message;
use axum::routing::any;
use samestep_provider_adapters::{ServeOptions, serve};
use samestep_provider_traits::{NetworkProvider, Providers, TcpListener};
use samestep_test_support::{kernel, skip, wait_until};
use samestep_tokio_providers::{TokioProviders, TokioRuntime};
use samestep_uring_rt::{DriverChoice, Runtime};
use tokio::sync::oneshot;

/// Longer than the 2 s that `serve` gives a connection to end by itself.
pub(crate) const BEYOND_GRACE: Duration = Duration::from_millis(2500);

#[derive(Clone, Copy, Debug)]
pub(crate) enum Host {
    Shard(DriverChoice),
    /// A shard whose thread has entered a tokio runtime without drivers.
    ShardInTokio,
    /// Its streams cannot be detached, so WebSockets are relayed.
    Tokio,
}

/// A server on a thread of its own.
pub(crate) struct Server {
    pub(crate) address: SocketAddr,
    stop: Option<oneshot::Sender<()>>,
    thread: JoinHandle<io::Result<()>>,
}

pub(crate) fn drivers() -> Vec<Host> {
    let ring = kernel::io_uring().inspect_err(skip).ok().map(|()| DriverChoice::Ring);
    ring.into_iter().chain([DriverChoice::Threads]).map(Host::Shard).collect()
}

pub(crate) fn hosts() -> Vec<Host> {
    [drivers(), vec![Host::Tokio]].concat()
}

/// Runs `client` against `router` on each host. Then the server must shut down without an error.
pub(crate) fn check(router: &Router, options: Option<&ServeOptions>, client: impl Fn(&mut Server)) {
    for host in hosts() {
        println!("on {host:?}");
        let mut server = Server::start(host, router, options);
        client(&mut server);
        server.join().unwrap();
    }
}

/// An echo that knows nothing of a shutdown.
pub(crate) fn echo() -> Router {
    let echo = async |upgrade: WebSocketUpgrade| {
        upgrade.on_upgrade(async |mut socket| {
            while let Some(Ok(message)) = socket.recv().await {
                let _ = socket.send(message).await;
            }
        })
    };
    Router::new().route("/echo", any(echo))
}

/// A WebSocket that sends until the client's buffers are full, and is then dropped.
pub(crate) fn evict() -> Router {
    let evict = async |upgrade: WebSocketUpgrade| {
        upgrade.on_upgrade(async |mut socket| {
            let (limit, update) = (Duration::from_millis(200), Message::binary(vec![7; 32 * 1024]));
            while let Ok(Ok(())) = tokio::time::timeout(limit, socket.send(update.clone())).await {}
        })
    };
    Router::new().route("/evict", any(evict))
}

impl Server {
    /// Without `options`, this calls the function `serve`.
    pub(crate) fn start(host: Host, router: &Router, options: Option<&ServeOptions>) -> Self {
        let (stop, stopped) = oneshot::channel();
        let (bound, address) = mpsc::channel();
        let job = Job { router: router.clone(), options: options.cloned(), bound, stopped };
        let thread = thread::spawn(move || match host {
            Host::Shard(driver) => job.run_on_shard(driver),
            Host::ShardInTokio => {
                let tokio = tokio::runtime::Builder::new_multi_thread().worker_threads(1).build()?;
                let _entered = tokio.enter();
                job.run_on_shard(DriverChoice::RingOrThreads)
            }
            Host::Tokio => TokioRuntime::new()?.block_on(job.run(TokioProviders::new(".", 1))),
        });
        Self { address: address.recv().unwrap(), stop: Some(stop), thread }
    }

    /// Begins the shutdown.
    pub(crate) fn stop(&mut self) {
        self.stop = None;
    }

    /// Shuts down, and returns the server's result.
    pub(crate) fn join(mut self) -> io::Result<()> {
        self.stop();
        wait_until("the server has ended", || self.thread.is_finished());
        self.thread.join().unwrap()
    }
}

struct Job {
    router: Router,
    options: Option<ServeOptions>,
    bound: mpsc::Sender<SocketAddr>,
    stopped: oneshot::Receiver<()>,
}

impl Job {
    fn run_on_shard(self, driver: DriverChoice) -> io::Result<()> {
        let runtime = Runtime::builder().driver(driver).build().unwrap();
        runtime.block_on(self.run(runtime.providers(".", 1)?))
    }

    async fn run(self, world: impl Providers) -> io::Result<()> {
        let listener = world.network().bind(([127, 0, 0, 1], 0).into()).await?;
        self.bound.send(listener.local_addr()?).unwrap();
        let shutdown = async { _ = self.stopped.await };
        match self.options {
            Some(options) => options.serve(&world, listener, self.router, shutdown).await,
            None => serve(&world, listener, self.router, shutdown).await,
        }
    }
}
