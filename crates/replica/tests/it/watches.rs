//! Watches that keep up, lag, restart and leave.

use std::convert::identity;
use std::ops::Range;
use std::time::Duration;

use futures_util::future::join_all;
use samestep_provider_traits::{Providers, TimeProvider};
use samestep_replica::{Options, Watch, WatchError};

use crate::cluster::{Cluster, SECRET, World, address, run};

async fn start(cluster: &Cluster, topic: &str) -> Watch<World> {
    Watch::start(cluster.world.clone(), [address(1)], SECRET, topic).await.unwrap()
}

fn resume(cluster: &Cluster, topic: &str, token: &str) -> Result<Watch<World>, WatchError> {
    Watch::resume(cluster.world.clone(), [1, 2, 3].map(address), SECRET, topic, token)
}

#[test]
fn each_topic_gets_its_events_once_across_changes_of_the_leader() {
    run(
        3,
        |options| options.snapshot_bytes(300),
        async |cluster| {
            let (mut all, mut only_a) = (start(cluster, "all").await, start(cluster, "a").await);
            for round in 0..6 {
                let commands = [format!("a{round}"), format!("b{round}")];
                for command in &commands {
                    cluster.propose(command).await;
                }
                assert_eq!(all.next().await.unwrap(), commands[0].as_bytes());
                let leader = cluster.leader().await;
                cluster.kill(leader).await;
                assert_eq!(all.next().await.unwrap(), commands[1].as_bytes());
                cluster.start(leader).await;
            }
            for round in 0..6 {
                assert_eq!(only_a.next().await.unwrap(), format!("a{round}").as_bytes());
            }
            assert!(cluster.world.time().timeout(Duration::from_secs(30), all.next()).await.is_err());
            assert_eq!(cluster.nodes[&1].metrics().watches, 2);
        },
    );
}

#[test]
fn a_token_resumes_after_its_event() {
    run(3, identity, async |cluster| {
        let mut watch = start(cluster, "all").await;
        for command in ["a", "b", "c"] {
            cluster.propose(command).await;
        }
        watch.next().await.unwrap();
        let token = watch.token();
        // The process ends after this event, and before it has stored the token.
        cluster.sleep(1000).await;
        watch.next().await.unwrap();
        drop(watch);
        cluster.sleep(1000).await;
        assert_eq!(resume(cluster, "all", &format!("{token}\r\n")).unwrap().next().await.unwrap(), b"b");
        for (topic, token) in [("a", &token[..]), ("all", &token[..token.len() - 2]), ("all", "")] {
            assert_eq!(resume(cluster, topic, token).err(), Some(WatchError::Gone));
        }
    });
}

/// Concurrent commands share one entry, so its index cannot name an event.
#[test]
fn tokens_and_losses_are_exact_within_a_group_after_a_restart() {
    async fn propose_and_restart(cluster: &mut Cluster, numbers: Range<u8>) {
        let leader = &cluster.nodes[&cluster.leader().await];
        let before = leader.metrics().last_index;
        join_all(numbers.map(|number| leader.propose([number]))).await;
        assert!(leader.metrics().last_index <= before + 3, "the commands must share an entry");
        cluster.sleep(1000).await;
        for id in 1..=3 {
            cluster.kill(id).await;
            cluster.start(id).await;
        }
    }
    // A watch may have 20 pending events. They return from the log, or from a snapshot.
    let from_log: fn(Options) -> Options = |options| options.watch_bytes_max(5120);
    for configure in [from_log, |options| options.watch_bytes_max(5120).snapshot_bytes(1)] {
        run(3, configure, async |cluster| {
            let mut token = start(cluster, "all").await.token();
            propose_and_restart(cluster, 0..10).await;
            for number in 0..4 {
                let mut watch = resume(cluster, "all", &token).unwrap();
                assert_eq!(watch.next().await.unwrap(), [number]);
                token = watch.token();
            }
            propose_and_restart(cluster, 10..40).await;
            let mut watch = resume(cluster, "all", &token).unwrap();
            let Err(WatchError::Lost { events }) = watch.next().await else { panic!("no event is lost") };
            cluster.propose([40]).await;
            watch = resume(cluster, "all", &watch.token()).unwrap();
            for number in 4 + u8::try_from(events).unwrap()..=40 {
                assert_eq!(watch.next().await.unwrap(), [number]);
            }
            assert!(events <= 36);
        });
    }
}

#[test]
fn dropped_calls_lose_no_event() {
    run(1, identity, async |cluster| {
        let (mut watch, node) = (start(cluster, "all").await, &cluster.nodes[&1]);
        let commands: Vec<_> = (0..40).map(|number| vec![number; 50_000]).collect();
        join_all(commands.iter().map(|command| node.propose(command))).await;
        for command in &commands {
            let event = loop {
                if let Ok(event) = cluster.world.time().timeout(Duration::from_millis(1), watch.next()).await
                {
                    break event;
                }
            };
            assert_eq!(event.as_ref(), Ok(command));
        }
    });
}

