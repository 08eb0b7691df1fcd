//! Socket options: socket(7), ip(7), ipv6(7), tcp(7) and udp(7).

use std::collections::BTreeMap;
use std::time::Duration;

use libc::{IPPROTO_IP, IPPROTO_IPV6, IPPROTO_TCP, SOL_SOCKET, SOL_UDP};

use super::info::SEGMENT_BYTES;
use super::{Family, State};
use crate::kernel::files::{FileId, Files};
use crate::wire::{Errno, Operation};

/// A level and a name.
type Name = (i32, i32);

#[derive(Clone, Debug)]
pub(super) struct Options {
    family: Family,
    is_stream: bool,
    /// The options of type `int` that the program has set.
    numbers: BTreeMap<Name, i32>,
    /// `SO_SNDTIMEO` and `SO_RCVTIMEO`.
    timeouts: [Option<Duration>; 2],
    /// `SO_LINGER`: whether it is on, and its seconds.
    linger: [i32; 2],
    /// Whether its listener was closed before it accepted this socket.
    is_orphan: bool,
    /// Whether the stream has the type `SOCK_SEQPACKET`.
    pub(super) has_boundaries: bool,
}

/// The values that an option of type `int` can have.
enum Range {
    Flag,
    Any,
    Within(i32, i32),
    /// Linux doubles the value, and keeps it between this minimum and `net.core.rmem_max`.
    Buffer(i32),
    /// Nodes behave as with the default, and support no other value.
    Default,
}

impl Options {
    pub(super) fn new(family: Family, is_stream: bool) -> Self {
        Self {
            family,
            is_stream,
            numbers: BTreeMap::new(),
            timeouts: [None; 2],
            linger: [0; 2],
            is_orphan: false,
            has_boundaries: false,
        }
    }

    /// The range and the default of an option of type `int`. `None` if nodes do not have it.
    fn describe(&self, name: Name) -> Option<(Range, i32)> {
        let buffer =
            if self.is_stream && self.family != Family::Unix { TCP_BUFFER_BYTES } else { BUFFER_BYTES };
        Some(match name {
            (SOL_SOCKET, libc::SO_RCVBUF) => (Range::Buffer(2304), buffer),
            (SOL_SOCKET, libc::SO_SNDBUF) => (Range::Buffer(4608), buffer),
            (IPPROTO_IP, libc::IP_TOS) | (SOL_UDP, libc::UDP_SEGMENT) => (Range::Within(0, 65_535), 0),
            (IPPROTO_IPV6, libc::IPV6_TCLASS) => (Range::Within(-1, 255), 0),
            (IPPROTO_TCP, libc::TCP_KEEPIDLE) => (Range::Within(1, 32_767), 7200),
            (IPPROTO_TCP, libc::TCP_KEEPINTVL) => (Range::Within(1, 32_767), 75),
            (IPPROTO_TCP, libc::TCP_KEEPCNT) => (Range::Within(1, 127), 9),
            (IPPROTO_TCP, libc::TCP_USER_TIMEOUT) => (Range::Within(0, i32::MAX), 0),
            // With `IP_FREEBIND`, a bind to a foreign address still fails, so the program notices. The options from
            // `IPV6_DONTFRAG` on concern the size, timing and route of packets. No value gives a program a guarantee.
            (
                SOL_SOCKET,
                libc::SO_REUSEADDR | libc::SO_REUSEPORT | libc::SO_KEEPALIVE | libc::SO_BROADCAST,
            )
            | (
                IPPROTO_IP,
                libc::IP_PKTINFO | libc::IP_RECVTOS | libc::IP_RECVTTL | libc::IP_RECVERR | libc::IP_FREEBIND,
            )
            | (
                IPPROTO_IPV6,
                libc::IPV6_V6ONLY
                | libc::IPV6_RECVPKTINFO
                | libc::IPV6_RECVTCLASS
                | libc::IPV6_RECVHOPLIMIT
                | libc::IPV6_RECVERR
                | libc::IPV6_FREEBIND
                | libc::IPV6_DONTFRAG,
            )
            | (IPPROTO_TCP, libc::TCP_NODELAY | libc::TCP_CORK)
            | (SOL_UDP, libc::UDP_GRO) => (Range::Flag, 0),
            (IPPROTO_TCP, libc::TCP_QUICKACK)
            | (IPPROTO_IP, libc::IP_MULTICAST_LOOP)
            | (IPPROTO_IPV6, libc::IPV6_MULTICAST_LOOP) => (Range::Flag, 1),
            (SOL_SOCKET, libc::SO_PRIORITY | libc::SO_BUSY_POLL)
            | (IPPROTO_TCP, libc::TCP_DEFER_ACCEPT | libc::TCP_FASTOPEN | libc::TCP_NOTSENT_LOWAT) => {
                (Range::Any, 0)
            }
            (IPPROTO_IP, libc::IP_MTU_DISCOVER) | (IPPROTO_IPV6, libc::IPV6_MTU_DISCOVER) => {
                (Range::Within(0, 5), 1)
            }
            (IPPROTO_IP, libc::IP_TTL) | (IPPROTO_IPV6, libc::IPV6_UNICAST_HOPS) => {
                (Range::Within(1, 255), 64)
            }
            (IPPROTO_IP, libc::IP_MULTICAST_TTL) | (IPPROTO_IPV6, libc::IPV6_MULTICAST_HOPS) => {
                (Range::Within(0, 255), 1)
            }
            _ => return Self::describe_rare(name),
        })
    }

