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
}

#[derive(Default)]
struct Backlog {
    events: VecDeque<Arc<Event>>,
    bytes: u64,
    /// It follows the events.
    error: Option<WatchError>,
    waker: Option<Waker>,
}

/// The followers of one node.
pub(crate) struct Feed {
    by_prefix: BTreeMap<Vec<u8>, Vec<Arc<Mutex<Backlog>>>>,
    prefix_lens: BTreeSet<usize>,
    /// The limit of one follower.
    bytes_max: u64,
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
        matches!(self.error, Some(WatchError::Lagged | WatchError::Stopped))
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
        Self { by_prefix: BTreeMap::new(), prefix_lens: BTreeSet::new(), bytes_max }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.by_prefix.is_empty()
    }

    /// Adds a follower of the events after `position`.
    pub(crate) fn follow(&mut self, prefix: &[u8], position: u64) -> Follower {
        let backlog = Arc::default();
        self.by_prefix.entry(prefix.to_vec()).or_default().push(Arc::clone(&backlog));
        self.prefix_lens.insert(prefix.len());
        Follower { backlog, position }
    }

    pub(crate) fn publish(&self, position: u64, topic: &[u8], payload: &[u8]) {
        let mut shared = None;
        let prefixes = self.prefix_lens.range(..=topic.len()).map(|len| &topic[..*len]);
        for backlog in prefixes.filter_map(|prefix| self.by_prefix.get(prefix)).flatten() {
            let mut backlog = lock(backlog);
            if backlog.bytes > self.bytes_max {
                backlog.evict();
            }
            if !backlog.has_ended() {
                let new = || Arc::new(Event { position, topic: topic.to_vec(), payload: payload.to_vec() });
                let event = Arc::clone(shared.get_or_insert_with(new));
                backlog.bytes += size(&event);
                backlog.events.push_back(event);
                backlog.error = None;
                backlog.wake();
            }
        }
    }

    pub(crate) fn fail(&self, error: &WatchError) {
        self.by_prefix.values().flatten().for_each(|backlog| lock(backlog).fail(error.clone()));
    }

    /// Forgets the followers that have ended, and evicts the slowest ones if all together exceed their limit.
    pub(crate) fn sweep(&mut self) {
        let (mut total, mut largest) = (0, 0);
        self.by_prefix.retain(|_, backlogs| {
            backlogs.retain(|backlog| Arc::strong_count(backlog) > 1 && !lock(backlog).has_ended());
            // The followers of one prefix share their events.
            let shared = backlogs.iter().map(|backlog| lock(backlog).bytes).max().unwrap_or(0);
            let references: usize = backlogs.iter().map(|backlog| lock(backlog).events.len()).sum();
            total += shared + (references * size_of::<Arc<Event>>()) as u64;
            largest = largest.max(shared);
            !backlogs.is_empty()
        });
        self.prefix_lens = self.by_prefix.keys().map(Vec::len).collect();
        if total > 2 * self.bytes_max {
            let all = self.by_prefix.values().flatten().map(|backlog| lock(backlog));
            all.filter(|backlog| backlog.bytes > largest / 2).for_each(|mut backlog| backlog.evict());
        }
    }
}

fn size(event: &Event) -> u64 {
    EVENT_BYTES_MIN.max((event.topic.len() + event.payload.len()) as u64)
}
