//! Runs ordinary programs on nodes of `samestep-sim`.

use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::thread;
use std::time::Duration;

use reqwest::Client;
use samestep_guest::Program;
use samestep_sim::{Chaos, Check, NetworkConfiguration, NetworkFaults, SimContext, Test};
use tokio::runtime::Builder;

use crate::replicas::{self, Network};
use crate::shop;

/// One node writes 64 bytes `count` times, and the other reads as often.
pub(crate) fn stream(count: u64) -> u64 {
    run_pair(count, receive, send);
    count
}

fn receive() {
    let (mut stream, _) = TcpListener::bind("0.0.0.0:80").unwrap().accept().unwrap();
    let mut bytes = [0; 64];
    for _ in 0..count() {
        stream.read_exact(&mut bytes).unwrap();
    }
    stream.write_all(b"done").unwrap();
    // The simulation ends when its clients have ended, so the server only has to stay alive.
    thread::sleep(Duration::from_secs(3600));
}

fn send() {
    let mut stream = connect();
    for _ in 0..count() {
        stream.write_all(&[7; 64]).unwrap();
    }
    stream.read_exact(&mut [0; 4]).unwrap();
}

/// Sends `count` requests of 64 bytes. Each answer has the same length.
pub(crate) fn echo(count: u64) -> u64 {
    run_pair(count, answer, send_requests);
    count
}

fn answer() {
    let (mut stream, _) = TcpListener::bind("0.0.0.0:80").unwrap().accept().unwrap();
    let mut bytes = [0; 64];
    while stream.read_exact(&mut bytes).is_ok() {
        stream.write_all(&bytes).unwrap();
    }
    thread::sleep(Duration::from_secs(3600));
}

fn send_requests() {
    let mut stream = connect();
    let mut bytes = [7; 64];
    for _ in 0..count() {
        stream.write_all(&bytes).unwrap();
        stream.read_exact(&mut bytes).unwrap();
    }
}

fn connect() -> TcpStream {
    loop {
        match TcpStream::connect("server:80") {
            Ok(stream) => return stream,
            Err(_) => thread::sleep(Duration::from_millis(1)),
        }
    }
}

/// Sends `count` requests by reqwest to axum, over one connection.
pub(crate) fn requests(count: u64) -> u64 {
    run_pair(count, serve, order);
    count
}

#[tokio::main(flavor = "current_thread")]
async fn serve() {
    let listener = tokio::net::TcpListener::bind("0.0.0.0:80").await.unwrap();
    axum::serve(listener, shop::router()).await.unwrap();
}

#[tokio::main(flavor = "current_thread")]
async fn order() {
    let client = Client::new();
    while client.get(ORDERS).send().await.is_err() {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    for number in 1..=count() {
        let answer = client.post(ORDERS).send().await.unwrap().text().await.unwrap();
        assert_eq!(answer, number.to_string());
    }
}

/// Tests the planted bug with `seeds` seeds. Returns how many of them found it.
pub(crate) fn retries(seeds: u64) -> u64 {
    let check = check().seeds(usize::try_from(seeds).unwrap_or(usize::MAX)).shrink_runs_max(0);
    let report = check.report(|test: &mut Test| {
        define(test, 0, serve, order_twice);
        let mut network = NetworkConfiguration::without_faults();
        network.chaos.clog_probability = 0.1;
        network.chaos.clog_duration = shop::REQUEST_TIMEOUT..2 * shop::REQUEST_TIMEOUT;
        test.chaos(Chaos::none().network(network, NetworkFaults::default()).for_secs(3600));
    });
    u64::try_from(report.failed_seeds().len()).unwrap_or(u64::MAX)
}

#[tokio::main(flavor = "current_thread")]
async fn order_twice() {
    let client = Client::builder().timeout(shop::REQUEST_TIMEOUT).build().unwrap();
    for _ in 0..shop::ORDERS {
        while client.post(ORDERS).send().await.is_err() {}
        tokio::time::sleep(shop::PAUSE).await;
    }
    let orders = loop {
        if let Ok(answer) = client.get(ORDERS).send().await {
            break answer.text().await.unwrap();
        }
    };
    assert_eq!(orders, shop::ORDERS.to_string());
}

/// Tests the replicas with `seeds` seeds. Without workers, a program still starts a thread to look up a name.
pub(crate) fn replicas<const HAS_WORKERS: bool>(seeds: u64) -> u64 {
    let run = |main: fn()| {
        move |context: SimContext| {
            let run = Program::new(main).run(context.providers());
            async move { Ok(run.await?) }
        }
    };
    check().seeds(usize::try_from(seeds).unwrap_or(usize::MAX)).run(|test: &mut Test| {
        let _leader =
            test.node(replicas::LEADER, 1, run(|| block_on(HAS_WORKERS, replicas::lead::<Tokio>())));
        for name in replicas::FOLLOWERS {
            let _follower = test.node(name, 1, run(|| block_on(HAS_WORKERS, replicas::follow::<Tokio>())));
        }
        test.client("client", run(|| block_on(HAS_WORKERS, replicas::write::<Tokio>())));
    });
    seeds
}

fn block_on(has_workers: bool, main: impl Future<Output = io::Result<()>>) {
    let mut builder = if has_workers { Builder::new_multi_thread() } else { Builder::new_current_thread() };
    builder.enable_all().build().unwrap().block_on(main).unwrap();
}

struct Tokio;

impl Network for Tokio {
    type Listener = tokio::net::TcpListener;
    type Stream = tokio::net::TcpStream;

    async fn bind(port: u16) -> io::Result<Self::Listener> {
        Self::Listener::bind(("0.0.0.0", port)).await
    }

    async fn accept(listener: &Self::Listener) -> io::Result<Self::Stream> {
        Ok(listener.accept().await?.0)
    }

    async fn connect(host: &str, port: u16) -> io::Result<Self::Stream> {
        Self::Stream::connect((host, port)).await
    }
}

fn run_pair(count: u64, server: fn(), client: fn()) {
    check().seeds(1).run(|test: &mut Test| define(test, count, server, client));
}

fn check() -> Check {
    Check::new().ignore_environment().without_regressions().check_every(0).jobs(1)
}

fn define(test: &mut Test, count: u64, server: fn(), client: fn()) {
    let program = move |main: fn()| Program::new(main).env("COUNT", count.to_string());
    let _server = test.node("server", 1, move |context| {
        let run = program(server).run(context.providers());
        async move { Ok(run.await?) }
    });
    test.client("client", move |context| {
        let run = program(client).run(context.providers());
        async move { Ok(run.await?) }
    });
}

fn count() -> u64 {
    std::env::var("COUNT").unwrap().parse().unwrap()
}

const ORDERS: &str = "http://server/orders";
