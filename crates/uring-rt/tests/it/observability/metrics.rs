//! The metrics page, and clients that behave well or badly.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use samestep_provider_traits::{Providers, TaskProvider};
use samestep_test_support::{HANG_TIMEOUT, wait_until};
use samestep_uring_rt::{
    Latency, MetricsEndpoint, Shares, TaskGroup, UringProviders, UringTasks, shard_channel,
};

use super::exposition::{Samples, read};
use crate::machine::{builders, run_on_one};

/// Serves the metrics of two shards on each driver, while `client` runs on its own thread. `make` runs on shard 0
/// before. The client gets the addresses of two servers: one with this `timeout`, and one that never times out.
fn served(
    timeout: Duration,
    make: impl Fn(&UringTasks) + Send + Clone + 'static,
    client: impl Fn(SocketAddr, SocketAddr) + Send + Sync + Clone + 'static,
) {
    for builder in builders() {
        let (make, client) = (make.clone(), client.clone());
        let ended = run_on_one(0, 2, &builder, move |shard| {
            let (make, client) = (make.clone(), client.clone());
            async move {
                let world: UringProviders = shard.providers("/", 1).unwrap();
                make(world.task());
                let endpoint = MetricsEndpoint::loopback(0).patience(timeout);
                let server = shard.serve_metrics(&endpoint).await.unwrap();
                let address = server.local_addr();
                let endpoint = MetricsEndpoint::loopback(0).patience(HANG_TIMEOUT);
                let untimed_server = shard.serve_metrics(&endpoint).await.unwrap();
                let untimed = untimed_server.local_addr();
                assert!(address.ip().is_loopback());
                let (ended, mut end) = shard_channel::<()>(1);
                #[expect(clippy::disallowed_methods, reason = "the client is on another thread")]
                let client = thread::spawn(move || {
                    // Dropping this notifies the shard, even after a panic.
                    let _ended = ended;
                    client(address, untimed);
                });
                assert_eq!(end.recv().await, None);
                client.join().unwrap();
            }
        });
        ended.unwrap();
    }
}

/// Connects and sends these bytes.
fn send(address: SocketAddr, request: &[u8]) -> io::Result<TcpStream> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(HANG_TIMEOUT))?;
    stream.write_all(request).map(|()| stream)
}

/// Sends these bytes, and returns everything until the end of the connection.
fn ask(address: SocketAddr, request: &[u8]) -> String {
    io::read_to_string(send(address, request).unwrap()).unwrap()
}

/// The body of a successful answer, after a check of its header. `None` if a time limit of the server ended first.
fn try_page(address: SocketAddr, path: &str) -> Option<String> {
    let request = format!("GET {path} HTTP/1.1\r\nHost: {address}\r\n\r\n");
    let answer = send(address, request.as_bytes()).and_then(io::read_to_string).ok()?;
    let (head, body) = answer.split_once("\r\n\r\n").filter(|_| !answer.starts_with(TIMED_OUT))?;
    assert!(head.starts_with("HTTP/1.1 200 OK\r\n"), "{head}");
    assert!(head.contains("\r\nContent-Type: text/plain; version=0.0.4"), "{head}");
    head.contains(&format!("\r\nContent-Length: {}\r\n", body.len())).then(|| body.to_owned())
}

fn page(address: SocketAddr, path: &str) -> String {
    try_page(address, path).expect("the answer is incomplete")
}

/// Requests a page from a server with short time limits, until it arrives and contains `text`.
fn page_with(address: SocketAddr, path: &str, text: &str) -> String {
    let mut page = None;
    wait_until(&format!("{path} contains {text}"), || {
        page = try_page(address, path).filter(|page| page.contains(text));
        page.is_some()
    });
    page.unwrap()
}

fn parse(page: &str) -> Samples {
    read(page).unwrap_or_else(|wrong| panic!("{wrong}\n{page}"))
}

fn metrics(address: SocketAddr) -> Samples {
    parse(&page(address, "/metrics"))
}

fn of_shard(samples: &Samples, name: &str, shard: &str) -> u64 {
    let labels = vec![("shard".to_owned(), shard.to_owned())];
    samples[&(format!("samestep_uring_{name}"), labels)].parse().unwrap()
}

const TIMED_OUT: &str = "HTTP/1.1 408 Request Timeout\r\n";
const SHARD_0_IS_UP: &str = "samestep_uring_up{shard=\"0\"} 1\n";

#[test]
fn all_shards_are_on_one_page() {
    served(
        HANG_TIMEOUT,
        |_| {},
        |address, _| {
            let first = metrics(address);
            for shard in ["0", "1"] {
                assert_eq!(of_shard(&first, "up", shard), 1);
                let turns = |page: &Samples| of_shard(page, "turns_total", shard);
                wait_until("the page shows more turns", || turns(&metrics(address)) > turns(&first));
            }
            let tasks = page(address, "/tasks?x=y");
            assert!(tasks.contains("shard 0\ntask ") && tasks.contains("shard 1\ntask "), "{tasks}");
            assert!(tasks.contains("\nmetrics ") && tasks.contains("accept of descriptor "), "{tasks}");
        },
    );
}

