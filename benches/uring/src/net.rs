//! Rows on sockets. The measured server runs on the first core, and the client is a process on the second.

use std::io::{self, BufRead, BufReader, Write};
use std::net::TcpStream;
use std::process::{Child, ChildStdin, Command, Stdio};
use std::time::Duration;

use samestep_bench_harness::{Sample, Stopwatch};

use crate::enters::with_enters;
use crate::peers::{ECHO_BYTES, Peer};
use crate::system;
use crate::tasks::BYTES;

/// Echoes `requests` requests of 64 bytes over `connections` connections.
pub(crate) async fn echoes<P: Peer>(peer: P, connections: u64, requests: u64) -> Sample {
    let (listener, port) = peer.bind().await;
    let mut client = Client::start("echo", port, connections, requests);
    let mut tasks = Vec::new();
    for _ in 0..connections {
        let stream = peer.accept(&listener).await;
        tasks.push(peer.spawn(peer.echo(stream)));
    }
    client.signal_start();
    let enters = peer.enters();
    let clock = Stopwatch::start();
    let mut bytes = 0;
    for task in tasks {
        bytes += task.await;
    }
    let figures = clock.stop(requests);
    assert_eq!(bytes, requests * ECHO_BYTES as u64, "all was sent back");
    client.end(with_enters(figures, enters, peer.enters()))
}

/// Accepts `count` connections and closes each.
pub(crate) async fn accepts<P: Peer>(peer: P, count: u64) -> Sample {
    let (listener, port) = peer.bind().await;
    let mut client = Client::start("connect", port, CONNECTORS, count);
    client.signal_start();
    let clock = Stopwatch::start();
    for _ in 0..count {
        drop(peer.accept(&listener).await);
    }
    // The client makes one more connection after all others have ended.
    let last = peer.accept(&listener).await;
    let figures = clock.stop(count);
    drop(last);
    client.end(figures)
}

/// Like [`accepts`], but the connections are in the backlog before the clock starts. So no client limits the rate.
pub(crate) async fn accept_bursts<P: Peer>(peer: P, count: u64) -> Sample {
    let (listener, port) = peer.bind().await;
    let mut figures = Sample::default();
    while figures.operations < count {
        let _clients = burst(port).expect("the backlog is not full");
        let clock = Stopwatch::start();
        for _ in 0..BURST {
            drop(peer.accept(&listener).await);
        }
        figures.add(&clock.stop(BURST));
    }
    figures
}

/// Makes [`BURST`] connections. They close with a reset, so that no side keeps them in `TIME_WAIT`.
pub(crate) fn burst(port: u16) -> io::Result<Vec<TcpStream>> {
    let connect = |_| {
        let stream = TcpStream::connect(("127.0.0.1", port))?;
        rustix::net::sockopt::set_socket_linger(&stream, Some(Duration::ZERO))?;
        Ok(stream)
    };
    (0..BURST).map(connect).collect()
}

/// Accepts `count` connections, each with a task that waits for bytes. Measures the memory per connection in this
/// process, without the kernel's.
pub(crate) async fn idle_connections<P: Peer>(peer: P, count: u64) -> Sample {
    let (listener, port) = peer.bind().await;
    let mut client = Client::start("echo", port, count, 0);
    // Memory that is allocated with the first connection and shared by all is not counted.
    let first = peer.accept(&listener).await;
    let mut tasks = vec![peer.spawn(peer.echo(first))];
    peer.sleep(SETTLE).await;
    let before = system::resident_bytes();
    let clock = Stopwatch::start();
    for _ in 1..count {
        let stream = peer.accept(&listener).await;
        tasks.push(peer.spawn(peer.echo(stream)));
    }
    peer.sleep(SETTLE).await;
    let figures = clock.stop(count - 1);
    let bytes = system::resident_bytes().saturating_sub(before);
    client.signal_start();
    for task in tasks {
        assert_eq!(task.await, 0, "nothing was sent");
    }
    client.end(figures).with(BYTES, bytes as f64 / (count - 1) as f64)
}

/// The process that loads the server.
pub(crate) struct Client {
    process: Child,
    stdin: Option<ChildStdin>,
}

impl Client {
    /// Starts the client process. It waits for [`Self::signal_start`] before it sends requests.
    pub(crate) fn start(kind: &str, port: u16, connections: u64, requests: u64) -> Self {
        let mut command = Command::new(std::env::current_exe().expect("this program is there"));
        command.args(["load", kind, &port.to_string(), &connections.to_string(), &requests.to_string()]);
        let mut process =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("the process starts");
        let stdin = process.stdin.take();
        Self { process, stdin }
    }

    pub(crate) fn signal_start(&mut self) {
        let mut stdin = self.stdin.take().expect("it is started once");
        stdin.write_all(b"go\n").expect("the client waits for it");
    }

    /// Waits for the process to end, and adds the figures that it printed.
    pub(crate) fn end(mut self, mut figures: Sample) -> Sample {
        let report = BufReader::new(self.process.stdout.take().expect("it is read once")).lines();
        let report = report.map(|line| line.expect("the client prints UTF-8")).last().unwrap_or_default();
        let ended = self.process.wait().expect("the client is ours");
        assert!(ended.success(), "the client failed");
        for word in report.split_whitespace() {
            let (name, value) = word.split_once('=').expect("a figure has a name");
            figures = figures.with(name, value.parse().expect("a figure is a number"));
        }
        figures
    }
}

/// Time after which connections and tasks are idle.
pub(crate) const SETTLE: Duration = Duration::from_millis(50);
/// Number of connections per burst. The smallest backlog of a peer is 128.
pub(crate) const BURST: u64 = 100;
/// Number of client threads that connect at the same time.
const CONNECTORS: u64 = 16;
