//! The subcommand `serve`.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use hyper_util::server::graceful::GracefulShutdown;
use samestep_wal::{OpenError, ReadError};
use tokio::net::TcpListener;
use tokio::time::{sleep, timeout};
use tracing::Level;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::prelude::*;

use super::address::parse_members;
use super::connections::Connections;
use super::failure::{Context, Failure};
use super::routes::Routes;
use super::tls::Tls;
use super::{secrets, signals};
use crate::cluster::Members;
use crate::{Cluster, Error, Options, Outbox};

/// Serve an outbox over HTTP, alone or as a node of a cluster
///
/// Anyone who reaches --listen can publish, subscribe and acknowledge. To serve other machines, put a proxy with TLS and
/// authentication before it.
///
/// SIGTERM and SIGINT hand over the leadership and complete the calls in flight. If the outbox fails, the server exits
/// with 1, so run it under a supervisor that restarts it.
#[derive(clap::Args)]
pub(super) struct Arguments {
    /// The directory of the outbox. It is created if necessary
    #[arg(long)]
    directory: PathBuf,
    /// The address for HTTP clients
    #[arg(long, value_name = "IP:PORT", default_value = "127.0.0.1:3000")]
    listen: SocketAddr,
    /// A file with the token for administrative requests. Without it, they are refused
    #[arg(long, value_name = "FILE", env = "SAMESTEP_OUTBOX_ADMIN_TOKEN_FILE")]
    admin_token_file: Option<PathBuf>,
    /// The size of the pending events at which publishing is refused. The disk needs this and ten segments
    #[arg(long, value_name = "BYTES", default_value_t = Options::default().backlog_bytes_max)]
    backlog_bytes_max: u64,
    /// The largest size of the payloads of one request, up to 8 MiB
    #[arg(long, value_name = "BYTES", default_value_t = Options::default().publish_bytes_max)]
    publish_bytes_max: usize,
    #[command(flatten)]
    segment: SegmentSize,
    /// The least severe messages in the log on standard error: error, warn, info or debug
    #[arg(long, value_name = "LEVEL", default_value = "info")]
    log: Level,
    #[command(flatten)]
    node: Node,
}

#[derive(clap::Args)]
pub(super) struct SegmentSize {
    /// The size of a log file: a multiple of 8 from 8192 on
    #[arg(long, value_name = "BYTES", default_value_t = Options::default().segment_bytes)]
    pub(super) segment_bytes: u64,
}

#[derive(clap::Args)]
#[command(next_help_heading = "Cluster")]
struct Node {
    /// Make this server the node ID of a cluster. Never use an id again with another directory
    #[arg(long = "node", value_name = "ID", requires = "secret_file")]
    id: Option<u64>,
    /// A file with 16 to 4096 random bytes, the same on all nodes of this cluster
    #[arg(long, value_name = "FILE", requires = "id")]
    secret_file: Option<PathBuf>,
    /// The IP address on which to listen for other nodes
    #[arg(long, value_name = "IP", default_value = "127.0.0.1", requires = "id")]
    peer_ip: IpAddr,
    /// The port on which to listen for other nodes
    #[arg(long, value_name = "PORT", default_value_t = 7000, requires = "id")]
    peer_port: u16,
    /// The first members of a new cluster, the same list on each. It starts once all of them run
    #[arg(long, value_name = "ID=HOST:PORT,...", value_parser = parse_members, requires = "id")]
    founders: Option<Members>,
    /// Encrypt the connections between nodes. The PEM certificate must name the host of this node's address
    #[arg(long, value_name = "FILE", requires_all = ["id", "tls_key", "tls_ca"])]
    tls_certificate: Option<PathBuf>,
    /// The private key of the certificate
    #[arg(long, value_name = "FILE", requires = "tls_certificate")]
    tls_key: Option<PathBuf>,
    /// The certificates of the authorities that sign those of the nodes
    #[arg(long, value_name = "FILE", requires = "tls_certificate")]
    tls_ca: Option<PathBuf>,
}