    /// The same for options that programs mostly read.
    fn describe_rare(name: Name) -> Option<(Range, i32)> {
        Some(match name {
            // These concern only packets.
            (IPPROTO_TCP, libc::TCP_MAXSEG) => (Range::Within(0, 32_767), 536),
            (IPPROTO_TCP, libc::TCP_WINDOW_CLAMP) => (Range::Any, 0),
            (IPPROTO_TCP, libc::TCP_LINGER2) => (Range::Any, 60),
            (SOL_SOCKET, libc::SO_INCOMING_CPU) => (Range::Any, -1),
            // No socket can send urgent data.
            (SOL_SOCKET, libc::SO_OOBINLINE)
            | (IPPROTO_IP, libc::IP_BIND_ADDRESS_NO_PORT)
            | (IPPROTO_TCP, libc::TCP_THIN_LINEAR_TIMEOUTS) => (Range::Flag, 0),
            (SOL_SOCKET, libc::SO_RCVLOWAT | libc::SO_SNDLOWAT)
            | (IPPROTO_IP, libc::IP_MULTICAST_ALL)
            | (IPPROTO_IPV6, libc::IPV6_MULTICAST_ALL) => (Range::Default, 1),
            (IPPROTO_TCP, libc::TCP_SYNCNT) => (Range::Default, 6),
            (
                SOL_SOCKET,
                libc::SO_DEBUG
                | libc::SO_DONTROUTE
                | libc::SO_MARK
                | libc::SO_PASSCRED
                | libc::SO_TIMESTAMP
                | libc::SO_TIMESTAMPNS
                | libc::SO_INCOMING_NAPI_ID,
            )
            | (IPPROTO_IP, libc::IP_RECVOPTS | libc::IP_TRANSPARENT)
            | (IPPROTO_IPV6, libc::IPV6_TRANSPARENT)
            | (IPPROTO_TCP, libc::TCP_FASTOPEN_CONNECT)
            | (SOL_UDP, libc::UDP_CORK) => (Range::Default, 0),
            _ => return None,
        })
    }

