//! Nodes whose directories are emptied, restored or corrupt.

use std::fs;
use std::time::Duration;

use samestep_outbox::Error;
use tokio::time::{sleep, timeout};

use crate::site::{Site, block_on, copy, simulate};

fn back_up(id: u16) {
    copy(id.to_string(), format!("backup-{id}"));
}

fn restore(id: u16) {
    copy(format!("backup-{id}"), id.to_string());
}

/// A restore that the node cannot detect, like the rollback of a block device.
fn roll_back(id: u16) {
    restore(id);
    fs::remove_file(format!("{id}/anchor")).unwrap();
}

#[test]
fn an_empty_node_elects_no_leader_of_an_existing_cluster() {
    simulate(|| {
        block_on(async {
            let mut site = Site::new();
            site.start(&[1, 2], &[1]).await;
            site.node(1).set_members(site.members(&[1, 2])).await.unwrap();
            site.start(&[3], &[]).await;
            // Node 2 stops as soon as node 3 is a voter, before its next probe.
            site.node(1).set_members(site.members(&[1, 2, 3])).await.unwrap();
            site.stop(&[2]).await;
            site.publish(1, "a").await;
            site.stop(&[1, 3]).await;
            fs::remove_dir_all("3").unwrap();
            site.start(&[2, 3], &[]).await;
            assert!(matches!(site.delivered(2).await, Err(Error::Unavailable)));
            site.start(&[1], &[]).await;
            assert_eq!(site.delivered(2).await.unwrap(), "a");
        });
    });
}

#[test]
fn an_emptied_sole_founder_founds_no_second_cluster() {
    simulate(|| {
        block_on(async {
            let mut site = Site::new();
            site.start(&[1, 2, 3], &[1]).await;
            site.node(1).set_members(site.members(&[1, 2, 3])).await.unwrap();
            site.publish(2, "a").await;
            // It starts at different times between the probes of the others.
            for pause in [0, 130, 260, 390] {
                site.stop(&[1]).await;
                fs::remove_dir_all("1").unwrap();
                sleep(Duration::from_millis(pause)).await;
                site.start(&[1], &[1]).await;
                site.expect_stop(1, "another directory").await;
            }
        });
    });
}

#[test]
fn a_restored_node_waits_for_all_voters_and_loses_nothing() {
    simulate(|| {
        block_on(async {
            let mut site = Site::new();
            let [leader, behind, restored] = site.found().await;
            site.stop(&[behind, restored]).await;
            back_up(restored);
            site.start(&[restored], &[]).await;
            site.publish(restored, "a").await;
            site.stop(&[leader, restored]).await;
            restore(restored);
            site.start(&[behind], &[]).await;
            // A restart does not end the wait.
            for _ in 0..2 {
                site.start(&[restored], &[]).await;
                assert!(matches!(site.delivered(behind).await, Err(Error::Unavailable)));
                site.stop(&[restored]).await;
            }
            site.start(&[restored, leader], &[]).await;
            assert_eq!(site.delivered(restored).await.unwrap(), "a");
            site.stop(&[leader]).await;
            assert_eq!(site.delivered(behind).await.unwrap(), "a");
        });
    });
}

#[test]
fn a_restored_cluster_continues_from_its_newest_backup() {
    simulate(|| {
        block_on(async {
            let mut site = Site::new();
            site.found().await;
            for id in 1..=3 {
                site.publish(id, &id.to_string()).await;
                site.stop(&[id]).await;
                back_up(id);
                site.start(&[id], &[]).await;
            }
            site.stop(&[1, 2, 3]).await;
            (1..=3).for_each(restore);
            site.start(&[1, 2], &[]).await;
            assert!(matches!(site.delivered(1).await, Err(Error::Unavailable)));
            site.start(&[3], &[]).await;
            assert_eq!(site.delivered(1).await.unwrap(), "1 2 3");
        });
    });
}

#[test]
fn the_leader_stops_a_follower_that_was_rolled_back() {
    simulate(|| {
        block_on(async {
            let mut site = Site::new();
            let [leader, _, follower] = site.found().await;
            site.stop(&[follower]).await;
            back_up(follower);
            site.start(&[follower], &[]).await;
            site.publish(follower, "a").await;
            site.stop(&[follower]).await;
            roll_back(follower);
            site.start(&[follower], &[]).await;
            site.expect_stop(follower, "older than what it has acknowledged").await;
            assert_eq!(site.delivered(leader).await.unwrap(), "a");
        });
    });
}

/// Two nodes are rolled back and confirm `new`, after the third has applied `lost`. Large events cause snapshots.
async fn diverge(lost: &[usize], new: &[usize], cause: &str) {
    let mut site = Site::new();
    let [kept, first, second] = site.found().await;
    site.stop(&[first, second]).await;
    back_up(first);
    back_up(second);
    site.start(&[first, second], &[]).await;
    for width in lost {
        site.publish(kept, &format!("{:width$}", "lost")).await;
    }
    sleep(Duration::from_secs(1)).await;
    site.stop(&[kept, first, second]).await;
    roll_back(first);
    roll_back(second);
    site.start(&[first, second], &[]).await;
    for width in new {
        site.publish(first, &format!("{:width$}", "new")).await;
    }
    site.start(&[kept], &[]).await;
    site.expect_stop(kept, cause).await;
    assert_eq!(site.delivered(second).await.unwrap(), vec!["new"; new.len()].join(" "));
}

