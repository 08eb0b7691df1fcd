//! The simulated network: TCP, datagrams and names between nodes, and their faults.
//!
//! A state machine over the kernel's time and choices, without I/O. Calls of programs are methods that return at
//! once, or report that the caller has to wait. Due events enter through [`Network::handle_due`].
//!
//! The bytes of a stream stay in one buffer from write to read, and travel as segments. A closed link freezes the
//! segments that would pass it, because TCP retransmits unacknowledged data. They are sent again when the link opens.
//! So only a bit flip can change a byte, and no fault drops bytes from the middle of a stream.
pub(crate) mod config;
mod control;
pub(crate) mod delayed_calls;
mod deliver;
pub(crate) mod injected_events;
mod interfaces;
mod link;
pub(crate) mod message_rules;
mod nodes;
mod partition;
pub(crate) mod random_faults;
mod slab;
mod socket_table;
mod tcp;
pub(crate) mod trace_events;
mod udp;

pub use config::{
    ChaosConfiguration, ConnectFailureMode, LatencyDistribution, NetworkConfiguration, NetworkFaults,
    NetworkLimits, PartitionStrategy,
};
pub(crate) use delayed_calls::CallId;
pub(crate) use interfaces::lookup::DnsOutage;
pub use message_rules::{Message, MessageAction};
pub(crate) use nodes::Leaving;
pub use partition::{Partition, PartitionId};
pub(crate) use tcp::connection::EndId;
pub(crate) use tcp::listen::{Accepted, ListenerId};
pub(crate) use tcp::send_faults::{Cut, Recovery, SendFaults};
pub(crate) use udp::SocketId;

use crate::kernel::time::SimTime;
use crate::kernel::{Kernel, NodeId};
use config::resolved::Settings;
use delayed_calls::DelayedCalls;
use interfaces::Interfaces;
use link::table::Links;
use link::{Link, LinkId, link_between};
use message_rules::MessageFilter;
use partition::Partitions;
use random_faults::{Arrival, FaultSchedule};
use slab::SlotId;
use socket_table::SocketTable;
use tcp::listen::Listener;
use tcp::table::ConnectionTable;
use udp::Udp;

/// A scheduled event of the network.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NetDue {
    /// The first segment of a flow is due.
    Arrive(EndId),
    /// The writer of a frozen flow sends it again.
    Retransmit(EndId),
    /// The data of a flow was not acknowledged before the retransmission timeout.
    RetransmissionTimeout(EndId),
    /// An end heard nothing from its peer for as long as it probes a full window, or gets a reset.
    SilentPeer(EndId),
    /// The peer of an end was unreachable for the keep-alive timeout that the program set.
    ProbesFailed(EndId),
    /// An attempt to connect was not answered before its timeout.
    ConnectTimeout(EndId),
    /// The writer of a flow learns that there is space in the window.
    Window(EndId),
    /// A connection can be accepted.
    Acceptable(ListenerId),
    /// A delayed call is complete.
    Call(CallId),
    /// A datagram is due.
    Datagram(SlotId),
    /// A link was closed for as long as a full window is probed, so the connections with such a window fail.
    Silence(LinkId),
    /// A partition with a duration ends.
    Heal(PartitionId),
    /// A random fault is due.
    Arrival(Arrival),
    /// A node's links are clogged, as a step of a swizzle.
    Swizzle { node: NodeId, until: SimTime },
}

/// The network of a world. Each part keeps its own state; the methods here are the steps that span several parts.
pub(crate) struct Network {
    settings: Settings,
    interfaces: Interfaces,
    links: Links,
    connections: ConnectionTable,
    listeners: SocketTable<Listener>,
    pub(crate) udp: Udp,
    pub(crate) calls: DelayedCalls,
    partitions: Partitions,
    faults: FaultSchedule,
    pub(crate) send_faults: Option<Box<SendFaults>>,
    filter: MessageFilter,
    messages_sent: u64,
    /// The links that [`Self::delay_link`] has changed, each with its earlier delay and bandwidth.
    slowed_links: Vec<(LinkId, u64, u64)>,
    /// Whether no fault ever closed, held or slowed anything, and no rule was set. Then nothing stops a segment.
    is_undisturbed: bool,
    have_faults_ended: bool,
    /// Whether programs get the timers of Linux, and lookups the answers of Docker.
    pub(crate) has_containers: bool,
    pub(crate) dns_outage: Option<DnsOutage>,
}

impl Network {
    /// A network without nodes.
    pub(crate) fn new(
        configuration: &NetworkConfiguration,
        faults: &NetworkFaults,
        limits: &NetworkLimits,
    ) -> Self {
        let settings = Settings::new(configuration, faults, limits);
        Self {
            is_undisturbed: !settings.chaos.is_on,
            settings,
            interfaces: Interfaces::default(),
            links: Links::new(),
            connections: ConnectionTable::default(),
            listeners: SocketTable::default(),
            udp: Udp::default(),
            calls: DelayedCalls::default(),
            partitions: Partitions::default(),
            faults: FaultSchedule::default(),
            send_faults: None,
            filter: MessageFilter::default(),
            messages_sent: 0,
            slowed_links: Vec::new(),
            have_faults_ended: false,
            has_containers: false,
            dns_outage: None,
        }
    }

    /// Replaces the configuration of a network that has had no faults, and starts the new ones.
    pub(crate) fn reconfigure<E: From<NetDue>>(
        &mut self,
        kernel: &mut Kernel<E>,
        configuration: &NetworkConfiguration,
        faults: &NetworkFaults,
        limits: &NetworkLimits,
    ) {
        self.settings = Settings::new(configuration, faults, limits);
        self.is_undisturbed &= !self.settings.chaos.is_on;
        self.start_faults(kernel);
    }

    /// Handles a scheduled event that is due.
    pub(crate) fn handle_due<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, due: NetDue) {
        match due {
            NetDue::Arrive(flow) => self.arrive(kernel, flow),
            NetDue::Retransmit(flow) => self.retransmission_due(kernel, flow),
            NetDue::RetransmissionTimeout(flow) => self.retransmission_timeout(kernel, flow),
            NetDue::SilentPeer(end) => self.handle_silence(kernel, end),
            NetDue::ProbesFailed(end) => self.probes_failed(kernel, end),
            NetDue::ConnectTimeout(end) => self.connect_timed_out(kernel, end),
            NetDue::Window(flow) => self.window_opened(kernel, flow),
            NetDue::Acceptable(listener) => self.acceptable(kernel, listener),
            NetDue::Call(call) => self.calls.complete(kernel, call),
            NetDue::Datagram(datagram) => self.datagram_arrives(kernel, datagram),
            NetDue::Silence(link) => self.link_is_silent(kernel, link),
            NetDue::Heal(partition) => self.heal(kernel, partition),
            NetDue::Arrival(arrival) => self.handle_arrival(kernel, arrival),
            NetDue::Swizzle { node, until } => self.clog_node(kernel, node, until),
        }
    }

    fn link(&self, id: LinkId) -> &Link {
        &self.links[id]
    }

    fn link_mut(&mut self, id: LinkId) -> &mut Link {
        &mut self.links[id]
    }

    fn link_ids_between(from: NodeId, to: NodeId) -> [LinkId; 2] {
        [link_between(from, to), link_between(to, from)]
    }
}

impl std::fmt::Debug for Network {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Network")
            .field("interfaces", &self.interfaces.len())
            .field("connections_made", &self.connections.attempts())
            .field("messages_sent", &self.messages_sent)
            .finish_non_exhaustive()
    }
}
