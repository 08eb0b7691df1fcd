//! Listening sockets. The ring waits until a connection is there, and the task that asks for it calls `accept4`.

use std::cell::{Cell, Ref, RefCell};
use std::fmt;
use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsRawFd, OwnedFd};
use std::rc::Rc;
use std::task::Waker;

use rustix::io::Errno;
use rustix::net::{SocketAddrAny, SocketFlags, SocketType, sockopt};
use samestep_local_sync::WaitList;
use samestep_provider_traits::TcpListener;

use super::{
    ListenOptions, UringStream, address_of, cancelled, closed, is_transient, local_addr, shut_down, socket,
};
use crate::base::budget;
use crate::base::slots::Key;
use crate::shard::ShardCore;
use crate::sys::{AwaitMode, Completion, CompletionHandler, Descriptor, Submission, is_ready};

/// A listening TCP socket.
///
/// Connections wait in the kernel until [`accept`](TcpListener::accept) returns them, so a dropped future loses none.
/// Several shards can share one socket through [`listener_from`](crate::UringNetwork::listener_from).
///
/// To serve an axum `Router` or another tower service, pass the listener to `samestep_provider_adapters::serve`.
///
/// # Example
///
/// A server with a task per connection and a timeout per request. On shutdown, it stops accepting, and waits
/// for the requests in flight.
///
/// ```
/// use std::io;
/// use std::time::Duration;
///
/// use samestep_provider_traits::{
///     JoinHandle, NetworkProvider, Providers, TaskProvider, TcpListener, TcpStream, TimeProvider,
/// };
/// use samestep_uring_rt::sync::Gate;
/// use samestep_uring_rt::{Runtime, UringListener, UringProviders, UringStream};
///
/// async fn accept_all(world: UringProviders, listener: UringListener, requests: Gate) -> io::Result<()> {
///     loop {
///         let (stream, peer) = listener.accept().await?;
///         let Ok(in_flight) = requests.enter() else { return Ok(()) };
///         let answered = world.time().timeout(Duration::from_secs(60), answer(stream));
///         // A task continues after its handle is dropped.
///         drop(world.task().spawn("request", async move {
///             if !matches!(answered.await, Ok(Ok(()))) {
///                 eprintln!("the request of {peer} failed");
///             }
///             drop(in_flight);
///         }));
///     }
/// }
///
/// async fn answer(stream: UringStream) -> io::Result<()> {
///     let (read, request) = stream.read_exact(vec![0; 5]).await;
///     read?;
///     stream.write_all(request.to_ascii_uppercase()).await.0
/// }
///
/// let runtime = Runtime::new()?;
/// let world = runtime.providers(".", 7)?;
/// runtime.block_on(async {
///     let listener = world.network().bind_to("127.0.0.1:0").await?;
///     let address = listener.local_addr()?;
///     let requests = Gate::new();
///     let server = world.task().spawn("accept", accept_all(world.clone(), listener, requests.clone()));
///
///     let client = world.network().connect(address).await?;
///     client.write_all("hello").await.0?;
///     let (read, reply) = client.read_exact(vec![0; 5]).await;
///     read?;
///     assert_eq!(reply, b"HELLO");
///
///     server.abort();
///     requests.close().await;
///     Ok::<_, io::Error>(())
/// })?;
/// # Ok::<_, Box<dyn std::error::Error>>(())
/// ```
pub struct UringListener {
    accepts: Accepts,
}

/// A listening socket of any family.
pub(super) struct Accepts(Rc<State>);

struct State {
    core: Rc<ShardCore>,
    /// Non-blocking, because another shard or process may take a connection first.
    fd: RefCell<Option<Descriptor>>,
    /// The operation that waits for a connection.
    wait: Cell<Option<Key>>,
    /// The result of the last wait, until a call acts on it.
    waited: Cell<Option<i32>>,
    /// The number of connections that were accepted since the last wait.
    streak: Cell<u32>,
    /// The shard's count of sleeps when the last wait began.
    parks_before: Cell<u64>,
    is_closed: Cell<bool>,
    waiters: WaitList,
}

/// A connection, and the address of its peer.
type Accepted = (OwnedFd, Option<SocketAddrAny>);

impl UringListener {
    with_fd!(self, self.accepts.fd());

    pub(crate) fn bind(core: Rc<ShardCore>, address: SocketAddr, options: ListenOptions) -> io::Result<Self> {
        let fd = socket(address, SocketType::STREAM)?;
        sockopt::set_socket_reuseaddr(&fd, true)?;
        if options.has_reuse_port() {
            sockopt::set_socket_reuseport(&fd, true)?;
        }
        rustix::net::bind(&fd, &address)?;
        Self::listen(core, fd, options)
    }

    /// Makes a bound socket listen, if it does not yet.
    pub(super) fn listen(core: Rc<ShardCore>, fd: OwnedFd, options: ListenOptions) -> io::Result<Self> {
        // Accepted sockets inherit this option, which saves one system call per connection.
        sockopt::set_tcp_nodelay(&fd, true)?;
        Ok(Self { accepts: Accepts::listen(core, fd, options)? })
    }
}

impl Accepts {
    /// Makes a bound socket listen, if it does not yet.
    pub(super) fn listen(core: Rc<ShardCore>, fd: OwnedFd, options: ListenOptions) -> io::Result<Self> {
        if !sockopt::socket_acceptconn(&fd)? {
            rustix::net::listen(&fd, options.backlog_len())?;
        }
        rustix::io::ioctl_fionbio(&fd, true)?;
        let state = State {
            core,
            fd: RefCell::new(Some(Descriptor::new(fd))),
            wait: Cell::default(),
            waited: Cell::default(),
            streak: Cell::default(),
            parks_before: Cell::new(u64::MAX),
            is_closed: Cell::default(),
            waiters: WaitList::unbudgeted(),
        };
        Ok(Self(Rc::new(state)))
    }

