//! Frames on an encrypted TCP connection. A frame is one or more messages of Noise.

use std::io;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use samestep_provider_traits::{IoBuf, IoBufMut, Providers, TcpStream, TimeProvider};
use serde::Serialize;
use serde::de::DeserializeOwned;
use snow::StatelessTransportState;

use super::dialer::{CONNECT_TIMEOUT, Dialer, Stream};
use super::handshake;
use super::protocol::{Request, Response};
use super::queue::{Frame, Queue};
use crate::records::{SEQUENCE_BYTES_MAX, decode, encode};

/// After an error or a dropped future, the half that had it is unusable.
pub(crate) struct Channel<P: Providers> {
    pub(crate) sender: Sender<P>,
    pub(crate) reader: Reader<P>,
}

pub(crate) struct Sender<P: Providers> {
    stream: Stream<P>,
    noise: Rc<StatelessTransportState>,
    nonce: u64,
    /// The short parts that share the next message.
    plain: Vec<u8>,
    /// Its first `filled` bytes are messages. It keeps its length, so that it is zeroed only once.
    output: Vec<u8>,
    filled: usize,
    /// The sender writes once it has this many bytes.
    write_bytes: usize,
}

pub(crate) struct Reader<P: Providers> {
    stream: Stream<P>,
    noise: Rc<StatelessTransportState>,
    nonce: u64,
    input: Vec<u8>,
    /// The bytes of `input` before this offset are decrypted.
    start: usize,
    frame_bytes_max: usize,
}

impl<P: Providers> Channel<P> {
    /// Connects with the first of `secrets` that the peer accepts, and exchanges `request` for its response.
    pub(crate) async fn call(
        dialer: &Dialer<P>,
        address: &str,
        secrets: &[Vec<u8>],
        request: &Request,
    ) -> io::Result<(Self, Response)> {
        let time = dialer.time();
        for secret in secrets {
            let stream = dialer.connect(address).await?;
            let handshake = Box::pin(handshake::connect(&stream, secret));
            let Some(noise) = time.timeout(CONNECT_TIMEOUT, handshake).await?? else { continue };
            let mut channel = Self::new(stream, noise);
            channel.allow_large_frames();
            channel.sender.send_value(request).await?;
            let response = channel.reader.next_value(time, SILENCE_MAX).await?;
            return Ok((channel, response));
        }
        Err(invalid("the peer has another secret"))
    }

    /// Also returns the offset of the caller's secret in `secrets`.
    pub(crate) async fn accept<'a>(
        stream: Stream<P>,
        secrets: impl Iterator<Item = &'a Vec<u8>>,
    ) -> io::Result<(Self, usize)> {
        let (noise, offset) = Box::pin(handshake::accept(&stream, secrets)).await?;
        Ok((Self::new(stream, noise), offset))
    }

    /// Only a node may send large frames.
    pub(crate) fn allow_large_frames(&mut self) {
        self.reader.frame_bytes_max = SEQUENCE_BYTES_MAX;
        self.sender.write_bytes = BUFFER_BYTES;
    }

    /// Lets the peer take no byte for `time`, instead of a few seconds.
    pub(crate) fn allow_pauses(&self, time: Duration) {
        self.sender.stream.set_user_timeout(time);
    }

    fn new(stream: Stream<P>, noise: StatelessTransportState) -> Self {
        stream.set_user_timeout(SILENCE_MAX);
        let noise = Rc::new(noise);
        Self {
            sender: Sender {
                stream: stream.clone(),
                noise: Rc::clone(&noise),
                nonce: 0,
                plain: Vec::new(),
                output: Vec::new(),
                filled: 0,
                write_bytes: PLAIN_BYTES_MAX,
            },
            reader: Reader {
                stream,
                noise,
                nonce: 0,
                input: Vec::new(),
                start: 0,
                frame_bytes_max: 16 << 10,
            },
        }
    }
}

impl<P: Providers> Sender<P> {
    pub(crate) async fn send_value(&mut self, value: &impl Serialize) -> io::Result<()> {
        self.send(&encode(value).into()).await
    }

    pub(crate) async fn send(&mut self, frame: &Frame) -> io::Result<()> {
        assert!(frame.len() <= SEQUENCE_BYTES_MAX, "a frame must be within its limit");
        self.plain.extend(u32::try_from(frame.len()).expect("checked above").to_le_bytes());
        for piece in frame.parts().flat_map(|part| part.chunks(PLAIN_BYTES_MAX)) {
            // A long piece is encrypted from the buffer that it shares with the log and with other connections.
            let is_long = piece.len() >= LONG_BYTES;
            if is_long || self.plain.len() + piece.len() > PLAIN_BYTES_MAX {
                self.seal_plain();
            }
            if is_long {
                self.seal(piece);
            } else {
                self.plain.extend_from_slice(piece);
            }
            if self.filled >= self.write_bytes {
                self.write().await?;
            }
        }
        self.seal_plain();
        self.write().await
    }

    /// Sends an empty frame, and frees the buffers.
    pub(crate) async fn ping(&mut self) -> io::Result<()> {
        self.plain = Vec::new();
        self.output = Vec::new();
        self.send(&Frame::default()).await
    }