#[test]
fn invalid_http_requests_are_refused() {
    served(
        HANG_TIMEOUT,
        |_| {},
        |address, _| {
            let status = |request: &[u8]| ask(address, request).split("\r\n").next().unwrap().to_owned();
            assert_eq!(status(b"GET /else HTTP/1.1\r\nHost: a\r\n\r\n"), "HTTP/1.1 404 Not Found");
            assert_eq!(status(b"\x16\x03\x01\x02\x00"), "HTTP/1.1 400 Bad Request");
            assert_eq!(status(b"GET /metrics HTTP/1.1\r\n\r\n"), "HTTP/1.1 400 Bad Request");
            let answer = ask(address, b"DELETE /metrics HTTP/1.1\r\nHost: a\r\n\r\n");
            assert!(answer.starts_with("HTTP/1.1 405 Method Not Allowed\r\n"), "{answer}");
            assert!(answer.contains("\r\nAllow: GET, HEAD\r\n"), "{answer}");
            let answer = ask(address, b"HEAD /tasks HTTP/1.1\r\nHost: a\r\n\r\n");
            let (head, body) = answer.split_once("\r\n\r\n").unwrap();
            assert!(
                head.contains("200 OK") && !head.contains("Content-Length: 0") && body.is_empty(),
                "{answer}"
            );
            // Longer than the server parses, and all sent before the answer comes. The client still gets the answer.
            let mut long = b"GET /metrics HTTP/1.1\r\nHost: a\r\nx: ".to_vec();
            long.resize(60_000, b'x');
            assert_eq!(status(&long), "HTTP/1.1 431 Request Header Fields Too Large");
            // The server still works.
            assert_eq!(of_shard(&metrics(address), "up", "1"), 1);
        },
    );
}

/// Clients that send nothing, or one byte at a time, are disconnected, and do not keep others from the page.
#[test]
fn slow_clients_are_disconnected() {
    served(
        Duration::from_millis(100),
        |_| {},
        |address, _| {
            // More than the limit on connections, so the last ones wait until the first are disconnected.
            let silent: Vec<TcpStream> = (0..40).map(|_| send(address, b"").unwrap()).collect();
            page_with(address, "/metrics", SHARD_0_IS_UP);
            // On a busy machine, the time limit for sending the refusal may end, too.
            for silent in silent {
                let answer = io::read_to_string(silent).unwrap();
                assert!(answer.is_empty() || answer.starts_with(TIMED_OUT), "{answer:?}");
            }
            wait_until("a silent client gets its refusal", || ask(address, b"").starts_with(TIMED_OUT));
            wait_until("a slow client gets its refusal", || {
                let (mut slow, mut answer) = (send(address, b"GET /").unwrap(), String::new());
                slow.set_read_timeout(Some(Duration::from_millis(40))).unwrap();
                // One byte at a time, until the server closes the connection.
                while slow.write_all(b"a").is_ok()
                    && slow
                        .read_to_string(&mut answer)
                        .is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
                {}
                assert!(answer.is_empty() || answer.starts_with(TIMED_OUT), "{answer:?}");
                !answer.is_empty()
            });
        },
    );
}

/// A client that does not read its answer is disconnected, and its task ends.
#[test]
fn client_that_reads_nothing_is_disconnected() {
    // A page that is longer than all socket buffers.
    const QUEUES: usize = 1000;
    const NAME_BYTES: usize = 2000;
    let make = |tasks: &UringTasks| {
        for number in 0..QUEUES {
            let name = format!("{number:0>NAME_BYTES$}");
            tasks.create_queue(&name, TaskGroup::ROOT, Shares::default(), Latency::NotImportant);
        }
    };
    served(Duration::from_millis(300), make, |address, untimed| {
        let mut stalled = None;
        wait_until("the server begins to send the long page", || {
            let mut start = [0; 1000];
            stalled = send(address, b"GET /metrics HTTP/1.1\r\nHost: a\r\n\r\n").ok();
            let is_read = stalled.as_ref().is_some_and(|mut stalled| stalled.read_exact(&mut start).is_ok());
            is_read && String::from_utf8_lossy(&start).contains(SHARD_0_IS_UP)
        });
        // The list includes the connection of this request.
        let connections = || page(untimed, "/tasks").matches("\nmetrics connection").count();
        wait_until("the task of the connection has ended", || connections() == 1);
        drop(stalled);
    });
}

/// A shard that does not respond is reported as not up, and does not delay the page.
#[test]
fn unresponsive_shard_is_reported_as_down() {
    for builder in builders() {
        let (stop, for_stop) = mpsc::channel::<()>();
        let for_stop = std::sync::Arc::new(std::sync::Mutex::new(for_stop));
        let ended = run_on_one(0, 2, &builder, move |shard| {
            let (stop, for_stop) = (stop.clone(), std::sync::Arc::clone(&for_stop));
            async move {
                let (blocks, mut is_blocked) = shard_channel::<()>(1);
                let busy = shard.submit_to(1, move || async move {
                    drop(blocks);
                    let _ = for_stop.lock().unwrap().recv();
                });
                let world: UringProviders = shard.providers("/", 1).unwrap();
                let busy = world.task().spawn("busy", busy);
                assert_eq!(is_blocked.recv().await, None);
                let endpoint = MetricsEndpoint::loopback(0).patience(Duration::from_millis(200));
                let server = shard.serve_metrics(&endpoint).await.unwrap();
                let address = server.local_addr();
                let (samples, mut for_samples) = shard_channel(1);
                #[expect(clippy::disallowed_methods, reason = "the client is on another thread")]
                let client = thread::spawn(move || {
                    let mut samples = samples;
                    let metrics = parse(&page_with(address, "/metrics", SHARD_0_IS_UP));
                    assert!(samples.try_send((metrics, page_with(address, "/tasks", "shard 0\n"))).is_ok());
                });
                let (samples, tasks) = for_samples.recv().await.unwrap();
                client.join().unwrap();
                assert_eq!([of_shard(&samples, "up", "0"), of_shard(&samples, "up", "1")], [1, 0]);
                assert_eq!(samples.keys().filter(|(_, labels)| labels[0].1 == "1").count(), 1);
                assert!(tasks.contains("shard 1 did not answer in time\n"), "{tasks}");
                stop.send(()).unwrap();
                busy.await.unwrap().unwrap();
            }
        });
        ended.unwrap();
    }
}
