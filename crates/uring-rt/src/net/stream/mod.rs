//! TCP connections: their handles, and how they end.

mod coalescing;
mod detach;
mod futures;
mod queued;
mod receive;
mod send;
mod waiters;

use std::cell::{Cell, OnceCell, Ref, RefCell};
use std::fmt;
use std::future::Future;
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use rustix::net::{Shutdown, SocketType, sockopt};
use samestep_provider_traits::{BufResult, IoBuf, IoBufMut, TcpStream};

use self::coalescing::Coalescing;
use self::futures::{Read, WriteAll};
use self::receive::Receiving;
use self::send::Sending;
use super::{cancelled, closed, local_addr, peer_addr, reset_now, shut_down, socket};
use crate::base::budget;
use crate::base::slots::Key;
use crate::operations::OpFuture;
use crate::shard::ShardCore;
use crate::sys::{Address, Completion, CompletionHandler, Descriptor, OnDrop, Submission, TAG_IGNORED, Tag};

/// One end of a TCP connection.
///
/// After the first [`read`](TcpStream::read), the stream reads ahead into up to about 8
/// [receive buffers](crate::RuntimeBuilder::receive_buffers). Further bytes wait in the kernel, which copies
/// long transfers straight to the reader. Reads are cancel-safe: if a read's future is dropped, the next read
/// returns the bytes.
///
/// Short writes within one poll are coalesced into shared packets if more writes are likely to follow,
/// because requests are still unread or the previous poll made several writes. The bytes are flushed when the
/// task returns from its poll, or within about 2 ms if the task computes or blocks instead.
pub struct UringStream {
    state: Rc<State>,
}

/// The state of a connection. Each idle one has it, so rarely used parts are allocated on first use.
struct State {
    core: Rc<ShardCore>,
    fd: RefCell<Option<Descriptor>>,
    /// The number of `UringStream`s. Operations in flight also keep the state, but are not counted.
    handles: Cell<u32>,
    /// Only TCP can send without a copy, and hold bytes back.
    is_tcp: bool,
    coalescing: Coalescing,
    /// The last bytes arrived in a batch with those of other streams, and have had no reply since.
    is_in_batch: Cell<bool>,
    /// The first reply is sent directly, because many connections end after it.
    has_replied: Cell<bool>,
    /// The sending side was shut down.
    is_shut: Cell<bool>,
    receiving: Receiving,
    /// Empty while each send was a direct call that did not have to wait.
    sending: OnceCell<Box<Sending>>,
}

impl UringStream {
    with_fd!(self, {
        // The call may set `TCP_CORK`, which a later push could clear.
        self.state.push_held();
        self.fd()
    });

    /// Wraps a TCP socket that has `TCP_NODELAY`. Accepted sockets inherit it from the listener.
    pub(super) fn new(core: Rc<ShardCore>, fd: OwnedFd) -> Self {
        Self { state: Rc::new(State::new(core, fd, true)) }
    }

    /// Wraps a stream socket of another family, which never uses zero-copy.
    pub(super) fn of_other_family(core: Rc<ShardCore>, fd: OwnedFd) -> Self {
        Self { state: Rc::new(State::new(core, fd, false)) }
    }

    pub(super) async fn connect(core: Rc<ShardCore>, address: SocketAddr) -> io::Result<Self> {
        let fd = socket(address, SocketType::STREAM)?;
        sockopt::set_tcp_nodelay(&fd, true)?;
        let stream = Self::new(Rc::clone(&core), fd);
        let prepared = Submission::connect(&*stream.fd()?, Address::new(address));
        let owner = Rc::clone(stream.state()) as Rc<dyn CompletionHandler>;
        OpFuture::start(&core, core.ring_now(), prepared, Some(owner), TAG_IGNORED, OnDrop::Cancel)
            .await
            .result()?;
        Ok(stream)
    }

    /// The descriptor, until a handle closes the socket.
    pub(super) fn fd(&self) -> io::Result<Ref<'_, Descriptor>> {
        Ref::filter_map(self.state().fd.borrow(), Option::as_ref).map_err(|_| closed())
    }

    fn state(&self) -> &Rc<State> {
        &self.state
    }
}

impl State {
    #[inline]
    fn new(core: Rc<ShardCore>, fd: OwnedFd, is_tcp: bool) -> Self {
        Self {
            core,
            fd: RefCell::new(Some(Descriptor::new(fd))),
            handles: Cell::new(1),
            is_tcp,
            coalescing: Coalescing::default(),
            is_in_batch: Cell::default(),
            has_replied: Cell::default(),
            is_shut: Cell::default(),
            receiving: Receiving::new(),
            sending: OnceCell::new(),
        }
    }

    #[inline]
    fn is_closed(&self) -> bool {
        self.fd.borrow().is_none()
    }

    /// Whether the last handle was dropped.
    fn is_dropped(&self) -> bool {
        self.handles.get() == 0
    }

