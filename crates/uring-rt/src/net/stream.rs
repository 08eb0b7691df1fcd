//! TCP connections. Each has one multishot receive, whose bytes are kept for the next reader.

use std::cell::{Cell, Ref, RefCell};
use std::collections::VecDeque;
use std::fmt;
use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::rc::Rc;
use std::task::Waker;

use rustix::net::{Shutdown, SocketType, sockopt};
use samestep_local_sync::WaitList;
use samestep_provider_traits::{BufResult, IoBuf, IoBufMut, TcpStream};

use super::listener::shut_down;
use super::{closed, is_passing, local_addr, peer_addr, reset_on_close, socket};
use crate::base::slots::Key;
use crate::operations::OpFuture;
use crate::shard::{Counters, ShardCore};
use crate::sys::{
    AT_ONCE_BYTES_MAX, Address, AwaitMode, Completion, CompletionHandler, OnDrop, ProvidedBuffer, Submission,
    TAG_UNTOLD, Tag, send_at_once,
};

/// One end of a TCP connection.
///
/// After the first [`read`](TcpStream::read), the stream receives bytes in advance, in up to about 8 [receive
/// buffers](crate::RuntimeBuilder::receive_buffers). Further bytes wait in the kernel. Reads are cancel-safe: if the
/// future of one is dropped, the next one returns the bytes.
#[derive(Clone)]
pub struct UringStream {
    handle: Rc<Handle>,
}

/// Closes the connection when the last handle is dropped.
struct Handle(Rc<State>);

struct State {
    core: Rc<ShardCore>,
    fd: RefCell<Option<OwnedFd>>,
    /// Received, but not yet read.
    inbox: RefCell<VecDeque<Chunk>>,
    end: RefCell<Option<End>>,
    /// The receive in flight.
    receive: Cell<Option<Key>>,
    is_ending: Cell<bool>,
    /// The last handle was dropped.
    is_dropped: Cell<bool>,
    /// The last receive failed because the ring had no free buffer.
    is_starved: Cell<bool>,
    /// The smallest send that uses zero-copy, in bytes.
    zero_copy_bytes: Option<usize>,
    /// A send is in flight.
    is_sending: Cell<bool>,
    /// The send in flight has no result yet, so it needs the descriptor. A zero-copy send that has its result only keeps
    /// its buffer, for as long as the peer does not take the bytes.
    needs_fd: Cell<bool>,
    readers: WaitList,
    writers: WaitList,
}

/// Received bytes. Those before `start` were already read.
struct Chunk {
    bytes: Bytes,
    start: usize,
    end: usize,
}

enum Bytes {
    /// In a buffer of the ring.
    Provided(ProvidedBuffer),
    /// In a separate buffer, because the ring had none left.
    Own(Vec<u8>),
}

/// The state after the last byte.
enum End {
    Eof,
    /// Reported once, then followed by end of stream.
    Failed(io::Error),
}

impl UringStream {
    with_fd!(self, self.fd());

    /// Wraps a TCP socket that has `TCP_NODELAY`. Accepted sockets inherit it from the listener.
    pub(super) fn new(core: Rc<ShardCore>, fd: OwnedFd) -> Self {
        let zero_copy_bytes = core.zero_copy_bytes;
        Self { handle: Rc::new(Handle(Rc::new(State::new(core, fd, zero_copy_bytes)))) }
    }

    /// Wraps a stream socket of another family, which never uses zero-copy.
    pub(super) fn of_other_family(core: Rc<ShardCore>, fd: OwnedFd) -> Self {
        Self { handle: Rc::new(Handle(Rc::new(State::new(core, fd, None)))) }
    }

    pub(super) async fn connect(core: Rc<ShardCore>, address: SocketAddr) -> io::Result<Self> {
        let fd = socket(address, SocketType::STREAM)?;
        sockopt::set_tcp_nodelay(&fd, true)?;
        let prepared = Submission::connect(&fd, Address::new(address));
        Self::new(core, fd).connected(prepared).await
    }

    /// Runs the operation `connect` on this socket.
    pub(super) async fn connected(self, connect: Submission) -> io::Result<Self> {
        let (stream, core) = (&self, &self.state().core);
        let owner = Rc::clone(&stream.handle.0) as Rc<dyn CompletionHandler>;
        let ring = core.ring_now();
        OpFuture::start(core, ring, connect, Some(owner), TAG_UNTOLD, OnDrop::Cancel).await.result()?;
        Ok(self)
    }

