//! Partitions: the links they close, and the messages they stop.

use std::collections::BTreeMap;

use super::link::{LinkId, PARTITION_SITE, link_between};
use super::{NetDue, Network, PartitionStrategy};
use crate::kernel::event_queue::EventId;
use crate::kernel::fault_log::FaultFamily;
use crate::kernel::fault_log::effects::Effect;
use crate::kernel::fault_log::incident::Happened;
use crate::kernel::fault_log::major::Outage;
use crate::kernel::{Kernel, NodeId};
use crate::net::tcp::connection::{EndId, Side, TcpState};
use crate::random::choice::ChoiceFamily;

/// Identifies a partition. Pass it to `SimNetwork::heal` to end the partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PartitionId(u64);

/// The links that a partition closed, and the event that ends it, if any.
#[derive(Debug)]
struct Closed {
    links: Vec<LinkId>,
    end: Option<EventId>,
}

/// The partitions in effect.
#[derive(Debug, Default)]
pub(super) struct Partitions {
    active: BTreeMap<PartitionId, Closed>,
    next_id: u64,
    /// The groups of nodes for [`PartitionStrategy::Group`].
    pub(super) groups: Vec<Vec<NodeId>>,
}

impl Partitions {
    fn insert(&mut self, links: Vec<LinkId>) -> PartitionId {
        let id = PartitionId(self.next_id);
        self.next_id += 1;
        self.active.insert(id, Closed { links, end: None });
        id
    }

    /// Sets the event that heals a partition.
    fn set_end(&mut self, id: PartitionId, end: EventId) {
        if let Some(partition) = self.active.get_mut(&id) {
            partition.end = Some(end);
        }
    }

    /// Removes a partition and its scheduled end, and returns its links. Returns `None` if it was removed before.
    fn remove<E>(&mut self, kernel: &mut Kernel<E>, id: PartitionId) -> Option<Vec<LinkId>> {
        let partition = self.active.remove(&id)?;
        if let Some(end) = partition.end {
            kernel.events.cancel(end);
        }
        Some(partition.links)
    }

    /// All partitions, oldest first.
    fn ids(&self) -> Vec<PartitionId> {
        self.active.keys().copied().collect()
    }

    /// The partitions that close any of `links`, oldest first.
    fn closing(&self, links: &[LinkId]) -> Vec<PartitionId> {
        let closes_any = |closed: &Closed| closed.links.iter().any(|link| links.contains(link));
        self.active.iter().filter(|(_, closed)| closes_any(closed)).map(|(id, _)| *id).collect()
    }
}

/// A partition of the network: which nodes cannot reach each other.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Partition {
    /// Two nodes cannot reach each other.
    Pair(NodeId, NodeId),
    /// Messages from one node do not reach another. Messages in the opposite direction pass.
    OneWay {
        /// The node whose messages are stopped.
        from: NodeId,
        /// The node that does not receive these messages.
        to: NodeId,
    },
    /// This node is isolated from all others, in both directions.
    Isolate(NodeId),
    /// This node receives the messages of all others, but its own messages reach no other node.
    SendFrom(NodeId),
    /// This node's messages reach all others, but it receives none of theirs.
    ReceiveTo(NodeId),
    /// These nodes are separated from all others, in both directions. Within each side, messages pass.
    Side(Vec<NodeId>),
    /// The nodes in the first list and those in the second cannot reach each other. Nodes in neither list reach both.
    Between(Vec<NodeId>, Vec<NodeId>),
    /// Of the nodes in this list, each reaches only its two neighbours. The last node and the first are neighbours.
    /// Nodes that are not in the list reach all others.
    Ring(Vec<NodeId>),
}

