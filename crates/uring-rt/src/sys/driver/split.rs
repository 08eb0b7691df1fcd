//! Reads and writes that are split into parts, each of which is started separately.
//!
//! The whole operation owns the memory and the descriptor of its parts, and ends after the last of them.

use std::ops::Range;
use std::rc::Rc;

use super::{
    AwaitMode, Closed, CompletionHandler, Driver, Effect, Record, RingId, State, Submission, TAG_IGNORED, Tag,
};
use crate::base::slots::Key;
use crate::io_scheduler::Charge;
use crate::sys::ring::sqe::{Opcode, Sqe};

/// The parts of an operation, and their results.
pub(super) struct SplitTransfer {
    /// The length of each part. The last one may be shorter.
    part_bytes: u32,
    /// The result of each part that has ended.
    results: Vec<Option<i32>>,
    left: usize,
}

impl Driver {
    /// Takes a read or write without starting it. Its parts, of at most `part_bytes` each, are
    /// [started](Self::start_held) or [left out](Self::drop_held) later, in any order.
    ///
    /// The outcome is like that of a single operation. It counts the bytes up to the first short part. If any part of a
    /// write fails, the outcome is an error.
    ///
    /// # Errors
    ///
    /// Returns the operation if the driver was shut down.
    pub(crate) fn hold(
        &mut self,
        ring: RingId,
        prepared: Submission,
        part_bytes: u32,
        owner: Option<Rc<dyn CompletionHandler>>,
        tag: Tag,
        await_mode: AwaitMode,
    ) -> Result<Key, Closed> {
        let total = prepared.transfer_bytes().expect("a split operation must be a read or a write");
        let (whole, _) = self.record(ring, prepared, owner, tag, await_mode)?;
        // Only the parts count as in flight, on whichever ring they run.
        let index = self.index_of(ring);
        self.rings[index].in_flight -= 1;
        let left = total.div_ceil(part_bytes) as usize;
        let record = self.records.get_mut(whole).expect("the new operation must have a record");
        let payload = record.payload.as_mut().expect("a read or write must own its buffer");
        payload.parts = Some(Box::new(SplitTransfer { part_bytes, results: vec![None; left], left }));
        Ok(whole)
    }

    /// Starts a part. Its `charge` is kept until the part has ended. Call this once for each part that was not left
    /// out, while the driver is open.
    pub(crate) fn start_held(&mut self, whole: Key, number: usize, charge: Option<Charge>) {
        let record = self.records.get_mut(whole).expect("a split operation must not end before its parts");
        let (ring, part_bytes) = (record.ring, record.parts().part_bytes);
        let start = u32::try_from(number).expect("the number of a part must fit 32 bits") * part_bytes;
        let total = record.op.transfer_bytes().expect("a split operation must be a read or a write");
        let op = record
            .op
            .part(start, part_bytes.min(total - start))
            .expect("a part must be within its operation");
        let mut payload = self.payloads.take();
        payload.charge = charge;
        let key = self.records.insert(Record {
            owner: None,
            tag: TAG_IGNORED,
            ring,
            op,
            fd: None,
            result_before: 0,
            payload: Some(payload),
            state: State::Part(whole, number),
        });
        let index = self.index_of(ring);
        self.rings[index].in_flight += 1;
        self.push(ring, &[Sqe { user_data: key.to_bits(), is_linked: false, may_block: false, op }]);
    }

    /// Leaves parts out, as if each had been cancelled. Adds the remaining work to `effects`.
    pub(crate) fn drop_held(&mut self, whole: Key, numbers: Range<usize>, effects: &mut Vec<Effect>) {
        for number in numbers {
            self.part_ended(whole, number, -libc::ECANCELED, effects);
        }
    }

    /// Records the result of a part. The last part also ends the whole operation.
    pub(super) fn part_ended(&mut self, whole: Key, number: usize, result: i32, effects: &mut Vec<Effect>) {
        let record = self.records.get_mut(whole).expect("a split operation must not end before its parts");
        let op = record.op;
        let parts = record.parts();
        assert!(parts.results[number].replace(result).is_none(), "a part must end only once");
        parts.left -= 1;
        if parts.left > 0 {
            return;
        }
        let result = parts.outcome(&op);
        self.end(whole, result, None, effects);
    }
}

impl SplitTransfer {
    /// The result that a single operation would have had.
    fn outcome(&self, op: &Opcode) -> i32 {
        let total = op.transfer_bytes().expect("a split operation must be a read or a write");
        let results = || self.results.iter().map(|result| result.expect("all parts must have ended"));
        if matches!(op, Opcode::Write { .. }) {
            // Report the actual error rather than the cancellation of the remaining parts.
            let errors = results().filter(|result| *result < 0);
            if let Some(error) = errors.max_by_key(|error| *error != -libc::ECANCELED) {
                return error;
            }
        }
        let (mut moved, mut start) = (0, 0);
        for result in results() {
            let Ok(count) = u32::try_from(result) else {
                // The bytes before the error are valid. The next read reports the error.
                return if moved > 0 { moved } else { result };
            };
            moved += result;
            if count < self.part_bytes.min(total - start) {
                break;
            }
            start += count;
        }
        moved
    }
}

#[cfg(test)]
mod tests {
    use super::{Opcode, SplitTransfer};

    fn outcome(op: &Opcode, results: &[i32]) -> i32 {
        SplitTransfer { part_bytes: 4, results: results.iter().copied().map(Some).collect(), left: 0 }
            .outcome(op)
    }

    /// Ten bytes in parts of four, four and two.
    #[test]
    fn parts_combine_into_one_result() {
        let read = Opcode::Read { fd: 0, to: std::ptr::null_mut(), len: 10, offset: 0 };
        let write = Opcode::Write { fd: 0, from: std::ptr::null(), len: 10, offset: 0 };
        for op in [read, write] {
            assert_eq!(outcome(&op, &[4, 4, 2]), 10);
            assert_eq!(outcome(&op, &[4, 1, 2]), 5, "bytes after a gap are not counted");
            assert_eq!(outcome(&op, &[4, 0, 0]), 4, "the file ends there");
            assert_eq!(outcome(&op, &[-5, 4, 2]), -5);
        }
        assert_eq!(outcome(&read, &[4, -5, 2]), 4, "the bytes that were read are valid");
        assert_eq!(outcome(&write, &[4, -5, 2]), -5, "the write must not count as complete");
        assert_eq!(outcome(&write, &[1, 4, -28]), -28);
        let given_up = -libc::ECANCELED;
        assert_eq!(outcome(&write, &[4, -5, given_up]), -5, "the first real error is returned");
        assert_eq!(outcome(&write, &[4, 4, given_up]), given_up);
    }
}
