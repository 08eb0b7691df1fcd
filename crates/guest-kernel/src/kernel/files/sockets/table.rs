//! The tables of sockets in `/proc/net`, see proc(5).

use std::fmt::Write;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};

use super::info::TcpState;
use super::{Address, Family, State};
use crate::kernel::files::{Files, Kind};

impl Files {
    /// The names that [`Self::socket_table`] knows.
    pub(in crate::kernel) const SOCKET_TABLES: [&str; 5] = ["tcp", "tcp6", "udp", "udp6", "unix"];

    /// The text of a table, in which all sockets belong to `user`.
    pub(in crate::kernel) fn socket_table(&self, name: &str, user: u32) -> String {
        if name == "unix" {
            return self.unix_table();
        }
        let (family, is_stream) =
            (if name.ends_with('6') { Family::V6 } else { Family::V4 }, name.starts_with("tcp"));
        let open = self.open.iter().filter_map(|(id, file)| {
            let Kind::Socket(socket) = &file.kind else { return None };
            let local = socket
                .internet_address()
                .filter(|_| (socket.family, socket.is_stream()) == (family, is_stream))?;
            let (state, peer) = match &socket.state {
                State::Listening(_) => (TcpState::Listen, None),
                State::Connected(it) if !it.ending.is_closed() => {
                    (it.ending.tcp_state(), Some(it.peer_address.clone()))
                }
                State::Datagrams(it) => it
                    .peer_address()
                    .map_or((TcpState::Close, None), |peer| (TcpState::Established, Some(peer))),
                _ => return None,
            };
            let peer = if let Some(Address::Internet(peer)) = peer { Some(peer) } else { None };
            Some((local, peer, state, socket.available().unwrap_or(0), id.inode()))
        });
        let closed = self.network.time_waits.iter().filter(|it| is_stream && it.family == family);
        let closed = closed.map(|it| (it.local, Some(it.peer), TcpState::TimeWait, 0, 0));
        let mut text = HEADING.to_owned();
        for (number, (local, peer, state, unread, inode)) in open.chain(closed).enumerate() {
            let [local, peer] = [Some(local), peer].map(|address| hexadecimal(address, family));
            let _ = writeln!(
                text,
                "{number:4}: {local} {peer} {:02X} 00000000:{unread:08X} 00:00000000 00000000 {user:5}        0 {inode} 1 \
                 0000000000000000 100 0 0 10 0",
                state as u8
            );
        }
        text
    }

    fn unix_table(&self) -> String {
        const ACCEPTS: u32 = 0x1_0000;
        let mut text = "Num       RefCount Protocol Flags    Type St Inode Path\n".to_owned();
        for (id, socket) in self.open.keys().filter_map(|id| Some((id, self.find_socket(*id)?))) {
            let (Family::Unix, Address::Unix(name)) = (socket.family, socket.address()) else { continue };
            let flags = if self.is_listening(*id) { ACCEPTS } else { 0 };
            let kind = match (socket.is_stream(), socket.options.has_boundaries) {
                (true, false) => libc::SOCK_STREAM,
                (true, true) => libc::SOCK_SEQPACKET,
                (false, _) => libc::SOCK_DGRAM,
            };
            let state = if matches!(socket.state, State::Connected(_)) { 3 } else { 1 };
            let path = String::from_utf8_lossy(&name).replace('\0', "@");
            let row = format!(
                "0000000000000000: 00000002 00000000 {flags:08X} {kind:04X} {state:02X} {} {path}",
                id.inode()
            );
            let _ = writeln!(text, "{}", row.trim_end());
        }
        text
    }
}

/// Linux prints each four bytes of an address as a number of the machine.
fn hexadecimal(address: Option<SocketAddr>, family: Family) -> String {
    let bytes = match (address.map(|address| address.ip()), family) {
        (Some(IpAddr::V4(ip)), Family::V4) => ip.octets().to_vec(),
        (_, Family::V4) => vec![0; 4],
        (Some(IpAddr::V4(ip)), _) => ip.to_ipv6_mapped().octets().to_vec(),
        (Some(IpAddr::V6(ip)), _) => ip.octets().to_vec(),
        (None, _) => Ipv6Addr::UNSPECIFIED.octets().to_vec(),
    };
    let words: Vec<String> =
        bytes.as_chunks().0.iter().map(|word| format!("{:08X}", u32::from_le_bytes(*word))).collect();
    format!("{}:{:04X}", words.concat(), address.map_or(0, |address| address.port()))
}

const HEADING: &str =
    "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode\n";
