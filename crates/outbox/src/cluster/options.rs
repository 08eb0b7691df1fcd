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

/// The settings of one node of a replicated outbox, with the feature `openraft`.
///
/// Every node serves all calls, and passes changes to the leader. A change is confirmed once a majority has synced it.
/// Without a majority, calls fail with [`Error::Unavailable`](crate::Error::Unavailable) after 10 seconds, and
/// subscriptions after 3. A new leader takes over in about 2 seconds. The round trip between nodes must stay below
/// 250 ms, and a link must carry at least 64 KiB per second.
///
/// Peers authenticate each message with the secret (HMAC-SHA-256). The feature `rustls` adds `Cluster::tls`, which
/// also encrypts it.
///
/// Each cluster has a random identity, and a node with data talks to no other cluster. Only the process that answers at
/// a member's address can act as that member, so each node must be able to connect to all others.
///
/// If a node's directory is lost or corrupt, replace the node under a new id with
/// [`Outbox::set_members`](crate::Outbox::set_members). Its peers refuse a node that was emptied. A node whose directory
/// was copied waits until all other voters have answered it. `docs/outbox-operations.md` in the repository has the
/// rules.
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
    /// The node `id`, which listens for peers on `port` of 127.0.0.1. All nodes need the same `secret` of 16 to 4,096
    /// random bytes. The id `0x6964656e74697479` is reserved.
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

    /// Sets the first members of a new cluster, as pairs of id and `host:port`. Founders with different lists refuse
    /// each other. A node that has been started before, or that is not in the list, ignores it.
    ///
    /// The cluster starts once all founders have answered. Otherwise, founders that are emptied or start late could form
    /// a second cluster while the node with the events is down.
    pub fn founders(self, founders: impl IntoIterator<Item = (u64, impl Into<String>)>) -> Self {
        Self { founders: founders.into_iter().map(|(id, address)| (id, address.into())).collect(), ..self }
    }

    /// Encrypts the connections between nodes, with the feature `rustls`. Default: plain TCP. Set it on all nodes or on
    /// none: others cannot connect.
    ///
    /// `client` is for connections to peers, and `server` for those from them. A node's certificate must name the host
    /// of its address. Peers still need the secret.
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
