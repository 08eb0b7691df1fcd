//! The network of a node.

use std::cell::Cell;
use std::fmt;
use std::future::{Future, poll_fn};
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use samestep_provider_traits::{
    BufResult, IoBuf, IoBufMut, NetworkProvider, TcpListener, TcpStream, UdpSocket,
};

use crate::kernel::task_waker::TaskRef;
use crate::kernel::task_waker::WorldId;
use crate::kernel::{Kernel, NodeId};
use crate::net::{Accepted, CallId, EndId, ListenerId, Network, SocketId};
use crate::world::due_event::Due;
use crate::world::registry::BootId;
use crate::world::{WorldState, enter, try_enter};

/// Network access of a node, from one boot until the node goes down. Then all calls fail with
/// [`NetworkDown`](io::ErrorKind::NetworkDown).
///
/// Name lookups accept names of nodes, `localhost`, and addresses as text. They also accept names of groups, such as
/// `server` for all nodes called `server-0`, `server-1` and so on.
#[derive(Clone, Copy, Debug)]
pub struct SimNetworkProvider {
    boot_id: BootId,
}

impl SimNetworkProvider {
    pub(crate) const fn of(boot_id: BootId) -> Self {
        Self { boot_id }
    }
}

impl NetworkProvider for SimNetworkProvider {
    type TcpStream = SimTcpStream;
    type TcpListener = SimTcpListener;
    type UdpSocket = SimUdpSocket;

    fn bind(&self, address: SocketAddr) -> impl Future<Output = io::Result<SimTcpListener>> + use<> {
        let boot_id = self.boot_id;
        async move {
            boot_id.world.spend_budget().await;
            Delay::new(boot_id).await;
            let bound = with_network(boot_id, |network, kernel, node| {
                let bound = network.listen(node, address);
                if let Ok((_, address)) = bound
                    && !address.ip().is_loopback()
                {
                    kernel.refusals.handle_listen(node, address.port(), kernel.now);
                }
                bound
            })?;
            let (id, address) = bound?;
            Ok(SimTcpListener { world: boot_id.world, id, address })
        }
    }

    fn connect(&self, address: SocketAddr) -> impl Future<Output = io::Result<SimTcpStream>> + use<> {
        let boot_id = self.boot_id;
        async move {
            boot_id.world.spend_budget().await;
            let begun =
                with_network(boot_id, |network, kernel, node| network.connect(kernel, node, address))?;
            let begun = begun.inspect_err(|_| {
                note_error(boot_id, format!("connection to {address} failed; no node has this address"));
            });
            let stream = SimTcpStream::new(boot_id.world, begun?);
            let end = Rc::clone(&stream.end);
            let attempt = Attempt(Rc::clone(&end));
            poll_fn(move |cx| {
                let ask = |network: &mut Network, _: &mut Kernel<Due>| network.connect_outcome(end.id);
                poll_in(end.world, cx, ask, |network, kernel, waker| {
                    network.wait_to_read(kernel, end.id, waker);
                })
            })
            .await?;
            drop(attempt);
            Ok(stream)
        }
    }

    fn bind_udp(&self, address: SocketAddr) -> impl Future<Output = io::Result<SimUdpSocket>> + use<> {
        let boot_id = self.boot_id;
        async move {
            boot_id.world.spend_budget().await;
            Delay::new(boot_id).await;
            let bound = with_network(boot_id, |network, _, node| network.bind_datagrams(node, address))?;
            let (id, address) = bound?;
            Ok(SimUdpSocket { world: boot_id.world, id, address })
        }
    }