#[test]
fn a_node_with_other_records_stops() {
    simulate(|| block_on(diverge(&[1], &[1], "record 2 differs")));
}

#[test]
fn a_node_with_another_snapshot_stops() {
    simulate(|| block_on(diverge(&[20_000; 3], &[1], "it has applied Raft entry")));
}

#[test]
fn a_node_with_other_records_installs_no_snapshot() {
    simulate(|| block_on(diverge(&[1], &[20_000; 4], "record 2 differs")));
}

#[test]
fn a_node_with_the_same_entry_ids_but_another_state_stops() {
    simulate(|| {
        block_on(async {
            let mut site = Site::new();
            site.start(&[1, 2], &[1]).await;
            // Node 3 is absent, so node 2 stays a learner, and node 1 wins each election at once.
            timeout(Duration::from_secs(3), site.node(1).set_members(site.members(&[1, 2, 3])))
                .await
                .unwrap_err();
            site.stop(&[1, 2]).await;
            back_up(1);
            back_up(2);
            // Both histories have the same election and the same number of entries, and end in a snapshot.
            for payload in ["lost", "next"] {
                roll_back(1);
                roll_back(2);
                site.start(&[1, 2], &[]).await;
                site.publish(1, &format!("{payload:20000}")).await;
                sleep(Duration::from_secs(1)).await;
                site.stop(&[1, 2]).await;
                copy("2", payload);
            }
            copy("lost", "2");
            site.start(&[1, 2], &[]).await;
            site.expect_stop(2, "its state after Raft entry").await;
        });
    });
}

#[test]
fn the_advice_for_a_corrupt_node_is_its_replacement() {
    simulate(|| {
        block_on(async {
            let mut site = Site::new();
            site.start(&[1], &[1]).await;
            site.publish(1, &"a".repeat(20_000)).await;
            site.publish(1, "b").await;
            site.stop(&[1]).await;
            back_up(1);
            for part in ["snapshot", "events", "raft"] {
                restore(1);
                let path = format!("1/{part}");
                let files: Vec<_> = fs::read_dir(&path)
                    .map_or(vec![path.into()], |all| all.map(|it| it.unwrap().path()).collect());
                for file in files {
                    fs::write(file, [1; 9000]).unwrap();
                }
                let error = site.open(1, &[]).await.unwrap_err().to_string();
                assert!(error.ends_with("replace this node under a new id"), "{error}");
            }
        });
    });
}

#[test]
fn a_leader_that_was_rolled_back_does_not_resume_its_term() {
    simulate(|| {
        block_on(async {
            let mut site = Site::new();
            let [leader, follower, _] = site.found().await;
            back_up(leader);
            site.publish(follower, "a").await;
            site.stop(&[leader]).await;
            roll_back(leader);
            site.start(&[leader], &[]).await;
            site.publish(leader, "b").await;
            for id in 1..=3 {
                assert_eq!(site.delivered(id).await.unwrap(), "a b");
            }
        });
    });
}

#[test]
fn emptied_founders_wait_for_the_node_with_the_events() {
    simulate(|| {
        block_on(async {
            let mut site = Site::new();
            site.found().await;
            site.publish(3, "a").await;
            site.stop(&[1, 2, 3]).await;
            fs::remove_dir_all("1").and(fs::remove_dir_all("2")).unwrap();
            site.start(&[1, 2], &[1, 2, 3]).await;
            assert!(matches!(site.delivered(1).await, Err(Error::Unavailable)));
            site.start(&[3], &[1, 2, 3]).await;
            site.expect_stop(1, "another directory").await;
        });
    });
}

#[test]
fn a_copy_of_a_running_node_is_recognized_over_its_own_files() {
    simulate(|| {
        block_on(async {
            let mut site = Site::new();
            let [leader, behind, restored] = site.found().await;
            site.stop(&[behind]).await;
            sleep(Duration::from_secs(3)).await;
            back_up(restored);
            site.publish(restored, "a").await;
            sleep(Duration::from_secs(3)).await;
            // As after a kill, the anchor is that of the running node.
            fs::hard_link(format!("{restored}/anchor"), "anchor").unwrap();
            site.stop(&[leader, restored]).await;
            fs::rename("anchor", format!("{restored}/anchor")).unwrap();
            for log in ["events", "raft"] {
                for entry in fs::read_dir(format!("{restored}/{log}")).unwrap() {
                    fs::remove_file(entry.unwrap().path()).unwrap();
                }
                for entry in fs::read_dir(format!("backup-{restored}/{log}")).unwrap().map(Result::unwrap) {
                    fs::rename(entry.path(), format!("{restored}/{log}/{}", entry.file_name().display()))
                        .unwrap();
                }
            }
            site.start(&[behind, restored], &[]).await;
            assert!(matches!(site.delivered(behind).await, Err(Error::Unavailable)));
            site.start(&[leader], &[]).await;
            assert_eq!(site.delivered(restored).await.unwrap(), "a");
        });
    });
}
