//! Makes a new outbox from a backup, or from the directory of a stopped one.

use std::fmt;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use samestep_emission::Origin;
use samestep_wal::ReadError;
use tokio::runtime::Handle;

use super::{Outbox, absolute, blocking};
#[cfg(feature = "openraft")]
use crate::cluster::restore::{Founder, Tail};
use crate::command::Issuer;
use crate::error::Error;
use crate::metrics::TopicMetrics;
use crate::options::Options;
use crate::store::Store;
use crate::store::backup::{Decoder, Head};
use crate::store::import::{CHUNK_BYTES, Marker, Read};
use crate::store::salvage::Salvage;
use crate::store::thread::StoreThread;

/// A summary of the state that [`Outbox::restore`] recovered. Later changes are lost. The `Display` output
/// explains the result to an operator.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Restored {
    /// All topics with their newest events, ordered by name.
    pub topics: Vec<TopicMetrics>,
    /// Each producer with its highest number, sorted by id.
    pub producers: Vec<Origin>,
    /// Each topic with corrupt pending events in the source directory, and the number of those events.
    /// Subscribers must [skip](crate::Topic::skip_corrupt) them.
    pub corrupt: Vec<(String, u64)>,
    /// One message for an operator per corruption in the source directory, and per loss. Empty if the
    /// directory was intact.
    pub losses: Vec<String>,
    /// Whether the corruption has cost a change. A corrected byte or a corrupt acknowledged event costs none.
    pub(crate) has_loss: bool,
}

/// A backup, or an open directory.
struct Source {
    head: Head,
    read: Read,
    #[cfg(feature = "openraft")]
    tail: Option<Tail>,
    /// The store of a directory.
    thread: Option<StoreThread>,
    findings: Vec<String>,
    losses: Vec<String>,
}

