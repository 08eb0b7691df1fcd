//! Operations of a process on its node's sockets and files, and their outcomes.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use super::{DiskReply, DiskRequest, Errno, FileRequest, User};

/// A socket, an open file or a request at the node. The process gives the numbers, also for connections that it will
/// accept.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Handle(pub u64);

impl Handle {
    /// Takes the requests to the disk that have a path.
    pub const DISK: Self = Self(0);
}

/// A request to the node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operation {
    /// Listen on `address`, and with the same port on `also`. The outcome is [`Outcome::Bound`].
    Listen { address: SocketAddr, also: Vec<IpAddr> },
    /// Accept a connection of `listener` as this socket. The outcome is [`Outcome::Connected`].
    Accept { listener: Handle },
    /// Connect to an address, and give up after `timeout`. The outcome is [`Outcome::Connected`].
    Connect { address: SocketAddr, timeout: Option<Duration> },
    /// Receive the next bytes or datagram. The outcome is [`Outcome::Received`] or [`Outcome::Datagram`].
    Receive,
    /// Send bytes after all earlier ones. The outcome is [`Outcome::Sent`].
    Send {
        #[serde(with = "serde_bytes")]
        bytes: Vec<u8>,
    },
    /// Set the time for which the peer may be unreachable. `None` is no limit.
    SetKeepAlive(Option<Duration>),
    /// Set the time for which sent bytes may stay unacknowledged.
    SetUserTimeout(Duration),
    /// End the stream to the peer after all earlier bytes.
    Shutdown,
    /// Close the socket or file after all earlier operations.
    Close,
    /// Close the connection after all earlier bytes, so that the peer sees a reset.
    Reset,
    /// Like [`Self::Listen`], for datagrams.
    BindDatagrams { address: SocketAddr, also: Vec<IpAddr> },
    /// Send a datagram to `target`. The outcome is [`Outcome::Sent`].
    SendDatagram {
        target: SocketAddr,
        /// Whether to fail with `ECONNREFUSED` if no socket of this node has the address.
        detects_refusal: bool,
        #[serde(with = "serde_bytes")]
        bytes: Vec<u8>,
    },
    /// Find the addresses of a name. The outcome is [`Outcome::Addresses`].
    LookUp { name: String },
    /// Find the name of an address. The outcome is [`Outcome::Name`].
    ReverseLookUp(Option<IpAddr>),
    /// Ask the test. The outcome is [`Outcome::Response`].
    Request {
        #[serde(with = "serde_bytes")]
        bytes: Vec<u8>,
    },
    /// Ask the disk, as `user` if the node has several. The outcome is [`Outcome::Disk`], for `call`.
    Disk { call: Handle, request: DiskRequest, user: Option<User>, program: super::ProgramId },
    /// Ask the open file with this handle. The outcome is [`Outcome::Disk`], for `call`.
    File { call: Handle, request: FileRequest },
}

/// The result of an [`Operation`].
#[derive(Debug, Serialize, Deserialize)]
pub enum Outcome {
    Bound(Result<SocketAddr, Errno>),
    Connected(Result<Ends, Errno>),
    /// Empty at the end of the stream. A reset after that end follows without another [`Operation::Receive`].
    Received(Result<ByteBuf, Errno>),
    /// Number of bytes.
    Sent(Result<usize, Errno>),
    Datagram(Result<(SocketAddr, ByteBuf), Errno>),
    Addresses(Result<Vec<IpAddr>, Errno>),
    Name(Option<String>),
    /// `None` if the test takes no requests.
    Response(Option<ByteBuf>),
    Disk(Result<DiskReply, Errno>),
}

/// The addresses of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ends {
    pub local: SocketAddr,
    pub peer: SocketAddr,
}
