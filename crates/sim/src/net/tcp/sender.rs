//! Sending of segments.

use xxhash_rust::xxh3::xxh3_64;

use crate::kernel::Kernel;
use crate::kernel::fault_log::FaultFamily;
use crate::net::NetDue;
use crate::net::config::resolved::Settings;
use crate::net::link::table::Links;
use crate::net::tcp::connection::{Connection, EndId, SegmentKind, TcpSegment};
use crate::net::trace_events;
use crate::net::trace_events::SentMessage;

/// The parts of a network, beside the connection, that sending a segment needs.
pub(crate) struct Sender<'a> {
    pub(crate) links: &'a mut Links,
    pub(crate) settings: &'a Settings,
    pub(crate) messages_sent: &'a mut u64,
}

impl Sender<'_> {
    /// Sends a segment with these bytes from `end` of `connection`.
    #[expect(clippy::inline_always, reason = "a few instructions that run for every message")]
    #[inline(always)]
    pub(crate) fn send<E: From<NetDue>>(
        self,
        kernel: &mut Kernel<E>,
        connection: &mut Connection,
        end: EndId,
        kind: SegmentKind,
        bytes: &[u8],
    ) {
        let link = &mut self.links[connection.end(end.side).link];
        let length = bytes.len() as u64;
        let nanos = match kind {
            SegmentKind::Syn | SegmentKind::SynAck | SegmentKind::Refuse => {
                link.handshake(&mut kernel.choices, self.settings)
            }
            _ => link.transit(&mut kernel.choices, self.settings, kernel.now, length),
        };
        let number = connection.number;
        let flow = connection.flow_mut(end.side);
        let arrival = kernel.now.after_nanos(nanos).max(flow.last_arrival);
        flow.last_arrival = arrival;
        if flow.due.is_none() && !flow.is_frozen {
            flow.due = Some(kernel.events.put(arrival, NetDue::Arrive(end).into()));
        }
        let digest = if kind == SegmentKind::Data { xxh3_64(bytes) } else { 0 };
        flow.put(bytes);
        let message = *self.messages_sent;
        *self.messages_sent = message + 1;
        flow.segments.push_back(TcpSegment {
            arrival,
            message,
            digest,
            bytes: u32::try_from(length).expect("a TCP segment must be shorter than 2^32 bytes"),
            kind,
            has_passed_rule: false,
            drops: 0,
        });
        let sent = SentMessage {
            number: message,
            connection: Some(number),
            kind: Some(kind as u8),
            to: Some(link.to),
            bytes: length,
            digest,
        };
        trace_events::sent(kernel, link.from, &sent, bytes);
        if link.slow_until > kernel.now {
            kernel.fault(FaultFamily::SlowLink, Some(link.from), || format!("message {message}"));
        }
    }
}
