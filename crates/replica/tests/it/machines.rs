//! The time and the version that a machine sees, and machines that differ.

use std::cell::Cell;
use std::collections::VecDeque;
use std::convert::identity;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use samestep_memory_providers::MemoryWorld;
use samestep_provider_traits::{Providers, RandomProvider, SeededRandom, TimeProvider};
use samestep_replica::{Error, Events, Machine, Replica};

use crate::cluster::{Cluster, World, address};

/// Each command takes a lease of a second. `STEP` is added to the count, which differs between wrong machines.
#[derive(Default)]
struct Leases<const VERSION: u32, const STEP: u64 = 1> {
    ends: VecDeque<SystemTime>,
    count: u64,
}

thread_local!(static SNAPSHOTS: Cell<usize> = const { Cell::new(0) });

impl<const VERSION: u32, const STEP: u64> Machine for Leases<VERSION, STEP> {
    type Reply = (SystemTime, u32);

    const VERSION: u32 = VERSION;
    const HAS_UNORDERED_BYTES: bool = true;

    fn apply(&mut self, _: &[u8], events: &mut Events) -> Self::Reply {
        self.ends.push_back(events.time() + Duration::from_secs(1));
        self.count += STEP;
        (events.time(), events.version())
    }

    /// The order of the leases changes with each call, like that of a hash map.
    fn snapshot(&self) -> Box<dyn Iterator<Item = Vec<u8>>> {
        let millis =
            |end: &SystemTime| end.duration_since(UNIX_EPOCH).unwrap().as_millis().try_into().unwrap();
        let mut ends: Vec<u64> = self.ends.iter().map(millis).collect();
        ends.rotate_left(SNAPSHOTS.replace(SNAPSHOTS.get() + 1) % self.ends.len().max(1));
        Box::new([[self.count].into_iter().chain(ends).flat_map(u64::to_le_bytes).collect()].into_iter())
    }

    fn restore(&mut self, part: &[u8]) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        let mut numbers = part.as_chunks().0.iter().map(|number| u64::from_le_bytes(*number));
        self.count = numbers.next().ok_or("no count")?;
        self.ends = numbers.map(|millis| UNIX_EPOCH + Duration::from_millis(millis)).collect();
        self.ends.make_contiguous().sort();
        Ok(())
    }

    fn deadline(&self) -> Option<SystemTime> {
        self.ends.front().copied()
    }

    fn expire(&mut self, events: &mut Events) {
        self.ends.pop_front();
        events.emit("expired", "");
    }
}

async fn open<M: Machine>(cluster: &Cluster, id: u64) -> Result<Replica<M, World>, Error> {
    cluster.sleep(1).await;
    Replica::open(cluster.world.clone(), cluster.options(id)).await
}

fn with_founders(test: impl AsyncFnOnce(&Cluster)) {
    MemoryWorld::new(1).block_on(async |world| {
        let cluster = Cluster::new(world.clone(), 3, identity);
        world.time().timeout(Duration::from_secs(300), test(&cluster)).await.unwrap();
    });
}

#[test]
fn leases_expire_on_time_and_a_changing_order_stops_no_node() {
    with_founders(async |cluster| {
        let mut nodes = Vec::new();
        for id in 1..=3 {
            nodes.push(open::<Leases<0>>(cluster, id).await.unwrap());
        }
        let ((), mut follower) = nodes[1].follow("expired", |_| ()).await.unwrap();
        for node in nodes.iter().cycle().take(6) {
            let mut ends = Vec::new();
            for _ in 0..3 {
                ends.push(node.propose("").await.unwrap().0 + Duration::from_secs(1));
                cluster.sleep(200).await;
            }
            for end in ends {
                follower.next().await.unwrap();
                assert!(
                    cluster.world.time().wall_clock().duration_since(end).unwrap()
                        < Duration::from_millis(100)
                );
            }
        }
        cluster.sleep(20_000).await;
        for node in &nodes {
            assert_eq!(node.read(|leases| (leases.count, leases.ends.len())).await, Ok((18, 0)));
        }
    });
}

#[test]
fn the_version_rises_with_the_last_member_and_then_stops_an_old_node() {
    with_founders(async |cluster| {
        let (new, _other) =
            (open::<Leases<2>>(cluster, 1).await.unwrap(), open::<Leases<3>>(cluster, 2).await);
        let old = open::<Leases<1>>(cluster, 3).await.unwrap();
        assert_eq!(new.propose("").await.unwrap().1, 1);
        old.close().await.unwrap();
        cluster.sleep(5000).await;
        assert_eq!(new.propose("").await.unwrap().1, 1);
        let upgraded = open::<Leases<2>>(cluster, 3).await.unwrap();
        cluster.sleep(2000).await;
        assert_eq!(upgraded.propose("").await.unwrap().1, 2);
        upgraded.close().await.unwrap();
        let error = open::<Leases<1>>(cluster, 3).await.unwrap().stopped().await;
        assert!(matches!(error, Error::Outdated { version: 1, needed: 2 }), "{error}");
    });
}

