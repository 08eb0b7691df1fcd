//! Nodes in memory on one bus, each with its own disk.

use samestep_emission::{Outbox, Relay};
use samestep_lanes_emission::Rng;
use samestep_memory_providers::{MemoryStorageProvider, MemoryWorld};
use samestep_replay_traits::{LaneError, Seed};
use samestep_replica::sans_io::{Core, Invariants};

use super::bus::{Bus, BusFaults};
use super::node::Node;
use super::shop::Orders;

type MemoryCore = Core<Orders, MemoryStorageProvider>;

pub(super) struct Cluster {
    hosts: Vec<Host>,
    pub(super) bus: Bus,
    pub(super) tick: u64,
    setup: Setup,
    invariants: Invariants,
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
    node: Option<Node>,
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
        let mut cluster =
            Self { hosts, bus, tick: 0, setup, invariants: Invariants::default(), kill_leader_at: None };
        cluster.start_due_nodes()?;
        Ok(cluster)
    }

    /// Runs one tick: delivers messages, advances the clock of each node, makes its state durable and sends its
    /// messages. Does not apply entries.
    pub(super) fn tick(&mut self) -> Result<(), LaneError> {
        self.tick += 1;
        self.start_due_nodes()?;
        for message in self.bus.arrivals(self.tick) {
            if let Some(node) = &mut self.hosts[slot(message.to)].node {
                node.step(message)?;
            }
        }
        for id in self.ids() {
            if let Some(node) = self.node(id) {
                node.handle_tick();
            }
            self.persist(id)?;
        }
        Ok(())
    }

    /// Makes the state of `id` durable and sends its messages.
    pub(super) fn persist(&mut self, id: u64) -> Result<(), LaneError> {
        let host = &mut self.hosts[slot(id)];
        let (Some(world), Some(node)) = (&host.world, &mut host.node) else { return Ok(()) };
        self.bus.send(node.persist(world)?, self.tick);
        Ok(())
    }

    /// Applies all committed entries on `id`, and makes a snapshot if one is due.
    pub(super) fn apply(&mut self, id: u64) -> Result<(), LaneError> {
        while self.apply_one(id)? {}
        let host = &mut self.hosts[slot(id)];
        if let (Some(world), Some(node)) = (&host.world, &mut host.node) {
            node.compact(world)?;
        }
        Ok(())
    }

    /// Applies the next committed entry on `id`. Returns `false` if there is none.
    pub(super) fn apply_one(&mut self, id: u64) -> Result<bool, LaneError> {
        let Some(Node { core: node, .. }) = self.hosts[slot(id)].node.as_mut() else { return Ok(false) };
        if let (Some((at, ticks)), Some((index, _)), true) =
            (self.kill_leader_at, node.next_committed(), node.is_leader())
            && at == index
        {
            self.kill_leader_at = None;
            self.kill(id, ticks);
            return Ok(false);
        }
        Ok(node.apply_next()?)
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
        let serving = (1..).zip(&self.hosts).filter_map(|(id, host)| Some((id, &host.node.as_ref()?.core)));
        serving
            .filter(|(_, node)| node.serves())
            .max_by_key(|(_, node)| node.outbox().leader_epoch().term)
            .map(|(id, _)| id)
    }

    pub(super) fn node(&mut self, id: u64) -> Option<&mut MemoryCore> {
        self.hosts[slot(id)].node.as_mut().map(|node| &mut node.core)
    }

    pub(super) fn relay(&mut self, id: u64) -> Option<(&mut Relay, &mut Outbox)> {
        self.hosts[slot(id)].node.as_mut()?.relay()
    }

    pub(super) fn outbox(&self, id: u64) -> Option<&Outbox> {
        self.hosts[slot(id)].node.as_ref().map(|node| node.core.outbox())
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

    fn start_due_nodes(&mut self) -> Result<(), LaneError> {
        for (id, host) in (1..).zip(&mut self.hosts) {
            if host.up_at.is_none_or(|at| at > self.tick) {
                continue;
            }
            let Some(world) = &host.world else { continue };
            let mut node = Node::open(world, id, self.setup.nodes, self.setup.snapshot_entries)?;
            node.core.set_check_quorum(self.setup.checks_quorum);
            node.core.check(self.invariants.clone());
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
