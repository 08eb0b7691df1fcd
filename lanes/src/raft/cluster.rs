//! Nodes in memory on one bus, each with its own disk.

use samestep_emission::{Outbox, RelayOptions};
use samestep_lanes_emission::Rng;
use samestep_memory_providers::{MemoryStorageProvider, MemoryWorld};
use samestep_provider_traits::Providers;
use samestep_replay_traits::{LaneError, Seed};
use samestep_replicated_outbox::node::{Durability, Elections, Node, NodeError, NodeOptions};
use samestep_wal::TailModel;

use super::bus::{Bus, BusFaults};

pub(super) type MemoryNode = Node<MemoryStorageProvider>;

pub(super) struct Cluster {
    hosts: Vec<Host>,
    pub(super) bus: Bus,
    pub(super) tick: u64,
    setup: Setup,
    /// The leader's power fails, once, when it is about to apply this entry. The second number is the time until it
    /// restarts, in ticks.
    pub(super) kill_leader_at: Option<(u64, u64)>,
}

/// Properties of a cluster.
#[derive(Clone, Copy, Debug)]
pub(super) struct Setup {
    pub(super) nodes: u64,
    pub(super) faults: BusFaults,
    /// Number of entries between snapshots.
    pub(super) snapshot_entries: u64,
    /// Whether a leader without contact to a majority steps down.
    pub(super) checks_quorum: bool,
}

/// A node and its disk, which outlives the node.
struct Host {
    world: Option<MemoryWorld>,
    node: Option<MemoryNode>,
    /// The tick at which a node that is down restarts.
    up_at: Option<u64>,
}

impl Cluster {
    /// A cluster of nodes, numbered from 1, with empty disks.
    pub(super) fn new(setup: Setup, seed: Seed) -> Result<Self, LaneError> {
        let host = |id| Host {
            world: Some(MemoryWorld::new(seed.fork(&format!("node {id}")).get())),
            node: None,
            up_at: Some(0),
        };
        let bus = Bus::new(Rng::new(seed.fork("bus")), setup.faults);
        let hosts = (1..=setup.nodes).map(host).collect();
        let mut cluster = Self { hosts, bus, tick: 0, setup, kill_leader_at: None };
        cluster.start_due_nodes()?;
        Ok(cluster)
    }

    /// Runs one tick: delivers messages, advances the clock of each node, makes its state durable and sends its
    /// messages. Does not apply entries.
    pub(super) fn tick(&mut self) -> Result<(), LaneError> {
        self.tick += 1;
        self.start_due_nodes()?;
        for message in self.bus.arrivals(self.tick) {
            if let Some(node) = self.node(message.to) {
                node.step(message);
            }
        }
        for id in self.ids() {
            if let Some(node) = self.node(id) {
                node.tick();
            }
            self.persist(id)?;
        }
        Ok(())
    }

    /// Makes the state of `id` durable and sends its messages.
    pub(super) fn persist(&mut self, id: u64) -> Result<(), LaneError> {
        let host = &mut self.hosts[slot(id)];
        let (Some(world), Some(node)) = (&host.world, &mut host.node) else { return Ok(()) };
        while let Some(messages) = world.block_on(|_| node.persist())? {
            self.bus.send(messages, self.tick);
        }
        Ok(())
    }

    /// Applies all committed entries on `id`, and makes a snapshot if one is due.
    pub(super) fn apply(&mut self, id: u64) -> Result<(), LaneError> {
        while self.apply_one(id)? {}
        let host = &mut self.hosts[slot(id)];
        if let (Some(world), Some(node)) = (&host.world, &mut host.node) {
            world.block_on(|_| node.compact())?;
        }
        Ok(())
    }

    /// Applies the next committed entry on `id`. Returns `false` if there is none.
    pub(super) fn apply_one(&mut self, id: u64) -> Result<bool, LaneError> {
        let Some(node) = self.hosts[slot(id)].node.as_mut() else { return Ok(false) };
        if let (Some((at, ticks)), Some((index, _)), true) =
            (self.kill_leader_at, node.next_committed(), node.is_leader())
            && at == index.get()
        {
            self.kill_leader_at = None;
            self.kill(id, ticks);
            return Ok(false);
        }
        Ok(node.apply_next()?.is_some())
    }

    /// Runs `ticks` ticks and applies all committed entries on every node.
    pub(super) fn run(&mut self, ticks: u64) -> Result<(), LaneError> {
        for _ in 0..ticks {
            self.tick()?;
            for id in self.ids() {
                self.apply(id)?;
            }
        }
        Ok(())
    }

    /// Runs ticks until a node serves clients, and returns the node.
    pub(super) fn elect(&mut self) -> Result<u64, LaneError> {
        for _ in 0..TICKS_MAX {
            if let Some(leader) = self.leader() {
                return Ok(leader);
            }
            self.run(1)?;
        }
        Err(LaneError::failed(format!("no leader in {TICKS_MAX} ticks")))
    }

    /// Cuts the power of `id`: unsynced data is lost. The node restarts after `ticks`.
    pub(super) fn kill(&mut self, id: u64, ticks: u64) {
        let tick = self.tick;
        let host = &mut self.hosts[slot(id)];
        host.node = None;
        host.world = host.world.take().map(MemoryWorld::power_cut);
        host.up_at = Some(tick + ticks);
    }

    /// The node that serves clients. If several do, the one with the highest term.
    pub(super) fn leader(&self) -> Option<u64> {
        let serving = self.hosts.iter().filter_map(|host| host.node.as_ref()).filter(|node| node.serves());
        serving.max_by_key(|node| node.term()).map(Node::id)
    }

    pub(super) fn node(&mut self, id: u64) -> Option<&mut MemoryNode> {
        self.hosts[slot(id)].node.as_mut()
    }

    pub(super) fn outbox(&self, id: u64) -> Option<&Outbox> {
        self.hosts[slot(id)].node.as_ref().map(Node::outbox)
    }

    pub(super) fn ids(&self) -> Vec<u64> {
        (1..=self.hosts.len() as u64).collect()
    }

    /// Whether all nodes are up and have equal outboxes.
    pub(super) fn agrees(&self) -> bool {
        let outboxes: Vec<Option<&Outbox>> = self.ids().into_iter().map(|id| self.outbox(id)).collect();
        let Some(Some(first)) = outboxes.first() else { return false };
        outboxes.iter().all(|outbox| outbox.is_some_and(|outbox| outbox.applied() == first.applied()))
            && outboxes.iter().flatten().all(|outbox| *outbox == *first)
    }

    fn start_due_nodes(&mut self) -> Result<(), NodeError> {
        let voters = self.ids();
        for (id, host) in (1..).zip(&mut self.hosts) {
            if host.up_at.is_none_or(|at| at > self.tick) {
                continue;
            }
            let Some(world) = &host.world else { continue };
            let relay =
                RelayOptions { resend_ticks_min: 20, resend_ticks_max: 80, ..RelayOptions::default() };
            let voters = voters.clone();
            let Setup { snapshot_entries, checks_quorum, .. } = self.setup;
            let tail = TailModel::Sector;
            let (durability, elections) = (Durability::Synced, Elections::ByTime);
            let options = NodeOptions {
                id,
                voters,
                snapshot_entries,
                elections,
                checks_quorum,
                tail,
                relay,
                durability,
            };
            let node = world.block_on(|providers| Node::open(providers.storage().clone(), options))?;
            host.node = Some(node);
            host.up_at = None;
        }
        Ok(())
    }
}

fn slot(id: u64) -> usize {
    usize::try_from(id - 1).expect("nodes are few")
}

const TICKS_MAX: u64 = 2000;
