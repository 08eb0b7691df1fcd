//! An outbox whose events stay in the log: each subscriber is a cursor into it. `samestep-outbox` is built on it.
//!
//! [`Outbox`](crate::Outbox) keeps pending payloads in memory. A [`Backlog`] keeps none, so its size depends
//! only on the numbers of topics, subscribers and producers. Each call validates its change first, and
//! returns records only if it accepts the change. So a reader of the log needs no state: every [`Event`] in
//! the log was published.
//!
//! Append the records of one call atomically, starting at the index that [`Backlog::next_index`] returned
//! before the call. If the append fails, restore the backlog from its snapshot and the log. The same calls
//! produce the same records, so the logs of all replicas are identical.
//!
//! ```
//! use samestep_emission::Index;
//! use samestep_emission::backlog::{Backlog, Event};
//!
//! let (mut backlog, mut log) = (Backlog::new(), Vec::new());
//! backlog.subscribe("orders", "billing", &mut log)?;
//! backlog.publish([("orders", b"order 1".as_slice())], None, 7, 1 << 20, &mut log)?;
//! assert_eq!(backlog.needed_from(), Index::new(2));
//!
//! let event = Event::decode(Index::new(2), &log[1])?.ok_or("not an event")?;
//! assert_eq!(event.payload, b"order 1");
//! backlog.acknowledge("orders", "billing", event.token, &mut log)?;
//! assert_eq!(backlog.needed_from(), backlog.next_index()); // after a snapshot, the whole log can be pruned
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use samestep_replay_traits::Index;

use crate::change::{DecodeError, Origin};
use crate::ids::number::ProducerId;
use crate::outbox::history::History;
use crate::window::{NumberStatus, Window};

pub use record::Event;
use record::Record;
pub use refusal::{Refusal, check_name};
pub use token::Token;
use topic::{Point, Topic};

/// The state of an outbox whose events stay in the log: the cursors of all subscribers, and the numbers that
/// producers have used.
///
/// A topic retains each event until all its subscribers have acknowledged it. A topic without subscribers
/// retains its events for the first subscriber. A backlog holds at most 65,536 topics, 65,536 subscriptions
/// and 4,096 producers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Backlog {
    /// The end of the log.
    end: Point,
    topics: BTreeMap<Arc<str>, Topic>,
    /// The [`Topic::pin`] of each topic that has pending events.
    pins: BTreeSet<(Point, Arc<str>)>,
    subscription_count: usize,
    /// The exclusive or of the histories of all topics.
    histories: u64,
    producers: BTreeMap<ProducerId, Window>,
}

/// The state of one subscription.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Cursor {
    /// Index of the record that created the subscription. It distinguishes this subscription from a later one
    /// with the same name.
    pub created: Index,
    /// Sequence number of the newest acknowledged event.
    pub acknowledged: u64,
    /// Sequence number of the topic's newest event.
    pub published: u64,
    /// Index of the log entry at which to start reading. No unacknowledged event precedes it.
    pub read_from: Index,
}

/// The outcome of an accepted publish. This enum is exhaustive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Published {
    /// This call published the events.
    New,
    /// An earlier call with the same [`Origin`] published its events. This call changed nothing.
    Duplicate,
}

impl Default for Backlog {
    fn default() -> Self {
        Self::new()
    }
}

impl Backlog {
    /// Creates the backlog of an empty log, whose first entry gets index 1.
    pub fn new() -> Self {
        Self {
            end: Point { index: 1, offset: 0 },
            topics: BTreeMap::new(),
            pins: BTreeSet::new(),
            subscription_count: 0,
            histories: 0,
            producers: BTreeMap::new(),
        }
    }

