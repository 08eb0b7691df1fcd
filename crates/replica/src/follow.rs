//! The events of a prefix, which a node passes to the tasks of its own process.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::future::poll_fn;
use std::sync::{Arc, Mutex};
use std::task::{Poll, Waker};

use crate::error::WatchError;
use crate::intake::lock;
use crate::options::EVENT_BYTES_MIN;

/// An event that a [`Follower`] returns.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Event {
    /// The position of this event among all events of the cluster, starting at 1. It is the same on all
    /// nodes.
    pub position: u64,
    /// The topic that was passed to [`Events::emit`](crate::Events::emit).
    pub topic: Vec<u8>,
    /// The payload that was passed to [`Events::emit`](crate::Events::emit).
    pub payload: Vec<u8>,
}

/// An in-process subscription, created by [`Replica::follow`](crate::Replica::follow). It returns the events
/// after that call's read, in order, without gaps or duplicates. It may move to any thread. Dropping it frees
/// its buffered events.
pub struct Follower {
    backlog: Arc<Mutex<Backlog>>,
    position: u64,
    prefix: Prefix,
    /// The prefixes whose followers were dropped since the last sweep.
    dropped: Arc<Mutex<BTreeSet<Prefix>>>,
}

type Prefix = Arc<[u8]>;

#[derive(Default)]
struct Backlog {
    events: VecDeque<Arc<Event>>,
    bytes: u64,
    /// It follows the events.
    error: Option<WatchError>,
    waker: Option<Waker>,
    is_dropped: bool,
}

/// The followers of one node.
pub(crate) struct Feed {
    by_prefix: BTreeMap<Prefix, Subscribers>,
    /// The number of prefixes of each length.
    prefix_lens: BTreeMap<usize, usize>,
    /// The prefixes whose followers may have events, or may have ended. A sweep visits no idle one.
    active: BTreeSet<Prefix>,
    dropped: Arc<Mutex<BTreeSet<Prefix>>>,
    /// The limit of one follower.
    bytes_max: u64,
}

struct Subscribers {
    prefix: Prefix,
    backlogs: Vec<Arc<Mutex<Backlog>>>,
    /// Whether the prefix is known to be among the active ones.
    is_active: bool,
}

impl Drop for Follower {
    fn drop(&mut self) {
        lock(&self.backlog).is_dropped = true;
        lock(&self.dropped).insert(Arc::clone(&self.prefix));
    }
}

impl Follower {
    /// Waits for the next event. Cancel-safe: if the future is dropped, no event is lost.
    ///
    /// # Errors
    ///
    /// [`WatchError::Lagged`] and [`WatchError::Stopped`] end the follower. [`WatchError::NoLeader`] is
    /// returned every five seconds while the node has no leader, and so may not be receiving new events.
    /// Nothing is lost, so call again.
    pub async fn next(&mut self) -> Result<Arc<Event>, WatchError> {
        poll_fn(|cx| {
            let mut backlog = lock(&self.backlog);
            if let Some(event) = backlog.events.pop_front() {
                backlog.bytes -= size(&event);
                self.position = event.position;
                return Poll::Ready(Ok(event));
            }
            let passing = backlog.error.take_if(|error| matches!(error, WatchError::NoLeader { .. }));
            if let Some(error) = passing.or_else(|| backlog.error.clone()) {
                return Poll::Ready(Err(error));
            }
            backlog.waker = Some(cx.waker().clone());
            Poll::Pending
        })
        .await
    }

    /// The position of the last returned event. Before the first event is returned, this is the position of
    /// the last event that the initial read includes.
    pub fn position(&self) -> u64 {
        self.position
    }
}

impl fmt::Debug for Follower {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Follower").field("position", &self.position).finish_non_exhaustive()
    }
}

impl Backlog {
    fn has_ended(&self) -> bool {
        self.is_dropped || matches!(self.error, Some(WatchError::Lagged | WatchError::Stopped))
    }

    fn fail(&mut self, error: WatchError) {
        if !self.has_ended() {
            self.error = Some(error);
            self.wake();
        }
    }

    fn evict(&mut self) {
        self.events = VecDeque::new();
        self.bytes = 0;
        self.fail(WatchError::Lagged);
    }

    fn wake(&mut self) {
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }
}

