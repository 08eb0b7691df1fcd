//! The work of one shard: accept, serve, and stop on request.

use std::error::Error;
use std::io::{self, Write};
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use rustls::ServerConfig;
use samestep_provider_traits::{Providers, TaskProvider, TcpListener, TimeProvider};
use samestep_uring_rt::sync::CancelToken;
use samestep_uring_rt::{
    DriverChoice, ListenOptions, Machine, Runtime, Shard, Signal, UringListener, run_shards,
};

use crate::connections::Connections;
use crate::{sockets, tls};

/// Serves the files below a directory over HTTPS, on all cores, until Ctrl-C or SIGTERM.
#[derive(Clone, Debug, clap::Parser)]
pub(crate) struct Options {
    /// Directory with the files to serve
    root: PathBuf,
    /// Certificate chain, as a PEM file
    #[arg(long)]
    certificate: PathBuf,
    /// Private key of the certificate, as a PEM file
    #[arg(long)]
    key: PathBuf,
    /// Address to listen on; port 0 picks a free port
    #[arg(long, default_value = "127.0.0.1:8443")]
    listen: SocketAddr,
    /// Number of shards [default: one per core]
    #[arg(long)]
    shards: Option<usize>,
}

/// Runs until all shards have ended.
pub(crate) fn serve_on_all(options: Options) -> Result<(), Box<dyn Error>> {
    let config = tls::config(&options.certificate, &options.key)?;
    let count = match options.shards {
        Some(count) => count.max(1),
        None => Machine::here()?.shards(),
    };
    let (sockets, address) = sockets::listen(options.listen, count)
        .map_err(|error| format!("cannot listen on {}: {error}", options.listen))?;
    let _may_be_closed =
        writeln!(io::stdout(), "serving {} at https://{address} on {count} shards", options.root.display());
    // Each shard takes one socket and closes it.
    let sockets = Arc::new(Mutex::new(sockets));
    // Without io_uring, as in many containers, all shards use threads.
    let builder = Runtime::builder().driver(DriverChoice::RingOrThreads);
    let ended = run_shards(count, &builder, move |shard| {
        let socket = sockets.lock().unwrap_or_else(PoisonError::into_inner).pop();
        let socket = socket.expect("there is one per shard");
        serve(shard, socket, options.root.clone(), Arc::clone(&config))
    })?;
    ended.into_iter().collect::<io::Result<()>>()?;
    let _may_be_closed = writeln!(io::stdout(), "all connections have ended");
    Ok(())
}

/// Serves connections of one socket until the process is asked to stop or another shard ends.
async fn serve(shard: Shard, socket: OwnedFd, root: PathBuf, config: Arc<ServerConfig>) -> io::Result<()> {
    let world = shard.providers(root, 1)?;
    // Each shard handles the signals itself.
    let mut signals = world.process().signals(&[Signal::INTERRUPT, Signal::TERMINATE])?;
    let stop = CancelToken::new();
    drop(world.task().spawn("stop on signal", {
        let stop = stop.clone();
        async move {
            signals.recv().await;
            stop.cancel();
        }
    }));
    drop(world.task().spawn("stop with the others", {
        let stop = stop.clone();
        async move {
            // Another shard ends if all were asked to stop, or if it has failed. If it has failed, its error ends the process.
            shard.ended_shard().await;
            stop.cancel();
        }
    }));

    let listener = world.network().listener_from(socket, ListenOptions::new())?;
    let connections = Connections::new(world.clone(), config, stop.child());
    accept_all(&listener, &connections, &stop).await;
    // From here on the kernel refuses new connections, while the current ones end.
    listener.close().await?;
    if world.time().timeout(SHUTDOWN_TIMEOUT, connections.close()).await.is_err() {
        let _may_be_closed = writeln!(
            io::stderr(),
            "stopped after {SHUTDOWN_TIMEOUT:?} before some clients had received their responses"
        );
    }
    Ok(())
}

/// Accepts until `stop` is cancelled.
async fn accept_all(listener: &UringListener, connections: &Connections, stop: &CancelToken) {
    while let Some(accepted) = stop.run(listener.accept()).await {
        match accepted {
            Ok((stream, _)) => connections.serve(stream),
            // Usually a lack of descriptors. The client stays in the backlog, and is served when closing idle
            // connections has freed a descriptor.
            Err(error) => {
                let _may_be_closed =
                    writeln!(io::stderr(), "cannot accept a connection: {error}; closing idle ones");
                connections.close_idle().await;
            }
        }
    }
}

/// How long clients may take to receive the rest of their responses.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);