    fn lookup(&self, host: &str, port: u16) -> impl Future<Output = io::Result<Vec<SocketAddr>>> + use<> {
        let (boot_id, host) = (self.boot_id, host.to_owned());
        async move {
            boot_id.world.spend_budget().await;
            Delay::new(boot_id).await;
            let begun =
                with_network(boot_id, |network, kernel, node| network.begin_lookup(kernel, node, &host))?;
            if let Some(delay) = begun {
                crate::world::SleepFuture::after(boot_id, delay).await;
            }
            let found = with_network(boot_id, |network, kernel, node| network.lookup(kernel, node, &host))?;
            let found = found.inspect_err(|error| note_error(boot_id, error.to_string()));
            let ips = found.map_err(|error| io::Error::new(error.kind(), error))?;
            Ok(ips.into_iter().map(|ip| SocketAddr::new(ip, port)).collect())
        }
    }

    fn poll_budget(&self, cx: &mut Context<'_>) -> Poll<()> {
        self.boot_id.world.poll_budget(cx)
    }
}

/// An attempt to connect. If it fails or is abandoned, that becomes the last error of its node.
struct Attempt(Rc<End>);

impl Drop for Attempt {
    fn drop(&mut self) {
        self.0.note_failure();
    }
}

fn note_error(boot_id: BootId, message: String) {
    enter(boot_id.world, |core| {
        core.diagnostics.last_errors.extend(boot_id.node.map(|node| (node, message)));
    });
}

/// Runs `body` on the network if the node still runs this boot. Otherwise returns `NetworkDown`.
fn with_network<R>(
    boot_id: BootId,
    body: impl FnOnce(&mut Network, &mut Kernel<Due>, NodeId) -> R,
) -> io::Result<R> {
    enter(boot_id.world, |core| match boot_id.node {
        Some(node) if core.is_there(boot_id) => Ok(body(&mut core.network, &mut core.kernel, node)),
        // The node went down, or this is the test itself, which is on no node.
        _ => Err(io::ErrorKind::NetworkDown.into()),
    })
}

/// A listening TCP socket of a node. Dropping it stops listening, and resets connections that were not accepted.
pub struct SimTcpListener {
    world: WorldId,
    id: ListenerId,
    address: SocketAddr,
}

impl SimTcpListener {
    /// The socket's number, which [`SimWorld::task_dump`](crate::SimWorld::task_dump) shows. It is unique among the
    /// sockets that currently listen, and is reused after the socket is closed.
    pub fn number(&self) -> u64 {
        self.id.number()
    }
}

impl TcpListener for SimTcpListener {
    type Stream = SimTcpStream;

    fn accept(&self) -> impl Future<Output = io::Result<(SimTcpStream, SocketAddr)>> + use<> {
        let (world, id) = (self.world, self.id);
        let mut budget = world.spend_budget();
        poll_fn(move |cx| {
            ready!(Pin::new(&mut budget).poll(cx));
            let accepted = poll_in(
                world,
                cx,
                |network, kernel| network.accept(kernel, id),
                |network, kernel, waker| network.wait_for_connection(kernel, id, waker),
            );
            accepted.map(|accepted| {
                let accepted = accepted?;
                Ok((SimTcpStream::new(world, accepted), accepted.peer))
            })
        })
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.address)
    }

    async fn close(self) -> io::Result<()> {
        drop(self);
        Ok(())
    }
}

impl Drop for SimTcpListener {
    fn drop(&mut self) {
        try_enter(self.world, |core| core.network.close_listener(&mut core.kernel, self.id));
    }
}

impl fmt::Debug for SimTcpListener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SimTcpListener").field("address", &self.address).finish_non_exhaustive()
    }
}

/// One end of a simulated TCP connection. Clones are handles to the same end, which closes when the last of them is
/// dropped.
#[derive(Clone)]
pub struct SimTcpStream {
    end: Rc<End>,
}

impl SimTcpStream {
    fn new(world: WorldId, accepted: Accepted) -> Self {
        let Accepted { end: id, local, peer } = accepted;
        Self { end: Rc::new(End { world, id, local, peer, may_spin: Cell::new(false) }) }
    }

    /// Closes the connection with a reset, without waiting for bytes in flight. Bytes that the peer has not read when
    /// the reset arrives are lost.
    pub fn abort(&self) {
        enter(self.end.world, |core| core.network.abort(&mut core.kernel, self.end.id));
    }