    /// The descriptor, until a handle closes the socket.
    pub(super) fn fd(&self) -> io::Result<Ref<'_, OwnedFd>> {
        Ref::filter_map(self.state().fd.borrow(), Option::as_ref).map_err(|_| closed())
    }

    fn state(&self) -> &Rc<State> {
        &self.handle.0
    }
}

impl State {
    fn new(core: Rc<ShardCore>, fd: OwnedFd, zero_copy_bytes: Option<usize>) -> Self {
        Self {
            core,
            fd: RefCell::new(Some(fd)),
            inbox: RefCell::default(),
            end: RefCell::default(),
            receive: Cell::default(),
            is_ending: Cell::default(),
            is_dropped: Cell::default(),
            is_starved: Cell::default(),
            zero_copy_bytes,
            is_sending: Cell::default(),
            needs_fd: Cell::default(),
            readers: WaitList::default(),
            writers: WaitList::default(),
        }
    }

    /// Moves received bytes into `buf`, or reports the end of the stream. If there is neither, starts a receive.
    fn take<B: IoBufMut>(self: &Rc<Self>, buf: &mut B) -> Option<io::Result<usize>> {
        let first = self.inbox.borrow_mut().pop_front();
        if let Some(mut chunk) = first {
            let count = match &chunk.bytes {
                Bytes::Provided(_) if self.core.driver.borrow().is_drained() => {
                    return Some(Err(shut_down()));
                }
                Bytes::Provided(buffer) => {
                    self.core.driver.borrow().copy_out(buffer, chunk.start, chunk.end, buf)
                }
                Bytes::Own(bytes) => buf.fill_from(&bytes[chunk.start..chunk.end]),
            };
            chunk.start += count;
            if chunk.start < chunk.end {
                self.inbox.borrow_mut().push_front(chunk);
            } else {
                self.give_back(chunk.bytes);
            }
            return Some(Ok(count));
        }
        let end = self.end.take();
        if let Some(end) = end {
            // A lack of memory does not concern the connection, so the next read may continue.
            let is_over = !matches!(&end, End::Failed(error) if error.raw_os_error() == Some(libc::ENOMEM));
            self.end.replace(is_over.then_some(End::Eof));
            return Some(match end {
                // Marks zero bytes of the buffer as filled.
                End::Eof => Ok(buf.fill_from(&[])),
                End::Failed(error) => Err(error),
            });
        }
        if self.receive.get().is_none() {
            return self.look().err().map(Err);
        }
        None
    }

    /// Waits for earlier sends, then sends from the front of `buf`.
    async fn send<B: IoBuf>(
        self: &Rc<Self>,
        buf: B,
        prepare: impl FnOnce(&OwnedFd, B) -> Submission,
    ) -> BufResult<usize, B> {
        self.writers.until_true(|| !self.is_sending.get() || self.fd.borrow().is_none()).await;
        if buf.bytes_init() == 0 {
            return (Ok(0), buf);
        }
        let len_max = self.zero_copy_bytes.map_or(AT_ONCE_BYTES_MAX, |least| least.min(AT_ONCE_BYTES_MAX));
        if buf.bytes_init() < len_max
            && let Some(fd) = &*self.fd.borrow()
            && self.core.may_act_at_once()
            && let Some(sent) = send_at_once(fd, &buf)
        {
            Counters::count(&self.core.counters.at_once, 1);
            return (sent, buf);
        }
        let prepared = match self.fd.borrow().as_ref() {
            Some(fd) => prepare(fd, buf),
            None => return (Err(closed()), buf),
        };
        let owner = Rc::clone(self) as Rc<dyn CompletionHandler>;
        let ring = self.core.ring_now();
        let op = OpFuture::start(&self.core, ring, prepared, Some(owner), TAG_SEND, OnDrop::Cancel);
        if op.is_started() {
            self.is_sending.set(true);
            self.needs_fd.set(true);
        }
        op.await.into_sent()
    }

