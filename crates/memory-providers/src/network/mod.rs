//! A network of one node: sockets on loopback addresses, in one table.

mod tcp;
mod udp;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt;
use std::future::Future;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::rc::{Rc, Weak};
use std::task::{Context, Poll, Waker};

use samestep_provider_traits::NetworkProvider;

pub use tcp::{MemoryTcpListener, MemoryTcpStream};
pub use udp::MemoryUdpSocket;

use crate::executor::Core;

/// The network of a [`MemoryWorld`](crate::MemoryWorld): TCP and UDP between its own loopback addresses.
///
/// Name resolution accepts only literal IP addresses and `localhost`. The backlog of a listener holds 128
/// connections; further ones are refused. A UDP socket holds 1024 datagrams of at most 65,507 bytes; further
/// datagrams are dropped.
#[derive(Clone)]
pub struct MemoryNetworkProvider {
    ports: Rc<Ports>,
}

impl MemoryNetworkProvider {
    pub(crate) fn new(core: Rc<Core>) -> Self {
        Self { ports: Rc::new(Ports { core, ..Ports::default() }) }
    }
}

impl fmt::Debug for MemoryNetworkProvider {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemoryNetworkProvider").finish_non_exhaustive()
    }
}

impl NetworkProvider for MemoryNetworkProvider {
    type TcpStream = MemoryTcpStream;
    type TcpListener = MemoryTcpListener;
    type UdpSocket = MemoryUdpSocket;

    fn bind(&self, address: SocketAddr) -> impl Future<Output = io::Result<MemoryTcpListener>> + use<> {
        let ports = Rc::clone(&self.ports);
        async move {
            ports.core.spend_budget().await;
            MemoryTcpListener::bind(&ports, address)
        }
    }

    fn connect(&self, address: SocketAddr) -> impl Future<Output = io::Result<MemoryTcpStream>> + use<> {
        let ports = Rc::clone(&self.ports);
        async move {
            ports.core.spend_budget().await;
            MemoryTcpStream::connect(&ports, address)
        }
    }

    fn bind_udp(&self, address: SocketAddr) -> impl Future<Output = io::Result<MemoryUdpSocket>> + use<> {
        let ports = Rc::clone(&self.ports);
        async move {
            ports.core.spend_budget().await;
            MemoryUdpSocket::bind(&ports, address)
        }
    }

    fn lookup(&self, host: &str, port: u16) -> impl Future<Output = io::Result<Vec<SocketAddr>>> + use<> {
        let found = match host.parse::<IpAddr>() {
            Ok(address) => Ok(vec![SocketAddr::new(address, port)]),
            Err(_) if host == "localhost" => Ok(vec![
                SocketAddr::new(Ipv4Addr::LOCALHOST.into(), port),
                SocketAddr::new(Ipv6Addr::LOCALHOST.into(), port),
            ]),
            Err(_) => {
                let message = format!(
                    "host {host:?} has no address: the network in memory knows only IP addresses and \"localhost\""
                );
                Err(io::Error::new(io::ErrorKind::NotFound, message))
            }
        };
        let budget = self.ports.core.spend_budget();
        async move {
            budget.await;
            found
        }
    }

    fn poll_budget(&self, cx: &mut Context<'_>) -> Poll<()> {
        self.ports.core.poll_budget(cx)
    }
}

/// Sockets by address. A socket is removed when it is dropped.
#[derive(Default)]
struct Ports {
    core: Rc<Core>,
    listeners: RefCell<BTreeMap<SocketAddr, Weak<tcp::Backlog>>>,
    sockets: RefCell<BTreeMap<SocketAddr, Weak<udp::Mailbox>>>,
    last_given: Cell<u16>,
}

/// Chooses the address of a socket that requested `wanted`. `taken` holds the addresses in use.
fn take_address<T>(
    ports: &Ports,
    taken: &BTreeMap<SocketAddr, T>,
    wanted: SocketAddr,
) -> io::Result<SocketAddr> {
    if !wanted.ip().is_loopback() && !wanted.ip().is_unspecified() {
        return Err(io::ErrorKind::AddrNotAvailable.into());
    }
    if wanted.port() != 0 {
        return if is_taken(taken, wanted) { Err(io::ErrorKind::AddrInUse.into()) } else { Ok(wanted) };
    }
    (0..=u16::MAX)
        .map(|_| SocketAddr::new(wanted.ip(), ports.free_port()))
        .find(|address| !is_taken(taken, *address))
        .ok_or_else(|| io::ErrorKind::AddrInUse.into())
}

/// The socket that receives what is sent to `address`.
fn find_socket<T>(sockets: &BTreeMap<SocketAddr, Weak<T>>, address: SocketAddr) -> Option<Rc<T>> {
    covering(address).find_map(|address| sockets.get(&address)).and_then(Weak::upgrade)
}

/// Whether one of the sockets at `taken` keeps another one from `address`. As on Linux, a socket on all addresses takes
/// its port on each of them.
fn is_taken<T>(taken: &BTreeMap<SocketAddr, T>, address: SocketAddr) -> bool {
    covering(address).any(|other| taken.contains_key(&other))
        || address.ip().is_unspecified() && taken.keys().any(|other| covering(*other).any(|it| it == address))
}

/// The addresses at which a socket serves `address`. As with the defaults of Linux, `[::]` serves IPv4 too.
fn covering(address: SocketAddr) -> impl Iterator<Item = SocketAddr> {
    let all_of_ipv4 = address.is_ipv4().then_some(Ipv4Addr::UNSPECIFIED.into());
    let ips = [Some(address.ip()), all_of_ipv4, Some(Ipv6Addr::UNSPECIFIED.into())];
    ips.into_iter().flatten().map(move |ip| SocketAddr::new(ip, address.port()))
}

/// Converts an IPv4 address that is mapped into IPv6 back.
fn unmapped(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

/// The form in which a socket with the address `own` shows `address`.
fn as_seen_by(own: SocketAddr, address: SocketAddr) -> SocketAddr {
    match address.ip() {
        IpAddr::V4(ip) if own.is_ipv6() => SocketAddr::new(ip.to_ipv6_mapped().into(), address.port()),
        _ => address,
    }
}

/// Adds a task that waits at a socket. Several tasks can wait, and all are woken.
fn add_waiter(waiters: &RefCell<Vec<Waker>>, waker: &Waker) {
    let mut waiters = waiters.borrow_mut();
    if !waiters.iter().any(|other| other.will_wake(waker)) {
        waiters.push(waker.clone());
    }
}

impl Ports {
    /// The next ephemeral port: 49152 and up, in turn.
    fn free_port(&self) -> u16 {
        let port = self.last_given.get().wrapping_add(1).max(FIRST_FREE_PORT);
        self.last_given.set(port);
        port
    }
}

const FIRST_FREE_PORT: u16 = 49152;
