//! Dropped futures: where the buffer of a dropped read goes.
//!
//! A future holds the key of its operation and no buffer, so the kernel may continue to write after the future is
//! dropped. The buffer stays in the operation's record until the last completion. It then goes to the operation's
//! owner, a file or socket, which may keep the bytes for the next read. Without an owner it is freed.

use std::rc::Rc;

use super::{Completion, CompletionHandler, Driver, Effect, Outcome, Owned, RingId, State, TAG_IGNORED, Tag};
use super::{Phase, unrecorded};
use crate::base::slots::Key;
use crate::sys::ring::sqe::Opcode;

/// The effect of dropping a future on its operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OnDrop {
    /// The operation is cancelled.
    Cancel,
    /// The operation continues until it ends by itself.
    Leave,
}

impl Driver {
    /// Detaches an operation whose future was dropped. Its result goes to its owner. If an effect is returned, handle
    /// it without a borrow of the driver.
    pub(crate) fn abandon(&mut self, key: Key, on_drop: OnDrop) -> Option<Effect> {
        let record = self.records.get_mut(key)?;
        if matches!(record.state, State::Ended(_)) {
            self.counters.orphans += 1;
            let (tag, owner) = (record.tag, record.owner.take());
            let Outcome { result, owned, .. } = self.take(key);
            return Some(release_effect(owner, tag, result, owned, tag != TAG_IGNORED));
        }
        let before = std::mem::replace(&mut record.state, State::Detached);
        self.counters.orphans += 1;
        if on_drop == OnDrop::Cancel {
            self.cancel(key);
        }
        if let State::Awaited(waker) = before { waker.map(Effect::DropWaker) } else { None }
    }

    /// Requests the cancellation of an operation. It still has a last completion, which may be a success.
    pub(crate) fn cancel(&mut self, key: Key) {
        let Some(record) = self.records.get(key) else { return };
        let ring = record.ring;
        // A poll ring cannot cancel operations, and a leaked driver reaps no more completions.
        if ring == RingId::Poll || self.phase == Phase::Leaked {
            return;
        }
        self.counters.cancels += 1;
        // A cancellation must not overtake its operation.
        self.push_deferred();
        self.push(ring, &[unrecorded(Opcode::Cancel { user_data: key.to_bits() })]);
    }
}

/// Returns the effect that passes the operation's buffers to `owner`, or drops them if there is none.
pub(super) fn release_effect(
    owner: Option<Rc<dyn CompletionHandler>>,
    tag: Tag,
    result: i32,
    kept: Owned,
    was_reported: bool,
) -> Effect {
    match owner {
        Some(owner) => Effect::Notify(
            owner,
            Completion { tag, result, buffer: None, is_last: true, owned: Some(kept), was_reported },
        ),
        None => Effect::Drop(kept),
    }
}
