//! Followers that lag, and restarts.

use samestep_memory_providers::MemoryWorld;
use samestep_provider_traits::{File, OpenOptions, Providers, StorageProvider};
use samestep_replica::{CallError, Error, Events, Machine, Options, Replica};

use crate::cluster::{Cluster, run};

/// Ten commands of 100,000 bytes make a snapshot due.
fn short_log(options: Options) -> Options {
    options.snapshot_bytes(1_000_000)
}

#[test]
fn only_a_follower_that_lags_far_needs_a_snapshot() {
    for (missed, installed) in [(15, 0), (35, 1)] {
        run(3, short_log, async |cluster| {
            let follower = cluster.follower().await;
            cluster.propose("a").await;
            cluster.len(follower).await;
            cluster.kill(follower).await;
            // The leader keeps a longer log for a follower that answers.
            cluster.sleep(1000).await;
            for number in 0..missed {
                cluster.propose(vec![number; 100_000]).await;
            }
            // The leader keeps the covered entries across a restart, and reads them from its disk.
            let others: Vec<u64> = cluster.nodes.keys().copied().collect();
            for id in others {
                assert!(cluster.len(id).await > 0 && cluster.nodes[&id].metrics().snapshots_made > 0);
                cluster.sleep(100).await;
                cluster.kill(id).await;
                cluster.start(id).await;
            }
            let node = cluster.start(follower).await;
            assert_eq!(cluster.len(follower).await, 1 + usize::from(missed));
            assert_eq!(node.metrics().snapshots_installed, installed);
            let is_equal = |number: u8, command: &[u8]| command == vec![number; 100_000];
            assert_eq!(
                node.read(|list| (0..).zip(&list.0[1..]).all(|(at, command)| is_equal(at, command))).await,
                Ok(true)
            );
        });
    }
}

#[test]
fn a_leader_replaces_a_missing_or_corrupt_snapshot_from_memory() {
    for is_missing in [true, false] {
        run(
            3,
            |options| options.snapshot_bytes(1000),
            async |cluster| {
                let follower = cluster.follower().await;
                cluster.kill(follower).await;
                cluster.sleep(1000).await;
                for _ in 0..40 {
                    cluster.propose("a").await;
                }
                cluster.sleep(500).await;
                let leader = cluster.leader().await;
                let path =
                    format!("node-{leader}/snapshot-{:020}", cluster.nodes[&leader].metrics().snapshot_index);
                if is_missing {
                    cluster.world.storage().remove(path.as_ref()).await.unwrap();
                } else {
                    let mut bytes = cluster.read_file(&path).await;
                    bytes[60] ^= 1;
                    cluster.write_file(&path, bytes).await;
                }
                cluster.start(follower).await;
                assert_eq!(cluster.len(follower).await, 40);
                assert!(
                    cluster.leader().await == leader && cluster.world.has_warned("writes a new snapshot")
                );
            },
        );
    }
}

#[test]
fn a_node_whose_snapshot_has_vanished_can_restart() {
    for is_closed in [false, true] {
        run(1, short_log, async |cluster| {
            cluster.propose("a").await;
            cluster.world.storage().remove(format!("node-1/snapshot-{:020}", 1).as_ref()).await.unwrap();
            if is_closed {
                cluster.nodes.remove(&1).unwrap().close().await.unwrap();
            } else {
                cluster.sleep(6000).await;
                cluster.kill(1).await;
            }
            cluster.start(1).await;
            assert_eq!(cluster.len(1).await, 1);
        });
    }
}

#[test]
fn a_part_may_be_longer_than_a_block() {
    run(1, short_log, async |cluster| {
        let command: Vec<u8> = (0..=250).cycle().take(1_100_000).collect();
        cluster.propose(&command).await;
        cluster.sleep(100).await;
        assert_eq!(cluster.nodes[&1].metrics().snapshots_made, 1);
        cluster.kill(1).await;
        assert_eq!(cluster.start(1).await.read(|list| *list.0[0] == command).await, Ok(true));
    });
}

#[test]
fn a_truncated_snapshot_does_not_open() {
    run(1, short_log, async |cluster| {
        for _ in 0..10 {
            cluster.propose(vec![7; 100_000]).await;
        }
        cluster.sleep(100).await;
        let path = format!("node-1/snapshot-{:020}", cluster.nodes[&1].metrics().snapshot_index);
        cluster.kill(1).await;
        let file = cluster.world.storage().open(path.as_ref(), OpenOptions::read_write()).await.unwrap();
        let len = file.metadata().await.unwrap().len;
        for kept in [len - 1, len - 8, len / 2, 0] {
            file.set_len(kept).await.unwrap();
            let error = cluster.open(cluster.options(1)).await.unwrap_err();
            let Error::Storage { path: named, source } = &error else { panic!("{error}") };
            assert!(named.to_str() == Some(&path) && source.to_string().contains("corrupt"), "{source}");
        }
    });
}

/// Its default has an element, so a restore brings that back after its removal.
struct Seeded(Vec<u8>);

impl Default for Seeded {
    fn default() -> Self {
        Self(vec![1])
    }
}

impl Machine for Seeded {
    type Reply = ();

    fn apply(&mut self, _: &[u8], _: &mut Events) {
        self.0.clear();
    }

    fn snapshot(&self) -> Box<dyn Iterator<Item = Vec<u8>>> {
        Box::new([self.0.clone()].into_iter())
    }

    fn restore(&mut self, part: &[u8]) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        if self.0 != part {
            self.0.extend(part);
        }
        Ok(())
    }
}

#[test]
fn a_machine_that_does_not_restore_its_snapshot_stops_at_its_first_command() {
    MemoryWorld::new(1).block_on(async |world| {
        let cluster = Cluster::new(world.clone(), 1, short_log);
        let node = Replica::<Seeded, _>::open(world, cluster.options(1)).await.unwrap();
        cluster.sleep(1000).await;
        assert_eq!(node.propose("clear").await, Err(CallError::Unknown));
        assert!(matches!(node.stopped().await, Error::Machine { .. }));
    });
}
