//! The handle through which programs use an outbox.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use samestep_emission::backlog::{Published, Token, check_name};
use samestep_emission::{Origin, ProducerId};
use tokio::runtime;
use tokio::sync::{Semaphore, oneshot};

#[cfg(feature = "openraft")]
use crate::cluster::Node;
use crate::command::{Command, Issuer, Request};
use crate::error::Error;
use crate::metrics::Metrics;
use crate::options::Options;
use crate::store::import::Marker;
use crate::store::reader::Reader;
use crate::store::thread::{StoreHandle, StoreThread};
use crate::store::{self, Store};

pub(crate) mod backup;
pub(crate) mod restore;
mod scan;
pub(crate) mod subscription;
pub(crate) mod topic;

use subscription::Subscription;
use topic::Topic;

/// A handle to an open outbox. Clones refer to the same outbox, and any task may use them.
///
/// Each change is durable on return, and concurrent calls share syncs (group commit). If a future is dropped,
/// its change is applied completely or not at all. For backpressure, a call waits while 16 MiB of earlier
/// calls are in flight.
///
/// Dropping the last handle and subscription loses nothing, but the next `open` runs crash recovery. A
/// dropped cluster node releases its directory only after a short delay, so [close](Self::close) the node if
/// you want to reopen it.
///
/// ```
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let directory = tempfile::tempdir()?;
/// let outbox = samestep_outbox::Outbox::open(directory.path()).await?;
/// let mut orders = outbox.topic("orders").subscribe("billing").await?;
/// outbox.publish("orders", "order 1").await?;
///
/// let event = orders.next().await.ok_or("the outbox is closed")??;
/// assert_eq!(event.payload, "order 1");
/// orders.ack(&event).await?;
/// outbox.close().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Outbox(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    /// Stops before the store.
    #[cfg(feature = "openraft")]
    node: Option<Node>,
    /// For subscriptions, which read on threads of `runtime`.
    reader: Reader,
    runtime: runtime::Handle,
    thread: StoreThread,
    /// The memory for requests, in bytes.
    permits: Arc<Semaphore>,
    backlog_bytes_max: u64,
    publish_bytes_max: usize,
}

impl Drop for Inner {
    fn drop(&mut self) {
        if self.reader.check_owner().is_err() {
            self.thread.abandon();
            // Its drop would wake tasks of the parent's runtime.
            #[cfg(feature = "openraft")]
            std::mem::forget(self.node.take());
        }
    }
}

impl Outbox {
    /// Opens the outbox in `directory` with the default options, or creates it.
    ///
    /// # Errors
    ///
    /// See [`Self::open_with`].
    pub async fn open(directory: impl Into<PathBuf>) -> Result<Self, Error> {
        Self::open_with(directory, Options::default()).await
    }

    /// Opens the outbox in `directory`, or creates it. Must be called on a tokio runtime.
    ///
    /// # Errors
    ///
    /// [`Error::Unusable`] or [`Error::Log`] if files are corrupt or missing, or if the directory is in use.
    pub async fn open_with(directory: impl Into<PathBuf>, options: Options) -> Result<Self, Error> {
        options.check()?;
        let Options { backlog_bytes_max, publish_bytes_max, segment_bytes, .. } = options;
        let directory = absolute(&directory.into())?;
        Marker::check_absent(&directory)?;
        let nonce =
            u64::from_le_bytes(*store::random()?.as_bytes().first_chunk().expect("an id must have 16 bytes"));
        let issuer = Issuer { nonce, backlog_bytes_max };
        #[cfg(feature = "openraft")]
        let (thread, node) = match options.cluster {
            Some(cluster) => Node::open(directory, segment_bytes, issuer, cluster)
                .await
                .map(|(thread, node)| (thread, Some(node)))?,
            None => (StoreThread::open(directory, segment_bytes, false, issuer).await?.0, None),
        };
        #[cfg(not(feature = "openraft"))]
        let (thread, _) = StoreThread::open(directory, segment_bytes, false, issuer).await?;
        Ok(Self(Arc::new(Inner {
            #[cfg(feature = "openraft")]
            node,
            reader: thread.handle.call(|store| Ok(store.reader())).await?,
            runtime: runtime::Handle::current(),
            thread,
            permits: Arc::new(Semaphore::new(IN_FLIGHT_BYTES_MAX as usize)),
            backlog_bytes_max,
            publish_bytes_max,
        })))
    }

    /// Publishes one event. A topic's name consists of 1 to 255 ASCII letters, digits or characters of
    /// `._-:`.
    ///
    /// # Errors
    ///
    /// See [`Self::publish_batch`].
    pub async fn publish(&self, topic: &str, payload: impl Into<Bytes>) -> Result<(), Error> {
        self.publish_batch([(topic, payload)], None).await.map(drop)
    }

