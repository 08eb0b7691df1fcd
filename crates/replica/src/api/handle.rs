//! The handle to a node, for any thread. Commands go to the node's intake, and each other call is a job for its thread.

use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures_channel::{mpsc, oneshot};
use futures_util::StreamExt;
use samestep_provider_traits::{Providers, TaskProvider};

use super::replica::Replica;
use super::watch::Watch;
use crate::error::{CallError, Error, WatchError};
use crate::follow::Follower;
use crate::intake::Intake;
use crate::machine::Machine;
use crate::metrics::Metrics;
use crate::node::notices::Notices;

/// A thread-safe handle to one node of a cluster. It is `Send`, `Sync` and `Clone` if the machine's replies
/// are `Send`. The machine stays on the node's thread, and the closures of reads run on that thread too.
///
/// Each method works like the method of [`Replica`] with the same name. Dropping the last handle stops the
/// node abruptly, like a kill.
pub struct Handle<M: Machine> {
    intake: Arc<Intake<M::Reply>>,
    notices: Arc<Notices>,
    jobs: mpsc::UnboundedSender<Job<M>>,
}

type Done<T, E = CallError> = oneshot::Sender<Result<T, E>>;
/// Gets the machine, and the follower if the job has a prefix.
type Reader<M> = Box<dyn FnOnce(Result<(&M, Option<Follower>), CallError>) + Send>;

pub(super) enum Job<M> {
    Read { is_stale: bool, prefix: Option<Vec<u8>>, read: Reader<M> },
    Watch(Vec<u8>, Done<Watch, WatchError>),
    Change(u64, Option<String>, Done<()>),
    Backup(PathBuf, Done<u64>),
    Close(Done<(), Error>),
}

impl<M: Machine> Handle<M> {
    /// Starts a node on a new thread, with tokio's providers in the directory `root`, which is created if it is missing.
    /// It needs the feature `tokio`, and works in any runtime. In a simulation, use [`Replica::handle`] instead.
    #[cfg_attr(feature = "tokio", doc = super::replica::example!(
        "let node = Handle::<Jobs>::spawn(\"/var/lib/jobs\", options).await?;"
        "let len = node.propose(\"add resize a.png\").await?;"
    ))]
    /// # Errors
    ///
    /// As for [`Replica::open`].
    #[cfg(feature = "tokio")]
    #[expect(clippy::disallowed_methods, reason = "this call is for real programs")]
    pub async fn spawn(root: impl Into<PathBuf>, options: crate::Options) -> Result<Self, Error>
    where
        M::Reply: Send,
    {
        use samestep_tokio_providers::{TokioProviders, TokioRuntime};

        let (root, (opened, handle)) = (root.into(), oneshot::channel());
        let no_thread = |error| Error::Options(format!("cannot start the node's thread: {error}"));
        let run = move || {
            let created = std::fs::create_dir_all(&root).map_err(|error| Error::storage(&root, error));
            let started = created.and_then(|()| TokioRuntime::new().map_err(no_thread)).and_then(|runtime| {
                let replica =
                    runtime.block_on(Replica::open(TokioProviders::new(root, options.id), options))?;
                Ok((runtime, replica))
            });
            match started {
                Ok((runtime, replica)) => {
                    let (handle, jobs) = pair(&replica);
                    drop(opened.send(Ok(handle)));
                    runtime.block_on(serve(replica, jobs));
                }
                Err(error) => drop(opened.send(Err(error))),
            }
        };
        std::thread::Builder::new().name("replica".into()).spawn(run).map_err(no_thread)?;
        handle.await.unwrap_or(Err(Error::Panicked))
    }

    /// Replicates `command`, and returns the machine's reply. See [`Replica::propose`].
    pub async fn propose(&self, command: impl AsRef<[u8]>) -> Result<M::Reply, CallError> {
        self.intake.propose(command.as_ref()).await
    }

    /// Performs a linearizable read. See [`Replica::read`]. A panic in `read` propagates to the caller, and
    /// does not stop the node.
    pub async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce(&M) -> T + Send + 'static,
    ) -> Result<T, CallError> {
        Ok(self.visit(false, None, read).await?.0)
    }

    /// Reads this node's state, which may be stale. See [`Replica::read_stale`].
    pub async fn read_stale<T: Send + 'static>(
        &self,
        read: impl FnOnce(&M) -> T + Send + 'static,
    ) -> Result<T, CallError> {
        Ok(self.visit(true, None, read).await?.0)
    }

    /// Performs a linearizable read, and subscribes to all later events under a topic prefix. See
    /// [`Replica::follow`].
    pub async fn follow<T: Send + 'static>(
        &self,
        prefix: impl AsRef<[u8]>,
        list: impl FnOnce(&M) -> T + Send + 'static,
    ) -> Result<(T, Follower), CallError> {
        let (listing, follower) = self.visit(false, Some(prefix.as_ref().to_vec()), list).await?;
        Ok((listing, follower.expect("a job with a prefix must get a follower")))
    }

    /// Starts a durable subscription to `topic`. See [`Replica::watch`]. The watch works as long as the
    /// node's thread runs.
    pub async fn watch(&self, topic: impl AsRef<[u8]>) -> Result<Watch, WatchError> {
        self.submit(|done| Job::Watch(topic.as_ref().to_vec(), done))
            .await
            .unwrap_or(Err(WatchError::Stopped))
    }

    /// Adds a node to the cluster. See [`Replica::add_member`].
    pub async fn add_member(&self, id: u64, address: &str) -> Result<(), CallError> {
        self.change(id, Some(address.to_owned())).await
    }

    /// Removes a node from the cluster. See [`Replica::remove_member`].
    pub async fn remove_member(&self, id: u64) -> Result<(), CallError> {
        self.change(id, None).await
    }

    /// Writes a backup of the state to `path`. See [`Replica::backup`].
    pub async fn backup(&self, path: impl AsRef<Path>) -> Result<u64, CallError> {
        self.submit(|done| Job::Backup(path.as_ref().to_owned(), done))
            .await
            .unwrap_or(Err(CallError::Stopped))
    }

    /// Waits until the leader differs from `known`. See [`Replica::leader_change`].
    pub async fn leader_change(&self, known: Option<u64>) -> Result<Option<u64>, CallError> {
        self.notices.leader_change(known).await
    }

    /// Returns the node's latest metrics. See [`Replica::metrics`]. The node refreshes them ten times per
    /// election timeout, and at each leader change.
    pub fn metrics(&self) -> Metrics {
        self.notices.metrics()
    }

    /// Waits until the node stops, and returns the reason. See [`Replica::stopped`].
    pub async fn stopped(&self) -> Error {
        self.notices.stopped().await
    }

    /// Shuts the node down gracefully. See [`Replica::close`].
    pub async fn close(self) -> Result<(), Error> {
        match self.submit(Job::Close).await {
            Ok(closed) => closed,
            Err(oneshot::Canceled) => Err(self.stopped().await),
        }
    }

    async fn change(&self, id: u64, address: Option<String>) -> Result<(), CallError> {
        if self.notices.error().is_some() {
            return Err(CallError::Stopped);
        }
        let is_removal = address.is_none();
        self.submit(|done| Job::Change(id, address, done)).await.unwrap_or_else(|_| {
            match self.notices.error() {
                Some(Error::Removed { id: own }) if is_removal && own == id => Ok(()),
                _ => Err(CallError::Unknown),
            }
        })
    }

    async fn visit<T: Send + 'static>(
        &self,
        is_stale: bool,
        prefix: Option<Vec<u8>>,
        read: impl FnOnce(&M) -> T + Send + 'static,
    ) -> Result<(T, Option<Follower>), CallError> {
        let outcome = self.submit(|done| {
            let read: Reader<M> = Box::new(|state| {
                let run = |(machine, follower)| (catch_unwind(AssertUnwindSafe(|| read(machine))), follower);
                let _may_have_left = done.send(state.map(run));
            });
            Job::Read { is_stale, prefix, read }
        });
        let (result, follower) = outcome.await.unwrap_or(Err(CallError::Stopped))?;
        Ok((result.unwrap_or_else(|panic| resume_unwind(panic)), follower))
    }

    fn submit<T>(&self, job: impl FnOnce(oneshot::Sender<T>) -> Job<M>) -> oneshot::Receiver<T> {
        let (done, outcome) = oneshot::channel();
        let _cancels_the_outcome = self.jobs.unbounded_send(job(done));
        outcome
    }
}

