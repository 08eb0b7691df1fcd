//! Datagrams: each arrives whole or not at all.

use std::collections::VecDeque;
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::task::{Poll, Waker};

use xxhash_rust::xxh3::xxh3_64;

use super::link::{Gate, LinkFault, LinkId, Stop, link_between};
use super::slab::{Slab, SlotId};
use super::socket_table::{SocketTable, as_seen_by, unmapped};
use super::{NetDue, Network};
use crate::kernel::event_queue::EventId;
use crate::kernel::fault_log::FaultFamily;
use crate::kernel::fault_log::effects::Effect;
use crate::kernel::time::SimTime;
use crate::kernel::{Kernel, NodeId, Wait};
use crate::net::message_rules::PendingMessage;
use crate::net::trace_events;
use crate::net::trace_events::SentMessage;
use crate::random::choice::ChoiceFamily;

/// Identifies a datagram socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SocketId(pub(super) SlotId);

/// State of a datagram socket.
#[derive(Debug)]
struct Socket {
    node: NodeId,
    address: SocketAddr,
    mailbox: VecDeque<SlotId>,
    receivers: Vec<Waker>,
}

impl Default for Socket {
    fn default() -> Self {
        Self { node: NodeId(0), address: NOWHERE, mailbox: VecDeque::new(), receivers: Vec::new() }
    }
}

/// A datagram in flight or in a mailbox.
#[derive(Debug)]
pub(super) struct Datagram {
    pub(super) bytes: Vec<u8>,
    from: SocketAddr,
    to: SocketAddr,
    pub(super) link: LinkId,
    pub(super) message: u64,
    pub(super) digest: u64,
    pub(super) arrival: SimTime,
    is_copy: bool,
    pub(super) has_passed_rule: bool,
    /// Whether a test holds it.
    pub(super) is_held: bool,
    /// Event at which it arrives again, because its link is clogged.
    clogged: Option<EventId>,
}

impl Default for Datagram {
    fn default() -> Self {
        Self {
            bytes: Vec::new(),
            from: NOWHERE,
            to: NOWHERE,
            link: LinkId(0),
            message: 0,
            digest: 0,
            arrival: SimTime::ZERO,
            is_copy: false,
            has_passed_rule: false,
            is_held: false,
            clogged: None,
        }
    }
}

/// The UDP sockets of all nodes, and their datagrams.
#[derive(Debug, Default)]
pub(crate) struct Udp {
    sockets: SocketTable<Socket>,
    pub(super) datagrams: Slab<Datagram>,
}

impl Udp {
    /// Passes the oldest waiting datagram to `take`, which returns the number of bytes it took.
    pub(crate) fn receive(
        &mut self,
        socket: SocketId,
        take: impl FnOnce(&[u8]) -> usize,
    ) -> Poll<Result<(usize, SocketAddr), ErrorKind>> {
        let Some(state) = self.sockets.get_mut(socket.0) else {
            return Poll::Ready(Err(ErrorKind::NotConnected));
        };
        let Some(slot) = state.mailbox.pop_front() else { return Poll::Pending };
        let datagram = self.datagrams.get(slot).expect("a datagram in a mailbox must exist");
        let (count, from) = (take(&datagram.bytes), datagram.from);
        self.datagrams.release(slot);
        Poll::Ready(Ok((count, from)))
    }

    /// Wakes `waker` when there is a datagram.
    pub(crate) fn wait_to_receive<E>(&mut self, kernel: &mut Kernel<E>, socket: SocketId, waker: Waker) {
        kernel.wait(Wait::Datagram { socket: u64::from(socket.0.slot) });
        match self.sockets.get_mut(socket.0) {
            Some(state) if !state.receivers.iter().any(|other| other.will_wake(&waker)) => {
                state.receivers.push(waker);
            }
            Some(_) => kernel.discard(Some(waker)),
            None => kernel.wake(Some(waker)),
        }
    }

    /// Closes a socket and drops the datagrams in its mailbox.
    pub(crate) fn close<E>(&mut self, kernel: &mut Kernel<E>, socket: SocketId) {
        let Some(state) = self.sockets.get_mut(socket.0) else { return };
        let waiting = std::mem::take(&mut state.mailbox);
        kernel.to_wake.append(&mut state.receivers);
        let (node, address) = (state.node, state.address);
        for slot in waiting {
            self.datagrams.release(slot);
        }
        self.sockets.unbind(node, address);
    }

