//! Proposals, reads, and the end of a node.

use std::convert::identity;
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
fn a_follower_refuses_a_command_with_the_address_of_the_leader() {
    run(3, identity, async |cluster| {
        let (leader, follower) = (Some(address(cluster.leader().await)), cluster.follower().await);
        cluster.len(follower).await;
        assert_eq!(cluster.nodes[&follower].propose("a").await, Err(CallError::Refused { leader }));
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
        assert_eq!(node.read(|_| ()).await, Err(CallError::Refused { leader: None }));
        assert_eq!(node.propose("a").await, Err(CallError::Refused { leader: None }));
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
