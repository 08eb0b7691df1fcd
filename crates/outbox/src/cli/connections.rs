//! Accepts the connections of clients, within the limit of open files.
//!
//! The logs and the peers share that limit, and a node stops if it cannot open a segment. So they have a reserve.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::graceful::GracefulShutdown;
use tokio::io::{AsyncWriteExt, copy, sink};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::failure::Failure;
use super::routes::Routes;
use crate::http::Hangup;
use crate::metrics::Gauge;

#[derive(Clone)]
pub(super) struct Connections {
    /// Has a permit for each further connection.
    free: Arc<Semaphore>,
    count_max: usize,
}

impl Connections {
    /// Raises the soft limit of open files as far as the server can use it, and the hard limit allows.
    pub(super) fn within_file_limit(has_peers: bool) -> Result<Self, Failure> {
        let reserve = FILES_RESERVE + if has_peers { PEERS_RESERVE } else { 0 };
        let limit = raise_file_limit(reserve + COUNT_MAX);
        if limit < reserve + COUNT_MIN {
            return Err(Failure(format!(
                "the limit of open files is {limit}, but the server needs {}: raise it (ulimit -n, or LimitNOFILE)",
                reserve + COUNT_MIN
            )));
        }
        let count_max = usize::try_from((limit - reserve).min(COUNT_MAX)).expect("the limit must be small");
        Ok(Self { free: Arc::new(Semaphore::new(count_max)), count_max })
    }

    /// Streams leave a quarter of the connections to acknowledgements, producers and operators.
    pub(super) fn streams_max(&self) -> usize {
        self.count_max / 4 * 3
    }

    pub(super) fn gauges(&self) -> [Gauge; 2] {
        let count = self.count_max - self.free.available_permits();
        [
            ("connections", "Connections of clients.", count as u64),
            (
                "connections_max",
                "Number of connections beyond which clients are refused.",
                self.count_max as u64,
            ),
        ]
    }

    pub(super) async fn accept(
        &self,
        listener: TcpListener,
        routes: Routes,
        graceful: &GracefulShutdown,
    ) -> ! {
        let mut http = http1::Builder::new();
        http.timer(TokioTimer::new()).header_read_timeout(HEAD_TIMEOUT).max_buf_size(BUFFER_BYTES_MAX);
        let (mut refusals, mut has_warned) = (JoinSet::new(), false);
        loop {
            let stream = match listener.accept().await {
                Ok((stream, _)) => stream,
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => continue,
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection");
                    sleep(Duration::from_secs(1)).await;
                    continue;
                }
            };
            if let Ok(permit) = Arc::clone(&self.free).try_acquire_owned() {
                has_warned &= self.free.available_permits() < self.count_max / 4;
                let _only_slower_without = stream.set_nodelay(true);
                let hangup = Hangup::default();
                let connection = graceful
                    .watch(http.serve_connection(TokioIo::new(stream), routes.service(hangup.clone())));
                tokio::spawn(async move {
                    tokio::select! {
                        biased;
                        _ended = connection => {}
                        () = hangup.0.notified() => {}
                    }
                    drop(permit);
                });
                continue;
            }
            if !std::mem::replace(&mut has_warned, true) {
                tracing::warn!(connections_max = self.count_max, "the server refuses further connections");
            }
            while refusals.try_join_next().is_some() {}
            if refusals.len() == REFUSALS_MAX {
                refusals.join_next().await;
            }
            refusals.spawn(timeout(REFUSAL_TIMEOUT, refuse(stream, self.count_max)));
        }
    }
}

async fn refuse(mut stream: TcpStream, count_max: usize) -> io::Result<u64> {
    let text = format!(
        "the server has reached its limit of {count_max} connections: close some, or raise its limit of open files\n"
    );
    let head =
        "HTTP/1.1 503 Service Unavailable\r\nconnection: close\r\nretry-after: 1\r\ncontent-type: text/plain";
    // A client may take a response before its request for a broken connection.
    let _may_send_nothing = timeout(REFUSAL_TIMEOUT / 2, stream.readable()).await;
    stream.write_all(format!("{head}\r\ncontent-length: {}\r\n\r\n{text}", text.len()).as_bytes()).await?;
    stream.shutdown().await?;
    // Closing with an unread request would reset the connection, and the client might lose the response.
    copy(&mut stream, &mut sink()).await
}

/// Returns the limit, which may be above or below `wanted`.
#[cfg(unix)]
fn raise_file_limit(wanted: u64) -> u64 {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let (current, raised) = (current.unwrap_or(wanted), maximum.unwrap_or(wanted).min(wanted));
    let raise = || setrlimit(Resource::Nofile, Rlimit { current: Some(raised), maximum });
    if raised > current && raise().is_ok() { raised } else { current }
}

#[cfg(not(unix))]
fn raise_file_limit(wanted: u64) -> u64 {
    wanted
}

const COUNT_MIN: u64 = 16;
const COUNT_MAX: u64 = 10_000;
/// For the logs and their readers, the runtime, and the connections that are being refused.
const FILES_RESERVE: u64 = 64;
/// For the connections from and to eight peers.
const PEERS_RESERVE: u64 = 128;
const REFUSALS_MAX: usize = 16;
/// The time that a refused client gets to send its request.
const REFUSAL_TIMEOUT: Duration = Duration::from_millis(100);
/// A connection is closed if the head of its next request takes longer.
const HEAD_TIMEOUT: Duration = Duration::from_secs(75);
/// The largest head of a request, and the most that a stalled connection buffers.
const BUFFER_BYTES_MAX: usize = 64 << 10;
