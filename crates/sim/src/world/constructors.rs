//! The ways to create a world.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use super::registry::{self, current};
use super::thread_random::set_sim_seed;
use super::{Shared, SimWorld, WorldConfig, foreign_wakes};
use crate::failure::stuck::Activity;
use crate::kernel::task_waker::{WorldId, set_wake};
use crate::net::NetworkConfiguration;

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
        #[cfg(all(feature = "intercept", target_os = "linux"))]
        super::intercept::link();
        set_wake(registry::wake);
        samestep_oracle::set_clock(registry::time_of_current);
        let id = WorldId::next();
        let activity = Arc::new(Activity::new(config.seed));
        let core = RefCell::new(config.into_state());
        let shared = Rc::new(Shared {
            id,
            core,
            ready: RefCell::default(),
            foreign: foreign_wakes::listen(id),
            activity,
            is_judging: Cell::new(false),
        });
        registry::add(Rc::clone(&shared));
        Self { shared, is_first: true }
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
