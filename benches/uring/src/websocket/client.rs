//! The WebSocket client of all runtimes: one thread on epoll, with one message in flight per connection.

use std::io::{self, Read, Write};
use std::net::TcpStream;

use super::{ECHO_PATH, START_PATH, STOP_PATH};
use crate::Result;
use crate::client::{Exchange, pace, print_latencies, wait_for_start};
use crate::peers::ECHO_BYTES;

/// Upgrades `connections` connections, sends `messages` messages, checks each echo, and prints the latencies.
pub(crate) fn run(port: u16, connections: u64, messages: u64) -> Result<()> {
    wait_for_start()?;
    let mut streams = Vec::new();
    for number in 0..connections {
        pace(number);
        streams.push(request(port, ECHO_PATH, UPGRADE_HEADERS, 101)?);
    }
    let exchange = Exchange::new(&streams)?;
    request(port, START_PATH, "", 200)?;
    let latencies = exchange.run(messages, frames)?;
    request(port, STOP_PATH, "", 200)?;
    print_latencies(latencies);
    Ok(())
}

/// Sends a request over a new connection, and reads the head of a reply that must have `status`.
fn request(port: u16, path: &str, headers: &str, status: u16) -> io::Result<TcpStream> {
    let mut stream = TcpStream::connect(("127.0.0.1", port))?;
    stream.write_all(format!("GET {path} HTTP/1.1\r\nhost: bench\r\n{headers}\r\n").as_bytes())?;
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        let mut byte = [0];
        stream.read_exact(&mut byte)?;
        head.extend(byte);
    }
    if !head.starts_with(format!("HTTP/1.1 {status} ").as_bytes()) {
        return Err(io::Error::other(format!("the reply for {path} does not have status {status}")));
    }
    Ok(stream)
}

/// Appends the frames of `payload`, as RFC 6455 section 5.2 lays them out. Only a client masks its payload.
fn frames(payload: &[u8; ECHO_BYTES], sent: &mut Vec<u8>, expected: &mut Vec<u8>) {
    const FINAL_BINARY: u8 = 0x82;
    const IS_MASKED: u8 = 0x80;
    const MASK: [u8; 4] = [0x1b, 0x5e, 0xa7, 0xc4];
    const { assert!(ECHO_BYTES < 126, "a longer payload needs an extended length") };
    sent.extend([FINAL_BINARY, IS_MASKED | ECHO_BYTES as u8]);
    sent.extend(MASK);
    sent.extend(payload.iter().zip(MASK.iter().cycle()).map(|(byte, mask)| byte ^ mask));
    expected.extend([FINAL_BINARY, ECHO_BYTES as u8]);
    expected.extend(payload);
}

/// The key is any 16 bytes in Base64.
const UPGRADE_HEADERS: &str = "connection: upgrade\r\nupgrade: websocket\r\nsec-websocket-version: 13\r\n\
                               sec-websocket-key: AAAAAAAAAAAAAAAAAAAAAA==\r\n";
