//! Bootstraps a cluster. Each founder polls the others, and one of them writes the first snapshot.

use std::io;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use samestep_provider_traits::{Providers, TimeProvider};

use super::Node;
use crate::consensus::state::{Beginning, State};
use crate::error::Error;
use crate::machine::Machine;
use crate::mechanisms::clock::first_time_ms;
use crate::members::Members;
use crate::net::channel::{MALFORMED, invalid};
use crate::net::protocol::{NodeDetails, NodeInfo, Request, Response};

impl<M: Machine, P: Providers> Node<M, P> {
    /// Reads the state to restore. A sole founder then begins its cluster, and any other one waits for its peers in a task.
    pub(super) async fn begin_bootstrap(self: &Rc<Self>) -> Result<(), Error> {
        let path = self.options.restore_from.as_deref();
        if let Some(path) = path.filter(|_| self.core.borrow().snapshot_index() > 0) {
            return Box::pin(self.check_kept_source(path)).await;
        }
        if self.options.founders.is_empty() || self.has_cluster() {
            return Ok(());
        }
        let mut state = State::default();
        if let Some(path) = path {
            let source;
            (state, source) = Box::pin(self.directory.load_source(&self.world, &self.options, path)).await?;
            self.source.set(Some(source));
            let log = self.core.borrow().log();
            self.directory.store_source_path(&log, path).await?;
        }
        if self.options.founders.len() == 1 {
            return Box::pin(Rc::clone(self).bootstrap(state)).await;
        }
        self.spawn("replica founder", |node| node.bootstrap(state));
        Ok(())
    }

    pub(super) fn info(&self) -> NodeInfo {
        NodeInfo {
            identity: self.identity.get(),
            founders: self.options.founders.clone(),
            version: M::VERSION,
            restores: self.options.restore_from.is_some(),
            details: Some(NodeDetails {
                credentials: self.credentials(),
                source: self.source.get(),
                configured_address: self.options.address(self.options.id).map(str::to_owned),
            }),
        }
    }

    pub(super) async fn identify(&self, id: u64, address: &str) -> io::Result<NodeInfo> {
        match self.call(address, &Request::Identify).await?.1 {
            Response::Identity(node) if node.identity.id == id => Ok(*node),
            Response::Identity(node) => {
                Err(invalid(format!("the address belongs to node {}", node.identity.id)))
            }
            Response::Refused(reason) => Err(invalid(reason)),
            _ => Err(invalid(MALFORMED)),
        }
    }

    /// The error of an empty node that has a source, if the node `peer` has a cluster that did not begin with it.
    pub(super) fn other_cluster_error(&self, peer: u64) -> Error {
        self.restore_error(&format!(
            "node {peer} belongs to a cluster that did not begin with it: if only this node has lost its directory, \
             remove member {}, and add this node with a new id and without restore_from; {SECOND_RESTORE}",
            self.options.id
        ))
    }

    fn restore_error(&self, problem: &str) -> Error {
        let path = self.options.restore_from.as_deref().expect("the node must have a source");
        Error::Options(format!("cannot restore from {}, because {problem}", path.display()))
    }

    /// Checks the option `restore_from` of a node whose directory has a cluster.
    async fn check_kept_source(&self, path: &Path) -> Result<(), Error> {
        let rejection = self.restore_error(&format!(
            "the directory {} has a cluster already, which did not begin with it: to continue with that cluster, \
             remove restore_from; {SECOND_RESTORE}",
            self.options.dir.display()
        ));
        let origin = self.core.borrow().state.metadata.origin();
        if origin.restored_index.is_none() {
            return Err(rejection);
        }
        let log = self.core.borrow().log();
        let is_same_path = self.directory.is_source_path(&log, path)?;
        let problem = match self.directory.describe_source(&self.world, &self.options, path).await {
            Ok(found) if origin.is(found.source) => {
                return if is_same_path {
                    Ok(())
                } else {
                    self.directory.store_source_path(&log, path).await
                };
            }
            // An operator may delete the source after the restore.
            Err(_) if is_same_path => return Ok(()),
            Err(error) => error.causes(),
            // The option is unchanged, and a regular backup has replaced the file.
            Ok(found) if is_same_path && found.is_backup_of(self.identity.get().directory) => {
                "it is a later backup of this cluster".to_owned()
            }
            // Release 0.3.0 has restored the cluster, and has ignored the option since.
            Ok(_) if origin.fingerprint.is_none() => "the cluster did not begin with it".to_owned(),
            Ok(_) => return Err(rejection),
        };
        let does = format!(
            "keeps its data, and does not restore from {}: {problem}; {SECOND_RESTORE}",
            path.display()
        );
        self.warn("a node ignores restore_from", "restore", &does);
        Ok(())
    }

    /// Whether this node has a snapshot, or waits for that of another founder.
    fn has_cluster(&self) -> bool {
        let own = self.identity.get();
        own.cluster.is_some_and(|cluster| cluster != own.directory) || self.core.borrow().snapshot_index() > 0
    }