#[test]
fn a_stuck_watcher_stops_no_write_and_learns_of_each_lost_event() {
    run(
        1,
        |options| options.watch_bytes_max(2560),
        async |cluster| {
            let mut watch = start(cluster, "all").await;
            for number in 0..100 {
                cluster.propose([number]).await;
            }
            let (mut next, mut lost) = (0, 0);
            while next < 100 {
                match watch.next().await {
                    Ok(event) => {
                        assert_eq!(
                            u64::from(event[0]),
                            std::mem::replace(&mut next, u64::from(event[0]) + 1)
                        );
                    }
                    Err(WatchError::Lost { events }) => (next, lost) = (next + events, lost + events),
                    Err(error) => panic!("{error}"),
                }
            }
            assert!(next == 100 && lost > 0);
            // An event that is too large is a loss too.
            cluster.propose([0; 3000]).await;
            cluster.propose("a").await;
            assert_eq!(
                [watch.next().await, watch.next().await],
                [Err(WatchError::Lost { events: 1 }), Ok(b"a".to_vec())]
            );
        },
    );
}

#[test]
fn stuck_watchers_share_one_limit() {
    run(
        1,
        |options| options.watch_bytes_max(10_000),
        async |cluster| {
            let topics = ["a", "b", "c", "d", "e", "f"];
            let _stuck = join_all(topics.map(|topic| start(cluster, topic))).await;
            for topic in topics {
                cluster.propose(topic.repeat(9000)).await;
            }
            cluster.sleep(500).await;
            assert!(cluster.nodes[&1].metrics().pending_event_bytes <= 20_000);
        },
    );
}

#[test]
fn silence_is_no_error_until_the_leader_loses_its_majority() {
    run(3, identity, async |cluster| {
        let mut watch = cluster.nodes[&cluster.follower().await].watch("all").await.unwrap();
        let time = cluster.world.time().clone();
        assert!(time.timeout(Duration::from_secs(60), watch.next()).await.is_err());
        let leader = cluster.leader().await;
        cluster.nodes.retain(|id, _| *id == leader);
        let next = time.timeout(Duration::from_secs(7), watch.next()).await;
        assert!(matches!(next, Ok(Err(WatchError::NoLeader { .. }))), "{next:?}");
        cluster.start(leader % 3 + 1).await;
        cluster.propose("a").await;
        assert_eq!(watch.next().await.unwrap(), b"a");
    });
}

#[test]
fn an_abandoned_watch_expires_and_a_cancelled_one_ends_at_once() {
    run(
        1,
        |options| options.watch_expiry(Duration::from_secs(8)),
        async |cluster| {
            let watches = || cluster.nodes[&1].metrics().watches;
            let (_connected, token) = (start(cluster, "all").await, start(cluster, "all").await.token());
            start(cluster, "all").await.cancel().await.unwrap();
            cluster.sleep(7000).await;
            assert_eq!(watches(), 2);
            cluster.sleep(4000).await;
            assert_eq!(watches(), 1);
            assert_eq!(resume(cluster, "all", &token).unwrap().next().await, Err(WatchError::Gone));
        },
    );
}

/// A retry finds its work done, so it adds no entry that it could wait for.
#[test]
fn an_idle_cluster_answers_a_repeated_cancel_and_a_repeated_removal() {
    run(3, identity, async |cluster| {
        let (leader, follower) = (cluster.leader().await, cluster.follower().await);
        let token = start(cluster, "all").await.token();
        let time = cluster.world.time();
        for _ in 0..3 {
            let calls = async {
                resume(cluster, "all", &token).unwrap().cancel().await.unwrap();
                cluster.nodes[&leader].remove_member(follower).await.unwrap();
            };
            time.timeout(Duration::from_secs(2), calls).await.unwrap();
            cluster.sleep(5000).await;
        }
    });
}

#[test]
fn the_secret_of_watchers_allows_nothing_else() {
    const WATCHERS: &str = "the secret of the watchers";
    run(
        1,
        |options| options.watch_secret(WATCHERS),
        async |cluster| {
            let mut watch = Watch::start(cluster.world.clone(), [address(1)], WATCHERS, "all").await.unwrap();
            cluster.propose("a").await;
            assert_eq!(watch.next().await.unwrap(), b"a");
            let options = Options::new(2, address(2), WATCHERS).founders([(2, address(2))]).dir("2");
            let refusal = cluster.open(options).await.unwrap().add_member(1, &address(1)).await.unwrap_err();
            assert!(refusal.to_string().contains("allows only watches"), "{refusal}");
        },
    );
}

#[test]
fn a_watcher_needs_the_secret() {
    run(1, identity, async |cluster| {
        let error = Watch::start(cluster.world.clone(), [address(1)], "the secret of others", "all")
            .await
            .unwrap_err();
        assert!(error.to_string().contains("another secret"), "{error}");
        assert_eq!(cluster.nodes[&1].metrics().watches, 0);
    });
}
