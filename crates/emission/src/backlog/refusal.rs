//! The reasons for which a backlog refuses a call.

use crate::ids::number::ProducerId;

/// The reason why a [`Backlog`](super::Backlog) rejected a call. The call had no effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Refusal {
    /// The name of a topic or subscriber is invalid.
    #[error(
        "the name {name:?} is invalid: use 1 to {NAME_BYTES_MAX} ASCII letters, digits or characters of \"._-:\""
    )]
    Name {
        /// The first 64 characters of the name.
        name: String,
    },
    /// The backlog reached its size limit. Retry after subscribers have acknowledged events.
    #[error("the backlog would have {bytes} bytes, more than its limit of {bytes_max}: {}", advice(topic.as_deref(), subscriber.as_deref()))]
    Full {
        /// Size that the backlog would reach with the rejected events, in bytes.
        bytes: u64,
        /// The size limit, in bytes.
        bytes_max: u64,
        /// The topic of the oldest pending event, if there is one.
        topic: Option<String>,
        /// The slowest subscriber of that topic, if there is one.
        subscriber: Option<String>,
    },
    /// The number of topics, subscriptions or producers reached its limit.
    #[error("the outbox has reached its limit of {count_max} {what}: remove one that is no longer used")]
    TooMany {
        /// `"topics"`, `"subscriptions"` or `"producers"`.
        what: &'static str,
        /// The limit.
        count_max: usize,
    },
    /// The call's number is 0, or is too old to deduplicate: it lies below the 65,536 newest gaps in the
    /// producer's numbers.
    #[error(
        "number {number} of producer {producer} is below the remembered window, so its events may or may not have \
         been published: numbers start at 1, and new events need higher ones"
    )]
    Forgotten {
        /// The producer of the events.
        producer: ProducerId,
        /// The number of the call.
        number: u64,
    },
    /// The subscription does not exist, or was removed.
    #[error("{name} is not subscribed to {topic}: subscribe first")]
    NotSubscribed {
        /// The topic.
        topic: String,
        /// The subscriber.
        name: String,
    },
    /// No event of the topic matches the token.
    #[error(
        "the topic has no event with this token: it is from another topic or outbox, or the outbox was restored from \
         a backup and lost events; reconcile the subscriber's state, then subscribe without a token"
    )]
    UnknownToken,
    /// Events after the token are already acknowledged, so they are no longer retained.
    #[error(
        "the token is at event {seq}, but events up to {acknowledged} are acknowledged and no longer kept: reconcile \
         the subscriber's state, then subscribe without a token"
    )]
    Expired {
        /// Sequence number of the token.
        seq: u64,
        /// Sequence number of the newest acknowledged event.
        acknowledged: u64,
    },
    /// The producer already used this number for different events. `samestep-outbox` detects this; a
    /// [`Backlog`](super::Backlog) compares only the numbers.
    #[error(
        "producer {producer} has used number {number} for other events: give new events a number above its highest \
         one, or retire the producer"
    )]
    Reused {
        /// The producer of the events.
        producer: ProducerId,
        /// The number of the call.
        number: u64,
    },
}

impl Refusal {
    pub(super) fn check_count(what: &'static str, count: usize, count_max: usize) -> Result<(), Self> {
        if count <= count_max { Ok(()) } else { Err(Self::TooMany { what, count_max }) }
    }

    pub(super) fn not_subscribed(topic: &str, name: &str) -> Self {
        Self::NotSubscribed { topic: topic.into(), name: name.into() }
    }
}

/// Checks the name of a topic or subscriber. A valid name needs no escaping in a URL, a metric or a terminal.
///
/// # Errors
///
/// [`Refusal::Name`], unless `name` consists of 1 to 255 ASCII letters, digits or characters of `._-:`.
pub fn check_name(name: &str) -> Result<(), Refusal> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-:".contains(&byte);
    if (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_allowed) {
        Ok(())
    } else {
        Err(Refusal::Name { name: name.chars().take(64).collect() })
    }
}

fn advice(topic: Option<&str>, subscriber: Option<&str>) -> String {
    match (topic, subscriber) {
        (Some(topic), Some(name)) => {
            format!("wait until {name} acknowledges events of {topic}, or unsubscribe it")
        }
        (Some(topic), None) => {
            format!("{topic} has no subscriber; subscribe to it, then acknowledge or unsubscribe")
        }
        (None, _) => "publish less at once, or raise the limit".into(),
    }
}

pub(super) const NAME_BYTES_MAX: usize = 255;