/// The wrong node is the first leader.
#[test]
fn a_node_outside_the_majority_stops_for_good() {
    with_founders(async |cluster| {
        let wrong = open::<Leases<0, 2>>(cluster, 1).await.unwrap();
        let others = [open::<Leases<0>>(cluster, 2).await.unwrap(), open(cluster, 3).await.unwrap()];
        wrong.propose("").await.unwrap();
        assert!(matches!(wrong.stopped().await, Error::Diverged { id: 1, .. }));
        drop(wrong);
        assert!(matches!(open::<Leases<0>>(cluster, 1).await, Err(Error::Diverged { id: 1, .. })));
        cluster.sleep(10_000).await;
        for node in &others {
            assert_eq!(node.read(|leases| leases.count).await, Ok(1));
        }
    });
}

/// Each command appends its two letters. The wrong machine swaps them, and the loose one cuts them into parts of a changing
/// order.
#[derive(Default)]
struct Letters<const IS_WRONG: bool, const IS_LOOSE: bool>(Vec<[u8; 2]>);

impl<const IS_WRONG: bool, const IS_LOOSE: bool> Machine for Letters<IS_WRONG, IS_LOOSE> {
    type Reply = ();

    const HAS_UNORDERED_BYTES: bool = IS_LOOSE;

    fn apply(&mut self, command: &[u8], _: &mut Events) {
        self.0.extend([[0, command[usize::from(IS_WRONG)]], [1, command[usize::from(!IS_WRONG)]]]);
    }

    fn snapshot(&self) -> Box<dyn Iterator<Item = Vec<u8>>> {
        let mut pairs = self.0.clone();
        if IS_LOOSE {
            SeededRandom::new(SNAPSHOTS.replace(SNAPSHOTS.get() + 1) as u64).shuffle(&mut pairs);
        }
        Box::new(pairs.chunks(1 + usize::from(IS_LOOSE)).map(<[_]>::concat).collect::<Vec<_>>().into_iter())
    }

    fn restore(&mut self, part: &[u8]) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        self.0.extend(part.as_chunks::<2>().0);
        Ok(())
    }
}

#[test]
fn swapped_values_in_a_large_state_stop_a_node_until_it_declares_unordered_bytes() {
    with_founders(async |cluster| {
        let wrong = open::<Letters<true, false>>(cluster, 1).await.unwrap();
        let _others = [open::<Letters<false, false>>(cluster, 2).await, open(cluster, 3).await];
        futures_util::future::join_all((0..400).map(|_| wrong.propose("aa"))).await;
        wrong.propose("ab").await.unwrap();
        let error = wrong.stopped().await;
        assert!(matches!(error, Error::Diverged { id: 1, .. }));
        assert!(error.to_string().contains("HAS_UNORDERED_BYTES"));
        drop(wrong);
        assert!(matches!(open::<Letters<true, false>>(cluster, 1).await, Err(Error::Diverged { .. })));
        let declared = open::<Letters<true, true>>(cluster, 1).await.unwrap();
        cluster.sleep(10_000).await;
        assert_eq!(declared.read(|letters| letters.0.len()).await, Ok(802));
    });
}

/// It restores each part with its bytes in descending order.
#[derive(Default)]
struct Misread(Letters<false, false>);

impl Machine for Misread {
    type Reply = ();

    fn apply(&mut self, _: &[u8], _: &mut Events) {}

    fn snapshot(&self) -> Box<dyn Iterator<Item = Vec<u8>>> {
        self.0.snapshot()
    }

    fn restore(&mut self, part: &[u8]) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        self.0.restore(&[part[0].max(part[1]), part[0].min(part[1])])
    }
}

#[test]
fn a_restarted_node_and_a_learner_are_compared_without_a_write() {
    with_founders(async |cluster| {
        let mut nodes = Vec::new();
        for id in 1..=3 {
            nodes.push(open::<Letters<false, false>>(cluster, id).await.unwrap());
        }
        nodes[0].propose("ab").await.unwrap();
        let learner = open::<Misread>(cluster, 4).await.unwrap();
        let refusal = nodes[0].add_member(4, &address(4)).await.unwrap_err();
        assert!(refusal.to_string().contains("gets no vote"), "{refusal}");
        assert!(matches!(learner.stopped().await, Error::Diverged { id: 4, .. }));
        assert!(!nodes[0].metrics().members[3].is_voter);
        // Only the first of the earlier checks that a node replays gets a hash.
        for _ in 0..10 {
            nodes[0].propose("aa").await.unwrap();
            cluster.sleep(6000).await;
        }
        assert_eq!(nodes[0].metrics().leader, Some(1));
        nodes.pop().unwrap().close().await.unwrap();
        let restarted = open::<Letters<true, false>>(cluster, 3).await.unwrap();
        assert!(matches!(restarted.stopped().await, Error::Diverged { id: 3, .. }));
    });
}