    /// The connection's number, as recorded events show it. `None` if the connection no longer exists.
    pub fn connection(&self) -> Option<u64> {
        try_enter(self.end.world, |core| core.network.connection_number(self.end.id)).flatten()
    }

    pub(crate) fn world(&self) -> WorldId {
        self.end.world
    }

    pub(crate) fn end(&self) -> EndId {
        self.end.id
    }
}

impl TcpStream for SimTcpStream {
    fn read<B: IoBufMut>(&self, buf: B) -> impl Future<Output = BufResult<usize, B>> + use<B> {
        let end = Rc::clone(&self.end);
        let mut buf = Some(buf);
        poll_fn(move |cx| {
            let target = buf.as_mut().expect("the future was polled after it was ready");
            let len_max = target.bytes_total();
            let outcome = end.poll_read(cx, len_max, |bytes| target.fill_from(bytes));
            outcome.map(|count| {
                let mut buf = buf.take().expect("taken once");
                if matches!(count, Ok(0)) && len_max > 0 {
                    buf.fill_from(&[]);
                }
                (count, buf)
            })
        })
    }

    fn write<B: IoBuf>(&self, buf: B) -> impl Future<Output = BufResult<usize, B>> + use<B> {
        let end = Rc::clone(&self.end);
        let mut buf = Some(buf);
        poll_fn(move |cx| {
            let bytes = buf.as_ref().expect("the future was polled after it was ready").as_bytes();
            let outcome = end.poll_write(cx, bytes);
            outcome.map(|count| (count, buf.take().expect("taken once")))
        })
    }

    fn poll_send(&self, cx: &mut Context<'_>, slices: &[io::IoSlice<'_>]) -> Option<Poll<io::Result<usize>>> {
        /// A call is one write of at most this many bytes, so that a full socket costs only a short copy.
        const GATHERED_BYTES_MAX: usize = 16 * 1024;
        let mut bytes = Vec::new();
        for slice in slices {
            bytes.extend_from_slice(&slice[..slice.len().min(GATHERED_BYTES_MAX - bytes.len())]);
        }
        Some(if bytes.is_empty() { Poll::Ready(Ok(0)) } else { self.end.poll_write(cx, &bytes) })
    }

    fn read_exact<B: IoBufMut>(&self, buf: B) -> impl Future<Output = BufResult<(), B>> + use<B> {
        let total = buf.bytes_total();
        ReadExact { end: Rc::clone(&self.end), buf: Some(buf), filled: 0, total }
    }

    fn write_all<B: IoBuf>(&self, buf: B) -> impl Future<Output = BufResult<(), B>> + use<B> {
        WriteAll { end: Rc::clone(&self.end), buf: Some(buf), sent: 0 }
    }

    fn shutdown(&self) -> impl Future<Output = io::Result<()>> + use<> {
        let end = Rc::clone(&self.end);
        async move {
            end.world.spend_budget().await;
            Ok(enter(end.world, |core| core.network.shutdown(&mut core.kernel, end.id))?)
        }
    }

    async fn close(self) -> io::Result<()> {
        self.end.close();
        self.end.world.spend_budget().await;
        Ok(())
    }

    async fn reset(self) -> io::Result<()> {
        self.abort();
        self.end.world.spend_budget().await;
        Ok(())
    }

    fn set_keep_alive(&self, timeout: Option<Duration>) {
        enter(self.end.world, |core| core.network.set_keep_alive(&mut core.kernel, self.end.id, timeout));
    }

    fn set_user_timeout(&self, timeout: Duration) {
        enter(self.end.world, |core| core.network.set_user_timeout(&mut core.kernel, self.end.id, timeout));
    }

    fn poll_failure(&self, cx: &mut Context<'_>) -> Poll<io::ErrorKind> {
        enter_with_waker(self.end.world, cx, |WorldState { network, kernel, .. }, waker| {
            network.poll_failure(kernel, self.end.id, waker.take())
        })
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.end.local)
    }

    fn peer_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.end.peer)
    }

    fn poll_budget(&self, cx: &mut Context<'_>) -> Poll<()> {
        self.end.world.poll_budget(cx)
    }
}

