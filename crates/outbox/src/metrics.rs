//! Backlog and lag, for operators.

use std::fmt;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric, MetricEncoder, text};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;
use samestep_emission::backlog::Backlog;

/// The state of an outbox, as this node knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Metrics {
    /// Size of the log from the oldest unacknowledged event to the end, in bytes.
    pub backlog_bytes: u64,
    /// The backlog size at which publishing is rejected, in bytes.
    pub backlog_bytes_max: u64,
    pub(crate) free_space: FreeSpace,
    /// The id of the cluster's leader. `None` for an embedded outbox, and during an election.
    pub leader: Option<u64>,
    /// Whether the node is in contact with a quorum and up to date. A follower must have heard from its
    /// leader within the last 3 seconds, must have applied the changes that were confirmed before that
    /// period, and must be able to reach the leader. The leader must have heard from a quorum. Always true
    /// for an embedded outbox.
    pub has_quorum: bool,
    /// On the leader, the state of the other nodes, sorted by id. Empty on any other node.
    pub followers: Vec<FollowerMetrics>,
    /// The nodes of the cluster, sorted by id. Empty for an embedded outbox.
    pub members: Vec<MemberMetrics>,
    /// All topics, ordered by name.
    pub topics: Vec<TopicMetrics>,
    /// Whether a record of the backlog is known to be corrupt, and is not yet repaired.
    pub is_corrupt: bool,
    /// All subscriptions, ordered by topic and name.
    pub subscribers: Vec<SubscriberMetrics>,
}

/// The state of one topic.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TopicMetrics {
    /// The topic's name.
    pub name: String,
    /// Sequence number of the newest event.
    pub published: u64,
    /// Number of events that at least one subscriber has not acknowledged. A topic without subscribers
    /// retains all its events.
    pub kept: u64,
    /// Number of subscriptions.
    pub subscriber_count: usize,
}

/// The state of one subscription.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SubscriberMetrics {
    /// The topic.
    pub topic: String,
    /// The subscriber's name.
    pub name: String,
    /// Sequence number of the newest acknowledged event.
    pub acknowledged: u64,
    /// Number of events that are published but not acknowledged.
    pub lag: u64,
    /// Whether a consumer reads the subscription from this node.
    pub is_connected: bool,
}

/// A node of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemberMetrics {
    /// The node's id.
    pub id: u64,
    /// The `host:port` at which peers reach the node.
    pub address: String,
    /// Whether the node is a voter. False while a new node is still a learner that copies the backlog.
    pub is_voter: bool,
}

/// The state of another node, as the leader knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FollowerMetrics {
    /// The node's id.
    pub id: u64,
    /// Number of the leader's Raft entries that the follower has not acknowledged.
    pub lag: u64,
    /// Whether the follower acknowledged a message within the last 3 seconds.
    pub is_connected: bool,
}

/// The free bytes of the disk, if its file system reports them. Other programs change them, so they do not count when
/// two states of an outbox are compared.
#[derive(Clone, Copy, Debug, Eq)]
pub(crate) struct FreeSpace(pub(crate) Option<u64>);

/// A gauge without labels: its name after `outbox_`, its help and its value.
pub(crate) type Gauge = (&'static str, &'static str, u64);

/// The metrics of an outbox, and further gauges of its server.
#[derive(Debug)]
struct Exposition(Metrics, Vec<Gauge>);

impl PartialEq for FreeSpace {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl TopicMetrics {
    pub(crate) fn all(backlog: &Backlog) -> Vec<Self> {
        let topics = backlog.topics().map(|(name, floor, subscriber_count)| Self {
            name: name.into(),
            published: floor.published,
            kept: floor.published - floor.acknowledged,
            subscriber_count,
        });
        topics.collect()
    }
}

impl Metrics {
    /// Renders the metrics, and the free disk space, in the Prometheus text format. All metrics are gauges,
    /// and their names begin with `outbox_`.
    pub fn to_prometheus(&self) -> String {
        self.clone().into_prometheus(Vec::new())
    }

    pub(crate) fn into_prometheus(self, further: Vec<Gauge>) -> String {
        let (mut registry, mut text) = (Registry::with_prefix("outbox"), String::new());
        registry.register_collector(Box::new(Exposition(self, further)));
        text::encode(&mut text, &registry).expect("writing to a `String` must not fail");
        text
    }
}

impl Collector for Exposition {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let Self(metrics, further) = self;
        let own = [
            (
                "backlog_bytes",
                "Size of the log from the oldest pending event on.",
                Some(metrics.backlog_bytes),
            ),
            ("backlog_bytes_max", "Size at which publishing is refused.", Some(metrics.backlog_bytes_max)),
            ("disk_free_bytes", "Free space of the disk.", metrics.free_space.0),
            ("corrupt", "Whether a record of the backlog is corrupt.", Some(metrics.is_corrupt.into())),
            ("leader", "Id of the leader.", metrics.leader),
            ("quorum", "Whether this node has caught up with a majority.", Some(metrics.has_quorum.into())),
        ];
        let further = further.iter().map(|&(name, help, value)| (name, help, Some(value)));
        for (name, help, value) in own.into_iter().chain(further) {
            let sample = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            value.map(|value| encode_value(value, sample)).transpose()?;
        }

        let followers = |value: fn(&FollowerMetrics) -> u64| {
            metrics.followers.iter().map(move |it| ([("node", it.id.to_string())], value(it)))
        };
        let help = "Raft entries that the follower lacks.";
        encode_family(&mut encoder, "follower_lag", help, followers(|it| it.lag))?;
        let help = "Whether the follower answers.";
        encode_family(&mut encoder, "follower_connected", help, followers(|it| it.is_connected.into()))?;

        // Valid names need no escaping.
        let unclaimed = metrics.topics.iter().filter(|it| it.subscriber_count == 0);
        let unclaimed = unclaimed.map(|it| ([("topic", it.name.clone())], it.kept));
        encode_family(&mut encoder, "unclaimed", "Events of a topic without a subscriber.", unclaimed)?;
        let subscribers = |value: fn(&SubscriberMetrics) -> u64| {
            let labels =
                |it: &SubscriberMetrics| [("topic", it.topic.clone()), ("subscriber", it.name.clone())];
            metrics.subscribers.iter().map(move |it| (labels(it), value(it)))
        };
        let help = "Sequence number of the newest acknowledged event.";
        encode_family(&mut encoder, "acknowledged", help, subscribers(|it| it.acknowledged))?;
        encode_family(&mut encoder, "lag", "Events that are not acknowledged.", subscribers(|it| it.lag))?;
        let help = "Whether a consumer reads from this node.";
        encode_family(&mut encoder, "connected", help, subscribers(|it| it.is_connected.into()))
    }
}

fn encode_family<const N: usize>(
    encoder: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    mut samples: impl Iterator<Item = ([(&'static str, String); N], u64)>,
) -> fmt::Result {
    let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
    samples.try_for_each(|(labels, value)| encode_value(value, family.encode_family(&labels)?))
}

/// An integer gauge ends at `i64::MAX`, but a limit or a node's id may be higher.
#[expect(clippy::cast_precision_loss, reason = "Prometheus stores each value as a double")]
fn encode_value(value: u64, encoder: MetricEncoder<'_>) -> fmt::Result {
    match i64::try_from(value) {
        Ok(value) => ConstGauge::new(value).encode(encoder),
        Err(_) => ConstGauge::new(value as f64).encode(encoder),
    }
}
