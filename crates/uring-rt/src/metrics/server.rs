//! Serves the counters and tasks of all shards over HTTP.

use std::fmt;
use std::future::poll_fn;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use samestep_provider_traits::{TcpListener, TcpStream, TimeProvider};

use crate::metrics::http::{Body, HEAD_BYTES_MAX, Parsed, Status, answer, parse};
use crate::metrics::prometheus::{Kind, Page, label, prometheus_page};
use crate::net::{ListenOptions, UringListener, UringStream, bind};
use crate::runtime::Runtime;
use crate::shard::ShardCore;
use crate::shard::stats::ShardStats;
use crate::shard::task_list::TaskList;
use crate::shard::time::UringTime;
use crate::shards::Shard;
use crate::shards::call::RemoteCall;
use crate::sync::Semaphore;
use crate::sys::JoinRef;

/// The address and timeouts of the metrics server. It serves `GET /metrics` as text for Prometheus, and
/// `GET /tasks` as readable tables.
///
/// The server speaks HTTP/1.1 without encryption or authentication. It takes one request per connection, of at most 8
/// KiB. It serves at most 32 connections at a time, and further ones wait. Every client can read the names of tasks and
/// queues, but not their data.
#[derive(Clone, Debug)]
#[must_use = "an endpoint serves nothing by itself"]
pub struct MetricsEndpoint {
    address: SocketAddr,
    timeout: Duration,
}

impl MetricsEndpoint {
    /// Creates an endpoint on 127.0.0.1, for programs on this machine only. Port 0 picks a free port.
    pub fn loopback(port: u16) -> Self {
        Self::at(SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), port))
    }

    /// Creates an endpoint on `address`, for every client that can reach the address.
    pub fn at(address: SocketAddr) -> Self {
        Self { address, timeout: Duration::from_secs(5) }
    }

    /// Sets the timeout for receiving a request, for sending the response, and for collecting the data of the
    /// other shards. Default: 5 s each.
    #[doc(alias = "timeout")]
    pub fn patience(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }
}

impl Runtime {
    /// Starts a server for the metrics of this runtime, in a task of the default queue. The server runs until the
    /// returned [`MetricsServer`] is dropped.
    ///
    /// # Errors
    ///
    /// If the server cannot listen on the address.
    pub async fn serve_metrics(&self, endpoint: &MetricsEndpoint) -> io::Result<MetricsServer> {
        MetricsServer::start(Source::Single(Rc::clone(self.core())), endpoint).await
    }
}

impl Shard {
    /// Starts a server for the metrics of all shards. It runs in a task of this shard, in the caller's queue, until the
    /// returned [`MetricsServer`] is dropped.
    ///
    /// If a shard does not report its metrics in time, the page contains only `samestep_uring_up` with the
    /// value 0 for that shard.
    ///
    /// # Errors
    ///
    /// If the server cannot listen on the address.
    pub async fn serve_metrics(&self, endpoint: &MetricsEndpoint) -> io::Result<MetricsServer> {
        MetricsServer::start(Source::Shards(self.clone()), endpoint).await
    }
}

/// A running metrics server. Dropping this value stops the server. Connections that are already open still
/// receive their response.
#[must_use = "dropping this stops the server"]
pub struct MetricsServer {
    address: SocketAddr,
    accepts: JoinRef<()>,
}

impl MetricsServer {
    async fn start(source: Source, endpoint: &MetricsEndpoint) -> io::Result<Self> {
        let core = Rc::clone(source.core());
        let listener =
            bind(Rc::clone(&core), |core| UringListener::bind(core, endpoint.address, ListenOptions::new()))
                .await?;
        let address = listener.local_addr()?;
        let server = Rc::new(Server { time: UringTime(Rc::clone(&core)), source, timeout: endpoint.timeout });
        let accepts = core.spawn("metrics", core.queue_now(), server.accept(listener));
        Ok(Self { address, accepts })
    }

    /// The address on which the server listens. If the endpoint has port 0, this address contains the port that the
    /// system picked.
    pub fn local_addr(&self) -> SocketAddr {
        self.address
    }
}

impl Drop for MetricsServer {
    fn drop(&mut self) {
        self.accepts.abort();
    }
}

impl fmt::Debug for MetricsServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MetricsServer").field("address", &self.address).finish_non_exhaustive()
    }
}

/// The shards whose metrics are served.
enum Source {
    Single(Rc<ShardCore>),
    Shards(Shard),
}

impl Source {
    fn core(&self) -> &Rc<ShardCore> {
        match self {
            Self::Single(core) => core,
            Self::Shards(shard) => shard.core(),
        }
    }
}

struct Server {
    time: UringTime,
    source: Source,
    timeout: Duration,
}

