//! States of earlier releases, whose machines did not have to declare unordered bytes.

use std::cell::Cell;
use std::convert::identity;

use samestep_memory_providers::MemoryWorld;
use samestep_replica::{Events, Machine, Replica};

use crate::cluster::{Cluster, World};
use crate::golden::preload;

/// Each new machine writes a command of two bytes in another order, like a hash map. If `JOINS_PARTS`, it also
/// joins its parts.
struct Loose<const IS_DECLARED: bool, const JOINS_PARTS: bool = false> {
    commands: Vec<Vec<u8>>,
    is_reversed: bool,
}

thread_local!(static IS_REVERSED: Cell<bool> = const { Cell::new(false) });

impl<const IS_DECLARED: bool, const JOINS_PARTS: bool> Default for Loose<IS_DECLARED, JOINS_PARTS> {
    fn default() -> Self {
        Self { commands: Vec::new(), is_reversed: IS_REVERSED.replace(!IS_REVERSED.get()) }
    }
}

impl<const IS_DECLARED: bool, const JOINS_PARTS: bool> Machine for Loose<IS_DECLARED, JOINS_PARTS> {
    type Reply = ();

    const HAS_UNORDERED_BYTES: bool = IS_DECLARED;

    fn apply(&mut self, command: &[u8], _: &mut Events) {
        self.commands.push(command.to_vec());
    }

    fn snapshot(&self) -> Box<dyn Iterator<Item = Vec<u8>>> {
        let mut parts = self.commands.clone();
        parts.iter_mut().filter(|_| self.is_reversed).for_each(|part| part.reverse());
        Box::new(if JOINS_PARTS { vec![parts.concat()] } else { parts }.into_iter())
    }

    fn restore(&mut self, part: &[u8]) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        let mut command = part.to_vec();
        command.sort_unstable();
        self.commands.push(command);
        Ok(())
    }
}

fn with_directory(version: &str, test: impl AsyncFnOnce(&Cluster)) {
    MemoryWorld::new(1).block_on(async |world| {
        preload(&world, version).await;
        test(&Cluster::new(world, 1, identity)).await;
    });
}

/// Opens node 1, and waits for a read. Returns the text of an error.
async fn open<M: Machine>(cluster: &Cluster) -> Result<Replica<M, World>, String> {
    cluster.sleep(1).await;
    let node = Replica::open(cluster.world.clone(), cluster.options(1))
        .await
        .map_err(|error| format!("{error:?}"))?;
    match node.read(|_| ()).await {
        Ok(()) => Ok(node),
        Err(_) => Err(format!("{:?}", node.stopped().await)),
    }
}

#[test]
fn unordered_bytes_in_a_snapshot_stop_the_first_start_and_the_declaration_fixes_it() {
    with_directory("v2", async |cluster| {
        let error = Replica::<Loose<false, true>, _>::open(cluster.world.clone(), cluster.options(1))
            .await
            .unwrap_err();
        assert!(format!("{error:?}").contains(DECLARATION), "{error:?}");
        open::<Loose<true, true>>(cluster).await.unwrap();
    });
}

#[test]
fn unordered_bytes_that_appear_later_stop_no_running_node_of_an_older_cluster() {
    with_directory("v2", async |cluster| {
        let node = open::<Loose<false>>(cluster).await.unwrap();
        for _ in 0..4 {
            node.propose("xy").await.unwrap();
        }
        cluster.sleep(100).await;
        assert!(cluster.world.has_warned(DECLARATION));
        node.close().await.unwrap();
        assert!(open::<Loose<false>>(cluster).await.unwrap_err().contains(DECLARATION));
        open::<Loose<true>>(cluster).await.unwrap();
    });
}

#[test]
fn unordered_bytes_stop_a_new_cluster_in_its_first_commands() {
    MemoryWorld::new(1).block_on(async |world| {
        let node = open::<Loose<false>>(&Cluster::new(world, 1, identity)).await.unwrap();
        assert!(node.propose("xy").await.and(node.propose("xy").await).is_err());
        assert!(format!("{:?}", node.stopped().await).contains(DECLARATION));
    });
}

const DECLARATION: &str = "const HAS_UNORDERED_BYTES: bool = true;";
