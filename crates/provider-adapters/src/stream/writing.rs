//! The sending side, which sends in the background.

use std::future::Future;
use std::io;
use std::mem;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker, ready};

use samestep_provider_traits::TcpStream;

use crate::operation::{Operation, operation};

/// The sending side of a stream.
pub(super) struct Writing {
    write_all: Box<dyn Operation<()>>,
    /// Bytes to send after those in flight. Never longer than `buffer_bytes`.
    taken: Vec<u8>,
    /// The other buffer, empty. `None` while it is being sent.
    spare: Option<Vec<u8>>,
    buffer_bytes: usize,
    shutdown: Shutdown,
    reset: Box<dyn Fn() -> ShutdownFuture>,
    failure: Option<Failure>,
    /// The waker of the last poll for writing, if it is pending. Its task may have stopped waiting since.
    writer: Option<Waker>,
    /// The waker of the last poll for reading, if it is pending.
    reader: Option<Waker>,
}

/// The state of the shutdown.
enum Shutdown {
    /// Not requested yet. Holds the function that starts it.
    Ahead(Option<Box<dyn FnOnce() -> ShutdownFuture>>),
    InFlight(ShutdownFuture),
    Done,
}

pub(super) type ShutdownFuture = Pin<Box<dyn Future<Output = io::Result<()>>>>;

/// The error after which nothing more is sent.
pub(super) struct Failure {
    /// The error itself, for the first call that reports it.
    first: Option<io::Error>,
    kind: io::ErrorKind,
    message: String,
}

impl Writing {
    pub(super) fn new<S: TcpStream>(stream: &S, buffer_bytes: usize) -> Self {
        let (writer, closer, resetter) = (stream.clone(), stream.clone(), stream.clone());
        Self {
            write_all: operation(move |buf| writer.write_all(buf)),
            taken: Vec::with_capacity(buffer_bytes),
            spare: Some(Vec::with_capacity(buffer_bytes)),
            buffer_bytes,
            shutdown: Shutdown::Ahead(Some(Box::new(move || Box::pin(closer.shutdown())))),
            reset: Box::new(move || Box::pin(resetter.clone().reset())),
            failure: None,
            writer: None,
            reader: None,
        }
    }

    /// Copies as much of `slices` as fits.
    pub(super) fn poll_write(
        &mut self,
        cx: &mut Context<'_>,
        slices: &mut dyn Iterator<Item = &[u8]>,
    ) -> Poll<io::Result<usize>> {
        self.awaited(cx, |writing, cx| {
            if !matches!(writing.shutdown, Shutdown::Ahead(_)) {
                return Poll::Ready(Err(already_shut_down()));
            }
            if writing.poll_send(cx)?.is_pending() && writing.free_bytes() == 0 {
                return Poll::Pending;
            }
            let before = writing.taken.len();
            for slice in slices {
                let count = slice.len().min(writing.free_bytes());
                writing.taken.extend_from_slice(&slice[..count]);
            }
            let count = writing.taken.len() - before;
            // An operation begins when it is polled. If it fails at once, this call reports the error.
            let _in_flight = writing.poll_send(cx)?;
            Poll::Ready(Ok(count))
        })
    }

