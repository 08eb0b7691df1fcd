//! The rows of the README's table for operators.

use std::convert::identity;
use std::time::Duration;

use samestep_provider_traits::{NetworkProvider, Providers, TcpListener, TcpStream, TimeProvider};
use samestep_replica::{CallError, Options, Watch, WatchError};

use crate::cluster::{Cluster, SECRET, address, run};

#[test]
fn an_old_copy_decides_no_election_and_catches_up() {
    // With the second way, the files keep their creation times.
    for is_over_the_files in [false, true] {
        run(3, identity, async |cluster| {
            let (leader, copied) = (cluster.leader().await, cluster.follower().await);
            let behind = 6 - leader - copied;
            cluster.sleep(2000).await;
            cluster.copy(&format!("node-{copied}"), "copy").await;
            cluster.kill(behind).await;
            cluster.propose("a").await;
            cluster.sleep(2000).await;
            cluster.nodes.clear();
            cluster.sleep(1).await;
            if !is_over_the_files {
                cluster.erase(copied).await;
            }
            cluster.copy("copy", &format!("node-{copied}")).await;
            cluster.start(behind).await;
            // The verdict outlives a restart.
            for _ in 0..2 {
                cluster.kill(copied).await;
                assert!(cluster.start(copied).await.metrics().is_in_doubt);
                cluster.sleep(5000).await;
                assert!(cluster.nodes.values().all(|node| node.metrics().leader.is_none()));
            }
            cluster.start(leader).await;
            assert_eq!(cluster.len(copied).await, 1);
            cluster.sleep(500).await;
            cluster.kill(leader).await;
            assert_eq!(cluster.nodes[&copied].propose("b").await, Ok(2));
        });
    }
}

#[test]
fn a_cluster_moves_to_new_directories_and_addresses() {
    run(3, identity, async |cluster| {
        cluster.propose("a").await;
        cluster.nodes.clear();
        cluster.sleep(1).await;
        let addresses = [1, 2, 3].map(|id| (id, address(id + 10)));
        for (id, at) in addresses.clone() {
            cluster.copy(&format!("node-{id}"), &format!("moved-{id}")).await;
            let options =
                Options::new(id, at, SECRET).addresses(addresses.clone()).dir(format!("moved-{id}"));
            cluster.nodes.insert(id, cluster.open(options).await.unwrap());
        }
        assert_eq!(cluster.nodes[&2].propose("b").await, Ok(2));
        cluster.sleep(3000).await;
        let members = cluster.nodes[&2].metrics().members;
        assert_eq!(
            members.into_iter().map(|member| (member.id, member.address)).collect::<Vec<_>>(),
            addresses
        );

        cluster.kill(3).await;
        let moved = cluster.open(Options::new(3, address(23), SECRET).dir("moved-3")).await.unwrap();
        cluster.nodes[&1].add_member(3, &address(23)).await.unwrap();
        assert_eq!(moved.propose("c").await, Ok(3));
    });
}

#[test]
fn two_members_exchange_their_addresses_and_their_old_options_do_not_return() {
    run(3, identity, async |cluster| {
        let exchanged = [(1, address(2)), (2, address(1)), (3, address(3))];
        let stored = |cluster: &Cluster| {
            cluster.nodes[&3].metrics().members.into_iter().map(|it| (it.id, it.address)).collect::<Vec<_>>()
        };
        for is_stale in [false, true] {
            cluster.nodes.clear();
            cluster.sleep(1).await;
            for (id, listen) in exchanged.clone() {
                let founders =
                    if is_stale { [1, 2, 3].map(|id| (id, address(id))) } else { exchanged.clone() };
                let options = Options::new(id, listen, SECRET).founders(founders).dir(format!("node-{id}"));
                cluster.nodes.insert(id, cluster.open(options).await.unwrap());
            }
            cluster.sleep(10_000).await;
            assert!(cluster.nodes[&1].propose("a").await.is_ok());
            assert_eq!(stored(cluster), exchanged);
        }
    });
}

#[test]
fn a_cluster_that_has_moved_back_serves_and_any_node_can_store_its_addresses() {
    run(3, identity, async |cluster| {
        for offset in [10, 0] {
            cluster.nodes.clear();
            cluster.sleep(1).await;
            let founders = [1, 2, 3].map(|id| (id, address(id + offset)));
            for (id, listen) in founders.clone() {
                let options = Options::new(id, listen, SECRET).founders(founders.clone());
                cluster.nodes.insert(id, cluster.open(options.dir(format!("node-{id}"))).await.unwrap());
            }
            cluster.sleep(5000).await;
            assert_eq!(cluster.nodes[&1].metrics().members[0].address, address(11));
        }
        let follower = &cluster.nodes[&cluster.follower().await];
        for id in 1..=3 {
            follower.add_member(id, &address(id)).await.unwrap();
        }
        assert!(follower.metrics().members.iter().all(|member| member.address == address(member.id)));
    });
}

