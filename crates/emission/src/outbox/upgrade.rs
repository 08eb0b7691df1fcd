//! The upgrade record, at which a log changes from the rules of version 0.1.0 to the current ones.

use std::collections::BTreeMap;

use samestep_replay_traits::Index;

use super::history::History;
use super::producer::Producer;
use super::subscription::Subscription;
use super::{Applied, Outbox};
use crate::change::DecodeError;
use crate::outbox::error::{ApplyError, Rejected};

impl Outbox {
    /// Returns the bytes of the log entry that switches a log of version 0.1.0 to the current rules. Pass
    /// them to [`Self::apply_entry`] like any other entry; they are not a [`Change`](crate::Change). Applying
    /// the record again has no effect. A log that began with the entries of
    /// [`Relay::start_epoch`](crate::Relay::start_epoch) does not need it.
    ///
    /// Entries before the record are applied by the rules of version 0.1.0, so an old log replays to its
    /// original state. In a running cluster, first replace the binary of every replica, and then propose the
    /// record. An older binary rejects it and continues by the old rules, so its state diverges.
    ///
    /// | | Before the record | After it |
    /// |---|---|---|
    /// | Gaps in a producer's numbers | 64, then [`Rejected::NeedsUpgrade`] | 65,536, then [`Rejected::Forgotten`] |
    /// | [Resume tokens](crate::ResumeToken) | rejected | available |
    /// | Record of a newer version | rejected | [`ApplyError::Unsupported`] |
    /// | Shared payload, in [`Self::pending_bytes`] | counts per subscription | counts once |
    /// | Retry of an emitted event that is too long now | rejected | [`Applied::Duplicate`] |
    /// | Event without subscribers, above a total limit | rejected | accepted |
    /// | `Evict` subscription without a backlog, at a total limit | loses the event | the event is rejected |
    /// | [`Change::Evict`](crate::Change::Evict) up to a snapshot | keeps the snapshot | drops it |
    /// | [Snapshot](Self::snapshot) version | 1 or 2 | 3 |
    pub fn upgrade_record() -> Vec<u8> {
        UPGRADE_RECORD.to_vec()
    }

    /// Whether the outbox applies the current rules, either from the start of its log, or since the
    /// [upgrade record](Self::upgrade_record).
    #[inline]
    pub fn is_upgraded(&self) -> bool {
        self.history != History::UNKNOWN
    }

    /// Whether no epoch has begun, so that the log cannot have an event.
    pub(crate) fn is_new(&self) -> bool {
        self.leader_epoch.epoch.get() == 0
    }

    /// Applies an entry that [`Change::decode`](crate::Change::decode) refused with `error`.
    pub(super) fn apply_undecoded(
        &mut self,
        index: Index,
        entry: &[u8],
        error: DecodeError,
    ) -> Result<Result<Applied, Rejected>, ApplyError> {
        if entry == UPGRADE_RECORD || (entry == FIRST_RECORD && self.is_new()) {
            self.skip(index)?;
            self.upgrade();
            return Ok(Ok(Applied::Upgraded));
        }
        // Later versions add only versions and kinds. So all of them reject the other malformed entries, too.
        let is_newer =
            matches!(error, DecodeError::Version { found: 2.. } | DecodeError::Kind { found: 1.. });
        if is_newer && self.is_upgraded() {
            self.check_index(index)?;
            self.unsupported = Some((index, error));
            return Err(ApplyError::Unsupported { index, source: error });
        }
        self.skip(index).map(|()| Err(error.into()))
    }

    fn upgrade(&mut self) {
        if self.is_upgraded() {
            return;
        }
        // A replica may have started from a snapshot, so the history starts with a hash of the state.
        let history = History::UNKNOWN.then([], &self.snapshot());
        self.history = history;
        self.producers.values_mut().for_each(Producer::upgrade);
        for subscription in self.subscriptions.values_mut() {
            if subscription.floor.get() > 0 {
                subscription.floor_history = history;
            }
            subscription.waiting.iter_mut().for_each(|event| event.history = history);
        }
        let mut holders = BTreeMap::new();
        for (commit, bytes) in self.subscriptions.values().flat_map(Subscription::payloads) {
            if let Some(commit) = commit {
                holders.entry(commit).or_insert((bytes, 0)).1 += 1;
            }
        }
        for (commit, (bytes, count)) in holders {
            self.shared.insert(commit, bytes, count);
        }
    }
}

/// Version 2, kind 12. The text keeps a foreign entry of an old log from being mistaken for the record.
const UPGRADE_RECORD: &[u8] = b"\x02\x0csamestep outbox";
/// Gives a log without an epoch the current rules. A leader that has not applied its log yet may propose this later, too.
/// It has kind 0, so every release then rejects it as malformed, and none stops or diverges.
pub(crate) const FIRST_RECORD: &[u8] = b"\x01\x00samestep outbox, rules 2";
