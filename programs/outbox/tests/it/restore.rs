//! A new cluster from a backup, or from one survivor.

use std::fs;
use std::path::Path;
use std::time::Duration;

use samestep_outbox::{Error, Origin, Outbox, ProducerId, Published, Refusal};
use tokio::time::sleep;

use crate::availability::flip_bit;
use crate::site::{Site, block_on, copy, simulate};

#[test]
fn a_followers_backup_becomes_a_cluster_that_old_nodes_cannot_join() {
    simulate(|| {
        block_on(async {
            let mut site = Site::new();
            let [leader, follower, _] = site.found().await;
            site.publish(leader, &format!("{:20000}", "a")).await;
            site.publish(leader, "b").await;
            site.node(follower).backup("file").await.unwrap();
            site.publish(leader, "lost").await;
            let lost = site.node(leader).topic("orders").peek(None, 9).await.unwrap()[2].token;
            site.stop(&[1, 2, 3]).await;

            fs::remove_dir_all("1").unwrap();
            let refused = Outbox::restore("file", "1", site.options_of(1, &[1, 2, 3])).await;
            assert!(refused.unwrap_err().to_string().contains("the only founder"));
            Outbox::restore("file", "1", site.options_of(1, &[1])).await.unwrap();
            // The old nodes have a higher term, a longer log, and know node 1 by another directory.
            site.start(&[1, 2, 3], &[1, 2, 3]).await;
            assert_eq!(site.delivered(2).await.unwrap(), "a b lost");
            let grown = site.node(1).set_members(site.members(&[1, 2, 3]));
            assert!(matches!(grown.await, Err(Error::Unreachable { nodes }) if nodes == [2, 3]));
            site.publish(1, "c").await;

            site.stop(&[2, 3]).await;
            fs::remove_dir_all("2").and(fs::remove_dir_all("3")).unwrap();
            site.start(&[2, 3], &[1, 2, 3]).await;
            site.node(1).set_members(site.members(&[1, 2, 3])).await.unwrap();
            site.stop(&[1]).await;
            assert_eq!(site.delivered(3).await.unwrap(), "a b c");
            let resumed = site.node(2).topic("orders").resume("billing", Some(lost)).await;
            assert!(matches!(resumed, Err(Error::Refused(Refusal::UnknownToken))), "{resumed:?}");
            let members = site.node(2).metrics().await.unwrap().members;
            assert!(members.iter().filter(|it| it.is_voter).map(|it| it.id).eq(1..=3), "{members:?}");
        });
    });
}

#[test]
fn any_node_replaces_its_clusters_backup_but_an_emptied_cluster_does_not() {
    /// Publishes and acknowledges events, so that the next backup has no record of an earlier one.
    async fn move_on(site: &Site, count: usize) {
        let mut orders = site.node(1).topic("orders").subscribe("billing").await.unwrap();
        for _ in 0..count {
            site.publish(1, "a").await;
            let event = orders.next().await.unwrap().unwrap();
            orders.ack(&event).await.unwrap();
        }
    }
    simulate(|| {
        block_on(async {
            let mut site = Site::new();
            for id in site.found().await {
                move_on(&site, 1).await;
                site.node(id).backup("file").await.unwrap();
            }
            site.stop(&[1, 2, 3]).await;
            for directory in ["1", "2", "3"] {
                fs::remove_dir_all(directory).unwrap();
            }
            site.found().await;
            move_on(&site, 9).await;
            let refusal = site.node(1).backup("file").await.unwrap_err().to_string();
            assert!(refusal.contains("of another outbox"), "{refusal}");
        });
    });
}

#[test]
fn a_survivor_keeps_the_entries_after_its_snapshot_and_stays_usable() {
    simulate(|| {
        block_on(async {
            let mut site = Site::new();
            let [leader, survivor, other] = site.found().await;
            let origin = Some(Origin { producer: ProducerId::new(7), number: 1 });
            site.stop(&[other]).await;
            site.publish(leader, &format!("{:20000}", "a")).await;
            sleep(Duration::from_secs(1)).await;
            site.node(leader).publish_batch([("orders", "b")], origin).await.unwrap();
            // The survivor has acknowledged that entry, but has not heard that it is committed.
            site.stop(&[survivor, leader]).await;

            let source = survivor.to_string();
            let restored = Outbox::restore(&source, "4", site.options_of(4, &[4])).await.unwrap();
            assert_eq!(restored.topics[0].published, 2);
            site.start(&[4, 5], &[]).await;
            site.node(4).set_members(site.members(&[4, 5])).await.unwrap();
            assert_eq!(site.delivered(5).await.unwrap(), "a b");

            Outbox::restore(&source, "embedded", site.options.clone()).await.unwrap();
            let embedded = Outbox::open("embedded").await.unwrap();
            for outbox in [&embedded, site.node(5)] {
                assert_eq!(
                    outbox.publish_batch([("orders", "b")], origin).await.unwrap(),
                    Published::Duplicate
                );
                outbox.publish_batch([("orders", "c")], origin).await.unwrap_err();
            }
            site.start(&[survivor, other], &[]).await;
            assert_eq!(site.delivered(other).await.unwrap(), "a b");
        });
    });
}

#[test]
fn a_survivor_with_one_corrupt_log_loses_nothing_and_with_two_one_event() {
    simulate(|| {
        block_on(async {
            let mut site = Site::new();
            site.start(&[1], &[1]).await;
            let mut orders = site.node(1).topic("orders").subscribe("billing").await.unwrap();
            for payload in ["first", "second", "third", "fourth"] {
                site.publish(1, payload).await;
            }
            let first = orders.next().await.unwrap().unwrap();
            orders.ack(&first).await.unwrap();
            site.publish(1, "fifth").await;
            site.stop(&[1]).await;
            let cases: [(&[&str], _, _); 5] = [
                (&["raft"], "second", "second third fourth fifth"),
                (&["raft"], "fifth", "second third fourth fifth"),
                (&["events"], "second", "second third fourth fifth"),
                (&["events", "raft"], "third", "second fourth fifth"),
                // The acknowledgement of the lost event must not drop the next one.
                (&["events", "raft"], "first", "second third fourth fifth"),
            ];
            for (logs, payload, kept) in cases {
                copy("1", "corrupt");
                for log in logs {
                    flip_bit(&Path::new("corrupt").join(log), payload.as_bytes());
                }
                let losses = Outbox::restore("corrupt", "2", site.options_of(2, &[2])).await.unwrap().losses;
                assert!(losses[0].starts_with(logs[0]), "{losses:?}");
                assert!(losses.len() == 1 || logs.len() == 2 || payload == "fifth", "{losses:?}");
                assert!(
                    logs.len() == 1 || losses.iter().any(|line| line.contains("incomplete")),
                    "{losses:?}"
                );
                site.start(&[2], &[]).await;
                assert_eq!(site.delivered(2).await.unwrap(), kept, "{logs:?} {payload}");
                site.stop(&[2]).await;
                fs::remove_dir_all("2").unwrap();
            }
        });
    });
}
