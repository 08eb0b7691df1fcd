use std::io::{self, ErrorKind};
use std::path::Path;

use samestep_memory_providers::{MemoryProviders, MemoryWorld};
use samestep_provider_traits::{File, OpenOptions, Providers, StorageProvider};

async fn create(world: &MemoryProviders, path: &str) -> impl File + use<> {
    world.storage().open(Path::new(path), OpenOptions::read_write().create_new()).await.unwrap()
}

async fn contents(world: MemoryProviders, path: &str) -> io::Result<Vec<u8>> {
    let file = world.storage().open(Path::new(path), OpenOptions::read_only()).await?;
    let (count, buf) = file.read_at(Vec::with_capacity(1 << 16), 0).await;
    count?;
    Ok(buf)
}

#[test]
fn power_cut_loses_unsynced_data() {
    let world = MemoryWorld::new(1);
    world.block_on(|world| async move {
        let kept = create(&world, "kept").await;
        kept.write_all_at(b"durable", 0).await.0.unwrap();
        kept.sync_data().await.unwrap();
        world.storage().sync_dir(Path::new("")).await.unwrap();
        kept.write_all_at(b"DURABLE and more", 0).await.0.unwrap();
        let nameless = create(&world, "nameless").await;
        nameless.write_all_at(b"durable, but without a name", 0).await.0.unwrap();
        nameless.sync_all().await.unwrap();
    });
    let world = world.power_cut();
    assert_eq!(world.block_on(|world| contents(world, "kept")).unwrap(), b"durable");
    assert_eq!(world.block_on(|world| contents(world, "nameless")).unwrap_err().kind(), ErrorKind::NotFound);
}

/// Syncing either directory makes a move between them durable in both. After a power cut, the file has exactly one
/// name.
#[test]
fn a_move_between_dirs_is_atomic() {
    for synced in ["a", "b"] {
        let world = MemoryWorld::new(1);
        world.block_on(|world| async move {
            let storage = world.storage();
            for dir in ["a", "b"] {
                storage.create_dir_all(Path::new(dir)).await.unwrap();
            }
            storage.sync_dir(Path::new("")).await.unwrap();
            create(&world, "a/f").await;
            storage.sync_dir(Path::new("a")).await.unwrap();
            storage.rename(Path::new("a/f"), Path::new("b/f")).await.unwrap();
            storage.sync_dir(Path::new(synced)).await.unwrap();
        });
        let world = world.power_cut();
        let names = world.block_on(|world| async move {
            let (a, b) =
                (world.storage().list(Path::new("a")).await, world.storage().list(Path::new("b")).await);
            (a.unwrap().len(), b.unwrap().len())
        });
        assert_eq!(names, (0, 1), "after syncing {synced}");
    }
}

/// Each file keeps one name, even if two renames follow each other and only one directory is synced.
#[test]
fn a_sync_of_one_dir_loses_no_renamed_file() {
    let cases = [
        [("a/f", "b/f"), ("b/f", "b/h")],
        [("b/g", "b/h"), ("a/f", "b/g")],
        [("b/g", "b/h"), ("b/h", "a/g")],
    ];
    for renames in cases {
        for synced in ["a", "b"] {
            let world = MemoryWorld::new(1);
            world.block_on(|world| async move {
                let storage = world.storage();
                for (dir, file) in [("a", "a/f"), ("b", "b/g")] {
                    storage.create_dir_all(Path::new(dir)).await.unwrap();
                    create(&world, file).await;
                    storage.sync_dir(Path::new(dir)).await.unwrap();
                }
                storage.sync_dir(Path::new("")).await.unwrap();
                for (from, to) in renames {
                    storage.rename(Path::new(from), Path::new(to)).await.unwrap();
                }
                storage.sync_dir(Path::new(synced)).await.unwrap();
            });
            let files = world.power_cut().block_on(|world| async move {
                let (a, b) =
                    (world.storage().list(Path::new("a")).await, world.storage().list(Path::new("b")).await);
                a.unwrap().len() + b.unwrap().len()
            });
            assert_eq!(files, 2, "{renames:?}, after a sync of {synced}");
        }
    }
}

/// The entry of the outer new directory is not synced, and that of the inner one only in the second case.
#[test]
fn file_moved_to_a_new_dir_keeps_a_directory_entry() {
    for is_inner_synced in [false, true] {
        let world = MemoryWorld::new(1);
        world.block_on(|world| async move {
            let storage = world.storage();
            storage.create_dir_all(Path::new("a")).await.unwrap();
            create(&world, "a/f").await;
            for dir in ["a", ""] {
                storage.sync_dir(Path::new(dir)).await.unwrap();
            }
            storage.create_dir_all(Path::new("new/newer")).await.unwrap();
            if is_inner_synced {
                storage.sync_dir(Path::new("new")).await.unwrap();
            }
            storage.rename(Path::new("a/f"), Path::new("new/newer/f")).await.unwrap();
            storage.sync_dir(Path::new("a")).await.unwrap();
        });
        assert_eq!(world.power_cut().block_on(|world| contents(world, "new/newer/f")).unwrap(), b"");
    }
}

