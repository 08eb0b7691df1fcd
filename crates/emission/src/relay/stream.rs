//! Delivery state of one client.

use super::RelayOptions;
use super::attempts::Attempts;
use crate::ids::client::ClientId;
use crate::ids::number::{Seq, Tick};

/// State of one subscription in its relay.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub(super) struct Stream {
    pub(super) is_connected: bool,
    /// The client of the newest connection.
    pub(super) client: Option<ClientId>,
    /// Number of the newest connection; 0 before the first.
    pub(super) connection: u64,
    /// Whether the client connected with a resume token, and so gets one with each delivery.
    pub(super) has_token: bool,
    /// Position before the first delivery of the connection.
    start: Seq,
    /// Everything up to here was delivered since the client connected, or since the last rewind.
    pub(super) sent: Seq,
    /// The highest position delivered on this connection.
    sent_max: Seq,
    /// The most recent delivery that skipped positions, which is a snapshot, and the value of `sent` before it.
    jump: (Seq, Seq),
    /// The size of the next resend.
    resend: Resend,
    /// During a partial resend: its last position, and the value of `sent` with which to continue.
    partial: Option<(Seq, Seq)>,
    /// Position from which the client continues on this connection; 0 if it cannot continue from its own.
    pub(super) confirmed: Seq,
    /// The acknowledged position at the last check.
    acked: Seq,
    /// Start of the current wait for progress, while events are in flight.
    waits_since: Option<Tick>,
    /// Start of the current wait for an acknowledgement, while events are pending. Detects stalls: a client that only
    /// reconnects makes no progress.
    pending_since: Option<Tick>,
    /// Number of rewinds and holds since the last progress.
    retries: u32,
    /// Deliveries per event.
    pub(super) attempts: Attempts,
    /// Whether nothing is sent before the deadline.
    pub(super) is_held: bool,
    /// Whether the stream is in the relay's `ready` queue.
    pub(super) is_ready: bool,
    /// Tick of the stream's entry in `Deadlines`.
    pub(super) queued_at: Option<Tick>,
}

/// Limits the duplicates for a slow client. A timeout cannot distinguish such a client from lost deliveries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Resend {
    /// No timeout has occurred since the client last caught up. A timeout resends everything in flight.
    All,
    /// A timeout has occurred, and no acknowledgement has followed. The next one resends everything again.
    AllAgain,
    /// The client advances, but has not caught up since a timeout. It has acknowledged `acked` events since the last
    /// timeout. The next one resends twice as many, so the recovery from a real loss still speeds up exponentially.
    Partial { acked: u64 },
}

impl Stream {
    /// A stream without a connection. `is_pending`: whether the subscription has a backlog.
    pub(super) fn detached(acked: Seq, is_pending: bool, now: Tick) -> Self {
        Self {
            is_connected: false,
            client: None,
            connection: 0,
            has_token: false,
            start: Seq::default(),
            sent: Seq::default(),
            jump: (Seq::default(), Seq::default()),
            resend: Resend::All,
            partial: None,
            sent_max: Seq::default(),
            confirmed: Seq::default(),
            acked,
            waits_since: None,
            pending_since: is_pending.then_some(now),
            retries: 0,
            attempts: Attempts::default(),
            is_held: false,
            is_ready: false,
            queued_at: None,
        }
    }

    /// Starts a connection of `client`, which has processed everything up to `processed`.
    pub(super) fn connect(&mut self, client: &ClientId, connection: u64, processed: Seq) {
        self.is_connected = true;
        self.client = Some(client.clone());
        self.connection = connection;
        self.start = processed;
        self.sent = processed;
        self.jump = (Seq::default(), Seq::default());
        (self.resend, self.partial) = (Resend::All, None);
        self.sent_max = processed;
        self.waits_since = None;
        self.retries = 0;
        self.is_held = false;
    }

    /// Records the delivery of `seq`. Returns whether it was delivered before on this connection.
    #[inline]
    pub(super) fn take(&mut self, seq: Seq, now: Tick) -> bool {
        let was_sent = seq <= self.sent_max;
        if seq > self.sent.next() {
            self.jump = (seq, self.sent);
        }
        self.sent = self.partial.take_if(|(last, _)| seq >= *last).map_or(seq, |(_, sent)| sent.max(seq));
        self.sent_max = self.sent_max.max(seq);
        self.attempts.handle_sent(seq);
        self.waits_since.get_or_insert(now);
        was_sent
    }

    /// An upper bound of the deliveries in flight: a snapshot counts as all the events that it replaces.
    pub(super) fn in_flight(&self, acked: Seq) -> u64 {
        self.sent.get().saturating_sub(acked.max(self.start).get())
    }

