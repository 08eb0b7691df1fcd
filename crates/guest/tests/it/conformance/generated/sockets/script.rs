//! Draws and performs the calls of a client and a server. After each call, both record the readiness of their sockets.
//!
//! On Linux, the calls reach only this program's sockets: it holds each of its ports until the sequence ends.

// The tests of another package include this file by its path.
#[path = "raw.rs"]
mod raw;

use std::fmt::{Debug, Write};
use std::mem::MaybeUninit;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, UdpSocket};
use std::os::fd::OwnedFd;
use std::sync::LazyLock;
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use rustix::event::{PollFd, PollFlags, epoll, poll};
use rustix::io::{Errno, ioctl_fionbio, ioctl_fionread};
use rustix::net::{
    self, AddressFamily, RecvFlags, SendFlags, Shutdown, SocketAddrAny, SocketAddrUnix, SocketFlags,
    SocketType, sockopt,
};
use rustix::thread::{CpuSet, sched_getcpu, sched_setaffinity};
use rustix::time::Timespec;
use samestep_provider_traits::{RandomProvider, SeededRandom};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Tcp,
    Tcp6,
    /// The server listens on an IPv6 socket, and the client has an IPv4 socket.
    TcpMapped,
    Udp,
    Udp6,
    UnixStream,
    UnixPackets,
    UnixDatagrams,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    Client,
    Server,
}

/// Each step has the kind of its sequence, so that shrinking can remove any step.
#[derive(Clone, Copy)]
pub(crate) struct Step(Kind, Side, Call);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Call {
    /// A stream's server accepts instead.
    Connect {
        blocks: bool,
    },
    Disconnect,
    Send {
        bytes: usize,
        signals: bool,
    },
    Write(usize),
    /// Sends a datagram to the address of the other side.
    SendTo(usize),
    Receive {
        bytes: usize,
        peeks: bool,
    },
    Read(usize),
    Shutdown(Shutdown),
    Linger(Option<u64>),
    Close,
    /// Writes, may shut down, and closes, all before the other side can receive a byte.
    WriteAndClose {
        shuts_down: bool,
    },
    CloseListener,
    TakeError,
    Addresses,
}

/// The place in which this process runs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Place {
    Linux,
    OneNode,
    /// A kernel that performs the steps of one side. The addresses are those of both sides.
    Apart(Side, [IpAddr; 2]),
}

pub(crate) const LOOPBACKS: [IpAddr; 2] = [IpAddr::V4(Ipv4Addr::LOCALHOST); 2];

impl Side {
    pub(crate) const BOTH: [Self; 2] = [Self::Client, Self::Server];
}

impl Debug for Step {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:?}{:?} by {:?}", self.0, self.2, self.1)
    }
}

impl Kind {
    fn socket_type(self) -> SocketType {
        match self {
            Self::Tcp | Self::Tcp6 | Self::TcpMapped | Self::UnixStream => SocketType::STREAM,
            Self::Udp | Self::Udp6 | Self::UnixDatagrams => SocketType::DGRAM,
            Self::UnixPackets => SocketType::SEQPACKET,
        }
    }

    fn is_tcp(self) -> bool {
        matches!(self, Self::Tcp | Self::Tcp6 | Self::TcpMapped)
    }

    fn is_unix(self) -> bool {
        matches!(self, Self::UnixStream | Self::UnixPackets | Self::UnixDatagrams)
    }
}

/// Draws a sequence. If it `stays_connected`, it only uses and ends one connection.
pub(crate) fn draw(random: &SeededRandom, kinds: &[Kind], stays_connected: bool) -> Vec<Step> {
    fn pick<T: Copy>(random: &SeededRandom, items: &[T]) -> T {
        items[random.random_range(0..items.len())]
    }
    let kind = pick(random, kinds);
    let connect = || Call::Connect { blocks: random.random() };
    let length = || pick(random, &[0, 1, 3, 3, 3, 8]);
    let mut steps = vec![Step(kind, Side::Client, connect())];
    steps.retain(|_| stays_connected || random.random_bool(0.9));
    for _ in 0..random.random_range(3..STEPS_MAX - 1) {
        let call = match random.random_range(0..if stays_connected { 26 } else { 31 }) {
            0..3 => Call::Send { bytes: length(), signals: random.random() },
            3..5 => Call::Write(length()),
            5..7 if kind.socket_type() == SocketType::DGRAM => Call::SendTo(length()),
            5..7 => Call::Write(2),
            7..11 => Call::Receive { bytes: length(), peeks: random.random_bool(0.2) },
            11..13 => Call::Read(length()),
            13..18 => Call::Shutdown(pick(random, &[Shutdown::Read, Shutdown::Write, Shutdown::Both])),
            18..20 => Call::Linger(pick(random, &[None, Some(0), Some(0), Some(0), Some(5)])),
            20..22 => Call::Close,
            22 => Call::WriteAndClose { shuts_down: random.random() },
            23 => Call::TakeError,
            24..26 => Call::Addresses,
            26..29 => connect(),
            29 => Call::Disconnect,
            _ => Call::CloseListener,
        };
        let side = if call == Call::CloseListener { Side::Server } else { pick(random, &Side::BOTH) };
        steps.push(Step(kind, side, call));
    }
    let accepts_at = if random.random_bool(0.8) { 1 } else { random.random_range(1..steps.len()) };
    steps.insert(accepts_at, Step(kind, Side::Server, connect()));
    steps
}

