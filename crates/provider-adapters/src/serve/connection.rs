//! One connection: its handshake, its requests and its upgrade.

use std::cell::Cell;
use std::future::{Future, pending};
use std::io::{self, Cursor, ErrorKind};
use std::net::SocketAddr;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;

use axum::extract::ConnectInfo;
use hyper::body::{Body, Incoming};
use hyper::service::{Service as _, service_fn};
use hyper::{Method, Request, Response};
use hyper_util::rt::TokioIo;
use hyper_util::server::conn::auto::Builder;
use hyper_util::service::TowerToHyperService;
use samestep_provider_traits::{TaskProvider, TcpStream, TimeProvider};
use tokio::io::{AsyncReadExt, join};
use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio::task::coop::unconstrained;
use tower_service::Service;
use tracing::debug;

use super::activity::{Activity, State};
use super::body::{RequestBody, ResponseBody};
use super::relay::relay;
use super::socket::{Io, Owner, socket};
use super::streams::{NextRole, Role, Streams};
use super::tcp::{has_unread_bytes, limit_silence, linger};
use super::timeouts::{HeadTimer, drained, idle_connection, silence};
use super::tokio_context::TokioContext;
use super::tunnel::intercept;
use super::{BoxError, GRACE, ServeOptions, unless_interrupted};
use crate::{HyperTimer, PollStream};

/// The state that the connections of one server share.
pub(super) struct Server<T, K, S, R> {
    options: ServeOptions,
    time: T,
    tokio: TokioContext<K>,
    timer: HyperTimer<T>,
    service: TowerToHyperService<S>,
    convert: fn(RequestBody) -> R,
    /// The number of connections whose requests the shutdown timeout has interrupted.
    interrupted: Cell<usize>,
}

/// The way in which the requests of a connection have ended.
#[derive(PartialEq)]
enum End {
    /// The connection is closed, or it was upgraded.
    Complete,
    /// A response is incomplete. If the end of the stream delimits it, the client must not see a clean end.
    Reset,
}

