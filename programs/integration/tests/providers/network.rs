//! Calls of listeners, streams and UDP sockets on the loopback addresses of one node.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::OwnedFd;
use std::pin::pin;
use std::sync::LazyLock;
use std::task::Poll;
use std::time::Duration;

use rustix::net::{AddressFamily, SocketType, sockopt};
use samestep_provider_traits::{
    NetworkProvider, Providers, RandomProvider, SeededRandom, TaskProvider, TcpListener, TcpStream,
    TimeProvider, UdpSocket,
};
use samestep_test_support::{dual_stack, skip};

use crate::{describe, pick, remove};

/// A call. Its number chooses among the listeners, streams or sockets that are open.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Step {
    Listen(IpAddr),
    CloseListener(usize),
    Connect(IpAddr),
    Accept(usize),
    Write(usize),
    ReadOneByte(usize),
    /// Reads until the stream waits, ends or fails.
    ReadAll(usize),
    Shutdown(usize),
    /// Closes the stream through another handle, and keeps this one.
    Close(usize),
    Reset(usize),
    Drop(usize),
    /// Binds a UDP socket to the program's port, or to a free one.
    Bind {
        ip: IpAddr,
        is_ephemeral: bool,
    },
    /// Sends from a socket to the program's port.
    Send(usize, IpAddr),
    /// Receives a datagram, and replies to its sender.
    Echo(usize),
    CloseSocket(usize),
}

type Network<P> = <P as Providers>::Network;

struct State<P: Providers> {
    world: P,
    patience: Option<Duration>,
    port: u16,
    listeners: Vec<<Network<P> as NetworkProvider>::TcpListener>,
    streams: Vec<<Network<P> as NetworkProvider>::TcpStream>,
    sockets: Vec<<Network<P> as NetworkProvider>::UdpSocket>,
}

impl crate::Step for Step {
    fn draw(random: &SeededRandom) -> Vec<Self> {
        let of = |ips: &[IpAddr]| ips[random.random_range(0..if *HAS_DUAL_STACK { ips.len() } else { 1 })];
        let (local, target, number) = (|| of(&LOCAL), || of(&TARGETS), || random.random_range(0..6_usize));
        let kind = random.random_range(0..4);
        let mut steps = match kind {
            0 | 1 => vec![Self::Listen(LOCAL[0]), Self::Connect(LOCAL[0]), Self::Accept(0)],
            _ => Vec::new(),
        };
        let choices = [0..11, 0..13, 9..15, 15..22][kind].clone();
        steps.extend((0..random.random_range(4..16)).map(|_| match random.random_range(choices.clone()) {
            0..3 => Self::Write(number()),
            3 => Self::ReadOneByte(number()),
            4 | 5 => Self::ReadAll(number()),
            6 => Self::Shutdown(number()),
            7 => Self::Close(number()),
            8 => Self::Reset(number()),
            9 => Self::Drop(number()),
            10 => Self::Accept(number()),
            11 | 13 => Self::Connect(target()),
            12 => Self::CloseListener(number()),
            14 => Self::Listen(local()),
            15 | 16 => Self::Bind { ip: local(), is_ephemeral: random.random_range(0..3) == 0 },
            17 | 18 => Self::Send(number(), target()),
            19 | 20 => Self::Echo(number()),
            _ => Self::CloseSocket(number()),
        }));
        steps
    }

    async fn run<P: Providers>(world: P, steps: Vec<Self>, patience: Option<Duration>) -> Vec<String> {
        let (_reservation, port) = reserve_port();
        let mut state =
            State { world, patience, port, listeners: Vec::new(), streams: Vec::new(), sockets: Vec::new() };
        let mut results = Vec::new();
        for step in steps {
            results.push(state.perform(step).await.unwrap_or_default());
            state.unless_it_waits(std::future::pending::<()>()).await;
        }
        results
    }
}

