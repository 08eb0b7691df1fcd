//! Backups of a running outbox, and restores.

use std::fs;
use std::path::Path;

use samestep_outbox::{Error, Origin, Outbox, ProducerId, Published, Refusal};
use tempfile::tempdir;

use crate::{expect, flip_bit, open, publish, small};

#[tokio::test]
async fn a_restore_has_the_events_positions_and_producers_of_the_backup() {
    let root = tempdir().unwrap();
    let [old, file, new] = ["old", "file", "new"].map(|name| root.path().join(name));
    let outbox = open(&old).await;
    let origin = Some(Origin { producer: ProducerId::new(7), number: 3 });
    publish(&outbox, "orders", 1..=200).await;
    let mut orders = outbox.topic("orders").subscribe("billing").await.unwrap();
    let acknowledged = expect(&mut orders, 1..=150).await;
    orders.ack(&acknowledged).await.unwrap();
    outbox.publish_batch([("audit", "a")], origin).await.unwrap();
    outbox.backup(&file).await.unwrap();
    publish(&outbox, "orders", 201..=201).await;
    let (kept, lost) = (expect(&mut orders, 151..=160).await, expect(&mut orders, 161..=201).await);

    let report = Outbox::restore(&file, &new, small()).await.unwrap().to_string();
    for line in ["topic orders: restored up to event 200, 50 pending", "producer 7: restored up to number 3"]
    {
        assert!(report.contains(line), "{report}");
    }
    let copy = open(&new).await;
    assert_eq!(copy.publish_batch([("audit", "a")], origin).await.unwrap(), Published::Duplicate);
    let reused = copy.publish_batch([("audit", "b")], origin).await;
    assert!(matches!(reused, Err(Error::Refused(Refusal::Reused { .. }))), "{reused:?}");
    publish(&copy, "orders", 201..=210).await;
    let orders = copy.topic("orders");
    expect(&mut orders.subscribe("billing").await.unwrap(), 151..=210).await;
    expect(&mut orders.resume("billing", Some(kept.token)).await.unwrap(), 161..=210).await;
    let resumed = orders.resume("billing", Some(lost.token)).await;
    assert!(matches!(resumed, Err(Error::Refused(Refusal::UnknownToken))), "{resumed:?}");
}

#[tokio::test]
async fn a_backup_is_whole_although_its_events_are_acknowledged_meanwhile() {
    let root = tempdir().unwrap();
    let [old, file, new] = ["old", "file", "new"].map(|name| root.path().join(name));
    let outbox = open(&old).await;
    let mut orders = outbox.topic("orders").subscribe("billing").await.unwrap();
    publish(&outbox, "orders", 1..=4000).await;
    let last = expect(&mut orders, 1..=4000).await;
    let backup = outbox.backup(&file);
    let has_started = || {
        fs::read_dir(root.path())
            .unwrap()
            .flatten()
            .any(|it| it.metadata().is_ok_and(|it| it.is_file() && it.len() > 0))
    };
    let mut backup = std::pin::pin!(backup);
    // The backup advances only while it is polled.
    while !has_started() {
        tokio::select! {
            biased;
            outcome = &mut backup => panic!("{outcome:?}"),
            () = tokio::task::yield_now() => {}
        }
    }
    orders.ack(&last).await.unwrap();
    publish(&outbox, "orders", 4001..=4001).await;
    backup.await.unwrap();
    assert_eq!(Outbox::restore(&file, &new, small()).await.unwrap().topics[0].published, 4000);
    expect(&mut open(&new).await.topic("orders").subscribe("billing").await.unwrap(), 1..=4000).await;
}

#[tokio::test]
async fn a_cut_or_changed_backup_never_becomes_an_outbox() {
    let root = tempdir().unwrap();
    let [old, file, broken, new] = ["old", "file", "broken", "new"].map(|name| root.path().join(name));
    let outbox = open(&old).await;
    outbox.publish_batch([("t", "a"), ("t", "b")], None).await.unwrap();
    outbox.backup(&file).await.unwrap();
    let bytes = fs::read(&file).unwrap();
    let flipped = |at: usize| [&bytes[..at], &[bytes[at] ^ 0x40], &bytes[at + 1..]].concat();
    let variants = (0..bytes.len()).step_by(5).flat_map(|at| [bytes[..at].to_vec(), flipped(at)]);
    for variant in variants.chain([[&bytes[..], b"\n"].concat()]) {
        fs::write(&broken, variant).unwrap();
        let outcome = Outbox::restore(&broken, &new, small()).await;
        assert!(matches!(outcome, Err(Error::Unusable { .. })), "{outcome:?}");
    }
    let error = Outbox::open(&new).await.unwrap_err().to_string();
    assert!(error.contains("repeat the restore"), "{error}");
    Outbox::restore(&file, &new, small()).await.unwrap();
    assert_eq!(open(&new).await.topic("t").peek(None, 9).await.unwrap().len(), 2);
}

