//! Describes why a connection failed, with the names of nodes.

use std::io::ErrorKind;
use std::net::SocketAddr;

use super::connection::{EndId, Side, TcpState};
use crate::kernel::NodeId;
use crate::net::Network;

impl Network {
    /// The node of `end`, and why the end failed. Returns `None` if the end is open or was closed in order.
    pub(crate) fn describe_failure(&self, end: EndId) -> Option<(NodeId, String)> {
        let connection = self.connections.get(end.connection)?;
        let (own, peer) = (connection.end(end.side), connection.end(end.side.other()));
        let outcome = match own.tcp_state {
            TcpState::Connecting if own.is_owned => "got no answer",
            TcpState::Failed(ErrorKind::ConnectionRefused) => "refused",
            TcpState::Failed(ErrorKind::TimedOut) => "timed out",
            TcpState::Failed(_) => "was reset",
            _ => return None,
        };
        let interface = &self.interfaces[peer.node];
        let name = &interface.name;
        let subject = match end.side {
            Side::Near if peer.address.ip() == interface.ip => format!("to {name}:{}", peer.address.port()),
            Side::Near => format!("to {}", peer.address),
            Side::Far => format!("from {name}"),
        };
        let reason = if !interface.is_on() {
            format!("; {name} is down")
        } else if [own.link, own.link_in].iter().any(|link| self.link(*link).is_closed()) {
            format!("; a partition cuts off {name}")
        } else if own.tcp_state == TcpState::Failed(ErrorKind::ConnectionRefused) {
            let listeners = self.describe_listeners(peer.node, peer.address);
            listeners.map_or_default(|listeners| format!("; {name} listens on {listeners}"))
        } else {
            String::new()
        };
        Some((own.node, format!("connection {subject} {outcome}{reason}")))
    }

    /// Where `node` listens, unless it does so at `wanted`.
    fn describe_listeners(&self, node: NodeId, wanted: SocketAddr) -> Option<String> {
        if self.listeners.find(node, wanted, self.interfaces.has_linux_sockets(node)).is_some() {
            return None;
        }
        let addresses = || self.listeners.of_node(node).map(|(address, _)| address);
        let at_port = addresses().filter(|address| address.port() == wanted.port());
        let ips: Vec<String> = at_port.map(|address| address.ip().to_string()).collect();
        if !ips.is_empty() {
            return Some(format!("{} only", ips.join(" and ")));
        }
        let mut ports: Vec<u16> = addresses().map(|address| address.port()).collect();
        ports.sort_unstable();
        ports.dedup();
        let mut listed: Vec<String> = ports.iter().take(PORTS_MAX).map(u16::to_string).collect();
        listed.extend((ports.len() > PORTS_MAX).then(|| "and others".to_owned()));
        Some(match listed.as_slice() {
            [] => "no port".to_owned(),
            [port] => format!("port {port}"),
            _ => format!("ports {}", listed.join(", ")),
        })
    }
}

const PORTS_MAX: usize = 8;
