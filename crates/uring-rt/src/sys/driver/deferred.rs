//! Operations that reach the ring only at its next turn, and can be retracted for free until then.
//!
//! A server often starts a receive and drops the connection within one poll. A deferred sync can be shared until then.

use std::rc::Rc;

use super::{AwaitMode, Closed, CompletionHandler, Driver, Outcome, RingId, State, Tag};
use crate::base::slots::Key;
use crate::sys::ring::sqe::{Opcode, Submission};

impl Driver {
    /// Like [`Self::start`], for a detached operation that may be [retracted](Self::retract).
    #[inline]
    pub(crate) fn start_deferred(
        &mut self,
        ring: RingId,
        prepared: Submission,
        owner: Rc<dyn CompletionHandler>,
        tag: Tag,
    ) -> Result<Key, Closed> {
        if ring != RingId::Main {
            return self.start(ring, prepared, Some(owner), tag, AwaitMode::Detached);
        }
        let (key, sqe) = self.record(ring, prepared, Some(owner), tag, AwaitMode::Detached)?;
        self.deferred.push(sqe);
        Ok(key)
    }

    /// Ends an operation without a completion, if it was the last one to be deferred. Drop the outcome without a borrow
    /// of the driver.
    pub(crate) fn retract(&mut self, key: Key) -> Option<Outcome> {
        self.deferred.pop_if(|sqe| sqe.user_data == key.to_bits())?;
        self.rings[0].in_flight -= 1;
        self.records.get_mut(key)?.state = State::Ended(-libc::ECANCELED);
        Some(self.take(key))
    }

    /// The number of the batch that collects deferred operations. No ring has an operation of this batch yet.
    pub(crate) fn deferred_batch(&self) -> u64 {
        self.deferred_batch
    }

    #[inline(never)]
    pub(super) fn push_deferred(&mut self) {
        self.deferred_batch += 1;
        for index in 0..self.deferred.len() {
            let sqe = self.deferred[index];
            if matches!(sqe.op, Opcode::Fsync { .. }) {
                let record = self.records.get(Key::from_bits(sqe.user_data));
                let route = record.and_then(|record| record.payload.as_ref()).map_or_default(|it| it.route);
                self.push_routed(route, &[sqe]);
            } else {
                self.push(RingId::Main, &[sqe]);
            }
        }
        self.deferred.clear();
    }
}
