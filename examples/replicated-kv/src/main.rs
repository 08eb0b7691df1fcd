//! A replicated key-value server for Redis clients. The README explains its use.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Parser;
use samestep_durable_kv::Error;
use samestep_replica::Options;
use samestep_replicated_kv::peer_address;

/// Runs one node. Each confirmed write is durable on a majority, so any signal may end it. After SIGTERM or Ctrl-C, a
/// leader first hands over, which spares the clients an election timeout.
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
    #[arg(long, value_delimiter = ',', value_parser = peer_address)]
    founders: Vec<String>,
    /// New client addresses of members that have moved, as ID=HOST:PORT between commas
    #[arg(long, value_delimiter = ',', value_parser = member)]
    addresses: Vec<(u64, String)>,
    /// File with the secret that all nodes share, such as the output of `openssl rand -hex 32`
    #[arg(long)]
    secret_file: PathBuf,
    /// File with the former secret, which the node also accepts during a rotation
    #[arg(long)]
    old_secret_file: Option<PathBuf>,
    /// File with a secret that allows only watches, for clients in Rust
    #[arg(long)]
    watch_secret_file: Option<PathBuf>,
    /// Found a new cluster from this backup, or from this directory of a stopped node; the path is relative to DIR
    #[arg(long)]
    restore_from: Option<PathBuf>,
    /// Milliseconds without a sign of the leader before an election; a longer time delays each failover
    #[arg(long, default_value_t = 500)]
    election_timeout_ms: u64,
}

fn main() {
    let Err(error) = run(&Arguments::parse()) else { return };
    let causes = std::iter::successors(Some(&*error as &dyn std::error::Error), |error| error.source());
    let _may_be_closed =
        writeln!(io::stderr(), "error: {}", causes.map(ToString::to_string).collect::<Vec<_>>().join(": "));
    std::process::exit(1);
}

#[cfg(target_os = "linux")]
#[expect(clippy::disallowed_methods, reason = "an operator needs the process id to end a node")]
fn run(arguments: &Arguments) -> Result<(), Error> {
    use std::pin::pin;

    use futures_util::future::{join, select};
    use samestep_durable_kv::clients::clients_max;
    use samestep_provider_traits::{NetworkProvider, Providers};
    use samestep_replica::Replica;
    use samestep_replicated_kv::server;
    use samestep_uring_rt::{DriverChoice, Runtime, Signal};

    let (options, Arguments { dir, id, listen, .. }) = (arguments.options()?, arguments);
    // The node's watches may take half of the descriptors, and its handshakes an eighth.
    let clients_max = clients_max(|limit| limit / 2 + (limit / 8).min(256) + 64)?;
    // Without io_uring, as in many containers, the runtime uses threads.
    let runtime = Runtime::builder().driver(DriverChoice::RingOrThreads).build()?;
    let world = runtime.providers(dir, *id)?;
    runtime.block_on(async {
        let replica = Replica::open(world.clone(), options).await?;
        let mut signals = world.process().signals(&[Signal::TERMINATE, Signal::INTERRUPT])?;
        let listener = world.network().bind_to(listen).await;
        let listener = listener.map_err(|error| format!("cannot listen on {listen}: {error}"))?;
        let _may_be_closed =
            writeln!(io::stdout(), "node {id} listens on {listen}, as process {}", std::process::id());
        let log_leaders = async {
            let mut known = None;
            while let Ok(leader) = replica.leader_change(known).await {
                let name = leader.map_or("no node".into(), |leader| format!("node {leader}"));
                let _may_be_closed =
                    writeln!(io::stderr(), "node {id}: {name} leads in term {}", replica.metrics().term);
                known = leader;
            }
        };
        let serve = async {
            join(server::accept(&world, &replica, listener, clients_max), log_leaders).await;
            Ok(())
        };
        // After a failure, `close` returns its error.
        let close = async {
            select(pin!(signals.recv()), pin!(replica.stopped())).await;
            Ok(replica.clone().close().await?)
        };
        select(pin!(serve), pin!(close)).await.factor_first().0
    })
}

#[cfg(not(target_os = "linux"))]
fn run(arguments: &Arguments) -> Result<(), Error> {
    arguments.options()?;
    Err(format!("uring-rt needs Linux, so no node can run in {}", arguments.dir.display()).into())
}

impl Arguments {
    fn options(&self) -> Result<Options, Error> {
        let mut options = Options::new(self.id, peer_address(&self.listen)?, secret(&self.secret_file)?)
            .dir(format!("node-{}", self.id))
            .founders((1..).zip(&self.founders))
            .addresses(self.addresses.clone())
            .election_timeout(Duration::from_millis(self.election_timeout_ms));
        if let Some(file) = &self.old_secret_file {
            options = options.also_accept(secret(file)?);
        }
        if let Some(file) = &self.watch_secret_file {
            options = options.watch_secret(secret(file)?);
        }
        if let Some(path) = &self.restore_from {
            options = options.restore_from(path);
        }
        Ok(options)
    }
}

fn secret(file: &Path) -> Result<Vec<u8>, Error> {
    let bytes = std::fs::read(file).map_err(|error| format!("cannot read {}: {error}", file.display()))?;
    Ok(bytes.trim_ascii().to_vec())
}

fn member(text: &str) -> Result<(u64, String), Error> {
    let (id, address) = text.split_once('=').ok_or("use ID=HOST:PORT")?;
    Ok((id.parse()?, peer_address(address)?))
}
