//! State of a connection: two ends, and a flow of bytes from each to the other.

use std::collections::VecDeque;
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::task::Waker;

use crate::kernel::NodeId;
use crate::kernel::event_queue::EventId;
use crate::kernel::time::SimTime;
use crate::net::link::LinkId;
use crate::net::slab::SlotId;
use crate::net::tcp::timeouts::Timeouts;

/// An end of a connection.
// With 32 bits, an `EndId` has no padding. Padding would be copied byte by byte.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u32)]
pub(crate) enum Side {
    /// The end that connects.
    Near,
    /// The end that accepts.
    Far,
}

impl Side {
    pub(crate) const BOTH: [Self; 2] = [Self::Near, Self::Far];

    pub(crate) const fn other(self) -> Self {
        match self {
            Self::Near => Self::Far,
            Self::Far => Self::Near,
        }
    }
}

/// Identifies an end of a connection, and the flow that it writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct EndId {
    pub(crate) connection: SlotId,
    pub(crate) side: Side,
}

impl EndId {
    pub(crate) const fn other(self) -> Self {
        Self { connection: self.connection, side: self.side.other() }
    }
}

/// A connection, from the attempt to connect until no program can observe the connection any more.
#[derive(Debug, Default)]
pub(crate) struct Connection {
    /// The connection's number in the run.
    pub(crate) number: u64,
    pub(crate) ends: [End; 2],
    /// The flow that each end writes.
    pub(crate) flows: [Flow; 2],
    /// Whether the connection is exempt from random faults, except partitions and slow links.
    pub(crate) is_stable: bool,
    /// Whether a fault makes the peer refuse the attempt to connect.
    pub(crate) is_refused: bool,
    /// Event at which the attempt to connect times out.
    pub(crate) timeout: Option<EventId>,
}

impl Connection {
    pub(crate) const fn end(&self, side: Side) -> &End {
        &self.ends[side as usize]
    }

    pub(crate) const fn end_mut(&mut self, side: Side) -> &mut End {
        &mut self.ends[side as usize]
    }

    /// The end that reads what `side` writes, and that flow.
    pub(crate) const fn receiver_and_flow(&mut self, side: Side) -> (&mut End, &mut Flow) {
        (&mut self.ends[side.other() as usize], &mut self.flows[side as usize])
    }

    pub(crate) const fn flow(&self, side: Side) -> &Flow {
        &self.flows[side as usize]
    }

    pub(crate) const fn flow_mut(&mut self, side: Side) -> &mut Flow {
        &mut self.flows[side as usize]
    }
}

/// State of one end.
#[derive(Debug)]
pub(crate) struct End {
    pub(crate) node: NodeId,
    pub(crate) address: SocketAddr,
    /// This end sends on `link`, and receives on `link_in`.
    pub(crate) link: LinkId,
    pub(crate) link_in: LinkId,
    pub(crate) tcp_state: TcpState,
    /// Whether a program, or the backlog of a listening socket, owns the end. Without an owner, the operating system
    /// answers the messages to it.
    pub(crate) is_owned: bool,
    /// Whether the end has failed after the end of its input, or on a node with a program of guest. As on Linux, it can
    /// still read all that has arrived.
    pub(crate) keeps_input: bool,
    pub(crate) timeouts: Timeouts,
    /// `reader` waits to connect or read, and `writer` waits to write.
    pub(crate) reader: Option<Waker>,
    pub(crate) writer: Option<Waker>,
}

impl Default for End {
    fn default() -> Self {
        Self {
            node: NodeId(0),
            address: SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0),
            link: LinkId(0),
            link_in: LinkId(0),
            tcp_state: TcpState::Absent,
            is_owned: false,
            keeps_input: false,
            timeouts: Timeouts::default(),
            reader: None,
            writer: None,
        }
    }
}

/// State of one end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TcpState {
    /// This end does not exist yet, because no request to connect has arrived.
    Absent,
    /// This end waits for an answer to its attempt to connect.
    Connecting,
    /// The connection is established, as seen from this end.
    Open,
    /// Every operation on this end fails with this error.
    Failed(ErrorKind),
    /// The node went down without a message to the peer. `boot` is the number of the boot that ended.
    Vanished { boot: u32 },
}

