//! The HTTP client of all runtimes: one thread on epoll, with one request in flight per connection.

use std::io::{self, ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use rustix::buffer::spare_capacity;
use rustix::event::epoll::{self, EventData, EventFlags};

use super::{Load, MIB, SHORT_REPLY, UPLOAD_BYTES};
use crate::Result;
use crate::client::{pace, print_latencies, wait_for_start};

/// The bytes of each request, and the body of its reply.
struct Exchange {
    request: Vec<u8>,
    body: Vec<u8>,
}

/// A connection and its request in flight.
struct Connection {
    stream: TcpStream,
    sent: usize,
    head: Vec<u8>,
    /// The number of bytes of the body so far, once the head is complete.
    received: Option<usize>,
    since: Instant,
}

/// Sends `requests` requests, checks each reply, and prints the latencies.
pub(crate) fn run(load: Load, port: u16, connections: u64, requests: u64) -> Result<()> {
    let exchange = Exchange::of(load);
    let events = epoll::create(epoll::CreateFlags::CLOEXEC)?;
    let connect = |number: u64| -> io::Result<Connection> {
        let since = Instant::now();
        let stream = TcpStream::connect(("127.0.0.1", port))?;
        stream.set_nodelay(true)?;
        stream.set_nonblocking(true)?;
        epoll::add(
            &events,
            &stream,
            EventData::new_u64(number),
            EventFlags::IN | EventFlags::OUT | EventFlags::ET,
        )?;
        Ok(Connection { stream, sent: 0, head: Vec::new(), received: None, since })
    };
    if load == Load::Connect {
        wait_for_start()?;
    }
    let mut open = Vec::new();
    for number in 0..connections {
        pace(number);
        open.push(connect(number)?);
    }
    if load != Load::Connect {
        wait_for_start()?;
    }
    for connection in &mut open {
        connection.restart(&exchange)?;
    }
    let (mut started, mut latencies) = (connections, Vec::new());
    let (mut ready, mut buf) = (Vec::with_capacity(1024), vec![0; 256 * 1024]);
    while (latencies.len() as u64) < requests {
        ready.clear();
        epoll::wait(&events, spare_capacity(&mut ready), None)?;
        for event in &ready {
            let connection = &mut open[usize::try_from(event.data.u64())?];
            connection.send(&exchange)?;
            if !{ event.flags }.contains(EventFlags::IN) || !connection.receive(&exchange, &mut buf)? {
                continue;
            }
            latencies.push(connection.since.elapsed());
            if started == requests {
                epoll::delete(&events, &connection.stream)?;
                continue;
            }
            started += 1;
            if load == Load::Connect {
                // Closes with a reset, so that no side keeps the connection in TIME_WAIT.
                rustix::net::sockopt::set_socket_linger(&connection.stream, Some(Duration::ZERO))?;
                *connection = connect(event.data.u64())?;
                connection.send(&exchange)?;
            } else {
                connection.restart(&exchange)?;
            }
        }
    }
    // One more connection shows the server that all replies have arrived.
    TcpStream::connect(("127.0.0.1", port))?.read_to_end(&mut buf)?;
    print_latencies(latencies);
    Ok(())
}

/// A reply of 1 MiB whose bytes depend on their offset.
pub(super) fn long_reply() -> Vec<u8> {
    (0..=250).cycle().take(MIB).collect()
}

impl Exchange {
    fn of(load: Load) -> Self {
        let get = |path, more| format!("GET {path} HTTP/1.1\r\nhost: bench\r\n{more}\r\n").into_bytes();
        let upload = |path| {
            let head =
                format!("POST {path} HTTP/1.1\r\nhost: bench\r\ncontent-length: {UPLOAD_BYTES}\r\n\r\n");
            ([head.into_bytes(), vec![7; UPLOAD_BYTES]].concat(), UPLOAD_BYTES.to_string().into_bytes())
        };
        let (request, body) = match load {
            Load::Small | Load::Idle => (get("/", ""), SHORT_REPLY.to_vec()),
            Load::Connect => (get("/", "connection: close\r\n"), SHORT_REPLY.to_vec()),
            Load::Reply => (get("/long", ""), long_reply()),
            Load::Upload => upload("/count"),
            Load::UploadToChild => upload("/child"),
        };
        Self { request, body }
    }
}

impl Connection {
    fn restart(&mut self, exchange: &Exchange) -> io::Result<()> {
        (self.sent, self.received, self.since) = (0, None, Instant::now());
        self.head.clear();
        self.send(exchange)
    }

    /// Sends as much of the request as the socket takes.
    fn send(&mut self, exchange: &Exchange) -> io::Result<()> {
        while self.sent < exchange.request.len() {
            match self.stream.write(&exchange.request[self.sent..]) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                count => self.sent += count?,
            }
        }
        Ok(())
    }

    /// Reads and checks the available bytes. Returns whether the reply is complete.
    fn receive(&mut self, exchange: &Exchange, buf: &mut [u8]) -> io::Result<bool> {
        let wrong = || io::Error::other("a reply is not the expected one");
        while self.received != Some(exchange.body.len()) {
            let mut bytes = match self.stream.read(buf) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(false),
                Ok(0) => return Err(wrong()),
                count => &buf[..count?],
            };
            while let (None, Some((byte, rest))) = (self.received, bytes.split_first()) {
                self.head.push(*byte);
                self.received = self.head.ends_with(b"\r\n\r\n").then_some(0);
                bytes = rest;
            }
            let Some(received) = &mut self.received else { continue };
            if !self.head.starts_with(b"HTTP/1.1 200 ") || !exchange.body[*received..].starts_with(bytes) {
                return Err(wrong());
            }
            *received += bytes.len();
        }
        Ok(true)
    }
}
