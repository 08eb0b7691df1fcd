//! Clocks and timers of a node.

use std::time::{Duration, SystemTime};

use samestep_provider_traits::TimeProvider;

use crate::world::registry::BootId;
use crate::world::{SimWorld, SleepFuture, WeakSimWorld, enter};

/// Clocks and timers of a node, from one boot until the node goes down. Then sleeps never end.
///
/// If a test has [chaos](crate::Test::chaos) or a plan of faults, the monotonic clock of a server restarts at 0 in each later
/// boot. In half of the runs of [`Chaos::swarm`](crate::Chaos::swarm), it also starts at up to 10 s, and drifts by up to
/// 250 ppm. Sleeps follow that clock. The monotonic clocks of clients show the [simulation's time](Self::simulation_time).
///
/// The wall clock belongs to the node and may be wrong, see [`ClockConfiguration`](crate::ClockConfiguration), but never
/// shows a time before 1970.
#[derive(Clone, Copy, Debug)]
pub struct SimTimeProvider {
    boot_id: BootId,
}

impl SimTimeProvider {
    /// Creates a provider for clocks and timers of the test itself, which no fault stops.
    pub fn new(world: impl Into<WeakSimWorld>) -> Self {
        Self::of(world.into().boot_id())
    }

    pub(crate) const fn of(boot_id: BootId) -> Self {
        Self { boot_id }
    }

    /// The time since the world began, which is the same on all nodes and in all boots. Use it in the checks and the
    /// histories of a test. No real machine has such a clock, so the code under test must not use it.
    pub fn simulation_time(&self) -> Duration {
        enter(self.boot_id.world, |core| core.kernel.now).since_start()
    }

    /// Reads a clock that runs ahead of [`now`](TimeProvider::now) by a varying amount of at most
    /// [`clock_drift_max`](crate::ChaosConfiguration#structfield.clock_drift_max), and never goes back. It models the
    /// clock `timer` of FoundationDB, which leases and heartbeats use. Without drift, it equals `now`.
    pub fn timer(&self) -> Duration {
        let boot_id = self.boot_id;
        let lead = enter(boot_id.world, |core| {
            let drift = core.time_chaos.drift_nanos_max;
            core.clocks.timer(&mut core.kernel, boot_id.node, drift) - core.kernel.now.as_nanos()
        });
        self.now() + Duration::from_nanos(lead)
    }
}

impl SimWorld {
    /// Returns a future that completes when `duration` of simulated time has passed since its first poll. It belongs to
    /// the test itself, so no fault stops it.
    pub fn sleep(&self, duration: Duration) -> SleepFuture {
        SimTimeProvider::new(self).sleep(duration)
    }

    /// Reads a clock of the test itself that may run ahead of simulated time, see [`SimTimeProvider::timer`].
    pub fn timer(&self) -> Duration {
        SimTimeProvider::new(self).timer()
    }
}

impl TimeProvider for SimTimeProvider {
    fn now(&self) -> Duration {
        let Some(node) = self.boot_id.node else { return self.simulation_time() };
        enter(self.boot_id.world, |core| core.clocks.monotonic(node).read(&mut core.kernel))
    }

    fn wall_clock(&self) -> SystemTime {
        let boot_id = self.boot_id;
        let nanos = enter(boot_id.world, |core| core.wall_clock_nanos(boot_id.node)).max(0);
        SystemTime::UNIX_EPOCH + Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
    }

    #[expect(refining_impl_trait, reason = "callers can store a future of a named type in a struct")]
    fn sleep(&self, duration: Duration) -> SleepFuture {
        SleepFuture::after(self.boot_id, duration)
    }

    #[expect(refining_impl_trait, reason = "callers can store a future of a named type in a struct")]
    fn sleep_until(&self, deadline: Duration) -> SleepFuture {
        SleepFuture::at(self.boot_id, deadline)
    }
}