    /// Starts an operation whose completions go to this state.
    fn start(self: &Rc<Self>, prepared: Submission, tag: Tag) -> io::Result<Key> {
        let (owner, ring) = (Rc::clone(self) as Rc<dyn CompletionHandler>, self.core.ring_now());
        let started = self.core.driver.borrow_mut().start_deferred(ring, prepared, owner, tag);
        started.map_err(|_| shut_down())
    }

    /// Whether an operation keeps the descriptor open.
    fn needs_fd(&self) -> bool {
        self.receiving.is_in_flight() || self.sends_need_fd()
    }

    /// Waits until no operation needs the descriptor. Other handles may start operations meanwhile.
    async fn until_quiet(&self) {
        while self.needs_fd() {
            self.until_sends(|| !self.sends_need_fd()).await;
            self.receiving.waiters.until_true(|| !self.receiving.is_in_flight()).await;
        }
    }

    async fn close_when_quiet(&self) {
        self.until_quiet().await;
        self.push_held();
        drop(self.fd.take());
        self.notify_all();
    }

    fn notify_all(&self) {
        if let Some(sending) = self.sending.get() {
            sending.waiters.notify();
        }
        self.receiving.waiters.notify();
    }

    /// Closes the socket of a dropped stream if only the buffer of a zero-copy send keeps this state.
    fn close_if_dropped(&self) {
        if self.is_dropped() && self.is_send_in_flight() && !self.needs_fd() {
            self.discard_unread();
            self.push_held();
            drop(self.fd.take());
        }
    }
}

impl CompletionHandler for State {
    fn on_completion(self: Rc<Self>, completion: Completion) {
        match completion.tag {
            // This is the buffer of a send whose future was dropped after its end.
            _ if completion.was_reported => {}
            TAG_SEND => self.sent(&completion),
            TAG_QUEUED_SEND => self.sent_queued(completion),
            TAG_WRITABLE => self.became_writable(completion.result),
            TAG_RECEIVE | TAG_READABLE => self.received(completion),
            _ => {}
        }
        self.close_if_dropped();
    }

    fn each_waiter(&self, each: &mut dyn FnMut(&Waker, Option<&'static str>)) {
        self.receiving.waiters.each(|waker| each(waker, Some("recv")));
        if let Some(sending) = self.sending.get() {
            sending.waiters.each(|waker| each(waker, Some("a turn to send")));
        }
    }
}

impl TcpStream for UringStream {
    fn read<B: IoBufMut>(&self, buf: B) -> impl Future<Output = BufResult<usize, B>> + use<B> {
        Read::new(self.clone(), buf)
    }

    fn write<B: IoBuf>(&self, buf: B) -> impl Future<Output = BufResult<usize, B>> + use<B> {
        let stream = self.clone();
        async move {
            match stream.state().try_send(buf.as_bytes()) {
                Some(sent) => (sent, buf),
                // The box keeps this rare and large future out of every task that writes.
                None => Box::pin(stream.state().send_by_ring(buf)).await,
            }
        }
    }

    fn write_all<B: IoBuf>(&self, buf: B) -> impl Future<Output = BufResult<(), B>> + use<B> {
        WriteAll::New(self.clone(), buf)
    }

    fn poll_recv<B: IoBufMut>(&self, cx: &mut Context<'_>, buf: &mut B) -> Option<Poll<io::Result<usize>>> {
        let state = self.state();
        if buf.bytes_total() > 0 && state.poll_read_budget(cx).is_pending() {
            return Some(Poll::Pending);
        }
        let count = state.try_read(buf);
        if count.is_none() {
            state.receiving.waiters.register_polled(cx.waker());
        }
        Some(count.map_or(Poll::Pending, Poll::Ready))
    }

    fn poll_send(&self, cx: &mut Context<'_>, slices: &[IoSlice<'_>]) -> Option<Poll<io::Result<usize>>> {
        Some(self.state().poll_send(cx, slices))
    }

