//! Bound ports. Each has one socket at the node, which the sockets with `SO_REUSEPORT` share. If their
//! addresses overlap, the port has the widest.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use super::Header;
use super::{Address, Family, State};
use crate::kernel::files::requests::Owner;
use crate::kernel::files::{FileId, Files};
use crate::wire::{Errno, Handle, Operation, Outcome};

#[derive(Debug, Default)]
pub(super) struct Ports {
    all: BTreeMap<Handle, Port>,
    by_number: BTreeSet<(u16, Handle)>,
    /// Number of ports that connections within the kernel have taken.
    ephemeral: u16,
}

#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "these properties are independent")]
struct Port {
    address: SocketAddr,
    is_stream: bool,
    /// Whether this port on `[::]` takes IPv4 too.
    is_dual: bool,
    is_shared: bool,
    /// Whether a socket has had a narrower address than the port.
    is_mixed: bool,
    /// Whether the program chose the number.
    is_fixed: bool,
    sockets: Vec<FileId>,
    /// The request for which the node owes an outcome: the bind, or the next connection or datagram.
    request: Option<Handle>,
}

impl Port {
    fn covers(&self, ip: IpAddr) -> bool {
        let own = self.address.ip();
        own == ip || (own.is_unspecified() && (own.is_ipv4() == ip.is_ipv4() || self.is_dual))
    }
}

impl Ports {
    pub(super) fn awaits_node(&self) -> bool {
        self.all.values().any(|port| port.request.is_some())
    }

    /// The port that takes the traffic to `address`.
    pub(super) fn find(&self, address: SocketAddr, is_stream: bool) -> Option<Handle> {
        let covering = self.numbered(address.port(), is_stream).filter(|(_, port)| port.covers(address.ip()));
        covering.min_by_key(|(_, port)| port.address.ip().is_unspecified()).map(|(handle, _)| handle)
    }

    pub(super) fn is_fixed(&self, port: Handle) -> bool {
        self.all[&port].is_fixed
    }

    /// The local port of a connection within the kernel. These are below the ports that providers choose.
    pub(super) fn next_ephemeral(&mut self) -> u16 {
        self.ephemeral = (self.ephemeral + 1) % EPHEMERAL_PORTS;
        EPHEMERAL_FIRST + self.ephemeral
    }

    fn numbered(&self, number: u16, is_stream: bool) -> impl Iterator<Item = (Handle, &Port)> {
        let handles = self.by_number.range((number, Handle(0))..=(number, Handle(u64::MAX)));
        handles
            .map(|(_, handle)| (*handle, &self.all[handle]))
            .filter(move |(_, port)| port.is_stream == is_stream)
    }

    fn get(&mut self, port: Handle) -> &mut Port {
        self.all.get_mut(&port).expect("a port must exist while it has a socket")
    }
}

impl Files {
    /// Starts to bind an Internet socket; [`finish`](Self::finish) has the result.
    pub fn bind(&mut self, id: FileId, address: SocketAddr) -> Result<(), Errno> {
        let socket = self.socket(id)?;
        let allows_v4 = socket.family == Family::V4 || !socket.options.is_v6_only();
        if socket.local.is_some() || socket.port.is_some() || (address.is_ipv4() && !allows_v4) {
            return Err(libc::EINVAL);
        }
        let mut port = Port {
            address,
            is_stream: socket.is_stream(),
            is_dual: address.is_ipv6() && address.ip().is_unspecified() && allows_v4,
            is_shared: socket.options.shares_port(),
            is_mixed: false,
            is_fixed: address.port() != 0,
            sockets: vec![id],
            request: None,
        };
        let reuse = socket.options.reuse();
        let is_wanted = |other: SocketAddr| other.port() == address.port() && port.covers(other.ip());
        if port.is_stream && port.is_fixed && self.is_occupied(reuse, is_wanted) {
            return Err(libc::EADDRINUSE);
        }
        let overlaps =
            |(_, other): &(Handle, &Port)| other.covers(address.ip()) || port.covers(other.address.ip());
        let taken: Vec<_> =
            self.network.ports.numbered(address.port(), port.is_stream).filter(overlaps).collect();
        if taken.iter().any(|(_, other)| !port.is_shared || !other.is_shared) {
            return Err(libc::EADDRINUSE);
        }
        if let [(handle, other)] = taken[..]
            && other.covers(address.ip())
            && (other.is_dual || !port.is_dual)
        {
            let is_narrower = other.address != address || other.is_dual != port.is_dual;
            // A bind in flight still has to give this socket its address, or its error.
            let is_bound = is_narrower || !self.needs_port(other.sockets[0]);
            let shared = self.network.ports.get(handle);
            shared.sockets.push(id);
            shared.is_mixed |= is_narrower;
            let socket = self.existing_socket(id);
            (socket.port, socket.local) = (Some(handle), is_bound.then_some(Address::Internet(address)));
            return Ok(());
        }
        let narrower: Vec<_> =
            taken.iter().map(|(handle, it)| (*handle, it.address, it.sockets.clone())).collect();
        port.is_mixed = !narrower.is_empty();
        for (handle, address, sockets) in narrower {
            for socket in sockets {
                self.existing_socket(socket).local.get_or_insert(Address::Internet(address));
                self.leave_port(handle, socket);
                port.sockets.push(socket);
            }
        }
        let is_published = address.ip().is_loopback() && self.network.published.contains(&address.port());
        let v4 = port.is_dual.then_some(Ipv4Addr::UNSPECIFIED.into());
        let also = v4.into_iter().chain(self.network.address.filter(|_| is_published)).collect();
        let handle = self.requests.new_handle();
        self.requests.set_owner(handle, Owner::Port(handle));
        let operation = if port.is_stream {
            Operation::Listen { address, also }
        } else {
            Operation::BindDatagrams { address, also }
        };
        self.requests.push(handle, operation);
        port.request = Some(handle);
        if port.is_fixed {
            self.network.ports.by_number.insert((address.port(), handle));
        }
        for socket in &port.sockets {
            self.existing_socket(*socket).port = Some(handle);
        }
        self.network.ports.all.insert(handle, port);
        Ok(())
    }

