//! The settings of one node of a cluster.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;

#[cfg(feature = "rustls")]
use tokio_rustls::rustls::{ClientConfig, ServerConfig};

use super::protocol::transport::Transport;
use super::protocol::types::NAMING_NODE;
use super::{MEMBERS_MAX, Members};
use crate::error::Error;

/// The settings of one node of a replicated outbox. Requires the feature `openraft`.
///
/// Every node accepts all calls, and forwards changes to the leader. A change is confirmed once a quorum has
/// synced it. Without a quorum, calls fail with [`Error::Unavailable`](crate::Error::Unavailable) after 10
/// seconds, and subscriptions fail after 3 seconds. Failover to a new leader takes about 2 seconds. The
/// round-trip time between nodes must stay below 250 ms, and a link must carry at least 64 KiB per second.
///
/// Peers authenticate each message with the secret (HMAC-SHA-256). The feature `rustls` adds `Cluster::tls`,
/// which also encrypts the messages.
///
/// Each cluster is identified by a random id, and a node that holds data rejects nodes of any other cluster.
/// Only the process that listens at a member's address can act as that member. Peers verify this by
/// connecting back, so each node must be able to connect to all others.
///
/// If a node's directory is lost or corrupt, replace the node under a new id with
/// [`Outbox::set_members`](crate::Outbox::set_members). Peers reject a node whose directory was emptied. A
/// node whose directory was copied waits until all other voters have responded to it.
/// `docs/outbox-operations.md` in the repository specifies these rules.
///
/// ```no_run
/// use samestep_outbox::{Cluster, Options, Outbox};
///
/// # async fn run() -> Result<(), Box<dyn std::error::Error>> {
/// let cluster = Cluster::new(1, 7000, std::fs::read("/etc/shop/secret")?)
///     .listen_on([10, 0, 0, 1])
///     .founders([(1, "10.0.0.1:7000"), (2, "10.0.0.2:7000"), (3, "10.0.0.3:7000")]);
/// let outbox = Outbox::open_with("outbox", Options::default().cluster(cluster)).await?;
/// outbox.publish("orders", "order 1").await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Cluster {
    pub(super) id: u64,
    pub(super) address: SocketAddr,
    pub(super) secret: Arc<[u8]>,
    pub(super) founders: Members,
    pub(super) transport: Transport,
}

impl Cluster {
    /// Creates the settings of node `id`, which listens for peers on `port` of 127.0.0.1. All nodes need the
    /// same `secret` of 16 to 4,096 random bytes. The id `0x6964656e74697479` is reserved.
    pub fn new(id: u64, port: u16, secret: impl AsRef<[u8]>) -> Self {
        let address = (Ipv4Addr::LOCALHOST, port).into();
        Self {
            id,
            address,
            secret: secret.as_ref().into(),
            founders: Members::new(),
            transport: Transport::default(),
        }
    }

    /// Listens on `ip` instead of the loopback address.
    pub fn listen_on(mut self, ip: impl Into<IpAddr>) -> Self {
        self.address.set_ip(ip.into());
        self
    }

    /// Sets the initial members, which bootstrap a new cluster, as pairs of id and `host:port`. Founders with
    /// different lists reject each other. A node ignores the list if it was started before, or if it is not
    /// in the list.
    ///
    /// The cluster starts only after all founders have responded. Otherwise, founders that were emptied or
    /// that start late could form a second cluster while the node that holds the events is down.
    pub fn founders(self, founders: impl IntoIterator<Item = (u64, impl Into<String>)>) -> Self {
        Self { founders: founders.into_iter().map(|(id, address)| (id, address.into())).collect(), ..self }
    }

    /// Encrypts the connections between nodes with TLS. Requires the feature `rustls`. Default: plain TCP.
    /// Enable TLS on all nodes or on none, because a node with TLS and a node without it cannot connect.
    ///
    /// `client` configures outgoing connections to peers, and `server` configures incoming ones. A node's
    /// certificate must match the host in its address. Peers still need the secret.
    #[cfg(feature = "rustls")]
    pub fn tls(self, client: Arc<ClientConfig>, server: Arc<ServerConfig>) -> Self {
        Self { transport: Transport { tls: Some((client.into(), server.into())) }, ..self }
    }

    /// `directory` is for the error.
    pub(super) fn check(&self, directory: &Path) -> Result<(), Error> {
        Error::check_range("the length of the cluster's secret", self.secret.len() as u64, 16, 4096)?;
        Error::check_range("the number of founders", self.founders.len() as u64, 0, MEMBERS_MAX)?;
        if self.id == NAMING_NODE {
            let problem = format!("the node id {NAMING_NODE} is reserved; choose another");
            return Err(Error::Unusable { path: directory.into(), problem });
        }
        Ok(())
    }
}

impl fmt::Debug for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { id, address, founders, .. } = self;
        f.debug_struct("Cluster")
            .field("id", id)
            .field("address", address)
            .field("founders", founders)
            .finish_non_exhaustive()
    }
}
