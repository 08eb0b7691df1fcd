//! TCP, UDP and names.

mod names;
mod shared;
mod tcp;
mod udp;

use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::task::{Context, Poll};

use samestep_provider_traits::NetworkProvider;

pub use tcp::{TokioTcpListener, TokioTcpStream};
pub use udp::TokioUdpSocket;

use crate::budget;

/// The operating system's network. A socket belongs to the runtime on which it was opened.
#[derive(Clone, Copy, Debug, Default)]
pub struct TokioNetworkProvider {
    _private: (),
}

impl TokioNetworkProvider {
    /// Creates a handle to the operating system's network.
    pub const fn new() -> Self {
        Self { _private: () }
    }
}

impl NetworkProvider for TokioNetworkProvider {
    type TcpStream = TokioTcpStream;
    type TcpListener = TokioTcpListener;
    type UdpSocket = TokioUdpSocket;

    fn bind(&self, address: SocketAddr) -> impl Future<Output = io::Result<TokioTcpListener>> + use<> {
        TokioTcpListener::bind(address)
    }

    fn connect(&self, address: SocketAddr) -> impl Future<Output = io::Result<TokioTcpStream>> + use<> {
        TokioTcpStream::connect(address)
    }

    fn bind_udp(&self, address: SocketAddr) -> impl Future<Output = io::Result<TokioUdpSocket>> + use<> {
        TokioUdpSocket::bind(address)
    }

    /// Resolves `host` as the trait describes, with the operating system's resolver. Malformed host names fail with
    /// [`InvalidInput`](io::ErrorKind::InvalidInput) and never reach the resolver.
    fn lookup(&self, host: &str, port: u16) -> impl Future<Output = io::Result<Vec<SocketAddr>>> + use<> {
        names::lookup(host.to_owned(), port)
    }

    fn poll_budget(&self, cx: &mut Context<'_>) -> Poll<()> {
        budget::poll_spend(cx)
    }
}