    /// Checks that the socket has the protocol of this level.
    fn check_level(&self, level: i32) -> Result<(), Errno> {
        match level {
            SOL_SOCKET => Ok(()),
            _ if self.family == Family::Unix => Err(libc::EOPNOTSUPP),
            _ if self.family == Family::Netlink => Err(libc::ENOPROTOOPT),
            IPPROTO_TCP if !self.is_stream => Err(libc::ENOPROTOOPT),
            SOL_UDP if self.is_stream => Err(libc::ENOPROTOOPT),
            IPPROTO_IPV6 if self.family == Family::V4 => Err(libc::ENOPROTOOPT),
            _ => Ok(()),
        }
    }

    fn number(&self, name: Name) -> i32 {
        self.numbers.get(&name).copied().or_else(|| Some(self.describe(name)?.1)).unwrap_or(0)
    }

    fn count(&self, name: Name) -> u32 {
        self.number(name).max(0).cast_unsigned()
    }

    pub(super) fn send_bytes(&self) -> usize {
        self.count((SOL_SOCKET, libc::SO_SNDBUF)) as usize
    }

    pub(super) fn receive_bytes(&self) -> usize {
        self.count((SOL_SOCKET, libc::SO_RCVBUF)) as usize
    }

    pub(super) fn is_v6_only(&self) -> bool {
        self.number((IPPROTO_IPV6, libc::IPV6_V6ONLY)) != 0
    }

    /// Whether an unconnected socket gets errors too. A read of their queue, by `MSG_ERRQUEUE`, is unsupported.
    pub(super) fn receives_errors(&self) -> bool {
        self.number((IPPROTO_IP, libc::IP_RECVERR)) != 0
            || self.number((IPPROTO_IPV6, libc::IPV6_RECVERR)) != 0
    }

    pub(super) fn may_broadcast(&self) -> bool {
        self.number((SOL_SOCKET, libc::SO_BROADCAST)) != 0
    }

    pub(super) fn reuse(&self) -> super::time_wait::Reuse {
        [libc::SO_REUSEADDR, libc::SO_REUSEPORT].map(|option| self.number((SOL_SOCKET, option)) != 0)
    }

    pub(super) fn shares_port(&self) -> bool {
        self.number((SOL_SOCKET, libc::SO_REUSEPORT)) != 0
            || (!self.is_stream && self.number((SOL_SOCKET, libc::SO_REUSEADDR)) != 0)
    }

    pub(super) fn traffic_class(&self, is_v4: bool) -> u8 {
        self.count(if is_v4 { (IPPROTO_IP, libc::IP_TOS) } else { (IPPROTO_IPV6, libc::IPV6_TCLASS) })
            .to_le_bytes()[0]
    }

    pub(super) fn hop_limit(&self, is_v4: bool) -> u8 {
        self.count(if is_v4 { (IPPROTO_IP, libc::IP_TTL) } else { (IPPROTO_IPV6, libc::IPV6_UNICAST_HOPS) })
            .to_le_bytes()[0]
    }

    fn timeout(&self, is_receive: bool) -> Option<Duration> {
        self.timeouts[usize::from(is_receive)]
    }

    pub(super) fn resets_at_close(&self) -> bool {
        self.is_orphan || (self.linger == [1, 0] && self.family != Family::Unix)
    }

    pub(super) fn reset_at_close(&mut self) {
        self.is_orphan = true;
    }

    pub(super) fn user_timeout(&self) -> Option<Duration> {
        let millis = self.count((IPPROTO_TCP, libc::TCP_USER_TIMEOUT));
        (millis > 0).then(|| Duration::from_millis(millis.into()))
    }

    /// The time after which the keep-alive gives up on a silent peer.
    fn keep_alive(&self) -> Option<Duration> {
        let [idle, interval, probes] = [libc::TCP_KEEPIDLE, libc::TCP_KEEPINTVL, libc::TCP_KEEPCNT]
            .map(|name| self.count((IPPROTO_TCP, name)));
        let after = |probes: u32| Duration::from_secs((idle + interval * probes).into());
        let limit = self.user_timeout().map_or(after(probes), |timeout| timeout.max(after(1)));
        (self.number((SOL_SOCKET, libc::SO_KEEPALIVE)) != 0).then_some(limit)
    }
}

