//! Pruning, and directories that are corrupt, restored or full.

use std::fs;
use std::path::Path;

use samestep_outbox::{Error, Origin, Outbox, ProducerId, Published, Refusal};
use samestep_test_support::{Mount, require};
use tempfile::tempdir;

use crate::{expect, flip_bit, open, publish, small};

pub(crate) fn copy(from: &Path, to: &Path) {
    let _may_be_missing = fs::remove_dir_all(to);
    if from.is_dir() {
        fs::create_dir(to).unwrap();
        for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
            copy(&entry.path(), &to.join(entry.file_name()));
        }
    } else {
        fs::copy(from, to).unwrap();
    }
}

/// Publishes, processes and acknowledges `numbers`, and closes the outbox.
async fn process(directory: &Path, numbers: std::ops::RangeInclusive<u64>) -> samestep_outbox::Token {
    let outbox = open(directory).await;
    publish(&outbox, "orders", numbers.clone()).await;
    let mut orders = outbox.subscribe("billing", "orders").await.unwrap();
    let last = expect(&mut orders, numbers).await;
    orders.ack(&last).await.unwrap();
    outbox.close().await.unwrap();
    last.token
}

#[tokio::test]
async fn acknowledged_events_leave_the_disk() {
    let directory = tempdir().unwrap();
    process(directory.path(), 1..=1000).await;
    let files = fs::read_dir(directory.path().join("events")).unwrap();
    assert!(files.map(|file| file.unwrap().metadata().unwrap().len()).sum::<u64>() < 100_000);
    process(directory.path(), 1001..=1010).await;
}

#[tokio::test]
async fn a_restored_backup_refuses_the_token_of_a_lost_event() {
    let root = tempdir().unwrap();
    let (directory, backup) = (root.path().join("outbox"), root.path().join("backup"));
    process(&directory, 1..=10).await;
    copy(&directory, &backup);
    let token = process(&directory, 11..=40).await;
    copy(&backup, &directory);
    let outbox = open(&directory).await;
    for numbers in [11..=20, 21..=60] {
        publish(&outbox, "orders", numbers).await;
        let resumed = outbox.resume("billing", "orders", Some(token)).await.map(drop);
        for outcome in [resumed, outbox.ack("billing", "orders", token).await] {
            assert!(matches!(outcome, Err(Error::Refused(Refusal::UnknownToken))), "{outcome:?}");
        }
    }
    expect(&mut outbox.subscribe("billing", "orders").await.unwrap(), 11..=60).await;
}

#[tokio::test]
async fn mismatched_files_are_refused() {
    let root = tempdir().unwrap();
    let [old, new, other, broken] = ["old", "new", "other", "broken"].map(|name| root.path().join(name));
    process(&old, 1..=100).await;
    copy(&old, &new);
    process(&new, 101..=300).await;
    process(&other, 1..=100).await;
    let snapshot = broken.join("snapshot");
    let cases: [(&str, &dyn Fn()); 8] = [
        ("is corrupt", &|| fs::write(&snapshot, "").unwrap()),
        ("is corrupt", &|| {
            let mut bytes = fs::read(&snapshot).unwrap();
            bytes[60] ^= 1;
            fs::write(&snapshot, bytes).unwrap();
        }),
        ("is corrupt", &|| {
            let mut bytes = fs::read(&snapshot).unwrap();
            *bytes.last_mut().unwrap() ^= 1;
            fs::write(&snapshot, bytes).unwrap();
        }),
        ("snapshot is missing", &|| fs::remove_file(&snapshot).unwrap()),
        ("older than the log", &|| copy(&old.join("snapshot"), &snapshot)),
        ("belongs to another log", &|| copy(&other.join("snapshot"), &snapshot)),
        ("newer than the log", &|| copy(&old.join("events"), &broken.join("events"))),
        ("log is missing", &|| fs::remove_dir_all(broken.join("events")).unwrap()),
    ];
    for (expected, corrupt) in cases {
        copy(&new, &broken);
        corrupt();
        let error = Outbox::open_with(&broken, small()).await.unwrap_err().to_string();
        assert!(error.contains(expected), "{expected}: {error}");
    }
    let _first = open(&new).await;
    assert!(matches!(Outbox::open(&new).await, Err(Error::Log(_))), "the directory is in use");
}

#[tokio::test]
async fn an_empty_log_directory_is_no_new_outbox() {
    // An earlier release has written no snapshot yet.
    for (has_events, other_file) in [(false, "reserve"), (true, "snapshot")] {
        let directory = tempdir().unwrap();
        let (outbox, events) = (open(directory.path()).await, directory.path().join("events"));
        if has_events {
            outbox.publish("orders", "order").await.unwrap();
        }
        outbox.close().await.unwrap();
        let _may_be_missing = fs::remove_file(directory.path().join(other_file));
        fs::remove_dir_all(&events).and_then(|()| fs::create_dir(&events)).unwrap();
        let error = Outbox::open(directory.path()).await.unwrap_err().to_string();
        assert!(error.contains("the log is missing"), "{error}");
    }
}

#[tokio::test]
async fn nothing_is_confirmed_after_the_directory_is_removed() {
    let root = tempdir().unwrap();
    let directory = root.path().join("outbox");
    let outbox = open(&directory).await;
    outbox.publish("orders", "kept").await.unwrap();
    // The log may create its next segment meanwhile.
    fs::remove_dir_all(&directory).or_else(|_| fs::remove_dir_all(&directory)).unwrap();
    fs::create_dir_all(directory.join("events")).unwrap();
    let error = outbox.publish("orders", "lost").await.unwrap_err().to_string();
    assert!(error.contains("was removed"), "{error}");
    outbox.metrics().await.unwrap_err();
}