impl<P: Providers> State<P> {
    /// Returns `None` if the step has nothing to act on.
    async fn perform(&mut self, step: Step) -> Option<String> {
        let (network, port) = (self.world.network().clone(), self.port);
        // Ephemeral ports differ between the implementations.
        let show = move |address: SocketAddr| (address.ip(), address.port() == port);
        let addresses = |stream: &<Network<P> as NetworkProvider>::TcpStream| -> io::Result<_> {
            Ok((show(stream.local_addr()?), show(stream.peer_addr()?)))
        };
        Some(match step {
            Step::Listen(ip) => {
                describe(network.bind((ip, port).into()).await.map(|it| self.listeners.push(it)))
            }
            Step::CloseListener(number) => describe(remove(&mut self.listeners, number)?.close().await),
            Step::Connect(ip) => describe(network.connect((ip, port).into()).await.and_then(|stream| {
                self.streams.push(stream.clone());
                addresses(&stream)
            })),
            Step::Accept(number) => {
                let accepted = self.unless_it_waits(pick(&self.listeners, number)?.accept()).await?;
                describe(accepted.map(|(stream, peer)| {
                    let local = stream.local_addr().ok().map(show);
                    self.streams.push(stream);
                    (local, show(peer))
                }))
            }
            Step::Write(number) => describe(pick(&self.streams, number)?.write_all("abc").await.0),
            Step::ReadOneByte(number) => {
                let (read, bytes) =
                    self.unless_it_waits(pick(&self.streams, number)?.read(vec![0; 1])).await?;
                describe(read.map(|count| bytes[..count].to_vec()))
            }
            Step::ReadAll(number) => {
                let (stream, mut total) = (pick(&self.streams, number)?, 0);
                loop {
                    match self.unless_it_waits(stream.read(vec![0; 100])).await {
                        Some((Ok(count @ 1..), _)) => total += count,
                        Some((end, _)) => break format!("{total} bytes, {}", describe(end)),
                        None => break format!("{total} bytes"),
                    }
                }
            }
            Step::Shutdown(number) => describe(pick(&self.streams, number)?.shutdown().await),
            Step::Close(number) => describe(pick(&self.streams, number)?.clone().close().await),
            Step::Reset(number) => describe(remove(&mut self.streams, number)?.reset().await),
            Step::Drop(number) => describe(Ok(drop(remove(&mut self.streams, number)?))),
            Step::Bind { ip, is_ephemeral } => {
                let socket = network.bind_udp((ip, if is_ephemeral { 0 } else { port }).into()).await;
                describe(socket.map(|socket| self.sockets.push(socket)))
            }
            Step::Send(number, ip) => {
                let target = self.own_address((ip, port).into())?;
                describe(pick(&self.sockets, number)?.send_to("ping", target).await.0)
            }
            Step::Echo(number) => {
                let socket = pick(&self.sockets, number)?;
                match self.unless_it_waits(socket.recv_from(vec![0; 9])).await? {
                    (Ok((count, sender)), _) => {
                        let reply = match self.own_address(sender) {
                            Some(sender) => describe(socket.send_to("reply", sender).await.0),
                            None => String::new(),
                        };
                        format!("{count} bytes from {:?}, {reply}", show(sender))
                    }
                    (failed, _) => describe(failed),
                }
            }
            Step::CloseSocket(number) => describe(remove(&mut self.sockets, number)?.close().await),
        })
    }

    /// Returns `target` if one of the program's UDP sockets has it. Another process could have any other address.
    fn own_address(&self, target: SocketAddr) -> Option<SocketAddr> {
        let ip = target.ip().to_canonical();
        let covers = |own: IpAddr| own == ip || own.is_unspecified() && (own.is_ipv6() || ip.is_ipv4());
        let mut addresses = self.sockets.iter().map(|socket| socket.local_addr().unwrap());
        addresses.any(|own| own.port() == target.port() && covers(own.ip())).then_some(target)
    }

    async fn unless_it_waits<T>(&self, call: impl Future<Output = T>) -> Option<T> {
        if let Some(patience) = self.patience {
            return self.world.time().timeout(patience, call).await.ok();
        }
        let mut call = pin!(call);
        for _ in 0..TURNS {
            if let Poll::Ready(output) = std::future::poll_fn(|cx| Poll::Ready(call.as_mut().poll(cx))).await
            {
                return Some(output);
            }
            self.world.task().yield_now().await;
        }
        None
    }
}

/// Binds a TCP socket that does not listen. No other process then gets its port, but the program can listen there.
fn reserve_port() -> (OwnedFd, u16) {
    let (family, ip) =
        if *HAS_DUAL_STACK { (AddressFamily::INET6, LOCAL[3]) } else { (AddressFamily::INET, LOCAL[0]) };
    let socket = rustix::net::socket(family, SocketType::STREAM, None).unwrap();
    rustix::net::bind(&socket, &SocketAddr::new(ip, 0)).unwrap();
    sockopt::set_socket_reuseaddr(&socket, true).unwrap();
    let address = SocketAddr::try_from(rustix::net::getsockname(&socket).unwrap()).unwrap();
    (socket, address.port())
}

static HAS_DUAL_STACK: LazyLock<bool> = LazyLock::new(|| dual_stack().inspect_err(skip).is_ok());
const LOCAL: [IpAddr; 4] = [
    IpAddr::V4(Ipv4Addr::LOCALHOST),
    IpAddr::V4(Ipv4Addr::UNSPECIFIED),
    IpAddr::V6(Ipv6Addr::LOCALHOST),
    IpAddr::V6(Ipv6Addr::UNSPECIFIED),
];
const TARGETS: [IpAddr; 3] = [LOCAL[0], LOCAL[2], IpAddr::V6(Ipv4Addr::LOCALHOST.to_ipv6_mapped())];
const TURNS: usize = 4;
