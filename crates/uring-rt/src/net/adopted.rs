//! Creates sockets from existing descriptors.

use std::io;
use std::os::fd::OwnedFd;
use std::rc::Rc;

use rustix::io::{FdFlags, fcntl_setfd, ioctl_fionbio};
use rustix::net::{AddressFamily, SocketType, sockopt};

use super::unix::{UringUnixDatagram, UringUnixListener, UringUnixStream};
use super::{ListenOptions, UringListener, UringNetwork, UringSocket, UringStream};

/// Creates sockets from existing descriptors. These can come from a service manager (`LISTEN_FDS`) or a parent process,
/// or have an abstract name.
///
/// Each method takes any owner of a descriptor, for example a [`std::net::TcpListener`]. It sets close-on-exec, and
/// makes a listener non-blocking and any other socket blocking. Other processes that share the socket see that mode,
/// too.
///
/// # Errors
///
/// [`InvalidInput`](io::ErrorKind::InvalidInput) if the descriptor is not a socket of the required kind.
impl UringNetwork {
    /// Listens on a bound TCP socket that was created elsewhere, such as a [`std::net::TcpListener`]. If the socket
    /// already listens, the backlog in `options` has no effect. [`ListenOptions::reuse_port`] never has an effect,
    /// because it must be set before the socket is bound.
    pub fn listener_from(
        &self,
        socket: impl Into<OwnedFd>,
        options: ListenOptions,
    ) -> io::Result<UringListener> {
        UringListener::listen(Rc::clone(&self.0), checked(socket.into(), Kind::TCP)?, options)
    }

    /// Takes ownership of a connected TCP socket that was created elsewhere, such as a
    /// [`std::net::TcpStream`].
    pub fn stream_from(&self, socket: impl Into<OwnedFd>) -> io::Result<UringStream> {
        let fd = adopt(socket.into(), Kind::TCP)?;
        sockopt::set_tcp_nodelay(&fd, true)?;
        Ok(UringStream::new(Rc::clone(&self.0), fd))
    }

    /// Takes ownership of a bound UDP socket that was created elsewhere, such as a [`std::net::UdpSocket`].
    pub fn udp_from(&self, socket: impl Into<OwnedFd>) -> io::Result<UringSocket> {
        Ok(UringSocket::new(Rc::clone(&self.0), adopt(socket.into(), Kind::UDP)?))
    }

    /// Listens on a bound Unix stream socket that was created elsewhere, such as a
    /// [`std::os::unix::net::UnixListener`]. The `options` work as for [`Self::listener_from`].
    pub fn unix_listener_from(
        &self,
        socket: impl Into<OwnedFd>,
        options: ListenOptions,
    ) -> io::Result<UringUnixListener> {
        UringUnixListener::listen(&self.0, checked(socket.into(), Kind::UNIX_STREAM)?, options)
    }

    /// Takes ownership of a connected Unix stream socket that was created elsewhere, such as a
    /// [`std::os::unix::net::UnixStream`].
    pub fn unix_stream_from(&self, socket: impl Into<OwnedFd>) -> io::Result<UringUnixStream> {
        Ok(UringUnixStream::new(&self.0, adopt(socket.into(), Kind::UNIX_STREAM)?))
    }

    /// Takes ownership of a Unix datagram socket that was created elsewhere, such as a
    /// [`std::os::unix::net::UnixDatagram`].
    pub fn unix_datagram_from(&self, socket: impl Into<OwnedFd>) -> io::Result<UringUnixDatagram> {
        Ok(UringUnixDatagram::new(&self.0, adopt(socket.into(), Kind::UNIX_DATAGRAM)?))
    }
}

/// The kind of socket that a method accepts.
struct Kind {
    name: &'static str,
    families: &'static [AddressFamily],
    socket_type: SocketType,
}

impl Kind {
    const INTERNET: &[AddressFamily] = &[AddressFamily::INET, AddressFamily::INET6];
    const TCP: Self =
        Self { name: "a TCP socket", families: Self::INTERNET, socket_type: SocketType::STREAM };
    const UDP: Self = Self { name: "a UDP socket", families: Self::INTERNET, socket_type: SocketType::DGRAM };
    const UNIX_STREAM: Self = Self {
        name: "a Unix stream socket",
        families: &[AddressFamily::UNIX],
        socket_type: SocketType::STREAM,
    };
    const UNIX_DATAGRAM: Self = Self {
        name: "a Unix datagram socket",
        families: &[AddressFamily::UNIX],
        socket_type: SocketType::DGRAM,
    };
}

/// Checks the kind of `fd`, and sets it up like the sockets that this crate creates.
fn adopt(fd: OwnedFd, kind: Kind) -> io::Result<OwnedFd> {
    let fd = checked(fd, kind)?;
    ioctl_fionbio(&fd, false)?;
    Ok(fd)
}

/// Like [`adopt`], for a listener. It must not be blocking even for a moment, because another shard may accept on it.
#[expect(clippy::needless_pass_by_value, reason = "callers pass constants")]
fn checked(fd: OwnedFd, kind: Kind) -> io::Result<OwnedFd> {
    let is_meant = match (sockopt::socket_domain(&fd), sockopt::socket_type(&fd)) {
        (Ok(family), Ok(socket_type)) => kind.families.contains(&family) && socket_type == kind.socket_type,
        _ => false,
    };
    if !is_meant {
        let message =
            format!("the file descriptor is not {}: use the method for its kind of socket", kind.name);
        return Err(io::Error::new(io::ErrorKind::InvalidInput, message));
    }
    fcntl_setfd(&fd, FdFlags::CLOEXEC)?;
    Ok(fd)
}