impl Network {
    /// The links that `partition` closes.
    pub(crate) fn links_of(&self, partition: &Partition) -> Vec<LinkId> {
        let all = self.interfaces.ids();
        let others = |some: &[NodeId]| -> Vec<NodeId> {
            all.iter().copied().filter(|node| !some.contains(node)).collect()
        };
        let closed: Vec<(NodeId, NodeId)> = match partition {
            Partition::Pair(one, other) => both_ways(&[*one], &[*other]),
            Partition::OneWay { from, to } => vec![(*from, *to)],
            Partition::Isolate(node) => both_ways(&[*node], &others(&[*node])),
            Partition::SendFrom(node) => others(&[*node]).into_iter().map(|to| (*node, to)).collect(),
            Partition::ReceiveTo(node) => others(&[*node]).into_iter().map(|from| (from, *node)).collect(),
            Partition::Side(some) => both_ways(some, &others(some)),
            Partition::Between(one, other) => both_ways(one, other),
            Partition::Ring(order) => beyond_neighbours(order, 1),
        };
        closed.into_iter().filter(|(from, to)| from != to).map(|(from, to)| link_between(from, to)).collect()
    }

    /// Chooses the links that a partition of `strategy` closes.
    pub(super) fn draw_partition<E>(
        &self,
        kernel: &mut Kernel<E>,
        strategy: PartitionStrategy,
    ) -> Vec<LinkId> {
        let mut nodes = self.interfaces.ids();
        let count = nodes.len();
        if count < 2 {
            return Vec::new();
        }
        let mut pick = |bound: usize| {
            let value = kernel.choices.pick(ChoiceFamily::Network, PARTITION_SITE, bound as u64);
            usize::try_from(value).expect("an index must fit a `usize`")
        };
        let shuffle_prefix = |nodes: &mut Vec<NodeId>, some: usize, pick: &mut dyn FnMut(usize) -> usize| {
            for index in 0..some {
                let other = index + pick(nodes.len() - index);
                nodes.swap(index, other);
            }
        };
        let partition = match strategy {
            PartitionStrategy::Random => {
                Partition::Side(nodes.into_iter().filter(|_| pick(2) == 1).collect())
            }
            PartitionStrategy::UniformSize => {
                let some = 1 + pick(count - 1);
                shuffle_prefix(&mut nodes, some, &mut pick);
                nodes.truncate(some);
                Partition::Side(nodes)
            }
            PartitionStrategy::IsolateSingle => Partition::Isolate(nodes[pick(count)]),
            PartitionStrategy::Bridge => {
                shuffle_prefix(&mut nodes, count, &mut pick);
                nodes.pop();
                let other = nodes.split_off(nodes.len() / 2);
                Partition::Between(nodes, other)
            }
            PartitionStrategy::Ring => {
                shuffle_prefix(&mut nodes, count, &mut pick);
                Partition::Ring(nodes)
            }
            PartitionStrategy::MajorityRing => {
                shuffle_prefix(&mut nodes, count, &mut pick);
                let closed = beyond_neighbours(&nodes, (count / 2).div_ceil(2));
                return closed.into_iter().map(|(from, to)| link_between(from, to)).collect();
            }
            PartitionStrategy::MajorityMinority => {
                let minority = ((count - 1) / 2).max(1);
                shuffle_prefix(&mut nodes, minority, &mut pick);
                nodes.truncate(minority);
                Partition::Side(nodes)
            }
            PartitionStrategy::Pair | PartitionStrategy::OneWay => {
                shuffle_prefix(&mut nodes, 2, &mut pick);
                match strategy {
                    PartitionStrategy::Pair => Partition::Pair(nodes[0], nodes[1]),
                    _ => Partition::OneWay { from: nodes[0], to: nodes[1] },
                }
            }
            PartitionStrategy::Group if self.partitions.groups.is_empty() => {
                Partition::Isolate(nodes[pick(count)])
            }
            PartitionStrategy::Group => {
                Partition::Side(self.partitions.groups[pick(self.partitions.groups.len())].clone())
            }
        };
        self.links_of(&partition)
    }

    /// Closes `links` until [`Self::heal`].
    pub(crate) fn partition<E: From<NetDue>>(
        &mut self,
        kernel: &mut Kernel<E>,
        links: Vec<LinkId>,
    ) -> PartitionId {
        self.is_undisturbed = false;
        for link in &links {
            let silence = self.settings.limits.window_probe;
            let link = self.link_mut(*link);
            link.partitions += 1;
            if link.silence.is_none() {
                let id = link.id;
                link.silence = Some(kernel.schedule(silence, NetDue::Silence(id).into()));
            }
        }
        self.review_all_probes(kernel);
        let id = self.partitions.next_id;
        kernel.count_outage(Effect::Partition);
        kernel.begin_outage(Outage::Partition(id));
        kernel.incident(None, || Happened::Partitioned {
            id,
            links: links.iter().map(|link| link.nodes()).collect(),
        });
        self.partitions.insert(links)
    }

