//! Socket addresses in the program's memory.

#![forbid(unsafe_code)]

use std::net::{IpAddr, Ipv6Addr, SocketAddr, SocketAddrV4, SocketAddrV6};

use crate::linux::kernel::{Address, Family, Target, UnixKey};
use crate::linux::sys::calls::arguments::{Bytes, Fd, Ptr};
use crate::linux::sys::calls::fs::path::{Follow, Path};
use crate::linux::sys::calls::fs::users::check_access;
use crate::linux::wire::Errno;

/// The `struct sockaddr` of a call on a socket of this family.
pub(super) fn read(address: &Bytes<'_>, family: Family) -> Result<Address, Errno> {
    match (address.with(0, decode)?, family) {
        (Address::Internet(SocketAddr::V6(_)), Family::V4) | (Address::Unix(_), Family::V4 | Family::V6) => {
            Err(libc::EAFNOSUPPORT)
        }
        (Address::Internet(_), Family::Unix) => Err(libc::EINVAL),
        (address, _) if matches!(address, Address::Netlink(_)) != (family == Family::Netlink) => {
            Err(libc::EINVAL)
        }
        (address, _) => Ok(address),
    }
}

/// Writes a `struct sockaddr`, cut to `capacity` bytes, unless `address` is null. Returns its whole length.
pub(super) fn write(
    address: Ptr<u8>,
    capacity: u32,
    value: Option<&Address>,
    family: Family,
) -> Result<u32, Errno> {
    let bytes = match value {
        Some(Address::Internet(value)) if family == Family::V6 => {
            encode(&Address::Internet((IpAddr::V6(as_v6(value.ip())), value.port()).into()))
        }
        _ => value.map_or_default(encode),
    };
    address
        .optional()
        .map_or(Ok(0), |address| address.write_bytes(&bytes, capacity as usize).map(|_| bytes.len() as u32))
}

/// Like [`write()`], for the calls that read and write the length at an address of its own.
pub(super) fn write_with_length(
    address: Ptr<u8>,
    length: Ptr<u32>,
    value: Option<&Address>,
    family: Family,
) -> Result<(), Errno> {
    address.optional().map_or(Ok(()), |address| length.write(write(address, length.read()?, value, family)?))
}

/// The socket that an address names. A socket file must be writable.
pub(super) fn target(address: Address) -> Result<Target, Errno> {
    Ok(match address {
        Address::Internet(address) => Target::Internet(address),
        Address::Netlink(_) => return Err(libc::EOPNOTSUPP),
        Address::Unix(name) => match unix_key(name)? {
            (key, true) => Target::Unix(key),
            (_, false) => return Err(libc::EACCES),
        },
    })
}

/// The key of a Unix socket's name, and whether the program may write to it. The name of a file is looked up.
pub(super) fn unix_key(name: Vec<u8>) -> Result<(UnixKey, bool), Errno> {
    if name.first() == Some(&0) {
        return Ok((UnixKey::Abstract(name), true));
    }
    let (stat, _) = Path::new(Fd::CWD, name)?.stat(Follow::Yes)?;
    Ok((UnixKey::File(stat.inode), check_access(stat, libc::W_OK).is_ok()))
}

/// An address as a socket of both families shows it.
pub(super) fn as_v6(ip: IpAddr) -> Ipv6Addr {
    match ip {
        IpAddr::V4(ip) => ip.to_ipv6_mapped(),
        IpAddr::V6(ip) => ip,
    }
}

fn decode(bytes: &[u8]) -> Result<Address, Errno> {
    let (family, rest) = bytes.split_first_chunk().ok_or(libc::EINVAL)?;
    match i32::from(u16::from_ne_bytes(*family)) {
        libc::AF_UNIX => {
            // The names of files end at a zero byte. Others begin with one.
            let end = rest.iter().skip(1).position(|byte| *byte == 0).map(|index| index + 1);
            let end = end.filter(|_| rest.first() != Some(&0));
            Ok(Address::Unix(rest[..end.unwrap_or(rest.len())].to_owned()))
        }
        libc::AF_NETLINK => Ok(Address::Netlink(0)),
        family @ (libc::AF_INET | libc::AF_INET6) => {
            let (port, rest) = rest.split_first_chunk().ok_or(libc::EINVAL)?;
            let port = u16::from_be_bytes(*port);
            if family == libc::AF_INET {
                let ip = *rest.first_chunk::<4>().ok_or(libc::EINVAL)?;
                return Ok(Address::Internet(SocketAddrV4::new(ip.into(), port).into()));
            }
            let ip = rest.get(4..).and_then(<[u8]>::first_chunk::<16>).ok_or(libc::EINVAL)?;
            let ip = Ipv6Addr::from(*ip);
            // An IPv4 address in the form for sockets of both families.
            let v4 = ip.to_ipv4_mapped().map(|ip| SocketAddrV4::new(ip, port).into());
            Ok(Address::Internet(v4.unwrap_or_else(|| SocketAddrV6::new(ip, port, 0, 0).into())))
        }
        _ => Err(libc::EAFNOSUPPORT),
    }
}

/// The bytes of a `struct sockaddr`.
pub(crate) fn encode(address: &Address) -> Vec<u8> {
    let family = |family: i32| family.to_ne_bytes()[..2].to_vec();
    match address {
        Address::Unix(name) => {
            let is_file = name.first().is_some_and(|first| *first != 0);
            [&family(libc::AF_UNIX)[..], name, if is_file { &[0] } else { &[] }].concat()
        }
        Address::Netlink(port) => {
            [&family(libc::AF_NETLINK)[..], &[0; 2], &port.to_ne_bytes(), &[0; 4]].concat()
        }
        Address::Internet(SocketAddr::V4(address)) => {
            let port = address.port().to_be_bytes();
            [&family(libc::AF_INET)[..], &port, &address.ip().octets(), &[0; 8]].concat()
        }
        Address::Internet(SocketAddr::V6(address)) => {
            let port = address.port().to_be_bytes();
            [&family(libc::AF_INET6)[..], &port, &[0; 4], &address.ip().octets(), &[0; 4]].concat()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Address, decode, encode};

    #[test]
    fn addresses_round_trip() {
        let internet = ["10.0.0.1:80", "[2001:db8::1]:65535", "0.0.0.0:0"]
            .map(|address| Address::Internet(address.parse().unwrap()));
        let unix = [&b""[..], b"/run/shop", b"\0abstract\0name"].map(|name| Address::Unix(name.to_owned()));
        for address in internet.into_iter().chain(unix) {
            assert_eq!(decode(&encode(&address)), Ok(address));
        }
    }

    #[test]
    fn short_and_unknown_addresses_are_refused() {
        for text in ["10.0.0.1:80", "[2001:db8::1]:80"] {
            let bytes = encode(&Address::Internet(text.parse().unwrap()));
            // The end is padding, or the scope.
            let needed = if bytes.len() == 16 { 8 } else { 24 };
            assert!((0..needed).all(|length| decode(&bytes[..length]) == Err(libc::EINVAL)), "{text}");
        }
        assert_eq!(decode(&[0, 0]), Err(libc::EAFNOSUPPORT));
    }

    #[test]
    fn an_ipv4_mapped_address_decodes_as_ipv4() {
        let mapped = encode(&Address::Internet("[::ffff:10.0.0.1]:80".parse().unwrap()));
        assert_eq!(decode(&mapped), Ok(Address::Internet("10.0.0.1:80".parse().unwrap())));
    }
}
