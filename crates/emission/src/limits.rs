//! Limits of an outbox.

/// Limits of an outbox. The limits are replicated state: only [`Change::Configure`](crate::Change::Configure) changes
/// them, so all replicas reject the same events.
///
/// Byte limits count payloads and snapshots. An event that is pending in several subscriptions counts once in each,
/// but its payload counts once in `bytes_max`: see [`Outbox::pending_bytes`](crate::Outbox::pending_bytes).
///
/// If a limit is too low, events are rejected or dropped, according to each subscription's
/// [`OverflowPolicy`]. If a limit is too high, every replica may run out of memory.
///
/// [`OverflowPolicy`]: crate::OverflowPolicy
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Maximum number of subscriptions. Default: 2^20. Range: from 1 to 2^32 - 1.
    pub subscriptions_max: u32,
    /// Maximum number of producers whose event numbers are remembered. Default: 2^16. Range: from 0 to 2^32 - 1. At the
    /// limit, numbered events of new producers are rejected.
    pub producers_max: u32,
    /// Maximum number of pending events in all subscriptions together. Default: 2^24. Range: at least 1.
    pub entries_max: u64,
    /// Maximum number of pending bytes in all subscriptions together. Default: 1 GiB. Range: at least
    /// `subscription_bytes_max`.
    pub bytes_max: u64,
    /// Maximum number of pending events per subscription. Default: 65,536. Range: from 1 to `entries_max`.
    pub subscription_entries_max: u64,
    /// Maximum number of pending bytes per subscription. Default: 16 MiB. Range: at least `payload_bytes_max`.
    pub subscription_bytes_max: u64,
    /// Maximum length of a payload or snapshot, in bytes. Default: 1 MiB. Range: from 1 to [`PAYLOAD_BYTES_LIMIT`].
    pub payload_bytes_max: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            subscriptions_max: 1 << 20,
            producers_max: 1 << 16,
            entries_max: 1 << 24,
            bytes_max: 1 << 30,
            subscription_entries_max: 1 << 16,
            subscription_bytes_max: 16 << 20,
            payload_bytes_max: 1 << 20,
        }
    }
}

impl Limits {
    /// Sets [`subscriptions_max`](Self#structfield.subscriptions_max), the maximum number of subscriptions. Default:
    /// 2^20.
    #[must_use]
    pub const fn subscriptions_max(mut self, subscriptions_max: u32) -> Self {
        self.subscriptions_max = subscriptions_max;
        self
    }

    /// Sets [`producers_max`](Self#structfield.producers_max), the maximum number of producers whose event numbers are
    /// remembered. Default: 2^16.
    #[must_use]
    pub const fn producers_max(mut self, producers_max: u32) -> Self {
        self.producers_max = producers_max;
        self
    }

    /// Sets [`entries_max`](Self#structfield.entries_max), the maximum number of pending events in all subscriptions
    /// together. Default: 2^24.
    #[must_use]
    pub const fn entries_max(mut self, entries_max: u64) -> Self {
        self.entries_max = entries_max;
        self
    }

    /// Sets [`bytes_max`](Self#structfield.bytes_max), the maximum number of pending bytes in all subscriptions
    /// together. Default: 1 GiB.
    #[must_use]
    pub const fn bytes_max(mut self, bytes_max: u64) -> Self {
        self.bytes_max = bytes_max;
        self
    }

    /// Sets [`subscription_entries_max`](Self#structfield.subscription_entries_max), the maximum number of pending
    /// events per subscription. Default: 65,536.
    #[must_use]
    pub const fn subscription_entries_max(mut self, subscription_entries_max: u64) -> Self {
        self.subscription_entries_max = subscription_entries_max;
        self
    }

    /// Sets [`subscription_bytes_max`](Self#structfield.subscription_bytes_max), the maximum number of pending bytes
    /// per subscription. Default: 16 MiB.
    #[must_use]
    pub const fn subscription_bytes_max(mut self, subscription_bytes_max: u64) -> Self {
        self.subscription_bytes_max = subscription_bytes_max;
        self
    }

    /// Sets [`payload_bytes_max`](Self#structfield.payload_bytes_max), the maximum length of a payload or snapshot, in
    /// bytes. Default: 1 MiB.
    #[must_use]
    pub const fn payload_bytes_max(mut self, payload_bytes_max: u64) -> Self {
        self.payload_bytes_max = payload_bytes_max;
        self
    }

    /// Checks that every limit is in the range documented at its field.
    ///
    /// # Errors
    ///
    /// [`LimitsError`] with the name of the first field that is out of its range.
    pub fn validate(&self) -> Result<(), LimitsError> {
        let in_range = |name, ok: bool| if ok { Ok(()) } else { Err(LimitsError { name }) };
        in_range("subscriptions_max", self.subscriptions_max >= 1)?;
        in_range("entries_max", self.entries_max >= 1)?;
        in_range(
            "subscription_entries_max",
            (1..=self.entries_max).contains(&self.subscription_entries_max),
        )?;
        in_range("payload_bytes_max", (1..=PAYLOAD_BYTES_LIMIT as u64).contains(&self.payload_bytes_max))?;
        in_range("subscription_bytes_max", self.subscription_bytes_max >= self.payload_bytes_max)?;
        in_range("bytes_max", self.bytes_max >= self.subscription_bytes_max)
    }
}

/// A limit is out of the range documented at its field.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("limit {name} of the outbox is out of range: {}", range_of(.name))]
pub struct LimitsError {
    /// Name of the limit: a field of [`Limits`].
    pub name: &'static str,
}

/// The range of the limit `name`, for the message of [`LimitsError`].
fn range_of(name: &str) -> &'static str {
    match name {
        "subscriptions_max" | "entries_max" => "set it to at least 1",
        "subscription_entries_max" => "set it from 1 to entries_max",
        "payload_bytes_max" => "set it from 1 to 16 MiB",
        "subscription_bytes_max" => "set it to at least payload_bytes_max",
        "bytes_max" => "set it to at least subscription_bytes_max",
        _ => "its range is documented at the field of `Limits`",
    }
}

/// Highest possible [`Limits::payload_bytes_max`], in bytes: 16 MiB. Records with a longer payload or snapshot can be
/// neither encoded nor decoded.
pub const PAYLOAD_BYTES_LIMIT: usize = 16 << 20;
