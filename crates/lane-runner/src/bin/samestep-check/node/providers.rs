//! The world of the node. Its date, its random bytes and its order of threads are independent of each other.

use std::time::{Duration, SystemTime};

use samestep_lane_runner::NodeRequest;
use samestep_memory_providers::{
    MemoryNetworkProvider, MemoryProviders, MemoryRandomProvider, MemoryTaskProvider, MemoryTimeProvider,
};
use samestep_provider_traits::{Providers, RandomProvider as _, SeededRandom, TimeProvider};

use crate::node::disk::HostDisk;
use crate::node::inodes::Inodes;
use crate::node::mounts::Mounts;

#[derive(Clone)]
pub(super) struct NodeProviders {
    /// Its seed decides the random bytes.
    memory: MemoryProviders,
    clock: Clock,
    disk: HostDisk,
    /// Decides the order of threads and processes.
    schedule: SeededRandom,
}

impl NodeProviders {
    pub(super) fn new(memory: MemoryProviders, request: &NodeRequest, mounts: Mounts) -> Self {
        let clock = Clock { time: memory.time().clone(), start: request.date };
        let disk = HostDisk::new(mounts, Inodes::new(clock.clone(), request.created, request.inode_seed));
        Self { memory, clock, disk, schedule: SeededRandom::new(request.thread_seed) }
    }
}

impl Providers for NodeProviders {
    type Time = Clock;
    type Task = MemoryTaskProvider;
    type Random = MemoryRandomProvider;
    type Network = MemoryNetworkProvider;
    type Storage = HostDisk;

    fn time(&self) -> &Clock {
        &self.clock
    }

    fn task(&self) -> &Self::Task {
        self.memory.task()
    }

    fn random(&self) -> &Self::Random {
        self.memory.random()
    }

    fn network(&self) -> &Self::Network {
        self.memory.network()
    }

    fn storage(&self) -> &HostDisk {
        &self.disk
    }

    fn decide(&self, _kind: u32, bound: u64) -> u64 {
        self.schedule.random_range(0..bound.max(1))
    }

    fn wants_places(&self) -> bool {
        false
    }

    /// Standard error belongs to the command.
    fn warn(&self, _cause: &str, _message: &str) {}
}

/// Simulated time from a given date on.
#[derive(Clone)]
pub(super) struct Clock {
    time: MemoryTimeProvider,
    pub(super) start: SystemTime,
}

impl TimeProvider for Clock {
    fn now(&self) -> Duration {
        self.time.now()
    }

    fn wall_clock(&self) -> SystemTime {
        self.start + self.now()
    }

    fn sleep(&self, duration: Duration) -> impl Future<Output = ()> + use<> {
        self.time.sleep(duration)
    }

    fn sleep_until(&self, deadline: Duration) -> impl Future<Output = ()> + use<> {
        self.time.sleep_until(deadline)
    }
}
