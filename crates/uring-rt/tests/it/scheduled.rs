//! Scheduled devices, on io_uring and on threads.

use std::path::Path;
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use samestep_provider_traits::{
    AlignedBuf, File, OpenOptions, Providers, StorageProvider, TaskProvider, TimeProvider,
};
use samestep_test_support::{HANG_TIMEOUT, require};
use samestep_uring_rt::{DeviceProperties, IoProperties, UringFile, UringProviders, run_shards};

use crate::machine::{builders, direct_root, drivers};

/// One read every five milliseconds, and one in flight.
const SLOW: DeviceProperties = DeviceProperties {
    read_bytes_per_s: u64::MAX,
    write_bytes_per_s: u64::MAX,
    reads_per_s: 200,
    writes_per_s: 1_000_000,
    latency_goal: Duration::from_millis(5),
    part_bytes_max: 64 * 1024,
};

fn now() -> Duration {
    Duration::try_from(clock_gettime(ClockId::Monotonic)).unwrap()
}

/// Creates a direct file of one page.
async fn file(world: &UringProviders, name: &str) -> UringFile {
    let options = OpenOptions::read_write().create().direct();
    let file = world.storage().open(Path::new(name), options).await.unwrap();
    file.write_all_at(AlignedBuf::zeroed(4096, 4096), 0).await.0.unwrap();
    file
}

/// A sleeping shard wakes up when the turn of a request comes, even if no operation has ended. Nothing else in this
/// test would wake it.
#[test]
fn sleeping_shard_wakes_for_a_queued_request() {
    for driver in drivers() {
        let root = require!(direct_root());
        let known = IoProperties::new().folder(root.path(), SLOW).unwrap();
        let runtime = driver.build(|builder| builder.io_properties(known));
        let world = runtime.providers(root.path(), 1).unwrap();
        runtime.block_on(async {
            let file = file(&world, "f").await;
            let begin = now();
            let reads: Vec<_> = (0..6)
                .map(|_| {
                    let file = file.clone();
                    world.task().spawn("read", async move {
                        file.read_exact_at(AlignedBuf::zeroed(4096, 4096), 0).await.0
                    })
                })
                .collect();
            // A single timeout for all reads, because a timer would also wake the shard.
            let all = async {
                for read in reads {
                    read.await.unwrap().unwrap();
                }
            };
            world.time().timeout(HANG_TIMEOUT, all).await.expect("turns never came");
            let elapsed = now() - begin;
            assert!(elapsed >= Duration::from_millis(25), "six reads within {elapsed:?}");
            let class = &runtime.stats().io_devices[0].classes[0];
            assert_eq!((class.requests, class.delayed, class.waiting), (7, 5, 0));
            assert!(class.delay_ns >= 5 * 5_000_000, "{class:?}");
        });
        runtime.shutdown().unwrap();
    }
}

/// Two shards share a device, and together do no more than one could.
#[test]
fn shards_share_the_rate_of_a_device() {
    const READS: u32 = 6;
    let root = require!(direct_root());
    let known = IoProperties::new().folder(root.path(), SLOW).unwrap();
    let builder = builders().remove(0).io_properties(known);
    let dir = root.path().to_owned();
    let begin = now();
    let done = run_shards(2, &builder, move |shard| {
        let dir = dir.clone();
        async move {
            let world = shard.providers(dir, 1).unwrap();
            let file = file(&world, &shard.number().to_string()).await;
            for _ in 0..READS {
                file.read_exact_at(AlignedBuf::zeroed(4096, 4096), 0).await.0.unwrap();
            }
            READS
        }
    });
    let (done, elapsed): (u32, _) = (done.unwrap().into_iter().sum(), now() - begin);
    // One read at the start, and then one every five milliseconds.
    assert!(elapsed >= Duration::from_millis(5) * done.saturating_sub(1), "{done} reads within {elapsed:?}");
}
