//! The embedded outbox, in real directories. `programs/outbox` tests HTTP, clusters, kills and simulated faults.
#![expect(clippy::unwrap_used, reason = "a test that cannot continue has failed")]

mod backup;
mod delivery;
mod files;
mod forks;
mod inspection;
#[cfg(target_os = "linux")]
mod power;
mod salvage;

use std::fs;
use std::path::Path;

use samestep_outbox::{Event, Options, Outbox, Subscription};

/// Small segments, so that a few events cause snapshots and pruning.
fn small() -> Options {
    Options::default().segment_bytes(8 << 10)
}

async fn open(directory: &Path) -> Outbox {
    Outbox::open_with(directory, small()).await.unwrap()
}

/// Publishes one event of 500 bytes for each number, 50 at a time.
async fn publish(outbox: &Outbox, topic: &str, numbers: std::ops::RangeInclusive<u64>) {
    for chunk in numbers.collect::<Vec<_>>().chunks(50) {
        outbox
            .publish_batch(chunk.iter().map(|number| (topic, format!("{number:500}"))), None)
            .await
            .unwrap();
    }
}

/// Checks that the next events are those of `numbers`, and returns the last.
async fn expect(subscription: &mut Subscription, numbers: std::ops::RangeInclusive<u64>) -> Event {
    let mut last = None;
    for number in numbers {
        let event = subscription.next().await.unwrap().unwrap();
        assert_eq!(str::from_utf8(&event.payload).unwrap().trim(), number.to_string());
        last = Some(event);
    }
    last.unwrap()
}

fn flip_bit(directory: &Path, payload: &[u8]) {
    for path in fs::read_dir(directory.join("events")).unwrap().map(|entry| entry.unwrap().path()) {
        let mut bytes = fs::read(&path).unwrap();
        if let Some(at) = bytes.windows(payload.len()).position(|window| window == payload) {
            bytes[at] ^= 1;
            return fs::write(path, bytes).unwrap();
        }
    }
    panic!("no file has the payload");
}