    pub(super) fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.awaited(cx, Self::poll_send)
    }

    pub(super) fn poll_shutdown(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.awaited(cx, |writing, cx| {
            ready!(writing.poll_send(cx))?;
            loop {
                match &mut writing.shutdown {
                    Shutdown::Ahead(begin) => {
                        let begin = begin.take().expect("the shutdown must begin only once");
                        writing.shutdown = Shutdown::InFlight(begin());
                    }
                    Shutdown::InFlight(shutdown) => {
                        let outcome = ready!(shutdown.as_mut().poll(cx));
                        writing.shutdown = Shutdown::Done;
                        return Poll::Ready(outcome);
                    }
                    Shutdown::Done => return Poll::Ready(Ok(())),
                }
            }
        })
    }

    /// Continues to send during a poll for reading. The reader is woken when more can be sent, until
    /// [`Self::clear_reader`]. An error is reported by the next poll for writing.
    pub(super) fn send_for_writer(&mut self, cx: &mut Context<'_>) {
        if self.failure.is_some() {
            return;
        }
        keep(&mut self.reader, cx.waker());
        let free_before = self.free_bytes();
        let polled = with_both(cx, self.writer.clone(), |cx| self.poll_sent(cx));
        if polled.is_ready() || self.free_bytes() > free_before {
            self.writer.take().into_iter().for_each(Waker::wake);
        }
    }

    /// The reader no longer waits.
    pub(super) fn clear_reader(&mut self) {
        self.reader = None;
    }

    /// Polls for a writer, and wakes it later if this is pending. The writer may stop waiting without notice, so a
    /// waiting reader is woken too.
    fn awaited<T>(
        &mut self,
        cx: &mut Context<'_>,
        poll: impl FnOnce(&mut Self, &mut Context<'_>) -> Poll<T>,
    ) -> Poll<T> {
        let polled = with_both(cx, self.reader.clone(), |cx| poll(self, cx));
        if polled.is_pending() {
            keep(&mut self.writer, cx.waker());
        } else {
            self.writer = None;
        }
        polled
    }

    /// Sends all copied bytes, and reports an error.
    fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.failure.is_none() {
            ready!(self.poll_sent(cx));
        }
        Poll::Ready(self.failure.as_mut().map_or(Ok(()), |failure| Err(failure.report())))
    }

    /// Sends until all copied bytes are sent, or until sending fails.
    fn poll_sent(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        loop {
            if self.spare.is_none() {
                let (outcome, mut buf) = ready!(self.write_all.poll(cx));
                buf.clear();
                self.spare = Some(buf);
                if let Err(error) = outcome {
                    // Some of these bytes may be lost, so bytes after them must not be sent.
                    self.taken.clear();
                    self.failure = Some(Failure::new(error));
                    return Poll::Ready(());
                }
            }
            match self.spare.take_if(|_| !self.taken.is_empty()) {
                Some(empty) => self.write_all.begin(mem::replace(&mut self.taken, empty)),
                None => return Poll::Ready(()),
            }
        }
    }

    fn free_bytes(&self) -> usize {
        self.buffer_bytes - self.taken.len()
    }
}

impl Drop for Writing {
    /// Sends the bytes that the stream takes at once. If any are left, the peer must not see a clean end.
    fn drop(&mut self) {
        let mut cx = Context::from_waker(Waker::noop());
        if self.failure.is_none() && !std::thread::panicking() && self.poll_sent(&mut cx).is_pending() {
            let _ = (self.reset)().as_mut().poll(&mut cx);
        }
    }
}

pub(super) fn already_shut_down() -> io::Error {
    let message = "the stream was already shut down for writing: write all bytes before the shutdown";
    io::Error::new(io::ErrorKind::BrokenPipe, message)
}

fn keep(slot: &mut Option<Waker>, waker: &Waker) {
    match slot {
        Some(kept) => kept.clone_from(waker),
        None => *slot = Some(waker.clone()),
    }
}

/// Calls `poll` with a waker that also wakes `other`.
fn with_both<T>(cx: &mut Context<'_>, other: Option<Waker>, poll: impl FnOnce(&mut Context<'_>) -> T) -> T {
    match other.filter(|other| !other.will_wake(cx.waker())) {
        None => poll(cx),
        Some(other) => {
            let both = Waker::from(Arc::new(WakeBoth(cx.waker().clone(), other)));
            poll(&mut Context::from_waker(&both))
        }
    }
}

/// Wakes a writer and a reader.
struct WakeBoth(Waker, Waker);

impl Wake for WakeBoth {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.0.wake_by_ref();
        self.1.wake_by_ref();
    }
}

impl Failure {
    pub(super) fn new(error: io::Error) -> Self {
        Self { kind: error.kind(), message: error.to_string(), first: Some(error) }
    }

    pub(super) fn report(&mut self) -> io::Error {
        self.first.take().unwrap_or_else(|| io::Error::new(self.kind, self.message.clone()))
    }
}
