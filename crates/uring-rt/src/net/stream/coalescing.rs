//! Lets the short sends of one poll share their packets.
//!
//! A send that is probably not the last one has `MSG_MORE`. The socket then has the bytes, as after any send, but holds a
//! partial packet back. The last send releases it. If no such send comes, the end of the poll does. If the poll
//! does not end, [`held_sockets`] does.

use std::cell::Cell;
use std::io::{self, IoSlice};
use std::rc::{Rc, Weak};

use super::State;
use crate::shard::direct::AfterPoll;
use crate::sys::{Descriptor, held_sockets, send_at_once};

#[derive(Default)]
pub(super) struct Coalescing {
    /// Number of sends in the current poll, and in the last poll that had any.
    sends: Cell<u8>,
    sends_before: Cell<u8>,
    /// The socket may hold bytes back, and is in the shard's list of such sockets.
    is_held: Cell<bool>,
}

impl State {
    /// Sends by a direct call. Returns `None` if the send would have to wait.
    #[inline]
    pub(super) fn send_at_once(
        self: &Rc<Self>,
        fd: &Descriptor,
        slices: &[IoSlice<'_>],
    ) -> Option<io::Result<usize>> {
        let is_short = slices.iter().map(|slice| slice.len()).sum::<usize>() < SHORT_BYTES;
        let Coalescing { is_held, .. } = &self.coalescing;
        let has_more =
            self.is_tcp && self.count_send() && is_short && (is_held.get() || self.core.held_sockets.add(fd));
        is_held.set(is_held.get() || has_more);
        let sent = send_at_once(fd, slices, has_more)?;
        if !has_more && is_held.take() {
            self.core.held_sockets.remove(fd);
        }
        Some(sent)
    }

    /// Sends the bytes that the socket holds back. Call this before the descriptor is given up, because a reset would
    /// discard them, and because a held socket stays open.
    #[inline]
    pub(super) fn push_held(&self) {
        if self.coalescing.is_held.take() {
            let fd = self.fd.borrow();
            let fd = fd.as_ref().expect("a socket that holds bytes back must be open");
            held_sockets::push(fd);
            self.core.held_sockets.remove(fd);
        }
    }

    /// Counts a send, and returns whether another one is likely in this poll.
    fn count_send(self: &Rc<Self>) -> bool {
        let Coalescing { sends, sends_before, .. } = &self.coalescing;
        if sends.get() == 0 && !self.core.notify_after_poll(Rc::downgrade(self) as Weak<dyn AfterPoll>) {
            return false;
        }
        sends.set(sends.get().saturating_add(1));
        // Unread bytes are further requests only if the stream has shown that it answers several in one poll.
        sends.get() < sends_before.get() || sends_before.get() > 1 && self.receiving.has_unread()
    }
}

impl AfterPoll for State {
    fn poll_ended(&self) {
        self.coalescing.sends_before.set(self.coalescing.sends.take());
        self.push_held();
    }
}

/// A longer send fills its own packets.
const SHORT_BYTES: usize = 4096;
