//! Two directories of one member.

use std::convert::identity;

use samestep_provider_traits::{Providers, StorageProvider};
use samestep_replica::{Error, Options};

use crate::cluster::{Cluster, Node, SECRET, address, run};

/// Opens the directory `copy-ID` at the address of `id + 10`.
async fn open_copy(cluster: &Cluster, id: u64) -> Node {
    let options = Options::new(id, address(id + 10), SECRET).addresses([(id, address(id + 10))]);
    cluster.open(options.dir(format!("copy-{id}"))).await.unwrap()
}

#[test]
fn the_old_host_of_a_moved_member_stops_until_its_mark_is_deleted() {
    for voters in [3, 5] {
        run(voters, identity, async |cluster| {
            cluster.len(3).await;
            cluster.kill(3).await;
            cluster.copy("node-3", "copy-3").await;
            let moved = open_copy(cluster, 3).await;
            cluster.nodes[&1].add_member(3, &address(13)).await.unwrap();
            assert_eq!(moved.propose("a").await, Ok(1));
            cluster.sleep(500).await;
            drop(moved);
            // The peers have stored the generation.
            cluster.nodes.clear();
            cluster.sleep(1).await;
            for id in (1..=voters).filter(|id| *id != 3) {
                cluster.start(id).await;
            }
            let error = cluster.open(cluster.options(3)).await.unwrap().stopped().await;
            assert!(matches!(error, Error::Superseded { id: 3 }), "{error}");
            cluster.sleep(1).await;
            cluster.world.storage().remove("node-3/mark".as_ref()).await.unwrap();
            cluster.start(3).await;
            assert_eq!(cluster.len(3).await, 1);
            assert!(matches!(open_copy(cluster, 3).await.stopped().await, Error::Superseded { id: 3 }));
        });
    }
}

#[test]
fn a_copy_stops_while_its_original_responds() {
    run(3, identity, async |cluster| {
        for id in 1..=3 {
            cluster.len(id).await;
            cluster.copy(&format!("node-{id}"), &format!("copy-{id}")).await;
            let copy = open_copy(cluster, id).await;
            let refusal = cluster.nodes[&1].add_member(id, &address(id + 10)).await.unwrap_err();
            assert!(refusal.to_string().contains("cannot move member"), "{refusal}");
            assert!(matches!(copy.stopped().await, Error::Duplicate { .. }));
            assert_eq!(cluster.nodes[&id].propose("a").await.unwrap() as u64, id);
        }
    });
}

#[test]
fn a_copy_of_the_whole_cluster_leaves_the_original_alone() {
    run(3, identity, async |cluster| {
        cluster.propose("a").await;
        let addresses = [1, 2, 3].map(|id| (id, address(id + 10)));
        let options = |id| Options::new(id, address(id + 10), SECRET).dir(format!("copy-{id}"));
        let mut copies = Vec::new();
        for id in 1..=3 {
            cluster.len(id).await;
            cluster.copy(&format!("node-{id}"), &format!("copy-{id}")).await;
            copies.push(cluster.open(options(id).founders(addresses.clone())).await.unwrap());
            cluster.sleep(3000).await;
        }
        assert_eq!(copies[0].propose("copy").await, Ok(2));
        cluster.sleep(3000).await;
        // One copy gets the options of its original, and finds none of its peers.
        copies.clear();
        cluster.sleep(1).await;
        let _stale = cluster.open(options(1).founders([1, 2, 3].map(|id| (id, address(id))))).await.unwrap();
        for id in 1..=3 {
            cluster.kill(id).await;
            cluster.start(id).await;
            cluster.sleep(3000).await;
            assert_eq!(cluster.nodes[&id].read(|list| list.0.concat()).await.unwrap(), b"a");
        }
    });
}

#[test]
fn a_copy_of_a_former_sole_voter_catches_up_or_stops_for_good() {
    for is_reached in [true, false] {
        run(1, identity, async |cluster| {
            cluster.kill(1).await;
            cluster.copy("node-1", "copy").await;
            cluster.founders = 0;
            for id in 1..=3 {
                cluster.start(id).await;
            }
            for id in [2, 3] {
                cluster.nodes[&1].add_member(id, &address(id)).await.unwrap();
            }
            cluster.propose("a").await;
            cluster.sleep(1000).await;
            cluster.nodes.clear();
            cluster.sleep(1).await;
            let copy = cluster.open(cluster.options(1).dir("copy")).await.unwrap();
            cluster.sleep(if is_reached { 3000 } else { 8000 }).await;
            for id in [2, 3] {
                cluster.start(id).await;
            }
            if is_reached {
                assert_eq!(copy.propose("b").await, Ok(2));
            } else {
                assert!(format!("{:?}", copy.stopped().await).contains("the only voter"));
                cluster.sleep(1).await;
                drop(copy);
                cluster.sleep(1).await;
                assert!(cluster.open(cluster.options(1).dir("copy")).await.is_err());
                assert_eq!(cluster.propose("b").await, 2);
            }
        });
    }
}