    /// Publishes 1 to 4,096 pairs of topic and payload atomically.
    ///
    /// `origin` makes the call idempotent: each producer numbers its calls from 1, and retries a call with
    /// the same number until it succeeds. Numbers may be skipped, and up to 65,536 calls per producer may be
    /// in flight.
    ///
    /// To detect a reused number, the outbox keeps the digests of up to 262,144 calls. Beyond that limit, it
    /// evicts the older digests of the producer with the most digests, except for that producer's first 16.
    /// If a used number's digest was evicted, a call with that number counts as a duplicate.
    ///
    /// # Errors
    ///
    /// [`Refusal::Reused`](crate::Refusal::Reused) if the number was used for other events,
    /// [`Refusal::Full`](crate::Refusal::Full) while the backlog is full, and
    /// [`Error::OutOfRange`] above [`Options::publish_bytes_max`]. See [`Error`] for the others.
    pub async fn publish_batch<T: AsRef<str>, P: Into<Bytes>>(
        &self,
        events: impl IntoIterator<Item = (T, P)>,
        origin: Option<Origin>,
    ) -> Result<Published, Error> {
        let events = own_events(events.into_iter().take(EVENTS_MAX + 1))?;
        Error::check_range("the number of events", events.len() as u64, 1, EVENTS_MAX as u64)?;
        let bytes = events.iter().map(|(_, payload)| payload.len() as u64).sum();
        Error::check_range(
            "the payload size (`publish_bytes_max`)",
            bytes,
            0,
            self.0.publish_bytes_max as u64,
        )?;
        let origin = origin.map(|origin| (origin.producer.get(), origin.number));
        self.submit(Command::Publish { events, origin }).await
    }

    /// Returns a handle to the topic `name`, to subscribe to the topic or to inspect it. This call changes
    /// nothing.
    pub fn topic<'a>(&'a self, name: &'a str) -> Topic<'a> {
        Topic { outbox: self, name }
    }

    /// Like [`Topic::subscribe`], with the subscriber and the topic as arguments. Prefer that method: if you
    /// swap the two names here, the subscription receives no events.
    pub async fn subscribe(&self, name: &str, topic: &str) -> Result<Subscription, Error> {
        self.topic(topic).subscribe(name).await
    }

    /// Like [`Topic::resume`], with the subscriber and the topic as arguments.
    pub async fn resume(&self, name: &str, topic: &str, token: Option<Token>) -> Result<Subscription, Error> {
        self.topic(topic).resume(name, token).await
    }

    /// Like [`Topic::ack`], with the subscriber and the topic as arguments.
    pub async fn ack(&self, name: &str, topic: &str, token: Token) -> Result<(), Error> {
        self.topic(topic).ack(name, token).await
    }

    /// Like [`Topic::unsubscribe`], with the subscriber and the topic as arguments.
    pub async fn unsubscribe(&self, name: &str, topic: &str) -> Result<(), Error> {
        self.topic(topic).unsubscribe(name).await
    }

    /// Returns each known producer with its highest number, sorted by id. A producer that lost its counter
    /// can continue above that number.
    ///
    /// # Errors
    ///
    /// See [`Error`].
    pub async fn producers(&self) -> Result<Vec<Origin>, Error> {
        self.submit(Command::Barrier).await?;
        self.store().call(|store| Ok(store.backlog()?.producers().collect())).await
    }

    /// Removes the deduplication state of a producer that will never retry a call. The outbox tracks at most
    /// 4,096 producers.
    ///
    /// # Errors
    ///
    /// See [`Error`].
    pub async fn retire_producer(&self, producer: ProducerId) -> Result<(), Error> {
        self.submit(Command::RetireProducer(producer.get())).await.map(drop)
    }

    /// Returns the size of the backlog, the topics, the lag of each subscriber, and the state of a cluster.
    ///
    /// # Errors
    ///
    /// If the outbox failed or is closed.
    pub async fn metrics(&self) -> Result<Metrics, Error> {
        self.check_owner()?;
        let bytes_max = self.0.backlog_bytes_max;
        let metrics = self.store().call(move |store| store.metrics(bytes_max)).await?;
        #[cfg(feature = "openraft")]
        if let Some(node) = &self.0.node {
            return Ok(node.complete(metrics));
        }
        Ok(metrics)
    }

    /// Changes the membership of the cluster to `members`, which are pairs of id and `host:port`. Call this
    /// method on a node that remains a member.
    ///
    /// Start each new node first, with an unused id and no [founders](crate::Cluster::founders). The call
    /// returns when the new nodes have copied the backlog and become voters. It retries without a deadline,
    /// and is safe to repeat after a crash.
    ///
    /// # Errors
    ///
    /// [`Error::OutOfRange`] unless there are 1 to 9 members, or if the outbox is embedded.
    /// [`Error::Unreachable`] if, for 10 seconds, no quorum of `members` responds, or a voter does not
    /// respond at its new address.
    #[cfg(feature = "openraft")]
    pub async fn set_members(
        &self,
        members: impl IntoIterator<Item = (u64, impl Into<String>)>,
    ) -> Result<(), Error> {
        self.check_owner()?;
        let members: crate::cluster::Members =
            members.into_iter().map(|(id, address)| (id, address.into())).collect();
        match &self.0.node {
            Some(node) => node.set_members(members).await,
            None => Err(Error::OutOfRange {
                what: "the number of an embedded outbox's peers",
                value: members.len() as u64,
                min: 0,
                max: 0,
            }),
        }
    }

