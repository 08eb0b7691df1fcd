//! An outbox server over HTTP, alone or as a node of a cluster.

use std::error::Error;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use axum::serve::ListenerExt;
use clap::Parser;
use samestep_outbox::{Cluster, Options, Outbox};
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};

/// Serves an outbox over HTTP, without authentication.
///
/// Publish with `curl -d hello localhost:3000/topics/news`, and subscribe with
/// `curl -N localhost:3000/topics/news/subscribers/me`.
#[derive(Parser)]
struct Arguments {
    /// The directory of the outbox. It is created if necessary
    #[arg(long, default_value = "outbox")]
    directory: PathBuf,
    /// The address for HTTP clients
    #[arg(long, default_value = "127.0.0.1:3000")]
    listen: SocketAddr,
    /// The size of a log file, in bytes
    #[arg(long, default_value_t = 16 << 20)]
    segment_bytes: u64,
    /// Makes this the node ID of a cluster
    #[arg(long, value_name = "ID", requires = "secret_file")]
    node: Option<u64>,
    /// A file with 16 or more random bytes, the same on all nodes
    #[arg(long)]
    secret_file: Option<PathBuf>,
    /// The IP address on which to listen for other nodes
    #[arg(long, default_value = "127.0.0.1")]
    peer_ip: IpAddr,
    /// The port on which to listen for other nodes
    #[arg(long, default_value_t = 7000)]
    peer_port: u16,
    /// The first members of a new cluster, separated by commas
    #[arg(long, value_name = "ID=HOST:PORT", value_delimiter = ',', value_parser = parse_member, requires = "node")]
    founders: Vec<(u64, String)>,
}

/// Serves until SIGTERM, SIGINT or a failure of the outbox.
pub fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let runtime = tokio::runtime::Runtime::new().map_err(Box::from);
    let Err(error) = runtime.and_then(|runtime| runtime.block_on(serve(arguments))) else {
        return ExitCode::SUCCESS;
    };
    let causes = std::iter::successors(Some(&*error), |&error| error.source());
    eprintln!("error: {}", causes.map(ToString::to_string).collect::<Vec<_>>().join(": "));
    ExitCode::FAILURE
}

async fn serve(arguments: Arguments) -> Result<(), Box<dyn Error>> {
    let mut options = Options::default().segment_bytes(arguments.segment_bytes);
    if let Some((id, secret_file)) = arguments.node.zip(arguments.secret_file) {
        let secret =
            std::fs::read(secret_file).map_err(|error| format!("cannot read the secret: {error}"))?;
        let cluster = Cluster::new(id, arguments.peer_port, secret).listen_on(arguments.peer_ip);
        options = options.cluster(cluster.founders(arguments.founders));
    }
    let outbox = Outbox::open_with(arguments.directory, options).await?;
    let listener = TcpListener::bind(arguments.listen).await?.tap_io(|stream| drop(stream.set_nodelay(true)));
    tokio::spawn(axum::serve(listener, outbox.router()).into_future());

    let (mut terminate, mut interrupt) = (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
    loop {
        tokio::select! {
            _ = terminate.recv() => break,
            _ = interrupt.recv() => break,
            // A failed outbox must be opened again, so the process ends and its supervisor restarts it.
            () = tokio::time::sleep(Duration::from_secs(1)) => drop(outbox.metrics().await?),
        }
    }
    Ok(outbox.close().await?)
}

fn parse_member(text: &str) -> Result<(u64, String), &'static str> {
    let parse = |(id, address): (&str, &str)| Some((id.parse().ok()?, address.into()));
    text.split_once('=').and_then(parse).ok_or("expected ID=HOST:PORT, such as 1=10.0.0.1:7000")
}
