//! The settings of a server.

use std::convert::identity;
use std::future::Future;
use std::io;
#[cfg(feature = "rustls")]
use std::sync::Arc;
use std::time::Duration;

use hyper::body::Body;
use hyper::{Request, Response};
use samestep_provider_traits::{Providers, TcpListener};
#[cfg(feature = "rustls")]
use tokio_rustls::rustls::ServerConfig;
use tower_service::Service;

use super::{BoxError, RequestBody};

/// Timeouts, a connection limit, and TLS for a server. Needs feature `serve`.
///
/// The defaults are those of [`serve`](crate::serve()), which trusts its clients as `axum::serve` does. A server on the
/// internet should set the three limits of this example.
///
/// ```
/// use std::time::Duration;
///
/// use axum::{Router, routing::get};
/// use samestep_provider_adapters::ServeOptions;
/// use samestep_provider_traits::{NetworkProvider, Providers, TimeProvider};
/// use samestep_tokio_providers::{TokioProviders, TokioRuntime};
///
/// let options = ServeOptions::new()
///     .connections_max(10_000)
///     .idle_timeout(Duration::from_secs(60))
///     .shutdown_timeout(Duration::from_secs(25));
/// let router = Router::new().route("/", get(async || "hello"));
///
/// let world = TokioProviders::new(".", 7);
/// TokioRuntime::new()?.block_on(async {
///     let listener = world.network().bind_to("127.0.0.1:0").await?;
///     let shutdown = world.time().sleep(Duration::from_millis(1));
///     options.serve(&world, listener, router, shutdown).await
/// })?;
/// # Ok::<_, std::io::Error>(())
/// ```
///
/// To limit the time of a whole request, add a layer to the service, such as `TimeoutLayer` of tower-http.
#[derive(Clone, Debug)]
pub struct ServeOptions {
    pub(super) connections_max: usize,
    pub(super) head_timeout: Duration,
    pub(super) idle_timeout: Option<Duration>,
    pub(super) shutdown_timeout: Option<Duration>,
    #[cfg(feature = "rustls")]
    pub(super) tls: Option<Arc<ServerConfig>>,
}

impl ServeOptions {
    /// Creates the default options.
    pub fn new() -> Self {
        Self {
            connections_max: usize::MAX,
            head_timeout: Duration::from_secs(30),
            idle_timeout: None,
            shutdown_timeout: None,
            #[cfg(feature = "rustls")]
            tls: None,
        }
    }

    /// Sets the maximum number of open connections, including WebSockets. Default: no limit. Each call of
    /// [`Self::serve`], and so each shard, counts its own.
    ///
    /// At the limit, new connections wait in the listener's backlog. Without a limit, clients can exhaust the
    /// file descriptors of the process, and handlers then cannot open files or sockets. So keep the sum over
    /// all shards well below `ulimit -n`.
    ///
    /// # Panics
    ///
    /// If `count` is zero.
    #[must_use]
    #[track_caller]
    pub fn connections_max(mut self, count: usize) -> Self {
        assert!(count > 0, "connections_max must be at least 1");
        self.connections_max = count;
        self
    }

    /// Sets the time in which a new connection must finish its TLS handshake and send the head (request line
    /// and headers) of its first request. Default: 30 s. Over HTTP/1, the same timeout applies to the head of
    /// each later request, so it is also the keep-alive timeout. After the timeout, the server keeps reading
    /// for another quarter of it, up to 1 s, in case a blocking handler delayed the reads.
    ///
    /// Behind a load balancer, choose a value above the balancer's idle timeout. Otherwise the balancer may
    /// send a request on a connection that the server is closing.
    ///
    /// # Panics
    ///
    /// If `timeout` is below 1 ms.
    #[must_use]
    #[track_caller]
    pub fn head_timeout(mut self, timeout: Duration) -> Self {
        self.head_timeout = checked("head_timeout", timeout);
        self
    }

