//! A `PollStream` over a stream whose operations wait, transfer less or fail on demand.

use std::cell::RefCell;
use std::collections::{BTreeSet, VecDeque};
use std::future::{Future, poll_fn};
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use samestep_provider_traits::{BufResult, IoBuf, IoBufMut, TcpStream};

use super::PollStream;

/// The peer, and the limits that it sets.
#[derive(Default)]
struct Peer {
    to_read: VecDeque<io::Result<Vec<u8>>>,
    /// Number of bytes that may be written before writes wait. Each write takes at most three.
    window: usize,
    write_failure: Option<ErrorKind>,
    written: Vec<u8>,
    is_shut: bool,
    is_reset: bool,
    /// If present, the stream has `poll_send`, and queues each reply here until the window opens.
    queued: Option<Vec<u8>>,
    /// Woken when the window grows.
    writer: Option<Waker>,
    /// Addresses of the buffers of all operations.
    buffers: BTreeSet<usize>,
}

impl Peer {
    /// Allows `count` more bytes.
    fn allow(&mut self, count: usize) {
        self.window += count;
        self.writer.take().into_iter().for_each(Waker::wake);
    }
}

#[derive(Clone, Default)]
struct Scripted(Rc<RefCell<Peer>>);

impl TcpStream for Scripted {
    fn read<B: IoBufMut>(&self, mut buf: B) -> impl Future<Output = BufResult<usize, B>> + use<B> {
        let peer = Rc::clone(&self.0);
        async move {
            let next = poll_fn(|_| peer.borrow_mut().to_read.pop_front().map_or(Poll::Pending, Poll::Ready));
            let outcome = next.await.map(|bytes| {
                assert!(bytes.len() <= buf.bytes_total(), "the script gives more than fits");
                buf.fill_from(&bytes)
            });
            peer.borrow_mut().buffers.insert(buf.stable_ptr().addr());
            (outcome, buf)
        }
    }

    fn write<B: IoBuf>(&self, buf: B) -> impl Future<Output = BufResult<usize, B>> + use<B> {
        let peer = Rc::clone(&self.0);
        async move {
            let outcome = poll_fn(|cx| {
                let mut peer = peer.borrow_mut();
                if let Some(kind) = peer.write_failure {
                    return Poll::Ready(Err(kind.into()));
                }
                let count = buf.bytes_init().min(peer.window).min(3);
                if count == 0 {
                    peer.writer = Some(cx.waker().clone());
                    return Poll::Pending;
                }
                peer.window -= count;
                peer.buffers.insert(buf.stable_ptr().addr());
                peer.written.extend_from_slice(&buf.as_bytes()[..count]);
                Poll::Ready(Ok(count))
            });
            let outcome = outcome.await;
            (outcome, buf)
        }
    }

    fn poll_send(&self, _: &mut Context<'_>, slices: &[io::IoSlice<'_>]) -> Option<Poll<io::Result<usize>>> {
        let mut peer = self.0.borrow_mut();
        let Peer { queued, window, written, .. } = &mut *peer;
        let queued = queued.as_mut()?;
        if *window < queued.len() {
            return Some(Poll::Pending);
        }
        written.append(queued);
        Some(Poll::Ready(io::Write::write_vectored(written, slices)))
    }

    fn queue_send(&self, slices: &[io::IoSlice<'_>]) -> bool {
        let mut peer = self.0.borrow_mut();
        peer.queued.as_mut().is_some_and(|queued| io::Write::write_vectored(queued, slices).is_ok())
    }

    fn shutdown(&self) -> impl Future<Output = io::Result<()>> + use<> {
        let peer = Rc::clone(&self.0);
        async move {
            peer.borrow_mut().is_shut = true;
            Ok(())
        }
    }

    async fn close(self) -> io::Result<()> {
        Ok(())
    }

    async fn reset(self) -> io::Result<()> {
        self.0.borrow_mut().is_reset = true;
        Ok(())
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Err(ErrorKind::Unsupported.into())
    }

    fn peer_addr(&self) -> io::Result<SocketAddr> {
        Err(ErrorKind::Unsupported.into())
    }
}

fn scripted(window: usize, buffer_bytes: usize) -> (PollStream<Scripted>, Rc<RefCell<Peer>>) {
    let stream = Scripted::default();
    stream.0.borrow_mut().window = window;
    let peer = Rc::clone(&stream.0);
    (PollStream::with_buffer_bytes(stream, buffer_bytes), peer)
}

fn cx() -> Context<'static> {
    Context::from_waker(Waker::noop())
}

/// The result of a poll that must be ready, with errors as their kinds.
fn over<T>(polled: Poll<io::Result<T>>) -> Result<T, ErrorKind> {
    match polled {
        Poll::Ready(outcome) => outcome.map_err(|error| error.kind()),
        Poll::Pending => panic!("still pending"),
    }
}

fn written(peer: &RefCell<Peer>) -> String {
    String::from_utf8(peer.borrow().written.clone()).unwrap()
}

