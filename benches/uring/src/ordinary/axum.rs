//! One axum `Router` with a short reply, behind our `serve` and behind axum's.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use axum::Router;
use axum::extract::State;
use axum::serve::ListenerExt;
use samestep_bench_harness::{Sample, Stopwatch};
use tokio::sync::mpsc;

use crate::http::SHORT_REPLY;
use crate::net::{Client, SETTLE};
use crate::peers::{Ours, Peer, Tokio};

/// The state of the route. It reports the first and the last request.
struct Run {
    requests: u64,
    served: AtomicU64,
    events: mpsc::UnboundedSender<()>,
}

pub(crate) async fn on_ours(ours: Ours, requests: u64) -> Sample {
    let (listener, port) = ours.bind().await;
    let (router, figures, stopped, client) = start(port, requests);
    let served = samestep_provider_adapters::serve(ours.world(), listener, router, stopped);
    served.await.expect("the listener works");
    client.end(figures.get().expect("the clock was stopped").clone())
}

pub(crate) async fn on_tokio(tokio: Tokio, requests: u64) -> Sample {
    let (listener, port) = tokio.bind().await;
    let listener = listener.tap_io(|stream| stream.set_nodelay(true).expect("it is a TCP socket"));
    let (router, figures, stopped, client) = start(port, requests);
    axum::serve(listener, router).with_graceful_shutdown(stopped).await.expect("the listener works");
    client.end(figures.get().expect("the clock was stopped").clone())
}

fn start(
    port: u16,
    requests: u64,
) -> (Router, Arc<OnceLock<Sample>>, impl Future<Output = ()> + Send, Client) {
    let mut client = Client::start("http-small", port, 64, requests);
    client.signal_start();
    let ((events, mut reported), figures) = (mpsc::unbounded_channel(), Arc::new(OnceLock::new()));
    let (result, (settled, is_settled)) = (Arc::clone(&figures), tokio::sync::oneshot::channel());
    std::thread::spawn(move || {
        reported.blocking_recv();
        let clock = Stopwatch::start();
        reported.blocking_recv();
        result.get_or_init(|| clock.stop(requests));
        // The client makes one more connection, which the shutdown closes.
        std::thread::sleep(4 * SETTLE);
        settled.send(())
    });
    let run = Arc::new(Run { requests, served: AtomicU64::new(0), events });
    (Router::new().fallback(answer).with_state(run), figures, async { _ = is_settled.await }, client)
}

async fn answer(State(run): State<Arc<Run>>) -> &'static [u8] {
    if [0, run.requests - 1].contains(&run.served.fetch_add(1, Ordering::Relaxed)) {
        run.events.send(()).expect("the clock's thread waits");
    }
    SHORT_REPLY
}
