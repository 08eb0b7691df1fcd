//! The ioctls that describe network interfaces. See netdevice(7).

#![forbid(unsafe_code)]

use std::net::{IpAddr, Ipv4Addr};

use crate::linux::kernel::Interface;
use crate::linux::process::with_files;
use crate::linux::sys::calls::arguments::Ptr;
use crate::linux::wire::Errno;

/// `struct ifreq`: a name, and then a value.
type Request = [u8; 40];

/// Returns `None` if nodes do not have the request.
pub(crate) fn control(request: u64, argument: Ptr<Request>) -> Option<Result<(), Errno>> {
    let describe: fn(&Interface) -> Result<Vec<u8>, Errno> = match request {
        libc::SIOCGIFCONF => return Some(list(argument.cast())),
        libc::SIOCGIFNAME => return Some(find_name(argument)),
        libc::SIOCGIFINDEX => |it| Ok(it.index.to_ne_bytes().into()),
        libc::SIOCGIFFLAGS => |it| Ok(it.flags.to_ne_bytes()[..2].into()),
        libc::SIOCGIFMTU => |it| Ok(it.mtu.to_ne_bytes().into()),
        libc::SIOCGIFMETRIC => |_| Ok(vec![0; 4]),
        libc::SIOCGIFTXQLEN => |_| Ok(1000_u32.to_ne_bytes().into()),
        libc::SIOCGIFHWADDR => |it| Ok([&it.hardware_type.to_ne_bytes()[..], &it.hardware_address].concat()),
        libc::SIOCGIFADDR | libc::SIOCGIFDSTADDR => |it| address(it).map(encode),
        libc::SIOCGIFNETMASK => |it| address(it).map(|_| encode(NETMASK)),
        libc::SIOCGIFBRDADDR => |it| {
            address(it)
                .map(|own| encode(if own.is_loopback() { Ipv4Addr::UNSPECIFIED } else { own | !NETMASK }))
        },
        _ => return None,
    };
    Some(argument.read().and_then(|given| {
        let name = given[..NAME_BYTES].split(|byte| *byte == 0).next();
        let interface = find(|it| name == Some(it.name.as_bytes()))?;
        argument.write(record(&interface, &describe(&interface)?))
    }))
}

/// `struct ifconf` has the length of an array, and its address. Without an address, the call returns the length.
fn list(configuration: Ptr<u32>) -> Result<(), Errno> {
    let array = configuration.cast::<Ptr<u8>>().at(1).read()?;
    let all = with_files(|files| files.interfaces());
    let records: Vec<_> = all.iter().filter_map(|it| Some(record(it, &encode(address(it).ok()?)))).collect();
    let length = match array.optional() {
        Some(array) => {
            let count = configuration.read()? as usize / size_of::<Request>();
            array.write_bytes(records.as_flattened(), count * size_of::<Request>())?
        }
        None => records.as_flattened().len(),
    };
    configuration.write(length as u32)
}

fn find_name(argument: Ptr<Request>) -> Result<(), Errno> {
    let given = argument.read()?;
    let index = &given[NAME_BYTES..][..4];
    argument.write(record(&find(|it| it.index.to_ne_bytes() == index)?, index))
}

fn find(is_it: impl FnMut(&Interface) -> bool) -> Result<Interface, Errno> {
    with_files(|files| files.interfaces()).into_iter().find(is_it).ok_or(libc::ENODEV)
}

fn record(interface: &Interface, value: &[u8]) -> Request {
    let mut record = [0; _];
    record[..interface.name.len()].copy_from_slice(interface.name.as_bytes());
    record[NAME_BYTES..][..value.len()].copy_from_slice(value);
    record
}

fn address(interface: &Interface) -> Result<Ipv4Addr, Errno> {
    let as_v4 = |ip: &IpAddr| if let IpAddr::V4(ip) = ip { Some(*ip) } else { None };
    interface.addresses.iter().find_map(as_v4).ok_or(libc::EADDRNOTAVAIL)
}

/// `struct sockaddr_in` without a port.
fn encode(ip: Ipv4Addr) -> Vec<u8> {
    [libc::AF_INET.to_le_bytes(), ip.octets()].concat()
}

const NAME_BYTES: usize = libc::IFNAMSIZ;
const NETMASK: Ipv4Addr = Ipv4Addr::from_bits(u32::MAX << (32 - Interface::V4_PREFIX_BITS));
