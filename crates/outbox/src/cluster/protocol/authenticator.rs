//! Opens connections between nodes, and checks who is at the other end.
//!
//! The secret shows only that a peer is some node of this operator. The greeting shows its cluster and its directory.
//! A connection back to the member's address shows that the caller is the process which serves it.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::timeout;

use super::admission::Rejection;
use super::channel::{Channel, invalid};
use super::cluster_identity::{ClusterIdentity, IdentityMatch};
use super::hello::Hello;
use super::identity::Identity;
use super::transport::Transport;
use crate::error::{Error, REPLACE};
use crate::store::thread::StoreHandle;

/// The credentials of this node.
#[derive(Clone)]
pub(crate) struct Authenticator {
    pub(crate) id: u64,
    pub(crate) identity: Identity,
    pub(crate) transport: Transport,
    pub(crate) secret: Arc<[u8]>,
    pub(crate) store: StoreHandle,
    /// Stops this node.
    pub(crate) stop: mpsc::Sender<Error>,
    /// Has [`CALLBACKS_MAX`] permits.
    pub(crate) callbacks: Arc<Semaphore>,
}

impl Authenticator {
    /// Authenticates a connection from a peer. Each of its calls must also pass [`Self::check_caller`].
    pub(crate) async fn accept(&self, stream: TcpStream) -> io::Result<(Channel, Hello)> {
        let stream = self.transport.accept(stream).await?;
        let (mut channel, peer) = Channel::open(stream, &self.secret, false, &self.identity.hello()).await?;
        self.agree(&mut channel, &peer, None).await.map(|()| (channel, peer))
    }

    pub(crate) async fn connect(&self, id: u64, address: &str) -> io::Result<Channel> {
        let (mut channel, peer) = self.greet(id, address).await?;
        self.agree(&mut channel, &peer, Some(address)).await?;
        self.identity.meet(address, &peer).await.map_err(io::Error::other)?;
        Ok(channel)
    }

    /// Checks that `caller` may act as its member. The error is a text for the caller's operator.
    pub(crate) async fn check_caller(&self, caller: &Hello) -> Result<(), String> {
        let view = self.identity.view();
        let mut addresses = view.addresses(caller).peekable();
        let is_verified = addresses.clone().any(|address| self.identity.is_occupant(address, caller));
        if !is_verified && !self.identity.is_own(caller) {
            while let Some(address) = addresses.next() {
                let cause = match self.call_back(caller, address).await {
                    Ok(true) => break,
                    Ok(false) => "another process answers there; stop the one that runs from a copy".into(),
                    Err(_) if addresses.peek().is_some() => continue,
                    Err(error) => format!("{error}; check the port and the certificate"),
                };
                return Err(format!("it does not call this node at {address}: {cause}"));
            }
        }
        self.identity.judge(caller).map_err(|rejection| format!("it refuses this node: {rejection}"))
    }

    /// Whether the process of `caller` answers at `address`.
    async fn call_back(&self, caller: &Hello, address: &str) -> io::Result<bool> {
        let call = async {
            let _permit = self.callbacks.acquire().await;
            let (mut channel, peer) = self.greet(caller.id, address).await?;
            if !self.identity.is_occupant(address, caller) {
                return Ok(false);
            }
            self.agree(&mut channel, &peer, Some(address)).await?;
            self.identity.meet(address, &peer).await.map(|()| true).map_err(io::Error::other)
        };
        timeout(HANDSHAKE_TIMEOUT, call).await?
    }

    async fn greet(&self, id: u64, address: &str) -> io::Result<(Channel, Hello)> {
        let stream = self.transport.connect(address).await?;
        let (channel, peer) = Channel::open(stream, &self.secret, true, &self.identity.hello()).await?;
        if peer.id != id {
            return Err(invalid(&format!("the address belongs to node {}", peer.id)));
        }
        self.identity.note_occupant(address, &peer);
        Ok((channel, peer))
    }

    /// Exchanges the verdicts of both nodes. If this node has connected to the peer, that was at `address`.
    async fn agree(&self, channel: &mut Channel, peer: &Hello, address: Option<&str>) -> io::Result<()> {
        let (view, verdict) = (self.identity.view(), self.identity.judge(peer));
        // An objection stops a node of an earlier release, so none goes to a node that may have another cluster's data.
        let may_object = peer.cluster() == ClusterIdentity::Undecided
            || view.cluster.compare(peer.cluster()) == IdentityMatch::Same;
        match verdict {
            Ok(()) => {}
            Err(Rejection::OtherDirectory(_)) if may_object => {}
            Err(rejection) => return Err(rejection.into()),
        }
        let exchange = async {
            channel.send(&verdict.is_ok()).await?;
            channel.receive::<bool>().await
        };
        let answer = exchange.await;
        verdict?;
        let hint = |error: io::Error| {
            io::Error::new(error.kind(), format!("it has stopped, or does not know this node ({error})"))
        };
        if answer.map_err(hint)? {
            return Ok(());
        }
        let objection = Rejection::Objection(peer.id);
        if view.yields_to(peer, address) {
            let cause = format!(
                "node {} knows this id with another directory; if it is of an old cluster, stop it, and otherwise {REPLACE}",
                peer.id
            );
            let _may_be_stopped = self.stop.try_send(Error::Stopped { cause });
        } else if self.identity.note_objection(peer.id) {
            tracing::warn!("{objection}");
        }
        Err(objection.into())
    }
}

impl From<Rejection> for io::Error {
    fn from(rejection: Rejection) -> Self {
        Self::new(io::ErrorKind::InvalidData, rejection)
    }
}

/// Whether `error` is a [`Rejection`]: the peer runs, and must not become a member.
pub(crate) fn is_rejection(error: &io::Error) -> bool {
    error.get_ref().is_some_and(<dyn std::error::Error + Send + Sync>::is::<Rejection>)
}

/// Maximum number of connections that check callers at the same time.
pub(crate) const CALLBACKS_MAX: usize = 8;
pub(crate) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);
