//! Counts the work of a connection, so that its timeouts can distinguish a stalled client from a slow handler.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64};

use hyper::body::{Body, Incoming};
use hyper::{Request, Version};

/// The counters of one connection, or of one HTTP/2 stream. They are atomic because a handler may pass its request's
/// body to another thread.
#[derive(Debug, Default)]
pub(super) struct Activity {
    /// A stream's states and progress also count for its connection.
    connection: Option<Arc<Activity>>,
    counts: [AtomicU32; 5],
    /// The number of samples in a row that found the connection idle.
    idle_samples: AtomicU32,
    /// The number of bytes that hyper has taken from response bodies.
    response_bytes: AtomicU64,
    /// The number of bytes that handlers have taken from request bodies.
    request_bytes: AtomicU64,
    /// The last write has to wait. Its bytes may be the end of a response, in a buffer of TLS or HTTP/2.
    is_blocked: AtomicBool,
    has_request: AtomicBool,
    /// The last request has a body.
    has_body: AtomicBool,
    is_http2: AtomicBool,
}

/// A state that a request is in, for as long as its [`Guard`] exists.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum State {
    /// A part of the response is not yet written.
    InFlight,
    /// The handler runs, or the response waits for its next part.
    Working,
    /// The request's body waits for bytes from the client.
    Receiving,
    /// The request's body waits for its handler. Over HTTP/2, it can fill the window of the whole connection.
    Unread,
    /// The request has opened a tunnel with a `CONNECT` over HTTP/2, as for a WebSocket.
    Tunnel,
}

#[derive(Debug)]
pub(super) struct Guard {
    activity: Arc<Activity>,
    state: State,
}

impl Activity {
    pub(super) fn of_stream(connection: &Arc<Self>) -> Arc<Self> {
        Arc::new(Self { connection: Some(Arc::clone(connection)), ..Self::default() })
    }

    pub(super) fn is_stream(&self) -> bool {
        self.connection.is_some()
    }

    pub(super) fn enter(self: &Arc<Self>, state: State) -> Guard {
        for activity in self.with_connection() {
            activity.counts[state as usize].fetch_add(1, Relaxed);
        }
        Guard { activity: Arc::clone(self), state }
    }

    pub(super) fn note_request(&self, request: &Request<Incoming>) {
        self.has_request.store(true, Relaxed);
        self.has_body.store(!request.body().is_end_stream(), Relaxed);
        self.is_http2.store(request.version() == Version::HTTP_2, Relaxed);
    }

    pub(super) fn note_write(&self, is_blocked: bool) {
        self.is_blocked.store(is_blocked, Relaxed);
    }

    pub(super) fn note_request_bytes(&self, count: usize) {
        self.whole().request_bytes.fetch_add(count as u64, Relaxed);
    }

    pub(super) fn note_response_bytes(&self, count: usize) {
        self.whole().response_bytes.fetch_add(count as u64, Relaxed);
        self.note_progress();
    }

    /// A body has advanced, or a request has changed its state. Pings and other frames of HTTP/2 do not count.
    fn note_progress(&self) {
        self.with_connection().for_each(Self::restart_idle);
    }

    pub(super) fn restart_idle(&self) {
        self.idle_samples.store(0, Relaxed);
    }

    pub(super) fn response_bytes(&self) -> u64 {
        self.response_bytes.load(Relaxed)
    }

    /// The number of bytes in all bodies of the connection so far.
    pub(super) fn body_bytes(&self) -> u64 {
        self.whole().request_bytes.load(Relaxed) + self.whole().response_bytes()
    }

    /// Whether the client may send more bytes after the last response.
    pub(super) fn may_receive(&self) -> bool {
        self.is_http2() || self.has_body.load(Relaxed)
    }

    pub(super) fn has_request(&self) -> bool {
        self.has_request.load(Relaxed)
    }

    pub(super) fn is_http2(&self) -> bool {
        self.is_http2.load(Relaxed)
    }

    /// Whether a close would cut a response short. Beside a tunnel, a blocked write counts as the tunnel's.
    pub(super) fn is_in_flight(&self) -> bool {
        self.count(State::InFlight) > 0 || (self.is_blocked.load(Relaxed) && self.count(State::Tunnel) == 0)
    }

    /// Returns the number of calls in a row that found the server waiting for the client, without progress between them.
    pub(super) fn sample_idle(&self) -> u32 {
        let is_working = self.count(State::Working) > self.count(State::Receiving);
        let is_held_up =
            self.is_stream() && self.count(State::Receiving) > 0 && self.whole().count(State::Unread) > 0;
        if !self.whole().has_request() || is_working || is_held_up || self.count(State::Tunnel) > 0 {
            self.restart_idle();
            return 0;
        }
        self.idle_samples.fetch_add(1, Relaxed) + 1
    }

    /// The activity of the whole connection.
    fn whole(&self) -> &Self {
        self.connection.as_deref().unwrap_or(self)
    }

    fn with_connection(&self) -> impl Iterator<Item = &Self> {
        std::iter::once(self).chain(self.connection.as_deref())
    }

    fn count(&self, state: State) -> u32 {
        self.counts[state as usize].load(Relaxed)
    }
}

impl Guard {
    pub(super) fn activity(&self) -> &Arc<Activity> {
        &self.activity
    }

    pub(super) fn state(&self) -> State {
        self.state
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        for activity in self.activity.with_connection() {
            activity.counts[self.state as usize].fetch_sub(1, Relaxed);
        }
        self.activity.note_progress();
    }
}