#[test]
fn a_leader_with_a_wrong_clock_ends_no_lease_and_is_named() {
    with_founders(async |cluster| {
        let mut ahead = cluster.world.clone();
        ahead.clock_lead = Duration::from_secs(86_400);
        let wrong = Replica::<Leases<0>, _>::open(ahead, cluster.options(1)).await.unwrap();
        let _others = [open::<Leases<0>>(cluster, 2).await, open(cluster, 3).await];
        let (time, _) = wrong.propose("").await.unwrap();
        assert_eq!(wrong.metrics().leader, Some(1));
        assert!(cluster.world.wall_clock().duration_since(time).unwrap() < Duration::from_secs(1));
        cluster.sleep(3000).await;
        assert!(cluster.world.has_warned("the clock of node 1 86400 s ahead"));
    });
}

#[test]
fn no_read_returns_a_lease_that_has_ended() {
    with_founders(async |cluster| {
        let mut nodes = Vec::new();
        for id in 1..=3 {
            nodes.push(open::<Leases<0>>(cluster, id).await.unwrap());
        }
        for node in nodes.iter().cycle().take(6) {
            node.propose("").await.unwrap();
            cluster.sleep(1001).await;
            assert_eq!(node.read(|leases| leases.ends.len()).await, Ok(0));
        }
        nodes[0].propose("").await.unwrap();
        nodes.clear();
        cluster.sleep(1000).await;
        for id in 1..=3 {
            nodes.push(open(cluster, id).await.unwrap());
        }
        assert_eq!(nodes[2].read(|leases| leases.ends.len()).await, Ok(0));
    });
}

/// Its deadline has always passed. Each call of `expire` removes one of `.0`, until none is left.
#[derive(Default)]
struct Backlog(Option<u16>);

thread_local!(static EXPIRIES: Cell<u32> = const { Cell::new(0) });

impl Machine for Backlog {
    type Reply = ();

    fn apply(&mut self, _: &[u8], _: &mut Events) {
        self.0 = Some(5000);
    }

    fn snapshot(&self) -> Box<dyn Iterator<Item = Vec<u8>>> {
        Box::new(self.0.into_iter().map(|left| left.to_le_bytes().to_vec()))
    }

    fn restore(&mut self, part: &[u8]) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        self.0 = Some(u16::from_le_bytes(part.try_into()?));
        Ok(())
    }

    fn deadline(&self) -> Option<SystemTime> {
        self.0.map(|_| UNIX_EPOCH)
    }

    fn expire(&mut self, _: &mut Events) {
        EXPIRIES.set(EXPIRIES.get() + 1);
        self.0 = self.0.map(|left| left.saturating_sub(1));
    }
}

#[test]
fn expire_is_repeated_only_while_it_changes_the_state() {
    MemoryWorld::new(1).block_on(async |world| {
        let cluster = Cluster::new(world, 1, identity);
        let node = open::<Backlog>(&cluster, 1).await.unwrap();
        node.propose("").await.unwrap();
        cluster.sleep(2).await;
        assert_eq!(node.read(|backlog| backlog.0).await, Ok(Some(0)));
        cluster.sleep(100).await;
        assert!(EXPIRIES.get() < 30_000 && cluster.world.has_warned("`expire` changes nothing"));
    });
}

#[test]
fn a_hash_map_across_parts_stops_no_node() {
    with_founders(async |cluster| {
        let mut nodes = Vec::new();
        for id in 1..=3 {
            nodes.push(open::<Letters<false, true>>(cluster, id).await.unwrap());
        }
        for command in ["ab", "cd", "ef", "gh"] {
            nodes[0].propose(command).await.unwrap();
            cluster.sleep(6000).await;
        }
        for node in &nodes {
            assert_eq!(node.read(|letters| letters.0.len()).await, Ok(8));
        }
    });
}

#[test]
fn recovering_founders_find_each_other() {
    with_founders(async |cluster| {
        for id in [2, 3] {
            drop(open::<Leases<0>>(cluster, id).await.unwrap());
            cluster.write_file(format!("node-{id}/mark"), Vec::new()).await;
        }
        let mut nodes = Vec::new();
        for id in 1..=3 {
            nodes.push(open::<Leases<0>>(cluster, id).await.unwrap());
        }
        assert!(nodes[2].metrics().is_in_doubt);
        cluster.sleep(5000).await;
        assert!(nodes[2].propose("").await.is_ok());
    });
}