impl<M: Machine> Clone for Handle<M> {
    fn clone(&self) -> Self {
        Self { intake: Arc::clone(&self.intake), notices: Arc::clone(&self.notices), jobs: self.jobs.clone() }
    }
}

impl<M: Machine> fmt::Debug for Handle<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Handle").field("id", &self.metrics().id).finish_non_exhaustive()
    }
}

/// Returns a handle, and the jobs for [`serve`].
pub(super) fn pair<M: Machine, P: Providers>(
    replica: &Replica<M, P>,
) -> (Handle<M>, mpsc::UnboundedReceiver<Job<M>>) {
    let (node, (jobs, receiver)) = (replica.node(), mpsc::unbounded());
    node.publish_metrics();
    (Handle { intake: Arc::clone(&node.intake), notices: Arc::clone(&node.notices), jobs }, receiver)
}

/// Runs the jobs until the node stops, or the last handle is dropped.
pub(super) async fn serve<M: Machine, P: Providers>(
    replica: Replica<M, P>,
    mut jobs: mpsc::UnboundedReceiver<Job<M>>,
) {
    while let Some(Some(job)) = replica.node().stopped.run(jobs.next()).await {
        if let Job::Close(done) = job {
            let _may_have_left = done.send(replica.close().await);
            return;
        }
        drop(replica.node().world.task().spawn("replica job", run(replica.clone(), job)));
    }
}

async fn run<M: Machine, P: Providers>(replica: Replica<M, P>, job: Job<M>) {
    let node = replica.node();
    match job {
        Job::Read { is_stale, prefix, read } => {
            let readable = if is_stale { node.check_readable() } else { node.confirm_read().await };
            let follower =
                prefix.filter(|_| readable.is_ok()).map(|prefix| node.update(|core| core.follow(&prefix)));
            let core = node.core.borrow();
            read(readable.map(|()| (&core.state.machine, follower)));
        }
        Job::Watch(topic, done) => {
            drop(done.send(Box::pin(replica.watch(topic)).await.map(Watch::for_any_thread)));
        }
        Job::Change(id, address, mut done) => {
            // The call may wait for ever for a node that has failed.
            let change = Box::pin(node.change_member(id, address.as_deref()));
            if let futures_util::future::Either::Left((outcome, _)) =
                futures_util::future::select(change, done.cancellation()).await
            {
                node.publish_metrics();
                let _may_have_left = done.send(outcome);
            }
        }
        Job::Backup(path, done) => drop(done.send(node.backup(&path).await)),
        Job::Close(_) => unreachable!("the loop must handle a close itself"),
    }
}
