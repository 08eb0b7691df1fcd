//! The controls of the network, for tests.

use std::fmt;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use crate::kernel::{Kernel, NodeId};
use crate::net::config::latency::duration_nanos;
use crate::net::message_rules::Rule;
use crate::net::{EndId, Message, MessageAction, Network, Partition, PartitionId};
use crate::providers::SimTcpStream;
use crate::world::SimWorld;
use crate::world::due_event::Due;

/// The network of a simulated world, for tests that configure it, inject faults or inspect messages.
///
/// Clones are handles to the same network. Each handle keeps the world alive.
#[derive(Clone)]
pub struct SimNetwork {
    world: SimWorld,
}

impl SimWorld {
    /// The network of this world.
    pub fn network(&self) -> SimNetwork {
        SimNetwork { world: self.clone() }
    }
}

impl SimNetwork {
    /// Starts a partition, which lasts until [`Self::heal`] ends it. Datagrams are lost. Streams stall, and continue
    /// without loss after the partition, unless a timeout of [`NetworkLimits`](crate::NetworkLimits) resets the
    /// connection first.
    pub fn partition(&self, partition: &Partition) -> PartitionId {
        self.with(|network, kernel| {
            let links = network.links_of(partition);
            network.partition(kernel, links)
        })
    }

    /// Like [`Self::partition`], but heals the partition after `duration`.
    pub fn partition_for(&self, partition: &Partition, duration: Duration) -> PartitionId {
        self.with(|network, kernel| {
            let links = network.links_of(partition);
            network.partition_for(kernel, links, duration_nanos(duration))
        })
    }

    /// Ends a partition. Nodes that another partition also separates stay separated. If the partition has already
    /// ended, nothing happens.
    pub fn heal(&self, partition: PartitionId) {
        self.with(|network, kernel| network.heal(kernel, partition));
    }

    /// Ends all partitions, stalls and slow links, and releases all held messages.
    pub fn heal_all(&self) {
        self.with(Network::heal_all);
    }

    /// Whether a partition stops messages from one node to another.
    pub fn is_partitioned(&self, from: NodeId, to: NodeId) -> bool {
        self.with(|network, _| network.is_partitioned(from, to))
    }

    /// Sets the latency of messages from one node to another, instead of the configured latency. Connection handshakes
    /// keep the configured latency.
    pub fn set_latency(&self, from: NodeId, to: NodeId, latency: &Range<Duration>) {
        self.with(|network, _| network.set_latency(from, to, latency));
    }

    /// Sets an additional latency of messages from one node to another. The opposite direction is not changed.
    pub fn set_delay(&self, from: NodeId, to: NodeId, delay: Duration) {
        self.with(|network, _| network.set_delay(from, to, delay));
    }

    /// Limits the bytes per second from one node to another. 0 removes the limit. All messages share the bandwidth, in
    /// the order in which they are sent.
    pub fn set_bandwidth(&self, from: NodeId, to: NodeId, bytes_per_second: u64) {
        self.with(|network, _| network.set_bandwidth(from, to, bytes_per_second));
    }

    /// Scales the latency of messages from and to `node`: 1000 keeps the latency, 2000 doubles it. Between two nodes,
    /// the larger of their two factors applies.
    pub fn set_slowness(&self, node: NodeId, permille: u64) {
        self.with(|network, _| network.set_slowness(node, permille));
    }

    /// Turns off random faults for datagrams and future connections between two nodes. Partitions and slow links still
    /// affect them.
    pub fn set_stable(&self, one: NodeId, other: NodeId) {
        self.with(|network, _| network.set_stable(one, other));
    }

    /// Sets groups of nodes, such as the nodes with one tag. Partitions with the strategy
    /// [`PartitionStrategy::Group`](crate::net::PartitionStrategy::Group) separate one group from all other nodes.
    pub fn set_groups(&self, groups: Vec<Vec<NodeId>>) {
        self.with(|network, _| network.set_groups(groups));
    }

    /// Turns off random faults for the connection of `stream`. Partitions and slow links still affect it.
    pub fn mark_connection_stable(&self, stream: &SimTcpStream) {
        self.with_end(stream, |network, _, end| network.set_connection_stable(end));
    }

    /// Stalls both directions of the connection of `stream` for `duration`. No bytes are lost. No effect if random
    /// faults are off for the connection, see [`Self::mark_connection_stable`].
    pub fn cut_connection(&self, stream: &SimTcpStream, duration: Duration) {
        self.with_end(stream, |network, kernel, end| network.cut(kernel, end, duration));
    }

    /// Makes the connection of `stream` half open: neither end receives anything from the other, nor a reset. Each end
    /// fails when its timeouts have passed. Returns `true` if both ends were open. Otherwise returns `false`, and
    /// changes nothing.
    pub fn make_half_open(&self, stream: &SimTcpStream) -> bool {
        let mut acted = false;
        self.with_end(stream, |network, kernel, end| acted = network.make_half_open(kernel, end));
        acted
    }

    /// Holds all messages from one node to another until [`Self::release`] is called. No message is lost, and no
    /// established connection times out because of this.
    pub fn hold(&self, from: NodeId, to: NodeId) {
        self.with(|network, _| network.hold(from, to));
    }

    /// Sends the messages that [`Self::hold`] has held from one node to another, in their original order.
    pub fn release(&self, from: NodeId, to: NodeId) {
        self.with(|network, kernel| network.release(kernel, from, to));
    }

    /// All messages in flight, ordered by their number.
    pub fn messages(&self) -> Vec<Message> {
        self.with(|network, _| network.messages())
    }

    /// Sets a rule that is called for each message when it arrives, and decides whether to deliver, delay or drop it.
    /// Replaces the previous rule. The rule may call methods of the world. For that, let it hold a
    /// [`WeakSimWorld`](crate::WeakSimWorld): a world that you build by hand does not end while its rule holds a handle
    /// to it.
    pub fn set_rule(&self, rule: impl Fn(&Message) -> MessageAction + 'static) {
        self.replace_rule(Some(Rc::new(rule)));
    }

    /// Removes the rule of [`Self::set_rule`], so that all messages pass.
    pub fn clear_rule(&self) {
        self.replace_rule(None);
    }

    /// Turns off random faults of the network, and calls [`Self::heal_all`].
    pub fn end_faults(&self) {
        self.with(Network::end_faults);
    }

    fn replace_rule(&self, rule: Option<Rule>) {
        let before = self.with(|network, _| network.set_rule(rule));
        drop(before);
    }

    fn with_end(&self, stream: &SimTcpStream, body: impl FnOnce(&mut Network, &mut Kernel<Due>, EndId)) {
        if stream.world() == self.world.shared.id {
            self.with(|network, kernel| body(network, kernel, stream.end()));
        }
    }

    fn with<R>(&self, body: impl FnOnce(&mut Network, &mut Kernel<Due>) -> R) -> R {
        let core = &mut *self.world.shared.core.borrow_mut();
        body(&mut core.network, &mut core.kernel)
    }
}

impl fmt::Debug for SimNetwork {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SimNetwork").field("world", &self.world).finish()
    }
}
