//! Listening sockets, and the connections that wait to be accepted.

use std::collections::VecDeque;
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::task::{Poll, Waker};

use super::connection::EndId;
use crate::kernel::time::SimTime;
use crate::kernel::{Kernel, NodeId, Wait};
use crate::net::link::LinkId;
use crate::net::slab::SlotId;
use crate::net::socket_table::as_seen_by;
use crate::net::{NetDue, Network};

/// Identifies a listening socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ListenerId(pub(crate) SlotId);

impl ListenerId {
    /// Its number among the existing listening sockets.
    pub(crate) const fn number(self) -> u64 {
        self.0.slot as u64
    }
}

/// State of a listening socket.
#[derive(Debug)]
pub(crate) struct Listener {
    node: NodeId,
    address: SocketAddr,
    /// Connections that were not accepted yet, oldest first, and the time from which each can be.
    backlog: VecDeque<(EndId, SimTime)>,
    last_acceptable: SimTime,
    acceptors: Vec<Waker>,
}

impl Default for Listener {
    fn default() -> Self {
        Self {
            node: NodeId(0),
            address: SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0),
            backlog: VecDeque::new(),
            last_acceptable: SimTime::ZERO,
            acceptors: Vec::new(),
        }
    }
}

/// An accepted or connecting end, with its addresses.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Accepted {
    pub(crate) end: EndId,
    pub(crate) local: SocketAddr,
    pub(crate) peer: SocketAddr,
}

impl Network {
    /// Listens on `wanted` at `node`.
    pub(crate) fn listen(
        &mut self,
        node: NodeId,
        wanted: SocketAddr,
    ) -> Result<(ListenerId, SocketAddr), ErrorKind> {
        let is_dual = self.interfaces.has_linux_sockets(node);
        let is_taken = |address| self.listeners.is_taken(node, address, is_dual);
        let address = self.interfaces.free_address(node, wanted, is_taken)?;
        let (slot, listener) = self.listeners.bind(node, address);
        listener.node = node;
        listener.address = address;
        listener.last_acceptable = SimTime::ZERO;
        Ok((ListenerId(slot), address))
    }

    /// Accepts the connection that has waited longest.
    pub(crate) fn accept<E>(
        &mut self,
        kernel: &Kernel<E>,
        listener: ListenerId,
    ) -> Poll<Result<Accepted, ErrorKind>> {
        loop {
            let Some(state) = self.listeners.get_mut(listener.0) else {
                return Poll::Ready(Err(ErrorKind::NotConnected));
            };
            let Some(&(end, acceptable)) = state.backlog.front() else { return Poll::Pending };
            if acceptable > kernel.now {
                return Poll::Pending;
            }
            state.backlog.pop_front();
            // The connection is gone if its node crashed in between.
            let Some(connection) = self.connections.get(end.connection) else { continue };
            if connection.end(end.side).is_owned {
                let [local, peer] = [end.side, end.side.other()].map(|side| {
                    as_seen_by(
                        state.address,
                        connection.end(side).address,
                        self.interfaces.has_linux_sockets(state.node),
                    )
                });
                return Poll::Ready(Ok(Accepted { end, local, peer }));
            }
        }
    }

    /// Wakes `waker` when there is a connection to accept.
    pub(crate) fn wait_for_connection<E>(
        &mut self,
        kernel: &mut Kernel<E>,
        listener: ListenerId,
        waker: Waker,
    ) {
        kernel.wait(Wait::Accept { listener: listener.number() });
        match self.listeners.get_mut(listener.0) {
            Some(state) if !state.acceptors.iter().any(|other| other.will_wake(&waker)) => {
                state.acceptors.push(waker);
            }
            Some(_) => kernel.discard(Some(waker)),
            None => kernel.wake(Some(waker)),
        }
    }

    /// Stops listening. Connections that were not accepted are reset.
    pub(crate) fn close_listener<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, listener: ListenerId) {
        let Some(waiting) = self.forget_listener(kernel, listener) else { return };
        for (end, _) in waiting {
            self.abort(kernel, end);
        }
    }

    /// Removes a listening socket, and returns the connections that waited at it. The caller decides what happens to
    /// them.
    pub(crate) fn forget_listener<E>(
        &mut self,
        kernel: &mut Kernel<E>,
        listener: ListenerId,
    ) -> Option<VecDeque<(EndId, SimTime)>> {
        let state = self.listeners.get_mut(listener.0)?;
        let waiting = std::mem::take(&mut state.backlog);
        kernel.to_wake.append(&mut state.acceptors);
        let (node, address) = (state.node, state.address);
        self.listeners.unbind(node, address);
        Some(waiting)
    }

    /// Adds a connection to the backlog. It can be accepted after the accept latency. Returns `false` if the backlog
    /// is full or the socket is gone.
    pub(crate) fn queue_connection<E: From<NetDue>>(
        &mut self,
        kernel: &mut Kernel<E>,
        listener: ListenerId,
        end: EndId,
        link: LinkId,
    ) -> bool {
        let Some(state) = self.listeners.get_mut(listener.0) else { return false };
        let least = if self.interfaces[state.node].runs_program { SOMAXCONN } else { 0 };
        if state.backlog.len() >= self.settings.limits.backlog.max(least) {
            return false;
        }
        let site = link.latency_site();
        let wait = self.settings.shape.sample(&mut kernel.choices, site, self.settings.accept);
        let acceptable = kernel.now.after_nanos(wait).max(state.last_acceptable);
        state.last_acceptable = acceptable;
        state.backlog.push_back((end, acceptable));
        kernel.events.put(acceptable, NetDue::Acceptable(listener).into());
        true
    }

    /// Wakes the acceptors, because a connection can be accepted.
    pub(crate) fn acceptable<E>(&mut self, kernel: &mut Kernel<E>, listener: ListenerId) {
        if let Some(state) = self.listeners.get_mut(listener.0) {
            kernel.to_wake.append(&mut state.acceptors);
        }
    }

    /// Makes all waiting connections acceptable now.
    pub(crate) fn accept_at_once<E>(&mut self, kernel: &mut Kernel<E>, listener: ListenerId) {
        if let Some(state) = self.listeners.get_mut(listener.0) {
            state.backlog.iter_mut().for_each(|(_, acceptable)| *acceptable = kernel.now.min(*acceptable));
            state.last_acceptable = state.last_acceptable.min(kernel.now);
        }
        self.acceptable(kernel, listener);
    }
}

/// The default of `net.core.somaxconn` on Linux.
const SOMAXCONN: usize = 4096;