    /// Polls the founders until this node has a cluster. A founder may restart with other options meanwhile, so only two
    /// equal rounds count.
    async fn bootstrap(self: Rc<Self>, state: State<M>) -> Result<(), Error> {
        let reported_at = self.world.time().now() + PATIENCE;
        let mut previous = None;
        while !self.has_cluster() {
            let mut founders = Vec::new();
            for (id, address) in &self.options.founders {
                founders.extend(self.poll_founder(*id, address, reported_at).await?);
            }
            let starts: Vec<_> =
                founders.iter().map(|it| (it.identity.directory, it.process().incarnation)).collect();
            if founders.len() < self.options.founders.len() || !self.is_first_founder(&founders)? {
                previous = None;
                self.sleep_a_tick().await;
            } else if previous.replace(starts.clone()) == Some(starts) {
                return self.write_first_snapshot(state, &founders).await;
            }
        }
        Ok(())
    }

    /// Returns `None` if the founder is not ready.
    async fn poll_founder(
        &self,
        id: u64,
        address: &str,
        reported_at: Duration,
    ) -> Result<Option<NodeInfo>, Error> {
        if id == self.options.id {
            return Ok(Some(self.info()));
        }
        let error = match self.identify(id, address).await {
            Ok(founder) => {
                self.check_source_of(&founder)?;
                if founder.founders == self.options.founders {
                    return Ok(Some(founder));
                } else if founder.identity.cluster.is_some() {
                    invalid("it belongs to a cluster already")
                } else {
                    invalid(format!(
                        "it has the founders {:?}: give each founder the same list",
                        founder.founders
                    ))
                }
            }
            Err(error)
                if error.kind() != io::ErrorKind::InvalidData && self.world.time().now() > reported_at =>
            {
                invalid(format!("it does not respond, and the cluster forms once all founders run: {error}"))
            }
            Err(error) => error,
        };
        self.warn_of_peer(&format!("node {id} at {address}"), &error);
        Ok(None)
    }

    fn check_source_of(&self, founder: &NodeInfo) -> Result<(), Error> {
        let (Some(own), Some(details)) = (self.source.get(), &founder.details) else { return Ok(()) };
        let id = founder.identity.id;
        if details.credentials.origin.is_some_and(|origin| !origin.is(own)) {
            return Err(self.other_cluster_error(id));
        }
        match details.source.filter(|other| *other != own) {
            Some(other) => Err(self.restore_error(&format!(
                "it ends at entry {}, and node {id} restores another source, which ends at entry {}: keep \
                 restore_from only on the founders that have the right source",
                own.index, other.index
            ))),
            None => Ok(()),
        }
    }

    /// Whether this node must write the first snapshot. That is the founder with the lowest id, unless another has a
    /// state to restore. The others get the snapshot like any later member.
    fn is_first_founder(&self, founders: &[NodeInfo]) -> Result<bool, Error> {
        let own = self.identity.get();
        let first = founders.iter().min_by_key(|founder| (!founder.restores, founder.identity.id));
        if first.is_none_or(|first| first.identity.id != own.id) {
            return Ok(false);
        }
        let joined = founders.iter().find(|it| it.identity.id != own.id && it.identity.cluster.is_some());
        let Some(joined) = joined else { return Ok(true) };
        // The writer of the first snapshot will call this node, or this directory is an old copy of the writer's.
        if founders.iter().any(|founder| Some(founder.identity.directory) == joined.identity.cluster) {
            return Ok(false);
        }
        let knows_origin =
            |it: &NodeInfo| it.details.as_ref().is_some_and(|it| it.credentials.origin.is_some());
        if self.source.get().is_none() || founders.iter().any(knows_origin) {
            Err(Error::LostDirectory { id: own.id })
        } else {
            Err(self.other_cluster_error(joined.identity.id))
        }
    }

    async fn write_first_snapshot(&self, state: State<M>, founders: &[NodeInfo]) -> Result<(), Error> {
        self.join(self.identity.get().directory).await?;
        if self.has_cluster() {
            return Ok(());
        }
        let members = self.options.founders.iter().zip(founders);
        let members = members.map(|((id, address), node)| (*id, address.clone(), node.identity.directory));
        let clocks: Vec<_> = founders.iter().map(|it| Some(it.details.as_ref()?.credentials.clock)).collect();
        let image = state.into_first_image(Beginning {
            members: Members::founders(members),
            version: founders.iter().map(|founder| founder.version).min().unwrap_or(0),
            time_ms: first_time_ms(&clocks),
            source: self.source.get(),
            has_old_founder: founders.iter().any(|founder| founder.details.is_none()),
        });
        let (header, _) = self.directory.save(image).await?;
        self.update(|core| core.handle_founded(&header));
        if let Some((source, path)) = self.source.get().zip(self.options.restore_from.as_ref()) {
            let does = format!(
                "begins a new cluster with the state of {} after entry {}",
                path.display(),
                source.index
            );
            self.warn("a cluster was restored", "restore", &does);
        }
        Ok(())
    }
}

/// The time after which a missing founder is reported.
const PATIENCE: Duration = Duration::from_secs(10);
const SECOND_RESTORE: &str =
    "to replace the cluster instead, stop it, keep its directories, and give the founders new ones";
