//! Options of a relay.

#[cfg(doc)]
use crate::Output;

/// Flow control and timeouts of a [`Relay`](crate::Relay).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RelayOptions {
    /// Maximum number of events and snapshots in flight per subscription. Default: 1024. Range: at least 1. A
    /// small window limits the throughput of a client with a long round-trip time. A large window causes more
    /// duplicates after a timeout.
    pub window_entries: u64,
    /// The initial retransmission timeout: the number of ticks without progress after which all events in
    /// flight are sent again. The timeout doubles with each retry. Default: 100. Range: at least 1. If the
    /// timeout is shorter than a round trip, every event is sent more than once. If it is long, a lost
    /// delivery delays the client for that time.
    ///
    /// If a client makes progress after a timeout but does not catch up, it may just be slow. Each further
    /// timeout then resends only twice as many events as the client acknowledged since the previous timeout,
    /// and at least one event.
    pub resend_ticks_min: u64,
    /// The maximum retransmission timeout, in ticks. Default: 10,000. Range: at least `resend_ticks_min`.
    /// After many lost deliveries, a connected client waits up to this long for the next one.
    pub resend_ticks_max: u64,
    /// Ticks without an acknowledgement after which a subscription with pending events is reported as
    /// [`Output::Stalled`], whether or not its client is connected. Default: `None`, never. Range: at least 1.
    /// Without reports, a client that never reconnects can fill its subscription unnoticed.
    pub stall_ticks: Option<u64>,
}

impl Default for RelayOptions {
    fn default() -> Self {
        Self { window_entries: 1024, resend_ticks_min: 100, resend_ticks_max: 10_000, stall_ticks: None }
    }
}

impl RelayOptions {
    /// Sets [`window_entries`](Self#structfield.window_entries), the maximum number of events in flight per
    /// subscription. Default: 1024.
    #[must_use]
    pub const fn window_entries(mut self, window_entries: u64) -> Self {
        self.window_entries = window_entries;
        self
    }

    /// Sets [`resend_ticks_min`](Self#structfield.resend_ticks_min), the initial retransmission timeout, in
    /// ticks. Default: 100.
    #[must_use]
    pub const fn resend_ticks_min(mut self, resend_ticks_min: u64) -> Self {
        self.resend_ticks_min = resend_ticks_min;
        self
    }

    /// Sets [`resend_ticks_max`](Self#structfield.resend_ticks_max), the maximum retransmission timeout, in
    /// ticks. Default: 10,000.
    #[must_use]
    pub const fn resend_ticks_max(mut self, resend_ticks_max: u64) -> Self {
        self.resend_ticks_max = resend_ticks_max;
        self
    }

    /// Sets [`stall_ticks`](Self#structfield.stall_ticks), the ticks without an acknowledgement after which a
    /// subscription with pending events is reported as [`Output::Stalled`]. Default: `None`, never.
    #[must_use]
    pub const fn stall_ticks(mut self, stall_ticks: u64) -> Self {
        self.stall_ticks = Some(stall_ticks);
        self
    }
}

/// An option of a relay is out of the range documented at its field.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("option {name} of the relay is out of range: {}", range_of(.name))]
pub struct RelayOptionsError {
    /// Name of the option: a field of [`RelayOptions`].
    pub name: &'static str,
}

/// The range of the option `name`, for the message of [`RelayOptionsError`].
fn range_of(name: &str) -> &'static str {
    match name {
        "window_entries" | "resend_ticks_min" => "set it to at least 1",
        "resend_ticks_max" => "set it to at least resend_ticks_min",
        "stall_ticks" => "set it to at least 1, or to `None`",
        _ => "its range is documented at the field of `RelayOptions`",
    }
}
