//! An HTTP server for tower services.

mod socket;
mod tokio_context;

use std::cell::Cell;
use std::error::Error;
use std::future::{Future, poll_fn};
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use hyper::body::{Body, Incoming};
use hyper::service::{Service as _, service_fn};
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use hyper_util::server::conn::auto::Builder;
use hyper_util::service::TowerToHyperService;
use samestep_provider_traits::{Providers, TaskProvider, TcpListener, TcpStream, TimeProvider};
use tokio::sync::watch;
use tower_service::Service;

use self::socket::Socket;
use self::tokio_context::TokioContext;
use crate::HyperTimer;

type BoxError = Box<dyn Error + Send + Sync>;

/// Serves an axum `Router`, or any other tower service, until `shutdown` completes. Needs feature `serve`.
///
/// Each connection is a task of `world`, and speaks HTTP/1 or HTTP/2 without TLS. Each request has the peer's
/// [`SocketAddr`] as an extension. A connection is closed if its first request, or the next head of an HTTP/1 request,
/// takes more than 30 s to arrive.
///
/// Handlers run on the caller's thread. They may use tokio's timers and `tokio::spawn`, as axum does for each
/// WebSocket. If the caller is not within a tokio runtime, such tasks run on one extra thread until this function
/// returns. That thread is outside of any simulation.
///
/// After `shutdown`, the listener is closed, and each connection ends after its requests in flight. An upgraded
/// connection, such as a WebSocket, has 2 s to end by itself. The function returns when all connections have ended.
///
/// # Errors
///
/// If the extra thread cannot be started, or the listener has failed permanently. After a lack of descriptors or
/// memory, the server accepts again 100 ms later. An error of one connection ends only that connection.
///
/// # Example
///
/// ```
/// use samestep_provider_adapters::serve;
/// use samestep_provider_traits::{NetworkProvider, Providers, TimeProvider};
/// use samestep_tokio_providers::{TokioProviders, TokioRuntime};
/// # use std::task::{Context, Poll};
/// # #[derive(Clone)]
/// # struct Hello;
/// # impl<R> tower_service::Service<R> for Hello {
/// #     type Response = hyper::Response<String>;
/// #     type Error = std::convert::Infallible;
/// #     type Future = std::future::Ready<Result<Self::Response, Self::Error>>;
/// #     fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
/// #         Poll::Ready(Ok(()))
/// #     }
/// #     fn call(&mut self, _: R) -> Self::Future {
/// #         std::future::ready(Ok(hyper::Response::new("hello".to_owned())))
/// #     }
/// # }
/// # let router = Hello;
///
/// let world = TokioProviders::new(".", 7);
/// TokioRuntime::new()?.block_on(async {
///     let listener = world.network().bind_to("127.0.0.1:0").await?;
///     let shutdown = world.time().sleep(std::time::Duration::from_millis(1));
///     serve(&world, listener, router, shutdown).await
/// })?;
/// # Ok::<_, std::io::Error>(())
/// ```
pub async fn serve<P, S, B>(
    world: &P,
    listener: impl TcpListener,
    service: S,
    shutdown: impl Future<Output = ()>,
) -> io::Result<()>
where
    P: Providers,
    S: Service<Request<Incoming>, Response = Response<B>, Error: Into<BoxError>> + Clone + 'static,
    B: Body<Error: Into<BoxError>> + 'static,
{
    let tokio = TokioContext::new(world.task().clone())?;
    let mut builder = Builder::new(tokio.clone());
    builder.http1().timer(HyperTimer::new(world.time().clone())).header_read_timeout(HEAD_TIMEOUT);
    // WebSockets over HTTP/2 begin with an extended CONNECT.
    builder.http2().timer(HyperTimer::new(world.time().clone())).enable_connect_protocol();
    let server =
        Rc::new(Server { time: world.time().clone(), builder, service: TowerToHyperService::new(service) });
    // Each connection holds a receiver until it has ended.
    let stop = watch::Sender::new(false);
    let accept_all = async {
        loop {
            match listener.accept().await {
                Ok((stream, peer)) => {
                    tokio.spawn("http", Rc::clone(&server).connection(stream, peer, stop.subscribe()));
                }
                Err(error) => match error.kind() {
                    ErrorKind::ConnectionAborted | ErrorKind::ConnectionReset => {}
                    ErrorKind::InvalidInput | ErrorKind::NotConnected => return error,
                    _ => {
                        world.note_error(&format!("cannot accept a connection: {error}"));
                        world.time().sleep(ACCEPT_PAUSE).await;
                    }
                },
            }
        }
    };
    let failure = unless_interrupted(accept_all, tokio.enter(shutdown)).await;
    let closed = listener.close().await;
    stop.send_replace(true);
    stop.closed().await;
    failure.map_or(closed, Err)
}

