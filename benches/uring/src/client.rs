//! Loads a server, by epoll or threads and without a runtime. The same client is used for all runtimes.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::os::fd::AsFd;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use clap::ValueEnum;
use rustix::buffer::spare_capacity;
use rustix::event::epoll;

use crate::http::{self, Load};
use crate::peers::ECHO_BYTES;
use crate::{Result, system};

/// The kind of load.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum Kind {
    /// Send 64 bytes over each connection, wait for the echo, and send the next 64.
    Echo,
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
}

/// Loads the server. `echo` connects first. All kinds wait for the line "go" on the standard input before they start.
/// `echo` prints its latencies at the end.
pub(crate) fn run(kind: Kind, port: u16, connections: u64, requests: u64) -> Result<()> {
    system::pin(1);
    system::raise_descriptors();
    let http = |load| http::client::run(load, port, connections, requests);
    match kind {
        Kind::Echo => echo(port, connections, requests),
        Kind::Connect => connect(port, connections, requests),
        Kind::HttpSmall => http(Load::Small),
        Kind::HttpConnect => http(Load::Connect),
        Kind::HttpReply => http(Load::Reply),
        Kind::HttpUpload => http(Load::Upload),
        Kind::HttpChild => http(Load::UploadToChild),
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

/// A connection and its request in flight.
struct Connection {
    stream: TcpStream,
    sent: [u8; ECHO_BYTES],
    received: usize,
    since: Instant,
}

impl Connection {
    fn send(&mut self, request: u64) -> io::Result<()> {
        self.sent[..8].copy_from_slice(&request.to_le_bytes());
        self.sent[ECHO_BYTES - 8..].copy_from_slice(&(!request).to_le_bytes());
        self.received = 0;
        self.since = Instant::now();
        // The socket's buffer always has space for a request this small.
        self.stream.write_all(&self.sent)
    }

    /// Reads the available bytes, and returns whether the answer is complete.
    fn receive(&mut self) -> io::Result<bool> {
        let mut bytes = [0; ECHO_BYTES];
        let count = match self.stream.read(&mut bytes[self.received..]) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(false),
            count => count?,
        };
        let end = self.received + count;
        if count == 0 || bytes[self.received..end] != self.sent[self.received..end] {
            return Err(io::Error::other("an answer is not what was sent"));
        }
        self.received = end;
        Ok(end == ECHO_BYTES)
    }
}

fn echo(port: u16, connections: u64, requests: u64) -> Result<()> {
    let events = epoll::create(epoll::CreateFlags::CLOEXEC)?;
    let mut open = Vec::new();
    for number in 0..connections {
        pace(number);
        let stream = TcpStream::connect(("127.0.0.1", port))?;
        stream.set_nodelay(true)?;
        stream.set_nonblocking(true)?;
        epoll::add(&events, stream.as_fd(), epoll::EventData::new_u64(number), epoll::EventFlags::IN)?;
        open.push(Connection { stream, sent: [7; ECHO_BYTES], received: 0, since: Instant::now() });
    }
    wait_for_start()?;
    let mut started = 0;
    for connection in open.iter_mut().take(usize::try_from(requests).unwrap_or(usize::MAX)) {
        started += 1;
        connection.send(started)?;
    }
    let mut latencies = Vec::with_capacity(usize::try_from(requests)?);
    let mut ready = Vec::with_capacity(1024);
    while (latencies.len() as u64) < requests {
        ready.clear();
        epoll::wait(&events, spare_capacity(&mut ready), None)?;
        for event in &ready {
            let connection = &mut open[usize::try_from(event.data.u64())?];
            if connection.receive()? {
                latencies.push(connection.since.elapsed());
                if started < requests {
                    started += 1;
                    connection.send(started)?;
                }
            }
        }
    }
    print_latencies(latencies);
    Ok(())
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
