//! The calls on one topic.

use std::ops::Range;
use std::sync::Arc;

use samestep_emission::backlog::{Refusal, Token, check_name};
use samestep_wal::Index;

use super::scan::Chunk;
use super::subscription::Subscription;
use super::{EVENTS_MAX, Outbox};
use crate::command::Command;
use crate::error::Error;
use crate::event::Event;
use crate::store::{Store, feed};

/// A handle to one topic of an outbox, for subscribers and operators. Created by [`Outbox::topic`].
///
/// Subscriber names follow the same rule as the names of [topics](Outbox::publish). Each call can fail with
/// an [`Error`].
#[derive(Clone, Copy, Debug)]
pub struct Topic<'a> {
    pub(super) outbox: &'a Outbox,
    pub(super) name: &'a str,
}

impl Topic<'_> {
    /// Returns a stream of the events that `subscriber` has not acknowledged, followed by all future events.
    ///
    /// The first call creates the subscription, which starts at the oldest event that the topic retains. From
    /// then on, the topic retains each event until `subscriber` acknowledges it. An earlier stream of this
    /// subscription on this node ends with [`Error::Replaced`].
    pub async fn subscribe(self, subscriber: &str) -> Result<Subscription, Error> {
        self.resume(subscriber, None).await
    }

    /// Like [`Self::subscribe`], but if `token` is given, the stream starts after that event. Resuming does
    /// not acknowledge any event.
    ///
    /// # Errors
    ///
    /// [`Refusal::UnknownToken`] if the outbox lost that event, and [`Refusal::Expired`] if later events are
    /// already acknowledged.
    pub async fn resume(self, subscriber: &str, token: Option<Token>) -> Result<Subscription, Error> {
        let (topic, name) = self.own_names(subscriber)?;
        if let Some(token) = token {
            self.check_token(subscriber, token).await?;
        }
        self.outbox.submit(Command::Subscribe { topic: topic.clone(), name: name.clone() }).await?;
        let (mailbox, seq, from) =
            self.outbox.store().call(move |store| store.connect(&topic, &name, token)).await?;
        Ok(Subscription::new(self.outbox.clone(), subscriber.into(), mailbox, seq, from))
    }

    /// Acknowledges the event that `token` identifies and all earlier events, like [`Subscription::ack`].
    ///
    /// # Errors
    ///
    /// [`Refusal::UnknownToken`] if the topic contains no such event.
    pub async fn ack(self, subscriber: &str, token: Token) -> Result<(), Error> {
        let (topic, name) = self.own_names(subscriber)?;
        match self.check_token(subscriber, token).await {
            Ok(()) | Err(Error::Refused(Refusal::Expired { .. })) => {}
            Err(error) => return Err(error),
        }
        self.outbox.submit(Command::Acknowledge { topic, name, token }).await.map(drop)
    }

    /// Removes a subscription, if it exists. If it was the topic's last subscription, also drops the topic's
    /// pending events.
    pub async fn unsubscribe(self, subscriber: &str) -> Result<(), Error> {
        let (topic, name) = self.own_names(subscriber)?;
        self.outbox.submit(Command::Unsubscribe { topic, name }).await.map(drop)
    }

    /// Returns the oldest events that the topic retains, or the events after the token `after`. This call
    /// changes nothing.
    ///
    /// The result contains at most `count_max` events. Range of `count_max`: 1 to 4,096. The result also ends
    /// after about 1 MiB, and before a corrupt event. To continue, pass the token of the last returned event.
    /// The result is empty only if no event follows.
    ///
    /// # Errors
    ///
    /// [`Refusal::UnknownToken`] or [`Refusal::Expired`], like [`Self::resume`]. [`Error::Log`] if the first event is
    /// corrupt.
    pub async fn peek(self, after: Option<Token>, count_max: usize) -> Result<Vec<Event>, Error> {
        check_name(self.name)?;
        Error::check_range("the number of events", count_max as u64, 1, EVENTS_MAX as u64)?;
        self.outbox.submit(Command::Barrier).await?;
        let topic = self.name.to_owned();
        let locate = move |store: &mut Store| {
            after.map(|token| store.check_kept(&topic, token)).transpose()?;
            let backlog = store.backlog()?;
            let (floor, end) = (backlog.floor(&topic), backlog.next_index());
            Ok(floor.map(|floor| (floor, end, store.hold(floor.read_from))))
        };
        let Some((floor, end, _hold)) = self.outbox.store().call(locate).await? else {
            return Ok(Vec::new());
        };
        let seq = after.map_or(floor.acknowledged, Token::seq);
        let wanted = (floor.published - seq).min(count_max as u64);
        let mut rest = floor.read_from.max(Index::new(after.unwrap_or_default().index().get() + 1))..end;
        let (mut events, mut bytes, mut corruption) = (Vec::new(), 0, None);
        'scan: while (events.len() as u64) < wanted && bytes < PEEK_BYTES && !rest.is_empty() {
            let chunk = self.scan(&mut rest).await?;
            corruption = corruption.or(chunk.corruption);
            for event in chunk.events {
                if event.token.seq() != seq + 1 + events.len() as u64 || events.len() == count_max {
                    break 'scan;
                }
                bytes += event.payload.len();
                events.push(event);
            }
        }
        if events.is_empty() && wanted > 0 {
            return Err(corruption.unwrap_or(Error::Unavailable));
        }
        Ok(events)
    }

    /// Acknowledges the next events of `subscriber` if they are corrupt, and returns their sequence numbers.
    /// **The subscriber never gets them.** The range is empty if the subscriber's next event is intact, or if
    /// no event is pending. So the subscriber must first acknowledge the events before the corrupt one.
    ///
    /// A consumer that resumes with an earlier token gets [`Refusal::Expired`], so it learns of the gap.
    ///
    /// # Errors
    ///
    /// [`Refusal::NotSubscribed`]. On a cluster node, [`Error::Unreachable`] if a voter does not respond,
    /// because that voter may hold an intact copy.
    pub async fn skip_corrupt(self, subscriber: &str) -> Result<Range<u64>, Error> {
        let (topic, name) = self.own_names(subscriber)?;
        self.outbox.submit(Command::Barrier).await?;
        let names = (topic.clone(), name.clone());
        let locate = move |store: &mut Store| {
            let (backlog, (topic, name)) = (store.backlog()?, names);
            let found = backlog.cursor(&topic, &name).zip(backlog.newest(&topic));
            let (cursor, newest) = found.ok_or_else(|| feed::not_subscribed(&topic, &name))?;
            Ok((cursor, newest, store.hold(cursor.read_from)))
        };
        let (cursor, newest, _hold) = self.outbox.store().call(locate).await?;
        #[cfg(feature = "openraft")]
        let silent = match &self.outbox.0.node {
            Some(node) => node.replicas.silent().await,
            None => Vec::new(),
        };
        let mut rest = cursor.read_from..Index::new(newest.index().get() + 1);
        let (mut token, mut is_corrupt) = (newest, false);
        while !rest.is_empty() {
            let chunk = self.scan(&mut rest).await?;
            is_corrupt |= chunk.corruption.is_some();
            if let Some(start) = chunk.start {
                token = start;
                break;
            }
        }
        let skipped = cursor.acknowledged + 1..token.seq() + 1;
        if !skipped.is_empty() {
            // Without corruption, the gap comes from a snapshot that has replaced this node's log.
            is_corrupt.then_some(()).ok_or(Error::Unavailable)?;
            #[cfg(feature = "openraft")]
            if !silent.is_empty() {
                return Err(Error::Unreachable { nodes: silent });
            }
            self.outbox.submit(Command::Acknowledge { topic, name, token }).await?;
            tracing::warn!(topic = self.name, subscriber, ?skipped, "corrupt events skipped");
        }
        Ok(skipped)
    }

    /// Reads the start of `rest`, and removes that part from it.
    async fn scan(self, rest: &mut Range<Index>) -> Result<Chunk, Error> {
        let scanned = self.outbox.start_scan(&Arc::from(self.name), rest.clone()).await;
        scanned.unwrap_or(Err(Error::Closed)).inspect(|chunk| rest.start = chunk.end)
    }

    async fn check_token(self, subscriber: &str, token: Token) -> Result<(), Error> {
        self.outbox.check_owner()?;
        let check = || {
            let (topic, name) = (self.name.to_owned(), subscriber.to_owned());
            self.outbox.store().call(move |store| store.check_token(&topic, &name, token))
        };
        if check().await.is_ok() {
            return Ok(());
        }
        // The token may come from a node that is ahead of this one.
        self.outbox.submit(Command::Barrier).await?;
        check().await
    }

    fn own_names(self, subscriber: &str) -> Result<(String, String), Refusal> {
        check_name(subscriber).and(check_name(self.name)).map(|()| (self.name.into(), subscriber.into()))
    }
}

const PEEK_BYTES: usize = 1 << 20;