#[test]
fn write_accepts_up_to_the_free_capacity() {
    let (mut stream, peer) = scripted(0, 4);
    // One buffer is being sent and the other is full, so no capacity is left.
    assert_eq!(over(stream.poll_write(&mut cx(), b"abcdef")), Ok(4));
    assert_eq!(over(stream.poll_write(&mut cx(), b"ef")), Ok(2));
    assert_eq!(over(stream.poll_write(&mut cx(), b"ghij")), Ok(2));
    assert!(stream.poll_write(&mut cx(), b"ij").is_pending());
    assert!(stream.poll_flush(&mut cx()).is_pending());
    peer.borrow_mut().window = 5;
    assert_eq!(over(stream.poll_write(&mut cx(), b"ij")), Ok(2));
    assert_eq!(written(&peer), "abcde");
    peer.borrow_mut().window = 100;
    assert_eq!(over(stream.poll_flush(&mut cx())), Ok(()));
    assert_eq!(written(&peer), "abcdefghij");
}

#[cfg(all(feature = "hyper", feature = "tokio-io"))]
#[test]
fn only_hyper_queues_a_send_and_its_flush_waits_for_the_socket() {
    use std::pin::Pin;

    use hyper::rt::Write;

    let peer = Rc::new(RefCell::new(Peer { queued: Some(Vec::new()), ..Peer::default() }));
    let mut stream = PollStream::new(Scripted(Rc::clone(&peer)));
    assert_eq!(over(tokio::io::AsyncWrite::poll_write(Pin::new(&mut stream), &mut cx(), b"a")), Ok(1));
    let mut stream = stream.into_send();
    assert_eq!(over(Write::poll_write(Pin::new(&mut stream), &mut cx(), b"b")), Ok(1));
    assert!(Write::poll_flush(Pin::new(&mut stream), &mut cx()).is_pending());
    assert!(Write::poll_shutdown(Pin::new(&mut stream), &mut cx()).is_pending());
    assert_eq!((&*written(&peer), peer.borrow().is_shut), ("a", false));
    peer.borrow_mut().allow(1);
    assert_eq!(over(Write::poll_flush(Pin::new(&mut stream), &mut cx())), Ok(()));
    assert_eq!(written(&peer), "ab");
}

#[test]
fn a_drop_sends_the_rest_or_resets_the_connection() {
    for (window, expected) in [(100, ("abcdef", false)), (5, ("abcde", true))] {
        let (mut stream, peer) = scripted(0, 4);
        assert_eq!(over(stream.poll_write(&mut cx(), b"abcd")), Ok(4));
        assert_eq!(over(stream.poll_write(&mut cx(), b"ef")), Ok(2));
        peer.borrow_mut().window = window;
        drop(stream);
        assert_eq!((&*written(&peer), peer.borrow().is_reset), expected);
    }
}

#[test]
fn slices_are_taken_in_order() {
    let (mut stream, peer) = scripted(100, 4);
    let slices = [b"a".as_slice(), b"", b"bc", b"defg"].map(io::IoSlice::new);
    assert_eq!(over(stream.poll_write_vectored(&mut cx(), &slices)), Ok(4));
    assert_eq!(over(stream.poll_write(&mut cx(), b"")), Ok(0));
    assert_eq!(written(&peer), "abcd");
}

#[test]
fn shutdown_follows_all_buffered_bytes() {
    let (mut stream, peer) = scripted(1, 8);
    assert_eq!(over(stream.poll_write(&mut cx(), b"abc")), Ok(3));
    assert!(stream.poll_shutdown(&mut cx()).is_pending());
    assert!(!peer.borrow().is_shut);
    peer.borrow_mut().window = 100;
    assert_eq!(over(stream.poll_shutdown(&mut cx())), Ok(()));
    assert!(peer.borrow().is_shut);
    assert_eq!(written(&peer), "abc");
    assert_eq!(over(stream.poll_shutdown(&mut cx())), Ok(()), "asked for twice");
    assert_eq!(over(stream.poll_write(&mut cx(), b"d")), Err(ErrorKind::BrokenPipe));
}

#[test]
fn error_is_returned_by_all_later_polls() {
    let (mut stream, peer) = scripted(1, 4);
    assert_eq!(over(stream.poll_write(&mut cx(), b"abcd")), Ok(4));
    assert_eq!(over(stream.poll_write(&mut cx(), b"efgh")), Ok(4));
    peer.borrow_mut().write_failure = Some(ErrorKind::ConnectionReset);
    assert_eq!(over(stream.poll_flush(&mut cx())), Err(ErrorKind::ConnectionReset));
    // The peer accepts bytes again. Bytes after a gap must still not be sent.
    peer.borrow_mut().write_failure = None;
    peer.borrow_mut().window = 100;
    assert_eq!(over(stream.poll_write(&mut cx(), b"x")), Err(ErrorKind::ConnectionReset));
    assert_eq!(over(stream.poll_flush(&mut cx())), Err(ErrorKind::ConnectionReset));
    assert_eq!(over(stream.poll_shutdown(&mut cx())), Err(ErrorKind::ConnectionReset));
    assert_eq!(written(&peer), "a");
}

