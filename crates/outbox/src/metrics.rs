//! Backlog and lag, for operators.

use std::fmt::Write;

use samestep_emission::backlog::Backlog;

/// The state of an outbox, as this node knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Metrics {
    /// Size of the log from the oldest unacknowledged event on.
    pub backlog_bytes: u64,
    /// The size at which publishing is refused.
    pub backlog_bytes_max: u64,
    /// The id of the cluster's leader. `None` for an embedded outbox, and during an election.
    pub leader: Option<u64>,
    /// Whether a node has caught up with the present leader's election, and has heard from it within 3 seconds. The
    /// leader must have heard from a majority, and must answer this node's calls. True for an embedded outbox.
    pub has_quorum: bool,
    /// On the leader, the other nodes in the order of their ids. Otherwise empty.
    pub followers: Vec<FollowerMetrics>,
    /// The nodes of the cluster in the order of their ids. Empty for an embedded outbox.
    pub members: Vec<MemberMetrics>,
    /// All topics, ordered by name.
    pub topics: Vec<TopicMetrics>,
    /// Whether a record of the backlog was found corrupt, and is not repaired.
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
    /// Number of events that a subscriber has not acknowledged. A topic without subscribers keeps all.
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
    /// The `host:port` at which its peers reach it.
    pub address: String,
    /// False while a new node copies the backlog.
    pub is_voter: bool,
}

/// The state of another node, as the leader knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FollowerMetrics {
    /// The node's id.
    pub id: u64,
    /// Number of the leader's Raft entries that it has not acknowledged.
    pub lag: u64,
    /// Whether it has acknowledged a message within 3 seconds.
    pub is_connected: bool,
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
    /// The metrics in the text format that Prometheus scrapes. All are gauges, whose names begin with `outbox_`.
    pub fn to_prometheus(&self) -> String {
        let mut text = String::new();
        let mut gauge = |name: &str, help: &str, samples: &mut dyn Iterator<Item = (String, u64)>| {
            let _infallible = writeln!(text, "# HELP outbox_{name} {help}\n# TYPE outbox_{name} gauge");
            for (labels, value) in samples {
                let _infallible = writeln!(text, "outbox_{name}{labels} {value}");
            }
        };
        let single = |value: Option<u64>| value.map(|value| (String::new(), value)).into_iter();
        // Valid names need no escaping.
        let each = |value: fn(&SubscriberMetrics) -> u64| {
            let labels =
                |it: &SubscriberMetrics| format!(r#"{{topic="{}",subscriber="{}"}}"#, it.topic, it.name);
            self.subscribers.iter().map(move |it| (labels(it), value(it)))
        };
        gauge(
            "backlog_bytes",
            "Size of the log from the oldest pending event on.",
            &mut single(Some(self.backlog_bytes)),
        );
        gauge(
            "backlog_bytes_max",
            "Size at which publishing is refused.",
            &mut single(Some(self.backlog_bytes_max)),
        );
        gauge(
            "corrupt",
            "Whether a record of the backlog is corrupt.",
            &mut single(Some(self.is_corrupt.into())),
        );
        gauge("leader", "Id of the leader.", &mut single(self.leader));
        gauge(
            "quorum",
            "Whether this node is in contact with a majority.",
            &mut single(Some(self.has_quorum.into())),
        );
        let followers = |value: fn(&FollowerMetrics) -> u64| {
            self.followers.iter().map(move |it| (format!(r#"{{node="{}"}}"#, it.id), value(it)))
        };
        gauge("follower_lag", "Raft entries that the follower lacks.", &mut followers(|it| it.lag));
        gauge(
            "follower_connected",
            "Whether the follower answers.",
            &mut followers(|it| it.is_connected.into()),
        );
        let unclaimed = self.topics.iter().filter(|it| it.subscriber_count == 0);
        gauge(
            "unclaimed",
            "Events of a topic without a subscriber.",
            &mut unclaimed.map(|it| (format!(r#"{{topic="{}"}}"#, it.name), it.kept)),
        );
        gauge(
            "acknowledged",
            "Sequence number of the newest acknowledged event.",
            &mut each(|it| it.acknowledged),
        );
        gauge("lag", "Events that are not acknowledged.", &mut each(|it| it.lag));
        gauge(
            "connected",
            "Whether a consumer reads from this node.",
            &mut each(|it| it.is_connected.into()),
        );
        text
    }
}
