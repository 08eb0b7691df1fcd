//! The stream of one consumer: new events from its mailbox, and older ones from the log.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures_core::Stream;
use samestep_emission::backlog::Refusal;
use samestep_wal::Index;
use tokio::sync::oneshot;

use super::Outbox;
use super::scan::Chunk;
use crate::command::Command;
use crate::error::Error;
use crate::event::Event;
use crate::store::feed::{Mailbox, Next};

/// A stream of the events of one topic for one subscriber, in order and without gaps. Created by
/// [`Topic::subscribe`](crate::Topic::subscribe).
///
/// A corrupt record ends only the streams of its own topic. A cluster node fetches the record from a peer
/// instead. If no intact copy exists, [skip](crate::Topic::skip_corrupt) it.
///
/// The stream waits for new events. It ends when the outbox is closed, or after it returns an error. After an
/// error, subscribe again. Dropping the stream does not remove the subscription, so unacknowledged events are
/// delivered again.
#[derive(Debug)]
pub struct Subscription {
    outbox: Outbox,
    name: String,
    mailbox: Arc<Mailbox>,
    /// Sequence number of the last returned event.
    seq: u64,
    /// The events after that one and after `buffer` are not before this entry.
    read_from: Index,
    buffer: VecDeque<Event>,
    read: Option<oneshot::Receiver<Result<Chunk, Error>>>,
    /// A corrupt record was skipped since the last event. A gap in the sequence numbers shows that it was of this
    /// topic.
    corruption: Option<Error>,
    has_ended: bool,
}

impl Subscription {
    pub(super) fn new(
        outbox: Outbox,
        name: String,
        mailbox: Arc<Mailbox>,
        seq: u64,
        read_from: Index,
    ) -> Self {
        Self {
            outbox,
            name,
            mailbox,
            seq,
            read_from,
            buffer: VecDeque::new(),
            read: None,
            corruption: None,
            has_ended: false,
        }
    }

    /// Waits for the next event. If the future is dropped, no event is skipped.
    pub async fn next(&mut self) -> Option<Result<Event, Error>> {
        poll_fn(|context| Pin::new(&mut *self).poll_next(context)).await
    }

    /// Durably acknowledges `event` and all earlier events. Each call waits for a sync, so for high
    /// throughput, acknowledge periodically instead of after each event.
    ///
    /// # Errors
    ///
    /// See [`Topic::ack`](crate::Topic::ack).
    pub async fn ack(&self, event: &Event) -> Result<(), Error> {
        let (topic, token) = (&self.mailbox.topic, event.token);
        if !Arc::ptr_eq(&event.topic, topic) || token.seq() > self.seq {
            return self.outbox.ack(&self.name, topic, token).await;
        }
        let command = Command::Acknowledge { topic: topic.to_string(), name: self.name.clone(), token };
        self.outbox.submit(command).await.map(drop)
    }

    /// Waits for the end of the stream, and then for `grace`. Returns whether the consumer still holds the stream.
    #[cfg(feature = "http")]
    pub(crate) fn outlives_its_end(&self, grace: std::time::Duration) -> impl Future<Output = bool> + use<> {
        let (ended, mailbox) = (self.mailbox.end_signal(), Arc::downgrade(&self.mailbox));
        async move {
            let _closed = ended.await;
            tokio::time::sleep(grace).await;
            mailbox.strong_count() > 0
        }
    }

    fn poll_event(&mut self, context: &mut Context<'_>) -> Poll<Result<Event, Error>> {
        self.outbox.check_owner()?;
        loop {
            if let Some(read) = &mut self.read {
                let outcome = ready!(Pin::new(read).poll(context)).unwrap_or(Err(Error::Closed));
                self.read = None;
                let chunk = outcome?;
                self.buffer = chunk.events;
                self.read_from = chunk.end;
                self.corruption = self.corruption.take().or(chunk.corruption);
            }
            let (published, end) = match self.mailbox.next_after(self.seq, context.waker()) {
                Next::Event(event) => return Poll::Ready(Ok(event)),
                Next::Read { published, start, end } => {
                    self.read_from = self.read_from.max(start.unwrap_or(self.read_from));
                    (published, end)
                }
                Next::Wait => {
                    // A subscriber that has caught up may wait for long.
                    self.buffer = VecDeque::new();
                    return Poll::Pending;
                }
                Next::End(error) => return Poll::Ready(Err(error)),
            };
            let seq = self.seq;
            let buffered =
                std::iter::from_fn(|| self.buffer.pop_front()).find(|event| event.token.seq() > seq);
            // Another consumer may have acknowledged events, so that they were pruned.
            let gap = |acknowledged| {
                Poll::Ready(Err(self
                    .corruption
                    .clone()
                    .unwrap_or(Refusal::Expired { seq, acknowledged }.into())))
            };
            match buffered {
                Some(event) if event.token.seq() == seq + 1 => return Poll::Ready(Ok(event)),
                Some(event) => return gap(event.token.seq() - 1),
                None if self.read_from >= end => return gap(published),
                None => {}
            }
            self.read = Some(self.outbox.start_scan(&self.mailbox.topic, self.read_from..end));
        }
    }
}

impl Stream for Subscription {
    type Item = Result<Event, Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.has_ended {
            return Poll::Ready(None);
        }
        let item = ready!(self.poll_event(context));
        match &item {
            Ok(event) => {
                self.corruption = None;
                (self.seq, self.read_from) = (event.token.seq(), self.read_from.max(event.token.index()));
            }
            Err(_) => self.has_ended = true,
        }
        Poll::Ready(Some(item).filter(|item| !matches!(item, Err(Error::Closed))))
    }
}