    /// Closes `links` for `nanos`.
    pub(crate) fn partition_for<E: From<NetDue>>(
        &mut self,
        kernel: &mut Kernel<E>,
        links: Vec<LinkId>,
        nanos: u64,
    ) -> PartitionId {
        let id = self.partition(kernel, links);
        let end = kernel.schedule(nanos, NetDue::Heal(id).into());
        self.partitions.set_end(id, end);
        id
    }

    /// Reopens the links of a partition, except those that another partition closes. Does nothing if it was healed
    /// before.
    pub(crate) fn heal<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, id: PartitionId) {
        let Some(links) = self.partitions.remove(kernel, id) else { return };
        kernel.incident(None, || Happened::Healed { id: id.0 });
        kernel.end_outage(Outage::Partition(id.0));
        for link in links {
            let state = self.link_mut(link);
            state.partitions -= 1;
            if !state.is_closed() {
                if let Some(silence) = state.silence.take() {
                    kernel.events.cancel(silence);
                }
                self.thaw(kernel, link);
            }
        }
        self.review_all_probes(kernel);
    }

    /// Ends all partitions, clogs and slow links, and releases all held messages.
    pub(crate) fn heal_all<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>) {
        for id in self.partitions.ids() {
            self.heal(kernel, id);
        }
        for end in self.connections.ends() {
            self.unclog(kernel, end);
        }
        for link in self.links.touched() {
            let state = &mut self.links[link];
            state.clogged_until = kernel.now;
            state.slow_until = kernel.now;
            if std::mem::take(&mut state.is_held) {
                let id = state.id;
                self.thaw(kernel, id);
                self.release_datagrams(kernel, id);
            }
        }
        self.udp.unclog(kernel);
    }

    /// Ends all partitions that close any of `links`.
    pub(super) fn heal_links<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, links: &[LinkId]) {
        for id in self.partitions.closing(links) {
            self.heal(kernel, id);
        }
    }

    /// Whether a partition stops messages from one node to another.
    pub(crate) fn is_partitioned(&self, from: NodeId, to: NodeId) -> bool {
        self.link(link_between(from, to)).is_closed()
    }

    /// Fails the connections with a full window, over a link that was closed for as long as that window is probed.
    pub(super) fn link_is_silent<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, link: LinkId) {
        self.link_mut(link).silence = None;
        if !self.link(link).is_closed() {
            return;
        }
        for connection in self.connections.ids() {
            for side in Side::BOTH {
                let end = EndId { connection, side };
                let Some(state) = self.connections.get(connection) else { continue };
                let is_here = state.end(side).link == link || state.end(side.other()).link == link;
                if is_here && state.end(side).tcp_state == TcpState::Open && state.fails_in_silence(side) {
                    let (node, number) = (state.end(side).node, state.number);
                    // Linux probes a zero window as long as it retransmits.
                    if self.has_linux_timers(node) {
                        self.start_retransmission_timeout(kernel, end);
                        continue;
                    }
                    kernel.fault(FaultFamily::Partition, Some(node), || {
                        format!("connection {number} timed out on a full window")
                    });
                    self.handle_silence(kernel, end);
                }
            }
        }
    }
}

fn both_ways(one: &[NodeId], other: &[NodeId]) -> Vec<(NodeId, NodeId)> {
    let pairs = one.iter().flat_map(|one| other.iter().map(move |other| (*one, *other)));
    pairs.flat_map(|(one, other)| [(one, other), (other, one)]).collect()
}

/// The pairs of nodes that are more than `reach` apart in a ring.
fn beyond_neighbours(ring: &[NodeId], reach: usize) -> Vec<(NodeId, NodeId)> {
    let count = ring.len();
    let pairs = (0..count).flat_map(|one| (0..count).map(move |other| (one, other)));
    let apart = pairs.filter(|(one, other)| {
        let forward = (other + count - one) % count;
        forward.min(count - forward) > reach
    });
    apart.map(|(one, other)| (ring[one], ring[other])).collect()
}
