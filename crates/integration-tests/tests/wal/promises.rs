//! Under the policies that do not sync each append, these calls promise durability. A power cut follows each of them.

use std::path::Path;
use std::time::Duration;

use samestep_memory_providers::MemoryWorld;
use samestep_provider_traits::{File, OpenOptions, Providers, StorageProvider};
use samestep_wal::{AsyncWal, CommitPolicy, Index, OpenError, Options, TailModel, Wal};

use crate::model::{ByIndex, Call, Model, contents, try_run};
use crate::support::disk::{Image, SimDisk, Tear, crash_images};
use crate::support::small;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Promise {
    Call(Call),
    /// A ticket of `Wal`, or the end of the interval of `AsyncWal`.
    Wait,
    Close,
}

const APPEND: Call = Call::Append { seed: 1, len: 200 };
const STATE: Call = Call::State { slot: 1, seed: 2 };

/// The calls before a promise, and the promise.
const ROWS: [(&[Call], Promise); 8] = [
    (&[APPEND], Promise::Call(Call::Sync)),
    (&[APPEND], Promise::Call(Call::Rotate)),
    (&[APPEND, Call::Rotate, APPEND], Promise::Call(Call::Prune { front: 1 })),
    (&[APPEND, STATE], Promise::Call(Call::Restart { ahead: 3 })),
    // These have nothing to do but the sync.
    (&[STATE], Promise::Call(Call::Restart { ahead: 0 })),
    (&[APPEND, Call::Sync, Call::Truncate { back: 1 }], Promise::Call(Call::Rotate)),
    (&[APPEND], Promise::Wait),
    (&[APPEND], Promise::Close),
];

#[test]
fn a_wal_keeps_each_promise() {
    for (calls, promise) in ROWS {
        let disk = SimDisk::default();
        let (wal, _) = Wal::open_on(disk.clone(), small().commit(CommitPolicy::NoSync)).unwrap();
        for call in calls {
            try_run(&wal, *call).unwrap();
        }
        match promise {
            Promise::Call(call) => try_run(&wal, call).unwrap(),
            Promise::Wait => wal.wait_durable(Index::new(1)).unwrap(),
            Promise::Close => wal.clone().close().unwrap(),
        }
        let images = crash_images(&disk.0.borrow(), Tear::Sectors, 16);
        for image in images {
            check(image, &disk.image(), calls, promise);
        }
    }
}

#[test]
fn a_drop_makes_the_sync_of_the_interval() {
    let (disk, options) =
        (SimDisk::default(), small().commit(CommitPolicy::Interval(Duration::from_secs(3600))));
    let (wal, _) = Wal::open_on(disk.clone(), options).unwrap();
    try_run(&wal, APPEND).unwrap();
    drop(wal);
    let images = crash_images(&disk.0.borrow(), Tear::Sectors, 16);
    for image in images {
        check(image, &disk.image(), &[APPEND], Promise::Wait);
    }
}

#[test]
fn an_async_wal_keeps_each_promise() {
    for (calls, promise) in ROWS {
        let (world, interval) = (MemoryWorld::new(1), Duration::from_secs(1));
        let seen = world.block_on(|providers| async move {
            let options = small().commit(CommitPolicy::Interval(interval));
            let (mut wal, _) = AsyncWal::open(providers.storage().clone(), "log", options).await.unwrap();
            for call in calls {
                crate::recorder::try_run(&mut wal, *call).await.unwrap();
            }
            match promise {
                Promise::Call(call) => crate::recorder::try_run(&mut wal, call).await.unwrap(),
                Promise::Wait => {
                    let deadline = wal.tick(Duration::ZERO).await.unwrap().unwrap();
                    wal.tick(deadline).await.unwrap();
                }
                Promise::Close => wal.close().await.unwrap(),
            }
            image_of(providers.storage()).await
        });
        let image =
            world.power_cut().block_on(|providers| async move { image_of(providers.storage()).await });
        check(image, &seen, calls, promise);
    }
}

/// Checks the `image` after a power cut. `seen` has the files before it.
fn check(mut image: Image, seen: &Image, calls: &[Call], promise: Promise) {
    let mut model = Model::new();
    for call in calls {
        model.apply(*call);
    }
    if let Promise::Call(call) = promise {
        model.apply(call);
    }
    let (mut wal, _) = Wal::open_read_only_on(SimDisk::from_image(&image)).unwrap();
    assert_eq!(contents(&mut wal, ByIndex::No).unwrap(), model, "{promise:?}");
    assert!(image.keys().all(|name| seen.contains_key(name)), "{promise:?}: a removed file is back");
    if promise == Promise::Close {
        // The segment alone proves that its last entry was durable, so corruption of it is no torn write.
        image.remove("wal.meta");
        image.values_mut().last().unwrap()[4096 + 100] ^= 0xff;
        let opened = Wal::open_on(SimDisk::from_image(&image), Options::default().tail(TailModel::Evidence));
        assert!(matches!(opened, Err(OpenError::Corrupt(_))), "the close has left no proof");
    }
}

async fn image_of(storage: &impl StorageProvider) -> Image {
    let mut image = Image::new();
    for entry in storage.list(Path::new("log")).await.unwrap() {
        let file = storage.open(&Path::new("log").join(&entry.name), OpenOptions::read_only()).await.unwrap();
        let (read, mut bytes) = file.read_at(vec![0; 1 << 14], 0).await;
        bytes.truncate(read.unwrap());
        image.insert(entry.name.into_string().unwrap(), bytes);
    }
    image
}