/// Performs the sequence with this index in its process, and records the client's lines before the server's.
pub(crate) fn perform(steps: &[Step], place: Place, index: usize, record: &mut dyn FnMut(usize, &str)) {
    let Some(&Step(mut kind, ..)) = steps.first() else { return record(0, "no steps") };
    if place == Place::Linux && !*HAS_IPV6 && matches!(kind, Kind::Tcp6 | Kind::TcpMapped | Kind::Udp6) {
        // The results do not name the family, so IPv4 can judge them.
        kind = if kind.is_tcp() { Kind::Tcp } else { Kind::Udp };
    }
    let mut clock = Clock::new(place, index);
    let setup = Setup::new(kind, place, index);
    let is_here = |side: &Side| !matches!(place, Place::Apart(own, _) if own != *side);
    let mut ends: Vec<_> =
        Side::BOTH.into_iter().filter(is_here).map(|side| End::new(&setup, side)).collect();
    for (number, &Step(_, side, call)) in steps.iter().enumerate() {
        clock.settle();
        let result = ends.iter_mut().find(|end| end.side == side).map(|end| end.call(call, number));
        let signal = if raw::take_sigpipe() { " SIGPIPE" } else { "" };
        clock.settle();
        for end in &mut ends {
            let result = result.as_ref().filter(|_| end.side == side).map(|it| format!("{it}{signal}, "));
            record(number, &(result.unwrap_or_default() + &end.observe()));
        }
    }
    clock.settle();
    for end in &ends {
        // The host keeps no port in `TIME_WAIT`.
        end.socket.iter().for_each(|it| _ = sockopt::set_socket_linger(it, Some(Duration::ZERO)));
    }
}

/// Waits until all effects of a call have arrived.
enum Clock {
    /// Loopback queues its packets on the CPU that sends them. A datagram that follows them shows that they have arrived.
    Echo(UdpSocket),
    /// All kernels follow one timetable.
    Slots(Instant),
}

impl Clock {
    fn new(place: Place, index: usize) -> Self {
        static START: LazyLock<Instant> = LazyLock::new(|| {
            raw::catch_sigpipe();
            Instant::now()
        });
        let start = *START + SLOT * u32::try_from(1 + index * (2 * STEPS_MAX + 2)).unwrap();
        if place != Place::Linux {
            thread::sleep(start - Instant::now());
            return Self::Slots(start);
        }
        let mut cpus = CpuSet::new();
        cpus.set(sched_getcpu());
        sched_setaffinity(None, &cpus).unwrap();
        let echo = UdpSocket::bind("127.0.0.1:0").unwrap();
        echo.connect(echo.local_addr().unwrap()).unwrap();
        Self::Echo(echo)
    }

    fn settle(&mut self) {
        match self {
            // A handshake has three packets, and a reset can follow.
            Self::Echo(echo) => {
                (0..4).for_each(|_| _ = echo.send(&[0]).and_then(|_| echo.recv(&mut [0])).unwrap());
            }
            Self::Slots(next) => {
                *next += SLOT;
                thread::sleep(*next - Instant::now());
            }
        }
    }
}

/// The addresses of a sequence.
struct Setup {
    kind: Kind,
    place: Place,
    /// The addresses of the client and the server. A stream's client does not bind its own.
    addresses: [SocketAddrAny; 2],
    /// On Linux, sockets that receive nothing, and keep other programs from the ports.
    _holders: Vec<OwnedFd>,
}

