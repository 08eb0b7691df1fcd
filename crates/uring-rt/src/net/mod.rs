//! TCP, UDP and Unix sockets. Receives belong to the socket, not to the future that waits for them, so a
//! dropped future loses nothing.

/// Gives every socket a way to set options that have no method here. `$fd` is its descriptor, or the error of a closed
/// socket.
macro_rules! with_fd {
    ($this:ident, $fd:expr) => {
        /// Calls `use_it` with the socket's descriptor. Use this to read or set socket options that have no method
        /// here, such as keep-alive, buffer sizes, multicast groups and the credentials of the peer.
        ///
        /// The descriptor still belongs to the socket. Do not read, write, accept or listen with it, change its
        /// blocking mode or close it: that breaks the operations in flight.
        ///
        /// # Errors
        ///
        /// The error of `use_it`. [`NotConnected`](std::io::ErrorKind::NotConnected) if `close` was called on another
        /// handle of the socket.
        pub fn with_fd<T>(
            &$this,
            use_it: impl FnOnce(std::os::fd::BorrowedFd<'_>) -> std::io::Result<T>,
        ) -> std::io::Result<T> {
            let fd = $fd?;
            use_it(std::os::fd::AsFd::as_fd(&*fd))
        }
    };
}

mod adopted;
mod backoff;
mod bind;
pub(crate) mod datagram;
mod listen_options;
mod listener;
mod stream;
mod udp;
mod unix;

use std::fmt;
use std::future::Future;
use std::io::{self, ErrorKind};
use std::net::{SocketAddr, ToSocketAddrs};
use std::os::fd::OwnedFd;
use std::path::Path;
use std::pin::pin;
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::Duration;

use rustix::net::{AddressFamily, SocketFlags, SocketType, sockopt};
use samestep_provider_traits::{NetworkProvider, TimeProvider, parse_ip};

pub(crate) use bind::bind;
pub use listen_options::ListenOptions;
pub use listener::UringListener;
pub use stream::UringStream;
pub use udp::UringSocket;
pub use unix::{UringUnixDatagram, UringUnixListener, UringUnixStream};

use crate::base::budget;
use crate::shard::ShardCore;
use crate::shard::time::UringTime;

/// The network provider of one shard: creates TCP, UDP and Unix sockets for its tasks.
///
/// # Example
///
/// Send bytes over TCP, and a datagram over UDP. [`UringListener`] has an example of a server.
///
/// ```
/// use samestep_provider_traits::{NetworkProvider, Providers, TcpListener, TcpStream, UdpSocket};
/// use samestep_uring_rt::Runtime;
///
/// let runtime = Runtime::new()?;
/// let world = runtime.providers(".", 7)?;
/// let (network, any_port) = (world.network(), "127.0.0.1:0".parse()?);
/// runtime.block_on(async {
///     let listener = network.bind(any_port).await?;
///     let client = network.connect(listener.local_addr()?).await?;
///     let (server, _peer) = listener.accept().await?;
///     client.write_all("ping").await.0?;
///     client.shutdown().await?;
///     // An operation takes its buffer, and returns it beside the result.
///     let (read, buf) = server.read_exact(vec![0; 4]).await;
///     read?;
///     assert_eq!(buf, b"ping");
///     assert_eq!(server.read(buf).await.0?, 0, "the client has ended its stream");
///
///     let sender = network.bind_udp(any_port).await?;
///     let receiver = network.bind_udp(any_port).await?;
///     sender.send_to("pong", receiver.local_addr()?).await.0?;
///     let (received, buf) = receiver.recv_from(Vec::with_capacity(1500)).await;
///     assert_eq!(received?, (4, sender.local_addr()?));
///     assert_eq!(buf, b"pong");
///     Ok::<_, std::io::Error>(())
/// })?;
/// # Ok::<_, Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone)]
pub struct UringNetwork(pub(crate) Rc<ShardCore>);

impl NetworkProvider for UringNetwork {
    type TcpStream = UringStream;
    type TcpListener = UringListener;
    type UdpSocket = UringSocket;

    /// Listens on `address` as the trait describes. If the address is in use, this retries for one second: the kernel
    /// closes the sockets of a killed process slightly after the process has ended.
    fn bind(&self, address: SocketAddr) -> impl Future<Output = io::Result<UringListener>> + use<> {
        self.listen(address, ListenOptions::new())
    }

    fn connect(&self, address: SocketAddr) -> impl Future<Output = io::Result<UringStream>> + use<> {
        let core = Rc::clone(&self.0);
        async move { budget::charge_error(UringStream::connect(core, address).await).await }
    }

    /// Opens a UDP socket as the trait describes. If the address is in use, this retries like [`bind`](Self::bind).
    fn bind_udp(&self, address: SocketAddr) -> impl Future<Output = io::Result<UringSocket>> + use<> {
        bind(Rc::clone(&self.0), move |core| UringSocket::bind(core, address))
    }

    /// Resolves `host` as the trait describes. The system's resolver runs on a separate thread.
    fn lookup(&self, host: &str, port: u16) -> impl Future<Output = io::Result<Vec<SocketAddr>>> + use<> {
        let core = Rc::clone(&self.0);
        let host = host.to_owned();
        async move {
            budget::charge().await;
            if let Some(address) = parse_ip(&host) {
                return Ok(vec![SocketAddr::new(address, port)]);
            }
            let is_name = !host.is_empty() && host.bytes().all(|byte| byte.is_ascii_graphic());
            if !is_name {
                let message = format!(
                    "{host:?} is not a valid host name: use an IP address, or an ASCII name such as \"example.org\""
                );
                return Err(io::Error::new(ErrorKind::InvalidInput, message));
            }
            let found = core.name_pool.look_up(move || {
                let found: Vec<_> = (host.as_str(), port).to_socket_addrs()?.collect();
                if found.is_empty() {
                    let message = format!("host {host:?} has no address: check the name");
                    return Err(io::Error::new(ErrorKind::NotFound, message));
                }
                Ok(found)
            });
            found.await?
        }
    }

    fn poll_budget(&self, cx: &mut Context<'_>) -> Poll<()> {
        budget::poll_spend(cx)
    }
}

impl UringNetwork {
    /// Listens for TCP connections on `address`, like [`bind`](NetworkProvider::bind) but with `options`. For example,
    /// each shard can have its own listener on the same address.
    ///
    /// # Errors
    ///
    /// [`AddrInUse`](ErrorKind::AddrInUse) if another socket is bound to the address, unless both set
    /// [`reuse_port`](ListenOptions::reuse_port).
    pub fn listen(
        &self,
        address: SocketAddr,
        options: ListenOptions,
    ) -> impl Future<Output = io::Result<UringListener>> + use<> {
        bind(Rc::clone(&self.0), move |core| UringListener::bind(core, address, options))
    }

    /// Creates a Unix socket at `path` and listens on it. A relative path starts at the working directory of the
    /// process, not at the root of the storage provider. Closing the socket does not remove its file: the program has
    /// to do so.
    ///
    /// # Errors
    ///
    /// [`AddrInUse`](ErrorKind::AddrInUse) if the path exists, even if no process listens there any more.
    /// [`InvalidInput`](ErrorKind::InvalidInput) if the path is empty or longer than 107 bytes.
    pub fn bind_unix(&self, path: &Path) -> impl Future<Output = io::Result<UringUnixListener>> + use<> {
        let bound = UringUnixListener::bind(&self.0, path);
        async move {
            budget::charge().await;
            bound
        }
    }

    /// Connects to the Unix socket that listens at `path`. While its backlog is full, this retries at intervals of up
    /// to 50 ms.
    ///
    /// # Errors
    ///
    /// [`NotFound`](ErrorKind::NotFound) if the path does not exist.
    /// [`ConnectionRefused`](ErrorKind::ConnectionRefused) if no process listens there.
    pub fn connect_unix(&self, path: &Path) -> impl Future<Output = io::Result<UringUnixStream>> + use<> {
        let (core, path) = (Rc::clone(&self.0), path.to_owned());
        async move { budget::charge_error(UringUnixStream::connect(core, path).await).await }
    }

    /// Creates a Unix datagram socket at `path`. The rules for the path are those of [`Self::bind_unix`].
    ///
    /// # Errors
    ///
    /// The errors of [`Self::bind_unix`].
    pub fn bind_unix_datagram(&self, path: &Path) -> io::Result<UringUnixDatagram> {
        UringUnixDatagram::bind(&self.0, path)
    }

    /// Creates a Unix datagram socket without a path. The socket can send, but receivers cannot reply.
    pub fn unix_datagram(&self) -> io::Result<UringUnixDatagram> {
        UringUnixDatagram::unbound(&self.0)
    }

    /// Creates two Unix datagram sockets that are connected to each other.
    pub fn unix_datagram_pair(&self) -> io::Result<(UringUnixDatagram, UringUnixDatagram)> {
        UringUnixDatagram::pair(&self.0)
    }

    /// Creates two Unix streams that are connected to each other.
    pub fn unix_pair(&self) -> io::Result<(UringUnixStream, UringUnixStream)> {
        UringUnixStream::pair(&self.0)
    }
}

impl fmt::Debug for UringNetwork {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UringNetwork").finish_non_exhaustive()
    }
}