impl Server {
    async fn accept(self: Rc<Self>, listener: UringListener) {
        let permits = Semaphore::new(CONNECTIONS_MAX);
        loop {
            let permit = permits.acquire(1).await.expect("the semaphore must not be closed");
            let Ok((stream, _)) = listener.accept().await else {
                // For example, the process has no free descriptor. Waiting connections stay in the kernel's queue.
                self.time.sleep(ACCEPT_PAUSE).await;
                continue;
            };
            let core = self.source.core();
            let server = Rc::clone(&self);
            drop(core.spawn("metrics connection", core.queue_now(), async move {
                // An error only means that the client did not take the answer in time.
                let _ = server.serve(stream).await;
                drop(permit);
            }));
        }
    }

    async fn serve(&self, stream: UringStream) -> io::Result<()> {
        let request = self.time.timeout(self.timeout, request(&stream)).await;
        let (status, body) = match request {
            Err(_) => (Status::RequestTimeout, Body::Sent),
            Ok(None) => return Ok(()),
            Ok(Some(Parsed::Request { path, body })) => match &*path {
                "/metrics" => return self.send(stream, Status::Ok, &self.metrics().await, body).await,
                "/tasks" => return self.send(stream, Status::Ok, &self.tasks().await, body).await,
                _ => (Status::NotFound, body),
            },
            Ok(Some(Parsed::Refused(status))) => (status, Body::Sent),
            Ok(Some(Parsed::Incomplete)) => unreachable!("`request` must wait until the request is complete"),
        };
        let pages = "this server has the pages /metrics and /tasks";
        self.send(stream, status, &format!("{}: {pages}\n", status.line()), body).await
    }

    /// Sends an answer, and waits until the client closes the connection. If received bytes were unread at the close,
    /// the kernel would reset the connection, and the client could lose the answer.
    async fn send(&self, stream: UringStream, status: Status, text: &str, body: Body) -> io::Result<()> {
        let answer = answer(status, text, body);
        let all = async {
            stream.write_all(answer).await.0?;
            stream.shutdown().await?;
            let mut buf = Vec::with_capacity(HEAD_BYTES_MAX);
            for _ in 0..READS_AFTER_ANSWER_MAX {
                let count;
                (count, buf) = stream.read(buf).await;
                if count? == 0 {
                    break;
                }
            }
            Ok(())
        };
        self.time.timeout(self.timeout, all).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
    }

    async fn metrics(&self) -> String {
        let replies = self.gather(|shard, number| shard.caller().stats_of(number), ShardStats::of).await;
        let names: Vec<String> = (0..replies.len()).map(|number| number.to_string()).collect();
        let mut page = Page::default();
        page.family("up", Kind::Gauge, "Whether the shard answered in time.");
        for (name, stats) in names.iter().zip(&replies) {
            page.sample("up", &label("shard", name), u8::from(stats.is_some()));
        }
        let shards = names.iter().zip(&replies);
        let shards = shards.filter_map(|(name, stats)| Some((name.as_str(), stats.as_ref()?)));
        page.into_text() + &prometheus_page(shards)
    }

    async fn tasks(&self) -> String {
        let replies = self.gather(|shard, number| shard.caller().tasks_of(number), TaskList::of).await;
        let texts = replies.iter().enumerate().map(|(number, tasks)| match tasks {
            Some(tasks) => format!("shard {number}\n{tasks}\n"),
            None => format!("shard {number} did not answer in time\n\n"),
        });
        texts.collect()
    }

    /// The answer of each shard; `None` if it did not arrive in time.
    async fn gather<T>(
        &self,
        ask: impl Fn(&Shard, usize) -> RemoteCall<T>,
        read_local: impl Fn(&ShardCore) -> T,
    ) -> Vec<Option<T>> {
        let shard = match &self.source {
            Source::Single(core) => return vec![Some(read_local(core))],
            Source::Shards(shard) => shard,
        };
        let mut replies: Vec<Option<T>> = (0..shard.count()).map(|_| None).collect();
        let mut calls: Vec<(usize, RemoteCall<T>)> =
            (0..shard.count()).map(|number| (number, ask(shard, number))).collect();
        let all = poll_fn(|cx| {
            calls.retain_mut(|(number, call)| match Pin::new(call).poll(cx) {
                Poll::Ready(outcome) => {
                    replies[*number] = outcome.ok();
                    false
                }
                Poll::Pending => true,
            });
            if calls.is_empty() { Poll::Ready(()) } else { Poll::Pending }
        });
        let _ = self.time.timeout(self.timeout, all).await;
        replies
    }
}

/// Reads until the request is complete or refused. Returns `None` if the client disconnects first.
async fn request(stream: &UringStream) -> Option<Parsed> {
    let mut arrived = Vec::new();
    let mut buf = Vec::with_capacity(HEAD_BYTES_MAX);
    loop {
        let count;
        (count, buf) = stream.read(buf).await;
        if count.ok()? == 0 {
            return None;
        }
        arrived.extend_from_slice(&buf);
        match parse(&arrived) {
            Parsed::Incomplete => {}
            parsed => return Some(parsed),
        }
    }
}

const CONNECTIONS_MAX: usize = 32;
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// After the answer, up to about 100 KiB of further bytes are read and ignored.
const READS_AFTER_ANSWER_MAX: usize = 16;
