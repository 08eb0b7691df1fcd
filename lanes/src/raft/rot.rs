//! Bit rot on a node's disk: the node must detect it, but cannot survive it.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use samestep_emission::{Change, ClientId, Fingerprint, OverflowPolicy, Target};
use samestep_lanes_emission::{TOKEN, expect};
use samestep_lanes_scenario::Scenario;
use samestep_memory_providers::{MemoryDisk, MemoryWorld};
use samestep_provider_traits::{File, OpenOptions, Providers, StorageProvider};
use samestep_replay_traits::{Event, LaneContext, LaneError, Transcript};

use super::node::Node;
use super::torn::settle;

/// Flips one bit in every byte of a node's snapshot, and in some bytes of its log, while the node is down.
/// `wal/bit-flips` flips every bit of a log.
pub(crate) const BIT_ROT_FULL: Scenario = Scenario {
    name: "emission/raft-bit-rot-full",
    about: "a flipped bit in any byte of a node's snapshot is detected; one in its log is detected, or gives an earlier outbox",
    run: |context, transcript| bit_rot(context, transcript, 1),
};

/// An eleventh of those bytes.
pub(crate) const BIT_ROT: Scenario = Scenario {
    name: "emission/raft-bit-rot",
    about: "a flipped bit in each 11th byte of a node's snapshot is detected; one in its log is detected, or gives an earlier outbox",
    run: |context, transcript| bit_rot(context, transcript, 11),
};

fn bit_rot(_: &LaneContext, transcript: &mut Transcript, stride: usize) -> Result<(), LaneError> {
    let world = MemoryWorld::new(1);
    let mut node = Node::open(&world, 1, 1, EVENTS / 2)?;
    let mut states = BTreeMap::new();
    settle(&world, &mut node, &mut states)?;
    let (fingerprint, stall) = (Fingerprint::new(3), OverflowPolicy::Suspend);

    node.core.propose_change(&Change::Subscribe { client: b"c", fingerprint, token: TOKEN, stall })?;
    settle(&world, &mut node, &mut states)?;
    for number in 1..=EVENTS {
        let payload = format!("event {number}");
        let target = Target::Topic(fingerprint);

        node.core.propose_change(&Change::Emit { target, origin: None, payload: payload.as_bytes() })?;
        settle(&world, &mut node, &mut states)?;
        if number == EVENTS / 2 {
            node.compact(&world)?;
            // The first snapshot must not return after the power cut.
            world.block_on(|providers| providers.storage().sync_dir("replica".as_ref()))?;
        }
    }
    let whole = pending(&node)?;
    drop(node);
    let disk = world.disk().after_power_cut();
    let mut has_snapshot = false;
    for (path, bytes) in files(&disk)? {
        let (mut refused, mut kept, mut shorter) = (0, 0, 0);
        let written = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
        let is_snapshot = path.to_string_lossy().contains("snapshot-");
        let step = stride * if is_snapshot { 1 } else { LOG_STEP_BYTES };
        for (at, byte) in bytes[..written].iter().enumerate().step_by(step) {
            match pending_after_corruption(&disk, &path, at as u64, byte ^ (1 << (at % 8)))? {
                None => refused += 1,
                Some(found) if found == whole => kept += 1,
                // The last frame may count as torn, because no later frame proves that it was durable.
                Some(found) if whole.starts_with(&found) => shorter += 1,
                Some(found) => {
                    let error = format!("{} at {at}: {found:?}, not {whole:?}", path.display());
                    return Err(LaneError::failed(error));
                }
            }
        }
        let event = Event::new("file").field("path", path.display()).field("bytes", written);
        let event = event.field("refused", refused).field("whole", kept);
        transcript.event(&event.field("without_the_last", shorter));
        if is_snapshot {
            has_snapshot = true;
            expect("rot in a snapshot that is refused", &refused, &written.div_ceil(step))?;
        }
    }
    expect("there is a snapshot", &has_snapshot, &true)
}

/// The pending events after a start from `disk` with `byte` at `at`. Returns `None` if the node does not start.
fn pending_after_corruption(
    disk: &MemoryDisk,
    path: &Path,
    at: u64,
    byte: u8,
) -> Result<Option<Vec<Vec<u8>>>, LaneError> {
    let world = MemoryWorld::with_disk(1, disk.after_power_cut());
    let path = path.to_owned();
    world.block_on(|providers| async move {
        let file = providers.storage().open(&path, OpenOptions::read_write()).await?;
        file.write_all_and_sync(vec![byte], at).await.0
    })?;
    let opened = Node::open(&world, 1, 1, EVENTS / 2);
    let Ok(mut node) = opened else { return Ok(None) };
    // A sole voter that may have lost entries first waits 100 ticks for the calls of later voters.
    if node.core.metrics().is_in_doubt {
        (0..100).for_each(|_| node.core.handle_tick());
    }
    settle(&world, &mut node, &mut BTreeMap::new())?;
    expect("it leads", &node.core.serves(), &true)?;
    Ok(Some(pending(&node)?))
}

/// The pending events.
fn pending(node: &Node) -> Result<Vec<Vec<u8>>, LaneError> {
    let outbox = node.core.outbox();
    let Some(id) = outbox.find(&ClientId::new("c")?, Fingerprint::new(3)) else { return Ok(Vec::new()) };
    let subscription =
        outbox.subscription(id).ok_or_else(|| LaneError::failed("the subscription is missing"))?;
    let events = (1..=EVENTS).filter_map(|seq| subscription.event(samestep_emission::Seq::new(seq)));
    Ok(events.map(|event| event.payload.to_vec()).collect())
}

/// Paths and contents of all files of the node, sorted by path.
fn files(disk: &MemoryDisk) -> Result<Vec<(PathBuf, Vec<u8>)>, LaneError> {
    let world = MemoryWorld::with_disk(1, disk.after_power_cut());
    let found = world.block_on(|providers| async move {
        let (storage, mut found) = (providers.storage().clone(), Vec::new());
        let mut dirs = vec![PathBuf::from("replica")];
        while let Some(dir) = dirs.pop() {
            for entry in storage.list(&dir).await? {
                let path = dir.join(entry.name);
                let Ok(file) = storage.open(&path, OpenOptions::read_only()).await else {
                    dirs.push(path);
                    continue;
                };
                let len = usize::try_from(file.metadata().await?.len).unwrap_or(0);
                let (read, bytes) = file.read_exact_at(vec![0; len], 0).await;
                read?;
                found.push((path, bytes));
            }
        }
        found.sort();
        Ok::<_, io::Error>(found)
    });
    Ok(found?)
}

const EVENTS: u64 = 8;
/// A prime number, so that all offsets of a frame are hit.
const LOG_STEP_BYTES: usize = 29;
