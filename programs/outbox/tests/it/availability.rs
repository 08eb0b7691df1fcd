//! Slow links, corrupt records and mistakes of an operator, in simulated time.

use std::fs;
use std::path::Path;
use std::time::Duration;

use samestep_outbox::{Error, Options};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::sleep;

use crate::reach::readiness;
use crate::site::{Site, block_on, simulate};

/// Passes the connections to port 8000 + `id` on to node `id`. Each carries `bytes_per_second`.
pub(crate) async fn slow_link(id: u16, bytes_per_second: u32) {
    let throttle = move |mut from: OwnedReadHalf, mut to: OwnedWriteHalf| async move {
        let mut buffer = vec![0; 1 << 16];
        while let Ok(count @ 1..) = from.read(&mut buffer).await {
            sleep(Duration::from_secs(count as u64) / bytes_per_second).await;
            let _peer_may_be_gone = to.write_all(&buffer[..count]).await;
        }
    };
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

/// Each connection between the nodes carries 80 kB per second.
async fn site_with_slow_links() -> Site {
    for id in 1..=3 {
        slow_link(id, 80_000).await;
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
fn a_follower_reports_its_progress_and_is_ready_once_it_has_caught_up() {
    /// With small segments, the leader has purged the entries, and sends the records.
    async fn catch_up(segment_bytes: u64, progress: &str) {
        let mut site = site_with_slow_links().await;
        site.options = site.options.segment_bytes(segment_bytes);
        let [leader, _, behind] = site.found().await;
        site.stop(&[behind]).await;
        for _ in 0..8 {
            site.publish(leader, &" ".repeat(80_000)).await;
        }
        site.start(&[behind], &[]).await;
        sleep(Duration::from_secs(5)).await;
        let response = readiness(site.node(behind)).await;
        assert!(response.contains(&format!("this node is catching up: it has {progress}")), "{response}");
        assert!(site.node(leader).metrics().await.unwrap().followers.iter().all(|it| it.is_connected));
        while !site.node(behind).metrics().await.unwrap().has_quorum {
            assert!(site.node(leader).metrics().await.unwrap().has_quorum, "the leader is deposed");
            sleep(Duration::from_millis(100)).await;
        }
        assert_eq!(site.node(behind).metrics().await.unwrap().topics[0].published, 8);
    }
    simulate(|| block_on(catch_up(2 << 20, "applied")));
    simulate(|| block_on(catch_up(64 << 10, "received")));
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
            let too_many =
                site.node(healthy).set_members(site.members(&[1, 2, 3, 4, 5, 6, 7, 8, 9, 10])).await;
            assert!(matches!(too_many, Err(Error::OutOfRange { max: 9, .. })), "{too_many:?}");
            site.start(&[4], &[]).await;
            site.node(healthy).set_members(site.members(&[leader, healthy, 4])).await.unwrap();
            site.stop(&[leader]).await;
            assert_eq!(site.delivered(4).await.unwrap(), "a a a");
        });
    });
}

/// Corrupts the first `payload` in the directory of a log.
pub(crate) fn flip_bit(log: &Path, payload: &[u8]) {
    for path in fs::read_dir(log).unwrap().map(|entry| entry.unwrap().path()) {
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
                flip_bit(&Path::new(id).join("events"), payload.as_bytes());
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
