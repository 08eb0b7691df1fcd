//! TCP: one backlog per listener, and two sides per connection, which end it as Linux does.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::fmt;
use std::future::{Future, poll_fn};
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker, ready};

use samestep_provider_traits::{BufResult, IoBuf, IoBufMut, TcpListener, TcpStream};

use super::{Ports, add_waiter, as_seen_by, find_socket, take_address, unmapped};
use crate::executor::Core;

/// A listening socket of a [`MemoryNetworkProvider`](super::MemoryNetworkProvider).
pub struct MemoryTcpListener {
    backlog: Rc<Backlog>,
    ports: Rc<Ports>,
}

impl MemoryTcpListener {
    pub(super) fn bind(ports: &Rc<Ports>, address: SocketAddr) -> io::Result<Self> {
        let mut listeners = ports.listeners.borrow_mut();
        let address = take_address(ports, &listeners, address)?;
        let backlog =
            Rc::new(Backlog { address, waiting: RefCell::default(), acceptors: RefCell::default() });
        listeners.insert(address, Rc::downgrade(&backlog));
        Ok(Self { backlog, ports: Rc::clone(ports) })
    }
}

impl Drop for MemoryTcpListener {
    fn drop(&mut self) {
        self.ports.listeners.borrow_mut().remove(&self.backlog.address);
        // Reset connections that were not accepted. A pending accept may keep the backlog itself alive for longer.
        for unaccepted in self.backlog.waiting.take() {
            unaccepted.end.reset();
        }
    }
}

impl fmt::Debug for MemoryTcpListener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemoryTcpListener").field("address", &self.backlog.address).finish_non_exhaustive()
    }
}

impl TcpListener for MemoryTcpListener {
    type Stream = MemoryTcpStream;

    fn accept(&self) -> impl Future<Output = io::Result<(MemoryTcpStream, SocketAddr)>> + use<> {
        let backlog = Rc::clone(&self.backlog);
        poll_fn(move |cx| {
            if let Some(stream) = backlog.waiting.borrow_mut().pop_front() {
                let peer = stream.end.peer;
                return Poll::Ready(Ok((stream, peer)));
            }
            add_waiter(&backlog.acceptors, cx.waker());
            Poll::Pending
        })
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.backlog.address)
    }

    async fn close(self) -> io::Result<()> {
        drop(self);
        Ok(())
    }
}

/// Connections that wait for a listener to accept them, oldest first.
pub(super) struct Backlog {
    address: SocketAddr,
    waiting: RefCell<VecDeque<MemoryTcpStream>>,
    acceptors: RefCell<Vec<Waker>>,
}

/// One end of a connection of a [`MemoryNetworkProvider`](super::MemoryNetworkProvider). Each direction buffers up to
/// 64 KiB.
#[derive(Clone)]
pub struct MemoryTcpStream {
    end: Rc<End>,
    core: Rc<Core>,
}

impl MemoryTcpStream {
    pub(super) fn connect(ports: &Ports, peer: SocketAddr) -> io::Result<Self> {
        let address = unmapped(peer);
        let backlog = find_socket(&ports.listeners.borrow(), address);
        let backlog = backlog.filter(|backlog| backlog.waiting.borrow().len() < BACKLOG_MAX);
        let backlog = backlog.ok_or(io::ErrorKind::ConnectionRefused)?;
        let local = SocketAddr::new(address.ip(), ports.free_port());
        let (one, two) = (Rc::<Side>::default(), Rc::<Side>::default());
        let near = End { own: Rc::clone(&one), other: Rc::clone(&two), local: as_seen_by(peer, local), peer };
        let [local, peer] = [address, local].map(|address| as_seen_by(backlog.address, address));
        let far = End { own: two, other: one, local, peer };
        backlog.waiting.borrow_mut().push_back(Self { end: Rc::new(far), core: Rc::clone(&ports.core) });
        let acceptors = backlog.acceptors.take();
        acceptors.into_iter().for_each(Waker::wake);
        Ok(Self { end: Rc::new(near), core: Rc::clone(&ports.core) })
    }
}

impl fmt::Debug for MemoryTcpStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemoryTcpStream")
            .field("local", &self.end.local)
            .field("peer", &self.end.peer)
            .finish_non_exhaustive()
    }
}

impl TcpStream for MemoryTcpStream {
    fn read<B: IoBufMut>(&self, buf: B) -> impl Future<Output = BufResult<usize, B>> + use<B> {
        let end = Rc::clone(&self.end);
        let mut budget = self.core.spend_budget();
        let mut buf = Some(buf);
        poll_fn(move |cx| {
            ready!(Pin::new(&mut budget).poll(cx));

            let target = buf.as_mut().expect("a future must not be polled after it has completed");
            let count = ready!(end.poll_read(cx, target));
            Poll::Ready((count, buf.take().expect("the buffer must be there until the operation completes")))
        })
    }

    fn write<B: IoBuf>(&self, buf: B) -> impl Future<Output = BufResult<usize, B>> + use<B> {
        let end = Rc::clone(&self.end);
        let mut budget = self.core.spend_budget();
        let mut buf = Some(buf);
        poll_fn(move |cx| {
            ready!(Pin::new(&mut budget).poll(cx));

            let bytes = buf.as_ref().expect("a future must not be polled after it has completed").as_bytes();
            let count = ready!(end.poll_write(cx, bytes));
            Poll::Ready((count, buf.take().expect("the buffer must be there until the operation completes")))
        })
    }