#[tokio::test]
async fn a_backup_does_not_replace_that_of_another_outbox() {
    let root = tempdir().unwrap();
    let file = root.path().join("file");
    let first = open(&root.path().join("first")).await;
    publish(&first, "orders", 1..=3).await;
    first.backup(&file).await.unwrap();
    let before = fs::read(&file).unwrap();
    let other = open(&root.path().join("other")).await;
    // It is empty, then shorter, as long as the first one, and longer.
    for number in 1..=6 {
        let error = other.backup(&file).await.unwrap_err().to_string();
        assert!(error.contains("of another outbox"), "{error}");
        publish(&other, "orders", number..=number).await;
    }
    // The two backups then have no record in common.
    let mut orders = other.topic("orders").subscribe("billing").await.unwrap();
    let last = expect(&mut orders, 1..=6).await;
    orders.ack(&last).await.unwrap();
    assert!(matches!(other.backup(&file).await, Err(Error::Unusable { .. })));
    assert_eq!(fs::read(&file).unwrap(), before);
    first.topic("orders").subscribe("billing").await.unwrap();
    first.topic("orders").unsubscribe("billing").await.unwrap();
    publish(&first, "orders", 1..=1).await;
    first.backup(&file).await.unwrap();
}

#[tokio::test]
async fn a_backup_does_not_replace_a_file_that_it_cannot_compare() {
    let root = tempdir().unwrap();
    let (outbox, file) = (open(&root.path().join("outbox")).await, root.path().join("file"));
    outbox.backup(&file).await.unwrap();
    let whole = fs::read(&file).unwrap();
    for (offset, cause) in [(15, "format version 3"), (30, "corrupt")] {
        let mut bytes = whole.clone();
        bytes[offset] ^= 1;
        fs::write(&file, &bytes).unwrap();
        let error = outbox.backup(&file).await.unwrap_err().to_string();
        assert!(error.contains(cause) && error.contains("cannot be compared"), "{error}");
        assert_eq!(fs::read(&file).unwrap(), bytes);
    }
}

#[tokio::test]
async fn a_backup_removes_only_the_files_of_killed_backups() {
    let (directory, backups) = (tempdir().unwrap(), tempdir().unwrap());
    let partial = |name: &str| backups.path().join(format!("{name}.{}.partial", "0a".repeat(16)));
    let files = [
        (partial("today"), "samestep backup and more", false),
        (partial("yesterday"), "", false),
        (partial("running"), "samestep backup", true),
        (partial("foreign"), "other content", true),
        (backups.path().join("today.partial"), "samestep backup", true),
    ];
    for (path, content, _) in &files {
        fs::write(path, content).unwrap();
    }
    let running = fs::File::open(partial("running")).unwrap();
    running.lock().unwrap();
    open(directory.path()).await.backup(backups.path().join("today")).await.unwrap();
    for (path, _, is_kept) in files {
        assert_eq!(path.exists(), is_kept, "{path:?}");
    }
}

#[tokio::test]
async fn a_restored_outbox_keeps_the_backup_of_the_events_that_it_lost() {
    let root = tempdir().unwrap();
    let [old, early, late, new] = ["old", "early", "late", "new"].map(|name| root.path().join(name));
    let outbox = open(&old).await;
    publish(&outbox, "orders", 1..=10).await;
    outbox.backup(&early).await.unwrap();
    publish(&outbox, "orders", 11..=20).await;
    outbox.backup(&late).await.unwrap();

    Outbox::restore(&early, &new, small()).await.unwrap();
    let copy = open(&new).await;
    publish(&copy, "orders", 101..=130).await;
    // Its backups now begin at a later record than the two files.
    let mut orders = copy.topic("orders").subscribe("billing").await.unwrap();
    let fifth = expect(&mut orders, 1..=5).await;
    orders.ack(&fifth).await.unwrap();
    assert!(matches!(copy.backup(&late).await, Err(Error::Unusable { .. })));
    copy.backup(&early).await.unwrap();

    let bytes = fs::read(&early).unwrap();
    fs::write(&early, &bytes[..bytes.len() / 2]).unwrap();
    copy.backup(&early).await.expect("a cut backup of the same outbox must be replaced");

    expect(&mut orders, 6..=10).await;
    let last = expect(&mut orders, 101..=130).await;
    orders.ack(&last).await.unwrap();
    assert!(matches!(copy.backup(&late).await, Err(Error::Unusable { .. })));
}

