//! Nodes of other clusters and running copies, which all have the cluster's secret.

use std::fs;
use std::time::Duration;

use samestep_outbox::{Cluster, Error, Outbox};
use tokio::time::{sleep, timeout};

use crate::reach::expect_obstacle;
use crate::site::{SECRET, Site, block_on, copy, simulate};

/// Opens `directory` as node `id`, which listens where the others expect node `place`.
async fn open_at(site: &Site, directory: &str, id: u16, place: u16, founders: &[(u64, String)]) -> Outbox {
    let cluster = Cluster::new(id.into(), 7000 + place, SECRET).founders(founders.to_vec());
    Outbox::open_with(directory, site.options.clone().cluster(cluster)).await.unwrap()
}

/// The nodes 1 to 3, of which `moved` has the address of node `place`.
fn members_with(site: &Site, moved: u16, place: u16) -> Vec<(u64, String)> {
    let mut members = site.members(&[1, 2, 3]);
    members[usize::from(moved) - 1].1 = site.members(&[place]).remove(0).1;
    members
}

#[test]
fn no_cluster_takes_the_nodes_of_another() {
    simulate(|| {
        block_on(async {
            let mut site = Site::new();
            site.found().await;
            site.publish(1, &format!("{:40000}", "first")).await;
            site.start(&[4, 5], &[4, 5]).await;
            site.publish(4, "second").await;
            let mixed = site.members(&[1, 2, 3, 4, 5]);
            let refused = site.node(1).set_members(mixed.clone()).await;
            assert!(matches!(&refused, Err(Error::Unreachable { nodes }) if *nodes == [4, 5]), "{refused:?}");
            assert_eq!(site.node(1).metrics().await.unwrap().members.len(), 3);

            // Nodes that do not run become learners.
            site.stop(&[4, 5]).await;
            timeout(Duration::from_secs(3), site.node(1).set_members(mixed.clone())).await.unwrap_err();
            site.start(&[4, 5], &[]).await;
            timeout(Duration::from_secs(10), site.node(1).set_members(mixed)).await.unwrap_err();
            for (id, events) in [(1, "first"), (4, "second"), (5, "second")] {
                assert_eq!(site.delivered(id).await.unwrap(), events);
            }
        });
    });
}

#[test]
fn a_node_of_an_earlier_cluster_does_not_stop_a_new_one_with_its_ids() {
    simulate(|| {
        block_on(async {
            let mut site = Site::new();
            site.found().await;
            site.publish(1, "old").await;
            site.stop(&[1, 2]).await;
            let founders = members_with(&site, 3, 4);
            let mut nodes = Vec::new();
            for (directory, id, place) in [("a", 1, 1), ("b", 2, 2), ("c", 3, 4)] {
                nodes.push(open_at(&site, directory, id, place, &founders).await);
                sleep(Duration::from_secs(2)).await;
            }
            for node in &nodes {
                node.publish("orders", "new").await.unwrap();
            }
            expect_obstacle(site.node(3), "belongs to another cluster").await;
        });
    });
}

#[test]
fn an_old_survivor_keeps_no_empty_node_out_of_a_restored_cluster() {
    simulate(|| {
        block_on(async {
            let mut site = Site::new();
            site.found().await;
            site.publish(1, "a").await;
            site.node(1).backup("file").await.unwrap();
            site.stop(&[1, 2]).await;
            fs::remove_dir_all("1").and(fs::remove_dir_all("2")).unwrap();
            Outbox::restore("file", "1", site.options_of(1, &[1])).await.unwrap();
            site.start(&[1, 2], &[]).await;
            sleep(Duration::from_secs(2)).await;
            expect_obstacle(site.node(2), "node 3 knows this id with another directory").await;
            site.node(1).set_members(site.members(&[1, 2])).await.unwrap();
            assert_eq!(site.delivered(2).await.unwrap(), "a");
        });
    });
}

#[test]
fn a_copy_on_another_port_does_not_act_as_its_original() {
    simulate(|| {
        block_on(async {
            let mut site = Site::new();
            let [leader, _, follower] = site.found().await;
            site.stop(&[follower]).await;
            copy(follower.to_string(), "drill");
            // Like the clone of a virtual machine, it does not know that it is a copy.
            fs::remove_file("drill/anchor").unwrap();
            let drill = open_at(&site, "drill", follower, 9, &[]).await;
            for cause in ["Connection refused", "another process answers there"] {
                assert!(matches!(drill.publish("orders", "drill").await, Err(Error::Unavailable)));
                expect_obstacle(&drill, &format!("at 127.0.0.1:700{follower}: {cause}")).await;
                if cause == "Connection refused" {
                    site.start(&[follower], &[]).await;
                }
            }
            site.publish(follower, "a").await;
            assert_eq!(site.delivered(leader).await.unwrap(), "a");
        });
    });
}

#[test]
fn a_node_accepts_a_leader_that_has_moved_or_joined_in_its_absence() {
    async fn miss(has_moved: bool) {
        let mut site = Site::new();
        site.start(&[1, 2, 3, 4, 5], &[1, 2, 3, 4, 5]).await;
        site.publish(1, "a").await;
        sleep(Duration::from_secs(1)).await;
        site.stop(&[1, 2]).await;
        let (id, directory) = if has_moved { (2, "2") } else { (6, "6") };
        let leader = open_at(&site, directory, id, 6, &[]).await;
        let mut members = site.members(&[1, 3, 4, 5]);
        members.push((id.into(), site.members(&[6]).remove(0).1));
        site.node(3).set_members(members).await.unwrap();
        leader.publish("orders", "b").await.unwrap();
        // Only that node has a log with which it can win.
        site.stop(&[5]).await;
        leader.publish("orders", "c").await.unwrap();
        site.stop(&[3, 4]).await;
        site.start(&[1, 5], &[]).await;
        sleep(Duration::from_secs(10)).await;
        assert_eq!(site.delivered(1).await.unwrap(), "a b c");
    }
    simulate(|| block_on(miss(true)));
    simulate(|| block_on(miss(false)));
}

#[test]
fn founders_with_different_lists_refuse_each_other() {
    async fn found() {
        let mut site = Site::new();
        site.start(&[1], &[1, 2]).await;
        site.start(&[2], &[1, 2, 3]).await;
        assert!(matches!(site.delivered(1).await, Err(Error::Unavailable)));
        for id in [1, 2] {
            expect_obstacle(site.node(id), "has another list of founders").await;
        }
    }
    simulate(|| block_on(found()));
}
