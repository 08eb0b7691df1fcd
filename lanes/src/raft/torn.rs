//! A node whose last segment is cut at every byte.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use samestep_emission::{
    Change, ClientId, Epoch, Fingerprint, Origin, OverflowPolicy, ProducerId, Subscription, Target, Tick,
};
use samestep_lanes_emission::{Client, TOKEN, deliver_due, expect};
use samestep_lanes_scenario::Scenario;
use samestep_memory_providers::{MemoryDisk, MemoryWorld};
use samestep_provider_traits::{File, OpenOptions, Providers, StorageProvider};
use samestep_replay_traits::{Event, LaneContext, LaneError, Transcript};
use samestep_wal::FileName;

use super::node::Node;

/// Restarts one node from its disk, with the tail missing from each byte on.
pub(crate) const TORN_TAIL_FULL: Scenario = Scenario {
    name: "emission/raft-torn-tail-full",
    about: "a node restarts with its last segment cut at every byte: the log is refused, or gives an earlier outbox",
    run: |context, transcript| torn_tail(context, transcript, 1),
};

/// The same from each 23rd byte on.
pub(crate) const TORN_TAIL: Scenario = Scenario {
    name: "emission/raft-torn-tail",
    about: "a node restarts with its last segment cut at each 23rd byte: the log is refused, or gives an earlier outbox",
    run: |context, transcript| torn_tail(context, transcript, 23),
};

fn torn_tail(_: &LaneContext, transcript: &mut Transcript, step: u64) -> Result<(), LaneError> {
    let world = MemoryWorld::new(1);
    let mut node = Node::open(&world, 1, 1, 1000)?;
    let mut states = BTreeMap::new();
    let client_id = ClientId::new("c")?;
    let fingerprint = Fingerprint::new(3);
    settle(&world, &mut node, &mut states)?;
    let stall = OverflowPolicy::Suspend;

    node.core.propose_change(&Change::Subscribe { client: b"c", fingerprint, token: TOKEN, stall })?;
    settle(&world, &mut node, &mut states)?;
    let id = node
        .core
        .outbox()
        .find(&client_id, fingerprint)
        .ok_or_else(|| LaneError::failed("not subscribed"))?;
    // The client got the first two events from another node.
    let mut client = Client::new(id, "c")?.claiming(1, 2);
    for number in 1..=5 {
        let origin = Some(Origin { producer: ProducerId::new(1), number });
        let payload = format!("event {number}");
        node.core.propose_change(&Change::Emit {
            target: Target::Subscription(id),
            origin,
            payload: payload.as_bytes(),
        })?;
        settle(&world, &mut node, &mut states)?;
        if number == 3 {
            node.core.propose_change(&Change::Acknowledge {
                subscription: id,
                through: samestep_emission::Seq::new(2),
            })?;
            settle(&world, &mut node, &mut states)?;
        }
    }
    if let Some((relay, outbox)) = node.relay() {
        client.connect(relay, outbox, Tick::new(0))?;
        deliver_due(relay, outbox, Tick::new(0), |delivery| {
            client.receive(delivery);
        })?;
    }
    expect("processed", &client.processed.len(), &3)?;
    let last_epoch = node.core.outbox().leader_epoch().epoch;
    drop(node);
    let disk = world.disk().after_power_cut();
    let (path, bytes) = last_segment(&disk)?;
    let written = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last as u64 + 1);
    let mut runs = Runs::default();
    for cut in (0..=written).filter(|cut| cut.is_multiple_of(step) || *cut == written) {
        // The byte is zero already, so the next cut gives the same image.
        if cut < written && bytes[usize::try_from(cut)?] == 0 {
            continue;
        }
        let outcome = restart(&disk, &path, cut, &states, &client, last_epoch)?;
        if cut == written {
            expect(
                "nothing is cut",
                &outcome,
                &Outcome::Has { applied: *states.keys().next_back().unwrap_or(&0) },
            )?;
        }
        runs.add(cut, outcome, transcript);
    }
    runs.end(transcript);
    Ok(())
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    /// The log reports corruption.
    Refused,
    /// The node continues from this entry.
    Has { applied: u64 },
}

