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

/// Timeouts, a limit of connections, and TLS for a server. Needs feature `serve`.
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
    /// The defaults.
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
    /// At the limit, new connections wait in the listener's backlog. Without a limit, clients can take all descriptors
    /// of the process, and handlers then cannot open files or sockets. So keep the sum over all shards well below
    /// `ulimit -n`.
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

    /// Sets the time in which a new connection must finish its TLS handshake and send the head of its first request.
    /// Default: 30 s. Over HTTP/1, it also limits the wait for each later head, and so the keep-alive.
    /// The server then reads on for a quarter of that time, up to 1 s, in case a blocking handler has delayed it.
    ///
    /// Behind a load balancer, choose more than the balancer's idle timeout. Otherwise it may send a request on a
    /// connection that the server is closing.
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

    /// Sets how long the server waits for a client without progress in any body. Default: no limit. It applies
    /// from the first request on, and the server notices within a further quarter of that time.
    ///
    /// This ends stalled uploads and downloads with a reset, and closes idle connections gracefully. It spares a
    /// connection while a handler works, or while a response waits for its next part. It also spares WebSockets, whose
    /// handlers set their own limits. On uring-rt, TCP ends these connections too if their client has vanished, or
    /// takes none of the waiting bytes for that time.
    ///
    /// If an HTTP/2 stream stalls on a connection that is spared, the server resets that stream alone, a quarter later.
    /// The stream stays while the others move 16 KiB per timeout, because it may be waiting for its turn. A response
    /// of at most 16 KiB is handed to HTTP/2 as a whole, and may wait there until the connection ends.
    ///
    /// The kernel takes more of a response only when the client has read a part of its buffer, which may be 2 MB.
    /// So a timeout of 60 s may also end a download that is slower than 35 kB/s.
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

    /// Sets how long a shutdown waits for requests in flight. Default: no limit, so one endless response or one stalled
    /// client keeps the server running. Afterwards, the remaining connections are reset.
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
    /// [shutdown timeout](Self::shutdown_timeout) has interrupted requests. All connections have ended then, too.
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
