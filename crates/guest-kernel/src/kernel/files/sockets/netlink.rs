//! The network interfaces of a node, as rtnetlink(7) lists them for getifaddrs(3) and Go.

use std::net::IpAddr;

use super::Interface;

/// The responses to the requests of a datagram, for the socket with this port. Other tables than those of links and
/// addresses are empty, and nothing can be changed.
pub(super) fn respond(mut requests: &[u8], port: u32, interfaces: &[Interface]) -> Vec<Vec<u8>> {
    let mut responses = Vec::new();
    while let Some(header @ &[a, b, c, d, e, f, g, h, ..]) = requests.first_chunk::<HEADER_BYTES>() {
        let (kind, flags) = (u16::from_ne_bytes([e, f]), i32::from(u16::from_ne_bytes([g, h])));
        let message = |kind: u16, flags: i32, body: Vec<u8>| {
            let length = u32::try_from(HEADER_BYTES + body.len()).unwrap_or(0).to_ne_bytes();
            [
                &length,
                &kind.to_ne_bytes()[..],
                &flags.to_ne_bytes()[..2],
                &header[8..12],
                &port.to_ne_bytes(),
                &body,
            ]
            .concat()
        };
        let family = requests.get(HEADER_BYTES).copied().unwrap_or(0);
        if flags & libc::NLM_F_DUMP == 0 || kind % 4 != libc::RTM_GETLINK % 4 {
            responses.push(message(ERROR, 0, [&(-libc::EOPNOTSUPP).to_ne_bytes(), &header[..]].concat()));
        } else {
            let rows = match kind {
                libc::RTM_GETLINK => interfaces.iter().map(link).collect(),
                libc::RTM_GETADDR => {
                    let all = interfaces.iter().flat_map(|it| it.addresses.iter().map(|ip| address(it, *ip)));
                    all.filter(|row| family == 0 || row[0] == family).collect()
                }
                _ => Vec::new(),
            };
            // The type of a table's rows is that of the request which would add one.
            let rows = rows.into_iter().flat_map(|row| message(kind - 2, libc::NLM_F_MULTI, row));
            responses.push(rows.chain(message(DONE, libc::NLM_F_MULTI, vec![0; 4])).collect());
        }
        let length = (u32::from_ne_bytes([a, b, c, d]) as usize).max(HEADER_BYTES).next_multiple_of(4);
        requests = requests.get(length..).unwrap_or_default();
    }
    responses
}

/// `struct ifinfomsg` and its attributes.
fn link(interface: &Interface) -> Vec<u8> {
    let Interface { index, name, flags, mtu, hardware_type, hardware_address, .. } = interface;
    let head =
        [&[0, 0], &hardware_type.to_ne_bytes()[..], &index.to_ne_bytes(), &flags.to_ne_bytes(), &[0; 4]];
    [
        head.concat(),
        attribute(libc::IFLA_IFNAME, format!("{name}\0").as_bytes()),
        attribute(libc::IFLA_MTU, &mtu.to_ne_bytes()),
        attribute(libc::IFLA_ADDRESS, hardware_address),
    ]
    .concat()
}

/// `struct ifaddrmsg` and its attributes.
fn address(Interface { index, name, .. }: &Interface, ip: IpAddr) -> Vec<u8> {
    let scope = if ip.is_loopback() { libc::RT_SCOPE_HOST } else { libc::RT_SCOPE_UNIVERSE };
    let (family, prefix, bytes) = match ip {
        IpAddr::V4(ip) => (libc::AF_INET, Interface::V4_PREFIX_BITS, ip.octets().to_vec()),
        IpAddr::V6(ip) => (libc::AF_INET6, if ip.is_loopback() { 128 } else { 64 }, ip.octets().to_vec()),
    };
    let head = [[family.to_le_bytes()[0], prefix, 0, scope], index.to_ne_bytes()].concat();
    let label = attribute(libc::IFA_LABEL, format!("{name}\0").as_bytes());
    let of_v4 = ip.is_ipv4().then(|| [attribute(libc::IFA_LOCAL, &bytes), label].concat());
    [head, attribute(libc::IFA_ADDRESS, &bytes), of_v4.unwrap_or_default()].concat()
}

fn attribute(kind: u16, data: &[u8]) -> Vec<u8> {
    let length = u16::try_from(4 + data.len()).unwrap_or(0);
    let mut bytes = [&length.to_ne_bytes(), &kind.to_ne_bytes(), data].concat();
    bytes.resize(bytes.len().next_multiple_of(4), 0);
    bytes
}

/// `struct nlmsghdr`: length, type, flags, sequence number and port.
const HEADER_BYTES: usize = 16;
const ERROR: u16 = 2;
const DONE: u16 = 3;
