//! The space that a node takes on its disk, in simulated time.

use std::fs;
use std::pin::pin;
use std::time::Duration;

use samestep_outbox::{Error, Origin, Outbox, ProducerId, Refusal, Subscription};
use tokio::time::sleep;

use crate::availability::slow_link;
use crate::site::{Site, block_on, simulate, simulate_on_disk};

const SEGMENT_BYTES: u64 = 256 << 10;
const BACKLOG_BYTES_MAX: u64 = 4 * SEGMENT_BYTES;

fn site() -> Site {
    let mut site = Site::new();
    site.options = site.options.segment_bytes(SEGMENT_BYTES).backlog_bytes_max(BACKLOG_BYTES_MAX);
    site
}

fn size_of_raft_log(id: u16) -> u64 {
    let files = fs::read_dir(format!("{id}/raft")).unwrap().flatten();
    files.filter_map(|file| Some(file.metadata().ok()?.len())).sum()
}

/// Whether the Raft log of node 1 has the call `number`, whose origin is a pair in MessagePack.
fn is_proposed(number: u8) -> bool {
    let origin = [b"origin\x92\x01".as_slice(), &[number]].concat();
    let mut files = fs::read_dir("1/raft").unwrap().flatten().filter_map(|file| fs::read(file.path()).ok());
    files.any(|bytes| bytes.windows(origin.len()).any(|window| window == origin))
}

async fn publish(node: &Outbox, number: u64) -> Result<(), Error> {
    let origin = Origin { producer: ProducerId::new(1), number };
    node.publish_batch([("orders", vec![0; 100_000])], Some(origin)).await.map(drop)
}

async fn publish_and_acknowledge(node: &Outbox, orders: &mut Subscription, number: u64) {
    publish(node, number).await.unwrap();
    let event = orders.next().await.unwrap().unwrap();
    orders.ack(&event).await.unwrap();
}

#[test]
fn a_disk_of_the_documented_size_holds_the_whole_backlog_under_any_load() {
    simulate_on_disk(BACKLOG_BYTES_MAX + 10 * SEGMENT_BYTES, || {
        block_on(async {
            let mut site = site();
            site.start(&[1], &[1]).await;
            let node = site.node(1);
            let mut orders = node.subscribe("billing", "orders").await.unwrap();
            for number in 1..=40 {
                publish_and_acknowledge(node, &mut orders, number).await;
            }
            for number in (41..=50).chain([50; 40]) {
                publish(node, number).await.unwrap();
            }
            for _ in 0..40 {
                let refused = publish(node, 51).await;
                let Err(Error::Refused(Refusal::Full { bytes_max, .. })) = refused else {
                    panic!("{refused:?}")
                };
                assert_eq!(bytes_max, BACKLOG_BYTES_MAX);
            }
            assert!(is_proposed(50) && !is_proposed(51));
            node.unsubscribe("billing", "orders").await.unwrap();
            publish(node, 51).await.unwrap();
        });
    });
}

#[test]
fn a_node_refuses_events_before_a_smaller_disk_is_full() {
    simulate_on_disk(300 << 10, || {
        block_on(async {
            let mut site = Site::new();
            site.start(&[1], &[1]).await;
            let mut orders = site.node(1).subscribe("billing", "orders").await.unwrap();
            let mut last = None;
            for _ in 0..100 {
                match site.node(1).publish("orders", vec![0; 5000]).await {
                    Ok(()) => last = orders.next().await,
                    Err(error) => assert!(matches!(error, Error::NoSpace(_)), "{error}"),
                }
            }
            let text = site.node(1).metrics().await.unwrap().to_prometheus();
            let free_bytes =
                text.lines().find_map(|line| line.strip_prefix("outbox_disk_free_bytes ")?.parse().ok());
            assert!(free_bytes.is_some_and(|bytes| (1..150 << 10).contains(&bytes)), "{text}");
            let last = last.unwrap().unwrap();
            assert!(last.token.seq() > 10);
            orders.ack(&last).await.unwrap();
            site.publish(1, "a").await;
        });
    });
}

#[test]
fn calls_that_free_nothing_are_refused_before_the_disk_is_full() {
    simulate_on_disk(160 << 10, || {
        block_on(async {
            let mut site = Site::new();
            site.start(&[1], &[1]).await;
            let (node, long_name) = (site.node(1), "a".repeat(255));
            node.publish("unclaimed", "keeps the log").await.unwrap();
            let mut orders = node.subscribe("billing", "orders").await.unwrap();
            site.publish(1, "a").await;
            let refusal = loop {
                match node.subscribe(&long_name, &long_name).await {
                    Ok(_) => node.unsubscribe(&long_name, &long_name).await.unwrap(),
                    Err(error) => break error,
                }
            };
            assert!(matches!(refusal, Error::NoSpace(_)), "{refusal}");
            let event = orders.next().await.unwrap().unwrap();
            assert!(matches!(orders.ack(&event).await, Err(Error::NoSpace(_))));

            let mut oldest = node.subscribe("audit", "unclaimed").await.unwrap();
            let first = oldest.next().await.unwrap().unwrap();
            oldest.ack(&first).await.unwrap();
            orders.ack(&event).await.unwrap();
            site.publish(1, "b").await;
        });
    });
}

#[test]
fn a_stalled_backup_fails_instead_of_filling_the_disk() {
    simulate_on_disk(BACKLOG_BYTES_MAX + 10 * SEGMENT_BYTES, || {
        block_on(async {
            let mut site = site();
            site.start(&[1], &[1]).await;
            let node = site.node(1);
            let mut orders = node.subscribe("billing", "orders").await.unwrap();
            for number in 1..=4 {
                publish(node, number).await.unwrap();
                orders.next().await.unwrap().unwrap();
            }
            let mut backup = pin!(node.backup("file"));
            let has_head = || {
                let mut files = fs::read_dir(".").unwrap().flatten().filter_map(|it| it.metadata().ok());
                files.any(|it| it.is_file() && it.len() > 0)
            };
            // The backup advances only while it is polled.
            while !has_head() {
                tokio::select! {
                    biased;
                    outcome = &mut backup => panic!("{outcome:?}"),
                    () = std::future::ready(()) => sleep(Duration::from_millis(50)).await,
                }
            }
            for number in 5..=60 {
                publish_and_acknowledge(node, &mut orders, number).await;
            }
            backup.await.unwrap_err();
            node.backup("file").await.unwrap();
        });
    });
}

#[test]
fn a_slow_follower_does_not_keep_the_leaders_raft_log() {
    simulate(|| {
        block_on(async {
            let mut site = site();
            site.public_port = 8000;
            for (id, bytes_per_second) in [(1, u32::MAX), (2, 80_000)] {
                slow_link(id, bytes_per_second).await;
            }
            site.start(&[1, 2], &[1]).await;
            // Node 3 is absent, so node 2 stays a learner, for which no call waits.
            let change = site.node(1).set_members(site.members(&[1, 2, 3]));
            tokio::time::timeout(Duration::from_secs(3), change).await.unwrap_err();
            let mut orders = site.node(1).subscribe("billing", "orders").await.unwrap();
            for number in 1..=60 {
                publish_and_acknowledge(site.node(1), &mut orders, number).await;
                sleep(Duration::from_millis(200)).await;
                assert!(size_of_raft_log(1) <= 7 * SEGMENT_BYTES, "{number}: {}", size_of_raft_log(1));
            }
        });
    });
}
