//! Loads a server, by epoll or threads and without a runtime. The same client is used for all runtimes.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::os::fd::OwnedFd;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use clap::ValueEnum;
use rustix::buffer::spare_capacity;
use rustix::event::epoll;

use crate::http::{self, Load};
use crate::ordinary::PIPELINE_REQUESTS;
use crate::peers::ECHO_BYTES;
use crate::{Result, system, websocket};

/// The kind of load.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum Kind {
    /// Send 64 bytes over each connection, wait for the echo, and send the next 64.
    Echo,
    /// Like `echo`, with 16 times these bytes at once.
    Pipeline,
    /// Connect, wait until the server closes the connection, and connect again.
    Connect,
    /// Send short HTTP requests.
    HttpSmall,
    /// Send each HTTP request over a new connection.
    HttpConnect,
    /// Ask for long HTTP replies.
    HttpReply,
    /// Send long HTTP bodies.
    HttpUpload,
    /// Send long HTTP bodies for a child process.
    HttpChild,
    /// Like `echo`, with each 64 bytes in a WebSocket message.
    WebSocket,
}

/// Loads the server. `echo` connects first. All kinds wait for the line "go" on the standard input before they start.
/// `echo` prints its latencies at the end.
pub(crate) fn run(kind: Kind, port: u16, connections: u64, requests: u64) -> Result<()> {
    system::pin(1);
    system::raise_descriptors();
    let http = |load| http::client::run(load, port, connections, requests);
    match kind {
        Kind::Echo => echo(port, connections, requests, |payload, sent, expected| {
            sent.extend(payload);
            expected.extend(payload);
        }),
        Kind::Pipeline => echo(port, connections, requests, |payload, sent, expected| {
            (0..PIPELINE_REQUESTS).for_each(|_| sent.extend(payload));
            expected.clone_from(sent);
        }),
        Kind::Connect => connect(port, connections, requests),
        Kind::HttpSmall => http(Load::Small),
        Kind::HttpConnect => http(Load::Connect),
        Kind::HttpReply => http(Load::Reply),
        Kind::HttpUpload => http(Load::Upload),
        Kind::HttpChild => http(Load::UploadToChild),
        Kind::WebSocket => websocket::client::run(port, connections, requests),
    }
}

/// Pauses now and then, to let the server accept. Its backlog is short, and a connection that finds it full is retried
/// only after a second.
pub(crate) fn pace(connections: u64) {
    if connections % PACE == PACE - 1 {
        std::thread::sleep(Duration::from_millis(5));
    }
}

pub(crate) fn wait_for_start() -> Result<()> {
    let mut line = String::new();
    io::stdin().read_line(&mut line)?;
    if line == "go\n" { Ok(()) } else { Err("the server has ended".into()) }
}

/// Appends the bytes to send for a payload, and the bytes to expect in return.
pub(crate) type Framing = fn(payload: &[u8; ECHO_BYTES], sent: &mut Vec<u8>, expected: &mut Vec<u8>);

/// A connection and its request in flight.
struct Connection<'a> {
    stream: &'a TcpStream,
    sent: Vec<u8>,
    expected: Vec<u8>,
    received: usize,
    since: Instant,
}

impl Connection<'_> {
    fn send(&mut self, request: u64, framing: Framing) -> io::Result<()> {
        let mut payload = [7; ECHO_BYTES];
        payload[..8].copy_from_slice(&request.to_le_bytes());
        payload[ECHO_BYTES - 8..].copy_from_slice(&(!request).to_le_bytes());
        self.sent.clear();
        self.expected.clear();
        framing(&payload, &mut self.sent, &mut self.expected);
        self.received = 0;
        self.since = Instant::now();
        // The socket's buffer always has space for a request this small.
        self.stream.write_all(&self.sent)
    }

    /// Reads the available bytes, and returns whether the answer is complete.
    fn receive(&mut self) -> io::Result<bool> {
        let mut bytes = [0; 16 * ECHO_BYTES];
        let count = match self.stream.read(&mut bytes) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(false),
            count => count?,
        };
        if count == 0 || !self.expected[self.received..].starts_with(&bytes[..count]) {
            return Err(io::Error::other("an answer is not what was sent"));
        }
        self.received += count;
        Ok(self.received == self.expected.len())
    }
}