    /// Takes a reply of at most 2 KiB to bytes that arrived among at least 4 events. Takes none in a queue with a latency
    /// goal, on the threads driver, or as the first reply of a connection.
    fn queue_send(&self, slices: &[IoSlice<'_>]) -> bool {
        self.state().queue_send(slices)
    }

    fn shutdown(&self) -> impl Future<Output = io::Result<()>> + use<> {
        let stream = self.clone();
        async move {
            let state = stream.state();
            if state.is_shut.get() || state.check_no_gap().is_err() {
                budget::charge().await;
            }
            state.until_sends(|| !state.has_bytes_in_flight()).await;
            state.check_no_gap()?;
            state.is_shut.set(true);
            shut_socket(&*stream.fd()?, Shutdown::Write)
        }
    }

    async fn close(self) -> io::Result<()> {
        let state = self.state();
        if state.is_closed() {
            budget::charge().await;
        }
        if let Err(error) = state.settle_queued_send().await {
            return self.reset().await.and(Err(error));
        }
        // This comes first, because it also ends a send to a peer that does not read.
        let shut = self.fd().map_or(Ok(()), |fd| shut_socket(&fd, Shutdown::Both));
        state.end_receive();
        state.close_when_quiet().await;
        shut
    }

    async fn reset(self) -> io::Result<()> {
        let state = self.state();
        if state.is_closed() {
            budget::charge().await;
        }
        state.push_held();
        // A direct send would have passed the reply to the socket by now.
        state.cancel_queued_send();
        state.core.reap_cancelled(|| !state.is_queued_send_in_flight());
        if let Ok(fd) = self.fd() {
            reset_now(&fd);
        }
        state.refuse_reads();
        let cancel = || {
            state.cancel_receive();
            state.cancel_sends();
        };
        cancel();
        cancelled(&state.core, state.close_when_quiet(), cancel).await;
        Ok(())
    }

    fn detach(&self) -> impl Future<Output = Option<(std::net::TcpStream, Vec<u8>)>> + use<> {
        let stream = self.clone();
        async move {
            let detached = stream.state().detach().await;
            if detached.is_none() {
                budget::charge().await;
            }
            detached
        }
    }

    /// Sends the first probe after half of `timeout`, and gives up after three. The kernel counts whole seconds, so the
    /// shortest timeout is 4 s.
    fn set_keep_alive(&self, timeout: Option<Duration>) {
        let whole_seconds =
            |time: Duration| Duration::from_secs(time.as_secs().clamp(1, KEEP_ALIVE_SECONDS_MAX));
        // These calls fail only if the socket is closed.
        let _ = self.with_fd(|fd| {
            if let Some(timeout) = timeout {
                sockopt::set_tcp_keepidle(fd, whole_seconds(timeout / 2))?;
                sockopt::set_tcp_keepintvl(fd, whole_seconds(timeout / 6))?;
                sockopt::set_tcp_keepcnt(fd, 3)?;
            }
            Ok(sockopt::set_socket_keepalive(fd, timeout.is_some())?)
        });
    }

    /// The kernel counts milliseconds, from 1 to 24 days.
    fn set_user_timeout(&self, timeout: Duration) {
        let millis = i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX).max(1);
        let _ = self.with_fd(|fd| Ok(sockopt::set_tcp_user_timeout(fd, millis.unsigned_abs())?));
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        local_addr(&*self.fd()?)
    }

    fn peer_addr(&self) -> io::Result<SocketAddr> {
        peer_addr(&*self.fd()?)
    }

    fn poll_budget(&self, cx: &mut Context<'_>) -> Poll<()> {
        budget::poll_spend(cx)
    }
}

/// Shuts down one direction or both. A connection that the peer has already reset is not an error.
fn shut_socket(fd: &OwnedFd, how: Shutdown) -> io::Result<()> {
    match rustix::net::shutdown(fd, how) {
        Err(rustix::io::Errno::NOTCONN) => Ok(()),
        shut => Ok(shut?),
    }
}

impl Clone for UringStream {
    #[inline]
    fn clone(&self) -> Self {
        let handles = self.state.handles.get().checked_add(1);
        self.state.handles.set(handles.expect("a stream must have fewer than 2^32 handles"));
        Self { state: Rc::clone(&self.state) }
    }
}

impl Drop for UringStream {
    #[inline]
    fn drop(&mut self) {
        self.state.handles.set(self.state.handles.get() - 1);
        if self.state.is_dropped() {
            drop_last_handle(&self.state);
        }
    }
}

/// Ends a stream without handles. The descriptor is closed when the operations in flight have ended.
fn drop_last_handle(state: &Rc<State>) {
    state.push_held();
    state.retract_receive();
    if Rc::strong_count(state) == 1 {
        return;
    }
    state.end_receive();
    state.cancel_writable();
    state.cancel_queued_send();
    // After a shutdown the peer already has the end of the stream, so the close can wait for the next turn.
    if !state.is_shut.get() {
        state.core.reap_cancelled(|| Rc::strong_count(state) == 1);
    }
    state.discard_unread();
    state.close_if_dropped();
}

impl Drop for State {
    fn drop(&mut self) {
        self.discard_unread();
    }
}

impl fmt::Debug for UringStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (local, peer) = (self.local_addr().ok(), self.peer_addr().ok());
        f.debug_struct("UringStream").field("local", &local).field("peer", &peer).finish_non_exhaustive()
    }
}

const TAG_RECEIVE: Tag = 1;
const TAG_READABLE: Tag = 2;
const TAG_SEND: Tag = 3;
const TAG_WRITABLE: Tag = 4;
const TAG_QUEUED_SEND: Tag = 5;
/// Linux refuses longer times for `TCP_KEEPIDLE` and `TCP_KEEPINTVL`.
const KEEP_ALIVE_SECONDS_MAX: u64 = 32_767;

#[cfg(test)]
mod tests {
    use samestep_provider_traits::{NetworkProvider, Providers, TcpListener};
    use samestep_test_support::{kernel, require};

    use super::sockopt;
    use crate::{DriverChoice, Runtime};

    /// Neither end delays small writes. An accepted socket inherits this from the listener.
    #[test]
    fn both_ends_set_tcp_nodelay() {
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