impl Outbox {
    /// Creates an outbox from `source` in `directory`, which must be empty or absent. [Open](Self::open_with)
    /// it afterwards.
    ///
    /// `source` is a [backup](Self::backup), or the directory of a stopped outbox or node. The source remains
    /// usable. Changes that are newer than the source are lost, and the tokens of lost events are rejected
    /// with [`Refusal::UnknownToken`](crate::Refusal).
    ///
    /// If the source directory is corrupt, the restore salvages every readable record. Check
    /// [`Restored::losses`].
    ///
    /// Without a cluster in `options`, the result is an embedded outbox. With a cluster, this node must be
    /// the only founder. It bootstraps a new cluster, to which `set_members` adds empty nodes. The nodes of
    /// the old cluster cannot join it.
    ///
    /// If a cluster permanently loses its quorum, restore from the directory of a surviving node. The restore
    /// applies that node's whole Raft log, including calls whose outcome was unknown. The result may lack
    /// confirmed events that only the lost nodes stored.
    ///
    /// ```
    /// # use samestep_outbox::{Options, Outbox};
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let root = tempfile::tempdir()?;
    /// # let [old, file, new] = ["old", "file", "new"].map(|name| root.path().join(name));
    /// let outbox = Outbox::open(old).await?;
    /// outbox.publish("orders", "order 1").await?;
    /// outbox.backup(&file).await?;
    ///
    /// println!("{}", Outbox::restore(&file, &new, Options::default()).await?);
    /// let copy = Outbox::open(&new).await?;
    /// assert_eq!(copy.topic("orders").peek(None, 10).await?[0].payload, "order 1");
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::Unusable`] or [`Error::Log`] if `source` is unreadable or in use, or if `directory` is not
    /// empty. After a failure or a crash, `directory` cannot be opened until a restore succeeds.
    pub async fn restore(
        source: impl Into<PathBuf>,
        directory: impl Into<PathBuf>,
        options: Options,
    ) -> Result<Restored, Error> {
        let (directory, segment_bytes) = (absolute(&directory.into())?, options.segment_bytes);
        #[cfg(feature = "openraft")]
        let founder = options.cluster.map(|cluster| Founder::of(cluster, &directory)).transpose()?;
        let source = Source::open(absolute(&source.into())?, segment_bytes).await?;
        let (runtime, path) = (Handle::current(), directory.clone());
        let marker = blocking(&runtime, move || Marker::create(&path)).await?;
        // Like a replica, it syncs only for its snapshot.
        let (thread, _) = StoreThread::open(directory.clone(), segment_bytes, true, NO_ISSUER).await?;
        let target = &thread.handle;
        target.call(|store| store.import(source.head, source.read)).await?;
        let losses = source.losses;
        #[cfg(feature = "openraft")]
        let losses = match source.tail {
            Some(tail) => [losses, target.call(|store| tail.apply(store)).await?].concat(),
            None => losses,
        };
        if let Some(thread) = source.thread {
            thread.handle.call(Store::close).await?;
        }
        let metadata = target.call(|store| Ok(store.digests())).await?;
        #[cfg(feature = "openraft")]
        let metadata = match founder {
            Some(founder) => founder.create_log(&directory, segment_bytes, target).await?,
            None => metadata,
        };
        let restored = target
            .call(move |store| {
                store.checkpoint(&metadata).and_then(|_| Restored::of(store, source.findings, losses))
            })
            .await?;
        target.call(Store::close).await?;
        blocking(&runtime, || marker.remove()).await.map(|()| restored)
    }
}

impl Source {
    async fn open(path: PathBuf, segment_bytes: u64) -> Result<Self, Error> {
        if path.is_dir() {
            return Self::open_directory(&path, segment_bytes).await;
        }
        let (mut decoder, head) = blocking(&Handle::current(), move || Decoder::open(&path)).await?;
        Ok(Self {
            head,
            read: Box::new(move |rest| decoder.read(rest)),
            #[cfg(feature = "openraft")]
            tail: None,
            thread: None,
            findings: Vec::new(),
            losses: Vec::new(),
        })
    }

    async fn open_directory(path: &Path, segment_bytes: u64) -> Result<Self, Error> {
        Marker::check_absent(path)?;
        if !has_log(path) {
            let problem = "it has no outbox; pass a backup, or the directory of a stopped outbox".into();
            return Err(Error::Unusable { path: path.into(), problem });
        }
        let is_node = cfg!(feature = "openraft") && path.join("raft").exists();
        let owned = path.to_owned();
        let salvage = move || Salvage::is_needed(&owned).then(|| Self::salvage(&owned, is_node)).transpose();
        if let Some(source) = blocking(&Handle::current(), salvage).await? {
            return Ok(source);
        }
        #[cfg_attr(
            not(feature = "openraft"),
            expect(unused_variables, reason = "only a node has more state")
        )]
        let (thread, metadata) = StoreThread::open(path.into(), segment_bytes, is_node, NO_ISSUER).await?;
        #[cfg(feature = "openraft")]
        let tail = if is_node {
            Some(Tail::open(path, segment_bytes, &thread.handle, &metadata).await?)
        } else {
            None
        };
        let (head, reader) = thread.handle.call(|store| Ok((store.head()?, store.reader()))).await?;
        let read = move |rest| match reader.read(rest, CHUNK_BYTES) {
            Err(ReadError::Corrupt(_)) => Ok(vec![Bytes::new()]),
            read => read.map_err(Error::log),
        };
        Ok(Self {
            head,
            read: Box::new(read),
            #[cfg(feature = "openraft")]
            tail,
            thread: Some(thread),
            findings: Vec::new(),
            losses: Vec::new(),
        })
    }

    fn salvage(path: &Path, is_node: bool) -> Result<Self, Error> {
        let mut salvage = Salvage::open(path)?;
        #[cfg(feature = "openraft")]
        if is_node {
            let (tail, digests) = Tail::salvage(path, &mut salvage)?;
            let findings = std::mem::take(&mut salvage.findings);
            let (head, read) = salvage.into_source(digests);
            return Ok(Self { head, read, tail: Some(tail), thread: None, findings, losses: Vec::new() });
        }
        if is_node || salvage.raft_log.is_some() {
            return Err(Error::corrupt(path, "it belongs to a node, whose Raft log cannot be read"));
        }
        salvage.replay_tail(path)?;
        let digests = std::mem::take(&mut salvage.metadata);
        let findings = std::mem::take(&mut salvage.findings);
        let losses = std::mem::take(&mut salvage.losses);
        let (head, read) = salvage.into_source(digests);
        Ok(Self {
            head,
            read,
            #[cfg(feature = "openraft")]
            tail: None,
            thread: None,
            findings,
            losses,
        })
    }
}

impl Restored {
    fn of(store: &mut Store, findings: Vec<String>, mut losses: Vec<String>) -> Result<Self, Error> {
        let census = store.census()?;
        let corrupt: Vec<_> = census.missing().map(|(topic, count)| (topic.into(), count)).collect();
        losses.extend(census.gaps().map(|(topic, gap)| match (gap.start, gap.end - 1) {
            (first, last) if first == last => format!("topic {topic}: event {first} is lost"),
            (first, last) => format!("topic {topic}: events {first} to {last} are lost"),
        }));
        let backlog = store.backlog()?;
        Ok(Self {
            topics: TopicMetrics::all(backlog),
            producers: backlog.producers().collect(),
            has_loss: !(losses.is_empty() && corrupt.is_empty()),
            corrupt,
            losses: [findings, losses].concat(),
        })
    }
}

/// Valid names need no escaping.
impl fmt::Display for Restored {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for TopicMetrics { name, published, kept, .. } in &self.topics {
            writeln!(f, "topic {name}: restored up to event {published}, {kept} pending")?;
        }
        for Origin { producer, number } in &self.producers {
            writeln!(f, "producer {producer}: restored up to number {number}")?;
        }
        for line in &self.losses {
            writeln!(f, "{line}")?;
        }
        for (topic, count) in &self.corrupt {
            writeln!(f, "topic {topic}: {count} of the pending events are corrupt, and must be skipped")?;
        }
        write!(
            f,
            "Later events, acknowledgements and subscriptions are lost, even if they were confirmed.\n\
             Producers can repeat their later calls. The token of a lost event is refused."
        )
    }
}

/// Recovery rebuilds a missing `wal.meta` from the segments.
fn has_log(directory: &Path) -> bool {
    let mut files = directory.join("events").read_dir().into_iter().flatten().flatten().map(|it| it.path());
    files.any(|file| file.ends_with("wal.meta") || file.extension().is_some_and(|it| it == "wal"))
}

/// These stores get no requests.
const NO_ISSUER: Issuer = Issuer { nonce: 0, backlog_bytes_max: 0 };
