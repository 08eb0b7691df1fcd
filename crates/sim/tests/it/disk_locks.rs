//! A direct write can outlive its process, but not its lock.

use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;
use std::task::{Context, Waker};

use samestep_provider_traits::{AlignedBuf, File, OpenOptions, StorageProvider};
use samestep_sim::{CrashConfiguration, Down, SimWorld, StorageConfiguration, WorldConfig};

fn sector(byte: u8) -> AlignedBuf {
    let mut sector = AlignedBuf::zeroed(512, 512);
    sector.fill(byte);
    sector
}

/// Whether the synced write of the second boot stays, after a kill during a write of the first.
fn keeps_its_write(seed: u64, takes_lock: bool) -> bool {
    let storage = StorageConfiguration::default().crash(CrashConfiguration::default().clean_probability(1.0));
    let world = SimWorld::with_config(WorldConfig::new(seed).storage(storage));
    let node = world.add_node("node", IpAddr::V4(Ipv4Addr::LOCALHOST));
    let open = || {
        let storage = *world.providers(node).storage();
        async move {
            let lock = if takes_lock { Some(storage.lock(Path::new("LOCK")).await.unwrap()) } else { None };
            (
                lock,
                storage.open(Path::new("data"), OpenOptions::read_write().create().direct()).await.unwrap(),
            )
        }
    };
    let opened = open();
    let mut first = world.spawn(Some(node), "first", async move {
        let (lock, file) = opened.await;
        let mut write = Box::pin(file.write_at(sector(1), 0));
        assert!(write.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        lock
    });
    let _lock = world.block_on(&mut first).unwrap().unwrap();
    world.kill(node, Down::Crash);
    world.boot(node);
    let opened = open();
    let mut second = world.spawn(Some(node), "second", async move {
        let (_lock, file) = opened.await;
        file.write_all_and_sync(sector(2), 0).await.0.unwrap();
        file.read_exact_at(sector(0), 0).await.1[0] == 2
    });
    world.block_on(&mut second).unwrap().unwrap()
}

#[test]
fn a_write_of_a_killed_process_replaces_a_later_one_unless_a_lock_orders_them() {
    assert!((0..64).any(|seed| !keeps_its_write(seed, false)));
    assert!((0..64).all(|seed| keeps_its_write(seed, true)));
}