#[tokio::test]
async fn a_restored_outbox_without_pending_events_replaces_its_source() {
    let root = tempdir().unwrap();
    let [old, file, new] = ["old", "file", "new"].map(|name| root.path().join(name));
    let outbox = open(&old).await;
    publish(&outbox, "orders", 1..=3).await;
    let mut orders = outbox.topic("orders").subscribe("billing").await.unwrap();
    let last = expect(&mut orders, 1..=3).await;
    orders.ack(&last).await.unwrap();
    outbox.backup(&file).await.unwrap();
    Outbox::restore(&file, &new, small()).await.unwrap();
    open(&new).await.backup(&file).await.unwrap();
}

#[tokio::test]
async fn a_directory_without_the_logs_metadata_is_restored() {
    let (old, new) = (tempdir().unwrap(), tempdir().unwrap());
    let outbox = open(old.path()).await;
    publish(&outbox, "orders", 1..=30).await;
    outbox.close().await.unwrap();
    fs::remove_file(old.path().join("events/wal.meta")).unwrap();
    assert_eq!(Outbox::restore(old.path(), new.path(), small()).await.unwrap().topics[0].kept, 30);
}

#[tokio::test]
async fn neither_call_overwrites_other_data() {
    let root = tempdir().unwrap();
    let [old, file, new] = ["old", "file", "new"].map(|name| root.path().join(name));
    let outbox = open(&old).await;
    publish(&outbox, "orders", 1..=100).await;
    for _ in 0..2 {
        outbox.backup(&file).await.unwrap();
    }
    for path in [old.clone(), old.join("snapshot"), old.join("events/LOCK")] {
        assert!(matches!(outbox.backup(&path).await, Err(Error::Unusable { .. })), "{path:?}");
    }
    assert!(matches!(Outbox::restore(&file, &old, small()).await, Err(Error::Unusable { .. })));
    assert!(matches!(Outbox::restore(root.path(), &new, small()).await, Err(Error::Unusable { .. })));
    assert!(matches!(Outbox::restore(&old, &new, small()).await, Err(Error::Log(_))), "it is in use");
    assert_eq!(fs::read_dir(root.path()).unwrap().count(), 2);
    outbox.close().await.unwrap();
    Outbox::restore(&old, &new, small()).await.unwrap();
    for directory in [old, new] {
        expect(&mut open(&directory).await.topic("orders").subscribe("billing").await.unwrap(), 1..=100)
            .await;
    }
}

#[tokio::test]
async fn a_corrupt_pending_event_fails_a_backup_and_is_reported_by_a_restore() {
    let root = tempdir().unwrap();
    let [old, file, new, newer] = ["old", "file", "new", "newer"].map(|name| root.path().join(name));
    let outbox = open(&old).await;
    for (topic, numbers) in [("orders", 1..=3), ("audit", 101..=103), ("orders", 4..=99)] {
        publish(&outbox, topic, numbers).await;
    }
    outbox.close().await.unwrap();
    flip_bit(&old, b"   101");
    assert_eq!(Outbox::restore(&old, &new, small()).await.unwrap().corrupt, [("audit".into(), 1)]);
    for directory in [old, new] {
        let outbox = open(&directory).await;
        let error = outbox.backup(&file).await.unwrap_err().to_string();
        assert!(error.contains("audit has corrupt events") && !file.exists(), "{error}");
        let audit = outbox.topic("audit");
        audit.subscribe("billing").await.unwrap().next().await.unwrap().unwrap_err();
        assert_eq!(audit.skip_corrupt("billing").await.unwrap(), 1..2);
        outbox.backup(&file).await.unwrap();
        assert_eq!(Outbox::restore(&file, &newer, small()).await.unwrap().corrupt, []);
        let copy = open(&newer).await;
        expect(&mut copy.topic("audit").subscribe("billing").await.unwrap(), 102..=103).await;
        expect(&mut copy.topic("orders").subscribe("billing").await.unwrap(), 1..=99).await;
        copy.close().await.unwrap();
        fs::remove_dir_all(&newer).and(fs::remove_file(&file)).unwrap();
    }
}

#[tokio::test]
async fn a_backup_of_each_format_is_restored_whole_and_replaced() {
    for name in ["backup-v1", "backup-v2"] {
        let root = tempdir().unwrap();
        let [file, new] = ["file", "new"].map(|name| root.path().join(name));
        fs::copy(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden").join(name), &file).unwrap();
        let restored = Outbox::restore(&file, &new, small()).await.unwrap();
        assert_eq!(restored.producers, [Origin { producer: ProducerId::new(1), number: 40 }]);
        let outbox = open(&new).await;
        expect(&mut outbox.topic("orders").subscribe("billing").await.unwrap(), 11..=20).await;
        outbox.backup(&file).await.unwrap();
    }
}
