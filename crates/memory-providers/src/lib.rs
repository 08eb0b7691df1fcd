//! The provider traits in memory, for tests.
//!
//! - [`MemoryWorld`] runs a program and cuts the power, as the example below shows.
//! - [`MemoryDisk`] injects storage faults.
//!
#![doc = include_str!("../README.md")]
//!
//! # Model
//!
//! - **Tasks** run in the order in which they were woken. If a task panics, its join handle returns the panic.
//! - **Time** advances only when no task can run. Then it jumps to the next timer. If there is no timer either,
//!   [`MemoryWorld::block_on`] panics and names the waiting tasks.
//! - **Network**: TCP and UDP between sockets on loopback addresses. Nothing is lost, duplicated or reordered.
//! - **Storage** tracks which data is durable. [`MemoryWorld::power_cut`] drops everything that was not
//!   synced, the worst case that the traits allow. [`MemoryDisk`] can run out of space, and can fail at a
//!   chosen operation.
//!
//! # Limits of this crate
//!
//! It does not wait for other threads: if only another thread could wake a task, [`MemoryWorld::block_on`] panics.
//! Its operations take no time and complete in order. For latencies and reordering, use samestep-sim.

#![forbid(unsafe_code)]

mod executor;
mod network;
mod random;
mod storage;
mod time;

use std::fmt;
use std::future::Future;

use samestep_provider_traits::Providers;

pub use executor::{MemoryJoinHandle, MemoryTaskProvider};
pub use network::{MemoryNetworkProvider, MemoryTcpListener, MemoryTcpStream, MemoryUdpSocket};
pub use random::MemoryRandomProvider;
pub use storage::{MemoryDisk, MemoryFile, MemoryLock, MemoryStorageProvider};
pub use time::MemoryTimeProvider;

use executor::Executor;

/// One node in memory: an executor with a clock, a network and a disk.
///
/// Dropping the world drops the remaining tasks, oldest first. The [front page](crate) has an example.
pub struct MemoryWorld {
    seed: u64,
    executor: Executor,
    providers: MemoryProviders,
}

impl MemoryWorld {
    /// Creates a world with an empty disk. `seed` determines its random numbers.
    pub fn new(seed: u64) -> Self {
        Self::with_disk(seed, MemoryDisk::new())
    }

    /// Creates a world whose files are on `disk`. `seed` determines its random numbers.
    pub fn with_disk(seed: u64, disk: MemoryDisk) -> Self {
        let executor = Executor::new();
        let providers = MemoryProviders {
            time: MemoryTimeProvider::new(executor.core()),
            task: MemoryTaskProvider::new(executor.core()),
            random: MemoryRandomProvider::new(seed),
            network: MemoryNetworkProvider::new(executor.core()),
            storage: MemoryStorageProvider::new(disk.with_clock(MemoryTimeProvider::new(executor.core()))),
        };
        Self { seed, executor, providers }
    }

    /// The providers for programs in this world.
    pub fn providers(&self) -> MemoryProviders {
        self.providers.clone()
    }

    /// The world's disk, for inspection and fault injection.
    pub fn disk(&self) -> &MemoryDisk {
        self.providers.storage.disk()
    }

    /// Runs `program` and all other tasks until `program` completes, and returns its output. Unfinished tasks continue
    /// in the next call of this method.
    ///
    /// # Panics
    ///
    /// If `program` panics, or if there is a deadlock: all tasks wait, and no timer is left that could wake one.
    pub fn block_on<Fut: Future>(&self, program: impl FnOnce(MemoryProviders) -> Fut) -> Fut::Output {
        self.executor.block_on(program(self.providers()))
    }

    /// Simulates a power cut: drops all tasks, and returns a new world whose disk has only the data that was synced.
    pub fn power_cut(self) -> Self {
        let (seed, disk) = (self.seed, self.disk().after_power_cut());
        drop(self);
        Self::with_disk(seed, disk)
    }
}

impl fmt::Debug for MemoryWorld {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemoryWorld").field("executor", &self.executor).finish_non_exhaustive()
    }
}

/// The providers of a [`MemoryWorld`].
#[derive(Clone, Debug)]
pub struct MemoryProviders {
    time: MemoryTimeProvider,
    task: MemoryTaskProvider,
    random: MemoryRandomProvider,
    network: MemoryNetworkProvider,
    storage: MemoryStorageProvider,
}

impl Providers for MemoryProviders {
    type Time = MemoryTimeProvider;
    type Task = MemoryTaskProvider;
    type Random = MemoryRandomProvider;
    type Network = MemoryNetworkProvider;
    type Storage = MemoryStorageProvider;

    fn time(&self) -> &Self::Time {
        &self.time
    }

    fn task(&self) -> &Self::Task {
        &self.task
    }

    fn random(&self) -> &Self::Random {
        &self.random
    }

    fn network(&self) -> &Self::Network {
        &self.network
    }

    fn storage(&self) -> &Self::Storage {
        &self.storage
    }
}
