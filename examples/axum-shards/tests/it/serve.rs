//! `serve` on both drivers of uring-rt.

use std::io::{self, ErrorKind, Read};
use std::net::{SocketAddr, TcpStream};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::WebSocketUpgrade;
use axum::routing::{any, get};
use http_body_util::{BodyExt, Channel};
use hyper_util::rt::{TokioExecutor, TokioIo};
use samestep_provider_adapters::serve;
use samestep_provider_traits::{NetworkProvider, Providers, TcpListener};
use samestep_test_support::{HANG_TIMEOUT, kernel, skip, wait_until};
use samestep_uring_rt::{DriverChoice, Runtime};
use tokio::sync::{Notify, oneshot};

use crate::client::{body, connect, echo_socket, request};

/// Runs `client` against `router`. The server shuts down when the client drops the sender, and must then end.
fn check(router: &Router, client: impl Fn(SocketAddr, oneshot::Sender<()>) + Sync) {
    let ring = kernel::io_uring().inspect_err(skip).ok().map(|()| DriverChoice::Ring);
    for driver in ring.into_iter().chain([DriverChoice::Threads]) {
        let runtime = Runtime::builder().driver(driver).build().unwrap();
        let world = runtime.providers(".", 1).unwrap();
        let listener = runtime.block_on(world.network().bind(([127, 0, 0, 1], 0).into())).unwrap();
        let (address, (stop, stopped)) = (listener.local_addr().unwrap(), oneshot::channel());
        std::thread::scope(|scope| {
            scope.spawn(|| client(address, stop));
            runtime.block_on(serve(&world, listener, router.clone(), async { _ = stopped.await })).unwrap();
        });
    }
}

/// An echo that knows nothing of a shutdown.
fn echo() -> Router {
    let echo = async |upgrade: WebSocketUpgrade| {
        upgrade.on_upgrade(async |mut socket| {
            while let Some(Ok(message)) = socket.recv().await {
                let _ = socket.send(message).await;
            }
        })
    };
    Router::new().route("/echo", any(echo))
}

#[test]
fn handlers_use_tokio_over_both_protocols() {
    let handler = async || {
        tokio::time::sleep(Duration::from_millis(1)).await;
        tokio::spawn(async { "spawned" }).await.unwrap()
    };
    check(&Router::new().route("/", get(handler)), |address, _stop| {
        assert_eq!(body(request(address, "/")), "spawned");
        tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
            let io = TokioIo::new(tokio::net::TcpStream::connect(address).await.unwrap());
            let (mut sender, connection) =
                hyper::client::conn::http2::handshake(TokioExecutor::new(), io).await.unwrap();
            tokio::spawn(connection);
            let request = hyper::Request::get(format!("http://{address}/")).body(Body::empty()).unwrap();
            let reply = sender.send_request(request).await.unwrap();
            assert_eq!(reply.into_body().collect().await.unwrap().to_bytes(), "spawned");
        });
    });
}

#[test]
fn a_websocket_is_closed_by_its_client_or_after_the_shutdown() {
    check(&echo(), |address, stop| {
        let mut closed = echo_socket(address);
        closed.close(None).unwrap();
        while closed.read().is_ok() {}
        assert_eq!(closed.get_mut().read(&mut [0]).unwrap(), 0);

        let mut open = echo_socket(address);
        drop(stop);
        assert_eq!(open.get_mut().read(&mut [0]).unwrap(), 0);
    });
}

#[test]
fn a_shutdown_waits_for_requests_in_flight_only() {
    let (release, (entered, has_entered)) = (Arc::new(Notify::new()), mpsc::channel());
    let released = Arc::clone(&release);
    let slow = async move || {
        entered.send(()).unwrap();
        released.notified().await;
        "done"
    };
    let has_entered = std::sync::Mutex::new(has_entered);
    check(&Router::new().route("/", get(slow)), |address, stop| {
        let (mut silent, in_flight) = (connect(address), request(address, "/"));
        has_entered.lock().unwrap().recv_timeout(HANG_TIMEOUT).unwrap();
        drop(stop);
        wait_until("the listener is closed", || TcpStream::connect(address).is_err());
        assert_eq!(silent.read(&mut [0]).unwrap(), 0);
        release.notify_one();
        assert_eq!(body(in_flight), "done");
    });
}

/// An HTTP/1.0 reply ends with its connection, so only a reset shows that it is incomplete.
#[test]
fn a_body_that_fails_resets_the_connection() {
    let failing = async || {
        let (mut sender, body) = Channel::<Bytes, io::Error>::new(1);
        tokio::spawn(async move {
            sender.send_data("half".into()).await.unwrap();
            sender.abort(ErrorKind::Other.into());
        });
        Body::new(body)
    };
    check(&Router::new().route("/", get(failing)), |address, _stop| {
        let reply = io::read_to_string(request(address, "/"));
        assert_eq!(reply.map_err(|error| error.kind()), Err(ErrorKind::ConnectionReset));
    });
}