fn echo(port: u16, connections: u64, requests: u64, framing: Framing) -> Result<()> {
    let mut streams = Vec::new();
    for number in 0..connections {
        pace(number);
        streams.push(TcpStream::connect(("127.0.0.1", port))?);
    }
    let exchange = Exchange::new(&streams)?;
    wait_for_start()?;
    print_latencies(exchange.run(requests, framing)?);
    Ok(())
}

/// Requests and their echoes, with one in flight per connection.
pub(crate) struct Exchange<'a> {
    events: OwnedFd,
    open: Vec<Connection<'a>>,
}

impl<'a> Exchange<'a> {
    pub(crate) fn new(streams: &'a [TcpStream]) -> io::Result<Self> {
        let events = epoll::create(epoll::CreateFlags::CLOEXEC)?;
        let mut open = Vec::new();
        for (number, stream) in (0..).zip(streams) {
            stream.set_nodelay(true)?;
            stream.set_nonblocking(true)?;
            epoll::add(&events, stream, epoll::EventData::new_u64(number), epoll::EventFlags::IN)?;
            let since = Instant::now();
            open.push(Connection { stream, sent: Vec::new(), expected: Vec::new(), received: 0, since });
        }
        Ok(Self { events, open })
    }

    /// Sends `requests` requests, checks each answer, and returns the latencies.
    pub(crate) fn run(mut self, requests: u64, framing: Framing) -> Result<Vec<Duration>> {
        let mut started = 0;
        for connection in self.open.iter_mut().take(usize::try_from(requests).unwrap_or(usize::MAX)) {
            started += 1;
            connection.send(started, framing)?;
        }
        let mut latencies = Vec::with_capacity(usize::try_from(requests)?);
        let mut ready = Vec::with_capacity(1024);
        while (latencies.len() as u64) < requests {
            ready.clear();
            epoll::wait(&self.events, spare_capacity(&mut ready), None)?;
            for event in &ready {
                let connection = &mut self.open[usize::try_from(event.data.u64())?];
                if connection.receive()? {
                    latencies.push(connection.since.elapsed());
                    if started < requests {
                        started += 1;
                        connection.send(started, framing)?;
                    }
                }
            }
        }
        Ok(latencies)
    }
}

pub(crate) fn print_latencies(mut latencies: Vec<Duration>) {
    latencies.sort_unstable();
    let part = |share: f64| latencies[(latencies.len() as f64 * share) as usize].as_secs_f64() * 1e6;
    if !latencies.is_empty() {
        println!("{P50}={} {P99}={}", part(0.5), part(0.99));
    }
}

fn connect(port: u16, threads: u64, connections: u64) -> Result<()> {
    let started = AtomicU64::new(0);
    wait_for_start()?;
    let connect_some = || -> io::Result<()> {
        while started.fetch_add(1, Ordering::Relaxed) < connections {
            let mut stream = TcpStream::connect(("127.0.0.1", port))?;
            let mut byte = [0];
            match stream.read(&mut byte) {
                Ok(0) => {}
                Err(error) if error.kind() == io::ErrorKind::ConnectionReset => {}
                Ok(_) => return Err(io::Error::other("received bytes that were never sent")),
                Err(error) => return Err(error),
            }
            // Closes with a reset, so that no side keeps the connection in TIME_WAIT.
            rustix::net::sockopt::set_socket_linger(&stream, Some(Duration::ZERO))?;
        }
        Ok(())
    };
    std::thread::scope(|scope| {
        let threads: Vec<_> = (0..threads).map(|_| scope.spawn(connect_some)).collect();
        threads.into_iter().try_for_each(|thread| thread.join().expect("it does not panic"))
    })?;
    // One more connection shows the server that all others have ended.
    TcpStream::connect(("127.0.0.1", port))?;
    Ok(())
}

/// Number of connections between two pauses.
const PACE: u64 = 64;
/// Names of the figures for the median and the 99th percentile of request latency, in microseconds.
pub(crate) const P50: &str = "p50_us";
pub(crate) const P99: &str = "p99_us";