impl fmt::Debug for SimTcpStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SimTcpStream")
            .field("local", &self.end.local)
            .field("peer", &self.end.peer)
            .finish_non_exhaustive()
    }
}

/// Fills a buffer. It is a named type, so that its poll is inlined into that of the awaiting future.
struct ReadExact<B> {
    end: Rc<End>,
    buf: Option<B>,
    filled: usize,
    total: usize,
}

impl<B> Unpin for ReadExact<B> {}

impl<B: IoBufMut> Future for ReadExact<B> {
    type Output = BufResult<(), B>;

    #[expect(clippy::inline_always, reason = "a few instructions that run for every message")]
    #[inline(always)]
    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let Self { end, buf, filled, total } = self.get_mut();
        if *total == 0 {
            ready!(end.world.poll_budget(cx));
        }
        let outcome = loop {
            if *filled >= *total {
                break Ok(());
            }
            match end.poll_read(cx, *total - *filled, |bytes| append_to(buf, *filled, bytes)) {
                Poll::Pending => return Poll::Pending,
                Poll::Ready(Ok(0)) => {
                    append_to(buf, *filled, &[]);
                    break Err(io::ErrorKind::UnexpectedEof.into());
                }
                Poll::Ready(Ok(count)) => *filled += count,
                Poll::Ready(Err(error)) => break Err(error),
            }
        };
        Poll::Ready((outcome, buf.take().expect("the future was polled after it was ready")))
    }
}

/// Sends a whole buffer. The counterpart of [`ReadExact`].
struct WriteAll<B> {
    end: Rc<End>,
    buf: Option<B>,
    sent: usize,
}

impl<B> Unpin for WriteAll<B> {}

impl<B: IoBuf> Future for WriteAll<B> {
    type Output = BufResult<(), B>;

    #[expect(clippy::inline_always, reason = "a few instructions that run for every message")]
    #[inline(always)]
    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let Self { end, buf, sent } = self.get_mut();
        let bytes = buf.as_ref().expect("the future was polled after it was ready").as_bytes();
        if bytes.is_empty() {
            ready!(end.world.poll_budget(cx));
        }
        let outcome = loop {
            let rest = &bytes[*sent..];
            if rest.is_empty() {
                break Ok(());
            }
            match end.poll_write(cx, rest) {
                Poll::Pending => return Poll::Pending,
                Poll::Ready(Ok(count)) => *sent += count,
                Poll::Ready(Err(error)) => break Err(error),
            }
        };
        Poll::Ready((outcome, buf.take().expect("the buffer must be present until the write is complete")))
    }
}

/// State that all handles to one end share.
struct End {
    world: WorldId,
    id: EndId,
    local: SocketAddr,
    peer: SocketAddr,
    /// Whether the last read or write returned without a byte. Transfers end when a buffer is empty or full, so only the
    /// calls after such a result spend budget.
    may_spin: Cell<bool>,
}

// A panic cannot leave that flag invalid, and released programs can pass a stream to `catch_unwind`.
impl std::panic::RefUnwindSafe for End {}

/// Copies `bytes` into a buffer after its first `filled` bytes. Returns how many fitted.
#[expect(clippy::inline_always, reason = "a few instructions that run for every message")]
#[inline(always)]
fn append_to<B: IoBufMut>(buf: &mut Option<B>, filled: usize, bytes: &[u8]) -> usize {
    if filled > 0 {
        return fill_rest(buf, filled, bytes);
    }
    buf.as_mut().expect("the future was polled after it was ready").fill_from(bytes)
}

