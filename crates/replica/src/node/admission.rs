//! Decides whether a caller is a peer. A node joins the first cluster that knows it by its directory.

use samestep_provider_traits::Providers;

use super::Node;
use crate::consensus::status::Credentials;
use crate::disk::Identity;
use crate::error::Error;
use crate::machine::Machine;
use crate::mechanisms::generations::Admission;
use crate::members::MemberRecord;
use crate::net::protocol::{Hello, Response};

impl<M: Machine, P: Providers> Node<M, P> {
    /// A caller of release 0.3.0 has no `credentials`.
    ///
    /// # Errors
    ///
    /// [`Error::LostDirectory`] if this node is empty, and a cluster knows its id with another directory.
    /// [`Error::Options`] if the cluster that wants this node has not restored the node's source.
    pub(super) async fn admit(
        &self,
        hello: &Hello,
        credentials: Option<&Credentials>,
    ) -> Result<Response, Error> {
        let Identity { id, directory, cluster } = self.identity.get();
        let Hello { from, to, .. } = hello;
        if to.id != id {
            return Ok(Response::Refused(format!("the address belongs to node {id}, not to node {}", to.id)));
        }
        if cluster.is_none() {
            // Whether the caller's cluster has begun with this node's source, if both are known.
            let origin = credentials.and_then(|credentials| credentials.origin);
            let is_restored = self.source.get().map(|source| origin.map(|origin| origin.is(source)));
            match (to.directory == directory, is_restored) {
                (true, Some(Some(false))) => return Err(self.other_cluster_error(from.id)),
                (true, _) => self.join(hello.cluster).await?,
                (false, None | Some(Some(true))) => return Err(Error::LostDirectory { id }),
                // A node of the cluster that this one replaces may still run.
                (false, Some(_)) => {
                    return Ok(Response::Refused(format!("node {id} bootstraps a new cluster")));
                }
            }
        }
        if self.identity.get().cluster != Some(hello.cluster) {
            return Ok(Response::Refused(format!("node {id} belongs to another cluster")));
        }
        if self.was_removed(from.id) {
            return Ok(Response::Removed);
        }
        let admission = self.update(|core| {
            self.set_clock(core);
            core.handle_hello(from, credentials)
        });
        Ok(match admission {
            Some(Admission::Accepted) => {
                self.learn_addresses(hello, credentials);
                Response::Accepted
            }
            Some(Admission::Wait) => Response::Busy,
            Some(_) if credentials.is_none() => Response::Refused(format!(
                "a later copy of the directory of node {} has replaced it",
                from.id
            )),
            Some(Admission::Duplicate) => Response::Duplicate,
            Some(Admission::Superseded) => Response::Superseded,
            None => {
                let does = "rejects a peer that knows a later copy of this node's directory: if this member has moved, \
                     stop this node and delete its directory; if the copies are unwanted, stop them";
                self.warn("a directory has a later copy", "later copy", does);
                Response::Refused(format!("the address belongs to an old copy of the directory of node {id}"))
            }
        })
    }

    /// Joins `cluster` unless this node has one.
    pub(super) async fn join(&self, cluster: u128) -> Result<(), Error> {
        let _joining = self.joining.lock().await;
        if self.identity.get().cluster.is_none() {
            let identity = Identity { cluster: Some(cluster), ..self.identity.get() };
            let log = self.core.borrow().log();
            self.directory.store_identity(&log, identity).await?;
            self.identity.set(identity);
        }
        Ok(())
    }

    /// The hello for `peer` at `address`, if this node knows both ends.
    pub(super) fn hello(&self, peer: u64, address: &str) -> Option<(Hello, Credentials)> {
        let credentials = self.credentials();
        let book = self.book.borrow();
        let mut from = book.member(self.options.id)?.0.clone();
        // A peer that does not find this node at its stored address may try the configured one.
        if let Some(configured) = self.options.address(from.id) {
            configured.clone_into(&mut from.address);
        }
        let to = MemberRecord { address: address.to_owned(), ..book.member(peer)?.0.clone() };
        Some((Hello { cluster: self.identity.get().cluster?, from, to }, credentials))
    }

    pub(super) fn credentials(&self) -> Credentials {
        self.update_address_book();
        let book = self.book.borrow();
        let address = book.member(self.options.id).map(|(own, version)| (own.address.clone(), version));
        let mut core = self.core.borrow_mut();
        self.set_clock(&mut core);
        core.credentials(address)
    }

    /// A removed node stops, so it must learn of its removal only after a majority has.
    pub(super) fn was_removed(&self, id: u64) -> bool {
        let core = self.core.borrow();
        core.state.members.removed.contains(&id) && core.is_settled(id)
    }

    /// Copies the addresses of the node's own state into the book.
    pub(super) fn update_address_book(&self) {
        let state = &self.core.borrow().state;
        let mut book = self.book.borrow_mut();
        for member in state.members.current.values() {
            book.learn(member, state.applied());
        }
        for (id, former) in &state.metadata.extension.former_addresses {
            book.learn_former(*id, former);
        }
        book.handle_request(self.options.id, self.options.address(self.options.id));
    }

    fn learn_addresses(&self, Hello { from, to, .. }: &Hello, credentials: Option<&Credentials>) {
        self.update_address_book();
        let mut book = self.book.borrow_mut();
        let stored = credentials.and_then(|credentials| credentials.address.clone());
        let (address, version) = stored.unwrap_or_else(|| (from.address.clone(), 0));
        let request = Some(from.address.as_str()).filter(|it| version == 0 || *it != address);
        book.learn(&MemberRecord { address, ..from.clone() }, version);
        book.learn(to, 0);
        book.handle_request(from.id, request);
    }
}
