//! The handle to a node.

use std::fmt;
use std::rc::Rc;

use samestep_provider_traits::Providers;

use crate::consensus::invariants::Invariants;
use crate::consensus::{Core, LOG};
use crate::error::{CallError, Error, WatchError};
use crate::machine::Machine;
use crate::metrics::Metrics;
use crate::node::Node;
use crate::options::{ELECTION_TICKS, Options, check_address};
use crate::watch::Watch;

/// One node of a cluster, for the tasks of one thread. Clones are handles to the same node.
///
/// The node's own tasks do all the work, so any future may be dropped. Dropping the last handle stops the node as a kill
/// does, which loses nothing. [`Self::close`] also spares the cluster an election timeout.
pub struct Replica<M: Machine, P: Providers>(Rc<Handle<M, P>>);

struct Handle<M: Machine, P: Providers>(Rc<Node<M, P>>);

impl<M: Machine, P: Providers> Drop for Handle<M, P> {
    fn drop(&mut self) {
        self.0.stop(Error::Closed);
    }
}

impl<M: Machine, P: Providers> Replica<M, P> {
    /// Opens or creates the node's directory, restores its newest snapshot, and listens for its peers. It does not wait
    /// for a leader, so the first calls may be refused.
    ///
    /// # Errors
    ///
    /// See [`Error`].
    pub async fn open(world: P, options: Options) -> Result<Self, Error> {
        Ok(Self(Rc::new(Handle(Box::pin(Node::start(world, options, None)).await?))))
    }

    /// Like [`Self::open`], for a test of Raft's invariants.
    #[doc(hidden)]
    pub async fn open_checked(world: P, options: Options, invariants: Invariants) -> Result<Self, Error> {
        Ok(Self(Rc::new(Handle(Box::pin(Node::start(world, options, Some(invariants))).await?))))
    }

    /// Replicates `command`, of at most 4 MiB. Returns the machine's reply once a majority has synced the command, and
    /// this node has applied it. Only the leader accepts commands.
    ///
    /// Concurrent calls share their syncs and messages. They apply in the order in which they are first polled. If the
    /// future is dropped, the command may still apply.
    ///
    /// # Errors
    ///
    /// See [`CallError`]. Without a majority, the call ends after five election timeouts at the latest.
    pub async fn propose(&self, command: impl AsRef<[u8]>) -> Result<M::Reply, CallError> {
        let outcome = self.node().update(|core| core.propose(command.as_ref()))?;
        Ok(outcome.await.unwrap_or(Err(CallError::Unknown))?.expect("a command must have a reply"))
    }

    /// Calls `read` with a state that has each command that any node confirmed before this call. So reads and commands
    /// are linearizable. Each node can read. A read costs one round trip to a majority, and no sync.
    ///
    /// # Errors
    ///
    /// [`CallError::Refused`] if the node gets no such state within three election timeouts, or [`CallError::Busy`].
    pub async fn read<T>(&self, read: impl FnOnce(&M) -> T) -> Result<T, CallError> {
        loop {
            let confirmed = self.node().update(Core::read)?.await;
            let core = self.node().core.borrow();
            // A panic in `apply` may have left half of a command.
            if confirmed.is_err() || self.node().stopped.is_cancelled() {
                return Err(core.refusal());
            }
            if !core.is_restoring() {
                return Ok(read(&core.state.machine));
            }
        }
    }

    /// Starts a watch of `topic`, like [`Watch::start`] with this cluster's addresses and secret. The watch follows the
    /// leader, so it works on each node.
    ///
    /// # Errors
    ///
    /// [`WatchError::NoLeader`].
    pub async fn watch(&self, topic: impl AsRef<[u8]>) -> Result<Watch<P>, WatchError> {
        let node = self.node();
        // A node that has just joined knows the members only after it has caught up.
        if node.core.borrow().state.members.current.is_empty() {
            let _the_watch_reports_it = self.read(|_| ()).await;
        }
        let Metrics { leader, mut members, .. } = self.metrics();
        members.sort_by_key(|member| Some(member.id) != leader);
        let addresses = members.into_iter().map(|member| member.address);
        Watch::start(node.world.clone(), addresses, &node.options.secret, topic).await
    }

