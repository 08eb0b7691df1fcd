//! Rows with HTTP/1.1: one hyper server with the same handler on each runtime.

pub(crate) mod client;
pub(crate) mod shards;

use std::cell::Cell;
use std::convert::Infallible;
use std::process::{Command, Stdio};
use std::rc::Rc;

use http_body_util::{BodyExt, Full};
use hyper::body::{Bytes, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use samestep_bench_harness::{Sample, Stopwatch};

use crate::net::{Client, SETTLE};
use crate::peers::Peer;
use crate::system;
use crate::tasks::BYTES;

/// The requests of a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Load {
    /// Short requests and replies, over connections that stay open.
    Small,
    /// The same, each over a new connection.
    Connect,
    /// Replies of 1 MiB.
    Reply,
    /// Bodies of 8 MiB, which the handler counts.
    Upload,
    /// The same, which the handler writes into a new child process.
    UploadToChild,
    /// One short request per connection, which then stays open.
    Idle,
}

/// A runtime that can run hyper.
pub(crate) trait HttpPeer: Peer {
    /// Sets `TCP_NODELAY`, and gives the stream hyper's traits.
    fn io(stream: Self::Stream) -> impl hyper::rt::Read + hyper::rt::Write + Unpin + 'static;

    /// Writes `body` to the standard input of `command`, waits for its end, and returns the number of bytes.
    async fn pipe(&self, command: Command, body: Incoming) -> usize;
}

impl Load {
    /// The name of the client's subcommand.
    const fn name(self) -> &'static str {
        match self {
            Self::Small | Self::Idle => "http-small",
            Self::Connect => "http-connect",
            Self::Reply => "http-reply",
            Self::Upload => "http-upload",
            Self::UploadToChild => "http-child",
        }
    }

    const fn connections(self) -> u64 {
        match self {
            Self::Small | Self::Idle => 64,
            Self::Connect => 16,
            Self::Reply | Self::Upload | Self::UploadToChild => 4,
        }
    }
}

/// Serves `requests` requests. For uploads, an operation is a MiB.
pub(crate) async fn serve<P: HttpPeer>(peer: P, load: Load, requests: u64) -> Sample {
    let (listener, port) = peer.bind().await;
    let server =
        Rc::new(Server { peer: peer.clone(), long: client::long_reply().into(), served: Cell::new(0) });
    let spawn = |stream| peer.spawn(connection(Rc::clone(&server), stream));
    let connections = if load == Load::Idle { requests } else { load.connections() };
    let mut client = Client::start(load.name(), port, connections, requests);
    let before = system::resident_bytes();
    let mut tasks = Vec::new();
    if load != Load::Connect {
        for _ in 0..connections {
            tasks.push(spawn(peer.accept(&listener).await));
        }
    }
    client.signal_start();
    let clock = Stopwatch::start();
    if load == Load::Connect {
        for _ in 0..requests {
            drop(spawn(peer.accept(&listener).await));
        }
    }
    // The client makes one more connection after the last reply, and keeps the others open until that is closed.
    let last = peer.accept(&listener).await;
    let is_upload = matches!(load, Load::Upload | Load::UploadToChild);
    let mut figures = clock.stop(if is_upload { requests * (UPLOAD_BYTES / MIB) as u64 } else { requests });
    if load == Load::Idle {
        peer.sleep(SETTLE).await;
        figures =
            figures.with(BYTES, system::resident_bytes().saturating_sub(before) as f64 / requests as f64);
    }
    drop(last);
    for task in tasks {
        task.await;
    }
    peer.sleep(SETTLE / 10).await;
    assert_eq!(server.served.get(), requests, "each request reached the handler");
    client.end(figures)
}

/// The state that all connections share.
struct Server<P> {
    peer: P,
    long: Bytes,
    served: Cell<u64>,
}

async fn connection<P: HttpPeer>(server: Rc<Server<P>>, stream: P::Stream) -> u64 {
    let service = service_fn(|request| {
        server.served.set(server.served.get() + 1);
        answer(&server.peer, request, &server.long)
    });
    // The client checks each reply. It ends some connections with a reset, which is an error here.
    let _ = http1::Builder::new().serve_connection(P::io(stream), service).await;
    0
}

async fn answer<P: HttpPeer>(
    peer: &P,
    request: Request<Incoming>,
    long: &Bytes,
) -> Result<Response<Full<Bytes>>, Infallible> {
    let body = match request.uri().path() {
        "/long" => long.clone(),
        "/count" => {
            let (mut body, mut bytes) = (request.into_body(), 0);
            while let Some(chunk) = next_chunk(&mut body).await {
                bytes += chunk.len();
            }
            bytes.to_string().into()
        }
        "/child" => {
            let mut command = Command::new("cat");
            command.stdin(Stdio::piped()).stdout(Stdio::null());
            Box::pin(peer.pipe(command, request.into_body())).await.to_string().into()
        }
        _ => Bytes::from_static(SHORT_REPLY),
    };
    Ok(Response::new(Full::new(body)))
}

pub(crate) async fn next_chunk(body: &mut Incoming) -> Option<Bytes> {
    body.frame().await?.expect("the client sends the whole body").into_data().ok()
}

const MIB: usize = 1 << 20;
const UPLOAD_BYTES: usize = 8 * MIB;
pub(crate) const SHORT_REPLY: &[u8] = b"Hello, world!";