    /// Delivers the datagrams that wait for the end of a clog now.
    pub(super) fn unclog<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>) {
        let mut clogged = Vec::new();
        for slot in self.datagrams.ids() {
            let datagram = self.datagrams.get_mut(slot);
            if let Some((message, event)) = datagram.and_then(|it| Some((it.message, it.clogged.take()?))) {
                kernel.events.cancel(event);
                clogged.push((message, slot));
            }
        }
        clogged.sort_unstable();
        for (_, slot) in clogged {
            kernel.events.put(kernel.now, NetDue::Datagram(slot).into());
        }
    }

    /// Closes all sockets of `node`.
    pub(super) fn close_all<E>(&mut self, kernel: &mut Kernel<E>, node: NodeId) {
        for (_, slot) in self.sockets.of_node(node).collect::<Vec<_>>() {
            self.close(kernel, SocketId(slot));
        }
    }

    /// The datagrams that have not reached a socket yet.
    pub(super) fn in_flight(&self) -> impl Iterator<Item = SlotId> {
        let arrived: Vec<SlotId> =
            self.sockets.values().flat_map(|socket| &socket.mailbox).copied().collect();
        self.datagrams.ids().into_iter().filter(move |slot| !arrived.contains(slot))
    }
}

impl Network {
    /// Opens a datagram socket on `wanted` at `node`.
    pub(crate) fn bind_datagrams(
        &mut self,
        node: NodeId,
        wanted: SocketAddr,
    ) -> Result<(SocketId, SocketAddr), ErrorKind> {
        let is_dual = self.interfaces.has_linux_sockets(node);
        let is_taken = |address| self.udp.sockets.is_taken(node, address, is_dual);
        let address = self.interfaces.free_address(node, wanted, is_taken)?;
        let (slot, socket) = self.udp.sockets.bind(node, address);
        socket.node = node;
        socket.address = address;
        Ok((SocketId(slot), address))
    }

    /// Sends a datagram. It is no error if no socket receives it.
    ///
    /// # Errors
    ///
    /// `NotConnected` if the socket was closed, `InvalidInput` if the datagram is too long.
    pub(crate) fn send_datagram<E: From<NetDue>>(
        &mut self,
        kernel: &mut Kernel<E>,
        socket: SocketId,
        bytes: &[u8],
        to: SocketAddr,
    ) -> Result<usize, ErrorKind> {
        let state = self.udp.sockets.get(socket.0).ok_or(ErrorKind::NotConnected)?;
        let (node, mut from) = (state.node, state.address);
        let to = unmapped(to, self.interfaces.has_linux_sockets(node));
        if bytes.len() > self.settings.limits.datagram_bytes_max {
            return Err(ErrorKind::InvalidInput);
        }
        let target = self.interfaces.node_of(node, to.ip());
        let message = self.messages_sent;
        self.messages_sent += 1;
        let digest = xxh3_64(bytes);
        let sent = SentMessage {
            number: message,
            connection: None,
            kind: None,
            to: target,
            bytes: bytes.len() as u64,
            digest,
        };
        trace_events::sent(kernel, node, &sent, bytes);
        let Some(target) = target else {
            trace_events::dropped(kernel, None, message);
            return Ok(bytes.len());
        };
        if from.ip().is_unspecified() {
            from.set_ip(self.interfaces.local_ip(node, to.ip()));
        }
        let link = link_between(node, target);
        let (site, is_stable) = (link.site(LinkFault::Datagram), self.link(link).is_stable);
        let chaos = &self.settings.chaos;
        let (loss, duplicate) = (chaos.loss, chaos.duplicate);
        if !is_stable && kernel.choices.happens(ChoiceFamily::Network, site, loss) {
            kernel.fault(FaultFamily::DatagramLoss, Some(target), || format!("message {message}"));
            trace_events::dropped(kernel, Some(target), message);
            return Ok(bytes.len());
        }
        let is_duplicated = !is_stable && kernel.choices.happens(ChoiceFamily::Network, site, duplicate);
        for is_copy in [false, true] {
            if is_copy && !is_duplicated {
                break;
            }
            let (slot, datagram) = self.udp.datagrams.claim();
            datagram.bytes.clear();
            datagram.bytes.extend_from_slice(bytes);
            (datagram.from, datagram.to, datagram.link) = (from, to, link);
            (datagram.message, datagram.digest, datagram.is_copy) = (message, digest, is_copy);
            (datagram.has_passed_rule, datagram.is_held) = (false, false);
            self.dispatch_datagram(kernel, slot);
        }
        Ok(bytes.len())
    }

