//! Helpers: the number of seeds, random numbers for tests, and nodes.

use std::net::{IpAddr, Ipv4Addr};

use samestep_sim::{NodeId, SimWorld};

/// Adds a node with a unique address.
pub(crate) fn node_of(world: &SimWorld, name: &str) -> NodeId {
    let number = u8::try_from(world.nodes().len() + 1).unwrap();
    world.add_node(name, IpAddr::V4(Ipv4Addr::new(10, 0, 0, number)))
}

/// The number of seeds in `SIM_SEEDS`. Without it, `long` in the long mode, and a quarter of that otherwise.
#[expect(clippy::disallowed_methods, reason = "the user decides how long a test takes")]
pub(crate) fn count(long: u64) -> u64 {
    let default = samestep_test_support::size(long / 4, long);
    std::env::var("SIM_SEEDS").ok().and_then(|seeds| seeds.parse().ok()).unwrap_or(default)
}

/// SplitMix64. Draws numbers for the test itself, independent of the world.
pub(crate) struct Numbers(pub(crate) u64);

impl Numbers {
    pub(crate) fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let value = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (value ^ (value >> 31)) % bound
    }
}
