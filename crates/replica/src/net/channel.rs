//! Frames on a TCP connection. Each has a tag that proves the cluster's secret, its connection and its position.

use std::io;
use std::ops::Range;
use std::time::Duration;

use hmac::{Hmac, KeyInit, Mac};
use samestep_provider_traits::{NetworkProvider, Providers, TcpStream, TimeProvider};
use serde::de::DeserializeOwned;
use sha2::Sha256;

use super::protocol::{Request, Response};
use crate::queue::Queue;
use crate::records::{SEQUENCE_BYTES_MAX, encode};

type Stream<P> = <<P as Providers>::Network as NetworkProvider>::TcpStream;

pub(crate) struct Channel<P: Providers> {
    pub(crate) sender: Sender<P>,
    pub(crate) reader: Reader<P>,
}

pub(crate) struct Sender<P: Providers> {
    stream: Stream<P>,
    tags: Tags,
}

pub(crate) struct Reader<P: Providers> {
    stream: Stream<P>,
    tags: Tags,
    input: Vec<u8>,
    /// The body of the last frame, in `input`.
    body: Range<usize>,
    /// The bytes of `input` before this offset belong to frames that were returned.
    start: usize,
    /// The buffer of the read in flight, which is lost if that is dropped.
    chunk: Vec<u8>,
}

/// The tags of one direction.
struct Tags {
    session: Hmac<Sha256>,
    frames: u64,
}

impl<P: Providers> Channel<P> {
    /// Connects, and exchanges `request` for its response.
    pub(crate) async fn call(
        world: &P,
        address: &str,
        (secret, nonce): (&[u8], u128),
        request: &Request,
    ) -> io::Result<(Self, Response)> {
        let stream = world.time().timeout(CONNECT_TIMEOUT, world.network().connect_to(address)).await??;
        let exchange = async {
            let mut channel = Self::open(stream, secret, nonce, true).await?;
            channel.sender.send(&encode(request)).await?;
            let response = channel.reader.next_value().await?;
            Ok((channel, response))
        };
        world.time().timeout(HANDSHAKE_TIMEOUT, exchange).await?
    }

    /// Exchanges nonces, and then an empty frame, with which each side proves that it has the secret.
    pub(crate) async fn open(
        stream: Stream<P>,
        secret: &[u8],
        nonce: u128,
        is_caller: bool,
    ) -> io::Result<Self> {
        stream.set_user_timeout(SILENCE_MAX);
        let (sent, own) = stream.write_all([MAGIC, &nonce.to_le_bytes()].concat()).await;
        sent?;
        let (read, other) = stream.read_exact(Vec::with_capacity(own.len())).await;
        read?;
        if !other.starts_with(MAGIC) {
            return Err(invalid(
                "the peer is no node of samestep-replica, or has another version of its protocol",
            ));
        }
        let nonces = if is_caller { [own, other] } else { [other, own] };
        let session =
            Hmac::new_from_slice(secret).expect("HMAC must accept any key").chain_update(nonces.concat());
        let tags = |is_from_caller| Tags {
            session: session.clone().chain_update([u8::from(is_from_caller)]),
            frames: 0,
        };
        let mut sender = Sender { stream: stream.clone(), tags: tags(is_caller) };
        let mut reader = Reader {
            stream,
            tags: tags(!is_caller),
            input: Vec::new(),
            body: 0..0,
            start: 0,
            chunk: Vec::new(),
        };
        sender.send(&[]).await?;
        reader.next().await?;
        Ok(Self { sender, reader })
    }
}

impl<P: Providers> Sender<P> {
    /// If the future is dropped, the connection is unusable.
    pub(crate) async fn send(&mut self, body: &[u8]) -> io::Result<()> {
        assert!(body.len() <= SEQUENCE_BYTES_MAX, "a frame must be within its limit");
        let len = u32::try_from(body.len()).expect("checked above").to_le_bytes();
        let tag = self.tags.next(body).finalize().into_bytes();
        self.stream.write_all([&len, body, &tag].concat()).await.0
    }