/// The state that the connections of one server share.
struct Server<T, K, S> {
    time: T,
    builder: Builder<TokioContext<K>>,
    service: TowerToHyperService<S>,
}

impl<T, K, S, B> Server<T, K, S>
where
    T: TimeProvider,
    K: TaskProvider,
    S: Service<Request<Incoming>, Response = Response<B>, Error: Into<BoxError>> + Clone + 'static,
    B: Body<Error: Into<BoxError>> + 'static,
{
    async fn connection(
        self: Rc<Self>,
        stream: impl TcpStream,
        peer: SocketAddr,
        mut stop: watch::Receiver<bool>,
    ) {
        let socket = Socket::new(stream.clone());
        // The server's future may be dropped, too. That also counts as a request to stop.
        let mut stopped = async || drop(stop.wait_for(|is_stopped| *is_stopped).await);
        if let Err(error) = self.requests(socket.clone(), peer, stopped()).await {
            // A body has failed. If the end of the stream delimits it, the client must not see a clean end.
            if error.downcast_ref().is_some_and(hyper::Error::is_user) {
                let _ = stream.reset().await;
            }
        } else if let Some(relay) = socket.into_relay() {
            let grace = async {
                stopped().await;
                self.time.sleep(UPGRADE_GRACE).await;
            };
            // The box keeps this future out of connections that are never upgraded.
            Box::pin(unless_interrupted(relay, grace)).await;
        }
    }

    /// Serves requests until the connection has ended or is upgraded.
    async fn requests(
        &self,
        socket: Socket<impl TcpStream>,
        peer: SocketAddr,
        stopped: impl Future<Output = ()>,
    ) -> Result<(), BoxError> {
        let has_request = Cell::new(false);
        let service = service_fn(|mut request: Request<Incoming>| {
            has_request.set(true);
            request.extensions_mut().insert(peer);
            self.service.call(request)
        });
        let mut connection = pin!(self.builder.serve_connection_with_upgrades(TokioIo::new(socket), service));
        let served = async {
            if let Some(ended) = unless_interrupted(connection.as_mut(), stopped).await {
                return ended;
            }
            connection.as_mut().graceful_shutdown();
            connection.await
        };
        // hyper's timeout begins only when the first bytes have shown the protocol.
        let silence = async {
            self.time.sleep(HEAD_TIMEOUT).await;
            if has_request.get() {
                std::future::pending::<()>().await;
            }
        };
        unless_interrupted(served, silence).await.unwrap_or(Ok(()))
    }
}

/// Runs `future`, unless `interruption` completes first.
async fn unless_interrupted<T>(
    future: impl Future<Output = T>,
    interruption: impl Future<Output = ()>,
) -> Option<T> {
    let (mut future, mut interruption) = (pin!(future), pin!(interruption));
    poll_fn(|cx| match future.as_mut().poll(cx) {
        Poll::Ready(output) => Poll::Ready(Some(output)),
        Poll::Pending => interruption.as_mut().poll(cx).map(|()| None),
    })
    .await
}

const HEAD_TIMEOUT: Duration = Duration::from_secs(30);
const UPGRADE_GRACE: Duration = Duration::from_secs(2);
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