#[test]
fn send_error_during_a_read_is_returned_to_the_writer() {
    let (mut stream, peer) = scripted(0, 4);
    assert_eq!(over(stream.poll_write(&mut cx(), b"abcd")), Ok(4));
    peer.borrow_mut().write_failure = Some(ErrorKind::ConnectionReset);
    peer.borrow_mut().to_read.push_back(Ok(b"fine".to_vec()));
    assert_eq!(over(stream.poll_fill(&mut cx()).map_ok(<[u8]>::to_vec)), Ok(b"fine".to_vec()));
    assert_eq!(over(stream.poll_flush(&mut cx())), Err(ErrorKind::ConnectionReset));
}

/// A request is sent even if the writer waits for the answer without flushing.
#[test]
fn read_also_sends_buffered_bytes() {
    let (mut stream, peer) = scripted(0, 8);
    assert_eq!(over(stream.poll_write(&mut cx(), b"abc")), Ok(3));
    peer.borrow_mut().window = 2;
    assert!(stream.poll_fill(&mut cx()).is_pending());
    assert_eq!(written(&peer), "ab");
    peer.borrow_mut().window = 2;
    assert_eq!(over(stream.poll_flush(&mut cx())), Ok(()));
    assert_eq!(written(&peer), "abc");
}

/// Counts its wake-ups.
#[derive(Default)]
struct Wakes(AtomicU32);

impl Wake for Wakes {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

/// A pending writer may have stopped waiting. The reader sends for it, and wakes it in case it still waits.
#[test]
fn reader_sends_for_a_cancelled_writer() {
    let (mut stream, peer) = scripted(0, 2);
    let (writer, reader) = (Arc::new(Wakes::default()), Arc::new(Wakes::default()));
    let (writer_waker, reader_waker) = (Waker::from(Arc::clone(&writer)), Waker::from(Arc::clone(&reader)));
    let (mut writer_cx, mut reader_cx) =
        (Context::from_waker(&writer_waker), Context::from_waker(&reader_waker));
    // The reader waits first, and is polled again only if it is woken.
    assert!(stream.poll_fill(&mut reader_cx).is_pending());
    assert_eq!(over(stream.poll_write(&mut writer_cx, b"ab")), Ok(2));
    assert_eq!(over(stream.poll_write(&mut writer_cx, b"cd")), Ok(2));
    assert!(stream.poll_write(&mut writer_cx, b"ef").is_pending());
    peer.borrow_mut().allow(2);
    assert_eq!((writer.0.load(Ordering::Relaxed), reader.0.load(Ordering::Relaxed)), (1, 1));
    assert!(stream.poll_fill(&mut reader_cx).is_pending());
    assert_eq!(written(&peer), "ab");
    assert_eq!(writer.0.load(Ordering::Relaxed), 2, "there is capacity, for which the writer may still wait");
    peer.borrow_mut().allow(2);
    assert!(stream.poll_fill(&mut reader_cx).is_pending());
    assert_eq!(written(&peer), "abcd");
}

#[test]
fn received_bytes_can_be_read_in_parts() {
    let (mut stream, peer) = scripted(0, 8);
    assert!(stream.poll_fill(&mut cx()).is_pending());
    peer.borrow_mut().to_read.extend([Ok(b"abc".to_vec()), Ok(b"de".to_vec()), Ok(Vec::new())]);
    for expected in ["abc", "bc", "c", "de", "e", "", ""] {
        let seen = over(stream.poll_fill(&mut cx()).map_ok(<[u8]>::to_vec)).unwrap();
        assert_eq!(seen, expected.as_bytes());
        stream.consume(seen.len().min(1));
        peer.borrow_mut().to_read.push_back(Ok(Vec::new()));
    }
}

#[test]
fn failed_read_can_be_retried() {
    let (mut stream, peer) = scripted(0, 8);
    let script = [Err(ErrorKind::ConnectionReset.into()), Ok(b"a".to_vec())];
    peer.borrow_mut().to_read.extend(script);
    assert_eq!(over(stream.poll_fill(&mut cx()).map_ok(<[u8]>::to_vec)), Err(ErrorKind::ConnectionReset));
    assert_eq!(over(stream.poll_fill(&mut cx()).map_ok(<[u8]>::to_vec)), Ok(b"a".to_vec()));
}

/// Two tasks take turns.
#[test]
fn send_buffers_are_reused() {
    let (mut stream, peer) = scripted(1000, 8);
    for _ in 0..50 {
        assert_eq!(over(stream.poll_write(&mut cx(), b"abc")), Ok(3));
        assert_eq!(over(stream.poll_flush(&mut cx())), Ok(()));
    }
    assert_eq!(peer.borrow().buffers.len(), 2);
}

#[test]
fn read_buffer_is_reused() {
    let (mut stream, peer) = scripted(0, 8);
    for _ in 0..50 {
        peer.borrow_mut().to_read.push_back(Ok(b"abcdefgh".to_vec()));
        let len = over(stream.poll_fill(&mut cx()).map_ok(<[u8]>::len)).unwrap();
        stream.consume(len);
    }
    assert_eq!(peer.borrow().buffers.len(), 1);
}
