//! A buffered TCP connection of a simulator's task.

use samestep_provider_traits::TcpStream;
use samestep_sim::{SimContext, SimTcpStream};
use samestep_workloads::Fallible;

pub(super) struct Connection {
    stream: SimTcpStream,
    received: Vec<u8>,
}

impl Connection {
    pub(super) async fn open(node: &SimContext, host: &str, port: u16) -> Fallible<Self> {
        Ok(Self { stream: node.connect(&format!("{host}:{port}")).await?, received: Vec::new() })
    }

    pub(super) async fn write(&self, bytes: impl Into<Vec<u8>>) -> Fallible {
        Ok(self.stream.write_all(bytes.into()).await.0?)
    }

    pub(super) async fn read_exact(&mut self, length: usize) -> Fallible<Vec<u8>> {
        while self.received.len() < length {
            self.receive().await?;
        }
        Ok(self.received.drain(..length).collect())
    }

    /// Reads `length` bytes of text and the CRLF that follows them.
    pub(super) async fn read_text(&mut self, length: usize) -> Fallible<String> {
        let text = self.read_exact(length).await?;
        self.read_exact(CRLF.len()).await?;
        Ok(String::from_utf8(text)?)
    }

    /// Returns the next line without its CRLF.
    pub(super) async fn read_line(&mut self) -> Fallible<String> {
        loop {
            match self.received.windows(CRLF.len()).position(|pair| pair == CRLF) {
                Some(length) => return self.read_text(length).await,
                None => self.receive().await?,
            }
        }
    }

    async fn receive(&mut self) -> Fallible {
        let (length, buffer) = self.stream.read(Box::new([0; 4096])).await;
        match length? {
            0 => return Err("the server closed the connection".into()),
            length => self.received.extend(&buffer[..length]),
        }
        Ok(())
    }
}

const CRLF: &[u8] = b"\r\n";
