//! Finds out the directories of new members. The founder with the lowest id does so for all founders.

use std::io;
use std::rc::Rc;
use std::time::Duration;

use samestep_provider_traits::{Providers, TimeProvider};

use super::Node;
use crate::consensus::state::Image;
use crate::disk::Identity;
use crate::error::{CallError, Error};
use crate::machine::Machine;
use crate::members::{Member, Members};
use crate::net::channel::{HANDSHAKE_TIMEOUT, MALFORMED, invalid};
use crate::net::protocol::{Request, Response};

impl<M: Machine, P: Providers> Node<M, P> {
    /// Makes the first snapshot once each founder has answered. The others get it like any later member.
    pub(super) async fn found(self: Rc<Self>) -> Result<(), Error> {
        let own = self.identity.get();
        let Some(((_, own_address), others)) =
            self.options.founders.split_first().filter(|(first, _)| first.0 == own.id)
        else {
            self.world.time().sleep(PATIENCE).await;
            if let Some((id, address)) =
                self.options.founders.first().filter(|_| self.identity.get().cluster.is_none())
            {
                let problem = "it has begun no cluster with this node: start each founder with the same list and secret";
                self.warn(&format!("node {id} at {address}"), &invalid(problem));
            }
            return Ok(());
        };
        if self.core.borrow().snapshot_index() > 0
            || own.cluster.is_some_and(|cluster| cluster != own.directory)
        {
            return Ok(());
        }
        let mut founders = vec![(own.id, own_address.clone(), own.directory)];
        for (id, address) in others {
            let identity = self.await_founder(*id, address).await?;
            founders.push((*id, address.clone(), identity.directory));
        }
        if self.join(own.directory).await? == own.directory {
            let (header, _) = self.directory.save(Image::first::<M>(Members::founders(founders))).await?;
            self.update(|core| core.handle_founded(&header));
        }
        Ok(())
    }

    /// Checks that the node at `address` can become the member `id`.
    pub(crate) async fn identify_new_member(&self, id: u64, address: &str) -> Result<Member, CallError> {
        // The node may have just been started.
        let deadline = self.world.time().now() + HANDSHAKE_TIMEOUT;
        let identified = loop {
            match self.identify(id, address).await {
                Err(error)
                    if error.kind() != io::ErrorKind::InvalidData && self.world.time().now() < deadline => {}
                identified => break identified,
            }
            self.sleep_a_tick().await;
        };
        let problem = match identified {
            Ok((identity, founders)) if identity.cluster.is_none() && founders.is_empty() => {
                return Ok(Member {
                    id,
                    address: address.to_owned(),
                    is_voter: false,
                    directory: identity.directory,
                });
            }
            Ok(_) => "it has founders or a cluster".to_owned(),
            Err(error) => error.to_string(),
        };
        Err(CallError::Invalid(format!(
            "cannot add node {id} at {address}: {problem}; start it with that id, the cluster's secret, no founders and \
             an empty directory"
        )))
    }

    async fn await_founder(&self, id: u64, address: &str) -> Result<Identity, Error> {
        let reported_at = self.world.time().now() + PATIENCE;
        loop {
            let error = match self.identify(id, address).await {
                // A second cluster would lack the data of the first.
                Ok((identity, founders))
                    if identity.cluster.is_some() && founders == self.options.founders =>
                {
                    return Err(Error::LostDirectory { id: self.options.id });
                }
                Ok((identity, _)) if identity.cluster.is_some() => invalid("it belongs to a cluster already"),
                Ok((identity, founders)) if founders == self.options.founders => return Ok(identity),
                Ok((_, founders)) => {
                    invalid(format!("it has the founders {founders:?}: give each founder the same list"))
                }
                Err(error)
                    if error.kind() != io::ErrorKind::InvalidData
                        && self.world.time().now() > reported_at =>
                {
                    invalid("it does not answer, and the cluster begins once all founders run")
                }
                Err(error) => error,
            };
            self.warn(&format!("node {id} at {address}"), &error);
            self.sleep_a_tick().await;
        }
    }

    async fn identify(&self, id: u64, address: &str) -> io::Result<(Identity, Vec<(u64, String)>)> {
        match self.call(address, &Request::Identify).await?.1 {
            Response::Identity { identity, founders } if identity.id == id => Ok((identity, founders)),
            Response::Identity { identity, .. } => {
                Err(invalid(format!("the address belongs to node {}", identity.id)))
            }
            _ => Err(invalid(MALFORMED)),
        }
    }
}

/// The time after which a missing founder is reported.
const PATIENCE: Duration = Duration::from_secs(10);
