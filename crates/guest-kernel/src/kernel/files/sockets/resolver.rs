//! The name server of `/etc/resolv.conf`, see RFC 1035. It finds other nodes for each resolver that speaks DNS.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use super::Header;
use crate::kernel::files::requests::Owner;
use crate::kernel::files::{FileId, Files};
use crate::wire::{Errno, Handle, Operation, Outcome};

pub(crate) const NAME_SERVER: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(127, 0, 0, 11)), 53);

/// The lookups that wait for the node.
pub(super) type Queries = BTreeMap<Handle, Lookup>;

/// The queries of one socket about one name. They share an outcome, because glibc takes a failure of one and an empty
/// answer to the other as proof that the name has no address.
#[derive(Debug)]
pub(super) struct Lookup {
    socket: FileId,
    operation: Operation,
    /// The header and the question of each query.
    queries: Vec<Vec<u8>>,
}

impl Files {
    /// Takes a datagram for the name server. One that is no query gets no response.
    pub(super) fn send_query(&mut self, socket: FileId, datagram: &[u8]) {
        let Some((name, length)) = question(datagram) else { return };
        let query = datagram[..length].to_vec();
        let operation = if kind(&query) == PTR {
            Operation::ReverseLookUp(address_in(&name))
        } else {
            Operation::LookUp { name }
        };
        let mut pending = self.network.queries.values_mut();
        if let Some(lookup) = pending.find(|it| it.socket == socket && it.operation == operation) {
            return lookup.queries.push(query);
        }
        let handle = self.requests.new_handle();
        self.requests.set_owner(handle, Owner::NameServer);
        self.requests.push(handle, operation.clone());
        self.network.queries.insert(handle, Lookup { socket, operation, queries: vec![query] });
    }

    pub(in crate::kernel::files) fn answer_query(&mut self, handle: Handle, outcome: &Outcome) {
        self.requests.close(handle);
        let Some(Lookup { socket, queries, .. }) = self.network.queries.remove(&handle) else { return };
        for query in queries {
            let records = records(kind(&query), outcome);
            let header = Header::from_network(Ipv4Addr::LOCALHOST.into());
            self.push_datagram(socket, NAME_SERVER, header, response(query, records));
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

/// The type of the records that a query asks for.
fn kind(query: &[u8]) -> [u8; 2] {
    [query[query.len() - 4], query[query.len() - 3]]
}

/// The address in a name such as `1.1.0.10.in-addr.arpa`.
fn address_in(name: &str) -> Option<IpAddr> {
    let reversed: Ipv4Addr = name.to_ascii_lowercase().strip_suffix(".in-addr.arpa")?.parse().ok()?;
    Some(Ipv4Addr::from_bits(reversed.to_bits().swap_bytes()).into())
}

/// The data of each record of this type.
fn records(kind: [u8; 2], outcome: &Outcome) -> Result<Vec<Vec<u8>>, Errno> {
    let data = |address: &IpAddr| match (address, kind) {
        (IpAddr::V4(address), A) => Some(address.octets().to_vec()),
        (IpAddr::V6(address), AAAA) => Some(address.octets().to_vec()),
        _ => None,
    };
    match outcome {
        Outcome::Addresses(Ok(addresses)) => {
            Ok(addresses.iter().filter_map(data).take(ADDRESSES_MAX).collect())
        }
        Outcome::Addresses(Err(errno)) => Err(*errno),
        Outcome::Name(name) => Ok(vec![name.as_deref().and_then(encode_name).ok_or(libc::ENOENT)?]),
        _ => unreachable!("the node must answer a lookup with addresses or a name"),
    }
}

/// `None` if the name or one of its labels is too long.
fn encode_name(name: &str) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    for label in name.split('.').chain([""]) {
        bytes.push(u8::try_from(label.len()).ok().filter(|length| *length < 64)?);
        bytes.extend(label.bytes());
    }
    Some(bytes).filter(|bytes| bytes.len() < 256)
}

/// Turns a query into its response. Only a timeout is no proof that the name does not exist.
fn response(mut message: Vec<u8>, records: Result<Vec<Vec<u8>>, Errno>) -> Vec<u8> {
    let kind = kind(&message);
    let code = match records {
        Ok(_) => 0,
        Err(libc::ETIMEDOUT) => SERVER_FAILURE,
        Err(_) => NAME_ERROR,
    };
    // An authoritative response of a recursive server, with one question.
    message[2..HEADER_BYTES].copy_from_slice(&[0x85, 0x80 | code, 0, 1, 0, 0, 0, 0, 0, 0]);
    for data in records.into_iter().flatten() {
        message[7] += 1;
        let length = u16::try_from(data.len()).expect("a record must be short").to_be_bytes();
        // A pointer to the question's name, the type, the class of the Internet, and no time to live.
        message.extend([&[0xC0, 12][..], &kind, &[0, 1], &[0; 4], &length, &data].concat());
    }
    message
}

const HEADER_BYTES: usize = 12;
const SERVER_FAILURE: u8 = 2;
const NAME_ERROR: u8 = 3;
const A: [u8; 2] = [0, 1];
const PTR: [u8; 2] = [0, 12];
const AAAA: [u8; 2] = [0, 28];
/// These records fit a datagram of 512 bytes, with a name of usual length.
const ADDRESSES_MAX: usize = 16;
