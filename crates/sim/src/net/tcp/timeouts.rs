//! Timeouts of an open connection: retransmission, the probes of a full window, and the keep-alive that a program sets.

use std::io::ErrorKind;
use std::time::Duration;

use super::connection::{Connection, EndId, Side, TcpState};
use crate::kernel::Kernel;
use crate::kernel::event_queue::EventId;
use crate::kernel::fault_log::FaultFamily;
use crate::net::config::latency::duration_nanos;
use crate::net::{NetDue, Network};

/// The timeouts of one end. Durations are in nanoseconds.
#[derive(Debug, Default)]
pub(crate) struct Timeouts {
    /// Off unless the program sets it, as on Linux.
    keep_alive: Option<u64>,
    /// Replaces the retransmission timeout.
    pub(crate) user: Option<u64>,
    /// Event at which a reset arrives, or the probes of a full window give up.
    due: Option<EventId>,
    is_reset_due: bool,
    /// Event at which the program's keep-alive expires.
    probes_due: Option<EventId>,
    /// Whether nothing will ever arrive from the peer again.
    is_peer_gone: bool,
}

impl Timeouts {
    pub(super) fn cancel<E>(&mut self, kernel: &mut Kernel<E>) {
        for event in [self.due.take(), self.probes_due.take()].into_iter().flatten() {
            kernel.events.cancel(event);
        }
    }
}

impl Connection {
    /// Whether the end at `side` fails if its peer stays silent. Even without keep-alive, Linux probes a full window.
    pub(in crate::net) fn fails_in_silence(&self, side: Side) -> bool {
        let end = self.end(side);
        end.is_owned && end.writer.is_some() && self.flow(side).retransmission_timeout.is_none()
    }
}

impl Network {
    /// Sets the keep-alive of `end`.
    pub(crate) fn set_keep_alive<E: From<NetDue>>(
        &mut self,
        kernel: &mut Kernel<E>,
        end: EndId,
        timeout: Option<Duration>,
    ) {
        let Some(timeouts) = self.timeouts_mut(end) else { return };
        timeouts.keep_alive = timeout.map(duration_nanos);
        if let Some(event) = timeouts.probes_due.take() {
            kernel.events.cancel(event);
        }
        self.review_probes(kernel, end);
    }

    /// Replaces the retransmission timeout of `end`, and restarts it if it runs. Zero restores the default.
    pub(crate) fn set_user_timeout<E: From<NetDue>>(
        &mut self,
        kernel: &mut Kernel<E>,
        end: EndId,
        timeout: Duration,
    ) {
        let Some(connection) = self.connections.get_mut(end.connection) else { return };
        connection.end_mut(end.side).timeouts.user = Some(duration_nanos(timeout)).filter(|nanos| *nanos > 0);
        if let Some(event) = connection.flow_mut(end.side).retransmission_timeout.take() {
            kernel.events.cancel(event);
            self.start_retransmission_timeout(kernel, end);
        }
    }

    /// Fails an end whose data was not acknowledged in time.
    pub(in crate::net) fn retransmission_timeout<E: From<NetDue>>(
        &mut self,
        kernel: &mut Kernel<E>,
        end: EndId,
    ) {
        let Some(connection) = self.connections.get_mut(end.connection) else { return };
        connection.flow_mut(end.side).retransmission_timeout = None;
        self.drop_segments(kernel, end);
        self.fail_end(kernel, end, ErrorKind::TimedOut);
        self.expect_silence(kernel, end.other());
        self.release_if_unseen(kernel, end.connection);
    }