    /// Sends the records of `queue` until the connection fails, and an empty frame after each `interval` without one.
    pub(crate) async fn pump(&mut self, time: &P::Time, queue: &Queue, interval: Duration) -> io::Error {
        loop {
            let _or_idle = time.timeout(interval, queue.wait()).await;
            if let Err(error) = self.send(&queue.take()).await {
                return error;
            }
        }
    }
}

impl<P: Providers> Reader<P> {
    /// Returns the body of the next frame. If the future is dropped, nothing is lost.
    pub(crate) async fn next(&mut self) -> io::Result<&[u8]> {
        while !self.take_frame()? {
            self.receive().await?;
        }
        Ok(self.body())
    }

    /// Like [`Self::next`], but fails if no byte arrives for the time `silence`.
    pub(crate) async fn next_within(&mut self, time: &P::Time, silence: Duration) -> io::Result<&[u8]> {
        while !self.take_frame()? {
            time.timeout(silence, self.receive()).await??;
        }
        Ok(self.body())
    }

    pub(crate) async fn next_value<T: DeserializeOwned>(&mut self) -> io::Result<T> {
        postcard::from_bytes(self.next().await?).map_err(|_| invalid(MALFORMED))
    }

    /// The body of the last frame, until the next call.
    pub(crate) fn body(&self) -> &[u8] {
        &self.input[self.body.clone()]
    }

    fn take_frame(&mut self) -> io::Result<bool> {
        self.body = 0..0;
        let Some((len, rest)) = self.input[self.start..].split_first_chunk::<4>() else { return Ok(false) };
        let len = u32::from_le_bytes(*len) as usize;
        // A peer without the secret cannot make this side hold more than one read.
        if len > if self.tags.frames == 0 { 0 } else { SEQUENCE_BYTES_MAX } {
            return Err(invalid(MALFORMED));
        }
        let Some(tag) = rest.get(len..len + TAG_BYTES) else { return Ok(false) };
        if self.tags.next(&rest[..len]).verify_slice(tag).is_err() {
            return Err(invalid("the peer has another secret, or a frame was altered"));
        }
        self.body = self.start + 4..self.start + 4 + len;
        self.start = self.body.end + TAG_BYTES;
        Ok(true)
    }

    async fn receive(&mut self) -> io::Result<()> {
        self.input.drain(..std::mem::take(&mut self.start));
        // An idle connection keeps little memory, and a busy one needs few reads.
        if self.input.is_empty() {
            self.input.shrink_to(CHUNK_BYTES_MAX);
        }
        let mut chunk = std::mem::take(&mut self.chunk);
        let wanted = (2 * chunk.len()).clamp(CHUNK_BYTES_MIN, CHUNK_BYTES_MAX);
        chunk.clear();
        chunk.reserve_exact(wanted);
        let (count, chunk) = self.stream.read(chunk).await;
        if count? == 0 {
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the peer has closed the connection"));
        }
        self.input.extend_from_slice(&chunk);
        self.chunk = chunk;
        Ok(())
    }
}

impl Tags {
    fn next(&mut self, body: &[u8]) -> Hmac<Sha256> {
        self.frames += 1;
        self.session.clone().chain_update(self.frames.to_le_bytes()).chain_update(body)
    }
}

/// An error that a retry does not fix, so an operator should see it.
pub(crate) fn invalid(problem: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, problem.into())
}

pub(crate) const MALFORMED: &str = "the peer has sent a malformed frame";
/// A connection between nodes ends after this time without a sign of the peer.
pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(3);
pub(crate) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
const MAGIC: &[u8] = b"samestep replica 1\n";
const TAG_BYTES: usize = 32;
const CHUNK_BYTES_MIN: usize = 1 << 10;
const CHUNK_BYTES_MAX: usize = 256 << 10;
