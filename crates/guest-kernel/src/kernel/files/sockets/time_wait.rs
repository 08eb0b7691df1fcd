//! The ports that connections occupy, while they are open and for a minute after their end. See socket(7) on
//! `SO_REUSEADDR`.

use std::net::SocketAddr;
use std::time::Duration;

use super::{Address, Family, Socket, State};
use crate::kernel::files::{Files, Kind};

/// A connection in the state `TIME_WAIT`.
#[derive(Debug)]
pub(super) struct TimeWait {
    end: Duration,
    pub(super) family: Family,
    pub(super) local: SocketAddr,
    pub(super) peer: SocketAddr,
    reuse: Reuse,
}

/// Whether a socket has `SO_REUSEADDR`, and `SO_REUSEPORT`.
pub(super) type Reuse = [bool; 2];

impl Files {
    /// Keeps the port of a socket that is being closed, if it is the first to end its stream.
    pub(super) fn begin_time_wait(&mut self, socket: &Socket) {
        if let State::Connected(connection) = &socket.state
            && let (Some(local), Address::Internet(peer)) =
                (socket.internet_address(), &connection.peer_address)
            && connection.closes_first()
            && !socket.options.resets_at_close()
        {
            let (end, reuse) = (self.network.now + TIME_WAIT, socket.options.reuse());
            self.network.time_waits.push_back(TimeWait {
                end,
                family: socket.family,
                local,
                peer: *peer,
                reuse,
            });
        }
    }

    pub(in crate::kernel) fn expire_time_waits(&mut self, now: Duration) {
        self.network.now = now;
        while self.network.time_waits.front().is_some_and(|first| first.end <= now) {
            self.network.time_waits.pop_front();
        }
    }

    /// Whether a connection keeps a socket with the options `reuse` from an address for which `is_wanted` holds.
    pub(super) fn is_occupied(&self, reuse: Reuse, is_wanted: impl Fn(SocketAddr) -> bool) -> bool {
        let open = self.open.values().filter_map(|file| match &file.kind {
            Kind::Socket(socket) if matches!(&socket.state, State::Connected(it) if !it.ending.is_closed()) => {
                Some((socket.internet_address()?, socket.options.reuse()))
            }
            _ => None,
        });
        let closed = self.network.time_waits.iter().map(|it| (it.local, it.reuse));
        open.chain(closed)
            .any(|(local, other)| is_wanted(local) && !(reuse[0] && other[0] || reuse[1] && other[1]))
    }
}

/// `TCP_TIMEWAIT_LEN` of Linux.
const TIME_WAIT: Duration = Duration::from_secs(60);