    /// Starts the timeouts of `end`, because nothing will arrive from its peer any more.
    pub(in crate::net) fn expect_silence<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, end: EndId) {
        self.schedule_failure(kernel, end, self.settings.limits.window_probe);
        self.peer_is_gone(kernel, end);
    }

    /// Makes a reset arrive at `end` after `nanos`.
    pub(in crate::net) fn expect_reset<E: From<NetDue>>(
        &mut self,
        kernel: &mut Kernel<E>,
        end: EndId,
        nanos: u64,
    ) {
        self.schedule_failure(kernel, end, nanos);
        if let Some(timeouts) = self.timeouts_mut(end) {
            timeouts.is_reset_due = true;
        }
    }

    /// Handles the arrival of an expected reset, or the end of the probes of a full window.
    pub(in crate::net) fn handle_silence<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, end: EndId) {
        let Some(connection) = self.connections.get_mut(end.connection) else { return };
        let fails = connection.fails_in_silence(end.side);
        let state = connection.end_mut(end.side);
        let timeouts = &mut state.timeouts;
        timeouts.due = None;
        let error = match timeouts.is_reset_due {
            true if state.is_owned => ErrorKind::ConnectionReset,
            false if fails => ErrorKind::TimedOut,
            _ => return,
        };
        self.drop_segments(kernel, end);
        self.fail_end(kernel, end, error);
        self.peer_is_gone(kernel, end.other());
    }

    /// Fails an end whose peer was unreachable for the time that the program set.
    pub(in crate::net) fn probes_failed<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, end: EndId) {
        let Some(connection) = self.connections.get_mut(end.connection) else { return };
        let (number, state) = (connection.number, connection.end_mut(end.side));
        state.timeouts.probes_due = None;
        if !state.is_owned {
            return;
        }
        // Without partitions, the cause is another fault, which is logged already.
        if !state.timeouts.is_peer_gone && kernel.allows(FaultFamily::Partition) {
            kernel.fault(FaultFamily::Partition, Some(state.node), || {
                format!("connection {number} was closed by its keep-alive timeout")
            });
        }
        self.drop_segments(kernel, end);
        self.fail_end(kernel, end, ErrorKind::TimedOut);
        self.expect_silence(kernel, end.other());
    }

    /// Starts or stops the keep-alive timeouts that programs set, after links were closed or opened.
    pub(in crate::net) fn review_all_probes<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>) {
        for end in self.connections.ends() {
            self.review_probes(kernel, end);
        }
    }

    fn review_probes<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, end: EndId) {
        let Some(connection) = self.connections.get_mut(end.connection) else { return };
        let state = connection.end_mut(end.side);
        let Some(nanos) = state.timeouts.keep_alive else { return };
        let is_partitioned = [state.link, state.link_in].iter().any(|link| self.links[*link].is_closed());
        let due = &mut state.timeouts.probes_due;
        if state.is_owned
            && state.tcp_state == TcpState::Open
            && (is_partitioned || state.timeouts.is_peer_gone)
        {
            due.get_or_insert_with(|| kernel.schedule(nanos, NetDue::ProbesFailed(end).into()));
        } else if let Some(event) = due.take() {
            kernel.events.cancel(event);
        }
    }

    fn peer_is_gone<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, end: EndId) {
        if let Some(timeouts) = self.timeouts_mut(end) {
            timeouts.is_peer_gone = true;
            self.review_probes(kernel, end);
        }
    }

    fn schedule_failure<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, end: EndId, nanos: u64) {
        let Some(connection) = self.connections.get_mut(end.connection) else { return };
        let state = connection.end_mut(end.side);
        if !state.is_owned || !matches!(state.tcp_state, TcpState::Open | TcpState::Connecting) {
            return;
        }
        // The earlier of two deadlines counts, and the limit of the probes is the latest possible one.
        if state.timeouts.due.is_some() && nanos >= self.settings.limits.window_probe {
            return;
        }
        let event = kernel.schedule(nanos, NetDue::SilentPeer(end).into());
        if let Some(before) = state.timeouts.due.replace(event) {
            kernel.events.cancel(before);
        }
    }

    fn timeouts_mut(&mut self, end: EndId) -> Option<&mut Timeouts> {
        Some(&mut self.connections.get_mut(end.connection)?.end_mut(end.side).timeouts)
    }
}
