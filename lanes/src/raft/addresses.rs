//! Addresses for nodes on one machine.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};

/// Returns `count` free addresses of this machine.
///
/// The ports are bound and released together. Until the nodes bind them, no outgoing connection may get one of them
/// as its local port. So where all of 127.0.0.0/8 is local, each process uses its own address there, from which no
/// connection starts.
///
/// # Errors
///
/// If the system has no free port.
pub(super) fn free(count: usize) -> io::Result<Vec<SocketAddr>> {
    let listen = |_| TcpListener::bind((own_ip(), 0));
    let taken = (0..count).map(listen).collect::<io::Result<Vec<_>>>()?;
    taken.iter().map(TcpListener::local_addr).collect()
}

#[expect(clippy::disallowed_methods, reason = "the address depends on the process")]
fn own_ip() -> IpAddr {
    if !cfg!(target_os = "linux") {
        return Ipv4Addr::LOCALHOST.into();
    }
    let [_, high, middle, low] = std::process::id().to_be_bytes();
    // Never 127.0.0.1, and never a broadcast address.
    Ipv4Addr::new(127, 64 | (high & 0x3f), middle, low.clamp(1, 254)).into()
}
