//! Cuts the power under each call of an embedded outbox that writes, kills the process, and fails its system calls.

use std::path::Path;

use samestep_outbox::{Error, Origin, Outbox, ProducerId};
use samestep_test_support::child;
use samestep_test_support::power::{self, Kind, Tracer, Verdict, Writer, scratch};

use crate::{flip_bit, open, publish, small};

/// Continues the work of an interrupted process: publishes large events, and acknowledges all but the last. That causes
/// snapshots and prunes. Ends without closing the outbox.
async fn serve() -> Result<(), Error> {
    let outbox = Outbox::open_with("outbox", small()).await?;
    let orders = outbox.topic("orders");
    for number in 1..=EVENTS {
        let origin = Some(Origin { producer: ProducerId::new(1), number });
        let payload = format!("{number:5000}");
        outbox.publish_batch([("orders", payload)], origin).await?;
        if let [first, _, ..] = &orders.peek(None, 2).await?[..] {
            orders.subscribe("billing").await?.ack(first).await?;
        }
    }
    std::mem::forget(outbox);
    Ok(())
}

#[test]
fn confirmed_calls_are_durable() {
    child::enter(|| power::exit_on_error(block_on(serve())));
    let check_intact = &|root: &Path| drop(pending(&root.join("outbox")));
    let result = &|root: &Path| assert_eq!(pending(&root.join("outbox")), [EVENTS]);
    Writer { command: &child::command, check_intact, result, refusals: &["Locked"] }.sweep(scratch().path());
}

#[test]
fn a_backup_replaces_the_earlier_one_durably() {
    child::enter(|| {
        // Each process needs the same source, so a second one gets a copy.
        let source = scratch();
        let backup = async {
            Outbox::restore("newer", source.path(), small()).await?;
            Outbox::open_with(source.path(), small()).await?.backup("backups/file").await
        };
        let outcome = block_on(backup);
        drop(source);
        power::exit_on_error(outcome);
    });
    let base = base();
    let restored = |root: &Path| {
        block_on(Outbox::restore(root.join("backups/file"), root.join("restored"), small())).unwrap();
        pending(&root.join("restored"))
    };
    let check_intact = &|root: &Path| assert!([2, 3].contains(&restored(root).len()));
    let result = &|root: &Path| assert_eq!(restored(root), [1, 2, 3]);
    Writer { command: &child::command, check_intact, result, refusals: &[] }.sweep(base.path());
}

#[test]
fn a_restored_directory_is_whole_or_refused() {
    child::enter(|| power::exit_on_error(block_on(Outbox::restore("newer", "new/outbox", small()))));
    let check_intact = &|root: &Path| {
        let directory = root.join("new/outbox");
        if directory.read_dir().is_ok_and(|mut entries| entries.next().is_some()) {
            match block_on(Outbox::open_with(&directory, small())).map(drop) {
                Ok(()) => assert_eq!(pending(&directory), [1, 2, 3]),
                Err(error) => assert!(error.to_string().contains("has not finished"), "{error}"),
            }
        }
    };
    let result = &|root: &Path| assert_eq!(pending(&root.join("new/outbox")), [1, 2, 3]);
    let refusals = &["it is not empty", "another restore into it is running"];
    Writer { command: &child::command, check_intact, result, refusals }.sweep(base().path());
}

/// The sync of an event fails once. Each later call must fail too, because the log may or may not have that event.
#[test]
fn a_failed_sync_fails_each_later_call() {
    child::enter(|| {
        block_on(async {
            let outbox = open("outbox".as_ref()).await;
            let orders = outbox.topic("orders");
            let mut subscription = orders.subscribe("billing").await.unwrap();
            outbox.publish("orders", "kept").await.unwrap();
            let token = subscription.next().await.unwrap().unwrap().token;
            std::fs::create_dir("armed").unwrap();
            outbox.publish("orders", "lost").await.unwrap_err();
            let outcomes = [
                outbox.publish("orders", "later").await,
                outbox.producers().await.map(drop),
                outbox.retire_producer(ProducerId::new(1)).await,
                outbox.metrics().await.map(drop),
                outbox.backup("file").await,
                orders.peek(None, 1).await.map(drop),
                orders.subscribe("billing").await.map(drop),
                orders.resume("billing", Some(token)).await.map(drop),
                orders.ack("billing", token).await,
                orders.skip_corrupt("billing").await.map(drop),
                orders.unsubscribe("billing").await,
            ];
            assert!(outcomes.iter().all(Result::is_err), "{outcomes:?}");
            subscription.next().await.unwrap().unwrap_err();
            outbox.close().await.unwrap_err();
        });
    });
    let (root, mut is_armed) = (scratch(), false);
    let ended = Tracer::compile().run(child::command(), root.path(), |call| {
        is_armed |= call.path.ends_with("armed");
        let fails = matches!(call.kind, Kind::Sync(_)) && std::mem::take(&mut is_armed);
        if fails { Verdict::Fail(EIO) } else { Verdict::Run }
    });
    assert!(ended.status.success(), "{}", ended.output);
}

#[test]
fn a_restore_refuses_a_corrupt_source_that_changes_meanwhile() {
    child::enter(|| power::exit_on_error(block_on(Outbox::restore("old", "new", small()))));
    let root = scratch();
    let old = root.path().join("old");
    block_on(async {
        let outbox = open(&old).await;
        publish(&outbox, "orders", 101..=130).await;
        outbox.close().await.unwrap();
    });
    flip_bit(&old, b"   101");
    let ended = Tracer::compile().run(child::command(), root.path(), |call| {
        if call.name == "mkdir" && call.path.ends_with("new") && !call.path.exists() {
            flip_bit(&old, b"   102");
        }
        Verdict::Run
    });
    assert!(ended.output.contains("it has changed during the restore"), "{ended:?}");
}

/// A directory with two backups of one outbox: `backups/file` has two events, and `newer` has three.
fn base() -> tempfile::TempDir {
    let (base, source) = (scratch(), scratch());
    std::fs::create_dir(base.path().join("backups")).unwrap();
    block_on(async {
        let outbox = open(source.path()).await;
        for (numbers, file) in [(1..=2, "backups/file"), (3..=3, "newer")] {
            publish(&outbox, "orders", numbers).await;
            outbox.backup(base.path().join(file)).await.unwrap();
        }
    });
    base
}

/// The numbers of the pending events.
fn pending(directory: &Path) -> Vec<u64> {
    let events = block_on(async { open(directory).await.topic("orders").peek(None, 100).await.unwrap() });
    events.iter().map(|event| str::from_utf8(&event.payload).unwrap().trim().parse().unwrap()).collect()
}

fn block_on<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(future)
}

const EVENTS: u64 = 3;
const EIO: u8 = 5;
