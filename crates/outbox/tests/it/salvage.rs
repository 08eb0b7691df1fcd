//! Restores from directories with a wrong byte.

use std::fs;
use std::path::{Path, PathBuf};

use samestep_outbox::{Error, Origin, Outbox, ProducerId, Refusal};
use samestep_test_support::size;
use tempfile::tempdir;

use crate::files::copy;
use crate::{expect, flip_bit, open, small};

/// Leaves the events 3 to 20 of `orders` pending, in several segments, before and after a snapshot.
async fn fill(directory: &Path) {
    let outbox = open(directory).await;
    let mut orders = outbox.topic("orders").subscribe("billing").await.unwrap();
    for number in 1..=20 {
        let origin = Origin { producer: ProducerId::new(7), number };
        outbox.publish_batch([("orders", format!("{number:400}"))], Some(origin)).await.unwrap();
    }
    let second = expect(&mut orders, 1..=2).await;
    orders.ack(&second).await.unwrap();
    outbox.close().await.unwrap();
}

/// The numbers of the events that `billing` gets, if it skips the corrupt ones.
async fn drain(directory: &Path) -> Vec<u64> {
    let (outbox, mut numbers) = (open(directory).await, Vec::new());
    let orders = outbox.topic("orders");
    loop {
        orders.skip_corrupt("billing").await.unwrap();
        let events = orders.peek(None, 99).await.unwrap();
        let Some(last) = events.last() else { return numbers };
        numbers.extend(
            events.iter().map(|it| str::from_utf8(&it.payload).unwrap().trim().parse::<u64>().unwrap()),
        );
        orders.ack("billing", last.token).await.unwrap();
    }
}

#[tokio::test]
async fn the_events_of_a_lost_subscription_are_listed() {
    let root = tempdir().unwrap();
    let [live, old, new] = ["live", "old", "new"].map(|name| root.path().join(name));
    let outbox = Outbox::open(&live).await.unwrap();
    let mut fast = outbox.topic("orders").subscribe("fast").await.unwrap();
    outbox.topic("orders").subscribe("slowest").await.unwrap();
    outbox.publish_batch([("orders", "1"), ("orders", "2")], None).await.unwrap();
    let last = expect(&mut fast, 1..=2).await;
    fast.ack(&last).await.unwrap();
    outbox.publish_batch([("other", "3")], None).await.unwrap();
    copy(&live, &old);
    flip_bit(&old, b"slowest");
    let restored = Outbox::restore(&old, &new, small()).await.unwrap();
    assert!(restored.to_string().contains("topic orders: events 1 to 2 are dropped"), "{restored}");
}

#[tokio::test]
async fn a_corrupt_event_after_the_snapshot_stops_the_outbox_and_is_the_only_loss_of_a_restore() {
    let root = tempdir().unwrap();
    let [old, new] = ["old", "new"].map(|name| root.path().join(name));
    fill(&old).await;
    flip_bit(&old, b"   19");
    Outbox::open_with(&old, small()).await.unwrap_err();
    let restored = Outbox::restore(&old, &new, small()).await.unwrap();
    assert_eq!(restored.corrupt, [("orders".into(), 1)]);
    assert!(restored.to_string().contains("\ntopic orders: event 19 is lost\n"), "{restored}");

    let outbox = open(&new).await;
    let repeat = async |number| {
        let origin = Origin { producer: ProducerId::new(7), number };
        outbox.publish_batch([("orders", "99")], Some(origin)).await
    };
    assert!(matches!(repeat(20).await, Err(Error::Refused(Refusal::Reused { .. }))));
    repeat(19).await.unwrap();
    outbox.close().await.unwrap();
    assert_eq!(drain(&new).await, (3..=18).chain([20, 99]).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_wrong_byte_in_any_file_costs_at_most_one_event_and_is_listed() {
    let root = tempdir().unwrap();
    let [whole, old, new] = ["whole", "old", "new"].map(|name| root.path().join(name));
    fill(&whole).await;
    let mut files: Vec<_> =
        fs::read_dir(whole.join("events")).unwrap().map(|it| it.unwrap().file_name()).collect();
    files.sort();
    for file in files.iter().map(|name| Path::new("events").join(name)).chain([PathBuf::from("snapshot")]) {
        let bytes = fs::read(whole.join(&file)).unwrap();
        // Most bytes are padding, so the sample has few of them.
        let is_sampled = |offset: &usize| !b" \0".contains(&bytes[*offset]) || offset % 200 == 199;
        for offset in (0..bytes.len()).filter(is_sampled).step_by(size(13, 1)) {
            copy(&whole, &old);
            let mut changed = bytes.clone();
            changed[offset] ^= 0x5a;
            fs::write(old.join(&file), changed).unwrap();
            let restored = Outbox::restore(&old, &new, small()).await;
            let restored = restored.unwrap_or_else(|error| panic!("{file:?} {offset}: {error}"));
            let numbers = drain(&new).await;
            let lost = (3..=20).filter(|number| !numbers.contains(number)).count();
            assert!(
                numbers.is_sorted() && lost <= restored.losses.len().min(1),
                "{file:?} {offset}: {numbers:?}"
            );
            fs::remove_dir_all(&new).unwrap();
        }
    }
}

#[tokio::test]
async fn a_missing_segment_costs_only_its_events() {
    let root = tempdir().unwrap();
    let [old, new] = ["old", "new"].map(|name| root.path().join(name));
    fill(&old).await;
    fs::remove_file(old.join("events/seg-00000000000000000002.wal")).unwrap();
    let report = Outbox::restore(&old, &new, small()).await.unwrap().to_string();
    assert!(report.contains("topic orders: events 9 to 16 are lost"), "{report}");
    assert_eq!(drain(&new).await, (3..=8).chain(17..=20).collect::<Vec<_>>());
}

#[cfg(feature = "cli")]
#[tokio::test]
async fn the_command_exits_with_3_only_after_a_loss() {
    // Event 1 is acknowledged, and event 3 is pending.
    for (corrupt, code) in [(None, 0), (Some(1), 0), (Some(3), 3), (Some(20), 3)] {
        let root = tempdir().unwrap();
        let source = root.path().join("source");
        fill(&source).await;
        corrupt.inspect(|number| flip_bit(&source, format!("{number:400}").as_bytes()));
        let mut restore = std::process::Command::new(env!("CARGO_BIN_EXE_samestep-outbox"));
        restore.args(["restore", "source", "--directory=copy", "--segment-bytes=8192"]).current_dir(&root);
        let output = restore.output().unwrap();
        assert_eq!(output.status.code(), Some(code), "{corrupt:?}: {output:?}");
        assert_eq!(drain(&root.path().join("copy")).await.len() < 18, code == 3);
    }
}