    /// Sends the frames of `queue` until the connection fails, and an empty one after each idle second.
    pub(crate) async fn pump(&mut self, time: &P::Time, queue: &Queue) -> io::Error {
        loop {
            let sent = match time.timeout(PING_INTERVAL, queue.next()).await {
                Ok(frame) => self.send(&frame).await,
                Err(_) => self.ping().await,
            };
            if let Err(error) = sent {
                return error;
            }
        }
    }

    fn seal_plain(&mut self) {
        let mut plain = std::mem::take(&mut self.plain);
        if !plain.is_empty() {
            self.seal(&plain);
            plain.clear();
        }
        self.plain = plain;
    }

    fn seal(&mut self, plain: &[u8]) {
        let len =
            u16::try_from(plain.len() + TAG_BYTES).expect("a message must be within the limit of Noise");
        let end = self.filled + 2 + usize::from(len);
        if self.output.len() < end {
            self.output.resize(end, 0);
        }
        let (header, message) = self.output[self.filled..end].split_at_mut(2);
        header.copy_from_slice(&len.to_le_bytes());
        self.noise.write_message(self.nonce, plain, message).expect("the buffer must fit the message");
        self.nonce += 1;
        self.filled = end;
    }

    async fn write(&mut self) -> io::Result<()> {
        if self.filled == 0 {
            return Ok(());
        }
        let output = std::mem::take(&mut self.output).slice(0..std::mem::take(&mut self.filled));
        let (written, output) = self.stream.write_all(output).await;
        self.output = output.into_inner();
        written
    }
}

impl<P: Providers> Reader<P> {
    /// Returns the body of the next frame, in a buffer of its own. Fails if no byte arrives for the time `silence`.
    pub(crate) async fn next(&mut self, time: &P::Time, silence: Duration) -> io::Result<Bytes> {
        let mut frame = Vec::new();
        loop {
            while !self.decrypt(&mut frame)? {
                time.timeout(silence, self.receive()).await??;
            }
            let len = frame.first_chunk().map(|len| u32::from_le_bytes(*len) as usize);
            let len = 4 + len.filter(|len| *len <= self.frame_bytes_max).ok_or_else(|| invalid(MALFORMED))?;
            match len.checked_sub(frame.len()) {
                Some(0) => return Ok(Bytes::from(frame).split_off(4)),
                Some(rest) => frame.reserve_exact(rest + TAG_BYTES),
                None => return Err(invalid(MALFORMED)),
            }
        }
    }

    /// Skips the empty frames of a peer that is still working.
    pub(crate) async fn next_value<T: DeserializeOwned>(
        &mut self,
        time: &P::Time,
        silence: Duration,
    ) -> io::Result<T> {
        loop {
            let frame = self.next(time, silence).await?;
            if !frame.is_empty() {
                return decode(&frame).ok_or_else(|| invalid(MALFORMED));
            }
        }
    }

    /// Waits for the end of a connection on which the peer sends nothing.
    pub(crate) async fn ended(&mut self) {
        let _any_outcome_ends_it = self.receive().await;
    }

    /// Appends the next message to `frame`. Returns `false` if it has not arrived yet.
    fn decrypt(&mut self, frame: &mut Vec<u8>) -> io::Result<bool> {
        let Some((len, rest)) = self.input[self.start..].split_first_chunk() else { return Ok(false) };
        let Some(message) = rest.get(..u16::from_le_bytes(*len).into()) else { return Ok(false) };
        let offset = frame.len();
        frame.resize(offset + message.len(), 0);
        let len = self.noise.read_message(self.nonce, message, &mut frame[offset..]);
        frame.truncate(offset + len.map_err(|_| invalid("a frame was altered on its way"))?);
        self.nonce += 1;
        self.start += 2 + message.len();
        Ok(true)
    }

    async fn receive(&mut self) -> io::Result<()> {
        let mut input = std::mem::take(&mut self.input);
        // An idle connection keeps little memory, and a busy one needs few reads.
        let wanted = (2 * input.len()).clamp(1 << 10, BUFFER_BYTES);
        input.drain(..std::mem::take(&mut self.start));
        input.reserve_exact(wanted.saturating_sub(input.len()));
        let room = input.len()..input.capacity();
        let (count, input) = self.stream.read(input.slice_mut(room)).await;
        self.input = input.into_inner();
        if count? == 0 {
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the peer has closed the connection"));
        }
        Ok(())
    }
}

/// An error that a retry does not fix, so an operator should see it.
pub(crate) fn invalid(problem: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, problem.into())
}

pub(crate) const MALFORMED: &str = "the peer has sent a malformed frame";
/// A connection between nodes ends after this time without a sign of the peer.
pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(3);
pub(crate) const PING_INTERVAL: Duration = Duration::from_secs(1);
const TAG_BYTES: usize = 16;
const PLAIN_BYTES_MAX: usize = u16::MAX as usize - TAG_BYTES;
const LONG_BYTES: usize = 8 << 10;
const BUFFER_BYTES: usize = 256 << 10;
