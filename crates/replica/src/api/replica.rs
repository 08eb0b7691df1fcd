//! The handle to a node, for the tasks of its thread.

use std::fmt;
use std::path::Path;
use std::rc::Rc;

use samestep_provider_traits::{Providers, TaskProvider};

use super::handle::{self, Handle};
use super::watch::Watch;
use crate::consensus::invariants::Invariants;
use crate::error::{CallError, Error, WatchError};
use crate::follow::Follower;
use crate::machine::Machine;
use crate::metrics::Metrics;
use crate::node::Node;
use crate::options::Options;

/// A handle to one node of a cluster, for the tasks of the node's thread. Clones are handles to the same
/// node. [`Self::handle`] returns a handle for other threads.
///
/// The node's own tasks do all the work, so any future may be dropped. Dropping the last handle stops the
/// node abruptly, like a kill, which loses no data. [`Self::close`] also transfers the leadership, so the
/// cluster need not wait for an election timeout.
pub struct Replica<M: Machine, P: Providers>(Rc<Owner<M, P>>);

struct Owner<M: Machine, P: Providers>(Rc<Node<M, P>>);

impl<M: Machine, P: Providers> Drop for Owner<M, P> {
    fn drop(&mut self) {
        self.0.stop(Error::Closed);
    }
}

/// The hidden lines around an example, which has a `node` with a machine `Jobs(Vec<String>)`.
macro_rules! example {
    ($($line:literal)*) => {
        concat!(
            "\n```\n# use samestep_replica::*;\n# #[derive(Default)] struct Jobs(Vec<String>);\n",
            "# impl Machine for Jobs { type Reply = usize; fn apply(&mut self, _: &[u8], _: &mut Events) -> usize { 0 }\n",
            "# fn snapshot(&self) -> Box<dyn Iterator<Item = Vec<u8>>> { Box::new(std::iter::empty()) }\n",
            "# fn restore(&mut self, _: &[u8]) -> Result<(), Box<dyn std::error::Error + Send + Sync>> { Ok(()) } }\n",
            "# async fn example<P: samestep_provider_traits::Providers>(world: P, node: Replica<Jobs, P>, options: Options)\n",
            "# -> Result<(), Box<dyn std::error::Error>> {\n",
            $($line, "\n",)*
            "# Ok(()) }\n```\n"
        )
    };
}
#[cfg(feature = "tokio")]
pub(super) use example;