impl Files {
    /// getsockopt(2). `None` if nodes do not have the option.
    pub fn option(&mut self, id: FileId, name: Name) -> Result<Option<Vec<u8>>, Errno> {
        let is_listening = self.is_listening(id);
        let socket = self.socket(id)?;
        let options = &socket.options;
        options.check_level(name.0)?;
        let number = match name {
            (SOL_SOCKET, libc::SO_ERROR) => socket.error.take().unwrap_or(0),
            (SOL_SOCKET, libc::SO_ACCEPTCONN) => is_listening.into(),
            (SOL_SOCKET, libc::SO_TYPE) if options.has_boundaries => libc::SOCK_SEQPACKET,
            (SOL_SOCKET, libc::SO_TYPE) if options.is_stream => libc::SOCK_STREAM,
            (SOL_SOCKET, libc::SO_TYPE) => libc::SOCK_DGRAM,
            (SOL_SOCKET, libc::SO_DOMAIN) => match options.family {
                Family::V4 => libc::AF_INET,
                Family::V6 => libc::AF_INET6,
                Family::Unix => libc::AF_UNIX,
                Family::Netlink => libc::AF_NETLINK,
            },
            (SOL_SOCKET, libc::SO_PROTOCOL) if options.family == Family::Unix => 0,
            (SOL_SOCKET, libc::SO_PROTOCOL) if options.is_stream => IPPROTO_TCP,
            (SOL_SOCKET, libc::SO_PROTOCOL) => libc::IPPROTO_UDP,
            (SOL_SOCKET, libc::SO_LINGER) => return Ok(Some(options.linger.map(i32::to_ne_bytes).concat())),
            (SOL_SOCKET, libc::SO_RCVTIMEO | libc::SO_SNDTIMEO) => {
                let time = options.timeout(name.1 == libc::SO_RCVTIMEO).unwrap_or_default();
                return Ok(Some(
                    [time.as_secs(), time.subsec_micros().into()].map(u64::to_ne_bytes).concat(),
                ));
            }
            (SOL_SOCKET, libc::SO_PEERCRED) => {
                let ids =
                    socket.credentials.map_or([0, u32::MAX, u32::MAX], |(id, it)| [id, it.user, it.group]);
                return Ok(Some(ids.map(u32::to_ne_bytes).concat()));
            }
            (IPPROTO_TCP, libc::TCP_INFO) => return Ok(Some(socket.tcp_info())),
            (IPPROTO_TCP, libc::TCP_CONGESTION) => return Ok(Some(format!("{:\0<16}", "cubic").into())),
            (IPPROTO_TCP, libc::TCP_MAXSEG) if matches!(socket.state, State::Connected(_)) => {
                SEGMENT_BYTES.into()
            }
            // No address is translated, and no packet has IP options.
            (IPPROTO_IP | IPPROTO_IPV6, libc::SO_ORIGINAL_DST) => return Err(libc::ENOENT),
            (IPPROTO_IP, libc::IP_OPTIONS) | (SOL_SOCKET, libc::SO_BINDTODEVICE) => {
                return Ok(Some(Vec::new()));
            }
            _ if options.describe(name).is_some() => options.number(name),
            _ => return Ok(None),
        };
        Ok(Some(number.to_ne_bytes().to_vec()))
    }