impl Setup {
    fn new(kind: Kind, place: Place, index: usize) -> Self {
        let mut holders = Vec::new();
        let addresses = Side::BOTH.map(|side| {
            if kind.is_unix() {
                let path = format!("{side:?}");
                _ = fs::remove_file(&path);
                return SocketAddrUnix::new(path).unwrap().into();
            }
            let ip = match place {
                Place::Apart(_, ips) => ips[side as usize],
                _ if matches!(kind, Kind::Tcp6 | Kind::Udp6) => Ipv6Addr::LOCALHOST.into(),
                _ => Ipv4Addr::LOCALHOST.into(),
            };
            if place != Place::Linux {
                return SocketAddr::new(ip, u16::try_from(1024 + 2 * index + side as usize).unwrap()).into();
            }
            let address = SocketAddrAny::from(SocketAddr::new(ip, 0));
            let holder = net::socket(address.address_family(), kind.socket_type(), None).unwrap();
            net::bind(&holder, &address).unwrap();
            sockopt::set_socket_reuseport(&holder, true).unwrap();
            let address = net::getsockname(&holder).unwrap();
            if !kind.is_tcp() {
                net::connect(&holder, &address).unwrap();
            }
            holders.push(holder);
            address
        });
        Self { kind, place, addresses, _holders: holders }
    }

    fn open(&self, family: AddressFamily) -> OwnedFd {
        let socket = net::socket_with(family, self.kind.socket_type(), SocketFlags::NONBLOCK, None).unwrap();
        if self.kind.is_tcp() {
            sockopt::set_tcp_nodelay(&socket, true).unwrap();
        }
        socket
    }

    fn open_bound(&self, side: Side) -> OwnedFd {
        let mut address = self.addresses[side as usize].clone();
        if self.kind == Kind::TcpMapped {
            let port = SocketAddr::try_from(address).unwrap().port();
            address = SocketAddr::new(Ipv4Addr::LOCALHOST.to_ipv6_mapped().into(), port).into();
        }
        let socket = self.open(address.address_family());
        if self.kind == Kind::TcpMapped {
            sockopt::set_ipv6_v6only(&socket, false).unwrap();
        }
        if self.place == Place::Linux && !self.kind.is_unix() {
            sockopt::set_socket_reuseport(&socket, true).unwrap();
        }
        net::bind(&socket, &address).unwrap();
        socket
    }

    /// The owner of an address, which is the same in each place.
    fn name(&self, address: Option<SocketAddrAny>) -> String {
        let Some(address) = address else { return "none".to_owned() };
        let Ok(internet) = SocketAddr::try_from(address.clone()) else {
            return format!(
                "{:?}",
                SocketAddrUnix::try_from(address).map(|it| it.path_bytes().map(<[u8]>::len))
            );
        };
        let [client, server] = self.addresses.clone().map(|it| SocketAddr::try_from(it).unwrap());
        match SocketAddr::new(internet.ip().to_canonical(), internet.port()) {
            it if it == server => "server".to_owned(),
            it if it == client || (self.kind.is_tcp() && it.ip() == client.ip() && it.port() != 0) => {
                "client".to_owned()
            }
            other => other.ip().to_string(),
        }
    }
}

/// The sockets of one side.
struct End<'a> {
    setup: &'a Setup,
    side: Side,
    socket: Option<OwnedFd>,
    listener: Option<OwnedFd>,
    /// Has an edge-triggered interest in `socket`.
    epoll: OwnedFd,
    /// The conditions of `socket` after the last step, and its unread bytes.
    seen: (PollFlags, u64),
}

impl<'a> End<'a> {
    fn new(setup: &'a Setup, side: Side) -> Self {
        let epoll = epoll::create(epoll::CreateFlags::empty()).unwrap();
        let mut end =
            Self { setup, side, socket: None, listener: None, epoll, seen: (PollFlags::empty(), 0) };
        if setup.kind.socket_type() == SocketType::DGRAM {
            end.adopt(setup.open_bound(side));
        } else if side == Side::Server {
            net::listen(end.listener.insert(setup.open_bound(side)), 64).unwrap();
        }
        end
    }

    fn adopt(&mut self, socket: OwnedFd) {
        let flags = epoll::EventFlags::from_bits_retain(CONDITIONS.bits().into()) | epoll::EventFlags::ET;
        epoll::add(&self.epoll, &socket, epoll::EventData::new_u64(0), flags).unwrap();
        self.socket = Some(socket);
        self.seen = (PollFlags::empty(), 0);
    }