#[test]
fn full_disk_writes_short_and_recovers() {
    let world = MemoryWorld::new(1);
    world.disk().set_capacity(10);
    world.block_on(|world| async move {
        let file = create(&world, "f").await;
        assert_eq!(file.write_at(vec![1; 8], 0).await.0.unwrap(), 8);
        assert_eq!(file.write_at(vec![2; 8], 8).await.0.unwrap(), 2);
        assert_eq!(file.write_at(vec![2; 8], 10).await.0.unwrap_err().kind(), ErrorKind::StorageFull);
        assert_eq!(file.write_at(vec![3; 8], 0).await.0.unwrap(), 8, "overwriting needs no free space");
        assert_eq!(file.allocate(11).await.unwrap_err().kind(), ErrorKind::StorageFull);
        assert_eq!(world.storage().space().await.unwrap().available, 0);
        file.set_len(1).await.unwrap();
        assert_eq!(file.write_at(vec![4; 8], 1).await.0.unwrap(), 8);
    });
}

#[test]
fn a_file_longer_than_memory_is_refused() {
    MemoryWorld::new(1).block_on(|world| async move {
        let file = create(&world, "f").await;
        file.write_all_at(b"kept", 0).await.0.unwrap();
        for len in [1 << 62, u64::MAX] {
            assert_eq!(file.set_len(len).await.unwrap_err().kind(), ErrorKind::StorageFull);
            assert_eq!(file.allocate(len).await.unwrap_err().kind(), ErrorKind::StorageFull);
        }
        assert_eq!(file.write_at(b"far", 1 << 62).await.0.unwrap_err().kind(), ErrorKind::StorageFull);
        assert_eq!(file.metadata().await.unwrap().len, 4);
    });
}

#[test]
fn removed_file_frees_its_space_after_close_and_directory_sync() {
    let world = MemoryWorld::new(1);
    world.disk().set_capacity(10);
    world.block_on(|world| async move {
        let file = create(&world, "f").await;
        file.write_all_at(vec![1; 10], 0).await.0.unwrap();
        world.storage().sync_dir(Path::new("")).await.unwrap();
        world.storage().remove(Path::new("f")).await.unwrap();
        world.storage().sync_dir(Path::new("")).await.unwrap();
        assert_eq!(world.storage().space().await.unwrap().available, 0, "it is open");
        drop(file);
        assert_eq!(world.storage().space().await.unwrap().available, 10);
    });
}

#[test]
fn a_failed_sync_makes_nothing_durable_and_stays_failed() {
    let world = MemoryWorld::new(1);
    let disk = world.disk().clone();
    world.block_on(|world| async move {
        let file = create(&world, "f").await;
        world.storage().sync_dir(Path::new("")).await.unwrap();
        file.write_all_at(b"lost", 0).await.0.unwrap();
        disk.fail_after(0, ErrorKind::Other);
        file.sync_data().await.unwrap_err();
        file.clone().sync_data().await.unwrap_err();
        file.sync_all().await.unwrap_err();
        let reopened = world.storage().open(Path::new("f"), OpenOptions::read_write()).await.unwrap();
        reopened.write_all_at(b"k", 4).await.0.unwrap();
    });
    assert_eq!(world.power_cut().block_on(|world| contents(world, "f")).unwrap(), b"");
}

#[test]
fn injected_fault_fails_only_the_chosen_operation() {
    let world = MemoryWorld::new(1);
    let disk = world.disk().clone();
    world.block_on(|world| async move {
        let file = create(&world, "f").await;
        assert_eq!(disk.change_count(), 1);
        disk.fail_after(1, ErrorKind::StorageFull);
        file.write_all_at(b"a", 0).await.0.unwrap();
        assert_eq!(file.write_all_at(b"b", 1).await.0.unwrap_err().kind(), ErrorKind::StorageFull);
        file.write_all_at(b"c", 1).await.0.unwrap();
        assert_eq!(disk.change_count(), 4);
    });
    assert_eq!(world.block_on(|world| contents(world, "f")).unwrap(), b"ac");
}

/// Only a successor that takes the lock is safe from a delayed write.
#[test]
fn a_delayed_write_outlives_its_owner_but_not_its_lock() {
    for (takes_lock, expected) in [(false, b"old"), (true, b"new")] {
        let world = MemoryWorld::new(1);
        world.disk().delay_next_write();
        world.block_on(|world| async move {
            let (storage, lock) = (world.storage(), Path::new("LOCK"));
            let (held, file) = (storage.lock(lock).await.unwrap(), create(&world, "f").await);
            let mut write = Box::pin(file.write_at(b"old", 0));
            assert!(
                write
                    .as_mut()
                    .poll(&mut std::task::Context::from_waker(std::task::Waker::noop()))
                    .is_pending()
            );
            drop((write, file, held));
            let _held = if takes_lock { storage.lock(lock).await.ok() } else { None };
            let file = storage.open(Path::new("f"), OpenOptions::read_write()).await.unwrap();
            file.write_all_and_sync(b"new", 0).await.0.unwrap();
        });
        world.disk().finish_writes();
        assert_eq!(world.block_on(|world| contents(world, "f")).unwrap(), expected);
    }
}