    /// The socket of a port that takes the traffic from `source` to `target`, of those for which `takes` holds.
    pub(super) fn choose_socket(
        &self,
        port: Handle,
        source: SocketAddr,
        target: IpAddr,
        takes: impl Fn(&State) -> bool,
    ) -> Option<FileId> {
        let port = &self.network.ports.all[&port];
        // As on Linux, the narrowest address that covers the target wins.
        let width = |id: &FileId| {
            let socket = self.find_socket(*id).filter(|socket| takes(&socket.state))?;
            if !port.is_mixed {
                return Some(0);
            }
            match socket.internet_address()?.ip() {
                own if own == target => Some(0),
                own if !own.is_unspecified() => None,
                own if own.is_ipv4() == target.is_ipv4() => Some(1),
                own => (own.is_ipv6() && !socket.options.is_v6_only()).then_some(2),
            }
        };
        let narrowest = port.sockets.iter().filter_map(width).min()?;
        let mut willing = port.sockets.iter().copied().filter(|id| width(id) == Some(narrowest));
        let index = usize::from(source.port()).checked_rem(willing.clone().count())?;
        willing.nth(index)
    }

    /// Asks the node for the next connection or datagram, if a socket of the port has space for it.
    pub(super) fn request_arrival(&mut self, handle: Handle) {
        let Some(port) = self.network.ports.all.get(&handle) else { return };
        let has_space = |id: &FileId| match self.find_socket(*id).map(|socket| &socket.state) {
            Some(State::Listening(listener)) => listener.wants_remote(),
            Some(State::Datagrams(datagrams)) => datagrams.wants_remote(),
            _ => false,
        };
        if port.request.is_some() || !port.sockets.iter().any(has_space) {
            return;
        }
        let request = if port.is_stream {
            let next = self.requests.new_handle();
            self.requests.set_owner(next, Owner::Port(handle));
            self.requests.push(next, Operation::Accept { listener: handle });
            next
        } else {
            self.requests.push(handle, Operation::Receive);
            handle
        };
        self.network.ports.get(handle).request = Some(request);
    }

    /// Takes the outcome of an operation on a port, or on the connection `handle` that it accepts.
    pub(in crate::kernel::files) fn handle_port_outcome(
        &mut self,
        port: Handle,
        handle: Handle,
        outcome: Outcome,
    ) {
        if !matches!(outcome, Outcome::Sent(_)) {
            self.network.ports.get(port).request = None;
        }
        match outcome {
            Outcome::Bound(result) => self.bound(port, result),
            Outcome::Connected(Ok(ends)) => self.accept_remote(port, handle, ends),
            Outcome::Datagram(Ok((source, bytes))) => {
                let own = self.network.ports.all[&port].address.ip();
                let target = self.network.source(own, source.ip());
                self.deliver_datagram(port, source, Header::from_network(target), bytes.into_vec());
            }
            Outcome::Connected(Err(error)) | Outcome::Datagram(Err(error)) | Outcome::Sent(Err(error)) => {
                let first = self.network.ports.all[&port].sockets[0];
                self.existing_socket(first).error = Some(error);
                self.touch(first);
            }
            _ => {}
        }
        self.request_arrival(port);
    }

    /// Removes a socket from its port, and closes the port after the last one.
    pub(super) fn leave_port(&mut self, handle: Handle, id: FileId) {
        let ports = &mut self.network.ports;
        let port = ports.get(handle);
        port.sockets.retain(|socket| *socket != id);
        if port.sockets.is_empty() {
            let (number, request) = (port.address.port(), port.request);
            ports.by_number.remove(&(number, handle));
            ports.all.remove(&handle);
            if let Some(request) = request {
                self.requests.forget(request);
            }
            self.requests.close(handle);
        }
    }

    fn bound(&mut self, handle: Handle, result: Result<SocketAddr, Errno>) {
        if let Ok(address) = result {
            self.network.ports.get(handle).address = address;
            self.network.ports.by_number.insert((address.port(), handle));
        }
        for id in self.network.ports.get(handle).sockets.clone() {
            let socket = self.existing_socket(id);
            match result {
                Ok(address) => _ = socket.local.get_or_insert(Address::Internet(address)),
                Err(error) => {
                    (socket.port, socket.error) = (None, Some(error));
                    self.leave_port(handle, id);
                }
            }
            self.touch(id);
        }
    }
}

const EPHEMERAL_FIRST: u16 = 32_768;
const EPHEMERAL_PORTS: u16 = 16_384;