    fn call(&mut self, call: Call, number: usize) -> String {
        let (setup, other) = (self.setup, &self.setup.addresses[1 - self.side as usize]);
        let is_stream = setup.kind.socket_type() != SocketType::DGRAM;
        match call {
            Call::Connect { .. } if is_stream && self.side == Side::Server => return self.accept(),
            Call::Connect { .. } if is_stream && self.socket.is_none() => {
                self.adopt(setup.open(other.address_family()));
            }
            Call::CloseListener => self.listener = None,
            Call::Close => self.socket = None,
            Call::WriteAndClose { shuts_down } => {
                let written = self.call(Call::Write(3), number);
                if let Some(socket) = self.socket.take().filter(|_| shuts_down) {
                    // The result depends on whether a reset has answered the write yet.
                    _ = net::shutdown(socket, Shutdown::Write);
                }
                return written;
            }
            _ => {}
        }
        let Some(socket) = &self.socket else { return "closed".to_owned() };
        let mut buffer = [b'a' + u8::try_from(number).unwrap(); 8];
        let text = |bytes: &[u8]| bytes.escape_ascii().to_string();
        match call {
            Call::Connect { blocks } => {
                ioctl_fionbio(socket, !blocks).unwrap();
                let result = net::connect(socket, other);
                ioctl_fionbio(socket, true).unwrap();
                show(result)
            }
            Call::Disconnect => show(net::connect_unspec(socket)),
            Call::Send { bytes, signals } => {
                let flags = if signals { SendFlags::empty() } else { SendFlags::NOSIGNAL };
                show(net::send(socket, &buffer[..bytes], flags))
            }
            Call::Write(bytes) => show(rustix::io::write(socket, &buffer[..bytes])),
            Call::SendTo(bytes) => show(net::sendto(socket, &buffer[..bytes], SendFlags::empty(), other)),
            Call::Receive { bytes, peeks } => {
                let flags = if peeks { RecvFlags::PEEK } else { RecvFlags::empty() };
                let result = net::recvfrom(socket, &mut buffer[..bytes], flags);
                show(result.map(|(count, _, source)| {
                    (text(&buffer[..count]), (!is_stream).then(|| setup.name(source)))
                }))
            }
            Call::Read(bytes) => {
                show(rustix::io::read(socket, &mut buffer[..bytes]).map(|count| text(&buffer[..count])))
            }
            Call::Shutdown(how) => show(net::shutdown(socket, how)),
            Call::Linger(seconds) => {
                show(sockopt::set_socket_linger(socket, seconds.map(Duration::from_secs)))
            }
            Call::TakeError => show(sockopt::socket_error(socket).unwrap()),
            Call::Addresses => show(
                net::getpeername(socket)
                    .map(|peer| [net::getsockname(socket).ok(), peer].map(|it| setup.name(it))),
            ),
            Call::Close | Call::WriteAndClose { .. } | Call::CloseListener => "done".to_owned(),
        }
    }

    fn accept(&mut self) -> String {
        let Some(listener) = &self.listener else { return "closed".to_owned() };
        show(net::acceptfrom_with(listener, SocketFlags::NONBLOCK).map(|(socket, peer)| {
            self.adopt(socket);
            self.setup.name(peer)
        }))
    }

    /// The readiness of the sockets. epoll must report each new condition and each arrival of bytes, and may report more.
    fn observe(&mut self) -> String {
        let mut text = format!("{:?}", self.side).to_lowercase();
        if self.listener.as_ref().is_some_and(|listener| !conditions(listener).is_empty()) {
            text += " can accept";
        }
        let Some(socket) = &self.socket else { return text };
        if self.setup.kind.is_tcp() {
            // A delayed acknowledgement would arrive at a time of its own.
            sockopt::set_tcp_quickack(socket, true).unwrap();
        }
        let now = (conditions(socket), ioctl_fionread(socket).unwrap());
        let before = std::mem::replace(&mut self.seen, now);
        let mut events = [MaybeUninit::uninit()];
        let (events, _) = epoll::wait(&self.epoll, &mut events, Some(&Timespec::default())).unwrap();
        let reported = events.first().map(|event| { event.flags }.bits());
        let names: Vec<_> = now.0.iter_names().map(|(name, _)| name).collect();
        write!(text, " {} with {}", names.join("|"), now.1).unwrap();
        let has_news = !before.0.contains(now.0)
            || (now.1 > before.1 && self.setup.kind.socket_type() != SocketType::DGRAM);
        if has_news && reported != Some(now.0.bits().into()) {
            write!(text, ", but epoll has {reported:?}").unwrap();
        }
        text
    }
}

fn conditions(socket: &OwnedFd) -> PollFlags {
    let mut polled = [PollFd::new(socket, CONDITIONS)];
    poll(&mut polled, Some(&Timespec::default())).unwrap();
    polled[0].revents()
}

fn show(result: Result<impl Debug, Errno>) -> String {
    match result {
        Ok(value) => format!("Ok {value:?}"),
        Err(errno) => format!("{:?}({})", io::Error::from(errno).kind(), errno.raw_os_error()),
    }
}

static HAS_IPV6: LazyLock<bool> = LazyLock::new(|| TcpListener::bind("[::1]:0").is_ok());
const CONDITIONS: PollFlags = PollFlags::IN
    .union(PollFlags::OUT)
    .union(PollFlags::RDHUP)
    .union(PollFlags::RDNORM)
    .union(PollFlags::WRNORM);
const STEPS_MAX: usize = 16;
/// Far longer than a round trip, and than the difference between the starts of two programs.
const SLOT: Duration = Duration::from_millis(500);