#[inline(never)]
fn fill_rest<B: IoBufMut>(buf: &mut Option<B>, filled: usize, bytes: &[u8]) -> usize {
    let whole = buf.take().expect("the buffer must be present between two polls");
    let total = whole.bytes_total();
    let mut part = whole.slice_mut(filled..total);
    let count = part.fill_from(bytes);
    *buf = Some(part.into_inner());
    count
}

impl End {
    /// Passes at most `len_max` arrived bytes to `take`. If there are none, registers the task's waker.
    #[inline]
    fn poll_read(
        &self,
        cx: &Context<'_>,
        len_max: usize,
        take: impl FnOnce(&[u8]) -> usize,
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_budget(cx));
        let mut is_ours = true;
        let read = enter(self.world, |WorldState { network, kernel, .. }| {
            network.read(kernel, self.id, len_max, take, || {
                let waker = TaskRef::clone_of(cx.waker());
                is_ours = waker.is_some();
                waker
            })
        });
        if !is_ours {
            self.wait_to_read(cx.waker().clone());
        }
        read.map(|count| self.note_result(count))
    }

    #[cold]
    fn wait_to_read(&self, waker: Waker) {
        enter(self.world, |core| core.network.wait_to_read(&mut core.kernel, self.id, waker));
    }

    /// Writes from the front of `bytes`. If there is no space, registers the task's waker.
    #[inline(never)]
    fn poll_write(&self, cx: &Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        ready!(self.poll_budget(cx));
        let written = enter(self.world, |WorldState { network, kernel, .. }| {
            network.try_write_inline(kernel, self.id, bytes)
        });
        if written.is_pending() {
            self.write_or_wait(cx, bytes)
        } else {
            written.map(|count| self.note_result(count))
        }
    }

    /// Retries after [`Self::poll_write`] found no space. Only this slow path needs a waker.
    #[cold]
    fn write_or_wait(&self, cx: &Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = enter_with_waker(self.world, cx, |WorldState { network, kernel, .. }, waker| {
            network.write(kernel, self.id, bytes, || waker.take())
        });
        written.map(|count| self.note_result(count))
    }

    #[inline]
    fn poll_budget(&self, cx: &Context<'_>) -> Poll<()> {
        if self.may_spin.get() {
            ready!(self.world.poll_budget(cx));
            self.may_spin.set(false);
        }
        Poll::Ready(())
    }

    #[inline]
    fn note_result(&self, count: Result<usize, io::ErrorKind>) -> io::Result<usize> {
        if count == Ok(0) {
            self.may_spin.set(true);
        }
        count.map_err(|kind| self.error(kind))
    }

    #[cold]
    fn error(&self, kind: io::ErrorKind) -> io::Error {
        self.may_spin.set(true);
        self.note_failure();
        kind.into()
    }

    /// If the end has failed, makes that the last error of its node.
    fn note_failure(&self) {
        try_enter(self.world, |core| {
            core.diagnostics.last_errors.extend(core.network.describe_failure(self.id));
        });
    }

    fn close(&self) {
        try_enter(self.world, |core| core.network.close_end(&mut core.kernel, self.id));
    }
}

impl Drop for End {
    fn drop(&mut self) {
        self.close();
    }
}

/// A UDP socket of a node. Dropping it closes the socket.
pub struct SimUdpSocket {
    world: WorldId,
    id: SocketId,
    address: SocketAddr,
}

impl UdpSocket for SimUdpSocket {
    fn send_to<B: IoBuf>(
        &self,
        buf: B,
        target: SocketAddr,
    ) -> impl Future<Output = BufResult<usize, B>> + use<B> {
        let (world, id) = (self.world, self.id);
        async move {
            world.spend_budget().await;
            let sent =
                enter(world, |core| core.network.send_datagram(&mut core.kernel, id, buf.as_bytes(), target));
            (sent.map_err(Into::into), buf)
        }
    }

