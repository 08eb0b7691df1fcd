//! The runtimes on which the tests run, and ways to wait on them.

use std::future::Future;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use samestep_provider_traits::contract::{Harness, Outcome};
use samestep_provider_traits::{NetworkProvider, Providers, TcpListener, TimeProvider};
use samestep_test_support::{HANG_TIMEOUT, Missing, kernel, size, skip, wait_until};
use samestep_uring_rt::{
    CompletionMode, DriverChoice, HugePages, Runtime, RuntimeBuilder, Shard, ShardsError, StartError,
    UringProviders, UringStream, run_shards,
};
use tempfile::TempDir;

/// A driver and its configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Machine {
    Ring,
    /// io_uring without a latency ring.
    OneRing,
    /// io_uring with [`CompletionMode::Cooperative`].
    Cooperative,
    Threads,
}

impl Machine {
    pub(crate) fn builder(self) -> RuntimeBuilder {
        let driver = if self == Self::Threads { DriverChoice::Threads } else { DriverChoice::Ring };
        let mode =
            if self == Self::Cooperative { CompletionMode::Cooperative } else { CompletionMode::Deferred };
        let builder = Runtime::builder().driver(driver).task_run(mode).latency_ring(self != Self::OneRing);
        // All tests of an unprivileged user share one limit on locked memory, so the arena is small.
        builder.dma_arena(256 << 10, HugePages::None).shutdown_patience(HANG_TIMEOUT)
    }

    /// Creates a runtime. Panics if it does not start.
    pub(crate) fn runtime(self) -> Runtime {
        self.build(|builder| builder)
    }

    /// Like [`Self::runtime`], with settings changed by `change`.
    pub(crate) fn build(self, change: impl FnOnce(RuntimeBuilder) -> RuntimeBuilder) -> Runtime {
        let (builder, mut runtime) = (change(self.builder()), None);
        wait_until("other rings have released their locked memory", || {
            runtime = match builder.clone().build() {
                Err(StartError::NoLockedMemory { .. }) => None,
                built => Some(built.unwrap()),
            };
            runtime.is_some()
        });
        runtime.unwrap()
    }

    /// How many times a test cancels a call. The threads driver gets fewer, because each costs two more system calls.
    pub(crate) fn repetitions(self) -> usize {
        if self == Self::Threads { size(100, 1000) } else { size(300, 10_000) }
    }

    /// Runs `test` on a new runtime, with an empty root directory.
    pub(crate) fn world<Fut: Future<Output = ()>>(self, test: impl FnOnce(UringProviders) -> Fut) {
        self.with_runtime(async |world, _| test(world).await);
    }

    /// Like [`Self::world`], for tests that read the counters or tasks of the runtime.
    pub(crate) fn with_runtime(self, test: impl AsyncFnOnce(UringProviders, &Runtime)) {
        self.run_in(tempfile::tempdir().unwrap().path(), test);
    }

    fn run_in(self, root: &Path, test: impl AsyncFnOnce(UringProviders, &Runtime)) {
        let runtime = self.runtime();
        runtime.block_on(test(runtime.providers(root, 7).unwrap(), &runtime));
        runtime.shutdown().unwrap();
    }
}

impl Harness for Machine {
    type Providers = UringProviders;

    fn run<Fut: Future<Output = ()> + 'static>(&self, test: impl FnOnce(UringProviders) -> Fut) {
        self.world(test);
    }

    /// Restarts the runtime, which loses no write. On the mock ring, these cases lose all that was not synced.
    fn run_across_power_cut<Before, After>(
        &self,
        before: impl FnOnce(UringProviders) -> Before,
        after: impl FnOnce(UringProviders) -> After,
    ) -> Outcome
    where
        Before: Future<Output = ()> + 'static,
        After: Future<Output = ()> + 'static,
    {
        let root = tempfile::tempdir().unwrap();
        self.run_in(root.path(), async |world, _| before(world).await);
        self.run_in(root.path(), async |world, _| after(world).await);
        Outcome::Held
    }
}

/// All configurations, for tests of behaviour that they share. Without io_uring, reports a skip of the rings.
pub(crate) fn machines() -> Vec<Machine> {
    match kernel::io_uring() {
        Ok(()) => vec![Machine::Ring, Machine::OneRing, Machine::Cooperative, Machine::Threads],
        Err(missing) => {
            skip(&missing);
            vec![Machine::Threads]
        }
    }
}

/// Like [`machines`], with one configuration per driver.
pub(crate) fn drivers() -> Vec<Machine> {
    machines().into_iter().filter(|machine| matches!(machine, Machine::Ring | Machine::Threads)).collect()
}

/// The builders of [`drivers`].
pub(crate) fn builders() -> Vec<RuntimeBuilder> {
    drivers().into_iter().map(Machine::builder).collect()
}

/// Starts `count` shards, and runs `program` on the one with this number. The others only serve calls.
pub(crate) fn run_on_one<Fut: Future<Output = ()>>(
    number: usize,
    count: usize,
    builder: &RuntimeBuilder,
    program: impl Fn(Shard) -> Fut + Clone + Send + 'static,
) -> Result<Vec<()>, ShardsError> {
    run_shards(count, builder, move |shard| {
        let program = (shard.number() == number).then(|| program(shard));
        async move {
            if let Some(program) = program {
                program.await;
            }
        }
    })
}

/// An empty directory with direct I/O. It is in the target directory, because `/tmp` is often in memory.
pub(crate) fn direct_root() -> Result<TempDir, Missing> {
    let root = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    kernel::direct_io(root.path()).map(|()| root)
}

/// Like [`wait_until`], while the shard runs its other tasks.
pub(crate) async fn until(world: &UringProviders, event: &str, mut is_done: impl FnMut() -> bool) {
    let give_up = world.time().now() + HANG_TIMEOUT;
    while !is_done() {
        assert!(world.time().now() < give_up, "waited {HANG_TIMEOUT:?} until {event}");
        world.time().sleep(Duration::from_millis(1)).await;
    }
}

/// Whether a socket or pipe is too full for a write.
pub(crate) fn is_full(fd: impl std::os::fd::AsFd) -> bool {
    use rustix::event::{PollFd, PollFlags, Timespec, poll};
    poll(&mut [PollFd::new(&fd, PollFlags::OUT)], Some(&Timespec::default())) == Ok(0)
}

/// Uses up the operations that the running task may complete without yielding.
pub(crate) fn spend_budget(world: &UringProviders) {
    let mut cx = std::task::Context::from_waker(std::task::Waker::noop());
    while std::pin::pin!(world.time().sleep(Duration::ZERO)).poll(&mut cx).is_ready() {}
}

/// Whether a socket or pipe has bytes, a connection or its end.
pub(crate) fn is_readable(fd: impl std::os::fd::AsFd) -> bool {
    use rustix::event::{PollFd, PollFlags, Timespec, poll};
    poll(&mut [PollFd::new(&fd, PollFlags::IN)], Some(&Timespec::default())) == Ok(1)
}

/// A connection between the runtime and a blocking socket.
pub(crate) async fn connection(world: &UringProviders) -> (UringStream, std::net::TcpStream) {
    let listener = world.network().bind(ANY_PORT).await.unwrap();
    let peer = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    peer.set_read_timeout(Some(HANG_TIMEOUT)).unwrap();
    (listener.accept().await.unwrap().0, peer)
}

pub(crate) const ANY_PORT: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);
