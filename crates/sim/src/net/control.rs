//! Settings of links, connections and groups that tests change.

use std::ops::Range;
use std::time::Duration;

use super::link::link_between;
use super::{NetDue, Network};
use crate::kernel::fault_log::FaultFamily;
use crate::kernel::{Kernel, NodeId};
use crate::net::config::latency::{Nanos, duration_nanos};
use crate::net::tcp::connection::EndId;

impl Network {
    /// Sets the latency of messages from one node to another, instead of the configured one. Handshakes keep the
    /// configured latency.
    pub(crate) fn set_latency(&mut self, from: NodeId, to: NodeId, latency: &Range<Duration>) {
        let link = self.link_mut(link_between(from, to));
        link.latency = Some(Nanos::new(latency));
        link.note_change();
    }

    /// Sets the latency of all messages. `until` describes the end of this fault in a report.
    pub(crate) fn slow_down<E>(&mut self, kernel: &mut Kernel<E>, latency: &Range<Duration>, until: &str) {
        let healthy = std::mem::replace(&mut self.settings.way, Nanos::new(latency));
        self.settings.healthy_way.get_or_insert(healthy);
        let Range { start, end } = latency;
        kernel.fault(FaultFamily::SlowLink, None, || {
            format!("all messages take {start:?} to {end:?}, until {until}")
        });
    }

    /// Adds a delay to the link from the first node to the second, and can limit its bytes per second.
    pub(crate) fn delay_link(&mut self, [from, to]: [NodeId; 2], delay: Duration, bandwidth: Option<u64>) {
        let link = self.link_mut(link_between(from, to));
        let before = (link.id, link.delay, link.bandwidth);
        link.delay += duration_nanos(delay);
        link.bandwidth = bandwidth.unwrap_or(link.bandwidth);
        link.note_change();
        self.slowed_links.push(before);
    }

    /// Restores the speed from before [`Self::slow_down`] and [`Self::delay_link`].
    pub(crate) fn end_slow_down(&mut self) {
        while let Some((id, delay, bandwidth)) = self.slowed_links.pop() {
            let link = self.link_mut(id);
            (link.delay, link.bandwidth) = (delay, bandwidth);
            link.note_change();
        }
        self.settings.way = self.settings.healthy_way.take().unwrap_or(self.settings.way);
    }

    /// Sets an additional latency of messages from one node to another.
    pub(crate) fn set_delay(&mut self, from: NodeId, to: NodeId, delay: Duration) {
        let link = self.link_mut(link_between(from, to));
        link.delay = duration_nanos(delay);
        link.note_change();
    }

    /// Limits the bytes per second from one node to another; 0 is no limit.
    pub(crate) fn set_bandwidth(&mut self, from: NodeId, to: NodeId, bytes_per_second: u64) {
        let link = self.link_mut(link_between(from, to));
        link.bandwidth = bytes_per_second;
        link.note_change();
    }

    /// Exempts datagrams and future connections between two nodes from random faults, except partitions and slow
    /// links.
    pub(crate) fn set_stable(&mut self, one: NodeId, other: NodeId) {
        for link in Self::link_ids_between(one, other) {
            self.link_mut(link).is_stable = true;
        }
    }

    /// Sets groups of nodes, such as those of one tag or zone, for partitions by group.
    pub(crate) fn set_groups(&mut self, groups: Vec<Vec<NodeId>>) {
        self.partitions.groups = groups;
    }

    /// Exempts the connection of `end` from random faults, except partitions and slow links.
    pub(crate) fn set_connection_stable(&mut self, end: EndId) {
        if let Some(connection) = self.connections.get_mut(end.connection) {
            connection.is_stable = true;
        }
    }

    /// Stalls both directions of the connection of `end` for `duration`. No bytes are lost. No effect if random faults
    /// are off for the connection.
    pub(crate) fn cut<E>(&mut self, kernel: &Kernel<E>, end: EndId, duration: Duration) {
        for flow in [end, end.other()] {
            self.stall(kernel, flow, duration_nanos(duration));
        }
    }

    /// Makes a connection half open: neither end receives anything from the other, nor a reset. Returns `false`, and
    /// does nothing, unless both ends were open.
    pub(crate) fn make_half_open<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, end: EndId) -> bool {
        self.sever(kernel, end)
    }
}
