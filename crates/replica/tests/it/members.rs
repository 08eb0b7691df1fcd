//! Who belongs to a cluster.

use std::convert::identity;

use samestep_provider_traits::{Providers, StorageProvider};
use samestep_replica::{CallError, Error, Options};

use crate::cluster::{address, run};

#[test]
fn a_cluster_outlives_all_its_founders() {
    run(1, identity, async |cluster| {
        cluster.propose("a").await;
        for id in [2, 3] {
            cluster.start(id).await;
        }
        cluster.nodes[&1].add_member(2, &address(2)).await.unwrap();
        // Three voters would survive the loss of the founder's disk, and the founder would begin a second cluster.
        let refusal = cluster.nodes[&2].add_member(3, &address(3)).await.unwrap_err();
        assert!(refusal.to_string().contains("restart node 1 without founders"), "{refusal}");
        let with_founders = cluster.options(1);
        cluster.founders = 0;
        cluster.kill(1).await;
        cluster.start(1).await;
        cluster.nodes[&2].add_member(3, &address(3)).await.unwrap();
        cluster.kill(1).await;
        let error = cluster.open(with_founders).await.unwrap().stopped().await;
        assert!(error.to_string().contains("restart node 1 without founders"), "{error}");
        cluster.kill(1).await;
        cluster.start(1).await;
        cluster.sleep(3000).await;
        cluster.nodes[&1].remove_member(1).await.unwrap();
        assert!(matches!(cluster.nodes[&1].stopped().await, Error::Removed { id: 1 }));
        cluster.nodes.clear();
        cluster.sleep(1).await;
        for id in [2, 3] {
            cluster.start(id).await;
        }
        assert_eq!(cluster.propose("b").await, 2);
        let members = cluster.nodes[&2].metrics().members;
        assert_eq!(
            members.iter().map(|member| (member.id, member.is_voter)).collect::<Vec<_>>(),
            [(2, true), (3, true)]
        );
    });
}

#[test]
fn any_node_removes_the_leader() {
    for is_own_call in [false, true] {
        run(3, identity, async |cluster| {
            let (leader, follower) = (cluster.leader().await, cluster.follower().await);
            cluster.sleep(1000).await;
            cluster.nodes[if is_own_call { &leader } else { &follower }].remove_member(leader).await.unwrap();
            assert!(matches!(cluster.nodes[&leader].stopped().await, Error::Removed { .. }));
            assert_eq!(cluster.nodes[&follower].propose("a").await, Ok(1));
        });
    }
}

#[test]
fn an_erased_node_does_not_vote() {
    for erased in 1..=3 {
        run(3, identity, async |cluster| {
            // Only the erased node and one other have the command, and the third would need the erased one's vote.
            let (behind, other) = (erased % 3 + 1, (erased + 1) % 3 + 1);
            cluster.len(behind).await;
            cluster.kill(behind).await;
            cluster.propose("a").await;
            cluster.kill(other).await;
            cluster.kill(erased).await;
            cluster.erase(erased).await;
            cluster.start(behind).await;
            let error = cluster.start(erased).await.stopped().await;
            assert!(matches!(error, Error::LostDirectory { id } if id == erased), "{error}");
            cluster.start(other).await;
            assert_eq!(cluster.len(behind).await, 1);
        });
    }
}

#[test]
fn a_node_whose_log_is_gone_does_not_open() {
    run(3, identity, async |cluster| {
        cluster.len(2).await;
        cluster.kill(2).await;
        cluster.world.storage().rename("node-2/log".as_ref(), "lost".as_ref()).await.unwrap();
        assert!(matches!(cluster.open(cluster.options(2)).await, Err(Error::LostDirectory { id: 2 })));
    });
}

#[test]
fn an_impossible_change_names_its_cause() {
    run(1, identity, async |cluster| {
        let leader = cluster.nodes[&1].clone();
        let _others = [
            cluster.open(Options::new(2, address(2), "the secret of others").dir("2")).await.unwrap(),
            cluster.open(cluster.options(3).founders([(3, address(3))])).await.unwrap(),
            cluster.start(4).await,
        ];
        for (id, at, text) in [
            (2, 2, "another secret"),
            (3, 3, "founders or a cluster"),
            (5, 4, "belongs to node 4"),
            (5, 5, "refused"),
            (1, 4, "remove it first"),
        ] {
            let error = leader.add_member(id, &address(at)).await.unwrap_err();
            assert!(matches!(&error, CallError::Invalid(problem) if problem.contains(text)), "{error}");
        }
        leader.add_member(4, &address(4)).await.unwrap();
        leader.remove_member(4).await.unwrap();
        for (result, text) in [
            (leader.add_member(4, &address(4)).await, "use a new id"),
            (leader.remove_member(1).await, "only voter"),
            (leader.remove_member(9).await, "no member"),
        ] {
            assert!(
                matches!(&result, Err(CallError::Invalid(problem)) if problem.contains(text)),
                "{result:?}"
            );
        }
    });
}

/// The other cluster has the same ids and the same secret, and a longer log.
#[test]
fn a_node_of_another_cluster_is_refused() {
    run(2, identity, async |cluster| {
        for _ in 0..3 {
            cluster.propose("old").await;
        }
        for id in [1, 2] {
            cluster.kill(id).await;
            cluster.erase(id).await;
        }
        let mut new = cluster.successor();
        for id in [1, 2] {
            new.start(id).await;
        }
        new.propose("new").await;
        new.kill(2).await;
        let old = cluster.open(cluster.options(2).dir("erased-2")).await.unwrap();
        new.sleep(10_000).await;
        assert_eq!((old.metrics().leader, new.nodes[&1].metrics().leader), (None, None));
    });
}

#[test]
fn a_member_that_does_not_answer_is_named_and_keeps_its_peers_in_the_cluster() {
    run(3, identity, async |cluster| {
        let (leader, failed) = (cluster.leader().await, cluster.follower().await);
        cluster.kill(failed).await;
        cluster.sleep(1000).await;
        let node = &cluster.nodes[&leader];
        assert_eq!(node.metrics().silent, [failed]);
        for (result, text) in [
            (node.remove_member(6 - leader - failed).await, "no majority"),
            (node.remove_member(leader).await, "no majority"),
            (node.add_member(failed, &address(failed)).await, "does not respond"),
        ] {
            assert!(
                matches!(&result, Err(CallError::Invalid(problem)) if problem.contains(text)),
                "{result:?}"
            );
        }
        node.remove_member(failed).await.unwrap();
    });
}
