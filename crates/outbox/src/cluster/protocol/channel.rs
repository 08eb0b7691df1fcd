//! An authenticated connection between two nodes. docs/outbox-format.md has the protocol.

use std::io;
use std::time::Duration;

use hmac::{Hmac, KeyInit, Mac};
use serde::Serialize;
use serde::de::DeserializeOwned;
use sha2::Sha256;
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::time::timeout;

use super::hello::Hello;
use super::transport::Stream;
use super::types::{decode, encode};
use crate::store;

pub(crate) struct Channel {
    stream: BufReader<Box<dyn Stream>>,
    /// Keyed with the secret, and fed with both nonces. So no frame is valid on another connection.
    session: Hmac<Sha256>,
    is_client: bool,
    sent: u64,
    received: u64,
}

impl Channel {
    /// Exchanges nonces and greetings. On return, the peer has proved that it knows `secret`.
    pub(crate) async fn open(
        stream: Box<dyn Stream>,
        secret: &[u8],
        is_client: bool,
        hello: &Hello,
    ) -> io::Result<(Self, Hello)> {
        let mut stream = BufReader::new(stream);
        let own = [MAGIC, store::random().map_err(io::Error::other)?.as_bytes()].concat();
        stream.write_all(&own).await?;
        stream.flush().await?;
        let mut other = vec![0; own.len()];
        other[0] = stream.read_u8().await?;
        if TLS_RECORD_TYPES.contains(&other[0]) {
            return Err(invalid("the peer uses TLS, but this node does not"));
        }
        stream.read_exact(&mut other[1..]).await?;
        if !other.starts_with(MAGIC) {
            return Err(invalid("the peer is no node of an outbox, or has another protocol version"));
        }
        let (client, server) = if is_client { (own, other) } else { (other, own) };
        let session = Hmac::new_from_slice(secret)
            .expect("HMAC must accept any key")
            .chain_update(client)
            .chain_update(server);
        let mut channel = Self { stream, session, is_client, sent: 0, received: 0 };
        channel.send(hello).await?;
        let other = channel.receive_up_to(HELLO_BYTES_MAX).await?;
        Ok((channel, other))
    }

    pub(crate) async fn send(&mut self, message: &impl Serialize) -> io::Result<()> {
        self.send_encoded(&encode(message)).await
    }

    pub(crate) async fn send_encoded(&mut self, body: &[u8]) -> io::Result<()> {
        let length = u32::try_from(body.len()).map_err(io::Error::other)?;
        let tag = self.mac(self.is_client, self.sent, body).finalize().into_bytes();
        self.sent += 1;
        self.stream.write_all(&[&length.to_le_bytes()[..], body, &tag].concat()).await?;
        self.stream.flush().await
    }

    pub(crate) async fn receive<T: DeserializeOwned>(&mut self) -> io::Result<T> {
        self.receive_up_to(u32::MAX).await
    }

    async fn receive_up_to<T: DeserializeOwned>(&mut self, bytes_max: u32) -> io::Result<T> {
        let length = timeout(IDLE_TIMEOUT, self.stream.read_u32_le()).await??;
        if length > bytes_max {
            return Err(invalid("the peer's greeting is too long"));
        }
        // The length is not authenticated yet, so the buffer grows only with the bytes that arrive.
        let (mut body, mut tag) = (Vec::with_capacity(length.min(1 << 20) as usize), [0; 32]);
        let read = async {
            (&mut self.stream).take(length.into()).read_to_end(&mut body).await?;
            self.stream.read_exact(&mut tag).await
        };
        timeout(IDLE_TIMEOUT + transfer_time(length as usize), read).await??;
        let is_authentic = self.mac(!self.is_client, self.received, &body).verify_slice(&tag).is_ok();
        self.received += 1;
        if is_authentic {
            decode(&body)
        } else {
            Err(invalid("the peer has another secret, or a message was altered"))
        }
    }

    fn mac(&self, is_from_client: bool, number: u64, body: &[u8]) -> Hmac<Sha256> {
        self.session
            .clone()
            .chain_update([u8::from(is_from_client)])
            .chain_update(number.to_le_bytes())
            .chain_update(body)
    }
}

pub(crate) fn invalid(problem: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, problem)
}

/// The time that `bytes` take on the slowest supported link, of 64 KiB per second.
pub(crate) fn transfer_time(bytes: usize) -> Duration {
    Duration::from_secs(bytes as u64) / (64 << 10)
}

/// A server closes a silent connection after this time, and a client after half of it.
pub(crate) const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
const MAGIC: &[u8] = b"samestep peer 1\n";
/// An alert and a handshake.
const TLS_RECORD_TYPES: [u8; 2] = [21, 22];
const HELLO_BYTES_MAX: u32 = 1024;
