//! Starts the shards. Each has its own listener on the same port, and the kernel distributes the connections.

use std::error::Error;
use std::io::{self, Write};
use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use samestep_provider_adapters::ServeOptions;
use samestep_provider_traits::{Providers, TcpListener};
use samestep_uring_rt::{DriverChoice, ListenOptions, Machine, Runtime, Shard, Signal, run_shards};
use tokio::sync::{Mutex, watch};

use crate::app::router;
use crate::tls;

/// Serves HTTP/1, HTTP/2 and WebSockets until Ctrl-C or SIGTERM.
#[derive(Debug, clap::Parser)]
pub(crate) struct Options {
    /// Address to listen on; port 0 picks a free port
    #[arg(long, default_value = "127.0.0.1:3000")]
    listen: SocketAddr,
    /// Number of shards [default: one per core]
    #[arg(long)]
    shards: Option<NonZeroUsize>,
    /// PEM file with the certificate chain; serves HTTPS instead of HTTP
    #[arg(long, requires = "key")]
    certificate: Option<PathBuf>,
    /// PEM file with the private key of the certificate
    #[arg(long, requires = "certificate")]
    key: Option<PathBuf>,
}

pub(crate) fn run(options: &Options) -> Result<(), Box<dyn Error>> {
    let count = match options.shards {
        Some(count) => count.get(),
        None => Machine::here()?.shards(),
    };
    let mut server = ServeOptions::new()
        .connections_max(10_000)
        .idle_timeout(Duration::from_secs(60))
        .shutdown_timeout(Duration::from_secs(25));
    let mut scheme = "http";
    if let (Some(certificate), Some(key)) = (&options.certificate, &options.key) {
        server = server.tls(tls::config(certificate, key)?);
        scheme = "https";
    }
    let address = Arc::new(Mutex::new(options.listen));
    // Without io_uring, as in many containers, all shards use threads.
    let builder = Runtime::builder().driver(DriverChoice::RingOrThreads);
    let ended = run_shards(count, &builder, move |shard| {
        run_shard(shard, Arc::clone(&address), server.clone(), scheme)
    })?;
    Ok(ended.into_iter().collect::<io::Result<()>>()?)
}

async fn run_shard(
    shard: Shard,
    address: Arc<Mutex<SocketAddr>>,
    server: ServeOptions,
    scheme: &str,
) -> io::Result<()> {
    let world = shard.providers(".", 1)?;
    let mut signals = world.process().signals(&[Signal::INTERRUPT, Signal::TERMINATE])?;

    // If the port is 0, the first shard picks it for all.
    let mut address = address.lock_owned().await;
    let listener = world.network().listen(*address, ListenOptions::new().reuse_port(true)).await;
    let listener =
        listener.map_err(|error| io::Error::other(format!("cannot listen on {address}: {error}")))?;
    *address = listener.local_addr()?;
    let _may_be_closed = writeln!(io::stdout(), "shard {} listens on {scheme}://{address}", shard.number());
    drop(address);

    let (stop, stopped) = watch::channel(());
    let shutdown = async {
        tokio::select! {
            _ = signals.recv() => {}
            // If another shard has failed, its error ends the process.
            _ = shard.ended_shard() => {}
        }
        stop.send_replace(());
    };
    server.serve(&world, listener, router(shard.number(), stopped), shutdown).await
}
