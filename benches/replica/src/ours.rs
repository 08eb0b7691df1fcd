//! replicated-kv, through the protocol of Redis.

use std::io::Write;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

use crate::{Client, Result};

pub(crate) struct Ours {
    stream: BufReader<TcpStream>,
    buffer: Vec<u8>,
}

impl Ours {
    /// Leaves the `lines` of the reply in the buffer.
    async fn call(&mut self, words: &[&[u8]], lines: usize) -> Result<()> {
        self.buffer.clear();
        write!(self.buffer, "*{}\r\n", words.len())?;
        for word in words {
            write!(self.buffer, "${}\r\n", word.len())?;
            self.buffer.extend_from_slice(word);
            self.buffer.extend(b"\r\n");
        }
        self.stream.write_all(&self.buffer).await?;
        self.receive(lines).await
    }

    async fn receive(&mut self, lines: usize) -> Result<()> {
        self.buffer.clear();
        for _ in 0..lines {
            if self.stream.read_until(b'\n', &mut self.buffer).await? == 0 || self.buffer[0] == b'-' {
                return Err(format!("the node has answered {}", self.buffer.escape_ascii()).into());
            }
        }
        Ok(())
    }
}

impl Client for Ours {
    fn node(server: &Path, dir: &Path, id: u16) -> Result<Command> {
        let secret = dir.join(format!("secret-{id}"));
        std::fs::write(&secret, "the secret of a benchmark")?;
        let mut command = Command::new(server);
        command
            .arg(dir)
            .args(["--id", &id.to_string(), "--listen", &address(id), "--secret-file"])
            .arg(secret);
        command.args(["--founders", &[1, 2, 3].map(address).join(",")]);
        Ok(command)
    }

    async fn connect(id: u16) -> Result<Self> {
        let stream = TcpStream::connect(address(id)).await?;
        stream.set_nodelay(true)?;
        let mut client = Self { stream: BufReader::with_capacity(64 << 10, stream), buffer: Vec::new() };
        client.call(&[b"DEL", b"no key"], 1).await.map(|()| client)
    }

    async fn put(&mut self, key: &str, value: &[u8]) -> Result<()> {
        self.call(&[b"SET", key.as_bytes(), value], 1).await
    }

    async fn get(&mut self, key: &str, value: &[u8]) -> Result<()> {
        self.call(&[b"GET", key.as_bytes()], 2).await?;
        if self.buffer.trim_ascii_end().ends_with(value) {
            Ok(())
        } else {
            Err("a read has a wrong value".into())
        }
    }

    async fn watch(mut self, events: Arc<AtomicUsize>) -> Result<()> {
        self.call(&[b"PSUBSCRIBE", b"*"], 6).await?;
        tokio::spawn(async move {
            while self.receive(9).await.is_ok() {
                events.fetch_add(1, Ordering::Relaxed);
            }
        });
        Ok(())
    }
}

fn address(id: u16) -> String {
    format!("127.0.0.1:{}", 6390 + id)
}
