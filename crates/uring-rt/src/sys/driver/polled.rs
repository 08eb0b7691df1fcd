//! The ring for polled devices. Long operations are split into [parts](crate::sys::driver::split) that the device takes
//! in one piece. Operations that the device or its file system refuses go to the main ring.

use std::rc::Rc;

use super::{
    AwaitMode, Closed, Completion, CompletionHandler, Driver, Effect, Phase, RingId, RingState, State,
    Submission, Tag,
};
use crate::base::slots::Key;
use crate::sys::ring::Ring;
use crate::sys::ring::sqe::Sqe;

impl Driver {
    /// Adds the poll ring. Operations on it end only when the ring is entered, so the shard does not sleep while any
    /// are in flight.
    ///
    /// # Panics
    ///
    /// If there is a poll ring already.
    pub(crate) fn add_poll_ring(&mut self, mut ring: Box<dyn Ring>) {
        assert!(self.poll.is_none(), "a shard must have only one poll ring");
        if self.phase == Phase::Open {
            if let Some(arena) = &self.arena {
                // The ring works without the registration, too.
                let _ = ring.register_arena(arena);
            }
            self.fences.handle_new_ring();
            self.poll = Some(self.rings.len());
            self.rings.push(RingState::new(ring.into(), None));
        }
    }

    /// Whether the poll ring was created.
    pub(crate) fn has_poll_ring(&self) -> bool {
        self.poll.is_some()
    }

    /// Whether operations are in flight on the poll ring. Their completions arrive only when the device is polled.
    pub(crate) fn is_polling(&self) -> bool {
        self.poll.is_some_and(|index| self.rings.get(index).is_some_and(|state| state.in_flight > 0))
    }

    /// Starts a read or write on the poll ring, split into parts of at most `part_bytes_max` bytes, all at once. The
    /// outcome is like that of a single operation, see `hold`.
    ///
    /// If the poll ring refuses a part, the main ring does it. The owner is notified once for each refused part, by a
    /// completion with `-EOPNOTSUPP` that is not the last.
    pub(crate) fn start_polled(
        &mut self,
        prepared: Submission,
        part_bytes_max: u32,
        owner: Option<Rc<dyn CompletionHandler>>,
        tag: Tag,
        await_mode: AwaitMode,
    ) -> Result<Key, Closed> {
        let total = prepared.transfer_bytes().expect("a polled operation must be a read or a write");
        if total <= part_bytes_max || self.poll.is_none() {
            return self.start(RingId::Poll, prepared, owner, tag, await_mode);
        }
        let whole = self.hold(RingId::Poll, prepared, part_bytes_max, owner, tag, await_mode)?;
        for number in 0..total.div_ceil(part_bytes_max) as usize {
            self.start_held(whole, number, None);
        }
        Ok(whole)
    }

    /// If the poll ring has refused an operation, moves it to the main ring and returns true.
    pub(super) fn is_refused(&mut self, key: Key, result: i32, effects: &mut Vec<Effect>) -> bool {
        let is_for_now = result == -libc::EAGAIN;
        if result != -libc::EOPNOTSUPP && !is_for_now {
            return false;
        }
        self.counters.poll_refusals += 1;
        let from = self.index_of(RingId::Poll);
        self.rings[from].in_flight -= 1;
        self.rings[0].in_flight += 1;
        let record =
            self.records.get_mut(key).expect("the caller must check that the operation has a record");
        record.ring = RingId::Main;
        let op = record.op;
        let whole = if let State::Part(whole, _) = record.state { whole } else { key };
        self.push(RingId::Main, &[Sqe { user_data: key.to_bits(), is_linked: false, may_block: false, op }]);
        let record = self.records.get(whole).expect("a split operation must not end before its parts");
        if let Some(owner) = record.owner.as_ref().filter(|_| !is_for_now) {
            let completion = Completion {
                tag: record.tag,
                result,
                buffer: None,
                is_last: false,
                owned: None,
                was_reported: false,
            };
            effects.push(Effect::Notify(Rc::clone(owner), completion));
        }
        true
    }
}