    fn recv_from<B: IoBufMut>(
        &self,
        buf: B,
    ) -> impl Future<Output = BufResult<(usize, SocketAddr), B>> + use<B> {
        let (world, id) = (self.world, self.id);
        let mut buf = Some(buf);
        let mut budget = world.spend_budget();
        poll_fn(move |cx| {
            ready!(Pin::new(&mut budget).poll(cx));
            let target = buf.as_mut().expect("the future was polled after it was ready");
            let outcome = poll_in(
                world,
                cx,
                |network, _| network.udp.receive(id, |bytes| target.fill_from(bytes)),
                |network, kernel, waker| network.udp.wait_to_receive(kernel, id, waker),
            );
            outcome.map(|received| (received, buf.take().expect("taken once")))
        })
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.address)
    }

    async fn close(self) -> io::Result<()> {
        drop(self);
        Ok(())
    }
}

impl Drop for SimUdpSocket {
    fn drop(&mut self) {
        try_enter(self.world, |core| core.network.udp.close(&mut core.kernel, self.id));
    }
}

impl fmt::Debug for SimUdpSocket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SimUdpSocket").field("address", &self.address).finish_non_exhaustive()
    }
}

/// Polls the network with `ask`. If the result is pending, registers the task's waker with `wait`.
#[inline]
fn poll_in<T>(
    world: WorldId,
    cx: &Context<'_>,
    ask: impl FnOnce(&mut Network, &mut Kernel<Due>) -> Poll<Result<T, io::ErrorKind>>,
    wait: impl FnOnce(&mut Network, &mut Kernel<Due>, Waker),
) -> Poll<io::Result<T>> {
    let outcome = enter_with_waker(world, cx, |WorldState { network, kernel, .. }, waker| {
        let outcome = ask(network, kernel);
        if outcome.is_pending() {
            wait(network, kernel, waker.take());
        }
        outcome
    });
    outcome.map_err(Into::into)
}

/// Enters the world with the task's waker, which `body` may take.
#[inline]
fn enter_with_waker<R>(
    world: WorldId,
    cx: &Context<'_>,
    body: impl FnOnce(&mut WorldState, &mut AskedWaker<'_>) -> R,
) -> R {
    let waker = cx.waker();
    let other = if TaskRef::of(waker).is_some() { None } else { Some(waker.clone()) };
    let mut asked = AskedWaker { waker, other };
    let outcome = enter(world, |core| body(core, &mut asked));
    drop(asked);
    outcome
}

/// The waker of the calling task. If it belongs to no world, it is cloned before the world is borrowed, and dropped
/// after that if it was not needed.
struct AskedWaker<'a> {
    waker: &'a Waker,
    other: Option<Waker>,
}

impl AskedWaker<'_> {
    #[inline]
    fn take(&mut self) -> Waker {
        let waker = self.other.take().or_else(|| TaskRef::clone_of(self.waker));
        waker.expect("the waker must be taken only once")
    }
}

/// Waits for the simulated latency of opening a socket or looking up a name.
struct Delay {
    boot_id: BootId,
    call: Option<CallId>,
    has_begun: bool,
}

impl Delay {
    const fn new(boot_id: BootId) -> Self {
        Self { boot_id, call: None, has_begun: false }
    }
}

impl Future for Delay {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        if !self.has_begun {
            self.has_begun = true;
            self.call = enter(self.boot_id.world, |core| core.network.begin_call(&mut core.kernel));
        }
        let Some(call) = self.call else { return Poll::Ready(()) };
        let ask = |network: &mut Network, _: &mut Kernel<Due>| network.calls.poll(call).map(Ok);
        let over = poll_in(self.boot_id.world, cx, ask, |network, kernel, waker| {
            network.calls.wait(kernel, call, waker);
        });
        over.map(|_| ())
    }
}

impl Drop for Delay {
    fn drop(&mut self) {
        if let Some(call) = self.call.take() {
            try_enter(self.boot_id.world, |core| core.network.calls.remove(&mut core.kernel, call));
        }
    }
}
