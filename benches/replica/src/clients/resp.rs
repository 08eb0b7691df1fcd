//! replicated-kv and the floor, through the protocol of Redis.

use std::io::Write;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

use super::{Client, VALUE};
use crate::Result;

pub(crate) struct Resp {
    stream: BufReader<TcpStream>,
    buffer: Vec<u8>,
}

/// The command that runs node `id` of replicated-kv, from 1 to 3.
pub(crate) fn command(server: &Path, dir: &Path, base_port: u16, id: u16) -> Result<Command> {
    let address = |id| format!("127.0.0.1:{}", base_port + id);
    let secret = dir.join(format!("secret-{id}"));
    std::fs::write(&secret, "the secret of a benchmark, 32 bytes")?;
    let mut command = Command::new(server);
    command.arg(dir).args(["--id", &id.to_string(), "--listen", &address(id), "--secret-file"]).arg(secret);
    command.args(["--founders", &[1, 2, 3].map(address).join(",")]);
    Ok(command)
}

impl Resp {
    /// Sends a pipeline with one write.
    async fn send<const N: usize>(&mut self, requests: impl IntoIterator<Item = [&[u8]; N]>) -> Result<()> {
        self.buffer.clear();
        for words in requests {
            write!(self.buffer, "*{N}\r\n")?;
            for word in words {
                write!(self.buffer, "${}\r\n", word.len())?;
                self.buffer.extend_from_slice(word);
                self.buffer.extend(b"\r\n");
            }
        }
        Ok(self.stream.write_all(&self.buffer).await?)
    }

    /// Returns the last of the next `lines`.
    async fn receive(&mut self, lines: usize) -> Result<&[u8]> {
        for _ in 0..lines {
            self.buffer.clear();
            if self.stream.read_until(b'\n', &mut self.buffer).await? == 0 || self.buffer[0] == b'-' {
                return Err(format!("the node has answered {}", self.buffer.escape_ascii()).into());
            }
        }
        Ok(self.buffer.trim_ascii_end())
    }
}

impl Client for Resp {
    async fn connect(port: u16) -> Result<Self> {
        let stream = TcpStream::connect(("127.0.0.1", port)).await?;
        stream.set_nodelay(true)?;
        Ok(Self { stream: BufReader::with_capacity(64 << 10, stream), buffer: Vec::new() })
    }

    async fn leads(&mut self) -> Result<bool> {
        self.send([[&b"STATUS"[..]]]).await?;
        // The status begins with "id=1 leader=1". The floor has one server, which answers with a value.
        let status = self.receive(2).await?;
        Ok(status.get(3) == status.get(12))
    }

    async fn set(&mut self, keys: &[String]) -> Result<()> {
        self.send(keys.iter().map(|key| [b"SET", key.as_bytes(), &VALUE]).collect::<Vec<_>>()).await?;
        self.receive(keys.len()).await.map(drop)
    }

    async fn get(&mut self, keys: &[String]) -> Result<()> {
        self.send(keys.iter().map(|key| [b"GET", key.as_bytes()]).collect::<Vec<_>>()).await?;
        for _ in keys {
            if self.receive(2).await? != VALUE {
                return Err("a read has a wrong value".into());
            }
        }
        Ok(())
    }

    async fn watch(mut self, events: Arc<AtomicUsize>) -> Result<()> {
        self.send([[&b"PSUBSCRIBE"[..], b"*"]]).await?;
        self.receive(6).await?;
        tokio::spawn(async move {
            while self.receive(9).await.is_ok() {
                events.fetch_add(1, Ordering::Relaxed);
            }
        });
        Ok(())
    }
}