    fn look(self: &Rc<Self>) -> io::Result<()> {
        let fd = self.fd.borrow();
        let fd = fd.as_ref().ok_or_else(closed)?;
        let (prepared, tag) = if self.is_starved.replace(false) {
            (Submission::recv(fd, Vec::with_capacity(OWN_BYTES)), TAG_RECEIVE_OWN)
        } else {
            (Submission::recv_multi(fd, 0), TAG_RECEIVE)
        };
        let owner = Rc::clone(self) as Rc<dyn CompletionHandler>;
        let ring = self.core.ring_now();
        let started =
            self.core.driver.borrow_mut().start(ring, prepared, Some(owner), tag, AwaitMode::Detached);
        self.receive.set(Some(started.map_err(|_| shut_down())?));
        self.is_ending.set(false);
        Ok(())
    }

    fn end_receive(&self) {
        if let Some(key) = self.receive.get()
            && !self.is_ending.replace(true)
        {
            self.core.driver.borrow_mut().cancel(key);
        }
    }

    /// Closes the socket of a dropped stream if only the buffer of a zero-copy send keeps this state.
    fn close_if_dropped(&self) {
        let has_only_buffer = self.is_sending.get() && !self.needs_fd.get() && self.receive.get().is_none();
        if self.is_dropped.get() && has_only_buffer {
            drop(self.fd.take());
        }
    }

    fn give_back(&self, bytes: Bytes) {
        if let Bytes::Provided(buffer) = bytes {
            self.core.driver.borrow_mut().give_back(buffer);
        }
    }

    fn received(&self, completion: Completion) {
        let count = usize::try_from(completion.result);
        match count {
            Ok(0) => {
                self.end.replace(Some(End::Eof));
            }
            Ok(count) => {
                let bytes = match (completion.buffer, completion.owned) {
                    (Some(buffer), _) => Bytes::Provided(buffer),
                    (None, Some(owned)) => Bytes::Own(owned.into_filled()),
                    (None, None) => unreachable!("a receive that returned bytes must have a buffer"),
                };
                self.inbox.borrow_mut().push_back(Chunk { bytes, start: 0, end: count });
            }
            Err(_) => match -completion.result {
                error if is_passing(error) => {}
                libc::ENOBUFS => self.is_starved.set(true),
                error => {
                    self.end.replace(Some(End::Failed(io::Error::from_raw_os_error(error))));
                }
            },
        }
        if completion.is_last {
            self.receive.set(None);
        } else if self.is_dropped.get() {
            // The kernel may have missed the cancellation, see `cancelled`. The connection would stay open.
            self.is_ending.set(false);
            self.end_receive();
        } else if self.inbox.borrow().len() >= INBOX_MAX {
            self.end_receive();
        }
        self.readers.notify();
    }
}

impl CompletionHandler for State {
    fn on_completion(self: Rc<Self>, completion: Completion) {
        if completion.was_told {
            // The buffer of a send whose future was dropped. There is nothing to do.
        } else if completion.tag == TAG_SEND {
            self.needs_fd.set(false);
            self.is_sending.set(!completion.is_last);
            self.writers.notify();
        } else if completion.tag != TAG_UNTOLD {
            self.received(completion);
        }
        self.close_if_dropped();
    }

    fn each_waiter(&self, each: &mut dyn FnMut(&Waker, Option<&'static str>)) {
        self.readers.each(|waker| each(waker, Some("recv")));
        self.writers.each(|waker| each(waker, Some("a turn to send")));
    }
}

impl TcpStream for UringStream {
    fn read<B: IoBufMut>(&self, mut buf: B) -> impl Future<Output = BufResult<usize, B>> + use<B> {
        let stream = self.clone();
        async move {
            if buf.bytes_total() == 0 {
                return (Ok(0), buf);
            }
            let state = stream.state();
            let count = state.readers.until(|| state.take(&mut buf)).await;
            (count, buf)
        }
    }

    fn write<B: IoBuf>(&self, buf: B) -> impl Future<Output = BufResult<usize, B>> + use<B> {
        let stream = self.clone();
        async move {
            let state = stream.state();
            if state.zero_copy_bytes.is_some_and(|least| buf.bytes_init() >= least.max(1)) {
                match state.send(buf, Submission::send_zero_copy).await {
                    // If this user may not lock more memory, the bytes are copied instead.
                    (Err(error), buf) if is_for_want_of_memory(&error) => {
                        state.send(buf, Submission::send).await
                    }
                    sent => sent,
                }
            } else {
                state.send(buf, Submission::send).await
            }
        }
    }

