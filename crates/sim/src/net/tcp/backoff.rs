//! The retransmission timers of Linux with its default settings, which programs in containers get.
//!
//! A segment that cannot pass is not sent again and again. When its obstacle is gone, it waits for the next of the
//! times at which Linux would have sent it.

use std::time::Duration;

use super::connection::{EndId, SegmentKind};
use crate::kernel::time::SimTime;
use crate::kernel::{Kernel, NodeId};
use crate::net::link::{Gate, LinkFault, Stop};
use crate::net::{NetDue, Network};
use crate::random::choice::ChoiceFamily;

impl Network {
    pub(in crate::net) fn has_linux_timers(&self, node: NodeId) -> bool {
        self.has_containers && self.interfaces[node].runs_program
    }

    /// Schedules the next retransmission of a flow that has been frozen since `stopped_at`.
    pub(in crate::net) fn back_off<E: From<NetDue>>(
        &mut self,
        kernel: &mut Kernel<E>,
        id: EndId,
        stopped_at: SimTime,
    ) {
        let flow =
            self.connections.get_mut(id.connection).expect("the connection must exist").flow_mut(id.side);
        let mut wait = match flow.segments.front().map(|segment| segment.kind) {
            Some(SegmentKind::Syn | SegmentKind::SynAck | SegmentKind::Refuse) => INITIAL_RTO,
            _ => RTO_MIN,
        };
        let mut time = stopped_at.after(wait);
        while time < kernel.now {
            wait = RTO_MAX.min(2 * wait);
            time = time.after(wait);
        }
        flow.due.get_or_insert_with(|| kernel.events.put(time, NetDue::Retransmit(id).into()));
    }

    /// Delays an attempt to connect that gets no answer. No fault loses all its retransmissions.
    pub(super) fn lose_first_syns<E>(&mut self, kernel: &mut Kernel<E>, id: EndId) {
        let connection = self.connections.get_mut(id.connection).expect("the connection must exist");
        let site = connection.end(id.side).link.site(LinkFault::Connect);
        let lost_count = 1 + kernel.choices.pick(ChoiceFamily::Network, site, LOST_SYNS_MAX);
        connection.flow_mut(id.side).last_arrival = kernel.now.after(INITIAL_RTO * ((1 << lost_count) - 1));
    }

    /// Resets an end that retransmits into a half-open connection, if the faults have ended. Its peer would do that.
    pub(in crate::net) fn reset_if_severed<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, id: EndId) {
        let Some(connection) = self.connections.get(id.connection) else { return };
        let (node, flow) = (connection.end(id.side).node, connection.flow(id.side));
        if self.have_faults_ended
            && self.has_linux_timers(node)
            && flow.is_severed
            && flow.retransmission_timeout.is_some()
        {
            self.expect_reset(kernel, id, 0);
        }
    }

    /// Sends a frozen flow again, unless a new obstacle would stop it.
    pub(in crate::net) fn retransmission_due<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, id: EndId) {
        let Some(connection) = self.connections.get_mut(id.connection) else { return };
        let (link, is_orphan) = (connection.end(id.side).link, !connection.end(id.side).is_owned);
        let receiver = connection.end(id.side.other());
        let is_stopped = matches!(self.links[link].gate(kernel.now), Gate::Closed(Stop::Partition))
            || self.interfaces[receiver.node].ignores(receiver.tcp_state);
        let flow = connection.flow_mut(id.side);
        flow.due = None;
        if is_orphan && flow.stopped_at.is_some_and(|time| time.after(ORPHAN_TIMEOUT) < kernel.now) {
            self.drop_segments(kernel, id);
            self.retransmission_timeout(kernel, id);
        } else if !is_stopped {
            self.resend(kernel, id);
        }
    }
}

/// `TCP_RTO_MIN` and the tick of the timer. The round trip of a local network adds nothing to it.
const RTO_MIN: Duration = Duration::from_millis(208);
const RTO_MAX: Duration = Duration::from_secs(120);
/// The timeout before a round trip was measured.
const INITIAL_RTO: Duration = Duration::from_secs(1);
/// The last of these is followed by a retransmission after 15 s.
const LOST_SYNS_MAX: u64 = 4;
/// `tcp_syn_retries` is 6.
pub(in crate::net) const CONNECT_TIMEOUT: Duration = Duration::from_secs(127);
/// `tcp_retries2` is 15.
pub(in crate::net) const DATA_TIMEOUT: Duration = Duration::from_secs(933);
/// A socket that its program has closed gives up after 8 retransmissions.
const ORPHAN_TIMEOUT: Duration = Duration::from_secs(106);