impl<M: Machine, P: Providers> Replica<M, P> {
    /// Opens or creates the node's directory, restores its newest snapshot, and listens for its peers. It does not wait
    /// for a leader, but the first calls do.
    #[doc = example!(
        "let founders = [(1, \"db-1:7000\"), (2, \"db-2:7000\"), (3, \"db-3:7000\")];"
        "let options = Options::new(1, \"0.0.0.0:7000\", std::env::var(\"SECRET\")?).founders(founders);"
        "let node = Replica::<Jobs, _>::open(world, options).await?;"
    )]
    /// # Errors
    ///
    /// See [`Error`].
    pub async fn open(world: P, options: Options) -> Result<Self, Error> {
        Ok(Self(Rc::new(Owner(Box::pin(Node::start(world, options, None)).await?))))
    }

    /// Like [`Self::open`], for a test of Raft's invariants.
    #[doc(hidden)]
    pub async fn open_checked(world: P, options: Options, invariants: Invariants) -> Result<Self, Error> {
        Ok(Self(Rc::new(Owner(Box::pin(Node::start(world, options, Some(invariants))).await?))))
    }

    /// Returns a thread-safe handle. Like a clone of this handle, it keeps the node running.
    pub fn handle(&self) -> Handle<M> {
        let (handle, jobs) = handle::pair(self);
        drop(self.node().world.task().spawn("replica handle", handle::serve(self.clone(), jobs)));
        handle
    }

    /// Replicates `command`, which is limited to 4 MiB. Returns the machine's reply once a quorum has synced
    /// the command and this node has applied it. Any node accepts commands. The call survives a leader
    /// change, and never applies its command twice.
    ///
    /// Concurrent calls are batched, so they share syncs and messages. Their commands are applied in the
    /// order in which the futures are first polled. If the future is dropped, the command may still be
    /// applied.
    #[doc = example!(
        "match node.propose(\"add resize a.png\").await {"
        "    Ok(len) => println!(\"{len} jobs wait\"),"
        "    Err(CallError::Unknown) => println!(\"the job may have been added\"),"
        "    Err(error) => println!(\"the job was not added: {error}\"),"
        "}"
    )]
    /// # Errors
    ///
    /// See [`CallError`]. Without a quorum, the call fails within five election timeouts. With a quorum, it
    /// fails if the node applies nothing for 60 election timeouts.
    pub async fn propose(&self, command: impl AsRef<[u8]>) -> Result<M::Reply, CallError> {
        self.node().intake.propose(command.as_ref()).await
    }

    /// Performs a linearizable read: calls `read` with a state that includes every command that any node
    /// acknowledged before this call. Any node can serve reads. A read costs one round trip to a quorum, and
    /// no sync. If the machine's [deadline](Machine::deadline) has passed, the read waits for its expiry.
    #[doc = example!("let first = node.read(|jobs| jobs.0.first().cloned()).await?;")]
    /// # Errors
    ///
    /// [`CallError::Refused`] after the same timeouts as [`Self::propose`], [`CallError::Busy`] or
    /// [`CallError::Stopped`].
    pub async fn read<T>(&self, read: impl FnOnce(&M) -> T) -> Result<T, CallError> {
        self.node().confirm_read().await?;
        Ok(read(&self.node().core.borrow().state.machine))
    }

    /// Calls `read` with this node's state, without contacting a quorum. The state includes only committed
    /// commands, but may be arbitrarily stale, and may move backwards after a restart.
    ///
    /// # Errors
    ///
    /// [`CallError::Refused`] while the node has no state, because it waits for a snapshot, or [`CallError::Stopped`].
    #[expect(clippy::unused_async, reason = "it is called like the same method of a handle")]
    pub async fn read_stale<T>(&self, read: impl FnOnce(&M) -> T) -> Result<T, CallError> {
        self.node().check_readable()?;
        Ok(read(&self.node().core.borrow().state.machine))
    }

    /// Calls `list` as a linearizable read, like [`Self::read`], and subscribes to all later events whose
    /// topic begins with `prefix`. So no change is missed or seen twice. This node serves the subscription
    /// locally, without a connection or a log entry.
    #[doc = example!(
        "let (mut jobs, mut follower) = node.follow(\"jobs/\", |jobs| jobs.0.clone()).await?;"
        "while let Ok(event) = follower.next().await {"
        "    jobs.push(String::from_utf8(event.payload.clone())?);"
        "}"
    )]
    /// # Errors
    ///
    /// As for [`Self::read`].
    pub async fn follow<T>(
        &self,
        prefix: impl AsRef<[u8]>,
        list: impl FnOnce(&M) -> T,
    ) -> Result<(T, Follower), CallError> {
        let listing = self.read(list).await?;
        Ok((listing, self.node().update(|core| core.follow(prefix.as_ref()))))
    }

    /// Starts a durable subscription to `topic`, like [`Watch::start`] with this cluster's addresses and
    /// secret. The watch connects to the current leader, so it works on any node. If the events need not
    /// survive a restart, [`Self::follow`] is cheaper.
    #[doc = example!(
        "let mut watch = node.watch(\"jobs/done\").await?;"
        "let (event, token) = (watch.next().await?, watch.token()); // store both in one step"
    )]
    /// # Errors
    ///
    /// [`WatchError::NoLeader`].
    pub async fn watch(&self, topic: impl AsRef<[u8]>) -> Result<Watch<P>, WatchError> {
        let node = self.node();
        Watch::begin(&node.world, node.member_addresses().await, node.options.secrets.clone(), topic.as_ref())
            .await
    }

    /// Adds the node `id`, which its peers reach at `address`. Start that node first, with an empty
    /// directory, no founders, and an id that the cluster has never used. If `id` is an existing member that
    /// now runs at `address`, the call updates its address. Any node accepts this call.
    ///
    /// The new node receives a snapshot and the log, and becomes a voter once its state hash equals the leader's.
    /// The call returns after that
    /// promotion, and a retry waits for it too. If the node fails while it catches up, the call waits until
    /// the node returns or you remove it.
    #[doc = example!(
        "node.remove_member(3).await?; // it has failed for good"
        "node.add_member(4, \"db-4:7000\").await?;"
    )]
    /// # Errors
    ///
    /// See [`CallError`], and [`Options::founders`] for a cluster that outgrows its founders.
    pub async fn add_member(&self, id: u64, address: &str) -> Result<(), CallError> {
        Box::pin(self.node().change_member(id, Some(address))).await
    }

    /// Permanently removes the node `id`. If that node is running, it stops with [`Error::Removed`]. If it is
    /// the leader, it first transfers its leadership. Any node accepts this call. The call fails if the
    /// responsive voters would not form a quorum after the removal. To replace a failed node, remove it
    /// first.
    ///
    /// # Errors
    ///
    /// See [`CallError`].
    pub async fn remove_member(&self, id: u64) -> Result<(), CallError> {
        Box::pin(self.node().change_member(id, None)).await
    }

    /// Writes an online backup of the state to the file `path`, which is relative to the providers' root. The
    /// backup includes every command that was acknowledged before this call. Returns the index of its last
    /// entry.
    ///
    /// The file replaces an existing one once it is complete and durable. It is not encrypted, and its mode
    /// is 600. [`Options::restore_from`] bootstraps a new cluster from it.
    #[doc = example!("let index = node.backup(\"monday.backup\").await?;")]
    /// # Errors
    ///
    /// As for [`Self::read`], or [`CallError::Invalid`] with the error of the disk. The node continues after that.
    pub async fn backup(&self, path: impl AsRef<Path>) -> Result<u64, CallError> {
        self.node().backup(path.as_ref()).await
    }

    /// Waits until this node's view of the leader differs from `known`, and returns the new leader's id.
    /// `None` means that no leader is known.
    #[doc = example!(
        "let mut leader = None;"
        "while let Ok(new) = node.leader_change(leader).await {"
        "    println!(\"the leader is {new:?}\");"
        "    leader = new;"
        "}"
    )]
    /// # Errors
    ///
    /// [`CallError::Stopped`].
    pub async fn leader_change(&self, known: Option<u64>) -> Result<Option<u64>, CallError> {
        self.node().notices.leader_change(known).await
    }

    /// Returns this node's current metrics. Its view of the cluster may be stale, for example on a deposed
    /// leader.
    pub fn metrics(&self) -> Metrics {
        self.node().core.borrow().metrics()
    }

    /// Waits until the node stops, and returns the reason. A server should then exit.
    pub async fn stopped(&self) -> Error {
        self.node().notices.stopped().await
    }

    /// Shuts the node down gracefully for all handles, and closes its log. First, the commands in flight
    /// receive their replies, and a leader transfers its leadership. The call waits for these steps for at
    /// most two election timeouts and four syncs. If the node's snapshot file has vanished, the call also writes a new one.
    #[doc = example!("node.close().await?; // on SIGTERM")]
    /// # Errors
    ///
    /// The error that has stopped the node before, or [`Error::Storage`].
    pub async fn close(self) -> Result<(), Error> {
        Box::pin(self.node().close()).await
    }

    pub(super) fn node(&self) -> &Rc<Node<M, P>> {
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
