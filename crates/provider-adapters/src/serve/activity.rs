//! Counts the work of a connection, so that its timeouts can tell a stalled client from a slow handler.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU32};

use hyper::Version;

/// The counters of one connection. They are atomic because a handler may pass its request's body to another thread.
#[derive(Debug, Default)]
pub(super) struct Activity {
    counts: [AtomicU32; 4],
    has_progress: AtomicBool,
    /// The last write has to wait. Its bytes may be the end of a response, in a buffer of TLS or HTTP/2.
    is_blocked: AtomicBool,
    has_request: AtomicBool,
    is_http2: AtomicBool,
}

/// A state that a request is in, for as long as its [`Guard`] exists.
#[derive(Clone, Copy, Debug)]
pub(super) enum State {
    /// A part of the response is not yet written.
    InFlight,
    /// The handler runs, or the response waits for its next part.
    Working,
    /// The request's body waits for bytes from the client.
    Receiving,
    /// The request is a `CONNECT` over HTTP/2, as for a WebSocket.
    Tunnel,
}

#[derive(Debug)]
pub(super) struct Guard {
    activity: Arc<Activity>,
    state: State,
}

impl Activity {
    pub(super) fn enter(self: &Arc<Self>, state: State) -> Guard {
        self.counts[state as usize].fetch_add(1, Relaxed);
        Guard { activity: Arc::clone(self), state }
    }

    pub(super) fn note_request(&self, version: Version) {
        self.has_request.store(true, Relaxed);
        self.is_http2.store(version == Version::HTTP_2, Relaxed);
    }

    pub(super) fn note_write(&self, is_blocked: bool) {
        self.is_blocked.store(is_blocked, Relaxed);
        if !is_blocked {
            self.note_progress();
        }
    }

    /// Bytes were read or written, or a request has changed its state.
    pub(super) fn note_progress(&self) {
        self.has_progress.store(true, Relaxed);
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

    /// Whether only the client can make progress, and nothing has happened since the last call.
    pub(super) fn sample_is_idle(&self) -> bool {
        let had_progress = self.has_progress.swap(false, Relaxed);
        let is_working = self.count(State::Working) > self.count(State::Receiving);
        self.has_request() && !had_progress && !is_working && self.count(State::Tunnel) == 0
    }

    fn count(&self, state: State) -> u32 {
        self.counts[state as usize].load(Relaxed)
    }
}

impl Guard {
    pub(super) fn activity(&self) -> &Arc<Activity> {
        &self.activity
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        self.activity.counts[self.state as usize].fetch_sub(1, Relaxed);
        self.activity.note_progress();
    }
}
