//! The state of a TCP socket, as `TCP_INFO` and `SIOCOUTQ` show it.
//!
//! The network has no packets. So sizes and times have typical values, and the counters are 0.

use super::{Socket, State};
use crate::kernel::files::{FileId, Files};
use crate::wire::Errno;

/// The numbers of Linux.
#[derive(Clone, Copy, Debug)]
pub(super) enum TcpState {
    Established = 1,
    SynSent = 2,
    FinWait2 = 5,
    TimeWait = 6,
    Close = 7,
    CloseWait = 8,
    Listen = 10,
}

impl Socket {
    /// `struct tcp_info` of Linux 6.1.
    pub(super) fn tcp_info(&self) -> Vec<u8> {
        // A listener shows its queue in the fields for unacknowledged and selectively acknowledged segments.
        let (state, [unacked, sacked]) = match &self.state {
            State::Listening(listener) => (TcpState::Listen, listener.queue()),
            State::Connecting(_) => (TcpState::SynSent, [0; 2]),
            State::Connected(connection) => (connection.ending.tcp_state(), [0; 2]),
            State::Idle | State::Datagrams(_) => (TcpState::Close, [0; 2]),
        };
        let mut words = [0; 58];
        words[0] = state as u32;
        for (offset, value) in
            [(UNACKED, unacked), (SACKED, sacked), (CONGESTION_WINDOW, 10), (REORDERING, 3)]
                .into_iter()
                .chain(OF_CONNECTIONS.into_iter().filter(|_| matches!(self.state, State::Connected(_))))
        {
            words[offset / 4] = u32::try_from(value).unwrap_or(u32::MAX);
        }
        words.map(u32::to_le_bytes).concat()
    }
}

impl Files {
    /// The bytes that a socket has accepted, and the node has not sent yet.
    pub fn unsent_bytes(&self, id: FileId) -> Result<usize, Errno> {
        match &self.find_socket(id).ok_or(libc::ENOTTY)?.state {
            State::Connected(connection) => Ok(connection.unsent_bytes()),
            State::Listening(_) => Err(libc::EINVAL),
            _ => Ok(0),
        }
    }
}

pub(super) const SEGMENT_BYTES: u16 = 1448;

// Offsets in `struct tcp_info`. Its times are in microseconds.
const RETRANSMISSION_TIMEOUT: usize = 8;
const SEND_MSS: usize = 16;
const RECEIVE_MSS: usize = 20;
const UNACKED: usize = 24;
const SACKED: usize = 28;
const PATH_MTU: usize = 60;
const ROUND_TRIP: usize = 68;
const CONGESTION_WINDOW: usize = 80;
const REORDERING: usize = 88;
const OF_CONNECTIONS: [(usize, usize); 5] = [
    (RETRANSMISSION_TIMEOUT, 200_000),
    (SEND_MSS, SEGMENT_BYTES as usize),
    (RECEIVE_MSS, SEGMENT_BYTES as usize),
    (PATH_MTU, 1500),
    (ROUND_TRIP, 500),
];
