//! Slow links, full disks, corrupt records and mistakes of an operator, in simulated time.

use std::fs;
use std::path::Path;
use std::time::Duration;

use samestep_outbox::{Error, Options, Refusal};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::sleep;

use crate::site::{Site, block_on, simulate, simulate_on_disk};

/// Each connection between the nodes carries 80 kB per second.
async fn site_with_slow_links() -> Site {
    async fn throttle(mut from: OwnedReadHalf, mut to: OwnedWriteHalf) {
        let mut buffer = vec![0; 1 << 16];
        while let Ok(count @ 1..) = from.read(&mut buffer).await {
            sleep(Duration::from_secs(count as u64) / 80_000).await;
            let _peer_may_be_gone = to.write_all(&buffer[..count]).await;
        }
    }
    for id in 1..=3 {
        let listener = TcpListener::bind(("127.0.0.1", 8000 + id)).await.unwrap();
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                let Ok(server) = TcpStream::connect(("127.0.0.1", 7000 + id)).await else { continue };
                let (client, server) = (client.into_split(), server.into_split());
                tokio::spawn(throttle(client.0, server.1));
                tokio::spawn(throttle(server.0, client.1));
            }
        });
    }
    let mut site = Site::new();
    site.public_port = 8000;
    site.options = Options::default().segment_bytes(2 << 20);
    site
}

#[test]
fn an_event_that_outlasts_an_election_timeout_is_confirmed_without_an_election() {
    simulate(|| {
        block_on(async {
            let mut site = site_with_slow_links().await;
            let [leader, follower, behind] = site.found().await;
            site.stop(&[behind]).await;
            let mut orders = site.node(leader).subscribe("audit", "orders").await.unwrap();
            site.publish(follower, &format!("a{}", " ".repeat(280_000))).await;
            site.publish(leader, "b").await;
            orders.next().await.unwrap().unwrap();
            assert_eq!(site.node(follower).metrics().await.unwrap().leader, Some(leader.into()));
            site.start(&[behind], &[]).await;
            assert_eq!(site.delivered(behind).await.unwrap(), "a b");
        });
    });
}

#[test]
fn members_without_a_majority_are_refused() {
    simulate(|| {
        block_on(async {
            let mut site = Site::new();
            let [leader, healthy, lost] = site.found().await;
            site.stop(&[lost]).await;
            let mut mistyped = site.members(&[leader, healthy]);
            mistyped[1].1 = "127.0.0.1:7009".into();
            let mistakes =
                [(site.members(&[leader, lost]), lost), (site.members(&[lost]), lost), (mistyped, healthy)];
            for (members, silent) in mistakes {
                let outcome = site.node(healthy).set_members(members).await;
                assert!(
                    matches!(&outcome, Err(Error::Unreachable { nodes }) if *nodes == [u64::from(silent)]),
                    "{outcome:?}"
                );
                site.publish(healthy, "a").await;
            }
            site.start(&[4], &[]).await;
            site.node(healthy).set_members(site.members(&[leader, healthy, 4])).await.unwrap();
            site.stop(&[leader]).await;
            assert_eq!(site.delivered(4).await.unwrap(), "a a a");
        });
    });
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

#[test]
fn a_corrupt_node_reports_it_and_repairs_itself_from_its_peers() {
    simulate(|| {
        block_on(async {
            let mut site = Site::new();
            site.found().await;
            for payload in ["first", "second", "third", "fourth"] {
                site.publish(1, &format!("{payload:10000}")).await;
            }
            sleep(Duration::from_secs(1)).await;
            site.stop(&[1, 2, 3]).await;
            for (id, payload) in [("1", "first"), ("2", "second"), ("3", "first")] {
                flip_bit(Path::new(id), payload.as_bytes());
            }
            site.start(&[1, 3], &[]).await;
            sleep(Duration::from_secs(5)).await;
            assert!(site.node(1).metrics().await.unwrap().to_prometheus().contains("\noutbox_corrupt 1\n"));
            let skipped = site.node(1).topic("orders").skip_corrupt("billing").await;
            assert!(matches!(&skipped, Err(Error::Unreachable { nodes }) if *nodes == [2]), "{skipped:?}");
            site.start(&[2], &[]).await;
            sleep(Duration::from_secs(5)).await;
            // Only node 2 had the first event.
            site.stop(&[1, 2, 3]).await;
            site.start(&[1, 3, 4], &[]).await;
            site.node(1).set_members(site.members(&[1, 3, 4])).await.unwrap();
            for id in [1, 3, 4] {
                assert_eq!(site.delivered(id).await.unwrap(), "first second third fourth");
                assert!(!site.node(id).metrics().await.unwrap().is_corrupt);
            }
            site.node(1).unsubscribe("billing", "orders").await.unwrap();
            sleep(Duration::from_secs(1)).await;
            assert!(!Path::new("1/repairs").exists());
        });
    });
}

#[test]
fn metrics_show_each_lost_follower_and_the_backlog_after_a_restart() {
    simulate(|| {
        block_on(async {
            let mut site = Site::new();
            let [leader, second, third] = site.found().await;
            let health = async |site: &Site| {
                sleep(Duration::from_secs(4)).await;
                let metrics = site.node(leader).metrics().await.unwrap();
                let connected = metrics.followers.iter().filter(|it| it.is_connected).count();
                (metrics.has_quorum, connected, metrics.followers.iter().map(|it| it.lag).sum::<u64>())
            };
            assert_eq!(health(&site).await, (true, 2, 0));
            site.stop(&[third]).await;
            site.node(leader).publish("typo", "a").await.unwrap();
            assert_eq!(health(&site).await, (true, 1, 1));
            site.stop(&[second]).await;
            assert_eq!(health(&site).await, (false, 0, 1));
            site.stop(&[leader]).await;
            site.start(&[leader], &[]).await;
            let text = site.node(leader).metrics().await.unwrap().to_prometheus();
            for line in ["quorum 0", "backlog_bytes 101", "unclaimed{topic=\"typo\"} 1"] {
                assert!(text.contains(&format!("\noutbox_{line}\n")), "{text}");
            }
        });
    });
}

#[test]
fn a_node_refuses_events_before_its_disk_is_full() {
    simulate_on_disk(300 << 10, || {
        block_on(async {
            let mut site = Site::new();
            site.start(&[1], &[1]).await;
            let mut orders = site.node(1).subscribe("billing", "orders").await.unwrap();
            let mut last = None;
            // The refused events must not fill the Raft log either.
            for _ in 0..100 {
                match site.node(1).publish("orders", vec![0; 5000]).await {
                    Ok(()) => last = orders.next().await,
                    Err(error) => assert!(matches!(error, Error::Refused(Refusal::Full { .. })), "{error}"),
                }
            }
            let last = last.unwrap().unwrap();
            assert!(last.token.seq() > 10);
            orders.ack(&last).await.unwrap();
            site.publish(1, "a").await;
        });
    });
}
