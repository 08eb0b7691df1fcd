//! The end of a connection, as one socket sees it. The rules are the same whether the peer is on this node or another.
//!
//! | The peer's | TCP | Unix |
//! |---|---|---|
//! | data | After a shutdown of both directions, it resets the connection. | It is queued. |
//! | FIN | Reads end after the queued bytes. After this end's FIN, the connection is closed. | Reads end after the queued bytes. |
//! | reset | It closes the connection, and discards the bytes that had not left the peer. After a FIN, its error is `EPIPE`. | Both directions end with its error. |

use super::info::TcpState;
use crate::kernel::files::ready;
use crate::wire::Errno;

#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "these facts are independent")]
pub(super) struct Ending {
    is_tcp: bool,
    /// Whether a read waits for more bytes.
    can_read: bool,
    can_write: bool,
    has_fin: bool,
    is_reset: bool,
    /// Whether this end has ended its stream before the peer.
    has_shut_down_first: bool,
}

/// An event from the peer, or from a timeout that gives up on the peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Event<'a> {
    Data(&'a [u8]),
    Fin,
    Reset(Errno),
}

/// The work that an [`Event`] leaves to the socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Effect<'a> {
    None,
    Queue(&'a [u8]),
    /// The next call reports this error.
    Fail(Errno),
    /// Both ends get a reset.
    Abort,
}

impl Ending {
    pub(super) const fn new(is_tcp: bool) -> Self {
        Self {
            is_tcp,
            can_read: true,
            can_write: true,
            has_fin: false,
            is_reset: false,
            has_shut_down_first: false,
        }
    }

    pub(super) fn handle<'a>(&mut self, event: Event<'a>) -> Effect<'a> {
        if self.is_closed() {
            return Effect::None;
        }
        match event {
            Event::Data(_) if self.is_tcp && !self.can_read && !self.can_write => Effect::Abort,
            Event::Data(bytes) => Effect::Queue(bytes),
            Event::Fin => {
                self.has_fin = true;
                self.can_read = false;
                Effect::None
            }
            Event::Reset(error) => {
                self.is_reset = true;
                self.can_read = false;
                self.can_write = false;
                let breaks_pipe = self.is_tcp && self.has_fin && error == libc::ECONNRESET;
                Effect::Fail(if breaks_pipe { libc::EPIPE } else { error })
            }
        }
    }

    /// Forgets a FIN that has waited at the peer, behind bytes that a reset discards.
    pub(super) const fn lose_fin(&mut self) {
        self.has_fin = false;
    }

    /// Ends the given directions. Returns whether the peer needs a FIN.
    pub(super) fn shut_down(&mut self, reading: bool, writing: bool) -> bool {
        let sends_fin = writing && self.can_write;
        self.has_shut_down_first |= sends_fin && !self.has_fin;
        self.can_read &= !reading;
        self.can_write &= !writing;
        sends_fin
    }

    pub(super) const fn is_tcp(&self) -> bool {
        self.is_tcp
    }

    pub(super) const fn can_read(&self) -> bool {
        self.can_read
    }

    pub(super) const fn can_write(&self) -> bool {
        self.can_write
    }

    pub(super) const fn has_fin(&self) -> bool {
        self.has_fin
    }

    /// Whether the peer can still send bytes.
    pub(super) const fn expects_data(&self) -> bool {
        !self.has_fin && !self.is_reset
    }

    /// Whether TCP has closed the connection, after a reset or after the end of both streams. It then sends nothing.
    pub(super) const fn is_closed(&self) -> bool {
        self.is_tcp && (self.is_reset || (self.has_fin && !self.can_write))
    }

    /// Whether this end has sent the first FIN, or would send it now.
    pub(super) const fn closes_first(&self) -> bool {
        !self.is_reset && (!self.has_fin || self.has_shut_down_first)
    }

    pub(super) const fn tcp_state(&self) -> TcpState {
        match (self.has_fin, self.can_write) {
            _ if self.is_closed() => TcpState::Close,
            (true, _) => TcpState::CloseWait,
            (false, true) => TcpState::Established,
            (false, false) => TcpState::FinWait2,
        }
    }

    pub(super) fn readiness(&self) -> u32 {
        ready::when(!self.can_read, ready::IN | ready::RDHUP)
            | ready::when(!self.can_write, ready::OUT)
            | ready::when(!self.can_read && !self.can_write, ready::HUP)
    }
}
