//! The network interfaces of a node.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use crate::kernel::files::Files;

#[derive(Debug)]
pub struct Interface {
    pub index: u32,
    pub name: &'static str,
    /// The `IFF_` bits.
    pub flags: i32,
    pub mtu: u32,
    /// One of `ARPHRD_`.
    pub hardware_type: u16,
    pub hardware_address: [u8; 6],
    pub addresses: Vec<IpAddr>,
}

impl Interface {
    pub const V4_PREFIX_BITS: u8 = 8;
}

impl Files {
    /// `lo`, and `eth0` if the node has an address.
    pub fn interfaces(&self) -> Vec<Interface> {
        const ACTIVE: i32 = libc::IFF_UP | libc::IFF_RUNNING;
        let loopback = Interface {
            index: 1,
            name: "lo",
            flags: ACTIVE | libc::IFF_LOOPBACK,
            mtu: 65_536,
            hardware_type: libc::ARPHRD_LOOPBACK,
            hardware_address: [0; 6],
            addresses: vec![Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()],
        };
        let ethernet = self.network.address.map(|address| Interface {
            index: 2,
            name: "eth0",
            flags: ACTIVE | libc::IFF_BROADCAST,
            mtu: 1500,
            hardware_type: libc::ARPHRD_ETHER,
            hardware_address: [2, 0, 0, 0, 0, 1],
            addresses: vec![address],
        });
        [loopback].into_iter().chain(ethernet).collect()
    }
}