/// Starts a node from a copy of `disk` whose last segment is zero from `cut` on.
fn restart(
    disk: &MemoryDisk,
    path: &Path,
    cut: u64,
    states: &BTreeMap<u64, Vec<u8>>,
    client: &Client,
    last_epoch: Epoch,
) -> Result<Outcome, LaneError> {
    let world = MemoryWorld::with_disk(1, disk.after_power_cut());
    let path = path.to_owned();
    world.block_on(|providers| async move {
        let file = providers.storage().open(&path, OpenOptions::read_write()).await?;
        let len = file.metadata().await?.len;
        let zeros = vec![0; usize::try_from(len - cut).unwrap_or(0)];
        let (written, _) = file.write_all_and_sync(zeros, cut).await;
        written
    })?;
    let Ok(mut node) = Node::open(&world, 1, 1, 1000) else {
        return Ok(Outcome::Refused);
    };
    // Committed entries are applied at once, the others after the election. Each state on the way must be an earlier
    // one.
    let mut applied = 0;
    for _ in 0..40 {
        node.core.handle_tick();
        node.persist(&world)?;
        while node.core.apply_next()? {
            let index = node.core.outbox().applied();
            if node.core.outbox().leader_epoch().epoch > last_epoch {
                break;
            }
            if let Some(state) = states.get(&index.get()) {
                // The election adds an entry of Raft, and then the new epoch.
                if node.core.outbox().snapshot() == *state {
                    applied = index.get();
                }
            }
        }
        if node.core.serves() {
            break;
        }
    }
    expect("it leads", &node.core.serves(), &true)?;
    // The client must get the right answer for every state, so that no event is confused with another.
    let answer = node.core.outbox().reconnect(&client.receiver.request());
    let emitted =
        node.core.outbox().subscription(client.receiver.request().subscription).map(Subscription::emitted);
    let is_right = match emitted {
        None => answer == samestep_emission::Answer::NotFound,
        Some(emitted) if emitted < client.receiver.position().seq => {
            matches!(answer, samestep_emission::Answer::Invalid { .. })
        }
        Some(_) => matches!(answer, samestep_emission::Answer::Ok { .. }),
    };
    expect("the answer", &is_right, &true)?;
    Ok(Outcome::Has { applied })
}

/// Runs ticks until nothing changes, and stores the state after each entry.
pub(super) fn settle(
    world: &MemoryWorld,
    node: &mut Node,
    states: &mut BTreeMap<u64, Vec<u8>>,
) -> Result<(), LaneError> {
    for _ in 0..3 {
        node.core.handle_tick();
        node.persist(world)?;
        while node.core.apply_next()? {
            states.insert(node.core.outbox().applied().get(), node.core.outbox().snapshot());
        }
    }
    Ok(())
}

/// The newest segment of the node's log, and its bytes.
fn last_segment(disk: &MemoryDisk) -> Result<(PathBuf, Vec<u8>), LaneError> {
    let world = MemoryWorld::with_disk(1, disk.after_power_cut());
    let found = world.block_on(|providers| async move {
        let storage = providers.storage().clone();
        let mut newest = None;
        let dir = Path::new("replica/log");
        for file in storage.list(dir).await? {
            if let Some(name @ FileName::Segment(_)) = FileName::parse(&file.name.to_string_lossy()) {
                newest = newest.max(Some((name, dir.join(file.name))));
            }
        }
        let Some((_, path)) = newest else { return Ok(None) };
        let file = storage.open(&path, OpenOptions::read_only()).await?;
        let len = file.metadata().await?.len;
        let (read, bytes) = file.read_exact_at(vec![0; usize::try_from(len).unwrap_or(0)], 0).await;
        read?;
        Ok::<_, std::io::Error>(Some((path, bytes)))
    })?;
    found.ok_or_else(|| LaneError::failed("the log has no segment"))
}

/// Merges neighbouring cuts with the same outcome into one line.
#[derive(Default)]
struct Runs {
    current: Option<(u64, u64, Outcome)>,
}

impl Runs {
    fn add(&mut self, cut: u64, outcome: Outcome, transcript: &mut Transcript) {
        match &mut self.current {
            Some((_, last, same)) if *same == outcome => *last = cut,
            _ => {
                self.end(transcript);
                self.current = Some((cut, cut, outcome));
            }
        }
    }

    fn end(&mut self, transcript: &mut Transcript) {
        if let Some((first, last, outcome)) = self.current.take() {
            let event = Event::new("cut").field("from", first).field("to", last);
            transcript.event(&event.field("outcome", format_args!("{outcome:?}")));
        }
    }
}