    /// Publishes `events`, which are pairs of topic and payload, atomically. Adds one record per event to
    /// `out`.
    ///
    /// `nonce` is hashed into the tokens. Generate a new random nonce each time the process starts, so that a
    /// log that is restored from a backup never repeats a token. `bytes_max` is the upper limit for
    /// [`Self::bytes`].
    ///
    /// ```
    /// # use samestep_emission::{Index, backlog::{Backlog, Event}};
    /// let (mut backlog, mut log) = (Backlog::new(), Vec::new());
    /// backlog.subscribe("orders", "billing", &mut log)?;
    /// backlog.publish([("orders", b"order 1".as_slice())], None, 7, 1 << 20, &mut log)?;
    /// assert_eq!(backlog.published("orders"), 1); // now append `log` to your durable log
    /// # Ok::<_, Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`Refusal`] if a name is invalid, a limit is reached, or `origin` is too old to be recognized.
    pub fn publish<'a>(
        &mut self,
        events: impl IntoIterator<Item = (&'a str, &'a [u8]), IntoIter: Clone>,
        origin: Option<Origin>,
        nonce: u64,
        bytes_max: u64,
        out: &mut Vec<Vec<u8>>,
    ) -> Result<Published, Refusal> {
        if let Some(Origin { producer, number }) = origin {
            match self.producers.get(&producer).unwrap_or(&Window::default()).status(number) {
                NumberStatus::NotEmitted => {}
                NumberStatus::Emitted => return Ok(Published::Duplicate),
                NumberStatus::Forgotten | NumberStatus::PossiblyLost => {
                    return Err(Refusal::Forgotten { producer, number });
                }
            }
            let count = self.producers.len() + usize::from(!self.producers.contains_key(&producer));
            Refusal::check_count("producers", count, PRODUCERS_MAX)?;
        }
        let events = events.into_iter();
        self.check_capacity(events.clone(), bytes_max)?;
        let mut events = events.peekable();
        while let Some((topic, payload)) = events.next() {
            let head = self.topics.get(topic).map_or_default(|topic| topic.head);
            let token = head.then(self.end, record::event_bytes(topic, payload), nonce, payload);
            let origin = origin.filter(|_| events.peek().is_none());
            self.commit(&Record::Event(Event { topic, payload, token, origin }), out);
        }
        Ok(Published::New)
    }

    /// Subscribes `name` to `topic`, unless that subscription exists. A new subscription starts at the oldest
    /// event that the topic retains.
    ///
    /// # Errors
    ///
    /// [`Refusal`] if a name is invalid, or a limit is reached.
    pub fn subscribe(&mut self, topic: &str, name: &str, out: &mut Vec<Vec<u8>>) -> Result<(), Refusal> {
        if self.find(topic, name)?.is_none() {
            let topics = self.topics.len() + usize::from(!self.topics.contains_key(topic));
            Refusal::check_count("topics", topics, TOPICS_MAX)?;
            Refusal::check_count("subscriptions", self.subscription_count + 1, SUBSCRIPTIONS_MAX)?;
            self.commit(&Record::Subscribe { topic, name }, out);
        }
        Ok(())
    }

    /// Acknowledges all events up to and including the one that `token` identifies. If the token comes from a
    /// client, validate it with [`Self::check_token`] first.
    ///
    /// ```
    /// # use samestep_emission::{Index, backlog::{Backlog, Event}};
    /// # let (mut backlog, mut log) = (Backlog::new(), Vec::new());
    /// # backlog.subscribe("orders", "billing", &mut log)?;
    /// # backlog.publish([("orders", b"order 1".as_slice())], None, 7, 1 << 20, &mut log)?;
    /// let event = Event::decode(Index::new(2), &log[1])?.ok_or("not an event")?;
    /// backlog.acknowledge("orders", "billing", event.token, &mut log)?;
    /// assert_eq!(backlog.needed_from(), backlog.next_index());
    /// # Ok::<_, Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`Refusal`] if the subscription does not exist, or `token` cannot belong to one of its events.
    pub fn acknowledge(
        &mut self,
        topic: &str,
        name: &str,
        token: Token,
        out: &mut Vec<Vec<u8>>,
    ) -> Result<(), Refusal> {
        let cursor = self.find(topic, name)?.ok_or_else(|| Refusal::not_subscribed(topic, name))?;
        if token.seq() > cursor.acknowledged {
            let record = Record::Acknowledge { topic, name, token };
            if !self.fits(&record) {
                return Err(Refusal::UnknownToken);
            }
            self.commit(&record, out);
        }
        Ok(())
    }

    /// Removes the subscription, if it exists. If it was the topic's last subscription, also drops the
    /// topic's pending events.
    ///
    /// # Errors
    ///
    /// [`Refusal`] if a name is invalid.
    pub fn unsubscribe(&mut self, topic: &str, name: &str, out: &mut Vec<Vec<u8>>) -> Result<(), Refusal> {
        if self.find(topic, name)?.is_some() {
            self.commit(&Record::Unsubscribe { topic, name }, out);
        }
        Ok(())
    }

    /// Forgets the numbers that `producer` has used. A later retry of its events publishes them again.
    pub fn retire_producer(&mut self, producer: ProducerId, out: &mut Vec<Vec<u8>>) {
        if self.producers.contains_key(&producer) {
            self.commit(&Record::Retire(producer), out);
        }
    }

    /// Runs the calls in `change` without advancing the end of the log. Discard their records, and write a
    /// [snapshot](Self::snapshot) instead. This lets subscribers acknowledge events while the log is out of
    /// space.
    ///
    /// # Panics
    ///
    /// If `change` publishes an event.
    pub fn without_records<T>(&mut self, change: impl FnOnce(&mut Self) -> T) -> T {
        let end = self.end;
        let outcome = change(self);
        assert!(self.topics.values().all(|topic| topic.head.end() <= end), "an event must have a record");
        self.end = end;
        outcome
    }

    /// Checks that subscriber `name` can resume after `token`: it would receive every later event of `topic`,
    /// and no other. The subscription need not exist yet. `entry` is the log entry at [`Token::index`], if
    /// the log contains it.
    ///
    /// # Errors
    ///
    /// [`Refusal::Expired`] if later events are already acknowledged, and [`Refusal::UnknownToken`] if the
    /// log contains no such event.
    pub fn check_token(
        &self,
        topic: &str,
        name: &str,
        token: Token,
        entry: Option<&[u8]>,
    ) -> Result<(), Refusal> {
        self.find(topic, name)?;
        let found = self.topics.get(topic).ok_or(Refusal::UnknownToken)?;
        let acknowledged = found.position_of(name).acknowledged;
        if token.seq() < acknowledged.seq() && token.index() < acknowledged.index() {
            return Err(Refusal::Expired { seq: token.seq(), acknowledged: acknowledged.seq() });
        }
        let event = entry.and_then(|entry| Event::decode(token.index(), entry).ok().flatten());
        let is_logged = event.is_some_and(|event| (event.topic, event.token) == (topic, token));
        if token == acknowledged || (is_logged && found.is_pending(name, token)) {
            Ok(())
        } else {
            Err(Refusal::UnknownToken)
        }
    }

    /// Applies the log entry at [`Self::next_index`]. Use this method to recover after a restart.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if the entry is corrupt, is from a later version, or does not follow from the current
    /// state. The backlog is then unchanged.
    pub fn replay(&mut self, entry: &[u8]) -> Result<(), DecodeError> {
        let record = Record::decode(self.next_index(), entry)?;
        DecodeError::check("position", self.fits(&record))?;
        self.apply(&record);
        Ok(())
    }

    /// Index that the next record gets.
    pub fn next_index(&self) -> Index {
        Index::new(self.end.index)
    }

    /// Index of the oldest entry that a subscriber may still need. Once a snapshot of this state is durable,
    /// earlier entries can be pruned.
    pub fn needed_from(&self) -> Index {
        Index::new(self.pins.first().map_or(self.end, |(pin, _)| *pin).index)
    }

    /// Size of the log from [`Self::needed_from`] to its end, in bytes. Each record counts as the length of
    /// its names and its payload, plus 96 bytes.
    pub fn bytes(&self) -> u64 {
        self.pins.first().map_or(0, |(pin, _)| self.end.offset - pin.offset)
    }

    /// Like [`Self::bytes`], but counts all records that were ever appended to the log.
    pub fn total_bytes(&self) -> u64 {
        self.end.offset
    }

    /// A hash of the log's size and of all events that were ever published to the existing topics. Replicas
    /// that made the same calls compute the same hash, also in later versions of this crate.
    pub fn fingerprint(&self) -> u64 {
        History(self.histories).then([self.end.index, self.end.offset], &[]).0
    }

    /// Sequence number of the newest event of `topic`. Events count from 1.
    pub fn published(&self, topic: &str) -> u64 {
        self.topics.get(topic).map_or(0, |topic| topic.head.seq())
    }

    /// The subscription of `name` to `topic`, if it exists.
    pub fn cursor(&self, topic: &str, name: &str) -> Option<Cursor> {
        self.topics.get(topic)?.cursor(name, self.end)
    }

    /// Iterates over the topic, subscriber name and cursor of every subscription, sorted by name.
    pub fn cursors(&self) -> impl Iterator<Item = (&str, &str, Cursor)> {
        self.topics.iter().flat_map(move |(topic, found)| {
            found
                .subscribers
                .keys()
                .filter_map(move |name| Some((&**topic, &**name, found.cursor(name, self.end)?)))
        })
    }

    /// The token of the newest event of `topic`, if the topic exists.
    pub fn newest(&self, topic: &str) -> Option<Token> {
        self.topics.get(topic).map(|topic| topic.head)
    }

    /// The cursor that a new subscription to `topic` would get, if the topic exists.
    pub fn floor(&self, topic: &str) -> Option<Cursor> {
        self.topics.get(topic).map(|topic| topic.floor_cursor(self.end))
    }

    /// Iterates over the name, [floor](Self::floor) and subscriber count of every topic, sorted by name.
    pub fn topics(&self) -> impl Iterator<Item = (&str, Cursor, usize)> {
        let topics = self.topics.iter();
        topics.map(|(name, topic)| (&**name, topic.floor_cursor(self.end), topic.subscribers.len()))
    }

    /// Iterates over the known producers, each with its highest number, sorted by id.
    pub fn producers(&self) -> impl ExactSizeIterator<Item = Origin> {
        self.producers.iter().map(|(&producer, window)| Origin { producer, number: window.last })
    }

    fn find(&self, topic: &str, name: &str) -> Result<Option<Cursor>, Refusal> {
        check_name(topic)?;
        check_name(name)?;
        Ok(self.cursor(topic, name))
    }

    fn check_capacity<'a>(
        &self,
        events: impl Iterator<Item = (&'a str, &'a [u8])>,
        bytes_max: u64,
    ) -> Result<(), Refusal> {
        let (mut bytes, mut new_topics) = (self.bytes(), BTreeSet::new());
        for (topic, payload) in events {
            check_name(topic)?;
            bytes += record::event_bytes(topic, payload);
            if !self.topics.contains_key(topic) {
                new_topics.insert(topic);
            }
        }
        Refusal::check_count("topics", self.topics.len() + new_topics.len(), TOPICS_MAX)?;
        if bytes <= bytes_max {
            return Ok(());
        }
        let oldest = self.pins.first().map(|(_, topic)| topic);
        let subscriber =
            oldest.and_then(|topic| self.topics[topic].slowest()).map(|(name, _)| name.to_string());
        Err(Refusal::Full { bytes, bytes_max, topic: oldest.map(ToString::to_string), subscriber })
    }

    fn commit(&mut self, record: &Record<'_>, out: &mut Vec<Vec<u8>>) {
        out.push(record.encode());
        self.apply(record);
    }

    /// Whether `record` can be the next one.
    fn fits(&self, record: &Record<'_>) -> bool {
        match *record {
            Record::Event(Event { topic, token, .. }) => {
                token.seq() == self.published(topic) + 1 && token.end() == self.end.after(record.bytes())
            }
            Record::Subscribe { topic, name } => self.cursor(topic, name).is_none(),
            Record::Acknowledge { topic, name, token } => {
                self.cursor(topic, name).is_some() && self.topics[topic].is_pending(name, token)
            }
            Record::Unsubscribe { topic, name } => self.cursor(topic, name).is_some(),
            Record::Retire(_) => true,
        }
    }

    fn apply(&mut self, record: &Record<'_>) {
        let start = self.end;
        self.end = start.after(record.bytes());
        match *record {
            Record::Event(Event { topic, token, origin, .. }) => {
                self.update(topic, |topic| topic.push(token, start));
                if let Some(Origin { producer, number }) = origin {
                    self.producers.entry(producer).or_default().handle_emitted(number, token.index());
                }
            }
            Record::Subscribe { topic, name } => {
                self.subscription_count += 1;
                self.update(topic, |topic| topic.subscribe(name, start.index));
            }
            Record::Acknowledge { topic, name, token } => {
                self.update(topic, |topic| topic.acknowledge(name, token));
            }
            Record::Unsubscribe { topic, name } => {
                self.subscription_count -= 1;
                self.update(topic, |topic| topic.unsubscribe(name));
                if self.topics[topic].subscribers.is_empty() {
                    self.histories ^= self.topics.remove(topic).map_or(0, |topic| topic.head.history());
                }
            }
            Record::Retire(producer) => drop(self.producers.remove(&producer)),
        }
        assert!(self.pins.len() <= self.topics.len(), "a topic must have at most one pin");
        assert!(
            self.pins.last().is_none_or(|(pin, _)| *pin <= self.end),
            "pending events must be in the log"
        );
    }

    /// Changes a topic, which is created if necessary, and moves its pin.
    fn update(&mut self, name: &str, change: impl FnOnce(&mut Topic)) {
        let name = self.topics.get_key_value(name).map_or_else(|| name.into(), |(name, _)| Arc::clone(name));
        let topic = self.topics.entry(Arc::clone(&name)).or_default();
        let old = topic.pin();
        self.histories ^= topic.head.history();
        change(topic);
        assert!(topic.is_consistent(), "a topic must keep exactly the events of its slowest subscriber");
        self.histories ^= topic.head.history();
        if topic.pin() != old {
            if let Some(old) = old {
                self.pins.remove(&(old, Arc::clone(&name)));
            }
            self.pins.extend(topic.pin().map(|pin| (pin, name)));
        }
    }
}

// Replicas must agree on these limits.
const TOPICS_MAX: usize = 1 << 16;
const SUBSCRIPTIONS_MAX: usize = 1 << 16;
const PRODUCERS_MAX: usize = 1 << 12;

// These follow the constructors, so that rustdoc lists those first.
mod record;
mod refusal;
mod salvage;
mod snapshot;
mod token;
mod topic;
