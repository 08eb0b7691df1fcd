//! Adds, moves and removes members. A node that does not lead passes the call to the leader.

use std::io;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use samestep_provider_traits::{Providers, TimeProvider};

use super::Node;
use crate::consensus::Core;
use crate::error::{CallError, DECLARATION, Error};
use crate::machine::Machine;
use crate::mechanisms::generations::Admission;
use crate::mechanisms::peers::Health;
use crate::members::MemberRecord;
use crate::net::channel::{Channel, PING_INTERVAL, SILENCE_MAX, invalid};
use crate::net::dialer::is_resolving;
use crate::net::protocol::{NodeInfo, Request, Response};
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

    /// Lets a leader move each member whose own options have a new address, as `add_member` would.
    pub(super) async fn store_requested_addresses(self: Rc<Self>) -> Result<(), Error> {
        let request = |id: u64| {
            self.update_address_book();
            self.book.borrow().request(id).filter(|_| self.core.borrow().serves()).map(str::to_owned)
        };
        loop {
            self.sleep_timeouts(1).await;
            let ids: Vec<u64> = self.core.borrow().state.members.current.keys().copied().collect();
            let mut has_failed = false;
            for id in ids {
                let Some(address) = request(id) else { continue };
                let stored =
                    self.store_address(id, &address, || request(id).as_ref() == Some(&address)).await;
                has_failed |= matches!(stored, Err(CallError::Invalid(_)));
            }
            if has_failed {
                self.sleep_timeouts(10).await;
            }
        }
    }

    async fn ask_leader(&self, leader: &str, id: u64, address: Option<&str>) -> Result<(), CallError> {
        let refused = CallError::Refused { leader: Some(leader.to_owned()) };
        let cluster = self.identity.get().cluster.ok_or(refused.clone())?;
        // The request is the second frame, so that a failure before it is known to have had no effect.
        let mut channel = self.connect_for_change(leader, cluster).await.ok_or(refused)?;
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

    /// The leader may not be at its `stored` address, for example because this call is about to change that.
    async fn connect_for_change(&self, stored: &str, cluster: u128) -> Option<Channel<P>> {
        let id =
            self.core.borrow().state.members.current.values().find(|it| it.address == stored).map(|it| it.id);
        for address in id.map_or_else(|| vec![stored.to_owned()], |id| self.addresses(id)) {
            if let Ok((channel, Response::Accepted)) = self.call(&address, &Request::Change { cluster }).await
            {
                return Some(channel);
            }
        }
        None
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
                "node {id} is a member, but does not respond: start it, or replace it"
            )));
        }
        if !is_there(&old) {
            self.store_address(id, address, || true).await?;
        }
        let has_its_vote = |core: &Core<M, P::Storage>| core.state.members.voters().any(|voter| voter == id);
        let differs = |core: &Core<M, P::Storage>| core.agrees_with(id) == Some(false);
        let was_removed = |core: &Core<M, P::Storage>| core.state.members.removed.contains(&id);
        self.await_settled(id, |core| has_its_vote(core) || differs(core) || was_removed(core)).await?;
        let core = self.core.borrow();
        match (has_its_vote(&core), differs(&core)) {
            (true, _) => Ok(()),
            (false, true) => Err(CallError::Invalid(format!(
                "member {id} gets no vote, because its state differs from the leader's: remove it, and check that it \
                 runs the same machine; if `snapshot` writes a `HashMap`, add `{DECLARATION}`"
            ))),
            (false, false) => Err(CallError::Unknown),
        }
    }

    /// Stores the address of a new or an existing member, if the right node responds there and the change `is_wanted`
    /// afterwards. No other function changes an address.
    async fn store_address(
        &self,
        id: u64,
        address: &str,
        is_wanted: impl Fn() -> bool,
    ) -> Result<(), CallError> {
        let old = self.core.borrow().check_member(id, address)?;
        let identified = self.identify_member(id, address, old.as_ref()).await;
        // A concurrent call may have stored an address meanwhile.
        let current = self.core.borrow().check_member(id, address)?;
        if current.is_some_and(|member| member.address == address) || !is_wanted() {
            return Ok(());
        }
        let node = identified?;
        let configured = node.details.and_then(|details| details.configured_address);
        let applied =
            self.update(|core| core.put_member(id, address, node.identity.directory, configured))?;
        applied.await.map_err(|_| CallError::Unknown)
    }

    /// Checks that the node at `address` can become the member `id`, or is the member `old`.
    async fn identify_member(
        &self,
        id: u64,
        address: &str,
        old: Option<&MemberRecord>,
    ) -> Result<NodeInfo, CallError> {
        let time = self.world.time();
        // The node may have just been started.
        let mut deadline = time.now() + START_TIME;
        let error = loop {
            let identified = self.identify(id, address).await;
            match identified.and_then(|node| Ok((self.check_node(&node, old)?, node))) {
                Ok((true, node)) => return Ok(node),
                Err(error) if is_resolving(&error) => deadline = time.now() + START_TIME,
                Err(error) if error.kind() == io::ErrorKind::InvalidData || time.now() >= deadline => {
                    break error;
                }
                Ok((false, _)) | Err(_) => {}
            }
            if self.stopped.is_cancelled() {
                return Err(CallError::Stopped);
            }
            self.sleep_a_tick().await;
        };
        Err(CallError::Invalid(match old {
            Some(MemberRecord { address: from, .. }) => format!(
                "cannot move member {id} from {from} to {address}: {error}; stop it, and start it there with its \
                 directory, or remove it first, and use a new id"
            ),
            None => format!(
                "cannot add node {id} at {address}: {error}; start it with that id, the cluster's secret, no founders \
                 and an empty directory"
            ),
        }))
    }

    /// Returns `false` if the node is a copy whose original may still run.
    fn check_node(&self, node: &NodeInfo, old: Option<&MemberRecord>) -> io::Result<bool> {
        let needed = self.core.borrow().state.metadata.version;
        if node.version < needed {
            return Err(invalid(format!(
                "its machine has version {}, but the cluster needs {needed}",
                node.version
            )));
        }
        match old {
            None if node.identity.cluster.is_none() && node.founders.is_empty() => Ok(true),
            None => Err(invalid("it has founders or a cluster")),
            Some(old) if node.identity.directory != old.directory => Err(invalid("it has another directory")),
            Some(old) => match self.core.borrow_mut().judge_process(old.id, node.process()) {
                Admission::Accepted => Ok(true),
                Admission::Wait => Ok(false),
                Admission::Duplicate => Err(invalid("it is a copy, and its original still responds")),
                Admission::Superseded => Err(invalid("a later copy of its directory has replaced it")),
            },
        }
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

/// The time for which `add_member` waits for a node that does not respond.
const START_TIME: Duration = Duration::from_secs(2);
