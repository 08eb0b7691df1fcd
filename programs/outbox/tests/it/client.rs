//! A blocking HTTP client, for real processes and for guests. HTTP/1.0 needs no chunks.

use std::io::{self, BufRead, BufReader, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;

use serde_json::Value;

pub(crate) const PUBLISH: &str = "POST /topics/orders";
pub(crate) const SUBSCRIBE: &str = "GET /topics/orders/subscribers/billing";
pub(crate) const ACK: &str = "POST /topics/orders/subscribers/billing/ack";

/// Tries its servers in turn, and waits at most `timeout` for each step.
#[derive(Clone)]
pub(crate) struct Client {
    pub(crate) servers: Vec<String>,
    pub(crate) timeout: Duration,
}

/// The body of a response.
pub(crate) struct Body(BufReader<TcpStream>);

impl Client {
    /// Sends one request to the present server. Each line of `headers` ends with CRLF.
    pub(crate) fn send(&self, request: &str, headers: &str, body: &[u8]) -> io::Result<(u16, Body)> {
        let address = self.servers[0].to_socket_addrs()?.next().ok_or(io::ErrorKind::NotFound)?;
        let mut stream = TcpStream::connect_timeout(&address, self.timeout)?;
        stream.set_read_timeout(Some(self.timeout))?;
        let head = format!("{request} HTTP/1.0\r\nContent-Length: {}\r\n{headers}\r\n", body.len());
        // A server that refuses the body may answer before it has read all of it.
        let _shown_by_the_response = stream.write_all(&[head.as_bytes(), body].concat());
        let mut response = Body(BufReader::new(stream));
        let status = response.line()?[9..12].parse().unwrap();
        while response.line()? != "\r" {}
        Ok((status, response))
    }

    /// Repeats a request until a server answers with 2xx. A 4xx is a failure of the test.
    pub(crate) fn insist(&mut self, request: &str, headers: &str, body: &[u8]) -> (u16, Body) {
        loop {
            match self.send(request, headers, body) {
                Ok((status @ 200..300, body)) => return (status, body),
                Ok((status @ 400..500, body)) => panic!("{request}: {status} {}", body.text()),
                _ => self.fail_over(),
            }
        }
    }

    /// Publishes event `number` of `producer`. The padding fills the log.
    pub(crate) fn publish(&mut self, producer: u64, number: u64) {
        let (key, payload) =
            (format!("Idempotency-Key: {producer}:{number}\r\n"), format!("{producer} {number}"));
        self.insist(PUBLISH, &key, format!("{payload:1500}").as_bytes());
    }

    /// Passes each event after `token` to `process`, with its token, until that returns `false`. Acknowledges each
    /// third.
    pub(crate) fn consume(&mut self, mut token: String, mut process: impl FnMut(&str, u64, &str) -> bool) {
        loop {
            let (_, mut events) = self.insist(SUBSCRIBE, &format!("Last-Event-ID: {token}\r\n"), b"");
            while let Ok((id, data)) = events.event() {
                let seq = data["seq"].as_u64().unwrap();
                let continues = process(&id, seq, data["text"].as_str().unwrap().trim());
                token = id;
                if seq % 3 == 0 || !continues {
                    self.clone().insist(ACK, "", token.as_bytes());
                }
                if !continues {
                    return;
                }
            }
            self.fail_over();
        }
    }

    fn fail_over(&mut self) {
        self.servers.rotate_left(1);
        std::thread::sleep(self.timeout / 20);
    }
}

impl Body {
    pub(crate) fn text(self) -> String {
        io::read_to_string(self.0).unwrap_or_default()
    }

    /// The id and data of the next whole event. A `failure` event is an error.
    pub(crate) fn event(&mut self) -> io::Result<(String, Value)> {
        let (mut id, mut data) = (None, None);
        loop {
            let line = self.line()?;
            match line.split_once(": ") {
                Some(("id", text)) => id = Some(text.to_owned()),
                Some(("data", text)) => data = Some(serde_json::from_str::<Value>(text).unwrap()),
                _ if line.is_empty() && data.is_some() => break,
                _ => {}
            }
        }
        let data = data.unwrap();
        Ok((id.ok_or_else(|| io::Error::other(data["error"].to_string()))?, data))
    }

    fn line(&mut self) -> io::Result<String> {
        let mut line = String::new();
        self.0.read_line(&mut line)?;
        line.pop().filter(|last| *last == '\n').map(|_| line).ok_or(io::ErrorKind::UnexpectedEof.into())
    }
}

/// Checks that events have no gap, and that each producer's arrive once and in order.
#[derive(Default)]
pub(crate) struct Order {
    pub(crate) seq: u64,
    /// The last number of each producer.
    pub(crate) numbers: [u64; 2],
}

impl Order {
    pub(crate) fn check(&mut self, seq: u64, payload: &str) {
        let (producer, number) = payload.split_once(' ').unwrap();
        let last = &mut self.numbers[producer.parse::<usize>().unwrap()];
        (self.seq, *last) = (self.seq + 1, *last + 1);
        assert_eq!((seq, number), (self.seq, last.to_string().as_str()), "an event is lost or repeated");
    }
}