    fn shutdown(&self) -> impl Future<Output = io::Result<()>> + use<> {
        let stream = self.clone();
        async move {
            let state = stream.state();
            state.writers.until_true(|| !state.needs_fd.get()).await;
            let fd = state.fd.borrow();
            shut_socket(fd.as_ref().ok_or_else(closed)?, Shutdown::Write)
        }
    }

    async fn close(self) -> io::Result<()> {
        let state = self.state();
        // This comes first, because it also ends a send to a peer that does not read.
        let shut = state.fd.borrow().as_ref().map_or(Ok(()), |fd| shut_socket(fd, Shutdown::Both));
        state.end_receive();
        // Another handle may start a send while this waits for the receive. The rings look the socket up by its number,
        // which must not belong to another one by then.
        while state.needs_fd.get() || state.receive.get().is_some() {
            state.writers.until_true(|| !state.needs_fd.get()).await;
            state.readers.until_true(|| state.receive.get().is_none()).await;
        }
        drop(state.fd.take());
        state.writers.notify();
        shut
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        local_addr(&*self.fd()?)
    }

    fn peer_addr(&self) -> io::Result<SocketAddr> {
        peer_addr(&*self.fd()?)
    }
}

/// Shuts down one direction or both. A connection that the peer has already reset is not an error.
fn shut_socket(fd: &OwnedFd, how: Shutdown) -> io::Result<()> {
    match rustix::net::shutdown(fd, how) {
        Err(rustix::io::Errno::NOTCONN) => Ok(()),
        shut => Ok(shut?),
    }
}

impl Drop for Handle {
    /// The last handle is gone. The descriptor is closed when the operations in flight have ended.
    fn drop(&mut self) {
        let state = &self.0;
        state.is_dropped.set(true);
        state.end_receive();
        let inbox = state.inbox.take();
        if !inbox.is_empty()
            && let Some(fd) = state.fd.borrow().as_ref()
        {
            // The kernel does the same for received bytes that it still holds.
            reset_on_close(fd);
        }
        for chunk in inbox {
            state.give_back(chunk.bytes);
        }
        state.close_if_dropped();
    }
}

impl Drop for State {
    /// Returns the buffers that arrived after the last handle was dropped.
    fn drop(&mut self) {
        for chunk in self.inbox.take() {
            self.give_back(chunk.bytes);
        }
    }
}

impl fmt::Debug for UringStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (local, peer) = (self.local_addr().ok(), self.peer_addr().ok());
        f.debug_struct("UringStream").field("local", &local).field("peer", &peer).finish_non_exhaustive()
    }
}

/// Whether a zero-copy send failed because no memory could be locked for it.
fn is_for_want_of_memory(error: &io::Error) -> bool {
    [libc::ENOMEM, libc::ENOBUFS].iter().any(|number| error.raw_os_error() == Some(*number))
}

const TAG_RECEIVE: Tag = 1;
const TAG_RECEIVE_OWN: Tag = 2;
const TAG_SEND: Tag = 3;
/// How many chunks are received ahead of the reader.
const INBOX_MAX: usize = 8;
const OWN_BYTES: usize = 16 * 1024;

#[cfg(test)]
mod tests {
    use samestep_provider_traits::{NetworkProvider, Providers, TcpListener};
    use samestep_test_support::{kernel, require};

    use super::sockopt;
    use crate::{DriverChoice, Runtime};

    /// Neither end delays small writes. An accepted socket inherits this from the listener.
    #[test]
    fn both_ends_send_at_once() {
        check_both_ends(DriverChoice::Threads);
        require!(kernel::io_uring());
        check_both_ends(DriverChoice::Ring);
    }

    fn check_both_ends(driver: DriverChoice) {
        let runtime = Runtime::builder().driver(driver).build().unwrap();
        let world = runtime.providers(".", 1).unwrap();
        runtime.block_on(async {
            let listener = world.network().bind("127.0.0.1:0".parse().unwrap()).await.unwrap();
            let connected = world.network().connect(listener.local_addr().unwrap()).await.unwrap();
            let (accepted, _) = listener.accept().await.unwrap();
            for stream in [connected, accepted] {
                assert!(stream.with_fd(|fd| Ok(sockopt::tcp_nodelay(fd)?)).unwrap());
            }
        });
    }
}
