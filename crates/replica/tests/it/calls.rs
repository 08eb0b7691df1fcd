//! Proposals, reads, and the end of a node.

use std::convert::identity;
use std::task::Poll;
use std::time::Duration;

use futures_util::future::join_all;
use samestep_provider_traits::{Providers, StorageProvider, TimeProvider};
use samestep_replica::{CallError, Error, Options};

use crate::cluster::{SECRET, address, run};

#[test]
fn concurrent_commands_apply_in_order_and_share_their_syncs() {
    run(3, identity, async |cluster| {
        let leader = &cluster.nodes[&cluster.leader().await];
        let syncs = leader.metrics().log.sync_latency_ns.count();
        let replies = join_all((0..500).map(|number| leader.propose(number.to_string()))).await;
        assert_eq!(replies, (1..=500).map(Ok).collect::<Vec<_>>());
        assert!(leader.metrics().log.sync_latency_ns.count() - syncs <= 5);
    });
}

#[test]
fn each_node_reads_a_command_that_was_just_confirmed() {
    run(3, identity, async |cluster| {
        for _ in 0..5 {
            let len = cluster.propose("a").await;
            for node in cluster.nodes.values() {
                assert_eq!(node.read(|list| list.0.len()).await, Ok(len));
            }
        }
    });
}

#[test]
fn commands_of_all_nodes_apply_once_and_in_order_through_kills_of_the_leader() {
    run(3, identity, async |cluster| {
        for round in 0..10 {
            let leader = cluster.leader().await;
            let nodes =
                cluster.nodes.iter().filter(|(id, _)| **id != leader).map(|(id, node)| (*id, node.clone()));
            let time = cluster.world.time().clone();
            let calls = nodes.flat_map(|node| (0..20).map(move |number| (node.clone(), number)));
            let calls = join_all(calls.collect::<Vec<_>>().into_iter().map(async |((id, node), number)| {
                time.sleep(Duration::from_micros(number * 300)).await;
                (id, node.propose(format!("{round} {id} {number}")).await.unwrap())
            }));
            let kill = async {
                time.sleep(Duration::from_micros(round * 600)).await;
                cluster.kill(leader).await;
            };
            let (replies, ()) = futures_util::future::join(calls, kill).await;
            assert!(replies.is_sorted(), "{replies:?}");
            cluster.start(leader).await;
            assert_eq!(cluster.len(leader).await as u64, 40 * (round + 1));
        }
    });
}

/// Each call is dropped after 0, 1, 2 and more polls, until it completes.
#[test]
fn a_call_that_is_dropped_at_any_poll_harms_no_later_one() {
    async fn at_each_poll<T>(mut call: impl AsyncFnMut() -> T) -> T {
        for polls in 0.. {
            let (mut future, mut left) = (std::pin::pin!(call()), polls);
            let result = std::future::poll_fn(|cx| {
                let polled = if left == 0 { Poll::Pending } else { future.as_mut().poll(cx) };
                left = u32::saturating_sub(left, 1);
                if polled.is_pending() && left == 0 { Poll::Ready(None) } else { polled.map(Some) }
            });
            if let Some(result) = result.await {
                return result;
            }
        }
        unreachable!()
    }
    run(3, identity, async |cluster| {
        let node = cluster.nodes[&cluster.follower().await].clone();
        let mut watch = at_each_poll(async || node.watch("all").await).await.unwrap();
        let ((), mut follower) = at_each_poll(async || node.follow("all", |_| ()).await).await.unwrap();
        let mut number = 0;
        let len = at_each_poll(async || {
            number += 1;
            node.propose([number]).await
        });
        let len = len.await.unwrap();
        let commands = at_each_poll(async || node.read(|list| list.0.concat()).await).await.unwrap();
        assert!(commands.len() == len && commands.is_sorted_by(|one, next| one < next), "{commands:?}");
        for command in commands {
            assert_eq!(at_each_poll(async || watch.next().await).await.unwrap(), [command]);
            assert_eq!(at_each_poll(async || follower.next().await).await.unwrap().payload, [command]);
        }
        at_each_poll(async || node.backup("backup").await).await.unwrap();
        cluster.start(4).await;
        while at_each_poll(async || node.add_member(4, &address(4)).await).await == Err(CallError::Busy) {}
        assert!(node.metrics().members.iter().any(|member| member.id == 4 && member.is_voter));
        while at_each_poll(async || node.remove_member(4).await).await == Err(CallError::Busy) {}
        assert_eq!(node.metrics().members.len(), 3);
        let id = node.metrics().id;
        let (Ok(()) | Err(Error::Closed)) = at_each_poll(async || node.clone().close().await).await else {
            panic!()
        };
        cluster.start(id).await;
        assert_eq!(cluster.len(id).await, len);
    });
}

