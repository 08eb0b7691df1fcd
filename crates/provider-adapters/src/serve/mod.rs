//! An HTTP server for tower services.

mod activity;
mod body;
mod budget;
mod connection;
mod options;
mod relay;
mod simulated_runtime;
mod socket;
mod streams;
mod tcp;
mod timeouts;
mod tokio_context;
mod tunnel;

use std::error::Error;
use std::future::{Future, poll_fn};
use std::io::{self, ErrorKind};
use std::pin::pin;
use std::rc::Rc;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Poll;
use std::time::Duration;

use hyper::body::{Body, Incoming};
use hyper::{Request, Response};
use samestep_provider_traits::{Providers, TcpListener, TimeProvider};
use tokio::sync::{Semaphore, watch};
use tower_service::Service;

pub use self::body::RequestBody;
use self::connection::Server;
pub use self::options::ServeOptions;
use self::tokio_context::TokioContext;

type BoxError = Box<dyn Error + Send + Sync>;

/// Serves an axum `Router`, or any other tower service, until `shutdown` completes. Needs feature `serve`.
/// [`ServeOptions`] adds TLS, timeouts and a connection limit.
///
/// Each connection is a task of `world`, and speaks HTTP/1 or HTTP/2. A connection is closed if its first
/// request takes more than 30 s to arrive. Over HTTP/1, the same limit applies to the headers of each later
/// request.
///
/// Each request carries the peer's [`SocketAddr`](std::net::SocketAddr) as an extension, and also as the
/// `ConnectInfo` of axum 0.8. Pass the `Router` itself, without `into_make_service_with_connect_info`.
///
/// # Threads
///
/// Handlers run on the caller's thread, and yield at tokio's channels and locks as they do on tokio. A handler that
/// blocks delays all connections and timeouts of its server, so pass such work to `tokio::task::spawn_blocking`.
///
/// Handlers may use tokio's timers, sockets and `tokio::spawn`, as axum does for each WebSocket. If the
/// caller is not within a tokio runtime, each server uses one extra thread that runs a tokio runtime. The
/// thread outlives this function, so a connection pool that several shards share keeps working. A later
/// server reuses the thread.
///
/// On the providers of samestep-sim, the server starts no thread, and a task on the simulated node drives
/// tokio's tasks. With sim's feature `intercept`, tokio's timers use the simulated clock, and may fire late
/// by up to a quarter of their duration. tokio's sockets and `spawn_blocking` are never simulated.
///
/// That runtime is not available to code that runs before this call. To open a connection pool or run a
/// migration first, use `block_on` of a multi-threaded tokio runtime of your own, and keep that runtime alive
/// for as long as the pool.
///
/// On uring-rt, the socket of an upgraded HTTP/1 connection moves to tokio, so its messages do not cross threads.
///
/// # Shutdown
///
/// After `shutdown`, the listener is closed, and each connection closes once its requests in flight complete.
/// An upgraded connection, such as a WebSocket, gets a grace period of 2 s to close by itself. Over HTTP/2,
/// that period begins when the other requests of its connection have ended. The function returns when all
/// connections have ended.
///
/// If a client may still be sending, the server performs a lingering close: it waits for the client to close
/// first, so that a TCP reset cannot discard the end of a response. The server stops waiting after 2 s of
/// silence. Over HTTP/2, it waits 1 s longer per 32 KiB of responses, up to 256 s.
///
/// # Logs
///
/// The server logs through `tracing`: failures of `accept` at level error, and failures of a single
/// connection at level debug.
///
/// # Errors
///
/// If the extra thread cannot be started, or if the listener fails permanently. If `accept` runs out of file
/// descriptors or memory, the server retries after 100 ms. An error on one connection closes only that
/// connection.
///
/// # Example
///
/// ```
/// use std::net::SocketAddr;
///
/// use axum::{Router, extract::ConnectInfo, routing::get};
/// use samestep_provider_adapters::serve;
/// use samestep_provider_traits::{NetworkProvider, Providers, TimeProvider};
/// use samestep_tokio_providers::{TokioProviders, TokioRuntime};
///
/// let hello = async |ConnectInfo(peer): ConnectInfo<SocketAddr>| format!("hello, {peer}");
/// let router = Router::new().route("/", get(hello));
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
    run(ServeOptions::new(), world, listener, service, |body| body.incoming, shutdown).await
}

/// Accepts connections until `shutdown`, and waits for their end. `convert` makes the body that `service` takes.
async fn run<P, S, R, B>(
    options: ServeOptions,
    world: &P,
    listener: impl TcpListener,
    service: S,
    convert: fn(RequestBody) -> R,
    shutdown: impl Future<Output = ()>,
) -> io::Result<()>
where
    P: Providers,
    S: Service<Request<R>, Response = Response<B>, Error: Into<BoxError>> + Clone + 'static,
    R: 'static,
    B: Body<Error: Into<BoxError>> + 'static,
{
    let tokio = TokioContext::new(world)?;
    let slots = Arc::new(Semaphore::new(options.connections_max.min(Semaphore::MAX_PERMITS)));
    let server = Rc::new(Server::new(options, world.time().clone(), tokio.clone(), service, convert));
    // Each connection holds a receiver until it has ended.
    let stop = watch::Sender::new(false);
    let accept_all = async {
        let mut was_full = false;
        loop {
            if slots.available_permits() == 0 && !std::mem::replace(&mut was_full, true) {
                tracing::warn!(
                    "the server has reached `connections_max` for the first time: new connections wait"
                );
            }
            let slot = Arc::clone(&slots).acquire_owned().await.expect("the semaphore is never closed");
            match listener.accept().await {
                Ok((stream, peer)) => {
                    tokio.spawn("http", Rc::clone(&server).connection(stream, peer, stop.subscribe(), slot));
                }
                Err(error) => match error.kind() {
                    ErrorKind::ConnectionAborted | ErrorKind::ConnectionReset => {}
                    ErrorKind::InvalidInput | ErrorKind::NotConnected => return error,
                    _ => {
                        tracing::error!(%error, "cannot accept a connection");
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
    failure.map_or(closed, Err)?;
    server.shutdown_result()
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

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The time that a connection gets to end by itself, when nothing on it is known to be in flight.
const GRACE: Duration = Duration::from_secs(2);
/// The default limit of an HTTP/2 frame.
const FRAME_BYTES: usize = 16 * 1024;
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
