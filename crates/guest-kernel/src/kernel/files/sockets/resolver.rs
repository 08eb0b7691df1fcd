//! The name server of `/etc/resolv.conf`, see RFC 1035. It finds other nodes for each resolver that speaks DNS.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use super::Header;
use crate::kernel::files::requests::Owner;
use crate::kernel::files::{FileId, Files};
use crate::wire::{Errno, Handle, Operation};

pub(crate) const NAME_SERVER: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(127, 0, 0, 11)), 53);

/// The queries that wait for the node: the socket of each, and its header and question.
pub(super) type Queries = BTreeMap<Handle, (FileId, Vec<u8>)>;

impl Files {
    /// Takes a datagram for the name server. One that is no query gets no response.
    pub(super) fn send_query(&mut self, id: FileId, datagram: &[u8]) {
        if let Some((name, length)) = question(datagram) {
            let handle = self.requests.new_handle();
            self.requests.set_owner(handle, Owner::NameServer);
            self.requests.push(handle, Operation::LookUp { name });
            self.network.queries.insert(handle, (id, datagram[..length].to_vec()));
        }
    }

    pub(in crate::kernel::files) fn answer_query(
        &mut self,
        handle: Handle,
        addresses: Result<Vec<IpAddr>, Errno>,
    ) {
        self.requests.close(handle);
        if let Some((id, query)) = self.network.queries.remove(&handle) {
            self.push_datagram(
                id,
                NAME_SERVER,
                Header::from_network(Ipv4Addr::LOCALHOST.into()),
                response(query, addresses.ok()),
            );
        }
    }
}

/// The name in a query, and the length up to the end of its question.
fn question(query: &[u8]) -> Option<(String, usize)> {
    let (mut labels, mut offset) = (Vec::new(), HEADER_BYTES);
    while let length @ 1.. = usize::from(*query.get(offset)?) {
        labels.push(str::from_utf8(query.get(offset + 1..=offset + length)?).ok()?);
        offset += length + 1;
    }
    // A zero byte, the type and the class end the question.
    Some((labels.join("."), offset + 5)).filter(|(_, end)| *end <= query.len())
}

/// Turns a query into its response. Without addresses, the name does not exist.
fn response(mut message: Vec<u8>, addresses: Option<Vec<IpAddr>>) -> Vec<u8> {
    let kind = [message[message.len() - 4], message[message.len() - 3]];
    // An authoritative response of a recursive server, with one question.
    let code = if addresses.is_some() { 0 } else { NAME_ERROR };
    message[2..HEADER_BYTES].copy_from_slice(&[0x85, 0x80 | code, 0, 1, 0, 0, 0, 0, 0, 0]);
    for address in addresses.into_iter().flatten().take(ADDRESSES_MAX) {
        let (length, data) = match (address, kind) {
            (IpAddr::V4(address), A) => (4, address.octets().to_vec()),
            (IpAddr::V6(address), AAAA) => (16, address.octets().to_vec()),
            _ => continue,
        };
        message[7] += 1;
        // A pointer to the question's name, the type, the class of the Internet, and no time to live.
        message.extend([&[0xC0, 12][..], &kind, &[0, 1], &[0; 4], &[0, length], &data].concat());
    }
    message
}

const HEADER_BYTES: usize = 12;
const NAME_ERROR: u8 = 3;
const A: [u8; 2] = [0, 1];
const AAAA: [u8; 2] = [0, 28];
/// These records fit a datagram of 512 bytes, with a name of usual length.
const ADDRESSES_MAX: usize = 16;