    /// Records the acknowledged position, and whether events are pending. Returns whether the position advanced.
    #[inline]
    pub(super) fn observe(&mut self, acked: Seq, is_pending: bool, now: Tick) -> bool {
        let has_progress = acked > self.acked;
        let since = if has_progress { now } else { self.pending_since.unwrap_or(now) };
        self.pending_since = is_pending.then_some(since);
        if !has_progress {
            return false;
        }
        let count = acked.get() - self.acked.get();
        self.resend = match self.resend {
            _ if acked >= self.sent_max => Resend::All,
            Resend::All => Resend::All,
            Resend::AllAgain => Resend::Partial { acked: count },
            Resend::Partial { acked } => Resend::Partial { acked: acked + count },
        };
        self.acked = acked;
        self.attempts.handle_acked(acked);
        // The client is alive, so held deliveries need not wait.
        self.is_held = false;
        self.retries = 0;
        self.waits_since = if self.is_connected && self.sent > acked { Some(now) } else { None };
        true
    }

    /// Holds back `seq` and later events after a failed delivery.
    pub(super) fn hold(&mut self, seq: Seq, now: Tick) {
        if self.is_held && seq > self.sent {
            // An earlier delivery failed too, so this one is held already.
            return;
        }
        self.attempts.handle_unsent(seq, self.sent);
        self.sent = self.sent.min(Seq::new(seq.get().saturating_sub(1)));
        if seq == self.jump.0 {
            self.sent = self.sent.min(self.jump.1);
        }
        self.partial = None;
        self.sent_max = self.sent_max.min(self.sent);
        // Deliveries that fail together are one failure.
        if !std::mem::replace(&mut self.is_held, true) {
            self.waits_since = Some(now);
            self.retries = self.retries.saturating_add(1);
        }
    }

    /// Starts the wait for an acknowledgement of events that the client has processed before, unless a wait is running.
    pub(super) fn await_ack(&mut self, now: Tick) {
        self.waits_since.get_or_insert(now);
    }

    /// Sends the deliveries from `first` on again. `available` is the lowest position that can be delivered.
    pub(super) fn rewind(&mut self, first: Seq, available: Seq, now: Tick) {
        if !self.is_held {
            self.resend = match self.resend {
                Resend::All | Resend::AllAgain => Resend::AllAgain,
                Resend::Partial { acked } => {
                    let last = available.get().saturating_add(acked.saturating_mul(2).saturating_sub(1));
                    self.partial = Some((Seq::new(last), self.sent_max));
                    Resend::Partial { acked: 0 }
                }
            };
            self.sent = self.sent.min(Seq::new(first.get() - 1));
            self.retries = self.retries.saturating_add(1);
        }
        self.is_held = false;
        self.waits_since = Some(now);
    }

    /// Clears the timers: nothing is pending.
    pub(super) fn rest(&mut self) {
        self.waits_since = None;
        self.pending_since = None;
    }

    pub(super) fn restart_stall(&mut self, now: Tick) {
        self.pending_since = Some(now);
    }

    pub(super) fn resend_is_due(&self, now: Tick, options: &RelayOptions) -> bool {
        self.resend_at(options).is_some_and(|at| at <= now)
    }

    pub(super) fn stall_is_due(&self, now: Tick, options: &RelayOptions) -> bool {
        self.stall_at(options).is_some_and(|at| at <= now)
    }

    /// The tick at which the stream must be checked.
    #[inline]
    pub(super) fn deadline(&self, options: &RelayOptions) -> Option<Tick> {
        match (self.resend_at(options), self.stall_at(options)) {
            (Some(resend), Some(stall)) => Some(resend.min(stall)),
            (resend, stall) => resend.or(stall),
        }
    }

    #[inline]
    fn resend_at(&self, options: &RelayOptions) -> Option<Tick> {
        if !self.is_connected {
            return None;
        }
        // While the stream is held, the retry that caused it is counted already.
        let retries = self.retries - u32::from(self.is_held && self.retries > 0);
        self.waits_since.and_then(|since| since.plus(resend_ticks(retries, options)))
    }

    fn stall_at(&self, options: &RelayOptions) -> Option<Tick> {
        self.pending_since?.plus(options.stall_ticks?)
    }
}

/// Ticks to wait after `retries` attempts without progress.
fn resend_ticks(retries: u32, options: &RelayOptions) -> u64 {
    let doubled = 1_u64.checked_shl(retries).and_then(|factor| options.resend_ticks_min.checked_mul(factor));
    doubled.unwrap_or(u64::MAX).min(options.resend_ticks_max)
}
