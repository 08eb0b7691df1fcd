//! A short test, as most are: three replicas serve 20 writes with timeouts, in about one simulated second.

use std::io;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::{sleep, timeout};

/// The sockets of tokio, or of turmoil.
pub(crate) trait Network: 'static {
    type Listener;
    type Stream: AsyncRead + AsyncWrite + Send + Unpin + 'static;

    fn bind(port: u16) -> impl Future<Output = io::Result<Self::Listener>>;
    fn accept(listener: &Self::Listener) -> impl Future<Output = io::Result<Self::Stream>>;
    fn connect(host: &str, port: u16) -> impl Future<Output = io::Result<Self::Stream>>;
}

/// Answers each write after the followers have.
pub(crate) async fn lead<N: Network>() -> io::Result<()> {
    let listener = N::bind(PORT).await?;
    let mut followers = [connect::<N>(FOLLOWERS[0]).await, connect::<N>(FOLLOWERS[1]).await];
    let mut client = N::accept(&listener).await?;
    let mut write = [0; WRITE_BYTES];
    while client.read_exact(&mut write).await.is_ok() {
        let [first, second] = &mut followers;
        let (count, other) = tokio::try_join!(ask(first, &write), ask(second, &write))?;
        client.write_u64(count.min(other)).await?;
    }
    std::future::pending().await
}

/// Keeps the writes of each connection, and answers with their number.
pub(crate) async fn follow<N: Network>() -> io::Result<()> {
    let listener = N::bind(PORT).await?;
    loop {
        let mut leader = N::accept(&listener).await?;
        tokio::spawn(async move {
            let (mut log, mut write) = (Vec::new(), [0; WRITE_BYTES]);
            loop {
                leader.read_exact(&mut write).await?;
                log.push(write);
                if let Err(error) = leader.write_u64(log.len() as u64).await {
                    return io::Result::<()>::Err(error);
                }
            }
        });
    }
}

pub(crate) async fn write<N: Network>() -> io::Result<()> {
    let mut leader = connect::<N>(LEADER).await;
    for count in 1..=WRITES {
        assert_eq!(ask(&mut leader, &[7; WRITE_BYTES]).await?, count);
        sleep(PAUSE).await;
    }
    Ok(())
}

async fn connect<N: Network>(host: &str) -> N::Stream {
    loop {
        match N::connect(host, PORT).await {
            Ok(stream) => return stream,
            Err(_) => sleep(PAUSE).await,
        }
    }
}

async fn ask(stream: &mut (impl AsyncRead + AsyncWrite + Unpin), write: &[u8]) -> io::Result<u64> {
    stream.write_all(write).await?;
    timeout(TIMEOUT, stream.read_u64()).await?
}

pub(crate) const LEADER: &str = "leader";
pub(crate) const FOLLOWERS: [&str; 2] = ["first", "second"];
const PORT: u16 = 7000;
const WRITES: u64 = 20;
const WRITE_BYTES: usize = 64;
const PAUSE: Duration = Duration::from_millis(50);
const TIMEOUT: Duration = Duration::from_secs(1);