#[tokio::test]
async fn a_directory_of_format_1_opens_whole() {
    let (root, golden) = (tempdir().unwrap(), Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden"));
    copy(&golden.join("embedded-v1"), root.path());
    let outbox = open(root.path()).await;
    let token = fs::read_to_string(golden.join("token-v1.txt")).unwrap().trim().parse().unwrap();
    expect(&mut outbox.resume("billing", "orders", Some(token)).await.unwrap(), 13..=20).await;
    expect(&mut outbox.subscribe("billing", "orders").await.unwrap(), 11..=20).await;
    assert_eq!(outbox.metrics().await.unwrap().subscribers.len(), 1);
    let repeat =
        outbox.publish_batch([("orders", "")], Some(Origin { producer: ProducerId::new(1), number: 4 }));
    assert_eq!(repeat.await.unwrap(), Published::Duplicate);
}

#[tokio::test]
async fn a_full_disk_refuses_an_event_and_leaves_no_gap() {
    let root = tempdir().unwrap();
    let _mount = require!(Mount::new(&["-t", "tmpfs", "-o", "size=1m", "none"], root.path()));
    fs::write(root.path().join("ballast"), vec![1; 800 << 10]).unwrap();
    let outbox = open(&root.path().join("outbox")).await;
    let mut orders = outbox.subscribe("billing", "orders").await.unwrap();
    let publish = |number| {
        let origin = Origin { producer: ProducerId::new(1), number };
        outbox.publish_batch([("orders", format!("{number:500}"))], Some(origin))
    };
    let mut number = 1;
    while publish(number).await.is_ok() {
        number += 1;
    }
    assert!(matches!(publish(number).await, Err(Error::NoSpace(_))));
    assert_eq!(publish(number - 1).await.unwrap(), Published::Duplicate);
    expect(&mut orders, 1..=number - 1).await;
    fs::remove_file(root.path().join("ballast")).unwrap();
    assert_eq!(publish(number).await.unwrap(), Published::New);
    expect(&mut orders, number..=number).await;
    drop((orders, outbox));
    let outbox = open(&root.path().join("outbox")).await;
    expect(&mut outbox.subscribe("billing", "orders").await.unwrap(), 1..=number).await;
}

#[tokio::test]
async fn a_full_disk_is_drained_by_many_acknowledgements_across_a_restart() {
    let root = tempdir().unwrap();
    let _mount = require!(Mount::new(&["-t", "tmpfs", "-o", "size=200k", "none"], root.path()));
    let directory = root.path().join("outbox");
    let (mut outbox, mut count) = (open(&directory).await, 0);
    while outbox.publish("orders", (count + 1).to_string()).await.is_ok() {
        count += 1;
    }
    assert!(fs::write(root.path().join("ballast"), vec![1; 200 << 10]).is_err());
    // These calls have more records than the disk has space for.
    let names = ["a", "b", "c"];
    for name in names {
        outbox.subscribe(name, "orders").await.unwrap();
    }
    for name in &names[..2] {
        let mut orders = outbox.subscribe(name, "orders").await.unwrap();
        for number in 1..=count {
            let event = expect(&mut orders, number..=number).await;
            orders.ack(&event).await.unwrap();
        }
        drop((orders, outbox));
        outbox = open(&directory).await;
    }
    let lags: Vec<_> = outbox.metrics().await.unwrap().subscribers.iter().map(|it| it.lag).collect();
    assert_eq!(lags, [0, 0, count]);
    assert!(matches!(outbox.publish("orders", "late").await, Err(Error::NoSpace(_))));
    outbox.unsubscribe("c", "orders").await.unwrap();
    publish(&outbox, "orders", count + 1..=count + 20).await;
    drop(outbox);
    let mut orders = open(&directory).await.subscribe("a", "orders").await.unwrap();
    expect(&mut orders, count + 1..=count + 20).await;
}

#[tokio::test]
async fn a_corrupt_event_ends_only_its_own_topic_and_only_at_that_event() {
    let directory = tempdir().unwrap();
    let outbox = open(directory.path()).await;
    for (topic, numbers) in [("orders", 1..=3), ("audit", 101..=105), ("last", 201..=201), ("orders", 4..=99)]
    {
        publish(&outbox, topic, numbers).await;
    }
    outbox.close().await.unwrap();
    flip_bit(directory.path(), b"   103");
    flip_bit(directory.path(), b"   201");
    let outbox = open(directory.path()).await;
    expect(&mut outbox.subscribe("billing", "orders").await.unwrap(), 1..=99).await;
    assert!(outbox.metrics().await.unwrap().is_corrupt);
    let mut audit = outbox.subscribe("billing", "audit").await.unwrap();
    expect(&mut audit, 101..=102).await;
    for mut subscription in [audit, outbox.subscribe("billing", "last").await.unwrap()] {
        assert!(matches!(subscription.next().await, Some(Err(Error::Log(_)))));
    }
}

#[cfg(unix)]
#[tokio::test]
async fn only_a_new_directory_of_an_outbox_or_a_restore_becomes_private() {
    use std::os::unix::fs::PermissionsExt;

    let root = tempdir().unwrap();
    let path = |name| root.path().join(name);
    let mode = |name| fs::metadata(path(name)).unwrap().permissions().mode() & 0o777;
    for name in ["usual", "shared", "shared-copy"] {
        fs::create_dir(path(name)).unwrap();
    }
    for (directory, copy) in [("a/new", "b/copy"), ("shared", "shared-copy")] {
        open(&path(directory)).await.close().await.unwrap();
        Outbox::restore(path(directory), path(copy), small()).await.unwrap();
    }
    assert_eq!(["a/new", "b/copy"].map(mode), [0o700; 2]);
    assert_eq!(["a", "b", "shared", "shared-copy"].map(mode), [mode("usual"); 4]);
}