#[test]
fn a_new_cluster_begins_with_a_backup_or_with_a_survivor() {
    for (source, expected) in [("backup", &b"a!"[..]), ("erased-2", b"ab!")] {
        run(3, identity, async |cluster| {
            let token = cluster.nodes[&1].watch("all").await.unwrap().token();
            cluster.propose("a").await;
            let index = cluster.nodes[&2].backup("backup").await.unwrap();
            cluster.nodes[&2].propose("b").await.unwrap();
            assert!(matches!(cluster.nodes[&2].backup("no/directory").await, Err(CallError::Invalid(_))));
            cluster.nodes.clear();
            cluster.sleep(1).await;
            let refusal = cluster.open(cluster.options(1).restore_from(source)).await.unwrap_err();
            assert!(refusal.to_string().contains("has a cluster already"), "{refusal}");
            cluster.sleep(1).await;
            let mut new = cluster.successor();
            for id in 1..=3 {
                new.erase(id).await;
                let options = if id == 2 { new.options(id).restore_from(source) } else { new.options(id) };
                new.nodes.insert(id, new.open(options).await.unwrap());
            }
            new.propose("!").await;
            assert_eq!(new.nodes[&3].read(|list| list.0.concat()).await.unwrap(), expected);
            assert_eq!(new.nodes[&3].metrics().restored_index.unwrap() > index, source != "backup");
            let mut watch = Watch::resume(new.world.clone(), [address(1)], SECRET, "all", &token).unwrap();
            assert_eq!(watch.next().await, Err(WatchError::Gone));
            new.kill(3).await;
            let old = new.open(new.options(3).dir("erased-3")).await.unwrap();
            assert!(matches!(old.read(|_| ()).await, Err(CallError::Refused { .. })));
        });
    }
}

#[test]
fn a_corrupt_or_cut_backup_is_refused() {
    run(1, identity, async |cluster| {
        cluster.propose("a").await;
        cluster.nodes[&1].backup("backup").await.unwrap();
        let whole = cluster.read_file("backup").await;
        for at in (0..whole.len()).step_by(5) {
            let mut flipped = whole.clone();
            flipped[at] ^= 4;
            for bytes in [flipped, whole[..at].to_vec()] {
                cluster.write_file("bad", bytes).await;
                let options =
                    Options::new(2, address(2), SECRET).founders([(2, address(2))]).snapshot_bytes(1000);
                let error = cluster.open(options.restore_from("bad")).await.unwrap_err();
                assert!(error.to_string().starts_with("cannot restore from bad"), "{error}");
                cluster.sleep(1).await;
            }
        }
    });
}

#[test]
fn the_secret_rotates_while_all_nodes_serve() {
    const NEW: &str = "the new secret of these tests";
    run(3, identity, async |cluster| {
        for (step, id) in (1..=6).zip([1, 2, 3].into_iter().cycle()) {
            cluster.nodes.remove(&id).unwrap().close().await.unwrap();
            let options = Options::new(id, address(id), NEW).dir(format!("node-{id}"));
            let node =
                cluster.open(if step <= 3 { options.also_accept(SECRET) } else { options }).await.unwrap();
            assert_eq!(node.propose("a").await, Ok(step));
            cluster.nodes.insert(id, node);
            cluster.sleep(1000).await;
            assert_eq!(cluster.nodes[&cluster.leader().await].metrics().silent, [0_u64; 0]);
        }
    });
}

#[test]
fn idle_connections_keep_no_caller_out() {
    run(1, identity, async |cluster| {
        let mut idle = Vec::new();
        for _ in 0..600 {
            idle.push(cluster.world.network().connect_to(&address(1)).await.unwrap());
            cluster.sleep(1).await;
        }
        let began = cluster.world.time().now();
        cluster.nodes[&1].watch("all").await.unwrap();
        assert!(cluster.world.time().now() - began < Duration::from_secs(1));
    });
}

#[test]
fn a_peer_of_version_1_is_named() {
    run(1, identity, async |cluster| {
        let listener = cluster.world.network().bind_to(&address(2)).await.unwrap();
        let old = async {
            let (stream, _) = listener.accept().await.unwrap();
            stream.write_all([&b"samestep replica 1\n"[..], &[7; 16]].concat()).await.0.unwrap();
            cluster.world.time().sleep(Duration::from_secs(1)).await;
        };
        let at = address(2);
        let refusal =
            futures_util::future::join(cluster.nodes[&1].add_member(2, &at), old).await.0.unwrap_err();
        assert!(refusal.to_string().contains("runs samestep-replica 0.2.0"), "{refusal}");
    });
}
