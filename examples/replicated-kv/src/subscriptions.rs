//! The subscriptions of one client. Each follows a prefix on the local node, and their events merge in the order of the log.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::future::try_join_all;
use futures_util::stream::{self, LocalBoxStream, StreamExt};
use samestep_durable_kv::resp::Reply;
use samestep_provider_traits::Providers;
use samestep_replica::{CallError, Event, Follower, Replica, WatchError};

use crate::machine::{Keys, topic};
use crate::operation::{Action, decode};

/// Redis has one set of commands and messages for each kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    /// The name is a key.
    Key,
    /// The name is a prefix and a star.
    Pattern,
}

/// The subscriptions by kind and name.
#[derive(Default)]
pub(crate) struct Subscriptions(BTreeMap<(Kind, Bytes), Subscription>);

struct Subscription {
    events: LocalBoxStream<'static, Result<Arc<Event>, WatchError>>,
    /// The next item of `events`, if that has been ready.
    next: Option<Result<Arc<Event>, WatchError>>,
}

/// Lets the messages of all clients share the memory of an event.
struct Payload(Arc<Event>);

impl Subscriptions {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds all `names` or none. Each gets every change that is confirmed after the reply.
    pub(crate) async fn add<P: Providers>(
        &mut self,
        replica: &Replica<Keys, P>,
        kind: Kind,
        names: Vec<Bytes>,
    ) -> Result<Reply, CallError> {
        if self.0.len() + names.len() > SUBSCRIPTIONS_MAX {
            let problem =
                format!("a connection may have {SUBSCRIPTIONS_MAX} subscriptions: use PSUBSCRIBE prefix*");
            return Err(CallError::Invalid(problem));
        }
        if names.iter().any(|name| name.len() > NAME_BYTES_MAX) {
            return Err(CallError::Invalid(format!("a subscription's name may have {NAME_BYTES_MAX} bytes")));
        }
        let follow = async |name: &Bytes| {
            let prefix = topic(if kind == Kind::Key { name } else { prefix_of(name)? });
            let ((), follower) = replica.follow(&prefix, |_| ()).await?;
            Ok(Subscription::new(follower, (kind == Kind::Key).then_some(prefix.len())))
        };
        let added: Result<_, CallError> = try_join_all(names.iter().map(follow)).await;
        let confirm = |(name, subscription): (Bytes, _)| {
            self.0.entry((kind, name.clone())).or_insert(subscription);
            self.confirmation(if kind == Kind::Key { "subscribe" } else { "psubscribe" }, Reply::Bulk(name))
        };
        Ok(Reply::Several(names.into_iter().zip(added?).map(confirm).collect()))
    }

    /// Without `names`, this removes all subscriptions of the kind.
    pub(crate) fn remove(&mut self, kind: Kind, mut names: Vec<Bytes>) -> Reply {
        let word = if kind == Kind::Key { "unsubscribe" } else { "punsubscribe" };
        if names.is_empty() {
            names.extend(self.0.keys().filter(|(other, _)| *other == kind).map(|(_, name)| name.clone()));
        }
        if names.is_empty() {
            return self.confirmation(word, Reply::Nil);
        }
        let confirm = |name: Bytes| {
            self.0.remove(&(kind, name.clone()));
            self.confirmation(word, Reply::Bulk(name))
        };
        Reply::Several(names.into_iter().map(confirm).collect())
    }

    fn confirmation(&self, word: &'static str, name: Reply) -> Reply {
        Reply::Push(vec![Reply::bulk(word), name, Reply::Integer(self.0.len())])
    }

    /// Waits for messages. An error comes before any later change, so a client never sees a gap.
    pub(crate) async fn messages(&mut self) -> Result<Vec<Reply>, WatchError> {
        poll_fn(|cx| {
            self.0.values_mut().for_each(|subscription| subscription.poll(cx));
            // No command applies during this poll, so a subscription without an event has none before the others.
            let mut ready: Vec<_> = self.0.iter_mut().filter(|(_, it)| it.next.is_some()).collect();
            let mut messages = Vec::new();
            while messages.len() < MESSAGES_MAX
                && let Some(((kind, name), first)) = ready.iter_mut().min_by_key(|(_, it)| it.position())
                && let Some(next) = first.next.take_if(|next| next.is_ok() || messages.is_empty())
            {
                messages.push(message(*kind, name, next?));
                first.poll(cx);
            }
            if messages.is_empty() { Poll::Pending } else { Poll::Ready(Ok(messages)) }
        })
        .await
    }
}

impl Subscription {
    /// `topic_len` excludes the longer keys that begin with a subscribed key.
    fn new(follower: Follower, topic_len: Option<usize>) -> Self {
        let events = stream::unfold(follower, move |mut follower| async move {
            loop {
                match follower.next().await {
                    Ok(event) if topic_len.is_some_and(|len| len != event.topic.len()) => {}
                    Err(WatchError::NoLeader { .. }) => {}
                    next => return Some((next, follower)),
                }
            }
        });
        Self { events: events.boxed_local(), next: None }
    }

    fn poll(&mut self, cx: &mut Context<'_>) {
        if self.next.is_none()
            && let Poll::Ready(next) = self.events.poll_next_unpin(cx)
        {
            self.next = next;
        }
    }

    /// An error comes first, and a subscription without an event last.
    fn position(&self) -> u64 {
        self.next.as_ref().map_or(u64::MAX, |next| next.as_ref().map_or(0, |event| event.position))
    }
}

impl AsRef<[u8]> for Payload {
    fn as_ref(&self) -> &[u8] {
        &self.0.payload
    }
}

fn message(kind: Kind, name: &Bytes, event: Arc<Event>) -> Reply {
    let change = Bytes::from_owner(Payload(event));
    let (key, action) = decode(&change).expect("each event is an operation");
    let key = Reply::Bulk(change.slice_ref(key));
    let value =
        if let Action::Set(value) = action { Reply::Bulk(change.slice_ref(value)) } else { Reply::Nil };
    Reply::Push(match kind {
        Kind::Key => vec![Reply::bulk("message"), key, value],
        Kind::Pattern => vec![Reply::bulk("pmessage"), Reply::Bulk(name.clone()), key, value],
    })
}

fn prefix_of(pattern: &[u8]) -> Result<&[u8], CallError> {
    let prefix =
        pattern.strip_suffix(b"*").filter(|prefix| !prefix.iter().any(|byte| b"*?[\\".contains(byte)));
    prefix.ok_or_else(|| {
        CallError::Invalid("a pattern must be a plain prefix and a star, such as user:*".into())
    })
}

const SUBSCRIPTIONS_MAX: usize = 1024;
const NAME_BYTES_MAX: usize = 4096;
/// Maximum number of messages that share a write to the socket.
const MESSAGES_MAX: usize = 256;