#[test]
fn a_node_without_a_majority_has_a_stale_state_and_no_leader() {
    run(3, identity, async |cluster| {
        let id = cluster.follower().await;
        cluster.nodes[&id].propose("a").await.unwrap();
        cluster.nodes.retain(|other, _| *other == id);
        let node = &cluster.nodes[&id];
        assert_eq!(node.leader_change(node.metrics().leader).await, Ok(None));
        assert_eq!(node.propose("b").await, Err(CallError::Refused { leader: None }));
        assert_eq!(node.read_stale(|list| list.0.len()).await, Ok(1));
    });
}

#[test]
fn a_leader_without_a_majority_neither_confirms_nor_reads() {
    run(3, identity, async |cluster| {
        let id = cluster.leader().await;
        cluster.nodes.retain(|other, _| *other == id);
        let (leader, began) = (&cluster.nodes[&id], cluster.world.time().now());
        let (read, proposed) = futures_util::future::join(leader.read(|_| ()), leader.propose("a")).await;
        assert_eq!((read, proposed), (Err(CallError::Refused { leader: None }), Err(CallError::Unknown)));
        assert!(cluster.world.time().now() - began <= 5 * Duration::from_millis(500));
    });
}

#[test]
fn calls_beyond_a_limit_take_no_effect() {
    run(1, identity, async |cluster| {
        let node = &cluster.nodes[&1];
        assert!(matches!(node.propose(vec![0; (4 << 20) + 1]).await, Err(CallError::Invalid(_))));
        let command = vec![0; 4 << 20];
        let replies = join_all((0..17).map(|_| node.propose(&command))).await;
        assert_eq!((&replies[14], &replies[16]), (&Ok(15), &Err(CallError::Busy)));
        assert_eq!(node.propose("a").await, Ok(replies.iter().flatten().count() + 1));
    });
}

#[test]
fn close_hands_over_before_an_election_timeout() {
    run(3, identity, async |cluster| {
        cluster.propose("a").await;
        let (old, began) = (cluster.leader().await, cluster.world.time().now());
        cluster.nodes.remove(&old).unwrap().close().await.unwrap();
        assert_eq!(cluster.propose("b").await, 2);
        assert!(cluster.world.time().now() - began < Duration::from_millis(250));
        cluster.start(old).await;
        assert_eq!(cluster.len(old).await, 2);
    });
}

#[test]
fn a_panic_in_apply_stops_the_node() {
    run(1, identity, async |cluster| {
        let node = &cluster.nodes[&1];
        assert_eq!(node.propose("panic").await, Err(CallError::Unknown));
        assert!(matches!(node.stopped().await, Error::Panicked));
        assert_eq!(node.read(|_| ()).await, Err(CallError::Stopped));
        assert_eq!(node.propose("a").await, Err(CallError::Stopped));
    });
}

#[test]
fn wrong_options_are_named() {
    run(1, identity, async |cluster| {
        cluster.kill(1).await;
        for (options, text) in [
            (Options::new(0, address(1), SECRET), "at least 1"),
            (Options::new(1, address(1), "short"), "16 bytes"),
            (cluster.options(1).founders([(2, address(2))]), "not among the founders"),
            (cluster.options(1).founders([(1, address(1)), (2, address(1))]), "of its own"),
            (cluster.options(1).founders([(1, "host")]), "host and port"),
            (cluster.options(1).election_timeout(Duration::ZERO), "election_timeout"),
            (cluster.options(2).dir("node-1"), "belongs to node 1"),
        ] {
            let error = cluster.open(options).await.unwrap_err();
            assert!(matches!(&error, Error::Options(problem) if problem.contains(text)), "{error}");
        }
    });
}

#[test]
fn the_directory_and_the_secret_are_private() {
    run(1, identity, async |cluster| {
        let metadata = cluster.world.storage().metadata("node-1".as_ref()).await.unwrap();
        assert_eq!(metadata.mode.map(|mode| mode & 0o777), Some(0o700));
        let node = &cluster.nodes[&1];
        assert!(!format!("{node:?} {:?}", node.watch("all").await).contains("secret"));
    });
}
