//! Decides whether a caller is a peer. A node joins the first cluster that knows it by its directory.

use samestep_provider_traits::Providers;

use super::Node;
use crate::disk::Identity;
use crate::error::Error;
use crate::machine::Machine;
use crate::members::MemberRecord;
use crate::net::protocol::{Hello, Response};

impl<M: Machine, P: Providers> Node<M, P> {
    /// # Errors
    ///
    /// [`Error::LostDirectory`] if this node is empty, and a cluster knows its id with another directory.
    pub(super) async fn admit(&self, hello: &Hello) -> Result<Response, Error> {
        let (Identity { id, directory, .. }, Hello { cluster, from, to }) = (self.identity.get(), hello);
        if to.id != id {
            return Ok(Response::Refused(format!("the address belongs to node {id}, not to node {}", to.id)));
        }
        let own_cluster = if to.directory == directory {
            Some(self.join(*cluster).await?)
        } else {
            self.identity.get().cluster
        };
        match own_cluster {
            // A node of the cluster that this one replaces may still run.
            None if self.options.restore_from.is_some() => {
                Ok(Response::Refused(format!("node {id} begins a new cluster")))
            }
            None => Err(Error::LostDirectory { id }),
            Some(own) if own != *cluster => {
                Ok(Response::Refused(format!("node {id} belongs to another cluster")))
            }
            Some(_) if self.was_removed(from.id) => Ok(Response::Removed),
            Some(_) => {
                self.announced.borrow_mut().extend([from, to].map(|member| (member.id, member.clone())));
                Ok(Response::Accepted)
            }
        }
    }

    /// Joins `cluster` unless this node has one, and returns the node's cluster.
    pub(super) async fn join(&self, cluster: u128) -> Result<u128, Error> {
        let _joining = self.joining.lock().await;
        if let Some(own) = self.identity.get().cluster {
            return Ok(own);
        }
        let (identity, log) =
            (Identity { cluster: Some(cluster), ..self.identity.get() }, self.core.borrow().log());
        self.directory.store_identity(&log, identity).await?;
        self.identity.set(identity);
        Ok(cluster)
    }

    /// The hello for `peer`, if this node knows both ends.
    pub(super) fn hello(&self, peer: u64) -> Option<Hello> {
        let mut from = self.member(self.options.id)?;
        if let Some(address) = self.options.address(from.id) {
            from.address.clone_from(address);
        }
        Some(Hello { cluster: self.identity.get().cluster?, from, to: self.member(peer)? })
    }

    /// A removed node stops, so it must learn of its removal only after a majority has.
    pub(super) fn was_removed(&self, id: u64) -> bool {
        let core = self.core.borrow();
        core.state.members.removed.contains(&id) && core.is_settled(id)
    }

    pub(super) fn member(&self, id: u64) -> Option<MemberRecord> {
        let current = self.core.borrow().state.members.current.get(&id).cloned();
        current.or_else(|| self.announced.borrow().get(&id).cloned())
    }
}
