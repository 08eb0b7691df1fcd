//! A leader that passes on its role, in simulated time.

use std::time::Duration;

use samestep_outbox::Error;
use tokio::time::{Instant, sleep};

use crate::site::{Site, block_on, simulate};

/// Hands over twice under load. No call may take longer than `pause_max`.
async fn hand_over(ids: &[u16], pause_max: Duration) {
    let mut site = Site::new();
    site.start(ids, ids).await;
    site.delivered(1).await.unwrap();
    // All founders start an election at once, so the first leader may not last.
    sleep(Duration::from_secs(3)).await;
    let leader = async || u16::try_from(site.node(1).metrics().await.unwrap().leader.unwrap()).unwrap();
    let publish = async {
        for _ in 0..60 {
            let start = Instant::now();
            site.publish(1, "a").await;
            assert!(start.elapsed() < pause_max, "{:?}", start.elapsed());
            sleep(Duration::from_millis(100)).await;
        }
    };
    let operate = async {
        for _ in 0..2 {
            sleep(Duration::from_secs(2)).await;
            let old = leader().await;
            site.node(old % 3 + 1).hand_over().await.unwrap();
            assert_eq!(leader().await, old, "a follower has nothing to hand over");
            site.node(old).hand_over().await.unwrap();
            sleep(Duration::from_millis(300)).await;
            assert_ne!(leader().await, old);
        }
    };
    tokio::join!(publish, operate);
    assert_eq!(site.delivered(2).await.unwrap(), ["a"; 60].join(" "));
}

#[test]
fn three_nodes_hand_over_without_an_election_timeout() {
    simulate(|| block_on(hand_over(&[1, 2, 3], Duration::from_millis(400))));
}

#[test]
fn five_nodes_hand_over_once_the_followers_vote_again() {
    simulate(|| block_on(hand_over(&[1, 2, 3, 4, 5], Duration::from_millis(1900))));
}

#[test]
fn a_leader_without_a_successor_keeps_serving() {
    simulate(|| {
        block_on(async {
            let mut site = Site::new();
            let [leader, second, third] = site.found().await;
            site.stop(&[second, third]).await;
            assert!(matches!(site.node(leader).hand_over().await, Err(Error::Unavailable)));
            site.start(&[second], &[]).await;
            site.publish(leader, "a").await;
        });
    });
}

#[test]
fn a_restarted_node_has_no_quorum_before_it_hears_from_a_leader() {
    simulate(|| {
        block_on(async {
            let mut site = Site::new();
            let [leader, second, third] = site.found().await;
            // These fill segments, so each node has a snapshot of the present term.
            for _ in 0..40 {
                site.publish(second, &"a".repeat(2000)).await;
            }
            site.stop(&[second, third, leader]).await;
            site.start(&[second], &[]).await;
            for _ in 0..10 {
                assert!(!site.node(second).metrics().await.unwrap().has_quorum);
                sleep(Duration::from_millis(50)).await;
            }
        });
    });
}
