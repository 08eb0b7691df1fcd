//! A replicated key-value server for Redis clients. The README explains its use.

use std::path::PathBuf;

use clap::Parser;
use samestep_durable_kv::Error;

/// Runs one node. Each confirmed write is durable on a majority, so any signal may end it.
#[derive(Debug, Parser)]
struct Arguments {
    /// Existing directory; the node keeps its data in the subdirectory node-ID
    dir: PathBuf,
    /// Number of this node, from 1; a cluster never has one number twice
    #[arg(long)]
    id: u64,
    /// Host and port for clients; peers use the port that is 10000 higher
    #[arg(long)]
    listen: String,
    /// Client addresses of the nodes 1, 2 and so on, between commas; a node without them waits for MEMBER ADD
    #[arg(long, value_delimiter = ',')]
    founders: Vec<String>,
    /// File with the secret that all nodes share, of at least 16 bytes
    #[arg(long)]
    secret_file: PathBuf,
}

fn main() {
    let Err(error) = run(Arguments::parse()) else { return };
    let causes = std::iter::successors(Some(&*error as &dyn std::error::Error), |error| error.source());
    eprintln!("error: {}", causes.map(ToString::to_string).collect::<Vec<_>>().join(": "));
    std::process::exit(1);
}

#[cfg(target_os = "linux")]
#[expect(clippy::disallowed_methods, reason = "an operator needs the process id to end a node")]
fn run(Arguments { dir, id, listen, founders, secret_file }: Arguments) -> Result<(), Error> {
    use samestep_provider_traits::{NetworkProvider, Providers};
    use samestep_replica::{Options, Replica};
    use samestep_replicated_kv::{PEER_PORT_OFFSET, server, shift_port};
    use samestep_uring_rt::{DriverChoice, Runtime};

    let for_peers = |at: &String| {
        shift_port(at, PEER_PORT_OFFSET).ok_or(format!("{at} is no host with a port below 55536"))
    };
    let founders = founders.iter().map(for_peers).collect::<Result<Vec<_>, _>>()?;
    let secret = std::fs::read(&secret_file)
        .map_err(|error| format!("cannot read {}: {error}", secret_file.display()))?;
    let options = Options::new(id, for_peers(&listen)?, secret.trim_ascii()).founders((1..).zip(founders));
    // Without io_uring, as in many containers, the runtime uses threads.
    let runtime = Runtime::builder().driver(DriverChoice::RingOrThreads).build()?;
    let world = runtime.providers(dir, id)?;
    runtime.block_on(async {
        let replica = Replica::open(world.clone(), options.dir(format!("node-{id}"))).await?;
        let listener = world
            .network()
            .bind_to(&listen)
            .await
            .map_err(|error| format!("cannot listen on {listen}: {error}"))?;
        println!("node {id} listens on {listen}, as process {}", std::process::id());
        let accept = server::accept(&world, &replica, listener);
        futures_util::future::select(std::pin::pin!(accept), std::pin::pin!(replica.stopped())).await;
        Err(replica.stopped().await.into())
    })
}

#[cfg(not(target_os = "linux"))]
fn run(arguments: Arguments) -> Result<(), Error> {
    Err(format!("uring-rt needs Linux, so the node cannot run with {arguments:?}").into())
}