impl Arguments {
    pub(super) async fn run(self) -> Result<(), Failure> {
        start_log(self.log);
        let token = self.admin_token_file.as_deref().map(secrets::read_token).transpose()?;
        let mut options = Options::default()
            .backlog_bytes_max(self.backlog_bytes_max)
            .publish_bytes_max(self.publish_bytes_max)
            .segment_bytes(self.segment.segment_bytes);
        let tls = self.node.read_tls()?;
        let cluster = self.node.into_cluster(tls.as_ref())?;
        let connections = Connections::within_file_limit(cluster.is_some())?;
        if let Some(cluster) = cluster {
            options = options.cluster(cluster);
        }
        let expiry = tls.as_ref().and_then(Tls::expiry_gauge);
        if let Some(tls) = tls {
            tokio::spawn(tls.warn_of_expiry());
        }
        let mut stop_signal = pin!(signals::stop()?);
        signals::ignore_hangup()?;
        let listener = TcpListener::bind(self.listen)
            .await
            .context(format_args!("cannot listen on {} (--listen)", self.listen))?;
        let outbox = tokio::select! {
            opened = Outbox::open_with(&self.directory, options) => {
                let opened = opened.map_err(|error| advise(&self.directory, error));
                opened.context(format_args!("cannot open {}", self.directory.display()))?
            }
            () = &mut stop_signal => return Ok(()),
        };
        tracing::info!(address = %listener.local_addr()?, directory = ?self.directory, "listening");

        let counted = connections.clone();
        let gauges = Arc::new(move || counted.gauges().into_iter().chain(expiry).collect());
        let routes =
            Routes::new(&outbox, token.as_deref(), connections.streams_max(), gauges, listener.local_addr()?);
        let graceful = GracefulShutdown::new();
        let stop = async {
            stop_signal.await;
            tracing::info!("stopping");
            match outbox.hand_over().await {
                // The only voter has no successor.
                Ok(()) | Err(Error::OutOfRange { .. }) => {}
                Err(_) => tracing::warn!("no other node has taken over the leadership"),
            }
        };
        let outcome = tokio::select! {
            never = connections.accept(listener, routes, &graceful) => never,
            error = watch(&outbox) => Err(error),
            () = stop => Ok(()),
        };
        let closed = outbox.close().await;
        let _clients_may_stall = timeout(DRAIN_TIMEOUT, graceful.shutdown()).await;
        Ok(outcome.and(closed)?)
    }
}

impl Node {
    fn read_tls(&self) -> Result<Option<Tls>, Failure> {
        match (&self.tls_certificate, &self.tls_key, &self.tls_ca) {
            (Some(certificate), Some(key), Some(ca)) => Tls::read(certificate, key, ca).map(Some),
            _ => Ok(None),
        }
    }

    fn into_cluster(self, tls: Option<&Tls>) -> Result<Option<Cluster>, Failure> {
        let Some((id, secret_file)) = self.id.zip(self.secret_file) else { return Ok(None) };
        let mut cluster = Cluster::new(id, self.peer_port, secrets::read("the secret", &secret_file)?)
            .listen_on(self.peer_ip)
            .founders(self.founders.unwrap_or_default());
        if let Some(tls) = tls {
            cluster = cluster.tls(Arc::clone(&tls.client), Arc::clone(&tls.server));
        }
        Ok(Some(cluster))
    }
}

/// openraft logs each failed call of a peer as an error, so its messages appear only at the level `debug`.
fn start_log(level: Level) {
    let others = if level >= Level::DEBUG { LevelFilter::INFO } else { LevelFilter::OFF };
    let filter = Targets::new().with_target("samestep", level).with_default(others);
    // Another crate of the same build may enable colours, which do not belong in a log file.
    let output = tracing_subscriber::fmt::layer().with_ansi(false).with_target(false).with_writer(io::stderr);
    // A log on a full disk must not stop the server.
    tracing_subscriber::registry().with(output.log_internal_errors(false)).with(filter).init();
}

/// Logs each change of the readiness, and returns the error that stops the outbox.
async fn watch(outbox: &Outbox) -> Error {
    let (mut logged, mut previous) = (None, None);
    loop {
        let obstacle = match outbox.obstacle().await {
            Ok(obstacle) => obstacle,
            Err(error) => return error,
        };
        // A new obstacle may pass at once, as during an election.
        let is_settled = obstacle.is_none() || obstacle == previous;
        if is_settled && logged.as_ref() != Some(&obstacle) {
            if let Some(text) = &obstacle {
                tracing::warn!("not ready: {text}");
            } else {
                tracing::info!("ready");
            }
            logged = Some(obstacle.clone());
        }
        previous = obstacle;
        sleep(WATCH_INTERVAL).await;
    }
}

/// Adds the next step to the error of a corrupt or forbidden log.
fn advise(directory: &Path, error: Error) -> Error {
    match error {
        Error::Log(samestep_wal::Error::Open(OpenError::Disk(cause)))
            if cause.source.kind() == io::ErrorKind::PermissionDenied =>
        {
            let problem = "permission denied; the server's user must own all its files, also after a restore";
            Error::Unusable { path: directory.into(), problem: problem.into() }
        }
        Error::Log(
            cause @ (samestep_wal::Error::Open(OpenError::Corrupt(_))
            | samestep_wal::Error::Read(ReadError::Corrupt(_))),
        ) => {
            let problem = format!(
                "{cause}; `restore` from this directory keeps the readable events and lists the lost ones, or \
                 restore from a backup"
            );
            Error::Unusable { path: directory.join("events"), problem }
        }
        error => error,
    }
}

/// The time for the last responses to reach their clients.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);
const WATCH_INTERVAL: Duration = Duration::from_millis(500);
