//! An HTTP client for tasks of the simulator, which cost far less than programs. HTTP/1.0 needs no chunks.

use std::time::Duration;

use samestep_provider_traits::{TcpStream, TimeProvider};
use samestep_sim::{SimContext, SimTcpStream};

use super::Shared;

pub(super) struct Request<'a> {
    /// The method and the path.
    pub(super) line: &'a str,
    /// Each ends with CRLF.
    pub(super) headers: &'a str,
    pub(super) body: &'a str,
}

pub(super) struct Response {
    pub(super) status: u16,
    node: SimContext,
    stream: SimTcpStream,
    unread: Vec<u8>,
}

impl<'a> Request<'a> {
    pub(super) fn new(line: &'a str) -> Self {
        Self { line, headers: "", body: "" }
    }

    /// Returns `None` if the outcome is unknown. A request never reaches an outbox that was restored after this call.
    pub(super) async fn send(&self, node: &SimContext, shared: &Shared, machine: usize) -> Option<Response> {
        let Self { line, headers, body } = self;
        let epoch = shared.ledger.borrow().epoch;
        let exchange = async {
            let stream = node.connect(&format!("{}:80", shared.host(machine))).await.ok()?;
            (shared.ledger.borrow().epoch == epoch).then_some(())?;
            let text = format!("{line} HTTP/1.0\r\nContent-Length: {}\r\n{headers}\r\n{body}", body.len());
            stream.write_all(text.into_bytes()).await.0.ok()?;
            let mut response = Response { status: 0, node: node.clone(), stream, unread: Vec::new() };
            response.status = response.read_until("\r\n\r\n").await?[9..12].parse().unwrap();
            Some(response)
        };
        let response = node.time().timeout(TIMEOUT, exchange).await.ok()?;
        response.filter(|_| shared.ledger.borrow().epoch == epoch)
    }
}

impl Response {
    /// Returns the text before the next `end`, unless the connection ends or falls silent.
    pub(super) async fn read_until(&mut self, end: &str) -> Option<String> {
        loop {
            if let Some(length) = String::from_utf8_lossy(&self.unread).find(end) {
                let rest = self.unread.split_off(length + end.len());
                self.unread.truncate(length);
                return Some(String::from_utf8(std::mem::replace(&mut self.unread, rest)).unwrap());
            }
            self.read().await?;
        }
    }

    /// The part of the body that arrives.
    pub(super) async fn text(mut self) -> String {
        while self.read().await.is_some() {}
        String::from_utf8(self.unread).unwrap()
    }

    async fn read(&mut self) -> Option<()> {
        let read = self.stream.read(Vec::with_capacity(64 << 10));
        let (count, bytes) = self.node.time().timeout(TIMEOUT, read).await.ok()?;
        self.unread.extend(&bytes[..count.ok().filter(|count| *count > 0)?]);
        Some(())
    }
}

const TIMEOUT: Duration = Duration::from_secs(5);