    /// Schedules the arrival of a datagram that is sent, or sent again after a hold.
    fn dispatch_datagram<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, slot: SlotId) {
        let reorder = self.settings.chaos.reorder;
        let Some(datagram) = self.udp.datagrams.get_mut(slot) else { return };
        let (id, bytes, message) = (datagram.link, datagram.bytes.len() as u64, datagram.message);
        let link = &mut self.links[id];
        let nanos = link.transit(&mut kernel.choices, &self.settings, kernel.now, bytes);
        let mut arrival = kernel.now.after_nanos(nanos).max(link.last_datagram);
        let site = id.site(LinkFault::Datagram);
        if !link.is_stable && kernel.choices.happens(ChoiceFamily::Network, site, reorder) {
            // Later datagrams do not wait for this one.
            let way = self.settings.way;
            let late = kernel.choices.within(ChoiceFamily::Network, site, 1..4 * way.end.max(1));
            arrival = arrival.after_nanos(late);
        } else {
            link.last_datagram = arrival;
        }
        let (is_slow, from) = (link.slow_until > kernel.now, link.from);
        let datagram = self.udp.datagrams.get_mut(slot).expect("looked up above");
        datagram.arrival = arrival;
        kernel.events.put(arrival, NetDue::Datagram(slot).into());
        if is_slow {
            kernel.fault(FaultFamily::SlowLink, Some(from), || format!("message {message}"));
        }
    }

    /// Handles the arrival time of a datagram.
    pub(super) fn datagram_arrives<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, slot: SlotId) {
        let Some(datagram) = self.udp.datagrams.get_mut(slot) else { return };
        datagram.clogged = None;
        let link = &self.links[datagram.link];
        let (message, node) = (datagram.message, link.to);
        match link.gate(kernel.now) {
            Gate::Closed(Stop::Held) => {
                datagram.is_held = true;
                return;
            }
            Gate::Closed(_) => {
                kernel.faults.note_effect(link.from, Effect::Partition);
                kernel.fault(FaultFamily::Partition, Some(node), || format!("message {message} lost"));
                self.drop_datagram(kernel, slot);
                return;
            }
            Gate::Until(opens) if !link.is_stable => {
                datagram.clogged = Some(kernel.events.put(opens, NetDue::Datagram(slot).into()));
                kernel.fault(FaultFamily::Clog, Some(node), || {
                    format!("message {message} delayed until {opens}")
                });
                return;
            }
            Gate::Until(_) | Gate::Open => {}
        }
        if self.filter.is_on() && !datagram.has_passed_rule {
            self.filter.submit(PendingMessage::Datagram(slot));
            return;
        }
        let address = datagram.to;
        let (digest, is_copy) = (datagram.digest, datagram.is_copy);
        let socket = self
            .udp
            .sockets
            .find(node, address, self.interfaces.has_linux_sockets(node))
            .and_then(|id| self.udp.sockets.get_mut(id));
        let Some(socket) = socket.filter(|socket| socket.mailbox.len() < self.settings.limits.mailbox) else {
            self.drop_datagram(kernel, slot);
            return;
        };
        datagram.from = as_seen_by(socket.address, datagram.from, self.interfaces.has_linux_sockets(node));
        socket.mailbox.push_back(slot);
        kernel.to_wake.append(&mut socket.receivers);
        trace_events::delivered(kernel, node, message, digest);
        if is_copy {
            kernel.fault(FaultFamily::DatagramDuplicate, Some(node), || format!("message {message}"));
        }
        let link = &mut self.links[self.udp.datagrams.get(slot).expect("looked up above").link];
        if link.newest_datagram > message {
            let newest = link.newest_datagram;
            kernel.fault(FaultFamily::DatagramReorder, Some(node), || {
                format!("message {message} arrived after message {newest}")
            });
        }
        link.newest_datagram = link.newest_datagram.max(message);
    }

    /// Drops a datagram.
    pub(super) fn drop_datagram<E>(&mut self, kernel: &mut Kernel<E>, slot: SlotId) {
        let Some(datagram) = self.udp.datagrams.get(slot) else { return };
        let node = self.links[datagram.link].to;
        trace_events::dropped(kernel, Some(node), datagram.message);
        self.udp.datagrams.release(slot);
    }

    /// Sends the held datagrams of a link again, in their order.
    pub(super) fn release_datagrams<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, link: LinkId) {
        let mut held = Vec::new();
        for slot in self.udp.datagrams.ids() {
            let Some(datagram) = self.udp.datagrams.get_mut(slot) else { continue };
            if datagram.link == link && std::mem::take(&mut datagram.is_held) {
                held.push((datagram.message, slot));
            }
        }
        held.sort_unstable();
        for (_, slot) in held {
            self.dispatch_datagram(kernel, slot);
        }
    }
}

const NOWHERE: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0);
