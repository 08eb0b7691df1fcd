//! The server of the WebSocket rows. Its CPU time is that of the process, so it includes all threads.

use std::sync::{Arc, Mutex};

use axum::Router;
use axum::extract::State;
use axum::extract::ws::{Message, WebSocket, WebSocketUpgrade};
use axum::response::Response;
use axum::routing::get;
use axum::serve::ListenerExt;
use samestep_bench_harness::{Sample, Stopwatch};
use tokio::sync::Notify;

use super::{ECHO_PATH, START_PATH, STOP_PATH};
use crate::net::Client;
use crate::peers::{Ours, Peer, Tokio};

/// The state that the routes share.
struct Run {
    messages: u64,
    /// `None` keeps axum's default.
    read_buffer_bytes: Option<usize>,
    clock: Mutex<Option<Stopwatch>>,
    figures: Mutex<Option<Sample>>,
    stopped: Notify,
}

/// Echoes `messages` messages on a shard, whose sockets have `TCP_NODELAY` by default.
pub(crate) async fn on_ours(ours: Ours, read_buffer_bytes: Option<usize>, messages: u64) -> Sample {
    let (listener, port) = ours.bind().await;
    let (run, client) = Run::start(port, read_buffer_bytes, messages);
    let served = samestep_provider_adapters::serve(ours.world(), listener, run.router(), run.stopped());
    served.await.expect("the listener works");
    run.end(client)
}

/// Echoes `messages` messages on tokio.
pub(crate) async fn on_tokio(tokio: Tokio, read_buffer_bytes: Option<usize>, messages: u64) -> Sample {
    let (listener, port) = tokio.bind().await;
    let listener = listener.tap_io(|stream| stream.set_nodelay(true).expect("it is a TCP socket"));
    let (run, client) = Run::start(port, read_buffer_bytes, messages);
    let served = axum::serve(listener, run.router()).with_graceful_shutdown(run.stopped());
    served.await.expect("the listener works");
    run.end(client)
}

impl Run {
    fn start(port: u16, read_buffer_bytes: Option<usize>, messages: u64) -> (Arc<Self>, Client) {
        let mut client = Client::start("web-socket", port, CONNECTIONS, messages);
        client.signal_start();
        let run = Self {
            messages,
            read_buffer_bytes,
            clock: Mutex::default(),
            figures: Mutex::default(),
            stopped: Notify::new(),
        };
        (Arc::new(run), client)
    }

    fn router(self: &Arc<Self>) -> Router {
        Router::new()
            .route(ECHO_PATH, get(upgrade))
            .route(START_PATH, get(start_clock))
            .route(STOP_PATH, get(stop_clock))
            .with_state(Arc::clone(self))
    }

    fn stopped(self: &Arc<Self>) -> impl Future<Output = ()> + Send + use<> {
        let run = Arc::clone(self);
        async move { run.stopped.notified().await }
    }

    fn end(&self, client: Client) -> Sample {
        let figures = self.figures.lock().expect("no handler panics").take();
        client.end(figures.expect("the client stops the clock"))
    }
}

async fn start_clock(State(run): State<Arc<Run>>) {
    *run.clock.lock().expect("no handler panics") = Some(Stopwatch::start());
}

async fn stop_clock(State(run): State<Arc<Run>>) {
    let clock = run.clock.lock().expect("no handler panics").take();
    *run.figures.lock().expect("no handler panics") = clock.map(|clock| clock.stop(run.messages));
    run.stopped.notify_one();
}

async fn upgrade(State(run): State<Arc<Run>>, mut upgrade: WebSocketUpgrade) -> Response {
    if let Some(bytes) = run.read_buffer_bytes {
        upgrade = upgrade.read_buffer_size(bytes);
    }
    upgrade.on_upgrade(echo)
}

/// Echoes until the connection ends. The client checks each echo, and ends without a closing handshake.
async fn echo(mut socket: WebSocket) {
    while let Some(Ok(message @ Message::Binary(_))) = socket.recv().await {
        if socket.send(message).await.is_err() {
            return;
        }
    }
}

const CONNECTIONS: u64 = 64;
