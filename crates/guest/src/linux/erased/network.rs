//! The network and its sockets.

use std::io;
use std::net::SocketAddr;
use std::task::{Context, Poll};
use std::time::Duration;

use samestep_provider_traits::{self as traits, BufResult};

use super::BoxFuture;

pub(crate) trait Network {
    fn bind(&self, address: SocketAddr) -> BoxFuture<io::Result<Box<dyn TcpListener>>>;
    fn connect(&self, address: SocketAddr) -> BoxFuture<io::Result<Box<dyn TcpStream>>>;
    fn bind_udp(&self, address: SocketAddr) -> BoxFuture<io::Result<Box<dyn UdpSocket>>>;
    fn lookup(&self, host: &str, port: u16) -> BoxFuture<io::Result<Vec<SocketAddr>>>;
}

pub(crate) trait TcpListener {
    fn accept(&self) -> BoxFuture<io::Result<Box<dyn TcpStream>>>;
    fn local_addr(&self) -> io::Result<SocketAddr>;
}

pub(crate) trait TcpStream {
    fn clone_box(&self) -> Box<dyn TcpStream>;
    fn read(&self, buffer: Vec<u8>) -> BoxFuture<BufResult<usize, Vec<u8>>>;
    fn write_all(&self, bytes: Vec<u8>) -> BoxFuture<BufResult<(), Vec<u8>>>;
    fn shutdown(&self) -> BoxFuture<io::Result<()>>;
    fn close(self: Box<Self>) -> BoxFuture<io::Result<()>>;
    fn reset(self: Box<Self>) -> BoxFuture<io::Result<()>>;
    fn set_keep_alive(&self, timeout: Option<Duration>);
    fn set_user_timeout(&self, timeout: Duration);
    fn poll_failure(&self, cx: &mut Context<'_>) -> Poll<io::ErrorKind>;
    fn local_addr(&self) -> io::Result<SocketAddr>;
    fn peer_addr(&self) -> io::Result<SocketAddr>;
}

pub(crate) trait UdpSocket {
    fn send_to(&self, bytes: Vec<u8>, target: SocketAddr) -> BoxFuture<BufResult<usize, Vec<u8>>>;
    fn recv_from(&self, buffer: Vec<u8>) -> BoxFuture<BufResult<(usize, SocketAddr), Vec<u8>>>;
    fn local_addr(&self) -> io::Result<SocketAddr>;
}

impl<T: traits::NetworkProvider> Network for T {
    fn bind(&self, address: SocketAddr) -> BoxFuture<io::Result<Box<dyn TcpListener>>> {
        let binding = self.bind(address);
        Box::pin(async move { Ok(Box::new(binding.await?) as _) })
    }

    fn connect(&self, address: SocketAddr) -> BoxFuture<io::Result<Box<dyn TcpStream>>> {
        let connecting = self.connect(address);
        Box::pin(async move { Ok(Box::new(connecting.await?) as _) })
    }

    fn bind_udp(&self, address: SocketAddr) -> BoxFuture<io::Result<Box<dyn UdpSocket>>> {
        let binding = self.bind_udp(address);
        Box::pin(async move { Ok(Box::new(binding.await?) as _) })
    }

    fn lookup(&self, host: &str, port: u16) -> BoxFuture<io::Result<Vec<SocketAddr>>> {
        Box::pin(self.lookup(host, port))
    }
}

impl<T: traits::TcpListener> TcpListener for T {
    fn accept(&self) -> BoxFuture<io::Result<Box<dyn TcpStream>>> {
        let accepting = self.accept();
        Box::pin(async move { Ok(Box::new(accepting.await?.0) as _) })
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.local_addr()
    }
}

impl<T: traits::TcpStream> TcpStream for T {
    fn clone_box(&self) -> Box<dyn TcpStream> {
        Box::new(self.clone())
    }

    fn read(&self, buffer: Vec<u8>) -> BoxFuture<BufResult<usize, Vec<u8>>> {
        Box::pin(self.read(buffer))
    }

    fn write_all(&self, bytes: Vec<u8>) -> BoxFuture<BufResult<(), Vec<u8>>> {
        Box::pin(self.write_all(bytes))
    }

    fn shutdown(&self) -> BoxFuture<io::Result<()>> {
        Box::pin(self.shutdown())
    }

    fn close(self: Box<Self>) -> BoxFuture<io::Result<()>> {
        Box::pin((*self).close())
    }

    fn reset(self: Box<Self>) -> BoxFuture<io::Result<()>> {
        Box::pin((*self).reset())
    }

    fn set_keep_alive(&self, timeout: Option<Duration>) {
        self.set_keep_alive(timeout);
    }

    fn set_user_timeout(&self, timeout: Duration) {
        self.set_user_timeout(timeout);
    }

    fn poll_failure(&self, cx: &mut Context<'_>) -> Poll<io::ErrorKind> {
        self.poll_failure(cx)
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.local_addr()
    }

    fn peer_addr(&self) -> io::Result<SocketAddr> {
        self.peer_addr()
    }
}

impl<T: traits::UdpSocket> UdpSocket for T {
    fn send_to(&self, bytes: Vec<u8>, target: SocketAddr) -> BoxFuture<BufResult<usize, Vec<u8>>> {
        Box::pin(self.send_to(bytes, target))
    }

    fn recv_from(&self, buffer: Vec<u8>) -> BoxFuture<BufResult<(usize, SocketAddr), Vec<u8>>> {
        Box::pin(self.recv_from(buffer))
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.local_addr()
    }
}
