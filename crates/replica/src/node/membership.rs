//! Adds, moves and removes members. A node that does not lead passes the call to the leader.

use std::io;
use std::pin::pin;

use samestep_provider_traits::{Providers, TimeProvider};

use super::Node;
use crate::consensus::Core;
use crate::error::{CallError, Error};
use crate::machine::Machine;
use crate::mechanisms::peers::Health;
use crate::members::MemberRecord;
use crate::net::channel::{Channel, PING_INTERVAL, SILENCE_MAX};
use crate::net::protocol::{Request, Response};
use crate::options::check_address;

impl<M: Machine, P: Providers> Node<M, P> {
    /// Adds or moves the member `id`, or removes it if there is no address.
    pub(crate) async fn change_member(&self, id: u64, address: Option<&str>) -> Result<(), CallError> {
        address.map_or(Ok(()), check_address).map_err(CallError::Invalid)?;
        let mut outcome = self.change_as_leader(id, address).await;
        // The second attempt follows a leader that has handed over, because it is the member to remove.
        for _ in 0..2 {
            let Err(CallError::Refused { leader: Some(leader) }) = &outcome else { break };
            outcome = match self.ask_leader(leader, id, address).await {
                Err(CallError::Refused { .. }) => self.change_as_leader(id, address).await,
                outcome => outcome,
            };
        }
        let has_removed_itself = address.is_none()
            && matches!(self.notices.error(), Some(Error::Removed { id: own }) if own == id);
        if has_removed_itself { Ok(()) } else { outcome }
    }

    /// Serves the call of another node, which gets empty frames meanwhile.
    pub(super) async fn serve_change(
        &self,
        mut channel: Channel<P>,
        id: u64,
        address: Option<&str>,
    ) -> io::Result<()> {
        let mut change = pin!(self.change_as_leader(id, address));
        let outcome = loop {
            match self.world.time().timeout(PING_INTERVAL, &mut change).await {
                Ok(outcome) => break outcome,
                Err(_) => channel.sender.ping().await?,
            }
        };
        channel.sender.send_value(&response(outcome)).await
    }

    /// Proposes the address that a member has announced, if this leader reaches it there.
    pub(super) fn store_addresses(&self) {
        let core = self.core.borrow();
        let moved = core.state.members.current.values().filter(|_| core.serves()).find_map(|member| {
            let address = self.working_address(member.id).filter(|address| *address != member.address)?;
            Some(MemberRecord { address, ..member.clone() })
        });
        drop(core);
        if let Some(member) = moved {
            let _repeated_at_the_next_tick = self.update(|core| core.propose_member(&member));
        }
    }

    async fn ask_leader(&self, leader: &str, id: u64, address: Option<&str>) -> Result<(), CallError> {
        let refused = CallError::Refused { leader: Some(leader.to_owned()) };
        let cluster = self.identity.get().cluster.ok_or(refused.clone())?;
        // The request is the second frame, so that a failure before it is known to have had no effect.
        let Ok((mut channel, Response::Accepted)) = self.call(leader, &Request::Change { cluster }).await
        else {
            return Err(refused);
        };
        channel.sender.send_value(&(id, address)).await.map_err(|_| CallError::Unknown)?;
        match channel.reader.next_value(self.world.time(), SILENCE_MAX).await {
            Ok(Response::Accepted) => {
                // The caller expects to see the change in this node's metrics.
                let _the_change_is_made = self.confirm_read().await;
                Ok(())
            }
            Ok(Response::Refused(problem)) => Err(CallError::Invalid(problem)),
            Ok(Response::NotLeading { leader }) => Err(CallError::Refused { leader }),
            Ok(Response::Busy) => Err(CallError::Busy),
            _ => Err(CallError::Unknown),
        }
    }

    async fn change_as_leader(&self, id: u64, address: Option<&str>) -> Result<(), CallError> {
        // The checks need the newest membership.
        self.confirm_read().await?;
        if let Some(address) = address {
            return self.add_member(id, address).await;
        }
        match self.update(|core| core.remove_member(id)) {
            Err(CallError::Refused { .. }) if id == self.options.id => {
                let ticks = self.core.borrow().handover_ticks();
                self.poll_for(ticks, |core| core.leader().is_some_and(|leader| leader != id)).await;
                Err(self.core.borrow().refusal())
            }
            proposed => {
                proposed?.await.map_err(|_| CallError::Unknown)?;
                self.await_settled(id, |_| true).await
            }
        }
    }

    async fn add_member(&self, id: u64, address: &str) -> Result<(), CallError> {
        let is_there =
            |member: &Option<MemberRecord>| member.as_ref().is_some_and(|member| member.address == address);
        let old = self.core.borrow().check_member(id, address)?;
        if old.as_ref().is_some_and(|member| member.is_voter)
            && is_there(&old)
            && self.core.borrow().health(id) <= Health::Stuck
        {
            return Err(CallError::Invalid(format!(
                "node {id} is a member, but does not answer: start it, or replace it"
            )));
        }
        if !is_there(&old) {
            let identified = self.identify_member(id, address, old.as_ref()).await;
            // A concurrent call may have added the node meanwhile.
            if !is_there(&self.core.borrow().check_member(id, address)?) {
                let directory = identified?;
                self.update(|core| core.put_member(id, address, directory))?
                    .await
                    .map_err(|_| CallError::Unknown)?;
            }
        }
        let has_its_vote = |core: &Core<M, P::Storage>| core.state.members.voters().any(|voter| voter == id);
        let was_removed = |core: &Core<M, P::Storage>| core.state.members.removed.contains(&id);
        self.await_settled(id, |core| has_its_vote(core) || was_removed(core)).await?;
        if has_its_vote(&self.core.borrow()) { Ok(()) } else { Err(CallError::Unknown) }
    }

    /// Waits until `holds`, and a majority knows of that. Fails once the node has no leader.
    async fn await_settled(
        &self,
        id: u64,
        holds: impl Fn(&Core<M, P::Storage>) -> bool,
    ) -> Result<(), CallError> {
        let is_done = |core: &Core<M, P::Storage>| holds(core) && core.is_settled(id) && !core.is_restoring();
        self.poll_for(u64::MAX, |core| is_done(core) || core.leader().is_none()).await;
        if is_done(&self.core.borrow()) { Ok(()) } else { Err(CallError::Unknown) }
    }
}

/// The response for the outcome of a call that only the leader serves.
pub(super) fn response(outcome: Result<(), CallError>) -> Response {
    match outcome {
        Ok(()) => Response::Accepted,
        Err(CallError::Refused { leader }) => Response::NotLeading { leader },
        Err(CallError::Stopped) => Response::NotLeading { leader: None },
        Err(CallError::Invalid(problem)) => Response::Refused(problem),
        Err(CallError::Busy) => Response::Busy,
        Err(CallError::Unknown) => Response::Unknown,
    }
}