impl<T, K, S, R, B> Server<T, K, S, R>
where
    T: TimeProvider,
    K: TaskProvider,
    S: Service<Request<R>, Response = Response<B>, Error: Into<BoxError>> + Clone + 'static,
    R: 'static,
    B: Body<Error: Into<BoxError>> + 'static,
{
    pub(super) fn new(
        options: ServeOptions,
        time: T,
        tokio: TokioContext<K>,
        service: S,
        convert: fn(RequestBody) -> R,
    ) -> Self {
        let timer = HyperTimer::new(time.clone());
        let service = TowerToHyperService::new(service);
        Self { options, time, tokio, timer, service, convert, interrupted: Cell::new(0) }
    }

    /// Fails if the shutdown has interrupted requests.
    pub(super) fn shutdown_result(&self) -> io::Result<()> {
        let (count @ 1.., Some(timeout)) = (self.interrupted.get(), self.options.shutdown_timeout) else {
            return Ok(());
        };
        let message = format!(
            "the shutdown timeout of {timeout:?} interrupted requests on {count} of the connections: raise it, or end \
             long responses at the shutdown"
        );
        Err(io::Error::new(ErrorKind::TimedOut, message))
    }

    /// Serves `stream` until it has ended, or the shutdown timeout has passed.
    pub(super) async fn connection(
        self: Rc<Self>,
        stream: impl TcpStream,
        peer: SocketAddr,
        stop: watch::Receiver<bool>,
        _slot: OwnedSemaphorePermit,
    ) {
        let activity = Arc::<Activity>::default();
        let mut is_interrupted = false;
        let overdue = async {
            let Some(timeout) = self.options.shutdown_timeout else { return pending().await };
            stopped(&stop).await;
            self.time.sleep(timeout).await;
            is_interrupted = activity.is_in_flight();
        };
        unless_interrupted(self.serve(&stream, peer, &activity, &stop), overdue).await;
        if is_interrupted {
            self.interrupted.update(|count| count + 1);
            let _ = stream.reset().await;
        }
    }

    async fn serve(
        &self,
        stream: &impl TcpStream,
        peer: SocketAddr,
        activity: &Arc<Activity>,
        stop: &watch::Receiver<bool>,
    ) {
        let (socket, owner) = socket(stream.clone(), Arc::clone(activity));
        let served = async {
            match self.handshake(socket, peer, stop).await {
                Some(io) => self.requests(io, stream, peer, activity, stop).await,
                None => End::Complete,
            }
        };
        let silence = silence(&self.time, self.options.head_timeout, activity);
        let Some(end) = unless_interrupted(served, silence).await else {
            return debug!(%peer, "no request has arrived within the head timeout");
        };
        // hyper is done, so a blocked write no longer belongs to a response.
        activity.note_write(false);
        // The boxes keep the futures of rare cases out of the task.
        if end == End::Reset {
            let _ = stream.clone().reset().await;
        } else if let Some(upgraded) = owner.take_upgraded() {
            let grace = async {
                stopped(stop).await;
                self.time.sleep(GRACE).await;
            };
            Box::pin(unless_interrupted(self.upgraded(upgraded, &owner), grace)).await;
        } else if activity.may_receive() || has_unread_bytes(stream) {
            drop(owner);
            Box::pin(linger(stream, activity, &self.time)).await;
        }
    }

    /// Returns the stream for hyper. Returns `None` if the TLS handshake fails, or the shutdown interrupts it.
    #[cfg_attr(
        not(feature = "rustls"),
        expect(clippy::unused_async, unused_variables, reason = "only TLS has a handshake")
    )]
    async fn handshake(
        &self,
        socket: impl Io + Send + 'static,
        peer: SocketAddr,
        stop: &watch::Receiver<bool>,
    ) -> Option<Box<dyn Io + Send>> {
        #[cfg(feature = "rustls")]
        if let Some(config) = &self.options.tls {
            // The boxes keep the state of TLS out of the task.
            let accepted = Box::pin(tokio_rustls::TlsAcceptor::from(Arc::clone(config)).accept(socket));
            let accepted = unless_interrupted(accepted, stopped(stop)).await?;
            return Some(Box::new(
                accepted.inspect_err(|error| debug!(%peer, %error, "the TLS handshake failed")).ok()?,
            ));
        }
        Some(Box::new(socket))
    }

    /// Serves requests until the connection has ended or is upgraded.
    async fn requests(
        &self,
        io: Box<dyn Io + Send>,
        stream: &impl TcpStream,
        peer: SocketAddr,
        activity: &Arc<Activity>,
        stop: &watch::Receiver<bool>,
    ) -> End {
        let next_role = NextRole::default();
        let builder = self.builder(&next_role);
        let service = service_fn(|request| self.respond(request, peer, activity, &next_role));
        let mut connection = pin!(builder.serve_connection_with_upgrades(TokioIo::new(io), service));

        let idle = || idle_connection(&self.time, self.options.idle_timeout, stream, activity);
        let mut is_idle = false;
        let idle_or_stopped = async { is_idle = unless_interrupted(idle(), stopped(stop)).await.is_some() };
        if let Some(result) = unless_interrupted(connection.as_mut(), idle_or_stopped).await {
            return End::of(result, peer);
        }
        if !(is_idle && activity.is_in_flight()) {
            connection.as_mut().graceful_shutdown();
            // The box keeps these timers out of connections that are still serving.
            let limit =
                Box::pin(async { _ = unless_interrupted(drained(&self.time, activity), idle()).await });
            if let Some(result) = unless_interrupted(connection.as_mut(), limit).await {
                return End::of(result, peer);
            }
        }
        if activity.is_in_flight() {
            debug!(%peer, "a request has stalled for the idle timeout");
            return End::Reset;
        }
        End::Complete
    }

    fn builder(&self, next_role: &NextRole) -> Builder<Streams<T, K>> {
        let mut builder = Builder::new(Streams {
            time: self.time.clone(),
            tokio: self.tokio.clone(),
            idle_timeout: self.options.idle_timeout,
            next: Rc::clone(next_role),
        });
        let head_timeout = self.options.head_timeout;
        builder
            .http1()
            .timer(HeadTimer { timer: self.timer.clone(), head_timeout })
            .header_read_timeout(head_timeout);
        // WebSockets over HTTP/2 begin with an extended CONNECT.
        builder.http2().enable_connect_protocol();
        builder
    }

    /// Calls the service, and counts the request in the activity of its `connection`.
    fn respond(
        &self,
        mut request: Request<Incoming>,
        peer: SocketAddr,
        connection: &Arc<Activity>,
        next_role: &NextRole,
    ) -> impl Future<Output = Result<Response<ResponseBody<B>>, S::Error>> + use<T, K, S, R, B> {
        connection.note_request(&request);
        request.extensions_mut().insert(peer);
        request.extensions_mut().insert(ConnectInfo(peer));
        let activity = if connection.is_http2() && self.options.idle_timeout.is_some() {
            let stream = Activity::of_stream(connection);
            next_role.set(Some(Role { activity: Arc::clone(&stream), tunnel: None }));
            stream
        } else {
            Arc::clone(connection)
        };
        let is_tunnel = request.method() == Method::CONNECT && connection.is_http2();
        let tunnel = is_tunnel.then(|| (intercept(&mut request), Rc::clone(next_role)));
        let in_flight = activity.enter(State::InFlight);
        let working = activity.enter(State::Working);
        let response =
            self.service.call(request.map(|body| (self.convert)(RequestBody::new(body, activity))));
        async move {
            let response = response.await?;
            drop(working);
            if let Some((handover, next_role)) = tunnel.filter(|_| response.status().is_success()) {
                let activity = Arc::clone(in_flight.activity());
                next_role
                    .set(Some(Role { tunnel: Some((activity.enter(State::Tunnel), handover)), activity }));
            }
            Ok(response.map(|body| ResponseBody::new(body, in_flight)))
        }
    }

    /// Connects the handler of an upgrade with `stream`, until the handler drops its socket.
    async fn upgraded<C: TcpStream>(&self, stream: PollStream<C>, owner: &Owner<C>) {
        if let Some(timeout) = self.options.idle_timeout {
            limit_silence(stream.stream(), timeout);
        }
        let Some((socket, unread)) = stream.stream().detach().await else {
            return relay(stream, owner, &self.time).await;
        };
        match self.tokio.register(socket) {
            Ok(socket) if unread.is_empty() => owner.lend(socket).await,
            Ok(socket) => {
                let (reader, writer) = socket.into_split();
                owner.lend(join(Cursor::new(unread).chain(reader), writer)).await;
            }
            Err(error) => tracing::error!(%error, "cannot move an upgraded connection to tokio"),
        }
    }
}

impl End {
    fn of(result: Result<(), BoxError>, peer: SocketAddr) -> Self {
        let Err(error) = result else { return Self::Complete };
        debug!(%peer, %error, "a connection has failed");
        let has_body_failed = error.downcast_ref().is_some_and(hyper::Error::is_user);
        if has_body_failed { Self::Reset } else { Self::Complete }
    }
}

/// Completes at the shutdown, or when the server's future is dropped.
async fn stopped(stop: &watch::Receiver<bool>) {
    // A busy handler uses all of the task's budget in each poll, and must not delay this.
    let _ = unconstrained(stop.clone().wait_for(|is_stopped| *is_stopped)).await;
}