    /// If this node is the leader, transfers the leadership to another voter. Call this method before a
    /// planned shutdown. During the transfer, calls wait for a few milliseconds with three voters, and for
    /// 1.4 seconds with five.
    ///
    /// # Errors
    ///
    /// [`Error::OutOfRange`] if the leader is the only voter. [`Error::Unavailable`] if no other voter
    /// becomes the leader within 5 seconds.
    #[cfg(feature = "openraft")]
    pub async fn hand_over(&self) -> Result<(), Error> {
        self.check_owner()?;
        self.store().call(Store::check_usable).await?;
        match &self.0.node {
            Some(node) => node.hand_over().await,
            None => Ok(()),
        }
    }

    /// Completes the calls in flight, ends all subscriptions, and closes the files for all handles.
    ///
    /// # Errors
    ///
    /// If the outbox failed earlier, or is already closed.
    pub async fn close(self) -> Result<(), Error> {
        self.check_owner()?;
        let _all = self.0.permits.acquire_many(IN_FLIGHT_BYTES_MAX).await.map_err(|_| Error::Closed)?;
        self.0.permits.close();
        #[cfg(feature = "openraft")]
        if let Some(node) = &self.0.node {
            node.stop().await;
        }
        self.store().call(Store::close).await
    }

    #[cfg(feature = "http")]
    pub(crate) fn publish_bytes_max(&self) -> usize {
        self.0.publish_bytes_max
    }

    /// Returns `None` for an embedded outbox.
    #[cfg(feature = "cli")]
    pub(crate) fn node(&self) -> Option<&Node> {
        self.0.node.as_ref()
    }

    /// The reason for which [`Metrics::has_quorum`] is false.
    #[cfg(feature = "http")]
    pub(crate) async fn obstacle(&self) -> Result<Option<String>, Error> {
        self.check_owner()?;
        self.store().call(Store::check_usable).await?;
        #[cfg(feature = "openraft")]
        if let Some(node) = &self.0.node {
            return Ok(node.check_ready().err());
        }
        Ok(None)
    }

    async fn submit(&self, command: Command) -> Result<Published, Error> {
        self.check_owner()?;
        let send = async {
            let bytes = u32::try_from(command.bytes()).expect("a command must be within its limits");
            let permits =
                Arc::clone(&self.0.permits).acquire_many_owned(bytes).await.map_err(|_| Error::Closed)?;
            let (reply, outcome) = oneshot::channel();
            self.send(Request { command, reply, _permit: permits });
            outcome.await.map_or(Err(Error::Closed), |(outcome, _command)| outcome)
        };
        #[cfg(feature = "openraft")]
        if self.0.node.is_some() {
            return tokio::time::timeout(crate::cluster::CALL_TIMEOUT, send)
                .await
                .unwrap_or(Err(Error::Unavailable));
        }
        send.await
    }

    fn send(&self, request: Request) {
        #[cfg(feature = "openraft")]
        if let Some(node) = &self.0.node {
            return node.submit(request);
        }
        self.store().submit(request);
    }

    fn check_owner(&self) -> Result<(), Error> {
        self.0.reader.check_owner()
    }

    fn store(&self) -> &StoreHandle {
        &self.0.thread.handle
    }
}

/// Checks the topics. Neighbours with the same topic share its name, which saves an allocation per event.
fn own_events(
    events: impl Iterator<Item = (impl AsRef<str>, impl Into<Bytes>)>,
) -> Result<Vec<(Arc<str>, Bytes)>, Error> {
    let mut owned: Vec<(Arc<str>, Bytes)> = Vec::with_capacity(events.size_hint().0);
    for (topic, payload) in events {
        let topic = match (topic.as_ref(), owned.last()) {
            (topic, Some((previous, _))) if topic == &**previous => Arc::clone(previous),
            (topic, _) => check_name(topic).map(|()| topic.into())?,
        };
        owned.push((topic, payload.into()));
    }
    Ok(owned)
}

fn absolute(path: &Path) -> Result<PathBuf, Error> {
    std::path::absolute(path).map_err(|error| Error::file("find", path, error))
}

/// Runs `work` on a thread that may block.
async fn blocking<T: Send + 'static>(
    runtime: &runtime::Handle,
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    runtime.spawn_blocking(work).await.unwrap_or(Err(Error::Closed))
}

const IN_FLIGHT_BYTES_MAX: u32 = 16 << 20;
pub(crate) const EVENTS_MAX: usize = 4096;
