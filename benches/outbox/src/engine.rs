//! The servers, and a minimal client for each, so that no client library decides the result.

use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use bytes::Bytes;
use samestep_outbox::Outbox;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

use crate::{PAYLOAD, Result};

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Engine {
    Embedded,
    Http,
    Redis,
}

pub(crate) enum Running {
    Embedded(Outbox),
    Server(Engine, u16, Child),
}

/// A publisher, which sends `batch` events at a time.
pub(crate) enum Connection {
    Embedded { outbox: Outbox, batch: usize },
    Socket { engine: Engine, batch: usize, stream: BufReader<TcpStream>, request: Vec<u8>, line: String },
}

impl Engine {
    pub(crate) const ALL: [Self; 3] = [Self::Embedded, Self::Http, Self::Redis];

    pub(crate) fn name(self) -> &'static str {
        ["outbox, embedded", "outbox over HTTP", "redis-server"][self as usize]
    }

    pub(crate) fn is_peer(self) -> bool {
        self == Self::Redis
    }

    pub(crate) fn is_installed(self) -> bool {
        let is_installed = !self.is_peer() || Command::new(self.name()).arg("--version").output().is_ok();
        if !is_installed {
            println!("skipped {}: it is not in PATH", self.name());
        }
        is_installed
    }

    /// The bytes that publish `batch` events. Redis gets a pipeline of commands.
    fn request(self, batch: usize) -> Vec<u8> {
        if self == Self::Redis {
            let head = b"*5\r\n$4\r\nXADD\r\n$6\r\nevents\r\n$1\r\n*\r\n$1\r\np\r\n$256\r\n";
            return [head, PAYLOAD, b"\r\n"].concat().repeat(batch);
        }
        let text = String::from_utf8_lossy(PAYLOAD);
        let (path, body) = match batch {
            1 => ("", text.into_owned()),
            _ => ("/batch", format!("[{}]", vec![format!(r#"{{"text":"{text}"}}"#); batch].join(","))),
        };
        let length = body.len();
        format!("POST /topics/events{path} HTTP/1.1\r\nHost: x\r\nContent-Length: {length}\r\n\r\n{body}")
            .into()
    }

    fn command(self, directory: &Path, port: u16) -> Result<Command> {
        let mut command;
        if self.is_peer() {
            command = Command::new(self.name());
            command.args(REDIS_OPTIONS.split(' ')).args(["--save", "", "--port", &port.to_string()]);
        } else {
            command = Command::new(std::env::current_exe()?);
            command.args(["serve", "--log=warn", "--directory=.", &format!("--listen=127.0.0.1:{port}")]);
        }
        command.current_dir(directory).stdout(Stdio::null());
        Ok(command)
    }
}

impl Running {
    pub(crate) async fn start(engine: Engine, directory: &Path) -> Result<Self> {
        if engine == Engine::Embedded {
            let outbox = Outbox::open(directory).await?;
            outbox.subscribe("reader", "events").await?;
            return Ok(Self::Embedded(outbox));
        }
        let port = TcpListener::bind("127.0.0.1:0").await?.local_addr()?.port();
        let mut running = Self::Server(engine, port, engine.command(directory, port)?.spawn()?);
        while TcpStream::connect(("127.0.0.1", port)).await.is_err() {
            if let Self::Server(.., child) = &mut running {
                child
                    .try_wait()?
                    .map_or(Ok(()), |status| Err(format!("{} has ended: {status}", engine.name())))?;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        if engine == Engine::Http {
            let subscribe = b"GET /topics/events/subscribers/reader HTTP/1.0\r\n\r\n";
            running.connect(1).await?.query(subscribe, "retry").await?;
        }
        Ok(running)
    }

    pub(crate) async fn connect(&self, batch: usize) -> Result<Connection> {
        let (engine, port) = match self {
            Self::Embedded(outbox) => return Ok(Connection::Embedded { outbox: outbox.clone(), batch }),
            Self::Server(engine, port, _) => (*engine, *port),
        };
        let stream = TcpStream::connect(("127.0.0.1", port)).await?;
        stream.set_nodelay(true)?;
        let (stream, request) = (BufReader::new(stream), engine.request(batch));
        Ok(Connection::Socket { engine, batch, stream, request, line: String::new() })
    }

    /// The number of events that the engine has.
    pub(crate) async fn stored(&self) -> Result<u64> {
        let (request, start, before) = match self {
            Self::Embedded(outbox) => return Ok(outbox.metrics().await?.subscribers[0].lag),
            Self::Server(Engine::Redis, ..) => (b"XLEN events\r\n".to_vec(), ":", ":"),
            Self::Server(..) => (b"GET /metrics HTTP/1.0\r\n\r\n".to_vec(), "outbox_lag", "} "),
        };
        let line = self.connect(1).await?.query(&request, start).await?;
        let (_, rest) = line.split_once(before).ok_or_else(|| line.clone())?;
        Ok(rest.split(|letter: char| !letter.is_ascii_digit()).next().unwrap_or_default().parse()?)
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if let Self::Server(.., child) = self {
            let _may_have_ended = child.kill().and_then(|()| child.wait());
        }
    }
}

impl Connection {
    /// Publishes one batch, and waits for the reply. [`Running::stored`] reveals a reply that was an error.
    pub(crate) async fn publish(&mut self) -> Result<()> {
        match self {
            Self::Embedded { outbox, batch } => {
                let events = std::iter::repeat_n(("events", Bytes::from_static(PAYLOAD)), *batch);
                Ok(outbox.publish_batch(events, None).await.map(drop)?)
            }
            Self::Socket { engine: Engine::Redis, batch, stream, request, line } => {
                let mut missing = *batch;
                let is_last = |line: &str| {
                    missing -= usize::from(!line.starts_with('$'));
                    missing == 0
                };
                exchange(stream, request, line, is_last).await
            }
            Self::Socket { stream, request, line, .. } => {
                exchange(stream, request, line, |line| line == "\r\n").await
            }
        }
    }

    /// Returns the first line of the reply that begins with `start`.
    async fn query(mut self, request: &[u8], start: &str) -> Result<String> {
        let Self::Socket { stream, line, .. } = &mut self else {
            return Err("the engine has no socket".into());
        };
        exchange(stream, request, line, |line| line.starts_with(start)).await?;
        Ok(line.clone())
    }
}

async fn exchange(
    stream: &mut BufReader<TcpStream>,
    request: &[u8],
    line: &mut String,
    mut is_last: impl FnMut(&str) -> bool,
) -> Result<()> {
    stream.write_all(request).await?;
    loop {
        line.clear();
        if stream.read_line(line).await? == 0 {
            return Err("the server has closed the connection".into());
        }
        if is_last(line) {
            return Ok(());
        }
    }
}

/// Each write is synced before its reply, and no rewrite of the file competes with it.
const REDIS_OPTIONS: &str =
    "--bind 127.0.0.1 --appendonly yes --appendfsync always --auto-aof-rewrite-percentage 0";