impl Feed {
    pub(crate) fn new(bytes_max: u64) -> Self {
        Self {
            by_prefix: BTreeMap::new(),
            prefix_lens: BTreeMap::new(),
            active: BTreeSet::new(),
            dropped: Arc::default(),
            bytes_max,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.by_prefix.is_empty()
    }

    /// Adds a follower of the events after `position`.
    pub(crate) fn follow(&mut self, prefix: &[u8], position: u64) -> Follower {
        let backlog = Arc::default();
        let subscribers = self.by_prefix.entry(prefix.into()).or_insert_with_key(|prefix| {
            *self.prefix_lens.entry(prefix.len()).or_default() += 1;
            Subscribers { prefix: Arc::clone(prefix), backlogs: Vec::new(), is_active: false }
        });
        subscribers.backlogs.push(Arc::clone(&backlog));
        Follower {
            backlog,
            position,
            prefix: Arc::clone(&subscribers.prefix),
            dropped: Arc::clone(&self.dropped),
        }
    }

    pub(crate) fn publish(&mut self, position: u64, topic: &[u8], payload: &[u8]) {
        let mut shared = None;
        for (len, _) in self.prefix_lens.range(..=topic.len()) {
            let Some(subscribers) = self.by_prefix.get_mut(&topic[..*len]) else { continue };
            if !std::mem::replace(&mut subscribers.is_active, true) {
                self.active.insert(Arc::clone(&subscribers.prefix));
            }
            for backlog in &subscribers.backlogs {
                let mut backlog = lock(backlog);
                if backlog.bytes > self.bytes_max {
                    backlog.evict();
                }
                if !backlog.has_ended() {
                    let new =
                        || Arc::new(Event { position, topic: topic.to_vec(), payload: payload.to_vec() });
                    let event = Arc::clone(shared.get_or_insert_with(new));
                    backlog.bytes += size(&event);
                    backlog.events.push_back(event);
                    backlog.error = None;
                    backlog.wake();
                }
            }
        }
    }

    pub(crate) fn fail(&mut self, error: &WatchError) {
        for subscribers in self.by_prefix.values() {
            subscribers.backlogs.iter().for_each(|backlog| lock(backlog).fail(error.clone()));
            self.active.insert(Arc::clone(&subscribers.prefix));
        }
    }

    /// Forgets the followers that have ended, and evicts the slowest ones if all together exceed their limit.
    pub(crate) fn sweep(&mut self) {
        let dropped = std::mem::take(&mut *lock(&self.dropped));
        self.active.extend(dropped);
        let mut total = 0;
        let mut largest = 0;
        self.active.retain(|prefix| {
            let Some(Subscribers { backlogs, is_active, .. }) = self.by_prefix.get_mut(prefix) else {
                return false;
            };
            backlogs.retain(|backlog| !lock(backlog).has_ended());
            // The followers of one prefix share their events.
            let shared = backlogs.iter().map(|backlog| lock(backlog).bytes).max().unwrap_or(0);
            let references: usize = backlogs.iter().map(|backlog| lock(backlog).events.len()).sum();
            total += shared + (references * size_of::<Arc<Event>>()) as u64;
            largest = largest.max(shared);
            *is_active = shared > 0;
            if backlogs.is_empty() {
                self.by_prefix.remove(prefix);
                let count = self.prefix_lens.remove(&prefix.len()).expect("each length must be counted") - 1;
                self.prefix_lens.extend((count > 0).then_some((prefix.len(), count)));
            }
            shared > 0
        });
        if total > 2 * self.bytes_max {
            let all =
                self.active.iter().flat_map(|prefix| &self.by_prefix[prefix].backlogs).map(|it| lock(it));
            all.filter(|backlog| backlog.bytes > largest / 2).for_each(|mut backlog| backlog.evict());
        }
    }
}

fn size(event: &Event) -> u64 {
    EVENT_BYTES_MIN.max((event.topic.len() + event.payload.len()) as u64)
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::Feed;

    #[test]
    fn a_sweep_visits_only_prefixes_with_events_or_dropped_followers() {
        let mut feed = Feed::new(1 << 20);
        let mut followers: Vec<_> = (0..100).map(|number| feed.follow(&[number], 0)).collect();
        feed.publish(1, &[7, 7], b"event");
        feed.sweep();
        assert_eq!(feed.active.len(), 1);
        assert!(followers[7].next().now_or_never().is_some());
        followers.pop();
        feed.sweep();
        assert_eq!((feed.active.len(), feed.by_prefix.len()), (0, 99));
        followers.clear();
        feed.sweep();
        assert!(feed.is_empty() && feed.prefix_lens.is_empty());
    }
}
