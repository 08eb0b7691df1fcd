//! Lets the short sends of one poll share their packets.
//!
//! A send that is probably not the last one has `MSG_MORE`. The socket then has the bytes, as after any send, but holds a
//! partial packet back. The last send releases it. If no such send comes, the end of the poll does.

use std::cell::Cell;
use std::io::{self, IoSlice};
use std::rc::{Rc, Weak};

use rustix::net::sockopt::{set_tcp_cork, tcp_cork};

use super::State;
use crate::shard::direct::AfterPoll;
use crate::sys::{Descriptor, send_at_once};

#[derive(Default)]
pub(super) struct Coalescing {
    /// Number of sends in the current poll, and in the last poll that had any.
    sends: Cell<u8>,
    sends_before: Cell<u8>,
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
        let has_more = self.is_tcp && self.count_send() && is_short;
        let sent = send_at_once(fd, slices, has_more)?;
        self.coalescing.is_held.set(has_more);
        Some(sent)
    }

    /// Sends the bytes that the socket holds back. A reset would discard them.
    #[inline]
    pub(super) fn push_held(&self) {
        // Clearing `TCP_CORK` pushes, and leaves `TCP_NODELAY` as it is. If the user has set it, the user clears it.
        if self.coalescing.is_held.take()
            && let Some(fd) = self.fd.borrow().as_ref()
            && tcp_cork(fd) != Ok(true)
        {
            let _is_closed = set_tcp_cork(fd, false);
        }
    }

    /// Counts a send, and returns whether another one is likely in this poll.
    fn count_send(self: &Rc<Self>) -> bool {
        let Coalescing { sends, sends_before, .. } = &self.coalescing;
        if sends.get() == 0 && !self.core.notify_after_poll(Rc::downgrade(self) as Weak<dyn AfterPoll>) {
            return false;
        }
        sends.set(sends.get().saturating_add(1));
        sends.get() < sends_before.get() || self.receiving.has_unread()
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