    /// Waits for the next connection, and passes it to `wrap`.
    pub(super) fn next<T, W: Fn(Rc<ShardCore>, Accepted) -> io::Result<T>>(
        &self,
        wrap: W,
    ) -> impl Future<Output = io::Result<T>> + use<T, W> {
        let state = Rc::clone(&self.0);
        async move {
            let take = || Some(state.take()?.and_then(|accepted| wrap(Rc::clone(&state.core), accepted)));
            state.waiters.until(take).await
        }
    }

    pub(super) fn fd(&self) -> io::Result<Ref<'_, Descriptor>> {
        Ref::filter_map(self.0.fd.borrow(), Option::as_ref).map_err(|_| closed())
    }

    /// Stops accepting, and returns after the socket is closed.
    pub(super) async fn close(self) {
        let state = Rc::clone(&self.0);
        drop(self);
        let ended = state.waiters.until_true(|| state.wait.get().is_none());
        budget::charge_if_ready(cancelled(&state.core, ended, || state.end_wait())).await;
    }
}

impl State {
    /// Accepts a connection if there is one. Otherwise starts to wait for one.
    #[inline]
    fn take(self: &Rc<Self>) -> Option<io::Result<Accepted>> {
        let fd = self.fd.borrow();
        let Some(fd) = fd.as_ref().filter(|_| !self.is_closed.get()) else { return Some(Err(closed())) };
        let has_connection = match self.waited.take() {
            Some(result @ ..0) if !is_transient(-result) => {
                return Some(Err(io::Error::from_raw_os_error(-result)));
            }
            Some(_) => true,
            None => self.wait.get().is_none() && self.should_try_accept(fd),
        };
        if has_connection {
            match rustix::net::acceptfrom_with(fd, SocketFlags::CLOEXEC) {
                // Another shard has taken the connection, or its client has left.
                Err(Errno::AGAIN | Errno::INTR | Errno::CONNABORTED) => {}
                accepted => {
                    self.core.count_direct_call(0);
                    self.streak.set(self.streak.get().saturating_add(1));
                    return Some(accepted.map_err(io::Error::from));
                }
            }
        }
        if self.wait.get().is_none() {
            self.streak.set(0);
            self.parks_before.set(self.core.counters.parks.get());
            let (owner, ring) = (Rc::clone(self) as Rc<dyn CompletionHandler>, self.core.ring_now());
            let mut driver = self.core.driver.borrow_mut();
            match driver.start(ring, Submission::accept(fd), Some(owner), 0, AwaitMode::Detached) {
                Ok(key) => self.wait.set(Some(key)),
                Err(_) => return Some(Err(shut_down())),
            }
        }
        None
    }

    /// Whether to call `accept4` without a wait. A call that finds nothing is expensive: it creates a socket first.
    #[inline]
    fn should_try_accept(&self, fd: &OwnedFd) -> bool {
        let (streak, parks) = (self.streak.get(), self.core.counters.parks.get());
        // A connection that woke the shard is mostly alone, and the next wait checks that for free.
        let is_alone =
            streak == 1 && parks > self.parks_before.get() && !parks.is_multiple_of(PARKS_PER_CHECK);
        !is_alone
            && self.core.may_call_directly()
            && (streak >= BURST_MIN || is_ready(fd.as_raw_fd(), libc::POLLIN))
    }

    fn end_wait(&self) {
        if let Some(key) = self.wait.get() {
            self.core.driver.borrow_mut().cancel(key);
        }
    }

    /// Wakes the waiting calls. Closes the socket if its handle is gone and the ring no longer needs it.
    fn changed(&self) {
        if self.is_closed.get() && self.wait.get().is_none() {
            drop(self.fd.take());
        }
        self.waiters.notify();
    }
}

impl CompletionHandler for State {
    fn on_completion(self: Rc<Self>, completion: Completion) {
        self.wait.set(None);
        self.waited.set(Some(completion.result));
        self.changed();
    }

    fn each_waiter(&self, each: &mut dyn FnMut(&Waker, Option<&'static str>)) {
        self.waiters.each(|waker| each(waker, None));
    }
}

impl TcpListener for UringListener {
    type Stream = UringStream;

    /// Accepts a connection as the trait describes. If the peer has already reset it, its first read fails.
    fn accept(&self) -> impl Future<Output = io::Result<(UringStream, SocketAddr)>> + use<> {
        self.accepts.next(|core, (fd, peer)| {
            let peer = address_of(peer.ok_or(io::ErrorKind::NotConnected)?)?;
            Ok((UringStream::new(core, fd), peer))
        })
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        local_addr(&*self.accepts.fd()?)
    }

    async fn close(self) -> io::Result<()> {
        self.accepts.close().await;
        Ok(())
    }
}

impl Drop for Accepts {
    fn drop(&mut self) {
        let state = &self.0;
        state.is_closed.set(true);
        state.end_wait();
        state.core.reap_cancelled(|| state.wait.get().is_none());
        state.changed();
    }
}

impl fmt::Debug for UringListener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UringListener").field("local_addr", &self.local_addr().ok()).finish_non_exhaustive()
    }
}

/// After this many connections without a wait, more are likely.
const BURST_MIN: u32 = 16;
/// An idle shard checks for a second connection after one in this many sleeps, to notice a burst. A prime does not lock
/// onto a regular load.
const PARKS_PER_CHECK: u64 = 7;
