//! Name lookup for nodes and groups of nodes.

use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use super::Interface;
use crate::kernel::fault_log::FaultFamily;
use crate::kernel::{Kernel, NodeId};
use crate::net::Network;
use crate::net::link::{LinkFault, link_between};
use crate::random::choice::ChoiceFamily;
use crate::random::freedom::Freedom;

/// Why a name lookup failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum LookupError {
    #[error("host name {0:?} is invalid: use only letters, digits, `-`, `_` and `.`")]
    Malformed(String),
    #[error("the simulated network has no node or group of nodes called {0:?}: check the name")]
    Unknown(String),
    #[error("the lookup of host name {0:?} failed because of a simulated network fault: try again")]
    Failed(String),
    #[error("the host name {0:?} does not resolve, because its container is stopped: try again")]
    Stopped(String),
}

/// A name server that is slow, or fails.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DnsOutage {
    /// The time until its response.
    pub(crate) delay: Duration,
    pub(crate) fails: bool,
    pub(crate) spares_clients: bool,
}

impl DnsOutage {
    /// Completes "each lookup ..".
    pub(crate) fn text(self) -> String {
        match self {
            Self { fails: false, delay, .. } => format!("takes {delay:.1?}"),
            Self { delay: Duration::ZERO, .. } => "fails".to_owned(),
            Self { delay, .. } => format!("fails after {delay:.1?}"),
        }
    }
}

impl LookupError {
    /// The kind of the matching I/O error.
    pub(crate) const fn kind(&self) -> ErrorKind {
        match self {
            Self::Malformed(_) => ErrorKind::InvalidInput,
            Self::Unknown(_) | Self::Stopped(_) => ErrorKind::NotFound,
            Self::Failed(_) => ErrorKind::TimedOut,
        }
    }
}

impl Network {
    /// The first alias answers reverse lookups.
    pub(crate) fn add_aliases(&mut self, node: NodeId, aliases: &[String]) {
        if let Some(first) = aliases.first() {
            self.interfaces[node].full_name.clone_from(first);
        }
        for alias in aliases {
            self.interfaces.by_alias.entry(alias.to_ascii_lowercase()).or_default().insert(node);
        }
    }

    /// Begins a lookup. Returns the time that must pass before [`Self::lookup`], if the name server has an outage.
    pub(crate) fn begin_lookup<E>(
        &self,
        kernel: &mut Kernel<E>,
        node: NodeId,
        host: &str,
    ) -> Option<Duration> {
        let needs_server = || host.parse::<IpAddr>().is_err() && host != "localhost";
        let outage = self.dns_outage_of(kernel, node).filter(|_| needs_server())?;
        kernel.fault(FaultFamily::SlowDns, Some(node), || format!("the lookup of {host} {}", outage.text()));
        Some(outage.delay)
    }

    fn dns_outage_of<E>(&self, kernel: &Kernel<E>, node: NodeId) -> Option<DnsOutage> {
        let is_hit = |outage: &DnsOutage| !outage.spares_clients || kernel.progress.is_server(Some(node));
        self.dns_outage.filter(|outage| is_hit(outage) && !kernel.choices.are_faults_stopped())
    }

    /// Looks up `host`, and returns at least one address.
    ///
    /// `host` is the name of a node, an address as text, or `localhost` for both loopback addresses. It can also be
    /// the common name of several nodes that differ in a final hyphen and number. Their addresses are ordered by
    /// node, unless the nodes are containers.
    pub(crate) fn lookup<E>(
        &mut self,
        kernel: &mut Kernel<E>,
        node: NodeId,
        host: &str,
    ) -> Result<Vec<IpAddr>, LookupError> {
        if let Ok(ip) = host.parse::<IpAddr>() {
            return Ok(vec![ip]);
        }
        if host == "localhost" {
            return Ok(vec![Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()]);
        }
        let is_part_of_name = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        if host.is_empty() || !host.bytes().all(is_part_of_name) {
            kernel.progress.connect_to_unknown(node, Some(host));
            return Err(LookupError::Malformed(host.to_owned()));
        }
        if self.dns_outage_of(kernel, node).is_some_and(|outage| outage.fails) {
            return Err(LookupError::Failed(host.to_owned()));
        }
        let chance = self.settings.chaos.lookup_failure;
        let site = link_between(node, node).site(LinkFault::Connect);
        if !kernel.spared.network && kernel.choices.happens(ChoiceFamily::Network, site, chance) {
            kernel.fault(FaultFamily::LookupFailure, Some(node), || host.to_owned());
            return Err(LookupError::Failed(host.to_owned()));
        }
        let all = self.interfaces.resolve(host);
        if all.is_empty() {
            kernel.progress.connect_to_unknown(node, Some(host));
            return Err(LookupError::Unknown(host.to_owned()));
        }
        let mut found: Vec<IpAddr> = all.iter().filter(|it| self.is_listed(it)).map(|it| it.ip).collect();
        if found.is_empty() {
            // The caller would have connected.
            let peer = self.interfaces.by_ip[&all[0].ip];
            kernel.progress.connect(node, peer);
            kernel.refusals.handle_refusal(node, (peer, None), kernel.now);
            return Err(LookupError::Stopped(host.to_owned()));
        }
        if self.has_containers {
            for index in 0..found.len() - 1 {
                let distance = Freedom::AddressOrder.pick(&mut kernel.choices, (found.len() - index) as u64);
                found.swap(index, index + usize::try_from(distance).expect("a pick must be below its bound"));
            }
        }
        Ok(found)
    }

    /// The name of the node with this address.
    pub(crate) fn reverse_lookup(&self, ip: IpAddr) -> Option<String> {
        let interface = &self.interfaces[*self.interfaces.by_ip.get(&ip)?];
        self.is_listed(interface).then(|| interface.full_name.clone())
    }

    /// Docker removes the names of a container that has stopped.
    fn is_listed(&self, interface: &Interface) -> bool {
        !self.has_containers || interface.is_on() && !interface.has_exited
    }
}
