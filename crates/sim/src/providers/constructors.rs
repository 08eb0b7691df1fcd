//! The ways to create a world. The macros of a program reach each world, so these are above `assertions`.

use crate::assertions::current::begin_recording;
use crate::net::NetworkConfiguration;
use crate::world::registry::current;
use crate::world::thread_random::set_sim_seed;
use crate::world::{SimWorld, WorldConfig};

impl SimWorld {
    /// Creates a world with seed 0.
    pub fn new() -> Self {
        Self::new_with_seed(0)
    }

    /// Creates a world with this seed, which determines everything that happens in the world. If the caller is not
    /// inside another world, this also seeds the random numbers that the test draws outside of worlds, see
    /// [`set_sim_seed`].
    pub fn new_with_seed(seed: u64) -> Self {
        if current().is_none() {
            set_sim_seed(seed);
        }
        Self::with_config(WorldConfig::new(seed))
    }

    /// Creates a world with this configuration.
    pub fn with_config(config: WorldConfig) -> Self {
        begin_recording();
        Self::create(config)
    }

    /// Creates a world with seed 0 and this network configuration.
    pub fn new_with_network_config(configuration: NetworkConfiguration) -> Self {
        Self::new_with_network_config_and_seed(configuration, 0)
    }

    /// Creates a world with this seed and network configuration.
    pub fn new_with_network_config_and_seed(configuration: NetworkConfiguration, seed: u64) -> Self {
        Self::with_config(WorldConfig::new(seed).network(configuration))
    }
}