    /// Adds the node `id`, which its peers reach at `address`. Start that node first, with an empty directory, no
    /// founders, and an id that the cluster has never had. Only the leader accepts this call.
    ///
    /// The node gets a snapshot and the log, and then its vote. The call returns after that, and a retry waits again.
    /// If the node fails while it catches up, the call waits for it, or until you remove the member.
    ///
    /// # Errors
    ///
    /// See [`CallError`].
    pub async fn add_member(&self, id: u64, address: &str) -> Result<(), CallError> {
        let node = self.node();
        check_address(address).map_err(CallError::Invalid)?;
        // The checks need the newest membership.
        self.read(|_| ()).await?;
        if !node.core.borrow().check_new_member(id, address)? {
            let member = node.identify_new_member(id, address).await?;
            node.update(|core| core.add_member(&member))?.await.unwrap_or(Err(CallError::Unknown))?;
        }
        loop {
            let Metrics { leader, members, silent, .. } = self.metrics();
            match members.iter().find(|member| member.id == id) {
                Some(member) if member.is_voter && silent.contains(&id) => {
                    let problem =
                        format!("node {id} is a member, but does not answer: start it, or replace it");
                    return Err(CallError::Invalid(problem));
                }
                Some(member) if member.is_voter => return Ok(()),
                Some(_) if leader.is_some() => node.sleep_a_tick().await,
                _ => return Err(CallError::Unknown),
            }
        }
    }

    /// Removes the node `id` for good. If it runs, it stops with [`Error::Removed`]. Only the leader accepts this call.
    /// It refuses a removal after which no majority of the voters would answer. To replace a node that has failed, remove it first.
    ///
    /// # Errors
    ///
    /// See [`CallError`]. If `id` is the leader, it hands over, and refuses the call with the address of its successor.
    pub async fn remove_member(&self, id: u64) -> Result<(), CallError> {
        match self.node().update(|core| core.remove_member(id)) {
            Err(CallError::Refused { .. }) if id == self.node().options.id => {
                self.await_successor().await;
                Err(self.node().core.borrow().refusal())
            }
            proposed => proposed?.await.unwrap_or(Err(CallError::Unknown)).map(drop),
        }
    }

    /// The current state of this node. It may be out of date, as on a deposed leader.
    pub fn metrics(&self) -> Metrics {
        self.node().core.borrow().metrics()
    }

    /// Waits until the node stops, and returns the reason. A server should then exit.
    pub async fn stopped(&self) -> Error {
        self.node().stopped.cancelled().await;
        self.node().error().expect("a node must stop with a reason")
    }

    /// Stops the node for all handles, and closes its log. A leader first hands over, for at most an election timeout.
    ///
    /// # Errors
    ///
    /// The error that has stopped the node before, or [`Error::Storage`].
    pub async fn close(self) -> Result<(), Error> {
        let node = self.node();
        // The successor may need this node's vote.
        if !node.stopped.is_cancelled() && node.update(Core::hand_over) {
            self.await_successor().await;
        }
        let earlier = node.error();
        node.stop(Error::Closed);
        node.tasks.close().await;
        let log = node.core.borrow().log();
        let closed = log.close().await.map_err(|error| Error::storage(node.options.dir.join(LOG), error));
        earlier.map_or(closed, Err)
    }

    /// Waits until another node leads, for at most an election timeout.
    async fn await_successor(&self) {
        let node = self.node();
        for _ in 0..ELECTION_TICKS {
            if node.core.borrow().leader().is_some_and(|leader| leader != node.options.id) {
                return;
            }
            node.sleep_a_tick().await;
        }
    }

    fn node(&self) -> &Rc<Node<M, P>> {
        &self.0.0
    }
}

impl<M: Machine, P: Providers> Clone for Replica<M, P> {
    fn clone(&self) -> Self {
        Self(Rc::clone(&self.0))
    }
}

impl<M: Machine, P: Providers> fmt::Debug for Replica<M, P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Replica").field("options", &self.node().options).finish_non_exhaustive()
    }
}