    fn poll_send(&self, cx: &mut Context<'_>, slices: &[IoSlice<'_>]) -> Option<Poll<io::Result<usize>>> {
        let first = slices.iter().find(|slice| !slice.is_empty());
        if first.is_some() && self.poll_budget(cx).is_pending() {
            return Some(Poll::Pending);
        }
        Some(self.end.poll_write(cx, first.map_or(&[], |slice| slice)))
    }

    fn shutdown(&self) -> impl Future<Output = io::Result<()>> + use<> {
        let end = Rc::clone(&self.end);
        let budget = self.core.spend_budget();
        async move {
            budget.await;
            if end.own.is_closed.get() {
                return Err(io::ErrorKind::NotConnected.into());
            }
            end.shut_down();
            Ok(())
        }
    }

    async fn close(self) -> io::Result<()> {
        self.end.shut_down();
        self.end.hang_up();
        self.core.spend_budget().await;
        Ok(())
    }

    async fn reset(self) -> io::Result<()> {
        self.end.reset();
        self.core.spend_budget().await;
        Ok(())
    }

    fn poll_failure(&self, cx: &mut Context<'_>) -> Poll<io::ErrorKind> {
        if self.end.own.is_reset.get() {
            return Poll::Ready(io::ErrorKind::ConnectionReset);
        }
        if self.end.own.has_input_ended.get() {
            self.end.own.reader.replace(Some(cx.waker().clone()));
        }
        Poll::Pending
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.end.local)
    }

    fn peer_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.end.peer)
    }

    fn poll_budget(&self, cx: &mut Context<'_>) -> Poll<()> {
        self.core.poll_budget(cx)
    }
}

/// State that all handles to one end share.
struct End {
    own: Rc<Side>,
    other: Rc<Side>,
    local: SocketAddr,
    peer: SocketAddr,
}

impl End {
    fn poll_write(&self, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        if self.own.is_shut.get() || self.own.is_reset.get() {
            return Poll::Ready(Err(self.own.error.take().unwrap_or(io::ErrorKind::BrokenPipe).into()));
        }
        if self.other.is_closed.get() && !buf.is_empty() {
            // The writer learns only from the answer to these bytes that nobody reads them.
            self.own.receive_reset();
            return Poll::Ready(Ok(buf.len().min(BUFFER_BYTES_MAX)));
        }
        let mut bytes = self.other.input.borrow_mut();
        let count = buf.len().min(BUFFER_BYTES_MAX - bytes.len());
        if count == 0 && !buf.is_empty() {
            self.own.writer.replace(Some(cx.waker().clone()));
            return Poll::Pending;
        }
        bytes.extend(&buf[..count]);
        drop(bytes);
        wake(&self.other.reader);
        Poll::Ready(Ok(count))
    }

    fn poll_read<B: IoBufMut>(&self, cx: &mut Context<'_>, buf: &mut B) -> Poll<io::Result<usize>> {
        let own = &self.own;
        if buf.bytes_total() == 0 {
            return Poll::Ready(Ok(0));
        }
        if own.is_closed.get() {
            return Poll::Ready(Err(io::ErrorKind::NotConnected.into()));
        }
        let mut bytes = own.input.borrow_mut();
        if bytes.is_empty() && !own.has_input_ended.get() {
            if let Some(kind) = own.error.take() {
                return Poll::Ready(Err(kind.into()));
            }
            if !own.is_reset.get() {
                own.reader.replace(Some(cx.waker().clone()));
                return Poll::Pending;
            }
        }
        let count = buf.fill_from(bytes.as_slices().0);
        bytes.drain(..count);
        drop(bytes);
        wake(&self.other.writer);
        Poll::Ready(Ok(count))
    }

    fn shut_down(&self) {
        if !self.own.is_shut.replace(true) && !self.own.is_reset.get() {
            self.other.has_input_ended.set(true);
            wake(&self.other.reader);
            wake(&self.own.writer);
        }
    }

    fn hang_up(&self) {
        if self.own.input.borrow().is_empty() {
            self.shut_down();
            self.own.close();
        } else {
            self.reset();
        }
    }

    fn reset(&self) {
        let has_ended = self.own.is_reset.get() || self.own.is_shut.get() && self.own.has_input_ended.get();
        if !self.own.is_closed.get() && !has_ended {
            self.other.receive_reset();
        }
        self.own.close();
        wake(&self.other.writer);
    }
}

impl Drop for End {
    fn drop(&mut self) {
        self.hang_up();
    }
}

/// What the operating system keeps for one end.
#[derive(Default)]
struct Side {
    /// Bytes that have arrived. They stay readable after a reset.
    input: RefCell<VecDeque<u8>>,
    /// The peer has shut down: reads after the last byte return the end of the stream.
    has_input_ended: Cell<bool>,
    /// This end sends no more.
    is_shut: Cell<bool>,
    /// This end reads no more either.
    is_closed: Cell<bool>,
    is_reset: Cell<bool>,
    /// The result of a reset, which only the first call reports.
    error: Cell<Option<io::ErrorKind>>,
    reader: RefCell<Option<Waker>>,
    writer: RefCell<Option<Waker>>,
}

impl Side {
    fn receive_reset(&self) {
        if !self.is_closed.get() && !self.is_reset.replace(true) {
            let has_left = self.has_input_ended.get();
            self.error.set(Some(if has_left {
                io::ErrorKind::BrokenPipe
            } else {
                io::ErrorKind::ConnectionReset
            }));
            wake(&self.reader);
            wake(&self.writer);
        }
    }

    fn close(&self) {
        self.is_shut.set(true);
        self.is_closed.set(true);
        self.error.set(None);
        self.input.take();
        wake(&self.reader);
        wake(&self.writer);
    }
}

/// Wakes the waiting task, if any, outside of any borrow.
fn wake(waiter: &RefCell<Option<Waker>>) {
    let waker = waiter.take();
    waker.into_iter().for_each(Waker::wake);
}

const BACKLOG_MAX: usize = 128;
const BUFFER_BYTES_MAX: usize = 64 * 1024;
