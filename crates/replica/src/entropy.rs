//! Random numbers that differ between nodes and between starts.

use std::time::UNIX_EPOCH;

use samestep_provider_traits::{Providers, RandomProvider, SeededRandom, TimeProvider};

/// Draws from the providers. Programs often give those a constant seed, which would repeat the identity of an erased
/// directory, and give all nodes the same election timeouts. So the stream also depends on `name` and the wall clock.
pub(crate) fn stream(world: &impl Providers, name: &str) -> SeededRandom {
    let nanos = world.time().wall_clock().duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos();
    SeededRandom::new(world.random().next_u64()).fork(&format!("{name} {nanos}"))
}

pub(crate) fn unique(random: &SeededRandom) -> u128 {
    u128::from(random.next_u64()) << 64 | u128::from(random.next_u64())
}