/// Creates a blocking socket. The ring waits where a system call would block.
fn socket(address: SocketAddr, kind: SocketType) -> io::Result<OwnedFd> {
    let family = if address.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
    Ok(rustix::net::socket_with(family, kind, SocketFlags::CLOEXEC, None)?)
}

fn local_addr(fd: &OwnedFd) -> io::Result<SocketAddr> {
    address_of(rustix::net::getsockname(fd)?)
}

fn peer_addr(fd: &OwnedFd) -> io::Result<SocketAddr> {
    address_of(rustix::net::getpeername(fd)?.ok_or(ErrorKind::NotConnected)?)
}

fn address_of(address: rustix::net::SocketAddrAny) -> io::Result<SocketAddr> {
    SocketAddr::try_from(address)
        .map_err(|_| io::Error::new(ErrorKind::Unsupported, "the socket address is neither IPv4 nor IPv6"))
}

/// Resets the connection, even if the ring or a child process still has the socket. If a sandbox refuses that, the
/// close resets it.
fn reset_now(fd: &OwnedFd) {
    let _ = rustix::net::connect_unspec(fd);
    reset_on_close(fd);
}

/// Makes the close of the socket reset the connection and discard unsent data.
fn reset_on_close(fd: &OwnedFd) {
    // If the connection is already gone, there is nothing to reset.
    let _ = sockopt::set_socket_linger(fd, Some(Duration::ZERO));
}

/// Whether a failed receive may be started again. These errors say nothing about the connection.
fn is_transient(number: i32) -> bool {
    [libc::ECANCELED, libc::EINTR].contains(&number)
}

/// Waits until the operations of a closing socket have `ended`, and repeats the cancellation at intervals. The kernel
/// may miss a cancellation that arrives while it retries an operation.
async fn cancelled(core: &Rc<ShardCore>, ended: impl Future<Output = ()>, cancel: impl Fn()) {
    let (time, mut ended) = (UringTime(Rc::clone(core)), pin!(ended));
    while time.timeout(CANCEL_RETRY, ended.as_mut()).await.is_err() {
        cancel();
    }
}

/// The error of a call on a handle whose socket was closed.
fn closed() -> io::Error {
    io::Error::new(ErrorKind::NotConnected, "the socket is closed: `close` was called on one of its handles")
}

/// The error of a call after the shutdown of the runtime.
fn shut_down() -> io::Error {
    io::Error::other("the operation failed, because its runtime was shut down")
}

const CANCEL_RETRY: Duration = Duration::from_millis(10);
