//! The bounded queue of calls that wait for a shard.
//!
//! If the inbox is full, a call waits in a second queue, from which the shard admits it. So its position is fixed when it
//! is sent, and does not depend on when its caller is polled again.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::task::{Context, Poll, Waker};

use super::service_group::Permit;
use super::start_and_end::{StartBarrier, Watchers};
use super::{Shard, lock};
use crate::base::contain;
use crate::base::wait_reason::WaitsOn;
use crate::shard::locals::LocalId;

pub(super) type Call = Box<dyn Start>;

/// A call that has not reached its shard yet.
pub(super) trait Start: Send {
    /// Spawns the task of the call.
    fn start(self: Box<Self>, shard: &Shard, permit: Option<Permit>);
}

impl<F: FnOnce(&Shard) + Send> Start for F {
    fn start(self: Box<Self>, shard: &Shard, _: Option<Permit>) {
        self(shard);
    }
}

/// A call with its permit of a service group, which it keeps until it has ended.
pub(super) struct Request {
    pub(super) call: Call,
    pub(super) permit: Option<Permit>,
}

/// The shared state of a shard, in cache lines of its own.
#[derive(Debug)]
#[repr(align(128))]
pub(super) struct Peer {
    inbox: Mutex<Inbox>,
    /// Its program panicked.
    pub(super) has_failed: AtomicBool,
    /// Its program returned or panicked.
    pub(super) has_ended: AtomicBool,
    /// Number of its calls of [`Sharded::join`](crate::Sharded::join).
    pub(super) joins: AtomicUsize,
    /// The id of the values of each such call. Only the list of shard 0 is used.
    pub(super) join_ids: Mutex<Vec<LocalId>>,
    /// Its tasks that wait for another shard to join, end or fail.
    pub(super) watchers: Mutex<Watchers>,
}

struct Inbox {
    calls: VecDeque<Request>,
    calls_max: usize,
    /// The task that runs the calls.
    server: Option<Waker>,
    /// The ended program, which waits for the others to end.
    exit_waker: Option<Waker>,
    /// The calls beyond the limit, by ticket. Their callers can still withdraw them. Empty unless `calls` is full.
    waiting: BTreeMap<u64, Request>,
    next_ticket: u64,
    has_ended: bool,
}

/// A call that an inbox has taken.
#[must_use = "the shard must be woken"]
pub(super) struct Sent {
    /// The ticket with which the caller can withdraw the call, if the inbox was full.
    pub(super) ticket: Option<u64>,
    server: Option<Waker>,
}

impl Sent {
    /// Wakes the shard, and returns the ticket. Call this without a lock, because a waker may run any code.
    pub(super) fn wake_shard(self) -> Option<u64> {
        self.server.into_iter().for_each(contain::wake);
        self.ticket
    }
}

impl Peer {
    pub(super) fn new(calls_max: usize) -> Self {
        let inbox = Inbox {
            calls: VecDeque::new(),
            calls_max,
            server: None,
            exit_waker: None,
            waiting: BTreeMap::new(),
            next_ticket: 0,
            has_ended: false,
        };
        Self {
            inbox: Mutex::new(inbox),
            has_failed: AtomicBool::new(false),
            has_ended: AtomicBool::new(false),
            joins: AtomicUsize::new(0),
            join_ids: Mutex::default(),
            watchers: Mutex::default(),
        }
    }

    /// Queues `call` after all earlier ones, with the result of `permit`. Returns the call if the shard has ended.
    pub(super) fn send(&self, call: Call, permit: impl FnOnce() -> Option<Permit>) -> Result<Sent, Call> {
        let mut inbox = lock(&self.inbox);
        if inbox.has_ended {
            return Err(call);
        }
        let request = Request { call, permit: permit() };
        if inbox.calls.len() < inbox.calls_max {
            debug_assert!(inbox.waiting.is_empty(), "no call may wait while the inbox has capacity");
            inbox.calls.push_back(request);
            return Ok(Sent { ticket: None, server: inbox.server.take() });
        }
        let ticket = inbox.next_ticket;
        inbox.next_ticket += 1;
        inbox.waiting.insert(ticket, request);
        Ok(Sent { ticket: Some(ticket), server: None })
    }

    /// Drops a call that found the inbox full, unless the shard has admitted it since.
    pub(super) fn withdraw(&self, ticket: u64) {
        let request = lock(&self.inbox).waiting.remove(&ticket);
        // Drops it after the lock is released, because its closure and its permit may run any code.
        drop(request);
    }

    /// Moves the oldest calls to `batch`, and admits a waiting call for each. `server` is woken for further calls.
    pub(super) fn take_calls(&self, server: &Waker, batch: &mut Vec<Request>) {
        let has_more = {
            let inbox = &mut *lock(&self.inbox);
            let count = inbox.calls.len().min(BATCH_CALLS_MAX);
            batch.extend(inbox.calls.drain(..count));
            inbox.calls.extend((0..count).map_while(|_| Some(inbox.waiting.pop_first()?.1)));
            inbox.server = inbox.calls.is_empty().then(|| server.clone());
            !inbox.calls.is_empty()
        };
        if has_more {
            server.wake_by_ref();
        }
        WaitsOn::Calls.note(server);
    }

    pub(super) fn poll_all_left(&self, gate: &StartBarrier, cx: &mut Context<'_>) -> Poll<()> {
        lock(&self.inbox).exit_waker = Some(cx.waker().clone());
        if gate.have_all_left() { Poll::Ready(()) } else { Poll::Pending }
    }

    pub(super) fn wake_exit(&self) {
        let exit_waker = lock(&self.inbox).exit_waker.take();
        exit_waker.into_iter().for_each(contain::wake);
    }

    /// Accepts no more calls. Dropping a call that did not run notifies its caller.
    pub(super) fn close(&self) {
        let (calls, waiting) = {
            let mut inbox = lock(&self.inbox);
            inbox.has_ended = true;
            (std::mem::take(&mut inbox.calls), std::mem::take(&mut inbox.waiting))
        };
        calls.into_iter().chain(waiting.into_values()).for_each(contain::discard);
    }
}

impl fmt::Debug for Inbox {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Inbox").field("calls", &self.calls.len()).finish_non_exhaustive()
    }
}

/// The maximum number of calls that wait in an inbox. Further calls wait for capacity.
pub(super) const INBOX_CALLS_MAX: usize = 1024;
/// The maximum number of calls that a shard starts before its other tasks run.
const BATCH_CALLS_MAX: usize = 128;
