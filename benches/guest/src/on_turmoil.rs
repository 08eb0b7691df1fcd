//! Runs the same service on turmoil.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::serve::Listener;
use http_body_util::{BodyExt, Empty};
use hyper::body::Bytes;
use hyper::{Method, Request, Uri};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::{Connected, Connection};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{sleep, timeout};
use turmoil::net::{TcpListener, TcpStream};

use crate::replicas::{self, Network};
use crate::shop;

/// The latency of messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Latency {
    /// Up to a millisecond, which is one step of the simulation.
    Least,
    /// Up to 100 milliseconds.
    Default,
}

/// Sends `count` requests to axum, over one connection.
pub(crate) fn requests(count: u64, latency: Latency) -> u64 {
    let mut simulation = builder(1, latency).build();
    simulation.host("server", || async { Ok(serve().await?) });
    simulation.client("client", async move {
        let client = Customer::new();
        for number in 1..=count {
            assert_eq!(client.request(Method::POST).await?, number.to_string());
        }
        Ok(())
    });
    simulation.run().expect("it runs to its end");
    count
}

/// Tests the planted bug with `seeds` seeds. Returns how many of them found it.
pub(crate) fn retries(seeds: u64) -> u64 {
    let found = (0..seeds).filter(|seed| {
        let mut builder = builder(*seed, Latency::Least);
        builder.fail_rate(FAIL_RATE).repair_rate(REPAIR_RATE);
        let mut simulation = builder.build();
        simulation.host("server", || async { Ok(serve().await?) });
        simulation.client("client", async { order_twice().await });
        simulation.run().is_err()
    });
    found.count() as u64
}

async fn order_twice() -> Result<(), Box<dyn std::error::Error>> {
    let client = Customer::new();
    for _ in 0..shop::ORDERS {
        while !matches!(timeout(shop::REQUEST_TIMEOUT, client.request(Method::POST)).await, Ok(Ok(_))) {}
        sleep(shop::PAUSE).await;
    }
    let orders = loop {
        if let Ok(Ok(orders)) = timeout(shop::REQUEST_TIMEOUT, client.request(Method::GET)).await {
            break orders;
        }
    };
    if orders == shop::ORDERS.to_string() { Ok(()) } else { Err(orders.into()) }
}

/// Tests the replicas with `seeds` seeds.
pub(crate) fn replicas(seeds: u64, latency: Latency) -> u64 {
    for seed in 0..seeds {
        let mut simulation = builder(seed, latency).build();
        simulation.host(replicas::LEADER, || async { Ok(replicas::lead::<Turmoil>().await?) });
        for name in replicas::FOLLOWERS {
            simulation.host(name, || async { Ok(replicas::follow::<Turmoil>().await?) });
        }
        simulation.client("client", async { Ok(replicas::write::<Turmoil>().await?) });
        simulation.run().expect("it runs to its end");
    }
    seeds
}

struct Turmoil;

impl Network for Turmoil {
    type Listener = TcpListener;
    type Stream = TcpStream;

    async fn bind(port: u16) -> io::Result<TcpListener> {
        TcpListener::bind(("0.0.0.0", port)).await
    }

    async fn accept(listener: &TcpListener) -> io::Result<TcpStream> {
        Ok(listener.accept().await?.0)
    }

    async fn connect(host: &str, port: u16) -> io::Result<TcpStream> {
        TcpStream::connect((host, port)).await
    }
}

fn builder(seed: u64, latency: Latency) -> turmoil::Builder {
    let mut builder = turmoil::Builder::new();
    builder.simulation_duration(Duration::from_secs(1 << 20)).rng_seed(seed);
    if latency == Latency::Least {
        builder.min_message_latency(Duration::ZERO).max_message_latency(Duration::from_millis(1));
    }
    builder
}

async fn serve() -> io::Result<()> {
    let listener = TcpListener::bind(("0.0.0.0", 80)).await?;
    axum::serve(Acceptor(listener), shop::router()).await
}

struct Acceptor(TcpListener);

impl Listener for Acceptor {
    type Io = TcpStream;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (TcpStream, SocketAddr) {
        loop {
            if let Ok(accepted) = self.0.accept().await {
                return accepted;
            }
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.0.local_addr()
    }
}

/// The client library below reqwest. reqwest itself opens real connections of the machine, not of the simulation.
struct Customer(Client<Connector, Empty<Bytes>>);

impl Customer {
    fn new() -> Self {
        Self(Client::builder(TokioExecutor::new()).build(Connector))
    }

    async fn request(&self, method: Method) -> Result<String, Box<dyn std::error::Error>> {
        let request = Request::builder().method(method).uri("http://server/orders").body(Empty::new())?;
        let answer = self.0.request(request).await?.into_body().collect().await?;
        Ok(String::from_utf8(answer.to_bytes().to_vec())?)
    }
}

#[derive(Clone)]
struct Connector;

impl tower::Service<Uri> for Connector {
    type Response = TokioIo<Socket>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Self::Response>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        Box::pin(async { Ok(TokioIo::new(Socket(TcpStream::connect(("server", 80)).await?))) })
    }
}

struct Socket(TcpStream);

impl Connection for Socket {
    fn connected(&self) -> Connected {
        Connected::new()
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(context, buffer)
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(context)
    }
}

/// Probabilities, per message, that a link breaks and that a broken link is repaired. Of six pairs tried, this one
/// found the bug most often in the same time.
const FAIL_RATE: f64 = 0.2;
const REPAIR_RATE: f64 = 0.5;
