//! `sim/*`: the simulator, and programs in its worlds.

#![forbid(unsafe_code)]

mod hash;
mod log;
mod register;
mod shared_log;

use std::net::{IpAddr, Ipv4Addr};

use samestep_replay_traits::Lane;
use samestep_sim::{NodeId, SimWorld};

/// The lanes of every check.
pub const LANES: &[&dyn Lane] =
    &[&hash::TRACE_HASH, &log::WAL_UNDER_FAULTS_SAMPLED, &register::REGISTER, &shared_log::SHARED_WAL];

/// The lanes that the long mode adds.
pub const LONG_LANES: &[&dyn Lane] =
    &[&hash::TRACE_HASH_FULL, &log::WAL_UNDER_FAULTS, &register::REGISTER_FULL];

/// Adds a node with its own address.
fn add_node(world: &SimWorld, name: &str) -> NodeId {
    let number = u8::try_from(world.nodes().len() + 1).expect("a handful of nodes");
    world.add_node(name, IpAddr::V4(Ipv4Addr::new(10, 0, 0, number)))
}

/// Draws for the driver of a world: SplitMix64. They do not affect the random numbers of the world itself.
struct Numbers(u64);

impl Numbers {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let value = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (value ^ (value >> 31)) % bound
    }
}

/// The number of seeds in `SIM_SEEDS`, or else `long` in the long mode and an eighth of it otherwise.
#[cfg(test)]
#[expect(clippy::disallowed_methods, reason = "the user chooses the duration of a test")]
fn seed_count(long: u64) -> u64 {
    let default = samestep_test_support::size(long / 8, long);
    std::env::var("SIM_SEEDS").ok().and_then(|seeds| seeds.parse().ok()).unwrap_or(default)
}