    /// Sets how long the server waits for a client while no request or response body makes progress. Default:
    /// no limit. The timeout applies from the first request on. The server detects it up to a quarter of the
    /// timeout late.
    ///
    /// The server resets stalled uploads and downloads, and closes idle connections gracefully. A connection
    /// is exempt while a handler is running, or while a response body waits for its next chunk. WebSockets
    /// are exempt too, because their handlers set their own limits. On uring-rt, TCP still closes an exempt
    /// connection if the client is unreachable, or reads none of the pending bytes, for the duration of the
    /// timeout.
    ///
    /// If an HTTP/2 stream stalls on an exempt connection, the server resets only that stream, after an
    /// additional quarter of the timeout. The stream is kept while the other streams transfer at least 16 KiB
    /// per timeout period, because it may just be waiting for the shared flow-control window. A response of
    /// at most 16 KiB is passed to the HTTP/2 layer as a whole, and may stay buffered there until the
    /// connection closes.
    ///
    /// The kernel accepts more response bytes only after the client has read a part of the socket's send
    /// buffer. That part may be 2 MB. So a timeout of 60 s may also abort a download that is slower than 35
    /// kB/s.
    ///
    /// # Panics
    ///
    /// If `timeout` is below 1 ms.
    #[must_use]
    #[track_caller]
    pub fn idle_timeout(mut self, timeout: Duration) -> Self {
        self.idle_timeout = Some(checked("idle_timeout", timeout));
        self
    }

    /// Sets how long a shutdown waits for requests in flight. Default: no limit, so one endless response or
    /// one stalled client keeps the server running. After the timeout, the remaining connections are reset.
    #[must_use]
    pub fn shutdown_timeout(mut self, timeout: Duration) -> Self {
        self.shutdown_timeout = Some(timeout.min(TIMEOUT_MAX));
        self
    }

    /// Makes each connection use TLS, with a `ServerConfig` of rustls 0.23. Needs feature `rustls`. Default: no TLS.
    ///
    /// If `config` lists no ALPN protocols, the server offers HTTP/2 and HTTP/1.1. Your own dependency on rustls
    /// chooses the cryptography. `examples/axum-shards` reads a certificate and its key from PEM files.
    #[cfg(feature = "rustls")]
    #[must_use]
    pub fn tls(mut self, config: impl Into<Arc<ServerConfig>>) -> Self {
        let mut config = config.into();
        if config.alpn_protocols.is_empty() {
            Arc::make_mut(&mut config).alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        }
        self.tls = Some(config);
        self
    }

    /// Does the same as [`serve`](crate::serve()), with these options.
    ///
    /// # Errors
    ///
    /// The errors of [`serve`](crate::serve()). [`TimedOut`](io::ErrorKind::TimedOut) if the
    /// [shutdown timeout](Self::shutdown_timeout) interrupted requests. In that case too, all connections are
    /// closed on return.
    pub async fn serve<P, S, B>(
        &self,
        world: &P,
        listener: impl TcpListener,
        service: S,
        shutdown: impl Future<Output = ()>,
    ) -> io::Result<()>
    where
        P: Providers,
        S: Service<Request<RequestBody>, Response = Response<B>, Error: Into<BoxError>> + Clone + 'static,
        B: Body<Error: Into<BoxError>> + 'static,
    {
        super::run(self.clone(), world, listener, service, identity, shutdown).await
    }
}

impl Default for ServeOptions {
    fn default() -> Self {
        Self::new()
    }
}

#[track_caller]
fn checked(option: &str, timeout: Duration) -> Duration {
    assert!(timeout >= TIMEOUT_MIN, "{option} must be at least {TIMEOUT_MIN:?}, not {timeout:?}");
    timeout.min(TIMEOUT_MAX)
}

const TIMEOUT_MIN: Duration = Duration::from_millis(1);
/// About 30 years. hyper adds a timeout to an `Instant`, which must not overflow.
const TIMEOUT_MAX: Duration = Duration::from_secs(1 << 30);