/// Bytes from one end to the other, in order. One buffer holds them from write to read; those that have arrived come
/// first.
#[derive(Debug, Default)]
pub(crate) struct Flow {
    bytes: Vec<u8>,
    /// `head` is the index in `bytes` of the oldest unread byte. From there, `arrived` bytes have arrived.
    head: usize,
    pub(crate) arrived: usize,
    /// Position in the stream of the oldest unread byte. Lost bytes count at once, as no bytes arrive after them.
    pub(crate) read_offset: u64,
    /// Position up to which the writer knows that all bytes were read.
    pub(crate) credited: u64,
    pub(crate) segments: VecDeque<TcpSegment>,
    /// Event at which the first segment is handled.
    pub(crate) due: Option<EventId>,
    /// Whether the first segment is stopped until something changes.
    pub(crate) is_frozen: bool,
    /// When the flow was frozen, if its writer backs off.
    pub(crate) stopped_at: Option<SimTime>,
    /// Event at which the writer gives up on unacknowledged data.
    pub(crate) retransmission_timeout: Option<EventId>,
    /// Event at which the writer learns that there is space in the window.
    pub(crate) window: Option<EventId>,
    /// Whether the writer can still write.
    pub(crate) writing: Writing,
    /// Whether the end of the stream has arrived.
    pub(crate) has_ended: bool,
    /// Whether all segments in flight, and all later ones, are lost.
    pub(crate) is_severed: bool,
    pub(crate) last_arrival: SimTime,
    pub(crate) stalled_until: SimTime,
    /// New arrival time of the last segment that a clog or stall delayed.
    pub(crate) clogged_until: SimTime,
}

/// Whether the writer of a flow can still write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Writing {
    /// The stream is open for writes.
    #[default]
    On,
    /// The writer ended the stream. Further writes fail.
    Ended,
    /// The writer reset the connection.
    Reset,
}

/// A unit of delivery in a stream.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TcpSegment {
    pub(crate) arrival: SimTime,
    /// The number of the message in the run.
    pub(crate) message: u64,
    pub(crate) digest: u64,
    pub(crate) bytes: u32,
    pub(crate) kind: SegmentKind,
    /// Whether the test's rule has decided to deliver the segment.
    pub(crate) has_passed_rule: bool,
    /// How often the test's rule has dropped the segment. After each drop, the segment is sent again.
    pub(crate) drops: u8,
}

/// Kind of segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum SegmentKind {
    Syn,
    SynAck,
    Refuse,
    Data,
    Fin,
    Reset,
}

impl Flow {
    /// Resets the flow for a new connection, and keeps the memory of its buffers.
    pub(crate) fn clear(&mut self) {
        let mut bytes = std::mem::take(&mut self.bytes);
        let mut segments = std::mem::take(&mut self.segments);
        bytes.clear();
        segments.clear();
        *self = Self { bytes, segments, ..Self::default() };
    }

    /// Whether only its link could stop this flow.
    pub(crate) fn is_unobstructed(&self, now: SimTime) -> bool {
        !self.is_severed && self.stalled_until <= now
    }

    /// Number of bytes that were written and not read.
    pub(crate) const fn unread(&self) -> usize {
        self.bytes.len() - self.head
    }

    /// Number of bytes that, as far as the writer knows, were not read.
    pub(crate) const fn outstanding(&self) -> u64 {
        self.read_offset + self.unread() as u64 - self.credited
    }

    pub(crate) fn put(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }

    /// The bytes that arrived and were not read.
    pub(crate) fn readable(&self) -> &[u8] {
        &self.bytes[self.head..self.head + self.arrived]
    }

    /// The bytes in flight.
    pub(crate) fn in_flight(&self) -> &[u8] {
        &self.bytes[self.head + self.arrived..]
    }

    /// The bytes of a segment that starts `start` bytes after the oldest unread one.
    pub(crate) fn segment_mut(&mut self, start: usize, count: usize) -> &mut [u8] {
        let from = self.head + start;
        &mut self.bytes[from..from + count]
    }

    /// Marks the first `count` readable bytes as read.
    pub(crate) fn advance(&mut self, count: usize) {
        self.head += count;
        self.arrived -= count;
        self.read_offset += count as u64;
        if self.head == self.bytes.len() {
            self.bytes.clear();
            self.head = 0;
        } else if self.head >= COMPACT_BYTES_MIN && self.head * 2 >= self.bytes.len() {
            self.bytes.drain(..self.head);
            self.head = 0;
        }
    }

    /// Discards the bytes that arrived and were not read.
    pub(crate) fn forget_arrived(&mut self) {
        self.advance(self.arrived);
    }

    /// Discards the bytes and segments in flight.
    pub(crate) fn forget_in_flight(&mut self) {
        self.bytes.truncate(self.head + self.arrived);
        self.segments.clear();
    }

    /// Discards the first segment in flight, which has `count` bytes. Bytes that arrived before can still be read. For
    /// the writer's window, the lost bytes count as read.
    pub(crate) fn lose_segment(&mut self, count: usize) {
        let start = self.head + self.arrived;
        self.bytes.drain(start..start + count);
        self.read_offset += count as u64;
    }

    /// Discards an arrived segment of `count` bytes, as its end does not read. Unread bytes before it are discarded
    /// too.
    pub(crate) fn forget_segment(&mut self, count: usize) {
        self.arrived += count;
        self.forget_arrived();
    }
}

/// Minimum number of read bytes before the buffer is compacted. They must also be at least half of it.
const COMPACT_BYTES_MIN: usize = 16 * 1024;