    /// setsockopt(2). Returns whether nodes have the option with this value.
    pub fn set_option(&mut self, id: FileId, name: Name, value: &[u8]) -> Result<bool, Errno> {
        let socket = self.socket(id)?;
        let options = &mut socket.options;
        options.check_level(name.0)?;
        let int = |index: usize| {
            value.as_chunks().0.get(index).copied().map(i32::from_ne_bytes).ok_or(libc::EINVAL)
        };
        let long = |index: usize| {
            value.as_chunks().0.get(index).copied().map(u64::from_ne_bytes).ok_or(libc::EINVAL)
        };
        match name {
            (SOL_SOCKET, libc::SO_LINGER) => options.linger = [(int(0)? != 0).into(), int(1)?],
            (SOL_SOCKET, libc::SO_RCVTIMEO | libc::SO_SNDTIMEO) => {
                let time = Duration::from_secs(long(0)?).saturating_add(Duration::from_micros(long(1)?));
                options.timeouts[usize::from(name.1 == libc::SO_RCVTIMEO)] =
                    (!time.is_zero()).then_some(time);
            }
            (IPPROTO_IPV6, libc::IPV6_V6ONLY) if socket.local.is_some() => return Err(libc::EINVAL),
            _ => {
                let Some((range, default)) = options.describe(name) else { return Ok(false) };
                // The options of IPv4 also take a single byte.
                let number = if let (IPPROTO_IP, &[byte]) = (name.0, value) { byte.into() } else { int(0)? };
                let number = match range {
                    Range::Flag => (number != 0).into(),
                    Range::Any => number,
                    Range::Within(least, most) if (least..=most).contains(&number) => number,
                    Range::Within(_, 255) if number == -1 => default,
                    Range::Within(..) => return Err(libc::EINVAL),
                    Range::Buffer(least) => (number.clamp(0, BUFFER_BYTES) * 2).max(least),
                    Range::Default => return Ok(number == default),
                };
                options.numbers.insert(name, number);
            }
        }
        if name == (IPPROTO_TCP, libc::TCP_DEFER_ACCEPT) && self.int_option(id, name) > 0 {
            self.network.warnings.push(DEFER_ACCEPT_WARNING);
        }
        if name == (SOL_SOCKET, libc::SO_KEEPALIVE) || (name.0 == IPPROTO_TCP && name.1 != libc::TCP_NODELAY)
        {
            self.apply_timeouts(id);
        }
        Ok(true)
    }

    /// An option of type `int`. 0 if the file is no socket.
    pub fn int_option(&self, id: FileId, name: Name) -> i32 {
        self.find_socket(id).map_or(0, |socket| socket.options.number(name))
    }

    /// The longest time that a call may wait to receive, or to send.
    pub fn timeout(&self, id: FileId, is_receive: bool) -> Option<Duration> {
        self.find_socket(id)?.options.timeout(is_receive)
    }

    /// The longest time that the last close(2) of a socket waits for its unsent bytes.
    pub fn linger(&self, id: FileId) -> Option<Duration> {
        let [is_on, seconds] = self.find_socket(id)?.options.linger;
        let lingers = is_on != 0 && seconds != 0 && self.open[&id].references == 1;
        lingers.then(|| Duration::from_secs(seconds.cast_unsigned().into()))
    }

    /// Passes the limits for a silent peer to the node.
    pub(super) fn apply_timeouts(&mut self, id: FileId) {
        let socket = self.existing_socket(id);
        let State::Connected(connection) = &socket.state else { return };
        let Some(handle) = connection.handle() else { return };
        let (keep_alive, user_timeout) = (socket.options.keep_alive(), socket.options.user_timeout());
        self.requests.push(handle, Operation::SetKeepAlive(keep_alive));
        if let Some(timeout) = user_timeout {
            self.requests.push(handle, Operation::SetUserTimeout(timeout));
        }
    }
}

const TCP_BUFFER_BYTES: i32 = 128 * 1024;
/// `net.core.rmem_default` and `net.core.rmem_max` of Linux.
const BUFFER_BYTES: i32 = 212_992;
const DEFER_ACCEPT_WARNING: &str =
    "TCP_DEFER_ACCEPT has no effect: on Linux, accept waits for the client's first bytes";
