//! Finds out the directories of new members. One founder does so for all founders, and begins the cluster.

use std::io;
use std::rc::Rc;
use std::time::Duration;

use samestep_provider_traits::{Providers, TimeProvider};

use super::Node;
use crate::consensus::state::State;
use crate::error::{CallError, Error};
use crate::machine::Machine;
use crate::members::{MemberRecord, Members};
use crate::net::channel::{MALFORMED, invalid};
use crate::net::protocol::{NodeInfo, Request, Response};

impl<M: Machine, P: Providers> Node<M, P> {
    /// Reads the state to restore. A sole founder then begins its cluster, and any other one waits for its peers in a task.
    pub(super) async fn begin_bootstrap(self: &Rc<Self>) -> Result<(), Error> {
        let (own, source) = (self.identity.get(), self.options.restore_from.as_ref());
        let (index, restored) =
            (self.core.borrow().snapshot_index(), self.core.borrow().state.metadata.restored_index);
        if let Some(source) = source.filter(|_| index > 0 && restored.is_none()) {
            return Err(Error::Options(format!(
                "cannot restore from {}, because the directory {} has a cluster already: use an empty directory",
                source.display(),
                self.options.dir.display()
            )));
        }
        if self.options.founders.is_empty()
            || index > 0
            || own.cluster.is_some_and(|cluster| cluster != own.directory)
        {
            return Ok(());
        }
        let state = match source {
            Some(source) => Box::pin(self.directory.load_source(&self.world, &self.options, source)).await?,
            None => State::default(),
        };
        if self.options.founders.len() == 1 {
            return Box::pin(Rc::clone(self).found(state)).await;
        }
        self.spawn("replica founder", |node| node.found(state));
        Ok(())
    }

    pub(super) fn info(&self) -> NodeInfo {
        NodeInfo {
            identity: self.identity.get(),
            founders: self.options.founders.clone(),
            version: M::VERSION,
            restores: self.options.restore_from.is_some(),
        }
    }

    /// Checks that the node at `address` can become the member `id`, or is the member `old`. Returns its directory.
    pub(super) async fn identify_member(
        &self,
        id: u64,
        address: &str,
        old: Option<&MemberRecord>,
    ) -> Result<u128, CallError> {
        // The node may have just been started.
        let deadline = self.world.time().now() + Duration::from_secs(2);
        let identified = loop {
            match self.identify(id, address).await {
                Err(error)
                    if error.kind() != io::ErrorKind::InvalidData && self.world.time().now() < deadline => {}
                identified => break identified,
            }
            self.sleep_a_tick().await;
        };
        let needed = self.core.borrow().state.metadata.version;
        let problem = match (identified, old) {
            (Ok(node), _) if node.version < needed => {
                format!("its machine has version {}, but the cluster needs {needed}", node.version)
            }
            (Ok(node), Some(old)) if node.identity.directory == old.directory => return Ok(old.directory),
            (Ok(node), None) if node.identity.cluster.is_none() && node.founders.is_empty() => {
                return Ok(node.identity.directory);
            }
            (Ok(_), Some(_)) => "it has another directory".to_owned(),
            (Ok(_), None) => "it has founders or a cluster".to_owned(),
            (Err(error), _) => error.to_string(),
        };
        Err(CallError::Invalid(match old {
            Some(MemberRecord { address: from, .. }) => format!(
                "cannot move member {id} from {from} to {address}: {problem}; start it there with its directory, or \
                 remove it first, and use a new id"
            ),
            None => format!(
                "cannot add node {id} at {address}: {problem}; start it with that id, the cluster's secret, no founders \
                 and an empty directory"
            ),
        }))
    }

    /// Waits for an answer of each founder. The one with the lowest id then makes the first snapshot, unless another has
    /// a state to restore. The others get it like any later member.
    async fn found(self: Rc<Self>, state: State<M>) -> Result<(), Error> {
        let (own, mut founders) = (self.identity.get(), Vec::new());
        for (id, address) in &self.options.founders {
            let founder =
                if *id == own.id { Some(self.info()) } else { self.await_founder(*id, address).await };
            let Some(founder) = founder else { return Ok(()) };
            founders.push((address.clone(), founder));
        }
        let all = || founders.iter().map(|(_, founder)| founder);
        let first = all().min_by_key(|founder| (!founder.restores, founder.identity.id));
        if first.is_none_or(|first| first.identity.id != own.id) {
            return Ok(());
        }
        let cluster = all()
            .filter(|founder| founder.identity.id != own.id)
            .find_map(|founder| founder.identity.cluster);
        match cluster {
            // This directory is an old copy, and catches up.
            Some(cluster) if cluster == own.directory => return Ok(()),
            // A second cluster would lack the data of the first.
            Some(_) if self.options.restore_from.is_none() => {
                return Err(Error::LostDirectory { id: own.id });
            }
            Some(_) => {
                let problem = "cannot restore, because another founder has a cluster: give all founders empty directories";
                return Err(Error::Options(problem.into()));
            }
            None => {}
        }
        if self.join(own.directory).await? != own.directory {
            return Ok(());
        }
        let version = all().map(|founder| founder.version).min().unwrap_or(0);
        let members = founders
            .iter()
            .map(|(address, node)| (node.identity.id, address.clone(), node.identity.directory));
        let image = state.into_first_image(Members::founders(members), version);
        let restored = image.metadata.restored_index.zip(self.options.restore_from.as_ref());
        let (header, _) = self.directory.save(image).await?;
        self.update(|core| core.handle_founded(&header));
        if let Some((index, source)) = restored {
            let does =
                format!("begins a new cluster with the state of {} after entry {index}", source.display());
            self.warn("a cluster was restored", "restore", &does);
        }
        Ok(())
    }

    /// Returns `None` if another founder has begun the cluster meanwhile.
    async fn await_founder(&self, id: u64, address: &str) -> Option<NodeInfo> {
        let reported_at = self.world.time().now() + PATIENCE;
        loop {
            let own = self.identity.get();
            if own.cluster.is_some_and(|cluster| cluster != own.directory)
                || self.core.borrow().snapshot_index() > 0
            {
                return None;
            }
            let error = match self.identify(id, address).await {
                Ok(founder) if founder.founders == self.options.founders => return Some(founder),
                Ok(founder) if founder.identity.cluster.is_some() => {
                    invalid("it belongs to a cluster already")
                }
                Ok(NodeInfo { founders, .. }) => {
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
            self.warn_of_peer(&format!("node {id} at {address}"), &error);
            self.sleep_a_tick().await;
        }
    }

    async fn identify(&self, id: u64, address: &str) -> io::Result<NodeInfo> {
        match self.call(address, &Request::Identify).await?.1 {
            Response::Identity(node) if node.identity.id == id => Ok(node),
            Response::Identity(node) => {
                Err(invalid(format!("the address belongs to node {}", node.identity.id)))
            }
            Response::Refused(reason) => Err(invalid(reason)),
            _ => Err(invalid(MALFORMED)),
        }
    }
}

/// The time after which a missing founder is reported.
const PATIENCE: Duration = Duration::from_secs(10);
